//! Autopilot drains a node and resizes the cluster while its leader has another version than all
//! other nodes. Each order and report then passes between the versions.

use std::path::Path;

use crate::common::autopilot::status;
use crate::common::primaries::slots_of;
use crate::common::{TESSERA, eventually};
use crate::nodes::{Mode, Node, Nodes};
use crate::{await_load, data, release, search, start_verifiers};
use tessera_testkit::field_of;

fn find<'a>(nodes: &'a Nodes, name: &str) -> &'a Node {
    nodes.all.iter().find(|node| node.server.id() == name).expect("it keeps its id")
}

fn restart(nodes: &mut Nodes, name: &str, program: &Path) {
    let node = nodes.all.iter_mut().find(|node| node.server.id() == name);
    node.expect("it keeps its id").restart(program);
}

/// Waits until a field of autopilot's status has this value on all nodes.
fn await_status(nodes: &Nodes, field: &str, wanted: &str) {
    for node in &nodes.all {
        eventually(&format!("{field} is {wanted}"), || {
            let found = status(&node.server, field);
            let text = status(&node.server, "text");
            if found == [wanted] { Ok(()) } else { Err(format!("{found:?}: {text:?}")) }
        });
    }
}

/// Repeats a request until these nodes are draining.
fn request(node: &Node, words: &str, draining: &[&str]) {
    eventually(words, || {
        let reply = node.server.say(&format!("CLUSTER AUTOPILOT {words}"));
        if status(&node.server, "draining") == draining { Ok(()) } else { Err(reply.text()) }
    });
}

fn resize(nodes: &mut Nodes, shards: usize) {
    println!("resizing to {shards} shards");
    let first = &nodes.all[0];
    first.tool(&[
        "cluster",
        "config",
        &first.address(),
        "set",
        "cluster-shards",
        &shards.to_string(),
    ]);
    nodes.await_shape(shards);
}

/// Drains a node by shrinking the cluster, and returns its id. It is no voter, so the leader stays.
fn drain(nodes: &mut Nodes, leader: &str) -> String {
    let voters = field_of(&nodes.all[0].server.say("CLUSTER INFO").text(), "cluster_voters");
    let mut names = nodes.all.iter().map(|node| node.server.id());
    let name = names.find(|name| !voters.contains(name)).expect("the number of voters is odd");
    request(find(nodes, leader), &format!("DRAIN {name}"), &[&name]);
    resize(nodes, 2);
    await_status(nodes, "drained", &name);
    let node = &find(nodes, &name).server;
    assert_eq!((slots_of(node), node.say("DBSIZE").integer()), (0, 0));
    name
}

fn upgrade_with_autopilot(is_leader_first: bool) {
    // Given a cluster that the previous release has formed, with data and clients.
    let previous = release::program();
    let current = Path::new(TESSERA);
    let temp = tempfile::tempdir().unwrap();
    let mut nodes = Nodes::start(&previous, temp.path(), Mode::Autopilot);
    data::write(&mut nodes.all[0].proxy());
    search::write(&mut nodes.all[0].proxy());
    // Autopilot waits while nodes reply slowly, so the clients must not saturate the machine.
    let verifiers = start_verifiers(temp.path(), &nodes.all[0], &["-i", "0.2"]);
    let counter = search::Counter::start(&nodes);
    let mut count = 0;
    await_load(&nodes, &mut count);

    // When either the leader or all other nodes are upgraded,
    let leader = status(&nodes.all[0].server, "leader").concat();
    let names = nodes.all.iter().map(|node| node.server.id());
    let (first, last): (Vec<_>, _) = names.partition(|name| (*name == leader) == is_leader_first);
    for name in &first {
        restart(&mut nodes, name, current);
        nodes.await_shape(3);
    }
    await_load(&nodes, &mut count);

    // then that leader drains a node, and later gives it data again.
    await_status(&nodes, "leader", &leader);
    let drained = drain(&mut nodes, &leader);
    await_status(&nodes, "leader", &leader);
    // A leader of the other version knows of the drain from the record.
    let programs = if is_leader_first { [&*previous, current] } else { [current, &*previous] };
    for program in programs {
        restart(&mut nodes, &leader, program);
        nodes.await_shape(2);
        await_status(&nodes, "leader", &leader);
        await_status(&nodes, "drained", &drained);
    }
    request(find(&nodes, &drained), &format!("UNDRAIN {drained}"), &[]);
    resize(&mut nodes, 3);
    await_status(&nodes, "leader", &leader);
    assert_eq!(find(&nodes, &leader).is_upgraded(), is_leader_first);
    assert_ne!(find(&nodes, &drained).is_upgraded(), is_leader_first);
    assert_ne!(find(&nodes, &drained).server.say("DBSIZE").integer(), 0);
    await_load(&nodes, &mut count);

    // The rest of the upgrade loses nothing either.
    for name in &last {
        restart(&mut nodes, name, current);
        nodes.await_shape(3);
    }
    await_load(&nodes, &mut count);
    for verifier in verifiers {
        verifier.interrupt().assert_clean();
    }
    counter.assert_clean();
    data::assert_intact(&nodes, count);
    assert!(nodes.all.iter().all(Node::is_upgraded));
}

#[test]
fn an_old_leader_drains_and_resizes_upgraded_nodes() {
    upgrade_with_autopilot(false);
}

#[test]
fn an_upgraded_leader_drains_and_resizes_old_nodes() {
    upgrade_with_autopilot(true);
}
