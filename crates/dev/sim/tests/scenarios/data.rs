//! Data under faults: no promise to a client is broken, and every shard's data comes to be the
//! same. A failure prints its seed; `TESSERA_SIM_SEED=n` runs that one alone, `TESSERA_SIM_SEEDS=n`
//! runs so many.

use crate::night::{FEW, are_few, seeds};
use tessera_cluster::ClusterConfig;
use tessera_sim::faults::Faults;
use tessera_sim::{Bug, Counts, DataOptions, Rule, Setup, Simulation, Violation};

const DEFAULT_SEEDS: u64 = 60;
/// All nodes of a shard must have the same data within this time after the last fault, in
/// milliseconds: they agree on who is who first, which takes up to 40 s (`seeds.rs`).
const SAME_WITHIN: u64 = 60_000;

fn options(seed: u64) -> DataOptions {
    // A chunk of the log has 64 KiB: large values get beyond a backlog that keeps nothing more.
    let (backlog, value_bytes) = if seed.is_multiple_of(3) { (0, 3000) } else { (1 << 20, 20) };
    let repl_timeout = if seed % 5 < 3 { 5000 } else { 2000 };
    DataOptions { backlog, value_bytes, repl_timeout, ..DataOptions::default() }
}

fn setup(seed: u64) -> Setup {
    match seed % 4 {
        0 | 1 => Setup { shards: 3, replicas: 1 },
        _ => Setup { shards: 3, replicas: 2 },
    }
}

/// Runs with faults, then without, and gives what was broken.
fn run(seed: u64, options: DataOptions) -> (Simulation, Vec<Violation>) {
    let config = ClusterConfig {
        node_timeout: 2000,
        fast_failover: seed % 4 != 3,
        ..ClusterConfig::default()
    };
    let mut sim = setup(seed).resumed_with_data(seed, config, options);
    sim.run_for(5000);
    let every = if seed.is_multiple_of(2) { 350 } else { 700 };
    sim.suffer(Faults { duration: 12_000, every });
    sim.run_for(5000);
    sim.stop_clients();
    sim.run_for(2000);
    sim.expect_convergence(SAME_WITHIN);
    let verdict = sim.verdict();
    (sim, verdict)
}

fn add(sum: &mut Counts, counts: Counts) {
    sum.acknowledged += counts.acknowledged;
    sum.refused += counts.refused;
    sum.unknown += counts.unknown;
    sum.promised += counts.promised;
    sum.survived += counts.survived;
    sum.void += counts.void;
    sum.partial_syncs += counts.partial_syncs;
    sum.full_syncs += counts.full_syncs;
    sum.spilled_bytes += counts.spilled_bytes;
    sum.blocks_read_back += counts.blocks_read_back;
    sum.aborted_transfers += counts.aborted_transfers;
    sum.loads += counts.loads;
    sum.promotions += counts.promotions;
    sum.compared += counts.compared;
}

fn run_seeds(seeds: &[u64]) {
    let mut sum = Counts::default();
    for &seed in seeds {
        let (sim, verdict) = run(seed, crate::durable::with_spilling(seed, options(seed)));
        if let Some(first) = verdict.first() {
            for (at, host, text) in &sim.log {
                eprintln!("{at:>8} host {host}: {text}");
            }
            panic!("seed {seed}: {first:#?} and {} more", verdict.len() - 1);
        }
        add(&mut sum, sim.counts());
    }
    println!("{sum:?}");
    let Counts { promised, survived, partial_syncs, loads, .. } = sum;
    let is_all = promised > 0 && survived > 0 && partial_syncs > 0 && loads > 0;
    let is_all = is_all && sum.blocks_read_back > 0;
    assert!(is_all || are_few(seeds), "{sum:?}");
}

#[test]
fn no_promise_is_broken_under_faults() {
    run_seeds(&seeds(FEW));
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
}

#[test]
#[ignore = "full tier: long"]
fn what_wait_has_promised_survives_primaries_that_die_one_by_one() {
    let mut survived = 0;
    for seed in seeds(8) {
        let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
        let setup = Setup { shards: 3, replicas: 2 };
        let mut sim = setup.resumed_with_data(seed, config, options(seed));
        for host in 0..sim.host_count() {
            sim.set_random_disk_and_lag(host);
        }
        sim.run_for(8000);
        for _ in 0..3 {
            let primaries: Vec<_> =
                (0..sim.host_count()).filter(|host| sim.takes_writes(*host)).collect();
            let primary = primaries[sim.rng.below(primaries.len() as u64) as usize];
            sim.kill(primary);
            let pause = sim.rng.below(3000);
            sim.run_for(pause);
            sim.start(primary);
            sim.run_for(9000);
        }
        sim.stop_clients();
        sim.run_for(2000);
        sim.expect_convergence(SAME_WITHIN);
        assert_eq!(sim.verdict(), [], "seed {seed}");
        let counts = sim.counts();
        assert_eq!(counts.void, 0, "seed {seed}: {counts:?} {:?}", sim.log);
        survived += counts.survived;
    }
    assert!(survived > 0);
    println!("{survived} promises were kept by another primary");
}

#[test]
#[ignore = "full tier: long"]
fn a_manual_failover_loses_nothing_that_was_acknowledged() {
    for seed in seeds(25) {
        let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
        let setup = Setup { shards: 3, replicas: 1 };
        let mut sim = setup.resumed_with_data(seed, config, options(seed));
        sim.run_for(5000);
        for _ in 0..5 {
            let replicas: Vec<_> =
                (0..sim.host_count()).filter(|host| !sim.takes_writes(*host)).collect();
            let replica = replicas[sim.rng.below(replicas.len() as u64) as usize];
            sim.command(replica, "FAILOVER");
            let pause = 500 + sim.rng.below(3000);
            sim.run_for(pause);
        }
        sim.stop_clients();
        sim.run_for(3000);
        sim.expect_convergence(SAME_WITHIN);
        assert_eq!((sim.verdict(), sim.lost_writes()), (vec![], vec![]), "seed {seed}");
        let counts = sim.counts();
        // Each replica needs one at first. In one run of a hundred there is one more: why is open.
        let is_resumed = (3..=4).contains(&counts.full_syncs);
        assert!(counts.promotions >= 2 && is_resumed, "seed {seed}: {counts:?}");
    }
}

#[test]
fn a_run_with_data_is_a_function_of_its_seed() {
    for seed in [3, 6] {
        let story = || {
            let (sim, _) = run(seed, options(seed));
            (sim.log.clone(), sim.counts(), sim.data_fingerprint())
        };
        assert_eq!(story(), story(), "seed {seed}");
    }
}

/// The only replica of a primary is far behind. It reaches the primary again just when the
/// majority, which does not, elects it, and its nodes.conf is slow.
fn elected_in_the_middle(seed: u64, bug: Option<Bug>) -> Vec<Violation> {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let options =
        DataOptions { backlog: 0, value_bytes: 3000, clients: 8, bug, ..DataOptions::default() };
    let setup = Setup { shards: 3, replicas: 1 };
    let mut sim = setup.resumed_with_data(seed, config, options);
    sim.run_for(6000);
    sim.set_disk_delay(3, 400);
    sim.cut(0, 3);
    // The link's next two attempts are 5 and 10 s after it has ended by its time-out.
    let early = 6900 + sim.rng.below(500);
    sim.run_for(early);
    [1, 2, 4, 5].into_iter().for_each(|other| sim.cut(0, other));
    sim.run_for(9900 - early);
    sim.mend(0, 3);
    sim.run_for(3000);
    sim.mend_network();
    sim.stop_clients();
    sim.run_for(3000);
    sim.expect_convergence(SAME_WITHIN);
    sim.verdict()
}

#[test]
#[ignore = "full tier: long"]
fn a_replica_that_is_elected_keeps_the_data_that_it_was_elected_with() {
    let found = |bug| (0..12).find(|seed| !elected_in_the_middle(*seed, bug).is_empty());
    assert_eq!(found(None), None);
    assert!(found(Some(Bug::DropsDataWhenElected)).is_some());
}

/// A primary is cut off and stopped for so long that it is replaced. It goes on before anybody can
/// tell it; some clients are on its side of the cut.
fn stopped_and_replaced(seed: u64, bug: Option<Bug>) -> Vec<Violation> {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let options = DataOptions { clients: 36, bug, ..DataOptions::default() };
    let setup = Setup { shards: 3, replicas: 1 };
    let mut sim = setup.resumed_with_data(seed, config, options);
    sim.run_for(5000);
    (1..6).for_each(|other| sim.cut(0, other));
    sim.pause(0);
    let pause = 5000 + sim.rng.below(3000);
    sim.run_for(pause);
    sim.resume(0);
    sim.run_for(500);
    sim.mend_network();
    sim.run_for(1500);
    sim.stop_clients();
    sim.run_for(2000);
    sim.expect_convergence(SAME_WITHIN);
    sim.verdict()
}

#[test]
#[ignore = "full tier: long"]
fn a_primary_that_was_stopped_and_replaced_answers_nothing_more() {
    let is_broken = |seed, bug| !stopped_and_replaced(seed, bug).is_empty();
    let telling = (0..200).filter(|seed| is_broken(*seed, Some(Bug::IgnoresThatItWasStopped)));
    let telling: Vec<u64> = telling.take(2).collect();
    println!("the seeds {telling:?} would show the fault");
    assert!(!telling.is_empty());
    assert_eq!(telling.into_iter().chain(0..5).find(|seed| is_broken(*seed, None)), None);
}

#[test]
fn a_primary_that_is_cut_off_and_replaced_answers_nothing_more() {
    let is_stale = |seed, bug| {
        let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
        let options = DataOptions { clients: 12, bug, ..DataOptions::default() };
        let mut sim = Setup { shards: 3, replicas: 1 }.resumed_with_data(seed, config, options);
        sim.run_for(5000);
        (1..6).for_each(|other| sim.cut(0, other));
        sim.run_for(20_000);
        sim.verdict().iter().any(|violation| violation.rule == Rule::Stale)
    };
    assert!(!(0..3).any(|seed| is_stale(seed, None)));
    assert!((0..SOON).any(|seed| is_stale(seed, Some(Bug::ServesWhenDown))));
}

/// The oracle finds a fault of the system within this many seeds.
const SOON: u64 = 40;

#[test]
#[ignore = "full tier: long"]
fn the_oracle_finds_what_is_wrong() {
    for (bug, rule) in [
        (Bug::WaitsForNobody, Rule::Wait),
        (Bug::LosesKeys, Rule::Fork),
        (Bug::KeepsReplicationId, Rule::Fork),
        (Bug::RefusesWhatItDoes, Rule::Invented),
        (Bug::ForgetsWrites, Rule::Reign),
        (Bug::ResumesAnyLog, Rule::Fork),
        (Bug::TakesNoStream, Rule::Converges),
    ] {
        let finds = |seed: &u64| {
            let options = DataOptions { bug: Some(bug), ..options(*seed) };
            let (_, verdict) = run(*seed, options);
            verdict.iter().any(|violation| violation.rule == rule)
        };
        let found = (0..SOON).find(finds);
        println!("{bug:?}: {rule:?}, seed {found:?}");
        assert!(found.is_some(), "{bug:?} is not found");
    }
}
