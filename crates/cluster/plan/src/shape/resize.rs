//! Changes the number of shards. A new cluster grows from none.
//!
//! A new shard gets its replicas first, and then slots. A surplus shard gives its slots away first.

use super::placement::{Admission, Vacancies, Vacancy};
use super::{Action, Condition, Decision, Obstacle, Planner, Shard, SlotMoves, StepReason, Steps};
use crate::balance::{Move, weigh};
use crate::shares::{self, Holder};
use std::cmp::Reverse;

/// A smaller spare joins a new shard if it can take this fraction of an even share.
const SMALLEST_SHARE: u64 = 10;
/// Shards count as equally large from this part of the largest one on.
const SAME_SIZE: f64 = 0.9;
/// A shard without slots waits this many milliseconds for a suspected node before it is dissolved.
const LATE_FOR: u64 = 5000;

impl Planner<'_> {
    pub(super) fn resize(&self, decision: &mut Decision, moves: &mut SlotMoves) -> Steps {
        let count = self.wanted.shards.or(self.wanted.resizing_to).unwrap_or(self.serving.len());
        let purpose =
            if self.wanted.is_formed { StepReason::Resize(count) } else { StepReason::Form };
        let mut spares = self.large_spares(count, decision);
        let new = self.new_shards(count, &mut spares, decision);
        let surplus = self.surplus_nodes(&new, &spares);
        if !surplus.is_empty() {
            return self.dissolve(surplus, decision);
        }
        if !self.wanted.is_formed && new.len() < count {
            return None;
        }
        let primaries = self.tally(new.iter().map(|shard| shard.primary));
        decision.spares.retain(|&spare| !primaries.contains(spare));
        let actions = self.complete(&new, spares, decision);
        if !actions.is_empty() {
            return Some((purpose, actions));
        }
        if let Some(shard) = new.iter().find(|shard| !self.is_whole(shard)) {
            let lacks_spare = || Obstacle::NoSpare(self.place(shard.primary));
            decision.obstacles.push(self.syncing(shard).unwrap_or_else(lacks_spare));
            return None;
        }
        if let Some(obstacle) = new.iter().find_map(|shard| self.hindered(shard.primary)) {
            decision.obstacles.push(obstacle);
            return None;
        }
        if !self.wanted.is_formed {
            let primaries = new.iter().map(|shard| shard.primary).collect();
            return Some((purpose, vec![Action::Serve { primaries }]));
        }
        Some((purpose, self.move_slots(count, &new, decision, moves)?))
    }

    /// Takes these steps, unless a node of a shard without slots is merely late. In a large, busy
    /// cluster some node always is, and new shards would be built again and again.
    pub(super) fn dissolve(&self, actions: Vec<Action>, decision: &mut Decision) -> Steps {
        let is_late = |&node: &usize| {
            let Condition { absence, is_draining, .. } = self.conditions[node];
            // A forgotten node counts as draining, and its absence does not grow.
            let may_return = !absence.is_dead && !is_draining;
            self.members[node].is_down && may_return && absence.duration < LATE_FOR
        };
        let pairs = self.members.iter().enumerate();
        let pairs = pairs.filter_map(|(node, member)| Some([node, member.replica_of?]));
        let slotless = pairs.filter(|&[_, primary]| self.members[primary].slots.is_empty());
        if let Some(node) = slotless.flatten().find(is_late) {
            decision.obstacles.push(Obstacle::Unstable(self.place(node)));
            return None;
        }
        Some((StepReason::Dissolve, actions))
    }

    /// The spares with room for one of `count` shards. Smaller ones count if those are too few.
    fn large_spares(&self, count: usize, decision: &mut Decision) -> Vec<usize> {
        let memories = || self.serving.iter().map(|shard| self.conditions[shard.primary].memory);
        let total = memories().fold(0, |sum: u64, memory| sum.saturating_add(memory.data));
        let share = total / count.max(1) as u64;
        let fullest = memories().max_by_key(|memory| memory.used).unwrap_or_default();
        let room = |spare: usize| self.conditions[spare].memory.room_to_relieve(fullest);
        let needed = count.saturating_sub(self.serving.len() + self.slotless.len()) * self.copies();
        let (usable, unusable): (Vec<usize>, Vec<usize>) =
            decision.spares.iter().partition(|&&spare| self.can_keep_data(spare));
        if usable.len() < needed {
            decision.obstacles.extend(unusable.first().and_then(|&spare| self.hindered(spare)));
        }
        let has_enough = usable.iter().filter(|&&it| room(it) >= share).count() >= needed;
        let bytes = if has_enough { share } else { share / SMALLEST_SHARE };
        let (large, small): (Vec<usize>, Vec<usize>) =
            usable.iter().partition(|&&spare| room(spare) >= bytes);
        if let Some(&spare) = small.first()
            && large.len() < needed
        {
            decision.obstacles.push(Obstacle::NoRoom { node: self.place(spare), bytes: share });
        }
        large
    }

    /// The shards that are to get slots, as many as there are nodes for. Takes their primaries out
    /// of `spares`.
    fn new_shards(
        &self,
        count: usize,
        spares: &mut Vec<usize>,
        decision: &mut Decision,
    ) -> Vec<Shard> {
        let wanted = count.saturating_sub(self.serving.len());
        let is_free = |&node: &usize| !self.is_leaving(node) && !self.is_needed(node);
        let mut new = self.slotless.clone();
        new.retain(|shard| shard.nodes.iter().all(is_free) && !self.needs_repair(shard.primary));
        new.sort_by_key(|shard| Reverse(shard.nodes.len()));
        let nodes = spares.len() + new.iter().map(|shard| shard.nodes.len()).sum::<usize>();
        let affordable = wanted.min(nodes / self.copies());
        new.truncate(affordable);
        let mut primaries = self.tally(self.serving.iter().chain(&new).map(|it| it.primary));
        let mut unused = self.tally(spares.iter().copied());
        while new.len() < affordable {
            let eligible = spares.iter().copied().filter(|&it| self.conditions[it].is_eligible);
            let rank = |&it: &usize| {
                let flaws = [self.needs_repair(it), !self.can_serve(it)];
                (flaws, primaries.neighbours(it), Reverse(unused.neighbours(it)))
            };
            let Some(primary) = eligible.min_by_key(rank) else { break };
            if self.needs_repair(primary) {
                decision.obstacles.extend(self.hindered(primary));
                break;
            }
            spares.retain(|&spare| spare != primary);
            primaries.set(primary, true);
            unused.set(primary, false);
            new.push(Shard { primary, nodes: vec![primary], absent: Vec::new() });
        }
        if new.len() < wanted {
            let missing = (wanted * self.copies()).saturating_sub(nodes).max(wanted - new.len());
            decision.obstacles.push(Obstacle::TooFewNodes { shards: count, missing });
        }
        new
    }

    /// Frees the replicas without slots that none of the `new` shards needs, or that cannot sync
    /// where a spare may.
    fn surplus_nodes(&self, new: &[Shard], spares: &[usize]) -> Vec<Action> {
        let primaries = self.tally(new.iter().map(|shard| shard.primary));
        let has_untried = spares.iter().any(|&it| !self.conditions[it].has_failed_to_sync);
        let surplus = self.slotless.iter().filter_map(|shard| {
            let is_stuck = |&&node: &&usize| has_untried && self.conditions[node].cannot_sync;
            let kept = if primaries.contains(shard.primary) { self.copies() } else { 1 };
            shard.replicas().iter().find(is_stuck).or(shard.nodes.get(kept))
        });
        // One node may be all that a serving shard needs.
        let most = if self.vacancies.open.is_empty() { usize::MAX } else { 1 };
        surplus.take(most).map(|&node| Action::Empty { node }).collect()
    }

    /// The steps that give new shards their replicas.
    fn complete(
        &self,
        new: &[Shard],
        mut spares: Vec<usize>,
        decision: &mut Decision,
    ) -> Vec<Action> {
        let mut vacancies = Vacancies::default();
        for shard in new {
            let vacancy = Vacancy { primary: shard.primary, held_for: None, needs_eligible: false };
            vacancies.open.extend((shard.nodes.len()..self.copies()).map(|_| vacancy));
            vacancies.staying.insert(shard.primary, shard.nodes.clone());
        }
        let pairs = self.fill(&mut vacancies, &mut spares);
        let taken = self.tally(pairs.iter().map(|pair| pair.0));
        decision.spares.retain(|&spare| !taken.contains(spare));
        let mut planned = vacancies.staying;
        for &(spare, primary) in &pairs {
            let nodes = planned.entry(primary).or_default();
            match self.admission(spare, primary, nodes) {
                Admission::Now => nodes.push(spare),
                Admission::Later => return Vec::new(),
                Admission::Exchange(node) => return vec![Action::Relocate(Some((node, spare)))],
            }
        }
        pairs.into_iter().map(|(node, primary)| Action::Replicate { node, primary }).collect()
    }

    /// Divides the slots among `count` of the shards. Those with the most memory stay, and then
    /// those with the most data. So a shard that has begun to give its slots away goes on.
    fn divide(&self, count: usize, shards: &[&Shard], bytes: &[u64]) -> Vec<Move> {
        let memories: Vec<_> = shards.iter().map(|shard| self.smallest_memory(shard)).collect();
        let capacities = shares::capacities(&memories);
        let weights = shares::weights_by_bytes(bytes);
        let slots = |at: usize| &self.members[shards[at].primary].slots;
        let size = |at: usize| match memories[at].is_full_cache() {
            true => weigh(slots(at), &weights).max(capacities[at]),
            false => weigh(slots(at), &weights),
        };
        let large = (0..shards.len()).map(size).fold(0.0, f64::max) * SAME_SIZE;
        let many = (0..shards.len()).map(|at| slots(at).len()).max().unwrap_or(0).saturating_sub(1);
        let mut order: Vec<usize> = (0..shards.len()).collect();
        order.sort_by_cached_key(|&at| {
            let sizes =
                [capacities[at] as usize, size(at).min(large) as usize, slots(at).len().min(many)];
            let shard = shards[at];
            Reverse((sizes, self.staying(shard).len(), self.conditions[shard.primary].shard))
        });
        let holder = |at: usize| Holder { slots: slots(at), memory: memories[at], stays: false };
        let mut holders: Vec<Holder<'_>> = (0..shards.len()).map(holder).collect();
        order.into_iter().take(count).for_each(|at| holders[at].stays = true);
        shares::resize(&holders, bytes)
    }

    fn move_slots(
        &self,
        count: usize,
        new: &[Shard],
        decision: &mut Decision,
        moves: &mut SlotMoves,
    ) -> Option<Vec<Action>> {
        let resizing_to = self.wanted.resizing_to;
        let purpose = StepReason::Resize(count);
        if resizing_to.is_none() && new.is_empty() && self.serving.len() <= count {
            moves.end_resize();
            return None;
        }
        let shards: Vec<&Shard> = self.serving.iter().chain(new).collect();
        if !self.is_scheduled(purpose, &shards, moves) || moves.is_stalled() {
            match self.measured(moves) {
                Some(usage) => {
                    let bytes: Vec<u64> = usage.iter().map(|usage| usage.bytes).collect();
                    let chosen = self.divide(count, &shards, &bytes);
                    self.schedule(purpose, &shards, chosen, bytes, moves);
                }
                None if self.is_scheduled(purpose, &shards, moves) => {}
                None => {
                    decision.obstacles.push(Obstacle::Measuring);
                    return None;
                }
            }
        }
        let round = self.next_moves(&shards, moves);
        // A shrink that cannot end does not start. Growth moves what fits.
        let is_shrinking = self.serving.len() > count;
        let is_stuck = round.actions.is_empty() && !round.is_waiting;
        if let Some(obstacle) = round.no_room
            && (is_shrinking && (round.overflows || is_stuck) || is_stuck && !new.is_empty())
        {
            if is_shrinking {
                // The shrink would free nodes for the draining ones, so memory is the cause.
                decision.obstacles.retain(|it| !matches!(it, Obstacle::NoSuccessor(_)));
            }
            decision.obstacles.push(obstacle);
            return None;
        }
        if is_stuck {
            return Some(vec![Action::Resize(None)]);
        }
        if resizing_to != Some(count) {
            return Some(vec![Action::Resize(Some(count))]);
        }
        decision.obstacles.extend(round.hindered);
        (!round.actions.is_empty()).then_some(round.actions)
    }
}
