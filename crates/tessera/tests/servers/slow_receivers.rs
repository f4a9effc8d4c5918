//! Slot moves and resyncs whose receivers are slow.

use crate::common::cluster::tag_in;
use crate::common::eventually;
use crate::common::primaries::{id, join};
use crate::common::server::Server;
use crate::slot_migrations::{CLUSTER, await_state, field};
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

const DURABLE: [&str; 6] =
    ["--target-sync-replicas", "-1", "--appendonly", "yes", "--appendfsync", "always"];

/// A relay in front of a node's client port. It limits the speed of slot moves and resyncs.
struct Relay {
    /// Bytes per second.
    rate: Arc<AtomicU64>,
}

impl Relay {
    /// Starts a node that announces the relay's port.
    fn with_node(root: &Path, rate: u64, options: &[&str]) -> (Relay, Server) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("it is bound").port().to_string();
        let node = Server::tessera(root, &[options, &["--cluster-announce-port", &port]].concat());
        let rate = Arc::new(AtomicU64::new(rate));
        let shared = Arc::clone(&rate);
        let port = node.port;
        thread::spawn(move || {
            for client in listener.incoming() {
                let rate = Arc::clone(&shared);
                thread::spawn(move || serve(&client?, port, &rate));
            }
        });
        (Relay { rate }, node)
    }

    fn lift(&self) {
        self.rate.store(u64::MAX, Relaxed);
    }
}

fn serve(client: &TcpStream, port: u16, rate: &AtomicU64) -> io::Result<()> {
    let server = &TcpStream::connect(("127.0.0.1", port))?;
    let is_transfer = &AtomicBool::new(false);
    thread::scope(|scope| {
        for (from, to) in [(client, server), (server, client)] {
            scope.spawn(move || copy(from, to, is_transfer, rate).and(to.shutdown(Shutdown::Both)));
        }
    });
    Ok(())
}

fn copy(
    mut from: &TcpStream,
    mut to: &TcpStream,
    is_transfer: &AtomicBool,
    rate: &AtomicU64,
) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 16 << 10];
    while let count @ 1.. = from.read(&mut buffer)? {
        let bytes = &buffer[..count];
        if is_transfer.load(Relaxed) {
            thread::sleep(Duration::from_micros(count as u64 * 1_000_000 / rate.load(Relaxed)));
        } else {
            let text = String::from_utf8_lossy(bytes);
            is_transfer.fetch_or(text.contains("SYNCSLOTS") || text.contains("PSYNC"), Relaxed);
        }
        to.write_all(bytes)?;
    }
    Ok(())
}

/// A key in slot 3.
fn key(name: impl std::fmt::Display) -> String {
    format!("{{{}}}:{name}", tag_in(&[(3, 3)]))
}

/// Writes so many values of 50 kB to slot 3.
fn fill(node: &Server, count: usize) {
    let mut wire = node.wire();
    let value = "x".repeat(50_000);
    for number in 0..count {
        eventually("the write is taken", || {
            match wire.ask(&["SET", &key(number), &value]).text() {
                reply if reply == "OK" => Ok(()),
                reply => Err(reply),
            }
        });
    }
}

fn begin_move(source: &Server, target: &Server) {
    source.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", id(target))]);
}

#[test]
fn a_move_outlasts_a_commit_that_is_too_late_for_a_client() {
    // Given: a durable target that has all data, and whose disk then takes nothing.
    let temp = tempfile::tempdir().expect("a directory");
    let options = [&CLUSTER[..], &DURABLE, &["--sync-replica-timeout", "300"]].concat();
    let [source, target] = &[(); 2].map(|()| Server::tessera(temp.path(), &options));
    join(&[source, target]);
    fill(source, 1);
    target.await_info("durable_writes", "yes");
    source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 1"]);
    begin_move(source, target);
    await_state(source.port, "waiting-to-pause");
    target.run_all(&["DEBUG AOF-FLUSH-SLEEP 4000000"]);

    // When an imported write waits for longer than a later one of a client, which fails.
    assert_eq!(source.say(&format!("RPUSH {} x", key("list"))).integer(), 1);
    crate::slot_migrations::await_keys(target.port, 3, 2);
    let own = target.say(&format!("SET {} x", tag_in(&[(9000, 16_000)])));
    assert!(own.is_error("UNCOMMITTED"), "{own:?}");
    target.run_all(&["DEBUG AOF-FLUSH-SLEEP 0"]);

    // Then the move ends at its first attempt.
    source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 0"]);
    await_state(source.port, "success");
    assert_eq!(target.say(&format!("LLEN {}", key("list"))).integer(), 1);
}

#[test]
#[ignore = "full tier: slow"]
fn no_timeout_ends_a_move_over_a_slow_link() {
    // Given: timeouts that are much shorter than the time that the sockets' contents need.
    let temp = tempfile::tempdir().expect("a directory");
    let timeouts = ["--repl-timeout", "3", "--cluster-manual-failover-timeout", "3000"];
    let options = [&CLUSTER[..], &timeouts].concat();
    let source = &Server::tessera(temp.path(), &options);
    let (relay, target) = &Relay::with_node(temp.path(), 400_000, &options);
    join(&[source, target]);
    fill(source, 40);

    // When as much is written during the snapshot as the snapshot has.
    begin_move(source, target);
    await_state(source.port, "replicating");
    fill(source, 40);

    // Then the move ends at its first attempt.
    await_state(source.port, "success");
    relay.lift();
    assert_eq!(field(target.port, "message"), "");
    assert_eq!(target.say("DBSIZE").integer(), 40);
}
