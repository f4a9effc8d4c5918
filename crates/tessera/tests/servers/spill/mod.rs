//! Data in transit waits on disk: slow and stalled readers cost neither memory nor their transfer.

mod old_parts;
mod restarts;
mod wide_writes;

use crate::common::{await_halted, eventually};
use crate::process::faults::SmallDisk;
use crate::slots::pieces::peak;
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use tessera_testkit::{Server, Wire, command, patiently, start};

const MIB: usize = 1 << 20;
const VALUE: usize = 50_000;
/// Redis' limits, scaled down.
const SMALL_LIMITS: [&str; 8] = [
    "--repl-backlog-size",
    "1mb",
    "--client-output-buffer-limit",
    "replica 4mb 2mb 1",
    "--enable-debug-command",
    "yes",
    "--rdbcompression",
    "no",
];
/// The budget of data in transit is then 8 MiB.
const SPILLS: [&str; 4] = ["--repl-spill", "yes", "--maxmemory", "64mb"];

fn number(server: &Server, field: &str) -> usize {
    server.wire().info("everything", field).parse().expect("a number")
}

fn digest(server: &Server) -> String {
    server.say("DEBUG DIGEST").text()
}

/// Writes so many MiB of large values, round robin over so many keys.
fn overwrite(wire: &mut Wire, keys: usize, mebibytes: usize) {
    for round in 0..mebibytes * MIB / VALUE {
        let value = format!("{round:10}").repeat(VALUE / 10);
        let reply = wire.ask(&["SET", &format!("{{k}}{}", round % keys), &value]);
        assert_eq!(reply.text(), "OK");
    }
}

/// A connection that has asked for a snapshot, and reads only when it is told to.
struct Receiver {
    stream: BufReader<TcpStream>,
    /// The offset of the snapshot, and the bytes that end it.
    offset: usize,
    mark: Vec<u8>,
}

impl Receiver {
    fn new(server: &Server, is_backup: bool) -> Receiver {
        let mut receiver = Receiver::waiting(server, is_backup);
        receiver.await_start();
        receiver
    }

    /// A connection whose snapshot may have to wait for another.
    fn waiting(server: &Server, is_backup: bool) -> Receiver {
        let stream = TcpStream::connect(("127.0.0.1", server.port)).expect("it listens");
        stream.set_read_timeout(Some(crate::common::TEST_TIMEOUT)).expect("a socket");
        let mut receiver = Receiver { stream: BufReader::new(stream), offset: 0, mark: Vec::new() };
        let only = if is_backup { "1" } else { "0" };
        assert_eq!(receiver.ask(&["REPLCONF", "capa", "eof", "rdb-only", only]), "+OK");
        receiver.send(&["PSYNC", "?", "-1"]);
        receiver
    }

    fn await_start(&mut self) {
        let granted = self.line();
        self.offset = granted.rsplit(' ').next().and_then(|it| it.parse().ok()).expect(&granted);
        self.mark = self.line().strip_prefix("$EOF:").expect("a mark").into();
    }

    fn send(&mut self, words: &[&str]) {
        self.stream.get_mut().write_all(&command(words)).expect("it is connected");
    }

    fn ask(&mut self, words: &[&str]) -> String {
        self.send(words);
        self.line()
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        while line.trim().is_empty() {
            assert_ne!(self.stream.read_line(&mut line).expect("a line comes"), 0);
        }
        line.trim().to_owned()
    }

    /// Reads the snapshot, and returns the digest of its data.
    fn digest_of_snapshot(&mut self) -> String {
        let (mut payload, mut piece) = (Vec::new(), vec![0; MIB]);
        while !payload.ends_with(&self.mark) {
            let count = self.stream.read(&mut piece).expect("the payload comes");
            assert_ne!(count, 0, "the connection has ended after {} bytes", payload.len());
            payload.extend_from_slice(&piece[..count]);
        }
        let (_temp, mut server) = start(&SMALL_LIMITS);
        server.kill();
        let file = &payload[..payload.len() - self.mark.len()];
        std::fs::write(server.dir.join("dump.rdb"), file).expect("writable");
        server.restart();
        digest(&server)
    }

    /// Reads the stream up to this offset, and returns the number of its SET commands.
    fn sets_until(&mut self, end: usize) -> usize {
        self.send(&["REPLCONF", "ACK", &self.offset.to_string()]);
        let mut bytes = vec![0; end - self.offset];
        self.stream.read_exact(&mut bytes).expect("the stream comes");
        String::from_utf8(bytes).expect("the values are text").matches("\r\nSET\r\n").count()
    }
}

#[test]
fn no_log_is_kept_for_a_backup_even_without_spilling() {
    let (_temp, server) = start(&SMALL_LIMITS);
    overwrite(&mut server.wire(), 600, 30);
    let before = digest(&server);
    let mut backup = Receiver::new(&server, true);

    overwrite(&mut server.wire(), 10, 20);
    assert!(number(&server, "mem_total_replication_buffers") < 3 * MIB);
    assert_eq!(backup.digest_of_snapshot(), before);
    assert_eq!(number(&server, "spill_written_bytes"), 0, "it has no data files");
}

#[test]
fn a_backup_does_not_make_the_backlog_of_a_lone_server_count() {
    let more = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"];
    let (_temp, server) = start(&[&SPILLS[..], &more].concat());
    overwrite(&mut server.wire(), 5, 20);
    // There is room for the keys, but not for the backlog of 10 MiB too.
    let limit = number(&server, "used_memory") - number(&server, "mem_not_counted_for_evict");
    server.run_all(&[&format!("CONFIG SET maxmemory {}", limit + 4 * MIB)]);
    assert!(number(&server, "mem_replication_backlog") > 9 * MIB);
    let _backup = Receiver::new(&server, true);
    // A timer checks once a second whether there are replicas.
    let uptime = number(&server, "uptime_in_seconds");
    while number(&server, "uptime_in_seconds") < uptime + 3 {
        overwrite(&mut server.wire(), 5, 1);
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}

#[test]
fn a_stalled_backup_and_replica_cause_no_oom_and_then_finish() {
    let (_temp, server) = start(&[&SMALL_LIMITS[..], &SPILLS].concat());
    overwrite(&mut server.wire(), 950, 46);
    assert!(number(&server, "used_memory") > 64 * MIB * 3 / 4);
    let (before, resident) = (digest(&server), peak(&server));
    let mut backup = Receiver::new(&server, true);
    let mut replica = Receiver::new(&server, false);

    // Each value is overwritten several times while neither reads.
    overwrite(&mut server.wire(), 950, 150);
    // The chart gives this `maxmemory` 149 MiB. A debug build's code takes more than a release's.
    assert!(peak(&server) < resident + 70 * MIB, "{} after {resident}", peak(&server));
    assert!(number(&server, "spill_disk_bytes") > 150 * MIB);

    assert_eq!(backup.digest_of_snapshot(), before);
    assert_eq!(replica.digest_of_snapshot(), before);
    let end = number(&server, "master_repl_offset");
    assert_eq!(replica.sets_until(end), 150 * MIB / VALUE);
    drop((backup, replica));
    eventually("the space is returned", || match number(&server, "spill_disk_bytes") {
        0 => Ok(()),
        bytes => Err(bytes.to_string()),
    });
}

#[test]
fn a_resync_that_loads_for_longer_than_every_timer_needs_one_attempt() {
    let timers = ["--repl-timeout", "3", "--repl-ping-replica-period", "1"];
    let (_a, primary) = start(&[&SMALL_LIMITS[..], &SPILLS, &timers].concat());
    let slow = ["--key-load-delay", "4000"];
    let (_b, replica) = start(&[&SMALL_LIMITS[..], &timers, &slow].concat());
    primary.run_all(&["DEBUG POPULATE 2000"]);
    replica.run_all(&[&format!("REPLICAOF 127.0.0.1 {}", primary.port)]);
    replica.await_info("loading", "1");

    overwrite(&mut primary.wire(), 10, 40);
    replica.await_info("master_link_status", "up");
    await_same(&primary, &replica);
    assert_eq!((number(&primary, "sync_full"), number(&primary, "sync_partial_ok")), (1, 0));
}

#[track_caller]
fn await_same(primary: &Server, replica: &Server) {
    let wanted = digest(primary);
    patiently("the replica has the same data", || {
        Some(digest(replica)).filter(|found| *found != wanted).map_or(Ok(()), Err)
    });
}

/// The log spills once the part that replicas may still need is longer than the backlog and the
/// window together.
#[test]
fn nothing_is_written_twice_while_the_replica_keeps_up() {
    const BACKLOG: usize = MIB;
    // The window is half of the budget.
    const IN_MEMORY: usize = BACKLOG + 4 * MIB;
    let (_a, primary) = start(&[&SMALL_LIMITS[..], &SPILLS].concat());
    let (_b, replica) = start(&[&SMALL_LIMITS[..], &SPILLS].concat());
    replica.follow(&primary);
    let mut wire = primary.wire();
    let spilled = |server| number(server, "spill_written_bytes");
    // The primary never needs log that it has dropped. So from here on it keeps no more than this
    // length and the new writes, however the processes are scheduled.
    let await_short_log = || {
        eventually("only the backlog is kept", || match number(&primary, "repl_backlog_histlen") {
            bytes if bytes <= BACKLOG + MIB / 2 => Ok(bytes),
            bytes => Err(format!("{bytes} bytes")),
        })
    };

    // When bursts of three times the backlog are written without WAIT, then nothing spills.
    for _ in 0..10 {
        await_short_log();
        overwrite(&mut wire, 10, 3);
        assert!(number(&primary, "repl_backlog_histlen") < IN_MEMORY);
    }
    await_same(&primary, &replica);
    assert_eq!([&primary, &replica].map(spilled), [0, 0]);

    // When the replica stops reading, then the log spills, but not before it is that long.
    let length = await_short_log();
    let first = number(&primary, "master_repl_offset") - length;
    replica.signal(Signal::STOP);
    await_halted(replica.pid());
    eventually("the log spills", || {
        overwrite(&mut wire, 10, 1);
        if spilled(&primary) > 0 { Ok(()) } else { Err("nothing is written".to_owned()) }
    });
    assert!(number(&primary, "master_repl_offset") - first > IN_MEMORY);
    replica.signal(Signal::CONT);
    await_same(&primary, &replica);
}

#[test]
fn a_slow_replica_is_reported_and_ends_at_the_limit() {
    let limit = ["--repl-spill-limit", "30mb"];
    let (_temp, server) = start(&[&SMALL_LIMITS[..], &SPILLS, &limit].concat());
    overwrite(&mut server.wire(), 400, 20);
    let _replica = Receiver::new(&server, false);
    let mut wire = server.wire();
    overwrite(&mut wire, 10, 12);
    eventually("INFO says so", || {
        assert_eq!(wire.ask(&["SET", "k", &"v".repeat(1000)]).text(), "OK");
        let line = wire.info("transfers", "transfer0");
        let is_reported = line.starts_with("kind=full_resync,") && !line.ends_with("state=ok");
        if is_reported { Ok(()) } else { Err(line) }
    });
    server.await_log("bytes/s, and writes add ");
    assert_eq!(number(&server, "slow_transfers"), 1);

    for _ in 0..100 {
        overwrite(&mut wire, 10, 1);
        assert!(number(&server, "spill_disk_bytes") <= 30 * MIB);
    }
    server.await_log("A transfer is given up");
    server.await_info("connected_slaves", "0");
    assert!(number(&server, "spill_aborted_transfers") > 0);
    assert_eq!(number(&server, "active_transfers"), 0);
}

#[test]
fn on_a_full_disk_the_transfer_fails_and_the_append_only_file_does_not() {
    let temp = tempfile::tempdir().expect("a directory");
    let root = temp.path().join("disk");
    let _disk = SmallDisk::mount(&root, "200m");
    let files = ["--appendonly", "yes", "--auto-aof-rewrite-min-size", "16mb"];
    let more = [&SMALL_LIMITS[..], &SPILLS, &files].concat();
    let mut server = Server::tessera(&root, &more);
    let used = || {
        let disk = rustix::fs::statvfs(&root).expect("it is mounted");
        ((disk.f_blocks - disk.f_bavail) * disk.f_frsize) as usize
    };
    let mut wire = server.wire();
    let mut write = |mebibytes: usize| {
        for _ in 0..mebibytes / 10 {
            overwrite(&mut wire, 200, 10);
            // Automatic rewrites begin only once a second, which would make this a race.
            wire.say("BGREWRITEAOF");
            server.await_info("aof_rewrite_scheduled", "0");
            server.await_info("aof_rewrite_in_progress", "0");
            assert_eq!(wire.info("persistence", "aof_last_bgrewrite_status"), "ok");
        }
    };
    write(10);
    let _first = Receiver::new(&server, false);
    write(220);
    server.await_info("connected_slaves", "0");
    assert!(!server.log_text().contains("Error writing to the AOF"));

    // A crash returns the space too.
    let _second = Receiver::new(&server, false);
    write(50);
    // Writers do not wait for the disk while there is room below maxmemory.
    eventually("the log has spilled", || match used() {
        bytes if bytes > 40 * MIB => Ok(()),
        bytes => Err(format!("{bytes} bytes are in use")),
    });
    server.kill();
    assert!(used() < 25 * MIB, "{}", used());
}

#[test]
fn only_nodes_with_files_and_a_promise_spill_by_default() {
    let (_temp, server) = start(&["--cluster-enabled", "yes", "--cluster-bus-secret", "secret"]);
    for (settings, spills) in [
        ("target-sync-replicas -1", "0"),
        ("appendonly yes", "1"),
        ("repl-spill no", "0"),
        ("repl-spill auto", "1"),
        ("target-sync-replicas 0", "0"),
        ("cluster-autopilot yes", "1"),
        ("appendonly no", "0"),
        ("repl-spill yes", "1"),
    ] {
        server.run_all(&[&format!("CONFIG SET {settings}")]);
        eventually(settings, || {
            let found = server.wire().info("transfers", "spill_enabled");
            if found == spills { Ok(()) } else { Err(found) }
        });
    }
}

#[test]
fn a_backup_of_many_values_in_one_slot_takes_little_of_maxmemory() {
    let (_temp, server) =
        start(&[&SMALL_LIMITS[..], &SPILLS, &["--cluster-enabled", "yes"]].concat());
    server.run_all(&["CLUSTER ADDSLOTSRANGE 0 16383"]);
    eventually("the slots are served", || {
        let info = server.say("CLUSTER INFO").text();
        if info.contains("cluster_state:ok") { Ok(()) } else { Err(info) }
    });
    let (mut wire, value) = (server.wire(), "v".repeat(120_000));
    for key in 0..440 {
        assert_eq!(wire.ask(&["SET", &format!("{{k}}{key}"), &value]).text(), "OK");
    }
    let limit = number(&server, "used_memory") + 4 * MIB;
    // The delay keeps the bytes of each step in their buffer for a while.
    server.run_all(&[&format!("CONFIG SET maxmemory {limit} rdb-key-save-delay 3000")]);
    let _backup = Receiver::new(&server, true);
    while number(&server, "spill_written_bytes") < 30 * MIB {
        assert_eq!(wire.say("SET small 1").text(), "OK");
    }
}
