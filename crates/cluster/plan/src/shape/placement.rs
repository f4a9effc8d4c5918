//! Chooses the spares that fill vacancies in shards.

use super::{Planner, Shard, without};
use crate::layout::{Site, exchange};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// A number of nodes in a zone, and on a host.
pub(super) type Neighbours = (usize, usize);

/// A set of nodes, counted by zone and by host.
#[derive(Clone, Default)]
pub(super) struct Tally {
    sites: Vec<Site>,
    has: Vec<bool>,
    zones: Vec<usize>,
    hosts: Vec<usize>,
}

impl Tally {
    pub(super) fn set(&mut self, node: usize, is_member: bool) {
        let was_member = usize::from(std::mem::replace(&mut self.has[node], is_member));
        let Site { zone, host } = self.sites[node];
        self.zones[zone] = self.zones[zone] + usize::from(is_member) - was_member;
        self.hosts[host] = self.hosts[host] + usize::from(is_member) - was_member;
    }

    pub(super) fn contains(&self, node: usize) -> bool {
        self.has[node]
    }

    /// How many other nodes of the set would fail together with this one.
    pub(super) fn neighbours(&self, node: usize) -> Neighbours {
        let Site { zone, host } = self.sites[node];
        let own = usize::from(self.has[node]);
        (self.zones[zone] - own, self.hosts[host] - own)
    }
}

/// The fitness of a spare for a vacancy; less is better. It has the shard's size, the spare's
/// flaws, and its neighbors in the shard.
type Rank = (usize, [bool; 2], Neighbours);

/// Shards that need further nodes.
#[derive(Clone, Default)]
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
        let site = self.sites[node];
        let mut found = (0, 0);
        for &other in others {
            if other != node {
                found.0 += usize::from(self.sites[other].zone == site.zone);
                found.1 += usize::from(self.sites[other].host == site.host);
            }
        }
        found
    }

    pub(super) fn tally(&self, nodes: impl IntoIterator<Item = usize>) -> Tally {
        let count = self.sites.len();
        let mut tally = Tally {
            sites: self.sites.clone(),
            has: vec![false; count],
            zones: vec![0; count],
            hosts: vec![0; count],
        };
        nodes.into_iter().for_each(|node| tally.set(node, true));
        tally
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
        let mut occupied = self.occupied.clone();
        planned.keys().filter(|&&it| self.is_spare(it)).for_each(|&it| occupied.set(it, true));
        let mut open: Vec<Option<Vacancy>> = vacancies.open.drain(..).map(Some).collect();
        // A vacancy's best rank only gets worse, so it is looked at again when its turn comes.
        let mut queue: BinaryHeap<Reverse<(Rank, usize)>> = BinaryHeap::new();
        for (at, vacancy) in open.iter().flatten().enumerate() {
            queue.push(Reverse(((planned[&vacancy.primary].len(), [false; 2], (0, 0)), at)));
        }
        let mut filled = Vec::new();
        let mut pairs = Vec::new();
        while let Some(Reverse((expected, at))) = queue.pop() {
            let Some(vacancy) = open[at] else { continue };
            let nodes = planned.entry(vacancy.primary).or_default();
            let Some((rank, spare)) = self.best_spare(vacancy, nodes, spares, &occupied) else {
                continue;
            };
            if rank > expected && queue.peek().is_some_and(|next| next.0.0 < rank) {
                queue.push(Reverse((rank, at)));
                continue;
            }
            open[at] = None;
            spares.retain(|&other| other != spare);
            occupied.set(spare, true);
            nodes.push(spare);
            pairs.push((spare, filled.len()));
            filled.push(vacancy);
        }
        vacancies.open = open.into_iter().flatten().collect();
        let cost = |pairs: &[(usize, usize)]| {
            let mut nodes = vacancies.staying[&filled[pairs[0].1].primary].clone();
            let mut cost = [0; 4];
            for &(spare, at) in pairs {
                let (in_zone, on_host) = self.neighbours(spare, &nodes);
                cost[0] += usize::from(!self.suits(spare, filled[at]));
                cost[1] += in_zone;
                cost[2] += on_host;
                nodes.push(spare);
            }
            cost
        };
        exchange(&self.sites, &mut pairs, |at| filled[at].primary, cost);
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
                && !self.needs_repair(node)
                && self.can_copy(node, primary)
        };
        // A shard without slots is dissolved when one of its nodes is needed.
        let mut slotless = self.slotless.iter().flat_map(|shard| &shard.nodes);
        let is_freed_soon = !self.vacancies.open.is_empty()
            && slotless.any(|&node| is_better(node) && self.is_needed(node));
        if is_freed_soon || self.wanted.relocation.is_some() {
            return Admission::Later;
        }
        // A missing copy cannot wait for an exchange that has failed before. A new shard can.
        let is_urgent = self.conditions[spare].has_failed_to_sync && self.homes[primary].is_some();
        if overlap == (0, 0) || self.serving.is_empty() || is_urgent {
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
        let loose = self.tally(without(&loose, spare));
        let mut found = Vec::new();
        for shard in &self.serving {
            let nodes = shard.nodes.iter().rev().copied().filter(|&node| {
                loose.neighbours(node) < loose.neighbours(spare)
                    && self.suits_place(shard, node, spare)
            });
            found.extend(nodes.map(|node| (shard, node)));
        }
        found
    }

    /// The best spare for a vacancy beside these nodes.
    fn best_spare(
        &self,
        vacancy: Vacancy,
        nodes: &[usize],
        spares: &[usize],
        occupied: &Tally,
    ) -> Option<(Rank, usize)> {
        let mut best = None;
        for &spare in spares {
            let condition = &self.conditions[spare];
            let flaws =
                [condition.has_failed_to_sync, !condition.is_eligible || !self.can_serve(spare)];
            let rank = (nodes.len(), flaws, self.neighbours(spare, nodes));
            let key = (rank, occupied.neighbours(spare), !condition.is_stable, spare);
            if best.is_none_or(|best| key < best) && self.suits(spare, vacancy) {
                best = Some(key);
            }
        }
        best.map(|(rank, .., spare)| (rank, spare))
    }
}
