//! Spreads the copies of each shard, and the primaries, over zones and hosts.

use super::placement::Tally;
use super::{Action, Decision, Obstacle, Planner, Shard, StepReason, Steps, without};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A failover pauses the writes of its shard, so only one of so many shards has one at a time...
const SHARDS_PER_FAILOVER: usize = 10;
/// ...and at most so many do, since the voters hold their elections in turn.
const MOST_FAILOVERS: usize = 32;

fn relocate(node: usize, spare: usize) -> Steps {
    Some((StepReason::Spread, vec![Action::Relocate(Some((node, spare)))]))
}

impl Planner<'_> {
    /// Adds the successor of a relocated node, or ends a relocation that is done or cannot be.
    pub(super) fn continue_relocation(&self, decision: &mut Decision) -> Steps {
        let (old, new) = self.wanted.relocation?;
        let action = match self.shard_of(old) {
            Some(shard) if shard.nodes.contains(&new) => {
                // If another node has left or is draining, the shard needs both.
                let can_spare_old = self.staying(shard).len() >= self.copies();
                let is_stuck = self.syncing(shard).is_none() && self.must_stay(shard, old)
                    || self.needs_repair(new);
                if can_spare_old && !is_stuck {
                    return None;
                }
                Action::Relocate(None)
            }
            Some(shard) if decision.spares.contains(&new) && self.can_copy(new, shard.primary) => {
                Action::Replicate { node: new, primary: shard.primary }
            }
            _ => Action::Relocate(None),
        };
        Some((StepReason::Spread, vec![action]))
    }

    /// Whether a shard would be no worse off with `spare` in the place of `node`.
    pub(super) fn suits_place(&self, shard: &Shard, node: usize, spare: usize) -> bool {
        let (in_zone, on_host) = self.neighbours(spare, &shard.nodes);
        let (same_zone, same_host) = self.neighbours(spare, &[node]);
        self.conditions[spare].is_eligible
            && !self.needs_repair(spare)
            && (in_zone - same_zone, on_host - same_host) <= self.neighbours(node, &shard.nodes)
            && self.can_copy(spare, shard.primary)
    }

    /// Whether `spare` suits that place, and can take it now.
    pub(super) fn can_replace(&self, shard: &Shard, node: usize, spare: usize) -> bool {
        self.suits_place(shard, node, spare)
            && self.can_change(shard)
            && !self.must_stay(shard, node)
    }

    /// Whether a node is a primary from which no replica may be able to take over.
    fn must_stay(&self, shard: &Shard, node: usize) -> bool {
        node == shard.primary && self.has_only_ineligible_in_sync(shard)
    }

    /// Whether a node of a shard can be relocated now.
    fn can_change(&self, shard: &Shard) -> bool {
        self.wanted.relocation.is_none()
            && self.is_whole(shard)
            && (self.wanted.keeps_surplus || shard.nodes.len() == self.copies())
    }

    /// The first of these pairs of a node and a spare whose spare is stable.
    fn relocate_if_stable(&self, pairs: &[(usize, usize)], decision: &mut Decision) -> Steps {
        if let Some(&(node, spare)) = pairs.iter().find(|it| self.conditions[it.1].is_stable) {
            return relocate(node, spare);
        }
        decision.obstacles.extend(pairs.first().map(|it| Obstacle::Unstable(self.place(it.1))));
        None
    }

    /// Pairs each candidate with a replica in whose place it would be further from that shard.
    fn better_places(&self, candidates: &[usize]) -> Vec<(usize, usize)> {
        let mut unpaired = candidates.to_vec();
        let mut pairs = Vec::new();
        // Replicas with the same surroundings have the same candidates.
        let mut seen = BTreeSet::new();
        for shard in self.serving.iter().filter(|shard| self.can_change(shard)) {
            for &node in shard.replicas() {
                let others = without(&shard.nodes, node);
                let overlap = self.neighbours(node, &others);
                let zones: Vec<usize> = others.iter().map(|&it| self.sites[it].zone).collect();
                let is_about_zones = overlap.1 == 0;
                if overlap == (0, 0) || is_about_zones && seen.contains(&(overlap, zones.clone())) {
                    continue;
                }
                let mut is_any_better = false;
                unpaired.retain(|&candidate| {
                    let is_better = self.neighbours(candidate, &others) < overlap;
                    let suits = is_better
                        && !shard.nodes.contains(&candidate)
                        && self.suits_place(shard, node, candidate);
                    is_any_better |= is_better;
                    pairs.extend(suits.then_some((node, candidate)));
                    !suits
                });
                if is_about_zones && !is_any_better {
                    seen.insert((overlap, zones));
                }
            }
        }
        pairs
    }

    /// A better spread is not worth another attempt with a spare that has failed to sync.
    fn sound_spares(&self, decision: &Decision) -> Vec<usize> {
        let spares = decision.spares.iter().copied();
        spares.filter(|&spare| !self.conditions[spare].has_failed_to_sync).collect()
    }

    pub(super) fn separate_copies(&self, decision: &mut Decision) -> Steps {
        let spares = self.sound_spares(decision);
        let mut pairs = self.better_places(&spares);
        if pairs.is_empty() && !spares.is_empty() && self.slotless.is_empty() {
            // A spare in the wrong place can free a node of another shard that is in a better one.
            let is_sound = |&it: &usize| !self.conditions[it].has_failed_to_sync;
            let occupied: Vec<usize> =
                self.live().filter(|&it| self.occupied.contains(it)).filter(is_sound).collect();
            let wanted = self.better_places(&occupied).into_iter().map(|pair| pair.1);
            for node in BTreeSet::from_iter(wanted) {
                let Some(shard) = self.shard_of(node) else { continue };
                let fit = spares.iter().filter(|&&it| self.can_replace(shard, node, it));
                pairs.extend(
                    fit.min_by_key(|&&it| !self.conditions[it].is_stable).map(|&it| (node, it)),
                );
            }
            // Freeing a replica takes no failover.
            pairs.sort_by_key(|&(node, _)| self.members[node].replica_of.is_none());
        }
        self.relocate_if_stable(&pairs, decision)
    }

    pub(super) fn spread_primaries(&self, decision: &mut Decision) -> Steps {
        let is_resizing = !self.slotless.is_empty();
        if is_resizing || self.wanted.relocation.is_some() {
            return None;
        }
        let counts = PrimaryCounts::of(self);
        let condition = |node: usize| &self.conditions[node];
        if self.next_failover(&counts, |_| true).is_none() {
            return self.move_primary(&counts, decision);
        }
        let is_fit = |node: usize| {
            let primary = self.members[node].replica_of.unwrap_or(node);
            self.can_take_over(node)
                && self.can_serve(node)
                && condition(node).is_stable
                && condition(primary).is_stable
        };
        let failovers = self.failovers_together(is_fit);
        if !failovers.is_empty() {
            return Some((StepReason::Spread, failovers));
        }
        let (node, from) = self.next_failover(&counts, |node| self.can_take_over(node))?;
        let unstable =
            [node, from].into_iter().chain(self.live()).find(|&it| !condition(it).is_stable);
        let unstable = unstable.map(|node| Obstacle::Unstable(self.place(node)));
        decision.obstacles.extend(self.hindered(node).or(unstable));
        None
    }

    /// The next failovers. Each host takes part in one at most.
    fn failovers_together(&self, is_fit: impl Fn(usize) -> bool) -> Vec<Action> {
        let most = self.serving.len().div_ceil(SHARDS_PER_FAILOVER).min(MOST_FAILOVERS);
        let mut counts = PrimaryCounts::of(self);
        let mut busy_hosts = BTreeSet::new();
        let mut failovers = Vec::new();
        while failovers.len() < most {
            let is_free = |node: usize| {
                let ends = [node, self.members[node].replica_of.unwrap_or(node)];
                is_fit(node) && ends.iter().all(|&it| !busy_hosts.contains(&self.sites[it].host))
            };
            let Some((node, from)) = self.next_failover(&counts, is_free) else { break };
            counts.0.set(from, false);
            counts.0.set(node, true);
            busy_hosts.extend([node, from].map(|it| self.sites[it].host));
            failovers.push(Action::TakeOver { node, from });
        }
        failovers
    }

    /// Brings a primary to a host that has only spares.
    fn move_primary(&self, counts: &PrimaryCounts, decision: &mut Decision) -> Steps {
        if !self.serving.iter().all(|shard| self.is_whole(shard)) {
            return None;
        }
        let spares = self.sound_spares(decision);
        let mut pairs = Vec::new();
        for shard in &self.serving {
            let better = spares.iter().filter(|&&spare| {
                counts.compare(self, shard.primary, spare).is_lt()
                    && !self.conditions[spare].is_on_sick_host
                    && self.can_replace(shard, shard.primary, spare)
            });
            pairs.extend(better.map(|&spare| (shard.primary, spare)));
        }
        self.relocate_if_stable(&pairs, decision)
    }

    /// A replica and its primary. They end the shortest chain of failovers that takes a primary
    /// from a crowded host to an emptier one. Taken from its end, no link of the chain worsens
    /// the spread, so none is undone.
    fn next_failover(
        &self,
        counts: &PrimaryCounts,
        is_fit: impl Fn(usize) -> bool,
    ) -> Option<(usize, usize)> {
        let host = |node: usize| self.sites[node];
        let mut failovers_to: BTreeMap<_, Vec<(usize, usize)>> = BTreeMap::new();
        for shard in &self.serving {
            for &node in shard.replicas() {
                let condition = &self.conditions[node];
                let may_lead = condition.is_eligible && !condition.is_on_sick_host;
                if may_lead && !self.is_leaving(node) && is_fit(node) {
                    failovers_to.entry(host(node)).or_default().push((node, shard.primary));
                }
            }
        }
        // Each chain is given by its last failover, and the primary at which it begins.
        let mut chains: VecDeque<_> =
            failovers_to.values().flatten().map(|&it| (it, it.1)).collect();
        let mut seen = BTreeSet::new();
        while let Some((last @ (end, _), start)) = chains.pop_front() {
            match counts.compare(self, start, end) {
                Ordering::Less => return Some(last),
                // Ends that are equally crowded have the same chains.
                Ordering::Equal if seen.insert((host(start), host(end).zone, counts.at(end))) => {
                    let earlier = failovers_to.get(&host(start)).into_iter().flatten();
                    chains.extend(earlier.map(|&(_, from)| (last, from)));
                }
                Ordering::Equal | Ordering::Greater => {}
            }
        }
        None
    }
}

/// For each node, the other primaries in its zone and on its host.
struct PrimaryCounts(Tally);

impl PrimaryCounts {
    fn of(planner: &Planner<'_>) -> PrimaryCounts {
        PrimaryCounts(planner.tally(planner.serving.iter().map(|shard| shard.primary)))
    }

    fn at(&self, node: usize) -> (usize, usize) {
        self.0.neighbours(node)
    }

    /// How crowded the place of `to` would be for the primary `from`, compared with its own.
    fn compare(&self, planner: &Planner<'_>, from: usize, to: usize) -> Ordering {
        let (same_zone, same_host) = planner.neighbours(to, &[from]);
        let (in_zone, on_host) = self.at(to);
        (in_zone - same_zone, on_host - same_host).cmp(&self.at(from))
    }
}
