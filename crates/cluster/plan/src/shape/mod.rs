//! The next steps toward a wanted shape.
//!
//! The priorities are: missing copies, nodes that leave, dead nodes, copies that share a host, the
//! number of shards, the balance of memory and load, and the spread of primaries. A copy is added
//! before one is removed. Only the steps that can be taken now are returned, so the caller looks
//! again after them. Each shard takes one step at a time, and different shards act in parallel.

mod balancing;
mod copies;
mod decision;
mod moves;
mod placement;
mod resize;
mod spread;
#[cfg(test)]
mod tests;

use crate::layout::Site;
use crate::{Member, Memory};
pub use balancing::{Pressure, ShardUse, pressures};
pub use decision::{Action, Decision, Hindrance, Obstacle, StepReason};
pub use moves::{SlotMoves, Usage};
use placement::{Tally, Vacancies};
use std::collections::BTreeMap;
use tessera_slot::{NodeId, SLOT_COUNT};

/// The shape that a cluster should have, and the work that has been begun.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The number of shards; `None` keeps the current one.
    pub shards: Option<usize>,
    /// The replicas of each shard.
    pub replicas: usize,
    /// The replicas without which a shard refuses writes.
    pub least_replicas: usize,
    /// Whether a shard may have more replicas than are wanted.
    pub keeps_surplus: bool,
    /// Whether the slots have ever been assigned.
    pub is_formed: bool,
    /// The number of shards over which slots are being spread.
    pub resizing_to: Option<usize>,
    /// A node, and the spare that is taking its place.
    pub relocation: Option<(usize, usize)>,
    /// Whether slots move to even out memory and load.
    pub balances: bool,
}

/// How long a node has been down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Absence {
    /// In milliseconds.
    pub duration: u64,
    /// It is no longer expected back.
    pub is_dead: bool,
}

/// The state of a [`Member`], beyond its role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Its shard. A primary that has been replaced stays in it.
    pub shard: NodeId,
    /// Its absence, if it is down.
    pub absence: Absence,
    /// The milliseconds since it joined the cluster, if it has not restarted since.
    pub joined_ago: Option<u64>,
    /// It has been up for a while.
    pub is_stable: bool,
    /// A node of its host was a poor primary not long ago.
    pub is_on_sick_host: bool,
    /// An operator wants it empty.
    pub is_draining: bool,
    /// As a primary it leads its shard, and as a replica it has caught up.
    pub is_ready: bool,
    /// Its configuration lets it be a primary.
    pub is_eligible: bool,
    /// Why it could not serve clients now.
    pub hindrance: Option<Hindrance>,
    /// It may lack durable writes.
    pub is_out_of_sync: bool,
    /// It is a primary without keys.
    pub is_empty: bool,
    /// It takes part in a failover or a move of slots. If it is down, its shard has released slots
    /// that the target may yet decline.
    pub is_busy: bool,
    /// Some majority still counts it.
    pub is_witness: bool,
    /// Its memory.
    pub memory: Memory,
    /// The load of all its slots in the last few seconds.
    pub load: u64,
    /// The figures of its slots, if [`SlotMoves::wanted_age`] has asked for them.
    pub usage: Usage,
    /// A backup is reading it, or has just done so.
    pub is_backing_up: bool,
    /// It is a replica that has failed to catch up for too long.
    pub cannot_sync: bool,
    /// It has been such a replica not long ago.
    pub has_failed_to_sync: bool,
}

/// A primary that replies, and the other nodes of its shard.
#[derive(Clone, Debug)]
struct Shard {
    primary: usize,
    /// The nodes that reply, the primary first.
    nodes: Vec<usize>,
    absent: Vec<usize>,
}

impl Shard {
    fn replicas(&self) -> &[usize] {
        &self.nodes[1..]
    }
}

/// Steps with their purpose; `None` leaves the turn to the next priority.
type Steps = Option<(StepReason, Vec<Action>)>;

/// The observed cluster, grouped by shard.
struct Planner<'a> {
    wanted: &'a Wanted,
    members: &'a [Member],
    conditions: &'a [Condition],
    /// The shards with slots whose primaries are ready.
    serving: Vec<Shard>,
    /// The primaries that have replicas but no slots.
    slotless: Vec<Shard>,
    sites: Vec<Site>,
    /// For each node, the index of its shard in `serving`.
    homes: Vec<Option<usize>>,
    /// The nodes that have a place in a shard.
    occupied: Tally,
    /// The places that serving shards have open.
    vacancies: Vacancies,
}

/// Decides what to do next. `conditions` has an entry for each member, and `now` is a monotonic
/// time in milliseconds.
pub fn next_steps(
    wanted: &Wanted,
    members: &[Member],
    conditions: &[Condition],
    moves: &mut SlotMoves,
    now: u64,
) -> Decision {
    assert_eq!(members.len(), conditions.len(), "each member has a condition");
    let planner = Planner::new(wanted, members, conditions);
    let spares = planner.live().filter(|&node| planner.is_spare(node)).collect();
    let is_replicated = planner.is_replicated();
    let mut decision = Decision { spares, is_replicated, ..Decision::default() };
    moves.begin_round(now);
    planner.watch_pressures(moves);
    decision.steps = planner.choose(&mut decision, moves);
    for action in decision.steps.iter().flat_map(|(_, actions)| actions) {
        let is_fit = match action {
            Action::Serve { primaries } => primaries.iter().all(|&node| planner.can_serve(node)),
            Action::TakeOver { node, .. } | Action::Move { to: node, .. } => {
                planner.can_serve(*node)
            }
            Action::Replicate { node, .. } => planner.can_keep_data(*node),
            _ => true,
        };
        debug_assert!(is_fit, "{action:?} is for a node that cannot serve");
    }
    decision
}

impl<'a> Planner<'a> {
    fn new(wanted: &'a Wanted, members: &'a [Member], conditions: &'a [Condition]) -> Planner<'a> {
        let mut planner = Planner {
            wanted,
            members,
            conditions,
            serving: Vec::new(),
            slotless: Vec::new(),
            sites: Site::of_all(members),
            homes: vec![None; members.len()],
            occupied: Tally::default(),
            vacancies: Vacancies::default(),
        };
        let mut replicas = vec![Vec::new(); members.len()];
        let mut by_shard: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (node, member) in members.iter().enumerate() {
            by_shard.entry(conditions[node].shard).or_default().push(node);
            if let Some(primary) = member.replica_of.filter(|_| !member.is_down) {
                replicas[primary].push(node);
            }
        }
        let leads = |&node: &usize| members[node].replica_of.is_none() && conditions[node].is_ready;
        for primary in planner.live().filter(leads) {
            let nodes = [&[primary], &replicas[primary][..]].concat();
            let mut absent = by_shard[&conditions[primary].shard].clone();
            absent.retain(|node| !nodes.contains(node));
            let shard = Shard { primary, nodes, absent };
            if !members[primary].slots.is_empty() {
                for &node in &shard.nodes {
                    planner.homes[node] = Some(planner.serving.len());
                }
                planner.serving.push(shard);
            } else if shard.nodes.len() > 1 {
                planner.slotless.push(shard);
            }
        }
        let shards = planner.serving.iter().chain(&planner.slotless);
        planner.occupied = planner.tally(shards.flat_map(|shard| planner.staying(shard)));
        planner.vacancies = planner.find_vacancies();
        planner
    }

    fn choose(&self, decision: &mut Decision, moves: &mut SlotMoves) -> Steps {
        let outage = self.outage();
        decision.obstacles.extend(outage.clone());
        let copies = self.add_copies(decision);
        // Without all slots served, any node may turn out to have the last copy of some.
        if copies.is_some() || outage.is_some() {
            return copies;
        }
        if let Some(node) = self.live().find(|&node| self.conditions[node].is_busy) {
            decision.obstacles.insert(0, Obstacle::Busy(self.place(node)));
            return self.steps_beside_busy(decision, moves);
        }
        let healing = [
            Planner::continue_relocation,
            Planner::hand_over_leaving,
            Planner::remove_copies,
            Planner::empty_leftovers,
            Planner::forget_dead,
            Planner::separate_copies,
        ];
        let steps = healing.into_iter().find_map(|steps| steps(self, decision));
        let steps = steps.or_else(|| self.resize(decision, moves));
        let steps = steps.or_else(|| self.balance(decision, moves));
        if steps.is_some() || decision.obstacles.contains(&Obstacle::Measuring) {
            return steps;
        }
        self.spread_primaries(decision)
    }

    /// The steps of the shards that take no part in a running failover or move.
    fn steps_beside_busy(&self, decision: &mut Decision, moves: &mut SlotMoves) -> Steps {
        moves.note_progress();
        let steps = self.remove_copies(decision).or_else(|| self.forget_dead(decision));
        // A failover needs a quiet cluster, so further moves must not keep it busy.
        if steps.is_some() || self.hand_over_leaving(decision).is_some() {
            return steps;
        }
        self.continue_moves(moves)
    }

    fn outage(&self) -> Option<Obstacle> {
        let served: usize = self.serving.iter().map(|it| self.slot_count(it)).sum();
        if served == SLOT_COUNT || !self.wanted.is_formed {
            return None;
        }
        let is_unserved =
            |&node: &usize| self.homes[node].is_none() && !self.members[node].slots.is_empty();
        Some(match (0..self.members.len()).find(is_unserved) {
            Some(node) if self.members[node].is_down => Obstacle::PrimaryDown(self.place(node)),
            Some(node) if self.conditions[node].is_busy => Obstacle::Busy(self.place(node)),
            Some(node) => Obstacle::PrimaryUnready(self.place(node)),
            None => Obstacle::Unassigned(SLOT_COUNT - served),
        })
    }

    fn is_replicated(&self) -> bool {
        let has_copies = |shard: &Shard| self.count_ready(&shard.nodes) >= self.copies();
        self.wanted.is_formed && self.outage().is_none() && self.serving.iter().all(has_copies)
    }

    fn live(&self) -> impl Iterator<Item = usize> + use<'a> {
        let members = self.members;
        (0..members.len()).filter(move |&node| !members[node].is_down)
    }

    fn place(&self, node: usize) -> String {
        self.members[node].place.clone()
    }

    fn slot_count(&self, shard: &Shard) -> usize {
        self.members[shard.primary].slots.len()
    }

    /// The nodes that each shard should have.
    fn copies(&self) -> usize {
        self.wanted.replicas.max(self.wanted.least_replicas) + 1
    }

    fn is_spare(&self, node: usize) -> bool {
        let member = &self.members[node];
        let condition = &self.conditions[node];
        condition.is_empty
            && condition.is_ready
            && !condition.is_busy
            && !condition.is_draining
            && !member.is_arbiter
            && member.replica_of.is_none()
            && member.slots.is_empty()
            && self.slotless.binary_search_by_key(&node, |shard| shard.primary).is_err()
    }

    /// Whether a node is to leave its shard. A relocated one stays until its successor is there.
    fn is_leaving(&self, node: usize) -> bool {
        let is_relocated = self.wanted.relocation.is_some_and(|(old, new)| {
            old == node && self.shard_of(old).is_some_and(|shard| shard.nodes.contains(&new))
        });
        self.conditions[node].is_draining || is_relocated || self.is_superseded(node)
    }

    /// Whether a replica cannot sync, and its shard has enough other nodes.
    fn is_superseded(&self, node: usize) -> bool {
        let is_useful = |&&other: &&usize| {
            !self.conditions[other].cannot_sync && !self.conditions[other].is_draining
        };
        let has_enough =
            |shard: &Shard| shard.nodes.iter().filter(is_useful).count() >= self.copies();
        self.conditions[node].cannot_sync && self.shard_of(node).is_some_and(has_enough)
    }

    /// Whether no node of a shard takes part in a failover or a move.
    fn is_quiet(&self, shard: &Shard) -> bool {
        shard.nodes.iter().chain(&shard.absent).all(|&node| !self.conditions[node].is_busy)
    }

    fn shard_of(&self, node: usize) -> Option<&Shard> {
        self.homes[node].map(|at| &self.serving[at])
    }

    fn staying(&self, shard: &Shard) -> Vec<usize> {
        shard.nodes.iter().copied().filter(|&node| !self.is_leaving(node)).collect()
    }

    fn count_ready(&self, nodes: &[usize]) -> usize {
        nodes.iter().filter(|&&node| self.conditions[node].is_ready).count()
    }

    fn is_whole(&self, shard: &Shard) -> bool {
        let counts = |&&node: &&usize| self.conditions[node].is_ready && !self.is_leaving(node);
        shard.nodes.iter().filter(counts).count() >= self.copies()
    }

    /// Names a replica of the shard that has yet to catch up.
    fn syncing(&self, shard: &Shard) -> Option<Obstacle> {
        let node = self.staying(shard).into_iter().find(|&it| !self.conditions[it].is_ready)?;
        Some(Obstacle::Syncing { node: self.place(node), primary: self.place(shard.primary) })
    }

    fn can_take_over(&self, node: usize) -> bool {
        let condition = &self.conditions[node];
        condition.is_ready && condition.is_eligible && !condition.is_out_of_sync
    }

    /// Whether some replicas are in sync, but none of them may be a primary. A further replica may
    /// find the in-sync set full, so that the primary cannot be replaced.
    fn has_only_ineligible_in_sync(&self, shard: &Shard) -> bool {
        let is_in_sync = |node: usize| {
            let condition = &self.conditions[node];
            condition.is_ready && !condition.is_out_of_sync
        };
        let replicas = shard.replicas();
        replicas.iter().any(|&node| is_in_sync(node))
            && !replicas.iter().any(|&node| self.can_take_over(node))
    }

    /// Whether a node may become a primary, or get slots, right now.
    fn can_serve(&self, node: usize) -> bool {
        self.conditions[node].hindrance.is_none()
    }

    /// Whether it is no use to wait until a node can serve.
    fn needs_repair(&self, node: usize) -> bool {
        self.conditions[node].hindrance.is_some_and(|why| !why.is_passing())
    }

    fn hindered(&self, node: usize) -> Option<Obstacle> {
        self.conditions[node].hindrance.map(|why| Obstacle::Hindered(self.place(node), why))
    }

    fn can_keep_data(&self, node: usize) -> bool {
        !self.conditions[node].hindrance.is_some_and(Hindrance::bars_copies)
    }

    fn can_copy(&self, node: usize, primary: usize) -> bool {
        self.can_keep_data(node)
            && self.conditions[node].memory.can_copy(self.conditions[primary].memory)
    }
}

fn without(nodes: &[usize], node: usize) -> Vec<usize> {
    nodes.iter().copied().filter(|&other| other != node).collect()
}
