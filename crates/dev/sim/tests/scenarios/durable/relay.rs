//! Only the link between two participants is down. Other nodes relay their decisions.

use super::{await_that, begin, fail, must_end_well, options};
use tessera_sim::{DataOptions, HostId, Setup, Simulation, Workload};

/// Transactions end within this time after the cut, in milliseconds. That allows for one that waits
/// for the keys of another, and is then in doubt itself.
const SETTLED_WITHIN: u64 = 4000;

/// Cuts two primaries apart during a transaction. Returns whether that has left a part in doubt.
fn settles_during_a_cut(seed: u64, replicas: usize) -> bool {
    let options = DataOptions { workload: Workload::Transactions, clients: 16, ..options(None) };
    let mut sim = begin(seed, Setup { shards: 3, replicas }, options);
    await_that(&mut sim, "transactions commit", |sim| sim.counts().spanning > 10);
    await_that(&mut sim, "a transaction is open", Simulation::has_open_transactions);

    let host = (seed % 3) as HostId;
    sim.cut(host, (host + 1) % 3);
    sim.stop_clients();
    sim.run_for(SETTLED_WITHIN);

    if sim.has_open_transactions() {
        fail(&sim, "a transaction stays open during the cut");
    }
    let was_in_doubt = sim.counts().recovery_steps > 0;
    must_end_well(&mut sim);
    was_in_doubt
}

#[test]
fn transactions_end_while_two_participants_are_cut_apart() {
    for replicas in [0, 1] {
        let found = (0..200).filter(|&seed| settles_during_a_cut(seed, replicas)).take(4).count();
        assert_eq!(found, 4, "too few cuts have left a part in doubt");
    }
}
