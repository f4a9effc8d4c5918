//! The voters and the rule follow the members that join and leave.

use super::{
    CLUSTER, DURABLE, await_rule, await_text, cluster_info, create, run_well, start, write_all,
};
use crate::common::installed;
use tessera_testkit::{Server, await_well};

#[test]
fn the_primaries_vote_while_a_redis_node_is_a_member() {
    let temp = tempfile::tempdir().unwrap();
    let mut nodes = ["a", "b", "c"].map(|host| start(&temp, host, DURABLE));
    create("apply create", &nodes, 2);
    let directives: Vec<&str> = CLUSTER.split(' ').collect();
    let redis = Server::peer(&installed("redis-server"), temp.path(), &directives);
    let [first, at] = [&nodes[0], &redis].map(Server::address);

    run_well(&format!("add-node {at} {first}"));
    await_well(&[&nodes[0], &nodes[1], &nodes[2], &redis]);
    await_rule(&nodes, "primaries");
    let text = await_text(&format!("status {at}"), &format!("Named voters wait for {at}"));
    assert!(text.contains("voters  the primaries with slots"), "{text}");
    write_all(&nodes, 'a');

    run_well(&format!("del-node {first} {}", redis.id()));
    await_rule(&nodes, "named");
    nodes[0].kill();
    assert_eq!(write_all(&nodes[1..], 'b'), ["ab"; 3]);
}

#[test]
fn all_voters_can_leave_one_after_the_other() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c", "d"].map(|host| start(&temp, host, DURABLE));
    create("apply create", &nodes, 0);
    write_all(&nodes, 'a');
    let voters = cluster_info(&nodes[0], "cluster_voters");
    let last = nodes.iter().find(|node| !voters.contains(&node.id())).expect("three of four vote");

    run_well(&format!(
        "apply shrink {} {} --cluster-yes",
        last.address(),
        voters.replace(',', " ")
    ));
    assert_eq!(cluster_info(last, "cluster_voters"), last.id());
    assert_eq!(write_all(std::slice::from_ref(last), 'b'), ["ab"; 3]);
}
