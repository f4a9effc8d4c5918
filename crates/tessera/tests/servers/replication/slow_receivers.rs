//! Slot moves and resyncs whose receivers are slow.

use crate::common::autopilot::status;
use crate::common::cluster::tag_in;
use crate::common::eventually;
use crate::dashboard::browser::Dashboard;
use crate::slots::migrations::{CLUSTER, await_state, field};
use crate::voters::{await_text, run};
use rustix::process::Signal;
use serde_json::Value;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;
use tessera_testkit::{Cluster, Server, command, join};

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
    static TAG: LazyLock<String> = LazyLock::new(|| tag_in(&[(3, 3)]));
    format!("{{{}}}:{name}", *TAG)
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

/// Writes about 5 MB a second to slot 3 until `watch` returns.
fn flooding(node: &Server, watch: impl FnOnce() + Send) {
    let writes = command(&["SET", &key(0), &"y".repeat(50_000)]).repeat(20);
    let mut wire = node.wire();
    thread::scope(|scope| {
        let watcher = scope.spawn(watch);
        while !watcher.is_finished() {
            wire.send(&writes).expect("it is connected");
            (0..20).for_each(|_| drop(wire.read_reply().expect("it replies")));
            thread::sleep(Duration::from_millis(200));
        }
        watcher.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
}

/// The first transfer of `status --json`, once it satisfies `is_wanted`.
fn await_transfer(node: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    eventually("status shows the transfer", || {
        let (_, text) = run(&format!("status {node} --json"));
        let all: Value = serde_json::from_str(&text).unwrap_or_default();
        let first = &all["transfers"][0];
        if is_wanted(first) { Ok(first.clone()) } else { Err(text) }
    })
}

fn begin_move(source: &Server, target: &Server) {
    source.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", target.id())]);
}

#[test]
fn a_move_outlasts_a_commit_that_is_too_late_for_a_client() {
    // Given: a durable target that has all data, and whose disk then takes nothing.
    let options = [&CLUSTER[..], &DURABLE, &["--sync-replica-timeout", "300"]].concat();
    let cluster = Cluster::shards(2).args(&options).start();
    let [source, target] = cluster.each();
    fill(source, 1);
    target.await_info("durable_writes", "yes");
    source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 1"]);
    begin_move(source, target);
    await_state(source.port, "waiting-to-pause");
    target.run_all(&["DEBUG AOF-FLUSH-SLEEP 4000000"]);

    // When an imported write waits for longer than a later one of a client, which fails.
    let mut pushed = 0;
    eventually("a client's write fails", || {
        pushed = source.say(&format!("RPUSH {} x", key("list"))).integer();
        eventually("the write is imported", || {
            let calls = target.say("INFO commandstats").text();
            calls.contains(&format!("cmdstat_rpush:calls={pushed},")).then_some(()).ok_or(calls)
        });
        let own = target.say(&format!("SET {} x", tag_in(&[(9000, 16_000)])));
        own.is_error("UNCOMMITTED").then_some(()).ok_or(own.text())
    });
    target.run_all(&["DEBUG AOF-FLUSH-SLEEP 0"]);

    // Then the move ends at its first attempt.
    source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 0"]);
    await_state(source.port, "success");
    assert_eq!(target.say(&format!("LLEN {}", key("list"))).integer(), pushed);
}

#[test]
fn a_move_to_a_frozen_target_ends_when_its_replica_takes_over() {
    freeze_target(|source, target| {
        source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 1"]);
        begin_move(source, target);
        await_state(source.port, "waiting-to-pause");
        target.signal(Signal::STOP);
    });
}

#[test]
fn a_handshake_with_a_frozen_target_ends_when_its_replica_takes_over() {
    freeze_target(|source, target| {
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", target.id());
        target.signal(Signal::STOP);
        source.run_all(&[&command]);
    });
}

/// `begin` starts a move from a source to a target, and freezes the target.
fn freeze_target(begin: impl Fn(&Server, &Server)) {
    let options = [&CLUSTER[..], &["--repl-timeout", "600"]].concat();
    let cluster = Cluster::shards(3).replicas_of(&[1]).args(&options).start();
    let [source, target, _, replica] = cluster.each();
    fill(source, 1);

    begin(source, target);
    await_state(source.port, "failed");
    assert!(field(source.port, "message").ends_with("one of its replicas has taken over"));
    assert_eq!(replica.wire().info("replication", "role"), "master");
    assert_eq!(source.say("DBSIZE").integer(), 1);
}

#[test]
#[ignore = "full tier: slow"]
fn no_timeout_ends_a_move_over_a_slow_link() {
    // Given: timeouts that are much shorter than the time that the sockets' contents need.
    let temp = tempfile::tempdir().expect("a directory");
    let timeouts = ["--repl-timeout", "3", "--cluster-manual-failover-timeout", "3000"];
    let options = [&CLUSTER[..], &timeouts].concat();
    let source = &Server::tessera(temp.path(), &options);
    let (_relay, target) = &Relay::with_node(temp.path(), 400_000, &options);
    join(&[source, target]);
    fill(source, 40);

    // When as much is written as the snapshot has, while that is still on its way.
    source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 1"]);
    begin_move(source, target);
    source.await_info("slot_migration_sent_keys", "40");
    fill(source, 40);
    source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 0"]);

    // Then the move ends at its first attempt.
    await_state(source.port, "success");
    assert_eq!(field(target.port, "message"), "");
    assert_eq!(target.say("DBSIZE").integer(), 40);
}

#[test]
#[ignore = "full tier: slow"]
fn the_tools_show_the_progress_of_a_move_and_say_when_it_is_too_slow() {
    let temp = tempfile::tempdir().expect("a directory");
    let options = [&CLUSTER[..], &DURABLE, &["--cluster-node-timeout", "60000"]].concat();
    let source = &Server::tessera(temp.path(), &options);
    let (relay, target) = &Relay::with_node(temp.path(), 400_000, &options);
    join(&[source, target]);
    fill(source, 800);
    let entry = &source.address();
    let (_dashboard, browser) = Dashboard::start(source.port, &[]);

    // Without writes, the move has a remaining time.
    begin_move(source, target);
    let transfer = await_transfer(entry, |it| it["remaining_seconds"].is_u64());
    assert_eq!((&transfer["kind"], &transfer["from"]), (&"slot_move".into(), &entry[..].into()));
    assert!(transfer["percent"].as_u64() < Some(100), "{transfer}");
    await_text(&format!("status {entry}"), "slot move  127.0.0.1:");
    browser.await_reply("overview", |it| it["transfers"][0]["percent"].as_u64() > Some(0));

    // With more writes than the link takes, everybody says so.
    flooding(source, || {
        let transfer = await_transfer(entry, |it| it["state"] == "slow");
        assert!(transfer["rate"].as_u64() <= transfer["write_rate"].as_u64(), "{transfer}");
        await_text(&format!("doctor {entry}"), "cannot finish at these rates: the receiver takes");
        browser.await_reply("overview", |it| it["transfers"][0]["state"] == "slow");
    });
    source.await_log("is slower than the writes");

    // Over a faster link it ends, with the writes that have waited.
    source.run_all(&[&format!("SET {} last", key(0))]);
    relay.lift();
    await_state(source.port, "success");
    assert_eq!(target.say(&format!("GET {}", key(0))).text(), "last");
    assert!(!source.say("INFO transfers").text().contains("transfer0"));
}

#[test]
#[ignore = "full tier: slow"]
fn autopilot_says_when_a_resync_cannot_finish() {
    let temp = tempfile::tempdir().expect("a directory");
    let line = "--cluster-enabled yes --cluster-autopilot yes --cluster-shards 1 \
                --cluster-replicas 1 --cluster-bus-secret 0123456789abcdef --rdbcompression no \
                --appendonly yes --cluster-host-id";
    let on = |host| line.split(' ').chain([host]).collect::<Vec<_>>();
    let (relay, primary) = &Relay::with_node(temp.path(), 400_000, &on("one"));
    let replica = &Server::tessera(temp.path(), &on("two"));
    join(&[primary]);
    fill(primary, 800);
    primary.run_all(&[&format!("CLUSTER MEET 127.0.0.1 {}", replica.port)]);
    primary.await_log("Full resync requested");

    let wanted =
        format!("The resync of {} cannot finish at these rates: it receives", replica.address());
    flooding(primary, || {
        eventually("autopilot explains its wait", || {
            let text = status(replica, "text").concat();
            text.starts_with(&wanted).then_some(()).ok_or(text)
        });
        primary.await_log(&format!("Autopilot: {wanted}"));
    });

    relay.lift();
    primary.await_info("autopilot_state", "idle");
    assert_eq!(primary.wire().info("stats", "sync_full"), "1");
}
