//! Every node is replaced by a new one at the same address, one by one, while clients write.

use crate::night::test_seeds;
use tessera_cluster::ClusterConfig;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{DataOptions, Setup};

test_seeds!(promises_hold_while_all_nodes_are_replaced, 6);
fn promises_hold_while_all_nodes_are_replaced(seed: u64) {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let setup = Setup { shards: 3, replicas: 1 };
    let mut sim = setup.resumed_with_data(seed, config, DataOptions::default());
    sim.run_for(6000);
    for round in 0..setup.nodes() {
        let host = (round + seed as usize) % setup.nodes();
        let partner = (host + setup.shards) % setup.nodes();
        let [old, primary] = [host, partner].map(|host| sim.id(host).expect("it runs"));
        sim.kill(host);
        let served = sim.run_while(20_000, |sim| !sim.takes_writes(partner));
        assert!(served.is_some(), "seed {seed}: no failover");

        sim.replace_node(host);
        sim.meet(host, partner);
        sim.run_for(3000);
        for other in 0..setup.nodes() {
            sim.command(other, &format!("FORGET {old}"));
        }
        sim.command(host, &format!("REPLICATE {primary}"));
        sim.run_for(5000);
        sim.run_while_looking_every(250, 40_000, |sim| disagreement(sim).is_some());
        assert_eq!(disagreement(&sim), None, "seed {seed}, host {host}");
    }
    sim.stop_clients();
    sim.run_for(2000);
    sim.expect_convergence(60_000);
    assert_eq!(sim.verdict(), [], "seed {seed}");
    let counts = sim.counts();
    assert!(counts.survived > 0 && counts.void == 0, "seed {seed}: {counts:?}");
}
