//! Search in a cluster: each key counts once through all faults and moves.

use super::random::{Run, Target, Work};
use super::tally::Tally;
use super::{await_that, is_whole, sweep};
use crate::night::{FEW, seeds};
use tessera_sim::{Rule, Simulation, Workload};

const DEFAULT_SEEDS: u64 = 30;
const WORKS: &[Work] =
    &[Work::None, Work::WholeSlots, Work::KeyByKey, Work::KeyByKey, Work::Joining];

/// A run under random faults. Returns the simulation at its end, and whether no shard was lost.
pub(super) fn suffer(seed: u64) -> (Simulation, bool) {
    let (mut run, mut sim) = Run::begin(seed, Workload::Transactions, WORKS, Target::Explicit);
    sim.begin_searches();
    run.suffer(&mut sim);
    sim.run_while_looking_every(100, super::WHOLE_WITHIN, |sim| {
        !is_whole(sim) && run.lost_shard(sim).is_none()
    });
    if is_whole(&sim) {
        run.finish_moves(&mut sim);
        let before = sim.counts().queries;
        await_that(&mut sim, "queries succeed again", |sim| sim.counts().queries > before + 3);
    }
    sim.stop_clients();
    let is_kept = run.end(&mut sim);
    (sim, is_kept)
}

#[test]
fn each_key_counts_once_under_faults_and_moves() {
    let mut tally = Tally::default();
    for seed in seeds(FEW) {
        let (sim, is_kept) = suffer(seed);
        tally.add(&sim, is_kept);
    }
    assert!(tally.queries > 0, "{tally}");
}

#[test]
#[ignore = "full tier: long"]
fn search_sweep() {
    let tally = sweep::run(&seeds(DEFAULT_SEEDS), suffer);
    assert!(tally.queries > 10 * tally.runs);
}

#[test]
#[ignore = "full tier: long"]
fn with_durable_writes_off_queries_miss_acknowledged_writes() {
    let misses = |seed: u64| {
        let (mut run, mut sim) =
            Run::begin(seed, Workload::Transactions, &[Work::None], Target::Off);
        sim.begin_searches();
        run.suffer(&mut sim);
        sim.run_for(5000);
        sim.verdict().iter().any(|violation| violation.rule == Rule::Exact)
    };
    assert!((0..30).any(misses));
}
