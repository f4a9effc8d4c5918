//! Clusters whose nodes all restart with new addresses at once, as in Kubernetes.

use crate::common::eventually;
use crate::common::primaries::{await_well, id, join};
use crate::common::server::Server;
use crate::common::wire::field_of;

/// The directives of a node that lives at this address. Tests reach it at 127.0.0.1 too.
fn home<'a>(ip: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    let second = if ip == "127.0.0.1" { "127.0.0.9" } else { ip };
    let own = [
        "--cluster-enabled",
        "yes",
        "--cluster-node-timeout",
        "3000",
        "--bind",
        "127.0.0.1",
        second,
        "--cluster-announce-ip",
        ip,
    ];
    [&own, more].concat()
}

/// Two primaries and a replica of the second, one at each of these addresses.
fn cluster(root: &std::path::Path, ips: [&str; 3], more: &[&str]) -> [Server; 3] {
    let nodes = ips.map(|ip| Server::tessera(root, &home(ip, more)));
    let [first, second, replica] = &nodes;
    join(&[first, second]);
    first.say(&format!("CLUSTER MEET 127.0.0.1 {}", replica.port));
    await_well(&nodes.iter().collect::<Vec<_>>());
    assert_eq!(replica.say(&format!("CLUSTER REPLICATE {}", id(second))).text(), "OK");
    await_replica(replica);
    for (node, ip) in nodes.iter().zip(ips) {
        let seen = first.say("CLUSTER NODES").text();
        assert!(seen.contains(&format!("{ip}:{}@", node.port)), "{seen}");
    }
    nodes
}

#[track_caller]
fn await_replica(replica: &Server) {
    eventually("the replica follows", || {
        let info = replica.say("INFO replication").text();
        let is_up = field_of(&info, "master_link_status") == "up";
        if is_up { Ok(()) } else { Err(info) }
    });
}

/// Every node reaches all others, at their new addresses.
#[track_caller]
fn await_found(nodes: &[Server; 3], ips: [&str; 3]) {
    await_well(&nodes.iter().collect::<Vec<_>>());
    for node in nodes {
        eventually("all others are linked", || {
            let seen = node.say("CLUSTER NODES").text();
            let is_there = nodes.iter().zip(ips).all(|(other, ip)| {
                let place = format!(" {ip}:{}@", other.port);
                seen.lines().any(|line| line.contains(&place) && line.contains(" connected"))
            });
            if is_there { Ok(()) } else { Err(seen) }
        });
    }
    await_replica(&nodes[2]);
}

#[test]
fn a_cluster_with_new_addresses_finds_itself_at_the_seeds() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut nodes = cluster(temp.path(), ["127.0.0.2", "127.0.0.3", "127.0.0.4"], &[]);
    assert_eq!(nodes[0].say("SET {06S} v").text(), "OK");

    // When each node gets another address, of which some were others' before.
    nodes.iter_mut().for_each(Server::kill);
    let ips = ["127.0.0.3", "127.0.0.5", "127.0.0.2"];
    let seeds: Vec<String> =
        ips.iter().zip(&nodes).map(|(ip, node)| format!("{ip}:{}", node.port)).collect();
    let seeds: Vec<&str> =
        ["--cluster-seeds"].into_iter().chain(seeds.iter().map(String::as_str)).collect();
    for (node, ip) in nodes.iter_mut().zip(ips) {
        node.restart_with(&home(ip, &seeds));
    }

    // Then they find each other, and serve.
    await_found(&nodes, ips);
    assert_eq!(nodes[0].say("SET {06S} v").text(), "OK");
}

#[test]
fn a_cluster_with_new_addresses_finds_itself_by_its_host_names() {
    // Given: nodes that live elsewhere than their name will lead to.
    let temp = tempfile::tempdir().expect("a directory");
    let name = ["--cluster-announce-hostname", "localhost"];
    let mut nodes = cluster(temp.path(), ["127.0.0.2", "127.0.0.3", "127.0.0.4"], &name);
    nodes.iter_mut().for_each(Server::kill);
    for node in &mut nodes {
        node.restart_with(&home("127.0.0.1", &name)[..]);
    }
    await_found(&nodes, ["127.0.0.1"; 3]);
}

#[test]
fn a_cluster_with_new_addresses_goes_by_edited_files() {
    // Charts and operators for Kubernetes remember where each pod was. Before they start the nodes
    // they replace the addresses in nodes.conf, as `sed "s/ OLD:/ NEW:/g"` does.
    let temp = tempfile::tempdir().expect("a directory");
    let (before, after) =
        (["127.0.0.2", "127.0.0.3", "127.0.0.4"], ["127.0.0.5", "127.0.0.6", "127.0.0.7"]);
    let mut nodes = cluster(temp.path(), before, &[]);
    for node in &nodes {
        eventually("the others are in its file, which is written at leisure", || {
            let text = std::fs::read_to_string(node.dir.join("nodes.conf"));
            let text = text.map_err(|error| error.to_string())?;
            let are_there = before.iter().all(|ip| text.contains(&format!(" {ip}:")));
            if are_there { Ok(()) } else { Err(text) }
        });
    }
    nodes.iter_mut().for_each(Server::kill);
    for (node, ip) in nodes.iter_mut().zip(after) {
        let file = node.dir.join("nodes.conf");
        let mut text = std::fs::read_to_string(&file).expect("each node has written it");
        for (old, new) in before.iter().zip(after) {
            text = text.replace(&format!(" {old}:"), &format!(" {new}:"));
        }
        std::fs::write(&file, text).expect("writable");
        node.restart_with(&home(ip, &[]));
    }
    await_found(&nodes, after);
}

#[test]
fn a_transaction_sees_the_host_name_that_it_has_set() {
    let options = ["--cluster-enabled", "yes", "--cluster-announce-hostname", "old.example"];
    let (_temp, server) = crate::common::server::start(&options);
    let mut wire = server.wire();
    let mut exec = |lines: &[&str]| {
        wire.say("MULTI");
        lines.iter().for_each(|line| assert_eq!(wire.say(line).text(), "QUEUED"));
        wire.say("EXEC").array().iter().map(|answer| answer.text()).collect::<Vec<_>>()
    };
    let set = "CONFIG SET cluster-announce-hostname new.example";
    let answers = exec(&["CLUSTER NODES", set, "CLUSTER NODES", "PING"]);
    assert!(
        answers[0].contains("old.example") && answers[2].contains("new.example"),
        "{answers:?}"
    );
    assert_eq!(answers[3], "PONG");

    // No description shows what a later command changes.
    let answers = exec(&[set, "CLUSTER NODES", "CLUSTER ADDSLOTS 7", "CLUSTER NODES"]);
    assert!(answers[1].ends_with("connected\n") && answers[3].ends_with(" 7\n"), "{answers:?}");
}
