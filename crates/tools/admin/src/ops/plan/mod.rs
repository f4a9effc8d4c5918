//! `plan` and `apply`: a cluster becomes larger, smaller or more even.
//!
//! Both look at the nodes, measure what is in the slots (`measure.rs`), and make the same plan
//! ([`crate::plan`]); `apply` also does it (`carry_out.rs`). Nothing is remembered between
//! two calls: a plan is always made of what the nodes have now. So the same command goes on where
//! it was interrupted.

mod carry_out;
pub(super) mod look;
pub(super) mod measure;
mod risks;
mod summary;

use std::time::Duration;

use tessera_client::without_login;
use tessera_slot::SlotSet;

use super::downgrade::Downgrades;
use super::nodes::LiveCluster;
use super::{Context, Error, Obstacle, Place, Question, Risk, Share, rebalance};
use crate::plan::{self, Goal, Member, Step};
use crate::size::{Size, sum};
use carry_out::Work;
pub use summary::{NodeShare, PlannedStep, Ranges, Summary};

/// How long a reply may take beyond what the server itself allows for the move of some keys.
const REPLY_MARGIN: Duration = Duration::from_secs(10);

/// Slots whose move was interrupted, or goes on without us. Nodes by their places.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Moving {
    from: usize,
    to: usize,
    slots: SlotSet,
    /// The nodes do it themselves.
    is_whole: bool,
}

/// Everything that a plan is made of, and the plan.
pub struct Plan {
    change: Change,
    cluster: LiveCluster,
    members: Vec<Member>,
    /// The size of each slot.
    pub sizes: Vec<Size>,
    /// The load of each slot, if the plan needs it.
    pub load: Option<Vec<f64>>,
    /// To be ended first.
    unfinished: Vec<Moving>,
    steps: Vec<Step>,
    /// The harm that the steps may do.
    warnings: Vec<Risk>,
    /// The protection that keys lose on their new primaries.
    downgrades: Downgrades,
    /// The ids of the new nodes that an earlier call has made replicas. They may lack the data.
    syncing: Vec<String>,
    /// Whether the cluster will have fewer than three voters.
    pub lacks_voters: bool,
}

/// A wanted change. The [`Place`] is any member. Other nodes are named by `host:port`, and members
/// also by the beginning of their ids.
#[derive(Clone, Debug)]
pub enum Change {
    /// These nodes form a new cluster.
    Create(Vec<String>),
    /// These nodes join as new shards.
    Grow(Place, Vec<String>),
    /// These members leave.
    Shrink(Place, Vec<String>),
    /// The primaries get even shares.
    Rebalance(Place),
    /// A member is replaced by a new node.
    Replace(Place, [String; 2]),
}

impl Change {
    /// Connects to all nodes. Gives the ids of those that the others do not know yet, too.
    fn look(&self, cx: &Context<'_>) -> Result<(LiveCluster, Vec<String>), Error> {
        let (entry, new) = match self {
            Change::Create(nodes) => return look::found(cx, nodes),
            Change::Grow(entry, new) => (entry, &new[..]),
            Change::Replace(entry, pair) => (entry, &pair[1..]),
            Change::Shrink(entry, _) | Change::Rebalance(entry) => (entry, &[][..]),
        };
        let mut cluster = look::load(cx, entry)?;
        let new = look::newcomers(cx, &mut cluster, new)?;
        Ok((cluster, new))
    }

    /// The desired layout of the cluster; `None`: the nodes to remove have already left.
    fn goal(
        &self,
        cx: &Context<'_>,
        cluster: &LiveCluster,
        members: &[Member],
        newcomers: &[String],
    ) -> Result<Option<Goal>, Error> {
        let named = |names: &[String]| look::named(cx, cluster, members, names);
        Ok(match self {
            Change::Create(_) => Some(Goal::Create(cx.options.replicas)),
            Change::Grow(_, new) => Some(Goal::Grow(named(new)?, cx.options.replicas)),
            Change::Shrink(_, old) => {
                Some(named(old)?).filter(|leaving| !leaving.is_empty()).map(Goal::Shrink)
            }
            Change::Rebalance(_) => {
                let mut parts = rebalance::weights(cx, cluster)?;
                if cx.options.weights.is_empty() {
                    let nodes: Vec<usize> = parts.iter().map(|(node, _)| *node).collect();
                    let by_memory = plan::parts_by_memory(members, &nodes);
                    parts = nodes.into_iter().zip(by_memory).collect();
                }
                Some(Goal::Rebalance(parts))
            }
            Change::Replace(_, pair) => {
                let old = named(&pair[..1])?;
                // The old node leaves last. So if the new one has not joined, it never was there.
                if old.is_empty() && !newcomers.is_empty() {
                    let name = without_login(&pair[0]).to_owned();
                    return Err(Obstacle::NoSuchNode { name }.into());
                }
                old.first()
                    .zip(named(&pair[1..])?.first())
                    .map(|(old, new)| Goal::Replace(*old, *new))
            }
        })
    }
}

/// The ids of the nodes that a goal adds, and that are replicas already.
fn new_replicas(members: &[Member], goal: &Goal) -> Vec<String> {
    let added: Vec<usize> = match goal {
        Goal::Create(_) => (0..members.len()).collect(),
        Goal::Grow(new, _) => new.clone(),
        Goal::Replace(_, new) => vec![*new],
        Goal::Shrink(_) | Goal::Rebalance(_) => Vec::new(),
    };
    let replicas = added.into_iter().filter(|&at| members[at].replica_of.is_some());
    replicas.map(|at| members[at].id.clone()).collect()
}

/// The total size of the slots that a plan moves.
fn total(steps: &[Step], sizes: &[Size]) -> Size {
    let moved = |step: &Step| match step {
        Step::Move { slots, .. } => sum(slots, sizes),
        _ => Size::default(),
    };
    steps.iter().map(moved).fold(Size::default(), |sum, size| sum + size)
}

impl Plan {
    /// Looks at the nodes, and plans a change.
    pub fn make(cx: &Context<'_>, change: &Change) -> Result<Plan, Error> {
        let cx = &cx.expecting_faults();
        let exists = !matches!(change, Change::Create(_));
        let (mut cluster, new) = change.look(cx)?;
        let mut members = look::members(&mut cluster, &new)?;
        let unfinished = look::unfinished(&mut cluster, &members)?;
        for Moving { from, to, slots, .. } in &unfinished {
            // It is planned as if they had arrived.
            for slot in slots.iter().filter(|_| from != to) {
                members[*from].slots.remove(slot);
                members[*to].slots.insert(slot);
            }
        }
        if exists && let Some(why) = plan::uncovered(&members) {
            return Err(Obstacle::Plan(why).into());
        }
        if matches!(cx.options.share, Share::Bytes) {
            measure::memory(&mut cluster, &mut members)?;
        }
        let goal = change.goal(cx, &cluster, &members, &new)?;
        let sizes = measure::sizes(&mut cluster, &SlotSet::FULL)?;
        let load = match cx.options.share {
            Share::Load if exists => Some(measure::load(&mut cluster)?),
            _ => None,
        };
        let syncing = goal.as_ref().map_or(Vec::new(), |goal| new_replicas(&members, goal));
        let mut plan = Plan {
            change: change.clone(),
            cluster,
            members,
            sizes,
            load,
            unfinished,
            steps: Vec::new(),
            warnings: Vec::new(),
            downgrades: Downgrades::default(),
            syncing,
            lacks_voters: false,
        };
        if let Some(goal) = goal {
            plan.steps = plan.choose(cx, &goal)?;
            plan.warnings = plan.risks()?;
            plan.compare_users()?;
            plan.lacks_voters = !plan.leaves_three_voters()?;
            plan.compare_protection()?;
        }
        Ok(plan)
    }

    /// Asks for consent and carries the plan out. An empty plan only waits for new replicas and
    /// voters. The caller must check [`Summary::expect_no_losses`].
    pub fn apply(mut self, cx: &Context<'_>) -> Result<Summary, Error> {
        if self.is_empty() {
            cx.operator.defer_stops()?;
            self.work(cx)?.await_ready()?;
            return Ok(Summary { done: true, ..self.summary() });
        }
        self.downgrades.enforce(cx)?;
        if !cx.operator.confirm(Question::Apply)? {
            return Err(Error::Declined);
        }
        cx.operator.defer_stops()?;
        if !self.unfinished.is_empty() {
            let unfinished = std::mem::take(&mut self.unfinished);
            self.work(cx)?.finish(&unfinished)?;
            self = Plan::make(cx, &self.change)?;
            self.downgrades.enforce(cx)?;
        }
        self.protect_unreachable_keys(cx)?;
        let summary = self.summary();
        let steps = std::mem::take(&mut self.steps);
        let losses = Some(self.work(cx)?.run(&steps)?);
        Ok(Summary { done: true, losses, ..summary })
    }

    /// The steps to what is wished.
    fn choose(&self, cx: &Context<'_>, goal: &Goal) -> Result<Vec<Step>, Error> {
        let weights: Vec<f64> = match (cx.options.share, &self.load) {
            (Share::Load, Some(load)) => load.clone(),
            (Share::Keys, _) => self.sizes.iter().map(|size| size.keys as f64).collect(),
            (Share::Bytes, _) => self.sizes.iter().map(|size| size.bytes as f64).collect(),
            _ => vec![1.0; self.sizes.len()],
        };
        if let Goal::Rebalance(parts) = goal
            && plan::imbalance(&self.members, parts, &weights) <= cx.options.threshold
        {
            return Ok(Vec::new());
        }
        plan::plan(&self.members, goal, &weights).map_err(|why| Obstacle::Plan(why).into())
    }

    fn is_empty(&self) -> bool {
        self.unfinished.is_empty() && self.steps.is_empty()
    }

    /// Gets ready to do it.
    fn work<'a>(&'a mut self, cx: &'a Context<'a>) -> Result<Work<'a>, Error> {
        let limit = Duration::from_millis(cx.options.timeout.max(0) as u64) + REPLY_MARGIN;
        let cluster =
            LiveCluster { nodes: std::mem::take(&mut self.cluster.nodes), missing: Vec::new() };
        let mut work = Work::new(cx, (cluster, self.ids()), &self.sizes);
        work.syncing.clone_from(&self.syncing);
        for node in &mut work.cluster.nodes {
            node.link().connection.set_timeout(limit)?;
        }
        Ok(work)
    }

    fn ids(&self) -> Vec<String> {
        self.members.iter().map(|member| member.id.clone()).collect()
    }
}
