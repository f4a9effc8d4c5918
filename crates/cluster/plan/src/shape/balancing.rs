//! Moves slots away from a shard that nears its memory limit, or has much more load than others.
//!
//! A wide threshold must hold for a while, and the moves then aim at a narrow one. Moves for load
//! never fill a shard to the threshold for memory, so the two kinds do not undo each other.

use super::{Decision, Obstacle, Planner, Shard, SlotMoves, StepReason, Steps};
use crate::balance::{Move, Side, weigh};
use crate::shares::CALM_FILL;
use crate::{Memory, SlotUsage, shares};

/// A shard nears its limit from this part of it on...
const NEAR_LIMIT: f64 = 0.7;
/// ...if it has used up this part of the average free memory, and is this far above the average.
const PART_OF_FREE: f64 = 0.25;
const LEAST_LEAD: f64 = 0.03;
/// Moves must free at least this part of a shard's limit.
const LEAST_FREED: f64 = 0.02;

/// A shard is overloaded from this many times the average load on, and from this load on.
const OVERLOAD: f64 = 1.5;
const LEAST_LOAD: u64 = 500;
/// The counterpart of [`CALM_FILL`], in times the average load.
const CALM_LOAD: f64 = 1.25;
/// Moves must take at least this part of a shard's load.
const LEAST_RELIEF: f64 = 0.15;
/// A slot with this part of its shard's load is the problem itself, wherever it is.
const HOT_SLOT: f64 = 2.0 / 3.0;

/// A shard may stay this far above the best level, as a factor.
const TOLERANCE: f64 = 1.06;

/// How long a threshold must hold, in milliseconds.
const MEMORY_HOLDS_FOR: u64 = 2000;
const LOAD_HOLDS_FOR: u64 = 30_000;
/// The time for load doubles after each round of moves, so many times at most...
const MOST_DOUBLINGS: u32 = 6;
/// ...until none has been needed for this many milliseconds.
const FORGOTTEN_AFTER: u64 = 3_600_000;
/// The pause after a look that has found no useful move, in milliseconds.
const LOOK_AGAIN_AFTER: u64 = 5000;

/// The resource of which a shard uses too much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    /// It nears its limit, and others have room.
    Memory,
    /// It has much more load than the average.
    Load,
}

/// The totals of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardUse {
    /// The memory of its primary, with the lowest limit of any of its nodes.
    pub memory: Memory,
    /// The load of its slots.
    pub load: u64,
}

/// The shards that are beyond the threshold for a resource, by index.
pub fn pressures(shards: &[ShardUse], pressure: Pressure) -> Vec<usize> {
    let threshold = memory_threshold(shards);
    let average = shards.iter().map(|it| it.load as f64).sum::<f64>() / shards.len() as f64;
    let is_beyond = |shard: &ShardUse| match pressure {
        Pressure::Memory => shard.memory.fill() >= threshold,
        Pressure::Load => shard.load >= LEAST_LOAD && shard.load as f64 >= OVERLOAD * average,
    };
    (0..shards.len()).filter(|&at| is_beyond(&shards[at])).collect()
}

/// The part of its limit from which on a shard is relieved. Full caches never reach it.
fn memory_threshold(shards: &[ShardUse]) -> f64 {
    if shards.iter().all(|shard| shard.memory.is_full_cache() || shard.memory.limit == 0) {
        return f64::INFINITY;
    }
    let used: f64 = shards.iter().map(|shard| shard.memory.used as f64).sum();
    let average = used / shards.iter().map(|shard| shard.memory.limit as f64).sum::<f64>();
    NEAR_LIMIT.max(average + LEAST_LEAD.max((1.0 - average) * PART_OF_FREE))
}

/// How long a threshold has been exceeded.
#[derive(Clone, Copy, Debug, Default)]
struct Watch {
    since: Option<u64>,
    look_at: u64,
}

/// The planner's memory of both thresholds.
#[derive(Clone, Debug, Default)]
pub(super) struct Watches {
    each: [Watch; 2],
    /// The recent rounds of moves for load, and the time of the last one.
    load_rounds: u32,
    load_round_at: u64,
}

impl Watches {
    /// Slots have moved, so earlier figures say nothing.
    pub(super) fn restart(&mut self) {
        self.each = Default::default();
    }

    /// A resource for which moves are due, and since when they have been.
    fn due(&self, now: u64) -> Option<(Pressure, u64)> {
        let load_holds_for = LOAD_HOLDS_FOR << self.load_rounds.min(MOST_DOUBLINGS);
        let holds = [(Pressure::Memory, MEMORY_HOLDS_FOR), (Pressure::Load, load_holds_for)];
        holds.into_iter().find_map(|(pressure, hold)| {
            let watch = self.each[pressure as usize];
            let since = watch.since?;
            (now >= watch.look_at.max(since + hold)).then_some((pressure, since + hold))
        })
    }
}

impl Planner<'_> {
    fn totals(&self) -> Vec<ShardUse> {
        let total = |shard: &Shard| ShardUse {
            memory: self.smallest_memory(shard),
            load: self.conditions[shard.primary].load,
        };
        self.serving.iter().map(total).collect()
    }

    pub(super) fn watch_pressures(&self, moves: &mut SlotMoves) {
        let totals = if self.wanted.balances { self.totals() } else { Vec::new() };
        let watches = &mut moves.watches;
        for pressure in [Pressure::Memory, Pressure::Load] {
            let watch = &mut watches.each[pressure as usize];
            if pressures(&totals, pressure).is_empty() {
                *watch = Watch::default();
            } else {
                watch.since.get_or_insert(moves.now);
            }
        }
        if moves.now >= watches.load_round_at + FORGOTTEN_AFTER {
            watches.load_rounds = 0;
        }
    }

    pub(super) fn may_balance(&self) -> bool {
        self.wanted.balances
            && self.wanted.resizing_to.is_none()
            && self.live().all(|node| !self.conditions[node].is_backing_up)
    }

    /// A shard that runs out of memory cannot wait for an absent replica.
    pub(super) fn may_give(&self, shard: &Shard, pressure: Pressure) -> bool {
        match pressure {
            Pressure::Memory => self.syncing(shard).is_none(),
            Pressure::Load => self.is_settled(shard),
        }
    }

    pub(super) fn may_take(&self, shard: &Shard) -> bool {
        self.is_settled(shard) && self.can_serve(shard.primary)
    }

    pub(super) fn balance(&self, decision: &mut Decision, moves: &mut SlotMoves) -> Steps {
        // A resize that is measuring or waiting has the schedule.
        if matches!(moves.purpose(), Some(StepReason::Resize(_))) || moves.wanted_age(0).is_some() {
            return None;
        }
        if !self.may_balance() {
            let is_due = moves.watches.due(moves.now).is_some();
            let source = self.live().find(|&node| is_due && self.conditions[node].is_backing_up);
            decision.obstacles.extend(source.map(|node| Obstacle::Backup(self.place(node))));
            moves.discard();
            return None;
        }
        let shards: Vec<&Shard> = self.serving.iter().collect();
        let purpose = match moves.purpose() {
            Some(purpose) => purpose,
            None => self.plan_relief(&shards, moves)?,
        };
        let is_valid = self.is_scheduled(purpose, &shards, moves);
        let actions = self.next_moves(&shards, moves).actions;
        if is_valid && !actions.is_empty() && !moves.is_stalled() {
            return Some((purpose, actions));
        }
        moves.discard();
        moves.watches.restart();
        None
    }

    /// Schedules the moves that are due, if any would help.
    fn plan_relief(&self, shards: &[&Shard], moves: &mut SlotMoves) -> Option<StepReason> {
        let (pressure, since) = moves.watches.due(moves.now)?;
        moves.measured_after = Some(since);
        let usage = self.measured(moves)?;
        moves.measured_after = None;
        let totals = self.totals();
        let side = |shard: &&Shard| {
            let (gives, takes) = (self.may_give(shard, pressure), self.may_take(shard));
            Side { gives, takes, ..Side::new(self.members[shard.primary].slots.clone(), 1.0) }
        };
        let sides = shards.iter().map(side).collect();
        let chosen = match pressure {
            Pressure::Memory => relieve_memory(sides, &totals, &usage),
            Pressure::Load => relieve_load(sides, &totals, &usage),
        };
        let watches = &mut moves.watches;
        if chosen.is_empty() {
            watches.each[pressure as usize].look_at = moves.now + LOOK_AGAIN_AFTER;
            return None;
        }
        if pressure == Pressure::Load {
            watches.load_rounds += 1;
            watches.load_round_at = moves.now;
        }
        let purpose = StepReason::Balance(pressure);
        self.schedule(purpose, shards, chosen, usage.iter().map(|it| it.bytes).collect(), moves);
        Some(purpose)
    }
}

fn relieve_memory(mut sides: Vec<Side>, totals: &[ShardUse], usage: &[SlotUsage]) -> Vec<Move> {
    let memories: Vec<Memory> = totals.iter().map(|total| total.memory).collect();
    for (side, capacity) in sides.iter_mut().zip(shares::capacities(&memories)) {
        side.part = capacity;
    }
    let bytes: Vec<u64> = usage.iter().map(|usage| usage.bytes).collect();
    let weights = shares::weights_by_bytes(&bytes);
    let ceiling = |level: f64, highest: f64| {
        let narrow = (level * TOLERANCE).min(level + (1.0 - level).max(0.01) * PART_OF_FREE / 3.0);
        narrow.max(CALM_FILL.min(highest * TOLERANCE))
    };
    let moves = shares::relieve(&sides, &weights, &[], ceiling);
    let limit = |at: usize| memories[at].limit.max(1) as f64;
    let before: Vec<f64> = memories.iter().map(|memory| memory.fill()).collect();
    let after = levels_after(&before, &moves, &weights, limit);
    let is_relieved = |at: usize| helps(&before, &after, at, LEAST_FREED);
    if pressures(totals, Pressure::Memory).into_iter().any(is_relieved) {
        moves
    } else {
        Vec::new()
    }
}

fn relieve_load(mut sides: Vec<Side>, totals: &[ShardUse], usage: &[SlotUsage]) -> Vec<Move> {
    let threshold = memory_threshold(totals);
    let highest_fill = threshold.min(1.0) - LEAST_FREED;
    for (side, ShardUse { memory, .. }) in sides.iter_mut().zip(totals) {
        side.room = match memory.limit as f64 {
            0.0 => u64::MAX,
            // All are full caches, which make room by evicting.
            limit if threshold.is_infinite() => (limit / 2.0) as u64,
            limit => ((limit * highest_fill) as u64).saturating_sub(memory.used),
        };
    }
    let bytes: Vec<u64> = usage.iter().map(|usage| usage.bytes).collect();
    let all: f64 = usage.iter().map(|usage| usage.load as f64).sum();
    // Idle slots weigh a little, so that they move with their neighbors.
    let idle = (all / usage.len() as f64 / 100.0).max(f64::MIN_POSITIVE);
    let weights: Vec<f64> = usage.iter().map(|usage| usage.load as f64 + idle).collect();
    let calm = CALM_LOAD * all / sides.len() as f64;
    let ceiling = |level: f64, highest: f64| (level * TOLERANCE).max(calm.min(highest * TOLERANCE));
    let moves = shares::relieve(&sides, &weights, &bytes, ceiling);
    let before: Vec<f64> = sides.iter().map(|side| weigh(&side.slots, &weights)).collect();
    let after = levels_after(&before, &moves, &weights, |_| 1.0);
    let is_relieved = |at: usize| {
        let hottest = sides[at].slots.iter().map(|slot| weights[slot.index()]).fold(0.0, f64::max);
        hottest < HOT_SLOT * before[at] && helps(&before, &after, at, LEAST_RELIEF * before[at])
    };
    if pressures(totals, Pressure::Load).into_iter().any(is_relieved) { moves } else { Vec::new() }
}

fn levels_after(
    before: &[f64],
    moves: &[Move],
    weights: &[f64],
    capacity: impl Fn(usize) -> f64,
) -> Vec<f64> {
    let mut levels = before.to_vec();
    for one in moves {
        let weight = weigh(&one.slots, weights);
        levels[one.from] -= weight / capacity(one.from);
        levels[one.to] += weight / capacity(one.to);
    }
    levels
}

/// Whether a shard ends lower by `gain`, and so does the highest of those that rise.
fn helps(before: &[f64], after: &[f64], shard: usize, gain: f64) -> bool {
    let is_lower = |at: usize| after[at] <= before[shard] - gain;
    is_lower(shard) && (0..before.len()).all(|at| after[at] <= before[at] || is_lower(at))
}
