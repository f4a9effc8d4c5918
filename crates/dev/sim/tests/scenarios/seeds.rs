//! Thousands of unkind runs. A failure prints its seed; `TESSERA_SIM_SEED=n` runs that one alone,
//! `TESSERA_SIM_SEEDS=n` runs so many.

use crate::night::{FEW, are_few, seeds, test_seeds};
use tessera_cluster::ClusterConfig;
use tessera_sim::faults::Faults;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{Setup, Simulation};

const DEFAULT_SEEDS: u64 = 500;

/// All nodes must agree within this time after the last fault, in milliseconds: a failed primary
/// with slots is taken back after two node timeouts, and a replica's attempts are some seconds
/// apart.
const AGREE_WITHIN: u64 = 40_000;

fn config() -> ClusterConfig {
    ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() }
}

pub(crate) fn must_agree(sim: &mut Simulation) {
    let agreed = sim.run_while_looking_every(250, AGREE_WITHIN, |sim| disagreement(sim).is_some());
    if agreed.is_none() {
        for (at, host, text) in &sim.log {
            eprintln!("{at:>8} host {host}: {text}");
        }
        let seed = sim.seed;
        panic!("no agreement, seed {seed}: {}", disagreement(sim).unwrap_or_default());
    }
}

fn run_seeds(seeds: &[u64]) {
    let (mut slowest, mut full_syncs) = ((0, 0), 0);
    for &seed in seeds {
        let fast_failover = seed % 4 != 3;
        let config = ClusterConfig { fast_failover, ..config() };
        let setup = match seed % 6 {
            0..=2 => Setup { shards: 3, replicas: 1 },
            3 | 4 => Setup { shards: 3, replicas: 2 },
            _ => Setup { shards: 5, replicas: 1 },
        };
        let mut sim = setup.resumed(seed, config);
        // Two runs in five mix both kinds of packets, and nodes change their kind.
        let is_mixed = seed % 5 < 2;
        for host in (0..setup.nodes()).filter(|host| is_mixed && seed >> host & 1 == 1) {
            sim.restart_with_full_packets(host, true);
        }
        sim.run_for(3000);
        sim.suffer_while(Faults { duration: 10_000, every: 350 }, |sim| {
            if is_mixed && sim.rng.below(10) == 0 {
                let host = sim.rng.below(setup.nodes() as u64) as usize;
                let has_full_packets = sim.rng.below(2) == 0;
                sim.restart_with_full_packets(host, has_full_packets);
            }
        });
        let healed = sim.now;
        must_agree(&mut sim);
        slowest = slowest.max((sim.now - healed, seed));
        full_syncs += sim.full_syncs_begun;
    }
    assert!(full_syncs > 0 || are_few(seeds), "no replica has had half its data");
    println!("slowest agreement: {} ms after the last fault, seed {}", slowest.0, slowest.1);
}

#[test]
fn safety_under_faults_and_agreement_after_them() {
    run_seeds(&seeds(FEW));
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
}

test_seeds!(a_node_with_an_old_disk_comes_to_agree, 50);
fn a_node_with_an_old_disk_comes_to_agree(seed: u64) {
    let mut sim = Setup { shards: 3, replicas: 1 }.resumed(seed, config());
    let copies: Vec<_> = (0..6).map(|host| sim.copy_of_disk(host)).collect();
    sim.run_for(3000);
    sim.suffer(Faults { duration: 6000, every: 300 });
    let host = sim.rng.below(6) as usize;
    let copy = copies[host].clone().expect("a start saves the file");
    sim.restore_old_disk(host, copy);
    must_agree(&mut sim);
}

#[test]
fn a_run_is_a_function_of_its_seed() {
    let run = || {
        let mut sim = Setup { shards: 3, replicas: 1 }.resumed(7, config());
        sim.suffer(Faults { duration: 10_000, every: 300 });
        sim.run_for(5000);
        sim.log
    };
    let first = run();
    assert!(!first.is_empty());
    assert_eq!(first, run());
}
