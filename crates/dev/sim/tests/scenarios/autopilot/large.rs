//! A cluster of 66 nodes, most of which have no part in each other's shards.

use super::shape::must_have_all_data;
use super::*;
use crate::durable::options;
use crate::night::seeds;
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::{DataOptions, Outage};

#[test]
#[ignore = "full tier: long"]
fn a_large_cluster_loses_a_third_of_its_nodes_and_grows() {
    for seed in seeds(1) {
        let shape = Setup { shards: 33, replicas: 1 };
        let config = ClusterConfig { node_timeout: 10_000, ..config(shape, 300_000) };
        let options = DataOptions { clients: 2, ..options(Some(AppendFsync::Always)) };
        let mut sim = Simulation::with_data(seed, shape.nodes(), config, SIX, options);
        start_all(&mut sim);
        must_settle(&mut sim, shape);
        sim.expect_durable(true);

        // The primaries have taken equal config epochs with their slots, and leave it at that.
        let epoch =
            |sim: &Simulation| hosts(sim).map(|it| sim.snapshot(it).unwrap().current_epoch).max();
        let settled = epoch(&sim);
        sim.idle_for(11_000);
        assert_eq!(epoch(&sim), settled);

        let outage = Outage::ALL[sim.rng.below(3) as usize];
        let machine = sim.rng.below(MACHINES as u64) as HostId;
        let lost = sim.domain_of(machine);
        sim.lose_domain(machine, outage);
        let serving = |sim: &Simulation| {
            hosts(sim).filter(|it| !lost.contains(it) && sim.acknowledges_writes(*it)).count()
        };
        let took = sim.run_while_looking_every(200, 30_000, |sim| serving(sim) < shape.shards);
        assert!(took.is_some(), "only {} shards serve, seed {seed}", serving(&sim));
        sim.heal();

        let grown = Setup { shards: shape.shards + 3, ..shape };
        for _ in shape.nodes()..grown.nodes() {
            let host = sim.add_idle_host();
            sim.place(host, host % MACHINES, None);
            sim.start(host);
        }
        want(&mut sim, grown);
        must_settle(&mut sim, grown);
        must_have_all_data(&mut sim);
    }
}
