//! The steps of a plan, computed from the current state of the nodes and the desired layout.
//!
//! A plan names only what is missing. So the plan after an interruption is the rest of the first.

use tessera_slot::{SLOT_COUNT, SlotSet};

use super::Memory;
use super::balance::{Move, Side, Terms, spread, surplus};
use super::division::{Scale, ample_bytes, divide};
use super::layout::{Layout, Overlap};
use super::shares::capacities;

/// A node, as far as planning needs to know it. Nodes are named by their indexes in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Its node id.
    pub id: String,
    /// Its address as `host:port`.
    pub place: String,
    /// Its `cluster-host-id`, or else its IP.
    pub host: String,
    /// Its availability zone; empty if it has none.
    pub zone: String,
    /// It only votes, and refuses slots and replicas.
    pub is_arbiter: bool,
    /// Its primary's index; `None` for a primary.
    pub replica_of: Option<usize>,
    /// The slots that it serves.
    pub slots: SlotSet,
    /// It does not reply.
    pub is_down: bool,
    /// The others do not know it yet.
    pub is_new: bool,
    /// Its memory, if the shares are to follow it.
    pub memory: Memory,
}

impl Member {
    pub(crate) fn is_serving(&self) -> bool {
        self.replica_of.is_none() && !self.slots.is_empty()
    }
}

/// The desired layout of the cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum Goal {
    /// A new cluster of all nodes, with so many replicas for each primary.
    Create(usize),
    /// These join, with so many replicas for each new primary.
    Grow(Vec<usize>, usize),
    /// These leave.
    Shrink(Vec<usize>),
    /// Each of these primaries gets its part of all.
    Rebalance(Vec<(usize, f64)>),
    /// The second takes the place of the first.
    Replace(usize, usize),
}

/// One step of a plan. Nodes are given by their indexes among the members.
#[allow(missing_docs, reason = "each variant explains its fields")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A node gets slots that nobody has.
    Serve { node: usize, slots: Box<SlotSet> },
    /// A node becomes known to all. `learns`: it gets the cluster's functions before.
    Join { node: usize, learns: bool },
    /// A node becomes a replica.
    Replicate { node: usize, primary: usize },
    /// Slots move with their keys.
    Move { from: usize, to: usize, slots: Box<SlotSet> },
    /// A replica becomes the primary of its shard, once it has all data.
    TakeOver { node: usize, from: usize },
    /// All others forget a node.
    Leave { node: usize },
}

/// Why there is no plan. Nodes are given by their addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// A node of a new cluster has slots or a primary that the layout does not give it.
    #[error("{0} is part of a cluster that was made otherwise")]
    OtherLayout(String),
    /// A new replica serves slots.
    #[error("{0} has slots already, so it cannot become a replica")]
    HasSlots(String),
    /// A new primary is a replica.
    #[error("{0} is a replica already, so it cannot get slots")]
    IsReplica(String),
    /// All primaries with slots are to leave.
    #[error("no primary with slots is left that could take those of the others")]
    NoPrimaryLeft,
    /// A node is to replace itself.
    #[error("{0} cannot take its own place")]
    SameNode(String),
    /// The node to replace is down and still has its slots.
    #[error(
        "{0} does not answer, and no replica has taken over for it: nobody has its data. Start \
             it again first"
    )]
    PrimaryDown(String),
    /// The replacement serves slots.
    #[error("{0} has slots of its own, so it cannot take another's place")]
    ReplacementServes(String),
    /// The replacement has no primary to replicate.
    #[error("there is no primary with slots")]
    NoPrimary,
    /// No node of a new cluster can serve slots.
    #[error("all nodes are arbiters, which cannot serve slots")]
    OnlyArbiters,
    /// An arbiter is to replace a data node, or the reverse.
    #[error("{0} is an arbiter, and the other node is not. Use grow and shrink")]
    OneArbiter(String),
    /// Some slots have no reachable owner; this is their number.
    #[error(
        "No node that answers has the other {0} slots. Start theirs again, or let \
             `tessera cluster fix` give them to others"
    )]
    Uncovered(usize),
}

/// All steps, in their order. `weights`: what each slot weighs.
pub fn plan(members: &[Member], goal: &Goal, weights: &[f64]) -> Result<Vec<Step>, PlanError> {
    match goal {
        Goal::Create(replicas) => create(members, *replicas),
        Goal::Grow(new, replicas) => grow(members, new, *replicas, weights),
        Goal::Shrink(leaving) => shrink(members, leaving, weights),
        Goal::Rebalance(parts) => Ok(rebalance(members, parts, weights)),
        Goal::Replace(old, new) => replace(members, *old, *new),
    }
}

fn join(members: &[Member], node: usize, learns: bool) -> Option<Step> {
    members[node].is_new.then_some(Step::Join { node, learns })
}

fn replicate(members: &[Member], node: usize, primary: usize) -> Option<Step> {
    (members[node].replica_of != Some(primary)).then_some(Step::Replicate { node, primary })
}

fn moves(moves: Vec<Move>, nodes: &[usize]) -> impl Iterator<Item = Step> {
    moves.into_iter().map(move |Move { from, to, slots }| Step::Move {
        from: nodes[from],
        to: nodes[to],
        slots,
    })
}

/// The moves that give these nodes their shares of both the weights and the slots.
fn resize(members: &[Member], nodes: &[usize], sides: &[Side], weights: &[f64]) -> Vec<Step> {
    let ample: Vec<f64> = nodes.iter().map(|&node| ample_bytes(members[node].memory)).collect();
    moves(divide(sides, Scale { weights, negligible: 0.0, ample: &ample }), nodes).collect()
}

fn create(members: &[Member], replicas: usize) -> Result<Vec<Step>, PlanError> {
    let deal = Layout::spread(members, 0..members.len(), replicas);
    if deal.primaries.is_empty() {
        return Err(PlanError::OnlyArbiters);
    }
    let foreign = |node: usize| PlanError::OtherLayout(members[node].place.clone());
    let mut steps = Vec::new();
    for step in deal.steps() {
        steps.extend(match step {
            Step::Serve { node, slots } => {
                let Member { slots: own, replica_of, .. } = &members[node];
                if replica_of.is_some() || own.iter().any(|slot| !slots.contains(slot)) {
                    return Err(foreign(node));
                }
                let missing: SlotSet = slots.iter().filter(|slot| !own.contains(*slot)).collect();
                (!missing.is_empty()).then(|| Step::Serve { node, slots: Box::new(missing) })
            }
            Step::Join { node, learns } => join(members, node, learns),
            Step::Replicate { node, .. } if !members[node].slots.is_empty() => {
                return Err(foreign(node));
            }
            Step::Replicate { node, primary } => replicate(members, node, primary),
            step => Some(step),
        });
    }
    Ok(steps)
}

fn grow(
    members: &[Member],
    new: &[usize],
    replicas: usize,
    weights: &[f64],
) -> Result<Vec<Step>, PlanError> {
    // Nodes that got slots before an interruption stay primaries.
    let mut new = new.to_vec();
    new.sort_by_key(|&node| members[node].slots.is_empty());
    let deal = Layout::spread(members, new.iter().copied(), replicas);
    let primaries: Vec<usize> = deal.primaries.iter().map(|(node, _)| *node).collect();
    let new_replicas = deal.replicas;
    if let Some((node, _)) = new_replicas.iter().find(|(node, _)| !members[*node].slots.is_empty())
    {
        return Err(PlanError::HasSlots(members[*node].place.clone()));
    }
    if let Some(&node) = primaries.iter().find(|&&node| members[node].replica_of.is_some()) {
        return Err(PlanError::IsReplica(members[node].place.clone()));
    }
    let mut steps: Vec<Step> =
        primaries.iter().filter_map(|&node| join(members, node, true)).collect();
    steps.extend(deal.arbiters.iter().filter_map(|&node| join(members, node, false)));
    if primaries.is_empty() {
        return Ok(steps);
    }
    steps.extend(new_replicas.iter().filter_map(|(node, _)| join(members, *node, false)));
    steps.extend(
        new_replicas.iter().filter_map(|&(node, primary)| replicate(members, node, primary)),
    );
    let others = (0..members.len()).filter(|at| !new.contains(at) && members[*at].is_serving());
    let nodes: Vec<usize> = others.chain(primaries.iter().copied()).collect();
    let side = |(&node, part): (&usize, f64)| {
        let takes = primaries.contains(&node);
        Side { gives: !takes, takes, ..Side::new(members[node].slots.clone(), part) }
    };
    let sides: Vec<Side> = nodes.iter().zip(parts_by_memory(members, &nodes)).map(side).collect();
    steps.extend(resize(members, &nodes, &sides, weights));
    Ok(steps)
}

/// The shares of these nodes in relation to each other.
pub fn parts_by_memory(members: &[Member], nodes: &[usize]) -> Vec<f64> {
    capacities(&nodes.iter().map(|&node| members[node].memory).collect::<Vec<_>>())
}

fn shrink(members: &[Member], leaving: &[usize], weights: &[f64]) -> Result<Vec<Step>, PlanError> {
    let stays = |at: &usize| !leaving.contains(at);
    let heirs: Vec<usize> =
        (0..members.len()).filter(|at| stays(at) && members[*at].is_serving()).collect();
    if heirs.is_empty() {
        return Err(PlanError::NoPrimaryLeft);
    }
    let nodes: Vec<usize> = heirs.iter().chain(leaving).copied().collect();
    let side = |(&node, part): (&usize, f64)| Side {
        gives: !stays(&node),
        ..Side::new(members[node].slots.clone(), part)
    };
    let parts = parts_by_memory(members, &heirs).into_iter().chain(std::iter::repeat(0.0));
    let sides: Vec<Side> = nodes.iter().zip(parts).map(side).collect();
    let mut steps: Vec<Step> = resize(members, &nodes, &sides, weights);
    // Replicas that lose their primary go to where fewest are, in another zone if possible.
    let mut replica_of: Vec<Option<usize>> =
        members.iter().map(|member| member.replica_of).collect();
    for node in (0..members.len()).filter(stays) {
        if members[node].replica_of.is_some_and(|primary| leaving.contains(&primary)) {
            let count = |primary: usize| {
                let own = (0..members.len()).filter(|at| replica_of[*at] == Some(primary));
                own.filter(stays).count()
            };
            let rank = |&heir: &usize| (count(heir), Overlap::of(members, &[(node, heir)]));
            let primary = heirs.iter().copied().min_by_key(rank).unwrap_or(heirs[0]);
            replica_of[node] = Some(primary);
            steps.push(Step::Replicate { node, primary });
        }
    }
    steps.extend(leaving.iter().map(|&node| Step::Leave { node }));
    Ok(steps)
}

fn rebalance(members: &[Member], parts: &[(usize, f64)], weights: &[f64]) -> Vec<Step> {
    let nodes: Vec<usize> = parts.iter().map(|(node, _)| *node).collect();
    let sides = sides(members, parts);
    // A primary without slots is a new shard, which needs its share of the keys to come.
    match sides.iter().any(|side| side.takes && side.slots.is_empty()) {
        true => resize(members, &nodes, &sides, weights),
        false => moves(spread(&sides, weights), &nodes).collect(),
    }
}

fn sides(members: &[Member], parts: &[(usize, f64)]) -> Vec<Side> {
    let side = |&(node, part): &(usize, f64)| Side::new(members[node].slots.clone(), part);
    parts.iter().map(side).collect()
}

/// How many percent the node that is furthest from its share is away from it.
pub fn imbalance(members: &[Member], parts: &[(usize, f64)], weights: &[f64]) -> f64 {
    let sides = sides(members, parts);
    let all: f64 = sides.iter().map(|side| super::balance::weigh(&side.slots, weights)).sum();
    let sum: f64 = parts.iter().map(|(_, part)| part).sum();
    let surplus = surplus(&sides, Terms::even(&sides, weights)).into_iter().zip(parts);
    let percent = |(surplus, (_, part)): (f64, &(usize, f64))| match all * part / sum {
        0.0 if surplus == 0.0 => 0.0,
        share => 100.0 * surplus.abs() / share,
    };
    surplus.map(percent).fold(0.0, f64::max)
}

fn replace(members: &[Member], old: usize, new: usize) -> Result<Vec<Step>, PlanError> {
    if old == new {
        return Err(PlanError::SameNode(members[old].place.clone()));
    }
    let place = &members[new].place;
    let primary = members[old].replica_of.unwrap_or(old);
    if members[old].is_down && members[old].is_serving() {
        return Err(PlanError::PrimaryDown(members[old].place.clone()));
    }
    let leave = Step::Leave { node: old };
    match (members[old].is_arbiter, members[new].is_arbiter) {
        (true, true) => return Ok(join(members, new, false).into_iter().chain([leave]).collect()),
        (true, false) => return Err(PlanError::OneArbiter(members[old].place.clone())),
        (false, true) => return Err(PlanError::OneArbiter(place.clone())),
        (false, false) => {}
    }
    if primary == new {
        return Ok(vec![leave]);
    }
    if members[new].is_serving() {
        return Err(PlanError::ReplacementServes(place.clone()));
    }
    // Nobody knows whose replica a failed node would be now.
    let primary = match members[old].is_down && primary == old {
        false => primary,
        true => {
            let count = |primary: &usize| {
                let replica_of =
                    |at: &usize| members[*at].replica_of == Some(*primary) && *at != new;
                (0..members.len()).filter(replica_of).count()
            };
            let serving = (0..members.len()).filter(|at| members[*at].is_serving());
            let rank = |at: &usize| (count(at), Overlap::of(members, &[(new, *at)]));
            serving.min_by_key(rank).ok_or(PlanError::NoPrimary)?
        }
    };
    let mut steps: Vec<Step> = join(members, new, false).into_iter().collect();
    steps.extend(replicate(members, new, primary));
    if primary == old {
        steps.push(Step::TakeOver { node: new, from: old });
    }
    steps.push(leave);
    Ok(steps)
}

/// The members as they are after these steps. Those that leave have nothing.
pub fn after(members: &[Member], steps: &[Step]) -> Vec<Member> {
    let mut after = members.to_vec();
    steps.iter().for_each(|step| take(&mut after, step));
    after
}

pub(crate) fn take(members: &mut [Member], step: &Step) {
    match step {
        Step::Serve { node, slots } => {
            members[*node].slots = members[*node].slots.iter().chain(slots.iter()).collect();
        }
        Step::Join { node, .. } => members[*node].is_new = false,
        Step::Replicate { node, primary } => members[*node].replica_of = Some(*primary),
        Step::Move { from, to, slots } => {
            for slot in slots.iter() {
                members[*from].slots.remove(slot);
                members[*to].slots.insert(slot);
            }
        }
        Step::TakeOver { node, from } => {
            members[*node].slots = std::mem::take(&mut members[*from].slots);
            members[*node].replica_of = None;
            members[*from].replica_of = Some(*node);
            let new_replicas = members.iter_mut().filter(|one| one.replica_of == Some(*from));
            new_replicas.for_each(|one| one.replica_of = Some(*node));
        }
        Step::Leave { node } => members[*node] = Member { is_new: true, ..Member::default() },
    }
}

/// Why nothing can be planned: a slot has no owner that replies. `None`: all is well.
pub fn uncovered(members: &[Member]) -> Option<PlanError> {
    let up = members.iter().filter(|member| !member.is_down);
    let covered: SlotSet = up.flat_map(|member| member.slots.iter()).collect();
    let missing = SLOT_COUNT - covered.len();
    (missing > 0).then_some(PlanError::Uncovered(missing))
}

#[cfg(test)]
mod tests;
