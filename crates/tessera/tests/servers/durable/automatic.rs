//! `target-sync-replicas auto` in INFO and the tools. `verify/defaults.rs` has its faults.

use crate::common::{eventually, valkey_server};
use crate::voters::{await_text, create, run, run_well, start};
use tessera_testkit::Server;

const AUTO: &str = "--target-sync-replicas auto --cluster-node-timeout 15000";

fn reshard(from: &Server, to: &Server) -> String {
    let [source, target] = [from, to].map(|node| node.say("CLUSTER MYID").text());
    let slots = format!("--cluster-from {source} --cluster-to {target} --cluster-slots 1");
    format!("reshard {} {slots} --cluster-yes", from.address())
}

#[test]
fn it_is_the_default_and_has_no_effect_outside_a_cluster() {
    let (_temp, server) = tessera_testkit::start(&[]);
    assert_eq!(server.say("CONFIG GET target-sync-replicas").array()[1].text(), "auto");
    server.run_all(&["CONFIG SET target-sync-replicas 0", "CONFIG SET target-sync-replicas AUTO"]);
    let (_temp, server) = tessera_testkit::start(&["--target-sync-replicas", "auto"]);
    assert_eq!(server.say("SET key value").text(), "OK");
}

#[test]
fn info_names_the_rule_and_only_durable_keys_stay_put_in_a_mixed_cluster() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c"].map(|host| start(&temp, host, AUTO));
    let [first, second, replica] = &nodes;
    create("create", &nodes[..2], 0);
    first.await_info("sync_auto_rule", "no-replicas");
    run_well(&reshard(second, first));

    let id = first.say("CLUSTER MYID").text();
    let as_replica = format!("--cluster-slave --cluster-master-id {id}");
    run_well(&format!("add-node {} {} {as_replica}", replica.address(), first.address()));
    first.await_info("sync_replicas", "1");
    first.await_info("durable_writes", "yes");
    first.await_info("sync_auto_rule", "all-replicas");
    run_well(&reshard(first, second));

    first.run_all(&["CONFIG SET maxmemory-policy allkeys-lru"]);
    first.await_info("sync_auto_rule", "cache");
    first.await_info("sync_state", "off");
    first.run_all(&["CONFIG SET maxmemory-policy noeviction"]);
    first.await_info("durable_writes", "yes");

    let valkey = Server::peer(&valkey_server(), temp.path(), &["--cluster-enabled", "yes"]);
    let text = run_well(&format!("add-node {} {}", valkey.address(), first.address()));
    assert!(text.contains("auto replicate asynchronously"), "{text}");
    first.await_info("sync_auto_rule", "older-member");
    first.await_info("sync_state", "off");
    await_text(&format!("doctor {}", first.address()), "Replication is asynchronous: node");
    await_text(&format!("check {}", first.address()), "All nodes agree");
    run_well(&reshard(second, first));

    nodes.iter().for_each(|node| node.run_all(&["CONFIG SET target-sync-replicas -1"]));
    first.await_info("sync_state", "leading");
    let text = await_text(&reshard(first, second), "use --cluster-allow-durability-loss");
    assert!(text.contains("move by config epoch") && !run(&reshard(first, second)).0, "{text}");
    run_well(&format!("{} --cluster-allow-durability-loss", reshard(first, second)));
}

#[test]
fn it_is_not_shared_while_a_member_may_not_know_it() {
    let temp = tempfile::tempdir().unwrap();
    let flags =
        format!("{AUTO} --cluster-shared-settings yes --cluster-bus-secret 0123456789abcdef");
    let mut nodes = ["a", "b", "c"].map(|host| start(&temp, host, &flags));
    create("create", &nodes, 0);
    let share = |node: &Server, value: &str, part: &str| {
        eventually(part, || {
            let reply = node.say(&format!("CONFIG SHARED SET target-sync-replicas {value}")).text();
            reply.contains(part).then_some(()).ok_or(reply)
        });
    };
    share(&nodes[0], "auto", "OK");

    // After a restart, a node does not know the release of a member that is down.
    nodes[2].kill();
    nodes[0].kill();
    nodes[0].restart();
    share(&nodes[0], "0", "OK");
    share(&nodes[0], "auto", "needs Tessera 0.5.0");
}
