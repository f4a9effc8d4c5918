//! A durable shard with three copies under heavy work. Its writers slow down, and nothing else
//! happens: no error, no failover and no resync.

use crate::common::cluster::{UpCluster, tag_in};
use crate::common::{TESSERA, eventually};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tessera_testkit::{Reply, Wire, command};

/// With one I/O thread, a slow command holds up every client of its node.
const CONFIG: &[&str] =
    &["target-sync-replicas -1", "min-sync-replicas 1", "appendonly yes", "io-threads 1"];
/// A silent primary would have been replaced after this long.
const SLOW: Duration = Duration::from_millis(4500);

struct Shard {
    cluster: UpCluster,
    primary: u16,
    replicas: Vec<u16>,
    tag: String,
}

fn wire(port: u16) -> Wire {
    Wire::connect_within(port, Duration::from_secs(300)).expect("the node answers")
}

/// Waits until a node's I/O thread is in a slow command.
fn await_busy(port: u16) {
    eventually("the node does not reply", || {
        let wire = Wire::connect_within(port, Duration::from_millis(500));
        let reply = wire.and_then(|mut wire| wire.try_ask(&["PING"]));
        reply.map_or(Ok(()), |reply| Err(reply.text()))
    });
}

#[track_caller]
fn succeeds(reply: Reply) -> Reply {
    assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    reply
}

/// Repeats `work` with a growing size until it is slow, and returns that size. Its time is
/// proportional to the size.
fn until_slow(mut work: impl FnMut(usize)) -> usize {
    let mut size = 1;
    loop {
        let begun = Instant::now();
        work(size);
        let part = begun.elapsed().div_duration_f64(SLOW);
        if part >= 1.0 {
            return size;
        }
        size = (size as f64 * (1.2 / part).min(30.0)).ceil() as usize;
    }
}

impl Shard {
    fn start() -> Shard {
        let mut cluster = UpCluster::start_as(TESSERA.as_ref(), 2, CONFIG);
        let first = cluster.shards().swap_remove(0);
        let (primary, tag) = (first.primary, tag_in(&first.ranges));
        let shard = Shard { cluster, primary, replicas: first.replicas, tag };
        shard.await_replicas();
        shard
    }

    fn await_replicas(&self) {
        eventually("both replicas are in sync", || {
            let fields = ["sync_replicas", "durable_writes"];
            let values = fields.map(|field| wire(self.primary).info("replication", field));
            (values == ["2", "yes"]).then_some(()).ok_or(format!("{values:?}"))
        });
    }

    fn key(&self, name: &str) -> String {
        format!("{{{}}}{name}", self.tag)
    }

    /// The primary's replication ID, and the resyncs that it has served.
    fn history(&self) -> [String; 3] {
        ["master_replid", "sync_full", "sync_partial_ok"]
            .map(|it| wire(self.primary).info("all", it))
    }

    /// Runs `work` beside a job queue, which must deliver each job once.
    fn beside_a_queue(&self, work: impl FnOnce()) {
        let (before, queue, is_done) = (self.history(), self.key("jobs"), AtomicBool::new(false));
        std::thread::scope(|scope| {
            let producer = scope.spawn(|| {
                let (mut wire, mut jobs) = (wire(self.primary), 0);
                while !is_done.load(Relaxed) {
                    succeeds(wire.say(&format!("LPUSH {queue} {jobs}")));
                    jobs += 1;
                    std::thread::sleep(Duration::from_millis(20));
                }
                succeeds(wire.say(&format!("LPUSH {queue} end")));
                jobs
            });
            let worker = scope.spawn(|| {
                let mut wire = wire(self.primary);
                let pop = || succeeds(wire.say(&format!("BRPOP {queue} 0"))).array()[1].text();
                std::iter::repeat_with(pop).take_while(|job| job != "end").collect::<Vec<_>>()
            });
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            is_done.store(true, Relaxed);
            let jobs: Vec<String> =
                (0..producer.join().unwrap()).map(|it| it.to_string()).collect();
            assert_eq!(worker.join().unwrap(), jobs);
            outcome.unwrap();
        });
        assert_eq!(self.history(), before);
    }

    /// Runs a command so many times in one transaction, which nothing interrupts.
    fn repeat(wire: &mut Wire, line: &str, times: usize) {
        let words: Vec<&str> = line.split(' ').collect();
        let all = [command(&["MULTI"]), command(&words).repeat(times), command(&["EXEC"])];
        wire.send(&all.concat()).unwrap();
        let last = (0..times + 2).map(|_| succeeds(wire.read_reply().unwrap())).last().unwrap();
        assert_eq!(last.array().iter().cloned().map(succeeds).count(), times);
    }

    /// Stores a sorted set, and returns a slow read and a slow write of it.
    fn slow_commands(&self) -> [String; 2] {
        let (set, copy) = (self.key("set"), self.key("copy"));
        let members: String = (0..20_000).map(|it| format!(" {it} m{it}")).collect();
        succeeds(wire(self.primary).say(&format!("ZADD {set}{members}")));
        [format!("ZINTERCARD 2 {set} {set}"), format!("ZUNIONSTORE {copy} 2 {set} {set}")]
    }
}

#[test]
fn slow_reads_and_writes_only_delay_the_other_clients() {
    let shard = Shard::start();
    let commands = shard.slow_commands();
    shard.beside_a_queue(|| {
        for line in &commands {
            until_slow(|times| Shard::repeat(&mut wire(shard.primary), line, times));
        }
    });
}

#[test]
fn slow_reads_on_all_replicas_only_delay_the_writers() {
    let shard = Shard::start();
    let [read, _] = shard.slow_commands();
    // The queue is in the same slot, so the stream waits for these reads.
    let read_slowly = |port: u16, times| {
        let mut wire = wire(port);
        succeeds(wire.say("READONLY"));
        Shard::repeat(&mut wire, &read, times);
    };
    shard.beside_a_queue(|| {
        until_slow(|times| {
            std::thread::scope(|scope| {
                for &port in &shard.replicas {
                    scope.spawn(move || read_slowly(port, times));
                }
            });
        });
    });
}

#[test]
fn a_failover_that_waits_for_a_slow_read_causes_no_error() {
    let shard = Shard::start();
    let [read, _] = shard.slow_commands();
    let times = until_slow(|times| Shard::repeat(&mut wire(shard.primary), &read, times));
    // The voters keep their timeout.
    succeeds(wire(shard.primary).say("CONFIG SET cluster-node-timeout 2000"));
    let mut other = wire(shard.primary);
    std::thread::scope(|scope| {
        scope.spawn(|| Shard::repeat(&mut wire(shard.primary), &read, times));
        await_busy(shard.primary);
        succeeds(wire(shard.replicas[0]).say("CLUSTER FAILOVER"));
        let reply = other.say(&format!("SET {} 1", shard.key("k")));
        assert!(!reply.is_error("") || reply.is_error("MOVED"), "{reply:?}");
    });
}

#[test]
fn a_replica_in_a_slow_read_does_not_take_over_from_the_primary_that_waits_for_it() {
    let mut shard = Shard::start();
    let ([read, _], [busy, idle]) = (shard.slow_commands(), [shard.replicas[0], shard.replicas[1]]);
    let read_slowly = |times| {
        let mut wire = wire(busy);
        succeeds(wire.say("READONLY"));
        Shard::repeat(&mut wire, &read, times);
    };
    let (times, set) = (until_slow(read_slowly), format!("SET {} 1", shard.key("k")));
    // The busy replica is to be a member when its primary hangs.
    succeeds(wire(shard.primary).say("CONFIG SET sync-replica-timeout 600000"));
    shard.await_replicas();
    std::thread::scope(|scope| {
        scope.spawn(|| read_slowly(2 * times));
        await_busy(busy);
        shard.cluster.nodes.pause(shard.primary).expect("it runs");
        succeeds(wire(idle).say("CLUSTER FAILOVER FORCE"));
        eventually("the idle replica has run a write", || {
            let reply = wire(idle).say(&set);
            (!reply.is_error("MOVED")).then_some(()).ok_or(reply.text())
        });
    });
    eventually("a write is acknowledged", || {
        let replies = [idle, busy].map(|port| wire(port).say(&set));
        replies.iter().any(|it| !it.is_error("")).then_some(()).ok_or(format!("{replies:?}"))
    });
    assert_eq!([idle, busy].map(|port| wire(port).info("stats", "sync_full")), ["0", "0"]);
}

#[test]
fn a_bulk_load_that_saturates_the_replicas_gets_no_error() {
    const CLIENTS: usize = 8;
    let shard = Shard::start();
    let (key, mut added) = (shard.key("vectors"), 0);
    let load = |first: usize, count: usize| {
        let mut wire = wire(shard.primary);
        let add = |number: usize| {
            let value = |at: usize| ((number * 7919 + at * at * (number + 1)) % 1009) as f32;
            let vector: Vec<u8> = (0..768).flat_map(|at| value(at).to_le_bytes()).collect();
            let name = number.to_string();
            command(&[b"VADD", key.as_bytes(), b"FP32", &vector, name.as_bytes()])
        };
        wire.send(&(first..first + count).flat_map(add).collect::<Vec<u8>>()).unwrap();
        (0..count).for_each(|_| assert_eq!(wire.read_reply().unwrap(), Reply::Integer(1)));
    };
    shard.beside_a_queue(|| {
        until_slow(|count| {
            // Each further vector costs more than the last.
            let count = count.min(400 + added / CLIENTS);
            std::thread::scope(|scope| {
                for first in (0..CLIENTS).map(|client| added + client * count) {
                    scope.spawn(move || load(first, count));
                }
            });
            added += CLIENTS * count;
        });
    });
    assert_eq!(wire(shard.primary).say(&format!("VCARD {key}")).integer(), added as i64);
}
