//! Copies of a node's files, nodes that move, and nodes that return after they were removed.

use super::{FIRST_HOSTS, Hosts, THREE_COPIES, TWO_COPIES, copy_files};
use crate::common::eventually;
use crate::network::PORT;
use crate::voters::{await_text, run_well};

#[test]
fn copies_of_all_disks_stay_out_of_the_cluster() {
    let mut hosts = Hosts::start(6, TWO_COPIES);
    for host in FIRST_HOSTS {
        copy_files(&hosts.dir(host), &hosts.dir(host + 3));
        hosts.boot(host + 3);
    }
    for host in FIRST_HOSTS {
        hosts.await_unready(host + 3, "another process runs under this node's name");
        assert!(hosts.network.ask(host + 3, "SET k0 other").is_err());
        assert!(!hosts.log(host).contains("Address updated"));
    }
    hosts.write(&FIRST_HOSTS);
    hosts.assert_serves_all(&FIRST_HOSTS);
}

#[test]
fn a_primary_that_has_moved_to_another_address_is_found() {
    let mut hosts = Hosts::start(4, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    let name = hosts.network.say(primary, "CLUSTER MYID");
    hosts.network.set_link(primary, false);
    hosts.kill(primary);
    copy_files(&hosts.dir(primary), &hosts.dir(4));
    hosts.boot(4);
    hosts.await_settled();
    assert_eq!(hosts.network.say(4, "CLUSTER MYID"), name);
    hosts.assert_serves_all(&[4, replica, spare]);
}

#[test]
fn hosts_with_two_addresses_keep_the_one_that_works() {
    let mut hosts = Hosts::new(3, THREE_COPIES);
    for host in FIRST_HOSTS {
        hosts.directives += &format!(" {}:{PORT}", hosts.network.add_address(host));
    }
    hosts.form();
    let [primary, replica, third] = hosts.roles();
    let changes = |hosts: &Hosts, observer: u8, subject: u8| {
        let name = hosts.network.say(subject, "CLUSTER MYID").text();
        hosts.log(observer).matches(&format!("Address updated for node {name}")).count()
    };
    let between_survivors =
        |hosts: &Hosts| changes(hosts, replica, third) + changes(hosts, third, replica);
    let before = between_survivors(&hosts);
    let of_primary = [replica, third].map(|host| (host, changes(&hosts, host, primary)));
    hosts.kill(primary);
    hosts.write(&[replica, third]);
    hosts.boot(primary);
    hosts.await_settled();
    assert_eq!(between_survivors(&hosts), before);
    // Until a link to the new process is up, neither of its addresses is known to work.
    for (host, before) in of_primary {
        let count = changes(&hosts, host, primary) - before;
        assert!(count <= 4, "host {host} has logged {count} changes");
    }
}

#[test]
fn hosts_that_boot_after_a_recovery_set_their_data_aside_and_rejoin() {
    let mut hosts = Hosts::start(3, TWO_COPIES);
    let [primary, replica, spare] = hosts.roles();
    hosts.kill(primary);
    hosts.kill(replica);
    await_text(&format!("{} --cluster-yes", hosts.line("recover", spare)), "[OK]");
    hosts.boot(primary);
    hosts.boot(replica);
    for host in [primary, replica] {
        hosts.await_log(host, "has been recovered without this node");
        hosts.await_log(host, "It drops its old data, and joins again");
    }
    // The replica may be emptied by its primary, which has set the same data aside by then.
    let keeper =
        [primary, replica].into_iter().find(|&it| hosts.dir(it).join("set-aside").exists());
    let folder = hosts.await_set_aside(keeper.expect("a copy is kept"), "dump.rdb");
    let snapshot = std::fs::read(folder.join("dump.rdb")).unwrap();
    assert_eq!(String::from_utf8_lossy(&snapshot).matches("value-").count(), hosts.written);
    hosts.await_settled();
    for host in FIRST_HOSTS {
        assert_eq!(hosts.network.say(host, "DBSIZE").integer(), 0);
        assert_eq!(hosts.info(host, "cluster_known_nodes"), "3");
    }
}

#[test]
fn a_drained_host_that_boots_again_stays_drained() {
    let mut hosts = Hosts::start(4, TWO_COPIES);
    let [primary, replica, _] = hosts.roles();
    hosts.boot(4);
    hosts.await_settled();
    run_well(&format!("{} {}", hosts.line("drain", primary), hosts.network.ip(replica)));
    let name = hosts.network.say(replica, "CLUSTER MYID");
    hosts.stop(&[replica]);
    eventually("it is forgotten", || {
        hosts.network.has(primary, "CLUSTER INFO", &[("cluster_known_nodes", "3")])
    });
    hosts.boot(replica);
    let drained = format!("drained {}", hosts.network.address(replica));
    await_text(&hosts.line("status", primary), &drained);
    assert_ne!(hosts.network.say(replica, "CLUSTER MYID"), name);
}
