//! Carries out a division of the slots, a few moves at a time.
//!
//! The moves are chosen once, from figures that the primaries measure for it. Figures that change
//! meanwhile, as those of a cache do, therefore cannot keep the slots moving.

use super::balancing::Watches;
use super::{Action, Obstacle, Planner, Shard, StepReason, Steps};
use crate::balance::Move;
use crate::{Memory, SlotUsage};
use std::collections::BTreeMap;
use tessera_slot::{NodeId, SLOT_COUNT, Slot, SlotSet};

/// The figures of a primary are awaited for this many milliseconds, and then estimated.
const MEASURED_WITHIN: u64 = 60_000;
/// The moves are chosen again after this many milliseconds in which none has run.
const STALLED_AFTER: u64 = 5000;
/// A cache takes at most this fraction of its limit in one move, since it cannot evict keys that
/// are still arriving.
const CACHE_PART: u64 = 4;

/// A primary's figures for its slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Usage {
    /// Its release does not measure them, so its slots count as equal.
    #[default]
    Unknown,
    /// It has not sent them yet.
    Pending,
    /// The slots that have keys or load.
    Known(Vec<(Slot, SlotUsage)>),
}

/// The planner's memory of the slots that are to move. A new leader starts without it.
#[derive(Clone, Debug, Default)]
pub struct SlotMoves {
    pub(super) now: u64,
    schedule: Option<Schedule>,
    /// Bytes that were measured before this time are too old for the next schedule.
    pub(super) measured_after: Option<u64>,
    /// Since when figures have been awaited, and whether the last round has awaited them.
    asked_at: Option<u64>,
    is_asking: bool,
    pub(super) watches: Watches,
}

#[derive(Clone, Debug)]
struct Schedule {
    purpose: StepReason,
    /// The shards, to which the moves refer by index.
    shards: Vec<NodeId>,
    /// Whether each of them keeps some slots.
    stays: Vec<bool>,
    /// Finished moves stay, since a target that fails may give the slots back.
    moves: Vec<Move>,
    /// The number of their slots that the sources had at the last look.
    left: usize,
    bytes: Vec<u64>,
    progress_at: u64,
}

/// The moves of a schedule that can start now, and the reasons why others cannot.
#[derive(Default)]
pub(super) struct Round {
    pub(super) actions: Vec<Action>,
    /// Some moves wait for a shard that is busy or incomplete.
    pub(super) is_waiting: bool,
    /// A target cannot serve its slots now.
    pub(super) hindered: Option<Obstacle>,
    /// A target lacks memory for its next move, or for all of them.
    pub(super) no_room: Option<Obstacle>,
    /// A target would lack memory at the end.
    pub(super) overflows: bool,
}

impl SlotMoves {
    /// The greatest age in milliseconds of the bytes that the primaries are to send with their
    /// load. `None`: the planner needs no figures.
    pub fn wanted_age(&self, now: u64) -> Option<u64> {
        self.measured_after.filter(|_| self.is_asking).map(|at| now.saturating_sub(at))
    }

    /// Forgets the moves, since the slots may have changed hands in another way.
    pub fn discard(&mut self) {
        self.schedule = None;
        self.measured_after = None;
    }

    pub(super) fn begin_round(&mut self, now: u64) {
        self.now = now;
        if !std::mem::take(&mut self.is_asking) {
            self.asked_at = None;
            self.measured_after.take_if(|_| self.schedule.is_none());
        }
    }

    pub(super) fn purpose(&self) -> Option<StepReason> {
        self.schedule.as_ref().map(|schedule| schedule.purpose)
    }

    pub(super) fn note_progress(&mut self) {
        self.schedule.iter_mut().for_each(|schedule| schedule.progress_at = self.now);
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.schedule.as_ref().is_some_and(|it| self.now >= it.progress_at + STALLED_AFTER)
    }

    pub(super) fn end_resize(&mut self) {
        if let Some(StepReason::Resize(_)) = self.purpose() {
            self.discard();
            self.watches.restart();
        }
    }
}

impl Planner<'_> {
    /// The figures of all slots; `None` while some are awaited.
    pub(super) fn measured(&self, moves: &mut SlotMoves) -> Option<Vec<SlotUsage>> {
        moves.measured_after.get_or_insert(moves.now);
        let asked_at = *moves.asked_at.get_or_insert(moves.now);
        let is_pending = |shard: &Shard| self.conditions[shard.primary].usage == Usage::Pending;
        if self.serving.iter().any(is_pending) && moves.now < asked_at + MEASURED_WITHIN {
            moves.is_asking = true;
            return None;
        }
        let mut all = vec![SlotUsage::default(); SLOT_COUNT];
        for shard in &self.serving {
            let slots = &self.members[shard.primary].slots;
            let condition = &self.conditions[shard.primary];
            if let Usage::Known(known) = &condition.usage {
                for (slot, usage) in known.iter().filter(|it| slots.contains(it.0)) {
                    all[slot.index()] = *usage;
                }
                continue;
            }
            let count = slots.len() as u64;
            let bytes = condition.memory.data / count;
            let load = condition.load / count;
            slots.iter().for_each(|slot| all[slot.index()] = SlotUsage { bytes, load });
        }
        Some(all)
    }

    pub(super) fn schedule(
        &self,
        purpose: StepReason,
        shards: &[&Shard],
        chosen: Vec<Move>,
        bytes: Vec<u64>,
        moves: &mut SlotMoves,
    ) {
        let mut counts: Vec<usize> = shards.iter().map(|shard| self.slot_count(shard)).collect();
        for one in &chosen {
            counts[one.from] -= one.slots.len();
            counts[one.to] += one.slots.len();
        }
        moves.schedule = Some(Schedule {
            purpose,
            shards: shards.iter().map(|shard| self.conditions[shard.primary].shard).collect(),
            stays: counts.into_iter().map(|count| count > 0).collect(),
            left: chosen.iter().map(|one| one.slots.len()).sum(),
            moves: chosen,
            bytes,
            progress_at: moves.now,
        });
    }

    /// Whether the schedule has this purpose, and is for these shards.
    pub(super) fn is_scheduled(
        &self,
        purpose: StepReason,
        shards: &[&Shard],
        moves: &SlotMoves,
    ) -> bool {
        let Some(schedule) = moves.schedule.as_ref().filter(|it| it.purpose == purpose) else {
            return false;
        };
        let found = self.resolve(schedule, shards);
        found.iter().flatten().count() == shards.len()
            && found.iter().zip(&schedule.stays).all(|(shard, stays)| shard.is_some() || !stays)
    }

    /// For each shard of a schedule, its match among `shards`.
    fn resolve<'s>(&self, schedule: &Schedule, shards: &[&'s Shard]) -> Vec<Option<&'s Shard>> {
        let named = shards.iter().map(|&shard| (self.conditions[shard.primary].shard, shard));
        let by_id: BTreeMap<NodeId, &Shard> = named.collect();
        schedule.shards.iter().map(|id| by_id.get(id).copied()).collect()
    }

    /// Starts further moves while others run.
    pub(super) fn continue_moves(&self, moves: &mut SlotMoves) -> Steps {
        let purpose = moves.purpose()?;
        let is_wanted = match purpose {
            StepReason::Resize(count) => {
                self.wanted.resizing_to == Some(count)
                    && self.wanted.shards.is_none_or(|it| it == count)
            }
            _ => self.may_balance(),
        };
        let shards: Vec<&Shard> = self.serving.iter().chain(&self.slotless).collect();
        let round = self.next_moves(&shards, moves);
        (is_wanted && !round.overflows && !round.actions.is_empty())
            .then_some((purpose, round.actions))
    }

    /// The next moves of the schedule. Each shard takes part in one at most.
    pub(super) fn next_moves(&self, shards: &[&Shard], moves: &mut SlotMoves) -> Round {
        let mut round = Round::default();
        let Some(schedule) = &mut moves.schedule else { return round };
        let found = self.resolve(schedule, shards);
        let remaining = Vec::from_iter(schedule.moves.iter().filter_map(|one| {
            let held = &self.members[found[one.from]?.primary].slots;
            let slots = one.slots.combined(held, |planned, held| planned & held);
            (!slots.is_empty()).then(|| Move { slots: Box::new(slots), ..*one })
        }));
        let left = remaining.iter().map(|one| one.slots.len()).sum();
        if std::mem::replace(&mut schedule.left, left) != left {
            schedule.progress_at = moves.now;
        }
        let mut is_taken: Vec<bool> =
            found.iter().map(|shard| shard.is_none_or(|it| !self.is_quiet(it))).collect();
        let mut growth = vec![0_i128; found.len()];
        for one in &remaining {
            let bytes: i128 =
                one.slots.iter().map(|it| i128::from(schedule.bytes[it.index()])).sum();
            growth[one.from] -= bytes;
            growth[one.to] += bytes;
        }
        for one in &remaining {
            let Some((source, target)) = found[one.from].zip(found[one.to]) else { continue };
            let memory = self.conditions[source.primary].memory;
            let (room, node) = self.least_of(target, |it| it.room_to_relieve(memory));
            let evicts = target.nodes.iter().all(|&it| self.conditions[it].memory.evicts);
            let bytes = u64::try_from(growth[one.to]).unwrap_or(0);
            if bytes > room && !evicts && !round.overflows {
                round.overflows = true;
                round.no_room = Some(Obstacle::NoRoom { node: self.place(node), bytes });
            }
            let is_ready = match schedule.purpose {
                StepReason::Balance(why) => self.may_give(source, why) && self.is_settled(target),
                _ => {
                    self.is_whole(target)
                        || self.is_settled(target) && self.homes[target.primary].is_some()
                }
            };
            round.hindered = round.hindered.or_else(|| self.hindered(target.primary));
            if !is_ready
                || !self.can_serve(target.primary)
                || is_taken[one.from]
                || is_taken[one.to]
            {
                round.is_waiting = true;
                continue;
            }
            match self.fitting(schedule, one, source, target) {
                Ok(action) => {
                    round.actions.push(action);
                    is_taken[one.from] = true;
                    is_taken[one.to] = true;
                }
                Err(obstacle) => round.no_room = round.no_room.or(obstacle),
            }
        }
        round
    }

    /// The order for those slots of a move that the target can take now.
    fn fitting(
        &self,
        schedule: &Schedule,
        planned: &Move,
        source: &Shard,
        target: &Shard,
    ) -> Result<Action, Option<Obstacle>> {
        let memory = self.conditions[source.primary].memory;
        let size = |slot: Slot| schedule.bytes[slot.index()];
        let (largest, node) = self.least_of(target, |it| it.largest_slot(memory));
        let mut slots: SlotSet = planned.slots.iter().filter(|&it| size(it) <= largest).collect();
        let Some(heaviest) = slots.iter().max_by_key(|&slot| size(slot)) else {
            let bytes = planned.slots.iter().map(size).min().unwrap_or(0);
            return Err(Some(Obstacle::NoRoom { node: self.place(node), bytes }));
        };
        // A shard that is to get other slots must not be left without any meanwhile.
        if schedule.stays[planned.from] && slots == self.members[source.primary].slots {
            slots.remove(heaviest);
        }
        if slots.is_empty() {
            return Err(None);
        }
        let (free, _) = self.least_of(target, |it| it.room_to_relieve(memory));
        let part = self.smallest_memory(target).limit / CACHE_PART;
        let room = free.max(largest.min(part.max(size(heaviest).saturating_mul(2))));
        let total = slots.iter().map(size).fold(0, u64::saturating_add);
        Ok(Action::Move {
            from: source.primary,
            to: target.primary,
            slots: Box::new(slots),
            room,
            may_evict: total > free && self.conditions[target.primary].memory.evicts,
        })
    }

    /// The least figure of any node of a shard, and that node.
    fn least_of(&self, shard: &Shard, figure: impl Fn(Memory) -> u64) -> (u64, usize) {
        let figures = shard.nodes.iter().map(|&node| (figure(self.conditions[node].memory), node));
        figures.min().expect("a shard has a primary")
    }

    /// The memory of a shard's primary, with the lowest limit of any of its nodes.
    pub(super) fn smallest_memory(&self, shard: &Shard) -> Memory {
        let limits = shard.nodes.iter().map(|&node| self.conditions[node].memory.limit);
        let limit = limits.filter(|limit| *limit > 0).min().unwrap_or(0);
        Memory { limit, ..self.conditions[shard.primary].memory }
    }
}
