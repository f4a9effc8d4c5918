//! Changes the number of shards. A new cluster grows from none.
//!
//! A new shard gets its replicas first, and then slots. A surplus shard gives its slots away first.

use super::placement::{Admission, Vacancies, Vacancy};
use super::{Action, Decision, Obstacle, Planner, Purpose, Shard, Steps, without};
use crate::{Goal, Memory, Step, plan};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tessera_slot::SLOT_COUNT;

impl Planner<'_> {
    pub(super) fn resize(&self, decision: &mut Decision) -> Steps {
        let count = self.wanted.shards.or(self.wanted.resizing_to).unwrap_or(self.serving.len());
        let purpose = if self.wanted.is_formed { Purpose::Resize(count) } else { Purpose::Form };
        let mut spares = self.large_spares(count, decision);
        let new = self.new_shards(count, &mut spares, decision);
        if let Some(node) = self.surplus_node(&new) {
            return Some((Purpose::Dissolve, vec![Action::Empty { node }]));
        }
        if !self.wanted.is_formed && new.len() < count {
            return None;
        }
        decision.spares.retain(|&spare| new.iter().all(|shard| shard.primary != spare));
        let actions = self.complete(&new, spares, decision);
        if !actions.is_empty() {
            return Some((purpose, actions));
        }
        if let Some(shard) = new.iter().find(|shard| !self.is_whole(shard)) {
            let lacks_spare = || Obstacle::NoSpare(self.place(shard.primary));
            decision.obstacles.push(self.syncing(shard).unwrap_or_else(lacks_spare));
            return None;
        }
        let action = match self.wanted.is_formed {
            true => self.move_slots(count, &new, decision)?,
            false => Action::Serve { primaries: new.iter().map(|it| it.primary).collect() },
        };
        Some((purpose, vec![action]))
    }

    /// The spares with room for one of `count` shards.
    fn large_spares(&self, count: usize, decision: &mut Decision) -> Vec<usize> {
        let memories = || self.serving.iter().map(|shard| self.conditions[shard.primary].memory);
        let total = memories().fold(0, |sum: u64, memory| sum.saturating_add(memory.data));
        let bytes = total / count.max(1) as u64;
        let fullest = memories().max_by_key(|memory| memory.used).unwrap_or_default();
        let fits = |spare: &usize| bytes <= self.conditions[*spare].memory.room_to_relieve(fullest);
        let (large, small): (Vec<usize>, Vec<usize>) =
            decision.spares.iter().copied().partition(fits);
        let missing = count.saturating_sub(self.serving.len() + self.slotless.len());
        if let Some(&spare) = small.first()
            && large.len() < missing * self.copies()
        {
            decision.obstacles.push(Obstacle::NoRoom { node: self.place(spare), bytes });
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
        new.retain(|shard| shard.nodes.iter().all(is_free));
        new.sort_by_key(|shard| Reverse(shard.nodes.len()));
        let nodes = spares.len() + new.iter().map(|shard| shard.nodes.len()).sum::<usize>();
        let affordable = wanted.min(nodes / self.copies());
        new.truncate(affordable);
        while new.len() < affordable {
            let primaries: Vec<usize> =
                self.serving.iter().chain(&new).map(|shard| shard.primary).collect();
            let eligible = spares.iter().copied().filter(|&it| self.conditions[it].is_eligible);
            let rank = |&spare: &usize| {
                (self.neighbours(spare, &primaries), Reverse(self.neighbours(spare, spares)))
            };
            let Some(primary) = eligible.min_by_key(rank) else { break };
            *spares = without(spares, primary);
            new.push(Shard { primary, nodes: vec![primary], absent: Vec::new() });
        }
        if new.len() < wanted {
            let missing = (wanted * self.copies()).saturating_sub(nodes).max(wanted - new.len());
            decision.obstacles.push(Obstacle::TooFewNodes { shards: count, missing });
        }
        new
    }

    /// A replica without slots that none of the `new` shards needs.
    fn surplus_node(&self, new: &[Shard]) -> Option<usize> {
        self.slotless.iter().find_map(|shard| {
            let is_new = new.iter().any(|it| it.primary == shard.primary);
            shard.nodes.get(if is_new { self.copies() } else { 1 }).copied()
        })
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
        decision.spares.retain(|&spare| pairs.iter().all(|pair| pair.0 != spare));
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

    /// Each primary's part of the slots. A shard that has begun to give its slots away goes on.
    fn parts(&self, count: usize, new: &[Shard]) -> Vec<(usize, f64)> {
        let most = self.serving.iter().map(|shard| self.slot_count(shard)).max().unwrap_or(0);
        let mut shards: Vec<&Shard> = self.serving.iter().chain(new).collect();
        shards.sort_by_cached_key(|shard| {
            let slots = self.slot_count(shard).min(most.saturating_sub(1));
            Reverse((slots, self.staying(shard).len(), self.conditions[shard.primary].shard))
        });
        let part = |at: usize| if at < count { 1.0 } else { 0.0 };
        shards.iter().enumerate().map(|(at, shard)| (shard.primary, part(at))).collect()
    }

    fn move_slots(&self, count: usize, new: &[Shard], decision: &mut Decision) -> Option<Action> {
        let resizing_to = self.wanted.resizing_to;
        if resizing_to.is_none() && new.is_empty() && self.serving.len() <= count {
            return None;
        }
        let goal = Goal::Rebalance(self.parts(count, new));
        let steps = plan(self.members, &goal, &vec![1.0; SLOT_COUNT]).ok()?;
        if steps.is_empty() {
            return Some(Action::Resize(None));
        }
        let mut coming: BTreeMap<usize, u64> = BTreeMap::new();
        let mut next = None;
        for step in steps {
            let Step::Move { from, to, slots } = step else { continue };
            let source = self.conditions[from].memory;
            let target = self.serving.iter().chain(new).find(|shard| shard.primary == to)?;
            let per_slot = source.data / self.members[from].slots.len() as u64;
            let bytes = coming.entry(to).or_default();
            *bytes = bytes.saturating_add(per_slot * slots.len() as u64);
            let (room, node) = self.room_of(target, source);
            if *bytes > room {
                if self.serving.len() > count {
                    // The shrink would free nodes for the draining ones, so memory is the cause.
                    decision.obstacles.retain(|it| !matches!(it, Obstacle::NoSuccessor(_)));
                }
                decision.obstacles.push(Obstacle::NoRoom { node: self.place(node), bytes: *bytes });
                return None;
            }
            if self.is_settled(target) || self.is_whole(target) {
                next.get_or_insert(Action::Move { from, to, slots, room });
            }
        }
        if resizing_to == Some(count) { next } else { Some(Action::Resize(Some(count))) }
    }

    /// The bytes that all nodes of a shard can take, and the node that limits them.
    fn room_of(&self, shard: &Shard, source: Memory) -> (u64, usize) {
        let room = |&node: &usize| (self.conditions[node].memory.room_to_relieve(source), node);
        shard.nodes.iter().map(room).min().expect("a shard has a primary")
    }
}
