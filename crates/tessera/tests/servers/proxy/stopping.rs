//! Planned stops: each command gets its reply, or has had no effect.

use super::{KEYS, Shards, await_reply, read, run, send, show, words};
use crate::autopilot::restart::{roll, stop};
use crate::common::{TEST_TIMEOUT, await_halted, eventually, free_ports};
use crate::voters::{create, start};
use rustix::process::Signal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};
use tessera_testkit::{Reply, Server, Wire};

/// A client that sends a command again when its connection closes, as redis-py does. Each new
/// connection goes to the next port, as through a load balancer.
struct Retrying {
    ports: Vec<u16>,
    wire: Option<Wire>,
    longest: Duration,
}

impl Retrying {
    fn say(&mut self, line: &str) -> Reply {
        let began = Instant::now();
        loop {
            if let Some(Ok(reply)) = self.wire.as_mut().map(|wire| wire.try_ask(&words(line))) {
                self.longest = self.longest.max(began.elapsed());
                assert!(!reply.is_error(""), "{line}: {}", reply.text());
                return reply;
            }
            assert!(began.elapsed() < TEST_TIMEOUT, "no node serves {line}");
            self.ports.rotate_left(1);
            self.wire = Wire::connect(self.ports[0]).ok();
            sleep(Duration::from_millis(1));
        }
    }
}

/// Workers that pass jobs through queues on all shards.
struct Jobs {
    is_over: Arc<AtomicBool>,
    consumed: Arc<AtomicUsize>,
    workers: Vec<JoinHandle<Tally>>,
}

#[derive(Default)]
struct Tally {
    pushed: Vec<String>,
    popped: Vec<String>,
    longest: Duration,
}

impl Jobs {
    fn start(ports: &[u16], workers: usize) -> Jobs {
        let mut jobs = Jobs { is_over: Arc::default(), consumed: Arc::default(), workers: vec![] };
        for worker in 0..workers {
            let mut ports = ports.to_vec();
            let first = worker % ports.len();
            ports.rotate_left(first);
            let client = Retrying { ports, wire: None, longest: Duration::ZERO };
            let (is_over, consumed) = (Arc::clone(&jobs.is_over), Arc::clone(&jobs.consumed));
            jobs.workers.push(spawn(move || work(worker, client, &is_over, &consumed)));
        }
        jobs.await_progress();
        jobs
    }

    fn await_progress(&self) {
        let wanted = self.consumed.load(Relaxed) + 30;
        eventually("jobs are consumed", || match self.consumed.load(Relaxed) {
            count if count >= wanted => Ok(()),
            count => Err(count.to_string()),
        });
    }

    fn assert_each_came_once(self) {
        self.await_progress();
        self.is_over.store(true, Relaxed);
        for tally in self.workers.into_iter().map(|worker| worker.join().unwrap()) {
            println!("{} jobs, longest wait {:?}", tally.pushed.len(), tally.longest);
            let mut pairs = tally.pushed.iter().zip(&tally.popped);
            assert_eq!(pairs.find(|(pushed, popped)| pushed != popped), None);
        }
    }
}

/// Pushes one job at a time, moves it to the next shard and pops it there.
fn work(worker: usize, mut client: Retrying, is_over: &AtomicBool, count: &AtomicUsize) -> Tally {
    let mut tally = Tally::default();
    while !is_over.load(Relaxed) {
        let job = tally.pushed.len();
        let [from, to] = [0, 1].map(|at| format!("{{{}}}{worker}", KEYS[(job + at) % 3]));
        let length = show(&client.say(&format!("RPUSH {from} {job}")));
        let moved = show(&client.say(&format!("BLMOVE {from} {to} LEFT LEFT 30")));
        let popped = show(&client.say(&format!("BLPOP {to} 30")));
        tally.pushed.push(format!("1 {job} [{to} {job}]"));
        tally.popped.push(format!("{length} {moved} {popped}"));
        count.fetch_add(1, Relaxed);
    }
    Tally { longest: client.longest, ..tally }
}

#[test]
fn a_rolling_restart_loses_and_doubles_no_job() {
    let temp = tempfile::tempdir().unwrap();
    let ports = [(); 6].map(|()| free_ports(1));
    let mut nodes = [0, 1, 2, 3, 4, 5].map(|at| {
        let more = "--cluster-node-timeout 15000 --target-sync-replicas -1 --appendonly yes";
        start(&temp, &format!("host{at}"), &format!("{more} --proxy-port {}", ports[at]))
    });
    create("create", &nodes, 1);
    let jobs = Jobs::start(&ports, 6);

    let (is_well, text) = roll(temp.path(), &nodes[0].address(), |address, _| {
        stop(&mut nodes, address).respawn_with(&[]);
        true
    });

    assert!(is_well, "{text}");
    jobs.assert_each_came_once();
}

#[test]
fn a_primary_that_stops_leaves_no_outcome_unknown_to_other_nodes() {
    let mut shards = Shards::start("--appendonly yes --proxy-timeout 60000");
    let jobs = Jobs::start(&shards.proxy_ports[..1], 8);
    // One of the two prepares the parts that the other decides.
    for node in &mut shards.nodes[1..] {
        node.signal(Signal::TERM);
        assert!(node.await_end().success());
        node.restart();
        jobs.await_progress();
    }
    jobs.assert_each_came_once();
}

/// Starts a shutdown of the first node. Returns when that has withdrawn a blocked pop.
fn begin_stop(shards: &Shards, ask: impl FnOnce(&Server)) {
    let mut blocked = shards.client(0);
    send(&mut blocked, "BLPOP {c}empty 0");
    shards.nodes[1].await_info("total_blocking_keys", "1");
    ask(&shards.nodes[0]);
    assert!(blocked.is_closed_by_peer());
}

/// Halts the last shard, and returns a client of the first node whose command has gone there.
fn send_to_halted_shard(shards: &Shards, lines: &str) -> Wire {
    let mut client = shards.client(0);
    let id = run(&mut client, "DEL a; RPUSH a job; CLIENT ID");
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    send(&mut client, lines);
    let command = format!("cmd={}", words(lines)[0].to_lowercase());
    await_reply(&mut shards.nodes[0].wire(), &format!("CLIENT LIST ID {id}"), &command);
    client
}

#[test]
fn a_command_that_has_reached_its_shard_gets_its_reply() {
    for (line, reply) in [("RPUSH a more", "2"), ("BLPOP a 0", "[a job]")] {
        // With one thread, the withdrawn pop shows that the stop has reached all clients.
        let mut shards = Shards::start("--io-threads 1");
        let mut client = send_to_halted_shard(&shards, line);
        begin_stop(&shards, |node| node.signal(Signal::TERM));

        let mut late = shards.client(0);
        send(&mut late, "SET c late");
        assert!(late.is_closed_by_peer());
        assert_eq!(shards.nodes[0].say("PING").text(), "PONG");
        shards.nodes[2].signal(Signal::CONT);

        assert_eq!(read(&mut client), reply);
        assert!(client.is_closed_by_peer() && shards.nodes[0].await_end().success());
        assert_eq!(shards.nodes[1].say("EXISTS c").integer(), 0);
    }
}

#[test]
fn a_participant_ends_its_prepared_part_and_tells_its_links_before_it_stops() {
    let mut shards = Shards::start("--proxy-max-hold-time 60000");
    // The node with the higher id decides.
    let [preparing, deciding] =
        if shards.nodes[1].id() < shards.nodes[2].id() { [1, 2] } else { [2, 1] };
    let mut link = shards.nodes[preparing].wire();
    assert!(!link.say(&format!("PEER HELLO 4 {}", shards.nodes[0].id())).is_error(""));
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "MULTI; INCR a; INCR c; EXEC"), "[1 1]");
    assert_eq!(run(&mut client, "MGET a c; MULTI; INCR a; INCR c"), "QUEUED");
    shards.nodes[deciding].run_all(&["CLIENT PAUSE 600000 WRITE"]);
    send(&mut client, "EXEC");
    shards.nodes[preparing].await_info("proxy_transactions_in_doubt", "1");

    shards.nodes[preparing].signal(Signal::TERM);
    shards.nodes[preparing].await_log("User requested shutdown");
    shards.nodes[deciding].run_all(&["CLIENT UNPAUSE"]);

    assert_eq!(read(&mut client), "[2 2]");
    assert_eq!(read(&mut link), "CLUSTERDOWN The node is shutting down. Nothing was changed");
    assert!(link.is_closed_by_peer() && shards.nodes[preparing].await_end().success());
}

#[test]
fn a_stop_that_is_aborted_or_fails_serves_again() {
    let shards = Shards::start("");
    let (mut client, mut asking) = (send_to_halted_shard(&shards, "LLEN a"), shards.client(0));
    begin_stop(&shards, |_| send(&mut asking, "SHUTDOWN"));
    assert_eq!(run(&mut shards.client(0), "SHUTDOWN ABORT"), "OK");
    let refusal = "ERR Errors trying to SHUTDOWN. Check logs.";
    assert_eq!(read(&mut asking), refusal);
    shards.nodes[2].signal(Signal::CONT);
    assert_eq!([read(&mut client), run(&mut client, "MSET a 1 b 1 c 1")], ["1", "OK"]);

    // A directory in place of the file cannot be replaced by it.
    for (at, node) in shards.nodes.iter().enumerate() {
        std::fs::create_dir_all(node.dir.join("dump.rdb/inside")).unwrap();
        let mut client = shards.client(at);
        assert_eq!(run(&mut client, "SHUTDOWN SAVE"), refusal);
        assert_eq!(run(&mut client, "MSET a 2 b 2 c 2"), "OK");
    }
}

#[test]
fn a_pop_that_waits_at_valkey_is_withdrawn_without_losing_an_element() {
    let mut shards = Shards::with_valkey("", "");
    let [mut served, mut unserved] = [0, 0].map(|at| shards.client(at));
    send(&mut served, "BLPOP a 0");
    send(&mut unserved, "BLPOP {a}empty 0");
    shards.nodes[2].await_info("blocked_clients", "2");
    let mut producer = shards.nodes[2].wire();
    run(&mut producer, "PING");
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    send(&mut producer, "RPUSH a job");

    begin_stop(&shards, |node| node.signal(Signal::TERM));
    shards.nodes[2].signal(Signal::CONT);

    assert_eq!([read(&mut producer), read(&mut served)], ["1", "[a job]"]);
    assert!(unserved.is_closed_by_peer() && shards.nodes[0].await_end().success());
    assert!(!shards.nodes[0].log_text().contains("Not waiting any longer"));
}
