//! `verify --transactions`, through the proxy ports.

use super::rounds::Harness;
use super::verifier::Verifier;
use super::verify_server;
use crate::common::{eventually, installed};
use tessera_testkit::{Server, field_of, start};

#[test]
fn a_single_server_has_no_anomaly_and_keeps_no_key() {
    let (temp, tessera) = start(&[]);
    let redis = Server::peer(&installed("redis-server"), temp.path(), &[]);
    for server in [tessera, redis] {
        let verdict = verify_server(&server, &["--transactions", "--keys", "8"]);
        verdict.assert_clean();
        assert_eq!(verdict.json["errors"], serde_json::json!({}));
        assert_eq!(verdict.json["writes"]["unknown"], 0);
        assert_eq!(server.wire().say("DBSIZE").integer(), 0);
    }
}

#[test]
fn transactions_across_shards_survive_the_death_of_a_primary() {
    let harness = Harness::start(1, &["target-sync-replicas -1"]);
    let (network, primaries) = (&harness.network, harness.settle());
    let verdict = Verifier::spawn(network.dir(), network.address(1), &["--transactions"]).wait();
    assert!(verdict.code == Some(2) && verdict.text.contains("proxy-port"), "{}", verdict.text);
    for node in network.nodes() {
        assert_eq!(network.say(node, "CONFIG SET proxy-port 16400").text(), "OK");
    }
    let await_transactions = |nodes: &[u8]| {
        let count = |&node: &u8| {
            let info = network.say(node, "INFO everything").text();
            field_of(&info, "proxy_transactions").parse::<u64>().expect("a number")
        };
        let before: u64 = nodes.iter().map(count).sum();
        eventually("transactions span shards", || {
            let now: u64 = nodes.iter().map(count).sum();
            if now > before + 100 { Ok(()) } else { Err(now.to_string()) }
        });
    };

    // When a primary is killed among the transactions, and its replica takes over.
    let more = ["--transactions", "--keys", "16", "--clients", "12"];
    let verifier = Verifier::start_with(network.dir(), network.address(1), &more);
    let (victim, others) = (primaries[0], network.others(primaries[0]));
    await_transactions(&others);
    network.kill(victim);
    let replica = network.shard_of(victim).into_iter().find(|&node| node != victim);
    eventually("the replica takes over", || {
        network.has(replica.expect("it has one"), "INFO replication", &[("role", "master")])
    });
    await_transactions(&others);
    let verdict = verifier.interrupt();

    // Then no client was told anything wrong, and no key is left.
    verdict.assert_clean();
    assert!(verdict.json["errors"]["MOVED"].as_u64() > Some(0), "{}", verdict.text);
    for node in primaries[1..].iter().chain(&replica) {
        assert_eq!(network.say(*node, "DBSIZE").integer(), 0);
    }
}
