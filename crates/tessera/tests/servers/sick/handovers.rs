//! A primary hands its role over while workers pop jobs. No job is lost, and no copy needs a full
//! resync.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use rustix::process::Signal;
use tessera_client::info_field;

use super::{FIRST_HOSTS, Hosts, THREE_COPIES};
use crate::common::{TEST_TIMEOUT, eventually};
use crate::network::{PORT, signal};
use tessera_testkit::{Reply, Wire, command};

const PROXY_PORT: u16 = 7100;

/// Three copies with the default node timeout, which a slow sync does not reach.
fn start() -> Hosts {
    Hosts::start(3, &format!("{THREE_COPIES} --cluster-node-timeout 15000"))
}

impl Hosts {
    fn full_resyncs(&self) -> u64 {
        let count = |host: &u8| {
            let text = self.ask_any(&[*host], "INFO stats").text();
            info_field(&text, "sync_full").unwrap().parse::<u64>().unwrap()
        };
        self.nodes.keys().map(count).sum()
    }

    /// Sends a command, whose reply is read later.
    fn send(&self, host: u8, port: u16, line: &str) -> Wire {
        let address = SocketAddr::from((self.network.ip(host), port));
        let mut wire = Wire::connect_to(address, TEST_TIMEOUT).unwrap();
        wire.send(&command(&line.split(' ').collect::<Vec<_>>())).unwrap();
        wire
    }

    #[track_caller]
    fn await_info(&self, host: u8, field: &str, value: &str) {
        eventually(field, || {
            Some(self.info(host, field)).filter(|it| it == value).ok_or(String::new())
        });
    }
}

#[track_caller]
fn job_of(worker: &mut Wire) -> String {
    worker.read_reply().unwrap().array()[1].text()
}

#[test]
fn a_slow_disk_costs_no_resync_and_no_job() {
    let mut hosts = start();
    let [primary, replica, third] = hosts.roles();
    hosts.ask_any(&[primary], "LPUSH jobs a b c");
    let resyncs = hosts.full_resyncs();
    hosts.set_fault(primary, "fdatasync-delay", 4000);
    let ports = [(primary, PORT), (primary, PROXY_PORT), (third, PROXY_PORT)];
    let mut workers = ports.map(|(host, port)| hosts.send(host, port, "BRPOP jobs 0"));
    // This client keeps the log growing without waiting for replies.
    let mut writer = hosts.send(primary, PORT, "INCR count");
    let is_over = AtomicBool::new(false);
    let sent = std::thread::scope(|scope| {
        let sender = scope.spawn(|| {
            let more = (1..5000).take_while(|_| !is_over.load(Relaxed)).map(|_| {
                writer.send(&command(&["INCR", "count"])).unwrap();
                std::thread::sleep(Duration::from_millis(2));
            });
            1 + more.count()
        });
        hosts.write(&[replica, third]);
        is_over.store(true, Relaxed);
        sender.join().unwrap()
    });
    hosts.set_fault(primary, "fdatasync-delay", 0);

    let mut jobs = workers.each_mut().map(job_of);
    jobs.sort();
    assert_eq!(jobs, ["a", "b", "c"]);
    let replies: Vec<Reply> = (0..sent).map(|_| writer.read_reply().unwrap()).collect();
    let counted = replies.iter().take_while(|it| matches!(it, Reply::Integer(_))).count();
    assert_eq!(replies[counted..].iter().find(|it| !it.is_error("MOVED")), None);
    assert_eq!(hosts.ask_any(&[replica, third], "GET count").text(), counted.to_string());
    hosts.await_info(primary, "sync_state", "in-sync");
    hosts.assert_serves_all(&FIRST_HOSTS);
    assert_eq!(hosts.full_resyncs(), resyncs);
}

#[test]
fn a_disk_that_blocks_the_primary_beyond_its_pause_costs_no_resync_and_no_job() {
    let settings = "--repl-ping-replica-period 1 --proxy-timeout 6000";
    let mut hosts = Hosts::start(3, &format!("{THREE_COPIES} {settings}"));
    let [primary, replica, third] = hosts.roles();
    hosts.ask_any(&[primary], "LPUSH jobs a b");
    let resyncs = hosts.full_resyncs();
    let delay =
        |millis| ["fsync-delay", "fdatasync-delay"].map(|it| hosts.set_fault(primary, it, millis));
    delay(11_000);
    let mut workers = [replica, third].map(|host| hosts.send(host, PROXY_PORT, "BRPOP jobs 0"));
    eventually("the primary is marked as failed", || {
        let nodes = hosts.ask_any(&[third], "CLUSTER NODES").text();
        nodes.contains(",fail ").then_some(()).ok_or(nodes)
    });
    delay(0);

    let mut jobs = workers.each_mut().map(job_of);
    jobs.sort();
    assert_eq!(jobs, ["a", "b"]);
    hosts.write(&[replica, third]);
    hosts.await_info(primary, "sync_state", "in-sync");
    assert_eq!(hosts.full_resyncs(), resyncs);
}

/// Stops a primary once its replicas have its log, for longer than ordinary replies wait. Returns
/// the hosts of those replicas, one of which has taken over.
#[track_caller]
fn stand_still(hosts: &mut Hosts, [primary, replica, third]: [u8; 3]) -> [u8; 2] {
    let offset = hosts.info(primary, "master_repl_offset");
    [replica, third].into_iter().for_each(|it| hosts.await_info(it, "master_repl_offset", &offset));
    signal(&hosts.nodes[&primary].0, Signal::STOP);
    std::thread::sleep(Duration::from_secs(9));
    hosts.write(&[replica, third]);
    hosts.set_fault(primary, "fdatasync-delay", 0);
    signal(&hosts.nodes[&primary].0, Signal::CONT);
    [replica, third]
}

#[test]
fn a_blocked_worker_gets_its_job_from_a_primary_that_has_stood_still() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    let roles @ [primary, ..] = hosts.roles();
    let mut worker = hosts.send(primary, PORT, "BRPOP jobs 0");
    eventually("the worker waits", || {
        let clients = hosts.ask_any(&[primary], "INFO clients").text();
        (info_field(&clients, "blocked_clients") == Some("1")).then_some(()).ok_or(clients)
    });
    hosts.set_fault(primary, "fdatasync-delay", 4000);
    let _producer = hosts.send(primary, PORT, "LPUSH jobs a");
    hosts.await_info(primary, "sync_held_replies", "2");
    let others = stand_still(&mut hosts, roles);

    assert_eq!(job_of(&mut worker), "a");
    assert_eq!(hosts.ask_any(&others, "LLEN jobs").integer(), 0);
}

#[test]
fn a_proxy_port_waits_for_the_job_of_a_primary_that_is_marked_as_failed() {
    let mut hosts = Hosts::start(3, &format!("{THREE_COPIES} --proxy-timeout 60000"));
    let roles @ [primary, _, third] = hosts.roles();
    hosts.ask_any(&[primary], "LPUSH jobs a");
    hosts.set_fault(primary, "fdatasync-delay", 4000);
    let mut worker = hosts.send(third, PROXY_PORT, "BRPOP jobs 0");
    hosts.await_info(primary, "sync_held_replies", "1");
    let others = stand_still(&mut hosts, roles);

    assert_eq!(job_of(&mut worker), "a");
    assert_eq!(hosts.ask_any(&others, "LLEN jobs").integer(), 0);
}

#[test]
fn a_long_write_on_a_slow_disk_ends_before_the_handover() {
    const SCRIPT: &str = "local begun = redis.call('TIME')[1] \
        repeat until redis.call('TIME')[1] - begun > 9 \
        return redis.call('INCR', KEYS[1])";
    let mut hosts = start();
    let [primary, replica, third] = hosts.roles();
    hosts.ask_any(&[primary], "LPUSH jobs a");
    let resyncs = hosts.full_resyncs();
    let mut writer = hosts.send(primary, PORT, "PING");
    writer.read_reply().unwrap();
    hosts.set_fault(primary, "fdatasync-delay", 4000);
    writer.send(&command(&["EVAL", SCRIPT, "1", "count"])).unwrap();
    let mut worker = hosts.send(primary, PORT, "BRPOP jobs 0");
    hosts.await_log(primary, "to take over");

    assert_eq!(writer.read_reply().unwrap(), Reply::Integer(1));
    assert_eq!(job_of(&mut worker), "a");
    hosts.write(&[replica, third]);
    hosts.set_fault(primary, "fdatasync-delay", 0);
    assert_eq!(hosts.ask_any(&[replica, third], "GET count").text(), "1");
    hosts.await_info(primary, "sync_state", "in-sync");
    assert_eq!(hosts.full_resyncs(), resyncs);
}

#[test]
fn pops_wait_for_a_successor_that_is_in_a_slow_read() {
    // The handover takes 3 s, and a slow disk gives the replies 16 s more in any case.
    const SCRIPT: &str = "local begun = redis.call('TIME')[1] \
        repeat until redis.call('TIME')[1] - begun > 23";
    let mut hosts = start();
    let [primary, replica, third] = hosts.roles();
    hosts.ask_any(&[primary], "LPUSH jobs a b");
    hosts.ask_any(&[third], "CONFIG SET cluster-replica-no-failover yes");
    let mut reader = hosts.send(replica, PORT, "READONLY");
    reader.read_reply().unwrap();
    reader.send(&command(&["EVAL_RO", SCRIPT, "1", "other"])).unwrap();
    hosts.set_fault(primary, "fdatasync-delay", 4000);
    let ports = [(primary, PORT), (third, PROXY_PORT)];
    let mut workers = ports.map(|(host, port)| hosts.send(host, port, "BRPOP jobs 0"));
    hosts.await_log(primary, "to take over");

    let mut jobs = workers.each_mut().map(job_of);
    jobs.sort();
    assert_eq!(jobs, ["a", "b"]);
    hosts.write(&[replica]);
}

#[test]
fn a_successor_fetches_the_pop_that_it_lacks_from_the_other_replica() {
    let mut hosts = start();
    let [primary, replica, third] = hosts.roles();
    hosts.ask_any(&[primary], "LPUSH jobs a");
    hosts.ask_any(&[third], "CONFIG SET sync-eligible no");
    hosts.await_info(third, "sync_state", "out-of-sync");
    let resyncs = hosts.full_resyncs();
    hosts.network.close_client_port(primary, &[replica]);
    let mut worker = hosts.send(primary, PORT, "CLIENT KILL TYPE replica");
    worker.send(&command(&["BRPOP", "jobs", "0"])).unwrap();
    assert_eq!(worker.read_reply().unwrap().integer(), 2);

    assert_eq!(job_of(&mut worker), "a");
    hosts.write(&[replica]);
    assert!(hosts.log(replica).contains("Fetching the log"));
    assert_eq!(hosts.ask_any(&[replica], "LLEN jobs").integer(), 0);
    hosts.await_info(third, "master_link_status", "up");
    assert_eq!(hosts.full_resyncs(), resyncs);
}

#[test]
fn a_failover_at_shutdown_delivers_the_pop_that_waits_for_the_disk() {
    let mut hosts = start();
    let [primary, replica, third] = hosts.roles();
    hosts.ask_any(&[primary], "LPUSH jobs a");
    hosts.set_fault(primary, "fdatasync-delay", 4000);
    let mut worker = hosts.send(primary, PORT, "BRPOP jobs 0");
    hosts.await_info(primary, "sync_held_replies", "1");
    let _operator = hosts.send(primary, PORT, "SHUTDOWN FAILOVER");
    hosts.await_log(primary, "Perform auto failover");
    hosts.set_fault(primary, "fdatasync-delay", 0);

    assert_eq!(job_of(&mut worker), "a");
    hosts.write(&[replica, third]);
    assert_eq!(hosts.ask_any(&[replica, third], "LLEN jobs").integer(), 0);
}
