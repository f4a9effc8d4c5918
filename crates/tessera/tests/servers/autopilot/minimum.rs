//! `min-sync-replicas-auto`, as in an upgrade of the Helm chart from two copies to three.

use super::Fleet;
use crate::common::eventually;
use crate::voters::run_well;
use tessera_testkit::Server;

fn minimum(node: &Server) -> String {
    node.say("CONFIG GET min-sync-replicas").array()[1].text()
}

fn await_minimum(node: &Server, wanted: &str) {
    eventually("the minimum has followed", || match minimum(node) {
        found if found == wanted => Ok(()),
        found => Err(found),
    });
}

#[test]
fn the_minimum_rises_only_with_the_third_copy_and_outlasts_its_loss() {
    let mut fleet = Fleet::start(
        4,
        "--cluster-shards 2 --cluster-replicas 1 --target-sync-replicas -1 --appendonly yes \
         --min-sync-replicas-auto yes --repl-diskless-sync-delay 0",
    );
    fleet.await_idle(2);

    // Only one of the two new nodes can start.
    run_well(&fleet.line("config", "set cluster-replicas 2"));
    fleet.add("");
    fleet.nodes[4].await_info("master_link_status", "up");
    for node in &fleet.nodes {
        node.await_info("autopilot_state", "waiting");
        assert_eq!(minimum(node), "0");
    }
    fleet.add("");
    fleet.nodes.iter().for_each(|node| await_minimum(node, "1"));

    // A new node has it too, although autopilot waits for more nodes.
    run_well(&fleet.line("config", "set cluster-shards 3"));
    fleet.add("");
    await_minimum(&fleet.nodes[6], "1");
    run_well(&fleet.line("config", "set cluster-shards 2"));

    // A shared value hides it.
    run_well(&fleet.line("config", "set min-sync-replicas 0"));
    await_minimum(&fleet.nodes[1], "0");
    run_well(&fleet.line("config", "unset min-sync-replicas"));
    await_minimum(&fleet.nodes[1], "1");

    // Its own files tell a node that restarts while another is down.
    fleet.nodes[5].kill();
    fleet.nodes[4].kill();
    fleet.nodes[4].restart();
    await_minimum(&fleet.nodes[4], "1");

    fleet.nodes[5].restart();
    fleet.await_idle(2);
    run_well(&fleet.line("config", "set cluster-replicas 1"));
    fleet.nodes.iter().for_each(|node| await_minimum(node, "0"));
}
