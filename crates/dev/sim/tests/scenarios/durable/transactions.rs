//! Transactions that span shards, through the proxy port: strictly serializable through all faults
//! and moves, and with their keys free again soon after them.

use super::random::{Run, Target, Work};
use super::tally::Tally;
use super::{WHOLE_WITHIN, await_that, begin, fail, hosts, must_end_well, options, state};
use crate::night::{FEW, seeds, test_seeds};
use std::collections::BTreeSet;
use tessera_cluster::{ClusterState, SyncState, ViewRole};
use tessera_config::table::persistence::AppendFsync::Always;
use tessera_sim::{DataOptions, HostId, Rule, Setup, Simulation, Workload};

const DEFAULT_SEEDS: u64 = 110;
/// Keys are free so many milliseconds after all shards are served again.
const FREE_WITHIN: u64 = 2000;

/// Whether all primaries serve, and agree on a leader for each slot in use.
fn is_served(sim: &Simulation) -> bool {
    let leads =
        |host: &HostId| sim.takes_writes(*host) && state(sim, *host) == Some(SyncState::Leading);
    let views: Vec<_> =
        hosts(sim).filter(leads).flat_map(|it| sim.cluster(it)?.routing_view()).collect();
    let is_known = |slot| {
        let owners: BTreeSet<_> = views.iter().map(|view| Some(view.owner(slot)?.id)).collect();
        owners.len() == 1 && views.iter().any(|view| view.is_surely_mine(slot))
    };
    // A shard without such slots may import one, or have a part that holds all keys.
    let is_ready = |host| {
        let view = sim.cluster(host).and_then(|it| it.routing_view());
        let is_down = view.is_some_and(|view| {
            view.myself().role == ViewRole::Primary && view.state != ClusterState::Ok
        });
        !is_down && !sim.has_paused_writes(host)
    };
    hosts(sim).all(is_ready) && sim.slots_in_use().into_iter().all(is_known)
}

/// The clients begin nothing new. What is open must end soon after all shards are served.
#[track_caller]
fn must_free_keys(sim: &mut Simulation) {
    sim.stop_clients();
    let begin = sim.now;
    let (mut served_since, mut replied_at) = (sim.now, vec![sim.now; sim.host_count()]);
    while sim.has_open_transactions() {
        for host in hosts(sim).filter(|&it| !sim.takes_writes(it) || sim.held_replies(it) == 0) {
            replied_at[host] = sim.now;
        }
        // A shard that waits for a silent replica is not served either.
        if !is_served(sim) || replied_at.iter().any(|at| sim.now - at > 100) {
            served_since = sim.now;
        } else if sim.now - served_since > FREE_WITHIN {
            fail(sim, &format!("keys are not free, though all is served since {served_since}"));
        }
        if sim.now - begin > WHOLE_WITHIN {
            fail(sim, "the shards are not served");
        }
        sim.run_for(10);
    }
}

/// A run under random faults. Gives the simulation at its end, and whether no shard was lost.
pub(super) fn suffer(seed: u64, works: &[Work]) -> (Simulation, bool) {
    suffer_with(seed, works, Target::Explicit)
}

/// The same, for a value of `target-sync-replicas`.
pub(super) fn suffer_with(seed: u64, works: &[Work], target: Target) -> (Simulation, bool) {
    let (mut run, mut sim) = Run::begin(seed, Workload::Transactions, works, target);
    run.suffer(&mut sim);
    sim.run_while(WHOLE_WITHIN, |sim| !is_served(sim) && run.lost_shard(sim).is_none());
    // A shard that has lost every copy may hold a decision, even if it has no slot in use.
    if is_served(&sim) && run.lost_shard(&sim).is_none() {
        must_free_keys(&mut sim);
    }
    let is_kept = run.end(&mut sim) && sim.salvages() == 0;
    (sim, is_kept)
}

fn run_seeds(seeds: &[u64]) -> Tally {
    let mut tally = Tally::default();
    for &seed in seeds {
        let (sim, is_kept) = suffer(seed, Work::ANY);
        tally.add(&sim, is_kept);
    }
    println!("{tally}");
    tally
}

#[test]
fn transactions_are_strictly_serializable_under_faults_and_moves() {
    run_seeds(&seeds(FEW));
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    let tally = run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
    tally.must_have_reached_every_path();
    tally.must_have_taken_every_way();
    assert!(tally.spanning > 20 * tally.runs);
    assert!(tally.batched > 10 * tally.runs);
}

/// In this run a decider's primary is replaced while it holds its reply to a part in doubt.
#[test]
fn keys_in_doubt_do_not_wait_for_a_replaced_primary() {
    let (_, is_kept) = suffer(1_700_805, Work::MOVES);
    assert!(is_kept);
}

/// In this run a deposed primary restarts, and takes a higher config epoch than its successor.
#[test]
fn all_nodes_believe_a_deposed_primary_that_follows_a_lower_epoch() {
    let (sim, _) = suffer(2_000_631, Work::MOVES);
    assert_eq!(tessera_sim::invariants::agreement::disagreement(&sim), None);
}

/// A whole cluster whose clients have worked for a while.
fn begin_busy(seed: u64) -> Simulation {
    let options =
        DataOptions { workload: Workload::Transactions, clients: 16, ..options(Some(Always)) };
    let mut sim = begin(seed, Setup { shards: 3, replicas: 1 }, options);
    await_that(&mut sim, "transactions commit", |sim| sim.counts().spanning > 10);
    sim
}

test_seeds!(keys_are_free_soon_after_a_node_is_gone_for_good, 12);
fn keys_are_free_soon_after_a_node_is_gone_for_good(seed: u64) {
    let mut sim = begin_busy(seed);
    await_that(&mut sim, "a transaction is open", Simulation::has_open_transactions);
    // Each node is a coordinator, and the first three are participants too.
    let host = (seed / 2 % 6) as HostId;
    if seed.is_multiple_of(2) {
        sim.kill(host)
    } else {
        sim.pause(host)
    }
    must_free_keys(&mut sim);
    await_that(&mut sim, "all shards are served", is_served);
    must_free_keys(&mut sim);
    must_end_well(&mut sim);
}

#[test]
fn keys_are_free_soon_after_a_partition_has_swallowed_the_question_to_the_decider() {
    let is_swallowed = |seed: u64| {
        let mut sim = begin_busy(seed);
        await_that(&mut sim, "a transaction is open", Simulation::has_open_transactions);
        [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(a, b)| sim.cut(a, b));
        sim.kill(3 + seed as HostId % 3);
        sim.run_for(200);
        sim.mend_network();
        let is_swallowed = sim.counts().recovery_steps > 0 && sim.proxy_connects_lost > 0;
        must_free_keys(&mut sim);
        must_end_well(&mut sim);
        is_swallowed
    };
    let found = (0..100).filter(|seed| is_swallowed(*seed)).take(2).count();
    assert_eq!(found, 2, "too few runs have asked the decider during the partition");
}

#[test]
#[ignore = "full tier: long"]
fn with_durable_writes_off_the_checker_finds_anomalies() {
    let has_anomaly = |seed: &u64| {
        let (mut run, mut sim) =
            Run::begin(*seed, Workload::Transactions, &[Work::None], Target::Off);
        run.suffer(&mut sim);
        assert_eq!(sim.read_all_keys(WHOLE_WITHIN), [""; 0], "seed {seed}");
        let verdict = sim.verdict();
        assert!(verdict.iter().all(|it| it.rule == Rule::Serializable), "seed {seed}: {verdict:?}");
        !verdict.is_empty()
    };
    let found: Vec<u64> = (0..30).filter(has_anomaly).collect();
    assert!(found.len() >= 6, "anomalies only with seeds {found:?}");
}
