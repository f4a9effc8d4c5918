//! Durable writes under random faults. A failure prints its seed; `TESSERA_SIM_SEED=n` runs that
//! one alone, and `TESSERA_SIM_SEEDS=n` runs so many.

use super::operator::{Move, drain};
use super::{WHOLE_WITHIN, await_that, config, fail, hosts, is_promised, is_whole};
use super::{must_be_safe, must_end_well, options};
use crate::night::{FEW, are_few, number, seeds};
use crate::whole_slots::move_some;
use tessera_cluster::{ClusterConfig, SyncState};
use tessera_config::table::persistence::AppendFsync::{self, Always, Everysec, No};
use tessera_sim::{DataOptions, HostId, Rng, Rule, Setup, Simulation, Workload};

const DEFAULT_SEEDS: u64 = 200;
/// How long the faults of a run go on, in milliseconds.
const DURATION: u64 = 5000;

/// The operator's work during a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Work {
    None,
    /// Durable writes are turned off and on.
    Switching,
    WholeSlots,
    KeyByKey,
    /// Two primaries join, get slots, and give them away again.
    Joining,
}

/// A run, and the choices that its seed has made.
pub(super) struct Run {
    setup: Setup,
    append_fsync: Option<AppendFsync>,
    work: Work,
    /// The mean time between two faults, in milliseconds.
    every: u64,
    /// The slot that is moving key by key.
    moving: Option<Move>,
    /// The mode is wanted, and the oracle expects the promise.
    is_on: bool,
    is_promised: bool,
}

fn pick<T: Copy>(rng: &mut Rng, among: &[T]) -> T {
    among[rng.below(among.len() as u64) as usize]
}

impl Run {
    pub(super) fn begin(seed: u64, workload: Workload, is_durable: bool) -> (Run, Simulation) {
        let rng = &mut Rng::new(!seed);
        let (shards, replicas) = pick(rng, &[(3, 1), (3, 1), (3, 1), (3, 2), (3, 2), (4, 1)]);
        let setup = Setup { shards, replicas };
        let append_fsync = pick(rng, &[Some(Always), Some(Always), Some(Everysec), Some(No), None]);
        let works = [
            Work::None,
            Work::None,
            Work::Switching,
            Work::WholeSlots,
            Work::KeyByKey,
            Work::Joining,
        ];
        let work = if is_durable { pick(rng, &works) } else { Work::None };
        // Large values get beyond a backlog that keeps nothing, so replicas need full resyncs.
        let (backlog, value_bytes) = pick(rng, &[(1 << 20, 10), (1 << 20, 10), (0, 5000)]);
        let (most_in_sync, least_in_sync) = pick(rng, &[(32, 0), (32, 0), (1, 0), (32, 1)]);
        let least_in_sync = if work == Work::Joining { 0 } else { least_in_sync };
        let options = DataOptions {
            backlog,
            value_bytes,
            is_durable,
            most_in_sync,
            least_in_sync,
            workload,
            ..options(append_fsync)
        };
        let config = ClusterConfig {
            fast_failover: rng.below(4) > 0,
            require_full_coverage: rng.below(4) == 0,
            ..config()
        };
        if number("TESSERA_SIM_SEED").is_some() {
            println!("{setup:?}, {work:?}, {options:?}");
        }
        let mut sim = setup.resumed_with_data(seed, config, options);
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
        let every = pick(rng, &[150, 250, 500]);
        (
            Run { setup, append_fsync, work, every, moving: None, is_on: true, is_promised: true },
            sim,
        )
    }

    /// Lets a millisecond pass, perhaps with a fault.
    fn pass(&mut self, sim: &mut Simulation) {
        sim.run_for(1);
        if sim.rng.below(self.every) > 0 {
            return;
        }
        let host = sim.rng.below(sim.host_count() as u64) as HostId;
        let sibling = (host + self.setup.shards) % self.setup.nodes();
        match sim.rng.below(40) {
            0 => sim.lose_disk(host),
            1 | 2 => {
                sim.shut_down(host);
                sim.start(host);
            }
            3 if self.append_fsync == Some(Always) => {
                hosts(sim).for_each(|host| sim.cut_power(host));
                hosts(sim).for_each(|host| sim.start(host));
            }
            4..=6 => sim.cut(host, sibling),
            7 => sim.refuse(host, sibling),
            8..=10 => drop(sim.command(host, "FAILOVER")),
            11 | 12 => drop(sim.command(host, "FAILOVER FORCE")),
            13..=15 => hosts(sim).for_each(|host| sim.start(host)),
            16 => sim.heal(),
            _ => sim.one_fault(),
        }
    }

    /// Runs with faults, while the operator works.
    pub(super) fn suffer(&mut self, sim: &mut Simulation) {
        let (end, setup, mut moving) = (sim.now + DURATION, self.setup, self.moving.take());
        while sim.now < end {
            (0..sim.rng.below(400)).for_each(|_| self.pass(sim));
            match self.work {
                Work::None => {}
                Work::Switching => self.switch(sim),
                Work::Joining if sim.rng.below(4) == 0 => {
                    let host = setup.nodes() + sim.rng.below(2) as usize;
                    let target = hosts(sim).find(|&other| other != host && sim.takes_writes(other));
                    drain(sim, host, target.unwrap_or(0));
                }
                Work::WholeSlots | Work::Joining => drop(move_some(sim)),
                Work::KeyByKey => {
                    let slots = sim.slots_in_use();
                    let slot = pick(&mut sim.rng, &slots);
                    moving = moving.or_else(|| Move::of(sim, slot, setup));
                    moving
                        .take_if(|it| it.attempt(sim, setup, &mut |sim| self.pass(sim)).is_some());
                }
            }
        }
        sim.heal();
        if !self.is_on {
            hosts(sim).for_each(|host| sim.set_durable(host, true));
        }
        self.moving = moving;
        // A fault may have swallowed the first MEET.
        (setup.nodes()..sim.host_count()).for_each(|host| sim.meet(host, 0));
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
                (0..sim.rng.below(50)).for_each(|_| self.pass(sim));
            }
        }
    }

    /// A primary that waits, although the faults may have destroyed every copy that it waits for.
    pub(super) fn lost_shard(&self, sim: &Simulation) -> Option<HostId> {
        let is_lost = |host: HostId| {
            sim.has_restarted_empty(host)
                || self.append_fsync != Some(Always) && sim.has_crashed(host)
        };
        hosts(sim).find(|&host| {
            let Some(status) = sim.cluster(host).map(|it| it.sync_status()) else { return false };
            let mut members =
                hosts(sim).filter(|&it| sim.id(it).is_some_and(|id| status.set.contains(&id)));
            let is_out = |it| {
                matches!(super::state(sim, it), Some(SyncState::Waiting | SyncState::OutOfSync))
            };
            status.state == SyncState::Waiting && members.all(|it| is_lost(it) && is_out(it))
        })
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
            must_be_safe(sim);
            sim.expect_durable(false);
            if sim.command(host, "FAILOVER TAKEOVER").is_none() {
                fail(sim, "the primary that waits takes no command");
            }
            is_kept = false;
        }
        let mut attempts = (0..WHOLE_WITHIN / 200).map(|_| {
            sim.run_for(200);
            self.moving
                .as_ref()
                .map_or(Some(()), |it| it.attempt(sim, self.setup, &mut |sim| sim.run_for(1)))
        });
        if self.moving.is_some() && !attempts.any(|outcome| outcome.is_some()) {
            fail(sim, "the move of a slot cannot be ended");
        }
        must_end_well(sim);
        is_kept
    }
}

fn run_seeds(seeds: &[u64]) {
    let (mut runs, mut kept, mut acknowledged, mut promotions, mut moved) = (0, 0, 0, 0, 0);
    for &seed in seeds {
        let (mut run, mut sim) = Run::begin(seed, Workload::Strict, true);
        run.suffer(&mut sim);
        kept += u64::from(run.end(&mut sim));
        let counts = sim.counts();
        (runs, acknowledged) = (runs + 1, acknowledged + counts.acknowledged);
        (promotions, moved) = (promotions + counts.promotions, moved + counts.claimed);
    }
    println!(
        "{runs} seeds, {kept} with a copy of every shard left: {acknowledged} operations, \
         {promotions} promotions, {moved} moves"
    );
    let has_tested = 2 * kept > runs && promotions > 0 && moved > 0;
    assert!(has_tested || are_few(seeds));
}

#[test]
fn no_acknowledged_write_is_lost_under_faults() {
    run_seeds(&seeds(FEW));
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
}

#[test]
fn with_the_mode_off_the_oracle_finds_losses() {
    let loses = |seed: &u64| {
        let (mut run, mut sim) = Run::begin(*seed, Workload::Strict, false);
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
