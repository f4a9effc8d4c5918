//! Checks on the primaries of a cluster, and clients that count in them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use redis::cluster::ClusterClient;

use super::cluster::seen_by;
use super::eventually;
use super::values::read;
use tessera_testkit::{Reply, Server, field_of};

/// Waits until the packets that a node gets are compact: a full one has more than 2,000 bytes.
#[track_caller]
pub(crate) fn await_compact_packets(node: &Server) {
    let received = || {
        let info = node.say("CLUSTER INFO").text();
        ["messages", "bytes"].map(|unit| {
            let count = field_of(&info, &format!("cluster_stats_{unit}_received"));
            count.parse::<u64>().expect("a number")
        })
    };
    let mut before = received();
    eventually("heartbeats are small", || {
        let now = received();
        let (packets, bytes) = (now[0] - before[0], now[1] - before[1]);
        before = now;
        if bytes < packets * 100 { Ok(()) } else { Err(format!("{bytes} bytes in {packets}")) }
    });
}

/// Waits until a node serves as a primary and has then run several ticks of its cluster timer, each
/// of which deletes the keys that it takes for orphaned. The timer's pings show the ticks.
#[track_caller]
pub(crate) fn await_orphan_check(node: &Server) {
    let info = |field| field_of(&node.say("CLUSTER INFO").text(), field);
    let pings = || info("cluster_stats_messages_ping_sent").parse::<u64>().expect("a number");
    node.await_info("role", "master");
    eventually("it serves", || {
        let state = info("cluster_state");
        if state == "ok" { Ok(()) } else { Err(state) }
    });
    // One tick pings each other node once at most.
    let others = info("cluster_known_nodes").parse::<u64>().expect("a number") - 1;
    let enough = pings() + 2 * others + 1;
    eventually("its timer runs", || {
        let sent = pings();
        if sent >= enough { Ok(()) } else { Err(format!("{sent} of {enough} pings")) }
    });
}

/// How many slots a node serves, by its own word.
#[track_caller]
pub(crate) fn slots_of(server: &Server) -> usize {
    let seen = seen_by(server.port).expect("it answers");
    let own = seen.iter().filter(|node| node.port == server.port).flat_map(|node| &node.ranges);
    own.map(|&(first, last)| usize::from(last - first) + 1).sum()
}

/// Everything there is to know about all keys of a node. Times at which keys expire are rounded:
/// MIGRATE sends the time that is left, so they move by some milliseconds in either direction.
#[track_caller]
pub(crate) fn contents(server: &Server) -> Vec<(String, Vec<String>)> {
    let mut wire = server.wire();
    let mut keys: Vec<String> = wire.say("KEYS *").array().iter().map(Reply::text).collect();
    keys.sort();
    let about = |key: String| {
        let mut value = read(&mut wire, &key, true);
        let rounded = |time: i64| if time < 0 { -1 } else { (time + 50_000) / 100_000 };
        value[1] = value[1].parse().map_or(-1, rounded).to_string();
        (key, value)
    };
    keys.into_iter().map(about).collect()
}

/// Clients that count, each its own key, until they are asked to stop.
pub(crate) struct Counters {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<(String, u64)>>,
}

impl Counters {
    /// One for each of these hash tags.
    pub(crate) fn start(nodes: &[&Server], tags: &[String]) -> Counters {
        let stop = Arc::new(AtomicBool::new(false));
        let urls: Vec<String> =
            nodes.iter().map(|node| format!("redis://127.0.0.1:{}", node.port)).collect();
        let count = |tag: &String| {
            let (stop, urls) = (Arc::clone(&stop), urls.clone());
            let key = format!("{{{tag}}}:counter");
            std::thread::spawn(move || {
                let client = ClusterClient::new(urls).expect("good addresses");
                let mut client = client.get_connection().expect("a cluster");
                let mut count = 0u64;
                while !stop.load(Ordering::Relaxed) {
                    let found: u64 =
                        redis::cmd("INCR").arg(&key).query(&mut client).expect("it goes on");
                    count += 1;
                    assert_eq!(found, count, "{key}: a write was lost, or done twice");
                }
                (key, count)
            })
        };
        let threads = tags.iter().map(count).collect();
        Counters { stop, threads }
    }

    /// Stops them; every one of them has counted without a gap.
    #[track_caller]
    pub(crate) fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads {
            let (key, count) = thread.join().expect("a counter that went on");
            assert!(count > 0, "{key} was never counted");
        }
    }
}
