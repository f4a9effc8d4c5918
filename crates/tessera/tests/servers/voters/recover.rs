//! `tessera cluster recover`, under both rules.

use super::{
    CLUSTER, DURABLE, await_replicas, await_rule, await_text, cluster_info, create, run, run_well,
    start, write_all,
};
use crate::common::{eventually, installed};
use tessera_testkit::Server;

/// Creates three shards, of which only one primary and the replica of another survive.
fn lose_the_majority_and_recover(mut nodes: Vec<Server>) -> Vec<Server> {
    create("apply create", &nodes, 1);
    write_all(&nodes, 'a');
    let follows_first =
        |node: &Server| node.wire().info("replication", "master_port") == nodes[0].port.to_string();
    let replica = (3..6).find(|&at| !follows_first(&nodes[at])).unwrap();
    nodes.swap(1, replica);
    eventually("the replica has its key", || match nodes[1].say("DBSIZE").integer() {
        1 => Ok(()),
        keys => Err(keys.to_string()),
    });
    let recover = format!("recover {}", nodes[0].address());
    let confirmed = format!("{recover} --cluster-yes");

    nodes.truncate(2);
    let text = await_text(&format!("{confirmed} --cluster-simulate"), "There is no majority");
    for part in ["stays the primary", "takes over", "ALL THEIR KEYS ARE LOST", "Shared settings"] {
        assert!(text.contains(part), "{text}");
    }
    await_text(&format!("doctor {}", nodes[0].address()), "tessera cluster recover");
    assert!(!run(&recover).0, "nobody has consented");
    assert_eq!(cluster_info(&nodes[0], "cluster_known_nodes"), "6");

    run_well(&confirmed);
    let mut values = write_all(&nodes, 'b');
    values.sort();
    assert_eq!(values, ["\0b", "ab", "ab"]);
    assert!(run_well(&confirmed).contains("nothing to recover"));
    nodes
}

#[test]
fn named_voters_recover_and_can_fail_over_again() {
    let temp = tempfile::tempdir().unwrap();
    let more =
        format!("{DURABLE} --cluster-shared-settings yes --cluster-bus-secret {}", "s".repeat(32));
    let nodes = ["a", "b", "c", "a", "b", "c"].map(|host| start(&temp, host, &more));
    let mut nodes = lose_the_majority_and_recover(nodes.into());
    run_well(&format!("config {} set maxmemory-samples 7", nodes[0].address()));

    for host in ["d", "e"] {
        let node = start(&temp, host, &more);
        run_well(&format!("add-node {} {} --cluster-slave", node.address(), nodes[0].address()));
        nodes.push(node);
    }
    await_replicas(&nodes);
    await_rule(&nodes, "named");
    nodes.drain(..2);
    assert_eq!(write_all(&nodes, 'c')[0], "abc");
    let (is_well, text) = run(&format!("recover {} --cluster-yes", nodes[0].address()));
    assert!(!is_well && text.contains("A majority is reachable"), "{text}");
}

#[test]
fn a_durable_cluster_whose_primaries_vote_recovers() {
    let temp = tempfile::tempdir().unwrap();
    let more = format!("{DURABLE} --cluster-voters primaries");
    lose_the_majority_and_recover((0..6).map(|_| start(&temp, "a", &more)).collect());
}

#[test]
fn a_cluster_of_redis_recovers() {
    let temp = tempfile::tempdir().unwrap();
    let directives: Vec<&str> = CLUSTER.split(' ').collect();
    let start = |_| Server::peer(&installed("redis-server"), temp.path(), &directives);
    lose_the_majority_and_recover((0..6).map(start).collect());
}
