//! Durable writes under random faults. A failure prints its seed; `TESSERA_SIM_SEED=n` runs that
//! one alone, and `TESSERA_SIM_SEEDS=n` runs so many.

use super::nemesis::Nemesis;
use super::operator::{Move, attempt_together, drain};
use super::tally::Tally;
use super::{WHOLE_WITHIN, await_that, config, fail, hosts, is_promised, is_whole};
use super::{must_end_well, options, pick, slots_of_shard, with_spilling};
use crate::night::{FEW, number, seeds};
use crate::voters::{are_settled, change_settings, must_share_settings, settings_key, spread};
use crate::whole_slots::move_some;
use tessera_cluster::{ClusterConfig, SyncState, WantedVoters};
use tessera_config::table::persistence::AppendFsync::{self, Always, Everysec, No};
use tessera_sim::{DataOptions, HostId, Rng, Rule, Setup, Simulation, Workload};
use tessera_slot::SlotSet;

const DEFAULT_SEEDS: u64 = 110;
/// How long the faults of a run go on, in milliseconds. A long fault adds to that.
const DURATION: u64 = 5000;
/// The most moves that the operator begins at once.
const MOST_MOVES: usize = 3;

/// The operator's work during a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    None,
    /// Durable writes are turned off and on.
    Switching,
    WholeSlots,
    KeyByKey,
    /// Two primaries join, get slots, and give them away again.
    Joining,
}

impl Work {
    pub(super) const MOVES: &[Work] = &[Work::WholeSlots, Work::KeyByKey, Work::Joining];
    pub(super) const ANY: &[Work] =
        &[Work::None, Work::Switching, Work::WholeSlots, Work::KeyByKey, Work::Joining];
}

/// The value of `target-sync-replicas`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Target {
    Off,
    Explicit,
    Auto,
}

/// A run, and the choices that its seed has made.
pub(super) struct Run {
    setup: Setup,
    append_fsync: Option<AppendFsync>,
    target: Target,
    work: Work,
    nemesis: Nemesis,
    /// The slots that are moving key by key.
    moving: Vec<Move>,
    /// The mode is wanted, and the oracle expects the promise.
    is_on: bool,
    is_promised: bool,
    shares_settings: bool,
}

fn random_config(rng: &mut Rng, allow_replica_migration: bool) -> ClusterConfig {
    ClusterConfig {
        fast_failover: rng.below(4) > 0,
        require_full_coverage: rng.below(4) == 0,
        allow_replica_migration,
        voters: if rng.below(6) == 0 { WantedVoters::Primaries } else { WantedVoters::Auto },
        settings_key: (rng.below(2) == 0).then(settings_key),
        ..config()
    }
}

fn random_options(
    rng: &mut Rng,
    append_fsync: Option<AppendFsync>,
    work: Work,
    target: Target,
) -> DataOptions {
    // Large values get beyond a backlog that keeps nothing, so replicas need full resyncs.
    let (backlog, value_bytes) = pick(rng, &[(1 << 20, 10), (1 << 20, 10), (0, 5000)]);
    let (most_in_sync, least_in_sync) = pick(rng, &[(32, 0), (32, 0), (1, 0), (32, 1)]);
    DataOptions {
        backlog,
        value_bytes,
        is_durable: target != Target::Off,
        is_automatic: target == Target::Auto,
        most_in_sync: if target == Target::Auto { 32 } else { most_in_sync },
        least_in_sync: if work == Work::Joining { 0 } else { least_in_sync },
        ..options(append_fsync)
    }
}

/// A seed that is replayed alone prints its log.
fn print_if_alone(sim: &mut Simulation, setup: Setup, work: Work, options: DataOptions) {
    if number("TESSERA_SIM_SEED").is_some() {
        println!("{setup:?}, {work:?}, {options:?}");
        hosts(sim).for_each(|host| println!("host {host} is {:?}", sim.id(host)));
        sim.prints_log = true;
    }
}

impl Run {
    pub(super) fn begin(
        seed: u64,
        workload: Workload,
        works: &[Work],
        target: Target,
    ) -> (Run, Simulation) {
        let (rng, is_durable) = (&mut Rng::new(!seed), target != Target::Off);
        let (shards, replicas) =
            pick(rng, &[(3, 1), (3, 1), (3, 1), (3, 2), (3, 2), (4, 1), (2, 1)]);
        let setup = Setup { shards, replicas };
        let append_fsync = pick(rng, &[Some(Always), Some(Always), Some(Everysec), Some(No), None]);
        let work = pick(rng, works);
        let options = DataOptions { workload, ..random_options(rng, append_fsync, work, target) };
        let options = with_spilling(seed, options);
        let allow_replica_migration = rng.below(4) < if replicas > 1 { 3 } else { 1 };
        let config = random_config(rng, allow_replica_migration);
        let shares_settings = config.settings_key.is_some();
        let mut sim = setup.resumed_with_data(seed, config, options);
        spread(&mut sim, setup, rng.below(2) == 0);
        if target == Target::Auto && rng.below(2) == 0 {
            sim.move_away(setup.nodes() - 1, 30);
        }
        print_if_alone(&mut sim, setup, work, options);
        hosts(&sim).for_each(|host| sim.set_drift(host, rng.below(50)));
        match is_durable {
            true if rng.below(4) == 0 => await_that(&mut sim, "the promise holds", is_promised),
            true => await_that(&mut sim, "the cluster is whole", is_whole),
            false => sim.run_for(4000),
        }
        sim.expect_durable(true);
        for _ in 0..if work == Work::Joining { 2 } else { 0 } {
            let host = sim.add_host();
            sim.meet(host, 0);
        }
        if rng.below(30) == 0 {
            Nemesis::arm_loss_of_target(&mut sim);
        }
        sim.stalls_batches = rng.below(3) > 0;
        // A move needs some calm to reach its handover, where it triggers further faults.
        let calm = if Work::MOVES.contains(&work) { pick(rng, &[1, 3]) } else { 1 };
        let every = calm * pick(rng, &[150, 250, 500]);
        let mut nemesis = Nemesis::new(
            rng,
            every,
            append_fsync == Some(Always),
            allow_replica_migration && replicas > 1,
        );
        // Runs without durable writes are the controls, whose faults should lose writes often.
        nemesis.causes_sickness = is_durable;
        let run = Run {
            setup,
            append_fsync,
            target,
            work,
            nemesis,
            moving: Vec::new(),
            is_on: true,
            is_promised: true,
            shares_settings,
        };
        (run, sim)
    }

    /// Runs with faults, while the operator works.
    pub(super) fn suffer(&mut self, sim: &mut Simulation) {
        while self.nemesis.passed < DURATION {
            (0..sim.rng.below(400)).for_each(|_| self.nemesis.pass(sim));
            if sim.rng.below(2) == 0 {
                self.nemesis.arm(sim);
            }
            if self.shares_settings {
                change_settings(sim);
            }
            self.operate(sim);
        }
        self.nemesis.prolong(sim);
        sim.disarm();
        sim.heal();
        if !self.is_on {
            hosts(sim).for_each(|host| sim.set_durable(host, true));
        }
        // A fault may have swallowed the first MEET.
        for host in self.setup.nodes()..sim.host_count() {
            await_that(sim, "the new node takes commands", |sim| !sim.is_busy(host));
            sim.meet(host, 0);
        }
    }

    fn operate(&mut self, sim: &mut Simulation) {
        let count = pick(&mut sim.rng, &[1, 1, 2, MOST_MOVES]);
        match self.work {
            Work::None => {}
            Work::Switching => self.switch(sim),
            Work::Joining if sim.rng.below(4) == 0 => {
                let host = self.setup.nodes() + sim.rng.below(2) as usize;
                let target = hosts(sim).find(|&other| other != host && sim.takes_writes(other));
                drain(sim, host, target.unwrap_or(0));
            }
            Work::WholeSlots | Work::Joining => {
                for _ in 0..count {
                    move_some(sim);
                }
            }
            Work::KeyByKey => self.move_key_by_key(sim, count),
        }
    }

    /// Begins moves until so many are under way, and works on all of them.
    fn move_key_by_key(&mut self, sim: &mut Simulation, count: usize) {
        let slots = sim.slots_in_use();
        for _ in self.moving.len()..count {
            let slot = pick(&mut sim.rng, &slots);
            if self.moving.iter().all(|it| it.slot != slot) {
                self.moving.extend(Move::of(sim, slot, self.setup));
            }
        }
        // A move that is stuck must not always come first.
        self.moving.reverse();
        attempt_together(&mut self.moving, sim, self.setup, &mut |sim| self.nemesis.pass(sim));
    }

    /// Turns the mode off or on, node by node. The promise counts once all nodes say that it holds.
    fn switch(&mut self, sim: &mut Simulation) {
        if self.is_on && !self.is_promised && is_promised(sim) {
            self.is_promised = true;
            sim.expect_durable(true);
        } else if sim.rng.below(if self.is_on { 12 } else { 3 }) == 0 {
            (self.is_on, self.is_promised) = (!self.is_on, false);
            sim.expect_durable(false);
            for host in hosts(sim) {
                sim.set_durable(host, self.is_on);
                (0..sim.rng.below(50)).for_each(|_| self.nemesis.pass(sim));
            }
        }
    }

    /// A primary that waits, although the faults may have destroyed every copy that it waits for.
    /// Under `auto` there is none, since no shard may need an operator.
    pub(super) fn lost_shard(&self, sim: &Simulation) -> Option<HostId> {
        if self.target == Target::Auto {
            return None;
        }
        let is_lost = |host: HostId| {
            sim.has_restarted_empty(host)
                || sim.has_changed_shard(host)
                || self.append_fsync != Some(Always) && sim.has_crashed(host)
        };
        hosts(sim).find(|&host| {
            let Some(status) = sim.cluster(host).map(|it| it.sync_status()) else { return false };
            let mut members =
                hosts(sim).filter(|&it| sim.id(it).is_some_and(|id| status.set.contains(&id)));
            let is_out = |it| {
                matches!(super::state(sim, it), Some(SyncState::Waiting | SyncState::OutOfSync))
            };
            let has_left = |it| sim.shard_id(it) != sim.shard_id(host);
            status.state == SyncState::Waiting
                && members.all(|it| has_left(it) || is_lost(it) && is_out(it))
        })
    }

    /// The slots whose keys a lost shard may have had: its own, those that it has released but a
    /// decline may return, and those that it was importing.
    fn lost_slots(&self, sim: &Simulation, host: HostId) -> SlotSet {
        let mut slots = slots_of_shard(sim, host);
        if let Some(view) = sim.cluster(host).and_then(|node| node.routing_view()) {
            slots = slots.combined(&view.undecided, |own, undecided| own | undecided);
        }
        for &Move { slot, shards: [_, target] } in &self.moving {
            if self.setup.members(sim, target).contains(&host) {
                slots.insert(slot);
            }
        }
        slots
    }

    /// Completes the moves that go key by key.
    pub(super) fn finish_moves(&self, sim: &mut Simulation) {
        for moving in &self.moving {
            moving.must_finish(sim, self.setup);
        }
    }

    /// Ends the run. False if an operator had to accept the loss of a shard.
    pub(super) fn end(&self, sim: &mut Simulation) -> bool {
        let mut is_kept = true;
        for _ in 0..sim.host_count() {
            let is_open = |sim: &Simulation| !is_whole(sim) && self.lost_shard(sim).is_none();
            sim.run_while_looking_every(100, WHOLE_WITHIN, is_open);
            if self.lost_shard(sim).is_none() {
                break;
            }
            // A shard that serves again by itself has lost writes, and the oracle sees that.
            sim.run_for(2500);
            let Some(host) = self.lost_shard(sim) else { continue };
            sim.run_while(1000, |sim| sim.is_busy(host));
            sim.allow_loss(&self.lost_slots(sim, host));
            if sim.command(host, "FAILOVER TAKEOVER").is_none() {
                fail(sim, "the primary that waits takes no command");
            }
            is_kept = false;
        }
        self.finish_moves(sim);
        must_end_well(sim);
        await_that(sim, "the voters are settled", are_settled);
        if self.shares_settings {
            must_share_settings(sim, hosts(sim));
        }
        is_kept
    }
}

/// A run under random faults. Returns the simulation at its end, and whether no shard was lost.
pub(super) fn suffer(seed: u64, works: &[Work]) -> (Simulation, bool) {
    let (mut run, mut sim) = Run::begin(seed, Workload::Strict, works, Target::Explicit);
    run.suffer(&mut sim);
    let is_kept = run.end(&mut sim);
    (sim, is_kept)
}

/// The same under `auto`, and for one seed in three with transactions across shards. A primary
/// that joins has no replica, and so would promise nothing.
pub(super) fn suffer_with_auto(seed: u64) -> (Simulation, bool) {
    let works = [Work::None, Work::Switching, Work::WholeSlots, Work::KeyByKey];
    if seed.is_multiple_of(3) {
        return super::transactions::suffer_with(seed, &works, Target::Auto);
    }
    let (mut run, mut sim) = Run::begin(seed, Workload::Strict, &works, Target::Auto);
    run.suffer(&mut sim);
    run.end(&mut sim);
    let is_kept = sim.salvages() == 0;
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
fn no_acknowledged_write_is_lost_under_faults() {
    run_seeds(&seeds(FEW));
}

#[test]
fn auto_loses_no_acknowledged_write_that_a_member_has_kept() {
    seeds(FEW).into_iter().for_each(|seed| drop(suffer_with_auto(seed)));
}

#[test]
fn a_primary_that_is_killed_while_its_promise_changes_reports_no_loss() {
    for seed in [3_000_015, 3_000_021, 3_100_311] {
        assert_eq!(suffer_with_auto(seed).0.salvages(), 0, "seed {seed}");
    }
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    let tally = run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
    tally.must_have_reached_every_path();
    tally.must_have_spilled();
}

#[test]
fn with_the_mode_off_the_oracle_finds_losses() {
    let loses = |seed: &u64| {
        let (mut run, mut sim) = Run::begin(*seed, Workload::Strict, &[Work::None], Target::Off);
        run.suffer(&mut sim);
        assert_eq!(sim.read_all_keys(WHOLE_WITHIN), [""; 0], "seed {seed}");
        let verdict = sim.verdict();
        assert!(verdict.iter().all(|it| it.rule == Rule::Durable), "seed {seed}: {verdict:?}");
        !verdict.is_empty()
    };
    let lossy = (0..10).filter(loses).count();
    println!("{lossy} of 10 seeds have lost writes");
    assert!(lossy >= 2);
}
