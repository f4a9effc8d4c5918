//! Nodes that share a secret (`cluster-bus-secret`) form a cluster, and others stay out of it
//! unless they are trusted.

use crate::common::{eventually, installed};
use tessera_testkit::{Server, await_well, field_of, join};

const CLUSTER: [&str; 4] = ["--cluster-enabled", "yes", "--cluster-node-timeout", "3000"];
const SECRET: &str = "c2f2e0a1d7604d7c9a55";

fn known_nodes(server: &Server) -> String {
    field_of(&server.say("CLUSTER INFO").text(), "cluster_known_nodes")
}

fn meet(one: &Server, other: &Server) {
    let meet = format!("CLUSTER MEET 127.0.0.1 {}", other.port);
    assert_eq!(one.say(&meet).text(), "OK");
}

#[test]
fn who_does_not_know_the_secret_stays_outside() {
    let temp = tempfile::tempdir().expect("a directory");
    let start = |secret: &str| {
        let options = [&CLUSTER[..], &["--cluster-bus-secret", secret]].concat();
        Server::tessera(temp.path(), &options)
    };
    // Given: three nodes with the secret, in a cluster.
    let nodes = [SECRET, SECRET, SECRET].map(start);
    join(&nodes.each_ref());

    // When one without it, or with another one, calls them, and is called.
    for stranger in [start(""), start("another secret")] {
        meet(&stranger, &nodes[0]);
        meet(&nodes[1], &stranger);
        eventually("the refusal is in the log", || {
            let text = nodes[0].log_text();
            let is_there = text.contains("does not know this node's cluster-bus-secret");
            if is_there { Ok(()) } else { Err(text) }
        });

        // Then both give up their handshakes, and nobody has heard of it.
        eventually("the handshakes are given up", || {
            let known = [&stranger, &nodes[1]].map(known_nodes);
            if known == ["1", "3"] { Ok(()) } else { Err(format!("{known:?}")) }
        });
        assert_eq!([&nodes[0], &nodes[2]].map(known_nodes), ["3", "3"]);
        assert_eq!(field_of(&stranger.say("CLUSTER INFO").text(), "cluster_size"), "0");
    }
}

#[test]
fn nodes_of_other_makes_are_spoken_to_if_they_are_trusted() {
    let redis = installed("redis-server");
    let temp = tempfile::tempdir().expect("a directory");
    let options = [&CLUSTER[..], &["--cluster-bus-secret", SECRET]].concat();
    let ours = [(), ()].map(|()| Server::tessera(temp.path(), &options));
    let stock = Server::peer(&redis, temp.path(), &CLUSTER);
    join(&ours.each_ref());
    for node in &ours {
        assert_eq!(node.say("CONFIG SET cluster-bus-trusted 127.0.0.0/8").text(), "OK");
        assert_eq!(node.say("CONFIG GET cluster-bus-trusted").array()[1].text(), "127.0.0.0/8");
    }
    meet(&stock, &ours[0]);
    await_well(&[&ours[0], &ours[1], &stock]);
}
