//! Gives each shard its number of copies, and takes out the nodes that are draining or dead.

use super::placement::{Admission, Vacancies, Vacancy};
use super::{Action, Decision, Obstacle, Planner, Shard, StepReason, Steps, without};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// With fewer live nodes, a dead one is more useful as a voter that may return.
const FEWEST_VOTERS: usize = 3;

impl Planner<'_> {
    /// The absent nodes of a shard that are expected back.
    pub(super) fn awaited(&self, shard: &Shard) -> Vec<usize> {
        let is_awaited = |&node: &usize| {
            !self.conditions[node].absence.is_dead && !self.conditions[node].is_draining
        };
        shard.absent.iter().copied().filter(is_awaited).collect()
    }

    /// Whether no node of a shard has yet to catch up or to return.
    pub(super) fn is_settled(&self, shard: &Shard) -> bool {
        self.syncing(shard).is_none() && self.awaited(shard).is_empty()
    }

    pub(super) fn find_vacancies(&self) -> Vacancies {
        let mut vacancies = Vacancies::default();
        for shard in &self.serving {
            let primary = shard.primary;
            let staying = self.staying(shard);
            let awaited = self.awaited(shard);
            let needs_eligible = self.is_leaving(primary)
                && staying.iter().all(|&node| !self.conditions[node].is_eligible);
            let missing = self.copies().saturating_sub(staying.len());
            for at in 0..missing.max(usize::from(needs_eligible)) {
                let held_for = awaited.get(at).copied();
                vacancies.open.push(Vacancy { primary, held_for, needs_eligible });
            }
            vacancies.staying.insert(primary, staying);
        }
        vacancies
    }

    pub(super) fn add_copies(&self, decision: &mut Decision) -> Steps {
        let mut vacancies = self.vacancies.clone();
        let pairs = self.fill(&mut vacancies, &mut decision.spares);
        let mut actions = Vec::new();
        let mut crowded = Vec::new();
        for shard in &self.serving {
            decision.obstacles.extend(self.syncing(shard));
            // A primary sends one copy at a time.
            if self.is_copying(shard) {
                continue;
            }
            if let Some(&(node, primary)) = pairs.iter().find(|it| it.1 == shard.primary) {
                let lacks_copy = shard.nodes.len() < self.copies();
                if lacks_copy || self.neighbours(node, &self.staying(shard)) == (0, 0) {
                    actions.push(Action::Replicate { node, primary });
                } else {
                    crowded.push((node, shard));
                }
            }
        }
        for vacancy in &vacancies.open {
            decision.obstacles.push(self.why_open(*vacancy, &decision.spares));
        }
        if !actions.is_empty() {
            return Some((StepReason::AddCopy, actions));
        }
        let mut crowded = crowded.into_iter();
        let steps = crowded.find_map(|(spare, shard)| self.add_successor(spare, shard, decision));
        steps.or_else(|| self.replace_unsynced(decision))
    }

    /// Whether a replica of the shard is catching up, and has not taken too long yet.
    fn is_copying(&self, shard: &Shard) -> bool {
        shard.replicas().iter().any(|&node| {
            let condition = &self.conditions[node];
            !condition.is_ready && !condition.cannot_sync && !self.is_leaving(node)
        })
    }

    /// Lets a spare try beside each replica that cannot sync. A shard gets only one such node,
    /// since the fault may be its primary's.
    fn replace_unsynced(&self, decision: &mut Decision) -> Steps {
        let mut actions = Vec::new();
        for shard in &self.serving {
            let staying = self.staying(shard);
            let is_stuck = |&&node: &&usize| self.conditions[node].cannot_sync;
            let Some(&stuck) = staying.iter().find(is_stuck) else { continue };
            if staying.len() > self.copies() || self.is_copying(shard) {
                continue;
            }
            let others = without(&staying, stuck);
            let untried = decision.spares.iter().copied().filter(|&spare| {
                let condition = &self.conditions[spare];
                !condition.has_failed_to_sync
                    && condition.is_eligible
                    && !self.needs_repair(spare)
                    && self.can_copy(spare, shard.primary)
            });
            let rank = |&spare: &usize| {
                (self.neighbours(spare, &others), self.neighbours(spare, &[stuck]))
            };
            if let Some(node) = untried.min_by_key(rank) {
                decision.spares.retain(|&spare| spare != node);
                actions.push(Action::Replicate { node, primary: shard.primary });
            }
        }
        (!actions.is_empty()).then_some((StepReason::Replace, actions))
    }

    /// Fills the place of a leaving node, for which `spare` would share a zone or a host.
    fn add_successor(&self, spare: usize, shard: &Shard, decision: &mut Decision) -> Steps {
        match self.admission(spare, shard.primary, &self.staying(shard)) {
            Admission::Now => {
                let action = Action::Replicate { node: spare, primary: shard.primary };
                Some((StepReason::AddCopy, vec![action]))
            }
            Admission::Exchange(node) => {
                Some((StepReason::Drain, vec![Action::Relocate(Some((node, spare)))]))
            }
            Admission::Later => {
                // Only the exchange may use it meanwhile.
                if self.wanted.relocation.is_some_and(|(_, new)| new == spare) {
                    decision.spares.push(spare);
                }
                None
            }
        }
    }

    fn why_open(&self, vacancy: Vacancy, spares: &[usize]) -> Obstacle {
        let primary = vacancy.primary;
        if let Some(absent) = vacancy.held_for {
            return Obstacle::Absent(self.place(absent));
        }
        if let Some(&spare) = spares.iter().find(|&&spare| !self.can_copy(spare, primary)) {
            let bytes = self.conditions[primary].memory.data;
            let hindered = self.hindered(spare).filter(|_| !self.can_keep_data(spare));
            return hindered.unwrap_or(Obstacle::NoRoom { node: self.place(spare), bytes });
        }
        let mut nodes = self.shard_of(primary).into_iter().flat_map(|shard| &shard.nodes);
        match nodes.find(|&&node| self.conditions[node].is_draining) {
            Some(&node) => Obstacle::NoSuccessor(self.place(node)),
            None => Obstacle::NoSpare(self.place(primary)),
        }
    }

    /// Whether a serving shard would take a node as soon as it is a spare.
    pub(super) fn is_needed(&self, node: usize) -> bool {
        self.vacancies.open.iter().any(|vacancy| {
            vacancy.held_for.is_none()
                && self.can_copy(node, vacancy.primary)
                && (self.conditions[node].is_eligible || !vacancy.needs_eligible)
                && self.shard_of(vacancy.primary).is_some_and(|it| !self.is_copying(it))
        })
    }

    fn purpose_of_leaving(&self, node: usize) -> StepReason {
        if self.conditions[node].is_draining {
            StepReason::Drain
        } else if self.conditions[node].cannot_sync {
            StepReason::Replace
        } else {
            StepReason::Spread
        }
    }

    pub(super) fn hand_over_leaving(&self, decision: &mut Decision) -> Steps {
        let primaries: Vec<usize> = self.serving.iter().map(|shard| shard.primary).collect();
        let is_due = |it: &&Shard| self.is_leaving(it.primary) && self.syncing(it).is_none();
        self.serving.iter().filter(is_due).find_map(|shard| {
            let from = shard.primary;
            if self.has_only_ineligible_in_sync(shard) {
                decision.obstacles.push(Obstacle::NoTakeover(self.place(from)));
            }
            let candidates = self.staying(shard).into_iter().filter(|&it| self.can_take_over(it));
            let node = candidates.min_by_key(|&node| {
                (
                    !self.can_serve(node),
                    self.neighbours(node, &without(&primaries, from)),
                    !self.conditions[node].is_stable,
                )
            })?;
            if let Some(obstacle) = self.hindered(node) {
                decision.obstacles.push(obstacle);
                return None;
            }
            Some((self.purpose_of_leaving(from), vec![Action::TakeOver { node, from }]))
        })
    }

    pub(super) fn remove_copies(&self, decision: &mut Decision) -> Steps {
        let quiet = self.serving.iter().filter(|shard| self.is_quiet(shard));
        let all: Vec<_> = quiet.filter_map(|shard| self.remove_copy(shard, decision)).collect();
        let Some(&(purpose, _)) = all.first() else { return self.share_copy() };
        Some((purpose, all.into_iter().filter(|it| it.0 == purpose).map(|it| it.1).collect()))
    }

    fn remove_copy(&self, shard: &Shard, decision: &mut Decision) -> Option<(StepReason, Action)> {
        let node = self.least_useful(shard)?;
        let others = without(&self.staying(shard), node);
        if self.count_ready(&others) < self.copies() {
            return None;
        }
        if self.is_leaving(node) {
            return Some((self.purpose_of_leaving(node), self.dismiss(shard, node)));
        }
        if self.wanted.keeps_surplus {
            return None;
        }
        match others.iter().find(|&&other| !self.conditions[other].is_stable) {
            Some(&other) if self.conditions[node].is_stable => {
                decision.obstacles.push(Obstacle::Unstable(self.place(other)));
                None
            }
            _ => Some((StepReason::RemoveCopy, self.dismiss(shard, node))),
        }
    }

    /// Without a spare, a shard with several replicas gives one to a shard that has none.
    fn share_copy(&self) -> Steps {
        let is_alone = |shard: &&Shard| shard.nodes.len() == 1 && self.awaited(shard).is_empty();
        let alone = self.serving.iter().find(is_alone)?;
        // A busy node may be the spare that the last such step has freed.
        let is_any_busy = self.live().any(|node| self.conditions[node].is_busy);
        if self.wanted.replicas == 0 || !self.slotless.is_empty() || is_any_busy {
            return None;
        }
        self.serving.iter().find_map(|shard| {
            let node = self.least_useful(shard)?;
            let others = without(&self.staying(shard), node);
            let can_go = self.count_ready(&others) > self.wanted.least_replicas.max(1)
                && !self.is_leaving(node)
                && !self.is_leaving(alone.primary)
                && self.can_copy(node, alone.primary);
            can_go.then(|| (StepReason::ShareCopy, vec![self.dismiss(shard, node)]))
        })
    }

    fn least_useful(&self, shard: &Shard) -> Option<usize> {
        let staying = self.staying(shard);
        shard.replicas().iter().copied().min_by_key(|&node| {
            let condition = &self.conditions[node];
            (
                !self.is_leaving(node),
                condition.is_eligible && !self.needs_repair(node),
                Reverse(self.neighbours(node, &staying)),
                [condition.is_ready, !condition.is_out_of_sync, condition.is_stable],
                Reverse(self.occupied.neighbours(node)),
            )
        })
    }

    fn dismiss(&self, shard: &Shard, node: usize) -> Action {
        let mut remaining = without(shard.replicas(), node);
        remaining.retain(|&other| self.can_take_over(other));
        Action::Dismiss { node, primary: shard.primary, remaining }
    }

    /// Frees the nodes of shards that have neither slots nor a working primary.
    pub(super) fn empty_leftovers(&self, decision: &mut Decision) -> Steps {
        for node in self.live() {
            let member = &self.members[node];
            let condition = &self.conditions[node];
            let is_idle = member.replica_of.is_none() && condition.is_ready;
            let is_placed = || self.slotless.iter().any(|shard| shard.nodes.contains(&node));
            if is_idle || member.is_arbiter || self.homes[node].is_some() || is_placed() {
                continue;
            }
            // A node does not become stable while it is impaired.
            if !condition.is_stable && !condition.is_on_sick_host {
                decision.obstacles.push(Obstacle::Unstable(self.place(node)));
                continue;
            }
            return match self.serving.iter().find(|shard| shard.absent.contains(&node)) {
                Some(_) if !self.can_keep_data(node) => {
                    decision.obstacles.extend(self.hindered(node));
                    continue;
                }
                // It has missed a failover, and its former primary cannot tell it.
                Some(&Shard { primary, .. }) => {
                    Some((StepReason::AddCopy, vec![Action::Replicate { node, primary }]))
                }
                None => self.dissolve(vec![Action::Empty { node }], decision),
            };
        }
        None
    }

    pub(super) fn forget_dead(&self, decision: &mut Decision) -> Steps {
        let mut nodes = Vec::new();
        let incomplete = self.serving.iter().filter(|it| !self.is_whole(it) || !self.is_quiet(it));
        let needed: BTreeSet<usize> = incomplete.flat_map(|it| &it.absent).copied().collect();
        for node in (0..self.members.len()).filter(|&node| self.members[node].is_down) {
            let condition = &self.conditions[node];
            if !condition.absence.is_dead || condition.is_busy || needed.contains(&node) {
                continue;
            }
            if !condition.is_witness {
                nodes.push(node);
                continue;
            }
            decision.obstacles.push(Obstacle::Voter(self.place(node)));
            if self.live().count() >= FEWEST_VOTERS || condition.is_draining {
                decision.retiring.push(node);
            }
        }
        (!nodes.is_empty()).then(|| (StepReason::Forget, vec![Action::Forget { nodes }]))
    }
}
