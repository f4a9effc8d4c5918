//! Clusters that are formed by commands.

use tessera_cluster::ClusterConfig;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{Setup, Simulation};

fn forms_within(setup: Setup, seed: u64, limit: u64) {
    let mut sim = setup.formed(seed, ClusterConfig::default());
    let agreed = sim.run_while_looking_every(250, limit, |sim| disagreement(sim).is_some());
    assert!(agreed.is_some(), "seed {seed}: {}", disagreement(&sim).unwrap_or_default());
    println!("{} nodes agree after {} ms, seed {seed}", setup.nodes(), sim.now);
}

#[test]
fn six_nodes_form_a_cluster() {
    for seed in 0..30 {
        forms_within(Setup { shards: 3, replicas: 1 }, seed, 30_000);
    }
}

#[test]
fn a_hundred_nodes_form_a_cluster() {
    forms_within(Setup { shards: 50, replicas: 1 }, 1, 60_000);
}

#[test]
fn nodes_that_are_killed_just_after_they_have_met_find_each_other_again() {
    let known = |sim: &Simulation, host| sim.snapshot(host).map_or(0, |seen| seen.members.len());
    for seed in 0..20 {
        let announce_hostname = "node.example".to_owned();
        let config = ClusterConfig { announce_hostname, ..ClusterConfig::default() };
        let mut sim = Simulation::new(seed, 3, config);
        for host in 0..3 {
            sim.start(host);
            sim.command(host, &format!("SET-CONFIG-EPOCH {}", host + 1));
        }
        sim.meet(0, 1);
        sim.run_for(3000);
        sim.meet(0, 2);
        let are_meeting = |sim: &Simulation| known(sim, 0) < 3 || known(sim, 2) < 2;
        sim.run_while_looking_every(1, 1000, are_meeting).expect("they meet");

        (0..3).for_each(|host| sim.kill(host));
        let file = sim.copy_of_disk(0).expect("it has run");
        (0..3).for_each(|host| sim.start(host));

        let found = sim.run_while(30_000, |sim| (0..3).any(|host| known(sim, host) < 3));
        assert!(found.is_some(), "seed {seed}");
        // With new addresses they would need the host names.
        assert_eq!(file.matches("node.example").count(), 3, "seed {seed}");
    }
}

#[test]
fn meet_is_repeated_until_the_other_side_has_finished_its_handshake() {
    let known = |sim: &Simulation, host| sim.snapshot(host).map_or(0, |seen| seen.members.len());
    for seed in 0..5 {
        let mut sim = Simulation::new(seed, 2, ClusterConfig::default());
        (0..2).for_each(|host| sim.start(host));
        sim.block_bus_port(0);
        sim.meet(0, 1);
        sim.run_for(300_000);
        assert_eq!([0, 1].map(|host| known(&sim, host)), [2, 1], "seed {seed}");

        sim.mend_network();
        let met = sim.run_while(120_000, |sim| known(sim, 1) < 2);
        assert!(met.is_some(), "seed {seed}");
    }
}
