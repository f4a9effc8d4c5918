//! Chooses the spares that fill vacancies in shards.

use super::{Planner, Shard, without};
use crate::layout::{exchange, share_host, share_zone};
use std::collections::BTreeMap;

/// A number of nodes in a zone, and on a host.
pub(super) type Neighbours = (usize, usize);

/// Shards that need further nodes.
#[derive(Default)]
pub(super) struct Vacancies {
    /// The nodes that stay, by their primary.
    pub(super) staying: BTreeMap<usize, Vec<usize>>,
    pub(super) open: Vec<Vacancy>,
}

/// The place of one replica.
#[derive(Clone, Copy)]
pub(super) struct Vacancy {
    pub(super) primary: usize,
    /// The absent node whose place it is. Only a spare that has joined since may take it.
    pub(super) held_for: Option<usize>,
    /// The spare will have to take over.
    pub(super) needs_eligible: bool,
}

/// Whether a spare joins a shard that can wait for a better one.
pub(super) enum Admission {
    Now,
    /// Other steps may free a better node.
    Later,
    /// The spare takes the place of this node, which suits the shard better.
    Exchange(usize),
}

impl Planner<'_> {
    /// How many of the other nodes would fail together with this one.
    pub(super) fn neighbours(&self, node: usize, others: &[usize]) -> Neighbours {
        let member = &self.members[node];
        let others = || others.iter().filter(|&&it| it != node).map(|&it| &self.members[it]);
        (
            others().filter(|other| share_zone(member, other)).count(),
            others().filter(|other| share_host(member, other)).count(),
        )
    }

    /// The nodes that have a place in a shard.
    pub(super) fn occupied(&self) -> Vec<usize> {
        self.serving.iter().chain(&self.slotless).flat_map(|shard| self.staying(shard)).collect()
    }

    fn suits(&self, spare: usize, vacancy: Vacancy) -> bool {
        let condition = &self.conditions[spare];
        let has_come_for = |absent: usize| {
            condition.joined_ago.is_some_and(|ago| ago < self.conditions[absent].absence.duration)
        };
        self.can_copy(spare, vacancy.primary)
            && vacancy.held_for.is_none_or(has_come_for)
            && (condition.is_eligible || !vacancy.needs_eligible)
    }

    /// Takes spares for vacancies, the smallest shards first. Returns each with its primary, and
    /// leaves the vacancies that no spare suits.
    pub(super) fn fill(
        &self,
        vacancies: &mut Vacancies,
        spares: &mut Vec<usize>,
    ) -> Vec<(usize, usize)> {
        let mut planned = vacancies.staying.clone();
        let mut occupied = self.occupied();
        occupied.extend(planned.keys().filter(|&&primary| self.is_spare(primary)));
        let mut filled = Vec::new();
        let mut pairs = Vec::new();
        while let Some((spare, at)) = self.best_match(&vacancies.open, spares, &planned, &occupied)
        {
            let vacancy = vacancies.open.remove(at);
            *spares = without(spares, spare);
            occupied.push(spare);
            planned.entry(vacancy.primary).or_default().push(spare);
            pairs.push((spare, filled.len()));
            filled.push(vacancy);
        }
        exchange(self.members, &mut pairs, |pairs| {
            let mut shards = vacancies.staying.clone();
            let mut cost = [0; 3];
            for &(spare, at) in pairs {
                let nodes = shards.entry(filled[at].primary).or_default();
                let (in_zone, on_host) = self.neighbours(spare, nodes);
                cost[0] += usize::from(!self.suits(spare, filled[at]));
                cost[1] += in_zone;
                cost[2] += on_host;
                nodes.push(spare);
            }
            cost
        });
        pairs.into_iter().map(|(spare, at)| (spare, filled[at].primary)).collect()
    }

    /// Decides whether `spare` joins `siblings` in the shard of `primary`. Once every node has a
    /// place, no spare is left to separate the copies, so a node on another host is worth a wait or
    /// an exchange.
    pub(super) fn admission(&self, spare: usize, primary: usize, siblings: &[usize]) -> Admission {
        let overlap = self.neighbours(spare, siblings);
        let is_better = |node: usize| {
            self.neighbours(node, siblings) < overlap
                && !self.is_leaving(node)
                && self.conditions[node].is_eligible
                && self.can_copy(node, primary)
        };
        // A shard without slots is dissolved when one of its nodes is needed.
        let mut slotless = self.slotless.iter().flat_map(|shard| &shard.nodes);
        let is_freed_soon = slotless.any(|&node| is_better(node) && self.is_needed(node));
        if is_freed_soon || self.wanted.relocation.is_some() {
            return Admission::Later;
        }
        if overlap == (0, 0) {
            return Admission::Now;
        }
        let mut better = self.exchangeable(spare);
        better.retain(|&(_, node)| is_better(node));
        if let Some(&(_, node)) = better.iter().find(|it| self.can_replace(it.0, it.1, spare)) {
            return Admission::Exchange(node);
        }
        let is_changing = |shard: &Shard| !self.is_settled(shard) || self.can_shrink(shard);
        if better.iter().any(|it| is_changing(it.0)) { Admission::Later } else { Admission::Now }
    }

    /// Whether a shard has a node too many, and would have a primary without its leaving nodes.
    fn can_shrink(&self, shard: &Shard) -> bool {
        shard.nodes.len() > self.copies()
            && self.is_whole(shard)
            && self.staying(shard).into_iter().any(|node| self.can_take_over(node))
    }

    /// The nodes of serving shards whose place suits `spare`. Each exchange spreads the spares and
    /// the nodes of incomplete shards more evenly, so the number of exchanges is limited.
    fn exchangeable(&self, spare: usize) -> Vec<(&Shard, usize)> {
        let mut loose: Vec<usize> = self.live().filter(|&node| self.is_spare(node)).collect();
        let shards = self.serving.iter().chain(&self.slotless).map(|shard| self.staying(shard));
        loose.extend(shards.filter(|nodes| nodes.len() < self.copies()).flatten());
        let loose = without(&loose, spare);
        let mut found = Vec::new();
        for shard in &self.serving {
            let nodes = shard.nodes.iter().rev().copied().filter(|&node| {
                self.neighbours(node, &loose) < self.neighbours(spare, &loose)
                    && self.suits_place(shard, node, spare)
            });
            found.extend(nodes.map(|node| (shard, node)));
        }
        found
    }

    /// A spare, and the index of its vacancy.
    fn best_match(
        &self,
        open: &[Vacancy],
        spares: &[usize],
        planned: &BTreeMap<usize, Vec<usize>>,
        occupied: &[usize],
    ) -> Option<(usize, usize)> {
        let mut matches = Vec::new();
        for &spare in spares {
            let condition = &self.conditions[spare];
            let suitable = (0..open.len()).filter(|&at| self.suits(spare, open[at]));
            let ranked = suitable.map(|at| {
                let nodes = &planned[&open[at].primary];
                ((nodes.len(), !condition.is_eligible, self.neighbours(spare, nodes)), at)
            });
            if let Some((rank, at)) = ranked.min() {
                let load = self.neighbours(spare, occupied);
                matches.push((rank, load, !condition.is_stable, spare, at));
            }
        }
        matches.into_iter().min().map(|(.., spare, at)| (spare, at))
    }
}
