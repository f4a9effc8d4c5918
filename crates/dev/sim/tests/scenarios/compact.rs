//! Compact packets: what they save, and that views converge without random gossip.

use crate::night::{seeds, test_seeds};
use crate::seeds::must_agree;
use tessera_cluster::{ClusterConfig, ClusterState};
use tessera_resp::Value;
use tessera_sim::faults::Faults;
use tessera_sim::{Setup, Simulation};

fn config() -> ClusterConfig {
    ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() }
}

/// The mean length of the packets of the next seconds.
fn packet_length(sim: &mut Simulation) -> u64 {
    sim.run_for(3000);
    let before = sim.bus_traffic();
    sim.run_for(3000);
    let after = sim.bus_traffic();
    (after.bytes - before.bytes) / (after.packets - before.packets)
}

#[test]
fn heartbeats_are_small_while_views_agree_whoever_has_died() {
    let mut sim = Setup { shards: 6, replicas: 1 }.formed(1, config());
    must_agree(&mut sim);
    assert!(packet_length(&mut sim) < 32);
    sim.kill(0);
    sim.kill(7);
    assert!(packet_length(&mut sim) < 32, "failed nodes are not told of for ever");
    let newcomer = sim.add_host();
    sim.meet(newcomer, 1);
    sim.run_for(3000);
    assert!(packet_length(&mut sim) < 32, "nor to a node that has never seen them");
    sim.replace_node(8);
    sim.meet(8, 1);
    sim.run_for(6000);
    assert!(packet_length(&mut sim) < 32, "nor is a node whose address another one has taken");
    sim.restart_with_full_packets(2, true);
    assert!(packet_length(&mut sim) > 300, "an older version gets full packets again");
}

test_seeds!(nodes_that_join_under_faults_become_known_to_all, 60);
fn nodes_that_join_under_faults_become_known_to_all(seed: u64) {
    let mut sim = Setup { shards: 3, replicas: 1 }.resumed(seed, config());
    for host in (0..6).filter(|host| seed % 2 == 1 && seed >> host & 2 == 2) {
        sim.restart_with_full_packets(host, true);
    }
    for _ in 0..3 {
        let (newcomer, known) = (sim.add_host(), sim.rng.below(6) as usize);
        sim.restart_with_full_packets(newcomer, seed % 4 == 1);
        // Only one node knows the newcomer when the faults begin.
        sim.run_for(500);
        sim.meet(newcomer, known);
        sim.run_for(50);
        sim.suffer(Faults { duration: 2000, every: 200 });
    }
    must_agree(&mut sim);
}

#[test]
fn a_node_that_has_missed_a_failure_learns_of_it() {
    let mut sim = Setup { shards: 3, replicas: 1 }.resumed(1, config());
    sim.run_for(3000);
    let dead = sim.id(3).unwrap();
    sim.kill(4);
    sim.kill(3);
    sim.run_for(10_000);
    sim.start(4);
    let flags = |sim: &Simulation| sim.snapshot(4).unwrap().member(dead).unwrap().flags.clone();
    sim.run_while(4000, |sim| flags(sim) != "slave,fail").expect("the voters report it");
}

#[test]
fn a_report_is_withdrawn_when_the_node_is_reached_again() {
    let mut sim = Setup { shards: 5, replicas: 0 }.resumed(1, config());
    sim.run_for(3000);
    let count = format!("COUNT-FAILURE-REPORTS {}", sim.id(0).unwrap());
    sim.cut(0, 1);
    sim.run_for(4000);
    assert_eq!(sim.command(2, &count), Some(Value::Integer(1)));
    sim.mend_network();
    // By itself the report would last for two node timeouts.
    sim.run_for(2000);
    assert_eq!(sim.command(2, &count), Some(Value::Integer(0)));
}

#[test]
fn many_shards_that_fail_together_are_elected_in_turn() {
    let setup = Setup { shards: 20, replicas: 1 };
    for seed in seeds(3) {
        let mut sim = setup.resumed(seed, ClusterConfig::default());
        sim.run_for(3000);
        (0..9).for_each(|host| sim.kill(host));
        let serves = |sim: &Simulation, host| {
            sim.takes_writes(host) && sim.snapshot(host).unwrap().state == ClusterState::Ok
        };
        let took = sim.run_while(900, |sim| !(20..29).all(|host| serves(sim, host)));
        assert!(took.is_some(), "a second attempt would take a second, seed {seed}");
    }
}
