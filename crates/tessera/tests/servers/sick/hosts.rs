//! Hosts with bad links, disks or clocks, and hosts that do not return.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::files::increment;
use super::{FIRST_HOSTS, Hosts, THREE_COPIES, TWO_COPIES};
use crate::common::eventually;
use crate::network::{Block, Direction};
use crate::voters::await_text;
use tessera_testkit::Wire;

#[test]
fn three_copies_survive_a_host_that_is_cut_from_a_replica_and_then_dies() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    let [primary, replica, third] = hosts.roles();
    hosts.network.block(primary, &[replica], Direction::Both, Block::Drop);
    hosts.write(&FIRST_HOSTS);
    hosts.kill(primary);
    hosts.write(&[replica, third]);
    hosts.assert_serves_all(&[replica, third]);
}

#[test]
fn three_copies_go_on_while_the_client_port_of_the_primary_stays_closed() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    let [primary, replica, third] = hosts.roles();
    hosts.network.close_client_port(primary, &[replica, third]);
    hosts.write(&[replica, third]);
    hosts.assert_serves_all(&[replica, third]);
    assert!(hosts.log(primary).contains("because too few in-sync replicas keep up"));
}

/// Restarts the primary with a write that no replica has got, which its base has if it `rewrites`.
fn restart_ahead(hosts: &mut Hosts, rewrites: bool) {
    let [primary, replica, third] = hosts.roles();
    hosts.network.close_client_port(primary, &[replica, third]);
    let mut client = TcpStream::connect(hosts.network.address(primary)).unwrap();
    client.write_all(b"CLIENT KILL TYPE replica\r\nSET unsent 1\r\n").unwrap();
    eventually("the write is in the primary's file", || {
        let bytes = std::fs::read(increment(&hosts.dir(primary))).map_err(|it| it.to_string())?;
        String::from_utf8_lossy(&bytes).contains("unsent").then_some(()).ok_or(String::new())
    });
    if rewrites {
        let begun = hosts.log(primary).len();
        hosts.ask_any(&[primary], "BGREWRITEAOF");
        eventually("the rewrite has ended", || {
            let log = hosts.log(primary).split_off(begun);
            log.contains("rewrite finished").then_some(()).ok_or(log)
        });
    }
    hosts.kill(primary);
    let begun = hosts.log(primary).len();
    hosts.boot(primary);
    hosts.network.lift(primary);
    hosts.write(&FIRST_HOSTS);
    hosts.assert_serves_all(&FIRST_HOSTS);
    let log = &hosts.log(primary)[begun..];
    assert!(!log.contains(": none"), "the primary has removed both replicas: {log}");
}

#[test]
fn a_primary_that_restarts_without_a_backlog_does_not_become_the_only_copy() {
    restart_ahead(&mut Hosts::start(3, THREE_COPIES), true);
}

#[test]
fn replicas_resume_from_the_file_of_a_primary_that_restarts_ahead_of_them() {
    let patience = "--cluster-node-timeout 60000 --sync-replica-timeout 60000";
    let mut hosts = Hosts::start(3, &format!("{THREE_COPIES} {patience}"));
    let [primary, replica, third] = hosts.roles();
    let resyncs = [replica, third].map(|host| hosts.info(host, "sync_full"));
    // A fast failover could come before the restart.
    for host in [replica, third] {
        hosts.ask_any(&[host], "CONFIG SET cluster-replica-no-failover yes");
    }
    restart_ahead(&mut hosts, false);
    hosts.await_settled();
    assert_eq!(hosts.ask_any(&FIRST_HOSTS, "GET unsent").text(), "1");
    assert_eq!(hosts.info(primary, "sync_full"), "0");
    assert_eq!([replica, third].map(|host| hosts.info(host, "sync_full")), resyncs);
}

#[test]
fn two_copies_return_from_a_clean_stop_without_their_primary() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    // The primary has every chance to remove its replica.
    hosts.stop(&[replica]);
    hosts.stop(&[primary, spare]);
    hosts.boot(replica);
    hosts.boot(spare);
    hosts.write(&[replica, spare]);
    hosts.assert_serves_all(&[replica, spare]);
}

#[test]
fn a_primary_with_a_slow_disk_hands_over_and_is_reported() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, _] = hosts.roles();
    hosts.set_fault(primary, "fsync-delay", 4000);
    hosts.set_fault(primary, "fdatasync-delay", 4000);
    let begun = Instant::now();
    _ = hosts.network.ask(primary, "SET probe 1");
    hosts.write(&[replica]);
    println!("The replica has taken over after {:?}.", begun.elapsed());
    hosts.assert_serves_all(&[replica]);
    hosts.await_unready(primary, "the disk is too slow");
    await_text(&hosts.line("doctor", replica), "is impaired: the disk is too slow");
}

#[test]
fn a_proxy_port_is_unready_while_others_reach_a_primary_that_it_does_not() {
    let hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    hosts.network.block(spare, &[primary], Direction::Both, Block::Drop);
    hosts.await_unready(spare, "cannot reach some primaries");
    eventually("the others are ready", || hosts.readiness(primary).and(hosts.readiness(replica)));
    hosts.network.lift(spare);
    hosts.await_settled();
}

#[test]
fn a_proxy_port_is_unready_while_the_client_port_of_a_primary_is_closed_to_it() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    hosts.network.close_client_port(primary, &[replica, spare]);
    // The primary goes on alone. No client uses the spare, which must find out all the same.
    hosts.write(&[primary]);
    hosts.await_unready(spare, "cannot reach some primaries");
    assert!(hosts.readiness(replica).is_err());
    assert_eq!(hosts.readiness(primary), Ok(()));
    hosts.network.lift(primary);
    hosts.await_settled();
}

#[test]
fn a_proxy_port_finds_a_closed_client_port_by_its_own_links() {
    let hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    let mut client =
        Wire::connect_to((hosts.network.ip(spare), 7100).into(), Duration::from_secs(30)).unwrap();
    assert_eq!(client.say("GET k0").text(), "value-0");
    hosts.network.close_client_port(primary, &[spare]);
    client.send(b"GET k0\r\n").unwrap();
    hosts.await_unready(spare, "cannot reach some primaries");
    assert_eq!(hosts.readiness(primary).and(hosts.readiness(replica)), Ok(()));
    hosts.network.lift(primary);
    hosts.await_settled();
}

#[test]
fn a_host_whose_clock_is_ahead_does_not_become_the_primary() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    let [primary, sick, healthy] = hosts.roles();
    hosts.ask_any(&FIRST_HOSTS, "SET session 1 EX 3600");
    hosts.stop(&[sick]);
    hosts.set_fault(sick, "clock-error", 2 * 3_600_000);
    hosts.boot(sick);
    await_text(&hosts.line("doctor", primary), "is impaired: the clock differs");
    hosts.await_settled();
    hosts.stop(&[primary]);
    assert_eq!(hosts.ask_any(&[sick, healthy], "EXISTS session").integer(), 1);
    assert_eq!(hosts.find("leading"), healthy);
}

#[test]
fn a_node_with_an_empty_disk_is_not_ready_while_its_shard_has_one_copy() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    // No node can copy the data for now.
    hosts.network.close_client_port(primary, &[replica, spare]);
    hosts.kill(replica);
    std::fs::remove_dir_all(hosts.dir(replica)).unwrap();
    hosts.boot(replica);
    eventually("it has joined", || {
        hosts.network.has(replica, "CLUSTER INFO", &[("cluster_state", "ok")])
    });
    let until = Instant::now() + Duration::from_secs(6);
    while Instant::now() < until {
        assert!(hosts.readiness(replica).is_err());
        std::thread::sleep(Duration::from_millis(50));
    }
    hosts.network.lift(primary);
    hosts.await_settled();
}

#[test]
fn a_roll_with_empty_disks_that_follows_readiness_keeps_the_majority() {
    let mut hosts = Hosts::start(3, THREE_COPIES);
    for host in FIRST_HOSTS {
        hosts.kill(host);
        std::fs::remove_dir_all(hosts.dir(host)).unwrap();
        hosts.boot(host);
        eventually("the new node is ready", || hosts.readiness(host));
    }
    hosts.write(&FIRST_HOSTS);
    hosts.assert_serves_all(&FIRST_HOSTS);
}
