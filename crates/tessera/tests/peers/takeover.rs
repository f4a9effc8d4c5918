//! A whole cluster changes hands while clients write to it: from Redis or Valkey to Tessera and
//! back, as `docs/guides/migrating.md` has it.

use std::path::Path;
use std::time::Instant;

use crate::common::cluster::tag_in;
use crate::common::load::{Writer, assert_holds};
use crate::common::primaries::contents;
use crate::common::values::fill;
use crate::common::{eventually, installed, valkey_server};
use tessera_testkit::{Server, await_well, field_of, join, meet};

const CLUSTER: [&str; 4] = ["--cluster-enabled", "yes", "--cluster-node-timeout", "3000"];

/// Each new node joins, follows one of the old primaries, and takes over from it.
/// Then the old nodes leave.
#[track_caller]
fn replace(old: Vec<Server>, new: Vec<Server>) -> Vec<Server> {
    meet(&Vec::from_iter(&old), &Vec::from_iter(&new));
    for (primary, replica) in old.iter().zip(&new) {
        let name = primary.id();
        eventually("the node can follow", || {
            let reply = replica.say(&format!("CLUSTER REPLICATE {name}"));
            if reply.text() == "OK" { Ok(()) } else { Err(format!("{reply:?}")) }
        });
        await_info(replica, "master_link_status", "up");
    }
    // Whoever does not know yet that they are replicas would not vote for them.
    let names: Vec<String> = new.iter().map(Server::id).collect();
    for node in old.iter().chain(&new) {
        eventually("all know who is a replica", || {
            let text = node.say("CLUSTER NODES").text();
            let is_known = |name: &&String| {
                text.lines().any(|line| line.starts_with(*name) && line.contains("slave"))
            };
            if names.iter().filter(is_known).count() == names.len() { Ok(()) } else { Err(text) }
        });
    }
    for replica in &new {
        assert_eq!(replica.say("CLUSTER FAILOVER").text(), "OK");
        await_info(replica, "role", "master");
    }
    // Each old node follows its successor by now, and is not needed any more.
    for node in &old {
        await_info(node, "master_link_status", "up");
    }
    let names: Vec<String> = old.iter().map(Server::id).collect();
    drop(old);
    for node in &new {
        names.iter().for_each(|name| {
            assert_eq!(node.say(&format!("CLUSTER FORGET {name}")).text(), "OK");
        });
    }
    await_well(&new.iter().collect::<Vec<_>>());
    new
}

#[track_caller]
fn await_info(node: &Server, field: &str, wanted: &str) {
    eventually("the node comes so far", || {
        let info = node.say("INFO replication").text();
        if field_of(&info, field) == wanted {
            Ok(())
        } else {
            Err(format!("{}: {info}", node.port))
        }
    });
}

/// Every key of a cluster.
fn everything(nodes: &[Server]) -> Vec<(String, Vec<String>)> {
    let mut all: Vec<_> = nodes.iter().flat_map(contents).collect();
    all.sort();
    all
}

fn changes_hands(theirs: &Path) {
    // Given: a cluster of the other make, with values of every type, to which clients write.
    let temp = tempfile::tempdir().expect("a directory");
    let peers =
        || -> Vec<Server> { (0..3).map(|_| Server::peer(theirs, temp.path(), &CLUSTER)).collect() };
    let (old, last) = (peers(), peers());
    let ours: Vec<Server> = (0..3).map(|_| Server::tessera(temp.path(), &CLUSTER)).collect();
    let ports: Vec<u16> = old.iter().chain(&ours).chain(&last).map(|node| node.port).collect();
    join(&old.iter().collect::<Vec<_>>());
    fill(&old[0], &format!("{{{}}}", tag_in(&[(1, 5000)])));
    let before = everything(&old);
    let tags: Vec<String> = (0..3).map(|at| tag_in(&[(at * 5461 + 10, at * 5461 + 50)])).collect();
    let writers: Vec<Writer> = tags.iter().map(|tag| Writer::start(tag, &ports)).collect();

    // When Tessera takes it over, and gives it back.
    let ours = replace(old, ours);
    let last = replace(ours, last);

    // Then every write is there, and everything else.
    for (writer, node) in writers.into_iter().zip(&last) {
        writer.await_write_elsewhere(0, Instant::now());
        let writes = writer.stop();
        assert_holds(node.port, &writes);
        writes.iter().for_each(|write| {
            node.say(&format!("DEL {}", write.key));
        });
    }
    assert_eq!(everything(&last), before);
}

#[test]
fn a_redis_cluster_is_taken_over_and_given_back() {
    let redis = installed("redis-server");
    changes_hands(&redis);
}

#[test]
fn a_valkey_cluster_is_taken_over_and_given_back() {
    let valkey = valkey_server();
    changes_hands(&valkey);
}
