//! Durable writes under random faults.

use crate::night::seeds;
use tessera_cluster::ClusterConfig;
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::faults::Faults;
use tessera_sim::{DataOptions, Rule, Setup, Simulation, Workload};

fn start(seed: u64, append_fsync: Option<AppendFsync>) -> Simulation {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let options =
        DataOptions { workload: Workload::Strict, append_fsync, ..DataOptions::default() };
    let mut sim = Setup { shards: 3, replicas: 1 }.resumed_with_data(seed, config, options);
    (0..6).for_each(|host| sim.set_drift(host, 10 * host as u64));
    sim.run_for(4000);
    sim.expect_durable(true);
    sim
}

#[test]
fn with_the_mode_off_the_oracle_finds_losses() {
    let loses = |seed: &u64| {
        let mut sim = start(*seed, Some(AppendFsync::Everysec));
        sim.suffer_while(Faults { duration: 8000, every: 400 }, |sim| {
            let host = sim.rng.below(6) as usize;
            match sim.rng.below(10) {
                0 => sim.lose_disk(host),
                1 => sim.cut_power(host),
                _ => {}
            }
        });
        assert_eq!(sim.read_all_keys(60_000), [""; 0], "seed {seed}");
        let verdict = sim.verdict();
        assert!(verdict.iter().all(|it| it.rule == Rule::Durable), "seed {seed}: {verdict:?}");
        !verdict.is_empty()
    };
    let lossy = seeds(20).into_iter().filter(loses).count();
    println!("{lossy} seeds have lost writes");
    assert!(lossy > 0);
}

#[test]
fn clean_restarts_and_planned_failovers_lose_nothing_with_the_mode_off() {
    for seed in seeds(5) {
        let mut sim = start(seed, Some(AppendFsync::No));
        sim.run_for(1500);
        sim.command(3, "FAILOVER");
        sim.run_for(1500);
        (0..6).for_each(|host| sim.shut_down(host));
        (0..6).for_each(|host| sim.start(host));
        sim.run_for(4000);
        assert_eq!(sim.read_all_keys(10_000), [""; 0], "seed {seed}");
        if let Some(first) = sim.verdict().first() {
            panic!("seed {seed}: {}", first.text);
        }
        assert!(sim.counts().acknowledged > 300, "seed {seed}: {:?}", sim.counts());
    }
}
