//! `tessera cluster verify`, against single servers and against clusters under faults.

mod defaults;
mod durable;
pub(crate) mod hosts;
mod long_cuts;
mod moves;
mod rounds;
mod transactions;
pub(crate) mod verifier;

use std::process::Command;
use std::sync::atomic::AtomicBool;

use crate::common::{TESSERA, eventually, installed, valkey_server};
use crate::network::{Block, Direction, Network};
use moves::Way;
use rounds::{CONFIG, Fault, Harness, Peers};
use tessera_testkit::{Server, start};
use verifier::{Verdict, Verifier};

fn verify_server(server: &Server, more: &[&str]) -> Verdict {
    let more = [&["--duration", "3"], more].concat();
    Verifier::spawn(&server.dir, ([127, 0, 0, 1], server.port).into(), &more).wait()
}

#[test]
fn a_single_server_has_no_anomaly_and_keeps_only_its_own_keys() {
    let (temp, tessera) = start(&["--requirepass", "secret"]);
    let redis = installed("redis-server");
    let redis = Server::peer(&redis, temp.path(), &["--requirepass", "secret"]);
    for server in [tessera, redis] {
        let mut wire = server.wire();
        wire.say("AUTH secret");
        wire.say("SET verify:mine 1");
        let verdict = verify_server(&server, &["-a", "secret", "--clients", "4", "--keys", "8"]);
        verdict.assert_clean();
        assert_eq!(verdict.json["errors"], serde_json::json!({}));
        assert_eq!(wire.say("KEYS *").array().len(), 1);
        assert_eq!(wire.say("GET verify:mine").text(), "1");

        let verdict = verify_server(&server, &[]);
        assert!(verdict.code == Some(2) && verdict.text.contains("NOAUTH"), "{}", verdict.text);
    }
}

#[test]
fn a_server_that_refuses_all_writes_gets_no_verdict() {
    let (_temp, server) = start(&["--min-replicas-to-write", "1"]);
    let verdict = verify_server(&server, &[]);
    assert_eq!((verdict.code, &verdict.json["ok"]), (Some(2), &false.into()));
    for part in ["Nothing could be checked: only 0 of", "NOREPLICAS"] {
        assert!(verdict.text.contains(part), "{}", verdict.text);
    }
}

#[test]
fn unknown_outcomes_of_a_server_that_is_killed_are_no_anomaly() {
    let (_temp, mut server) = start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let verifier = Verifier::start(&server.dir, ([127, 0, 0, 1], server.port).into());
    for _ in 0..3 {
        eventually("clients send requests", || {
            let count = server.wire().info("stats", "total_commands_processed");
            if count.parse::<u64>().expect("a number") > 500 { Ok(()) } else { Err(count) }
        });
        server.kill();
        server.restart();
    }
    let verdict = verifier.interrupt();
    verdict.assert_clean();
    assert!(verdict.json["errors"]["no reply"].as_u64() > Some(0), "{}", verdict.text);
}

#[test]
fn options_out_of_range_are_refused() {
    for (option, value) in
        [("--duration", "0"), ("--duration", "1m"), ("--clients", "0"), ("--keys", "99999")]
    {
        let output = Command::new(TESSERA).args(["cluster", "verify", option, value]).output();
        let output = output.expect("it runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && text.contains(option), "{text}");
    }
}

/// Verifies a cluster without faults. Its replicas are read, and no key is left.
fn verify_healthy(network: &Network) {
    let more = ["--duration", "1", "-i", "0.005"];
    let verdict = Verifier::spawn(network.dir(), network.address(4), &more).wait();
    verdict.assert_clean();
    assert!(verdict.json["reads"]["replicas"].as_u64() > Some(0), "{}", verdict.text);
    for primary in network.await_well() {
        assert_eq!(network.say(primary, "DBSIZE").integer(), 0);
        assert!(network.say(primary, "INFO commandstats").text().contains("cmdstat_rpush"));
    }
}

#[test]
fn a_healthy_cluster_of_valkey_has_no_anomaly() {
    let network = Network::start(vec![valkey_server().into()], 1, &CONFIG[1..]);
    verify_healthy(&network);
}

#[test]
fn a_healthy_cluster_has_no_anomaly_even_while_slots_move() {
    // A busy machine must not cause a failover.
    let harness = Harness::start(1, &["cluster-node-timeout 15000"]);
    let network = &harness.network;
    verify_healthy(network);
    let make_moves = |way| {
        let plan = moves::plan(network, 1, 2);
        let open = moves::make(network, way, &plan[..2], &AtomicBool::new(false));
        assert!(open.is_none(), "{open:?}");
        harness.settle();
    };
    let verdict = harness.verify(|| {
        make_moves(Way::Whole);
        eventually("a client has met an open slot", || {
            make_moves(Way::KeyByKey);
            let errors = [1, 2].map(|node| network.say(node, "INFO errorstats").text()).concat();
            if errors.contains("errorstat_ASK") { Ok(()) } else { Err(errors) }
        });
    });
    verdict.assert_clean();
    for redirection in ["MOVED", "ASK"] {
        assert!(verdict.json["errors"][redirection].as_u64() > Some(0), "{}", verdict.text);
    }
}

#[test]
fn asynchronous_replication_loses_the_writes_of_a_primary_that_is_cut_off() {
    let harness = Harness::start(1, &[]);
    let network = &harness.network;

    // When clients write to a primary that is cut off, until its replica takes over.
    let primary = harness.settle()[0];
    let replica = if primary == 1 { 4 } else { 1 };
    let verdict = harness.verify(|| {
        harness.during(Fault::Cut(Peers::All, Direction::Both, Block::Drop), primary, || {
            eventually("the replica takes over", || {
                network.has(replica, "INFO replication", &[("role", "master")])
            });
        });
    });

    // Then writes are lost, and the explanation names both nodes.
    assert!(verdict.code == Some(1) && verdict.count("lost write") > 0, "{}", verdict.text);
    for part in [
        "[ERR] lost write: ".to_owned(),
        format!("{} acknowledged the write of", network.address(primary)),
        format!("{} showed", network.address(replica)),
    ] {
        assert!(verdict.text.contains(&part), "{part} is not in\n{}", verdict.text);
    }

    // And so they are when a primary goes on alone and falls silent.
    let verdict = harness.verify(|| harness.lone_primary(harness.settle()[1], Fault::Halt));
    assert!(verdict.count("lost write") > 0, "{}", verdict.text);
}

#[test]
fn under_faults_a_refused_write_has_no_effect_and_the_cluster_recovers() {
    let harness = Harness::start(1, &[]);
    harness.suffer(1, |verdict| {
        assert_eq!(verdict.json["problems"], serde_json::json!([]), "{}", verdict.text);
        for kind in ["refused write that took effect", "foreign value"] {
            assert_eq!(verdict.count(kind), 0, "{}", verdict.text);
        }
    });
}
