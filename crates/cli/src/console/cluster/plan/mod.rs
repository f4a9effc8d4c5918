//! `plan` and `apply`: a cluster becomes larger, smaller or more even.
//!
//! Both look at the nodes, measure what is in the slots (`measure.rs`), and make the same plan
//! ([`tessera_admin::plan`]); `apply` also does it (`carry_out.rs`). Nothing is remembered between
//! two calls: a plan is always made of what the nodes have now. So the same command goes on where
//! it was interrupted.

mod carry_out;
pub(super) mod look;
pub(super) mod measure;
pub(super) mod progress;
mod risks;
mod show;

use std::time::Duration;

use tessera_admin::plan::{self, Goal, Member, Step};
use tessera_admin::size::{Size, sum};
use tessera_slot::SlotSet;

use super::downgrade::Downgrades;
use super::nodes::Cluster;
use super::options::Share;
use super::{Manager, Tone, rebalance};
use crate::console::screen;
use crate::console::session::Failure;
use crate::console::stop::Stop;
use carry_out::Work;
pub(super) use carry_out::ended_by;

/// The help text of `plan`, with its actions.
pub(super) const HELP: &str = "Show what apply would do, and change nothing. The actions: \
                               create host:port ...; grow host:port new-host:port ...; shrink \
                               host:port node ...; rebalance host:port; replace host:port old \
                               new-host:port. --cluster-replicas, --cluster-by, \
                               --cluster-weight, --cluster-use-empty-masters, \
                               --cluster-threshold, --json";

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
struct Plan {
    cluster: Cluster,
    members: Vec<Member>,
    /// The size of each slot.
    sizes: Vec<Size>,
    /// The load of each slot, if the plan needs it.
    load: Option<Vec<f64>>,
    /// To be ended first.
    unfinished: Vec<Moving>,
    steps: Vec<Step>,
    /// The harm that the steps may do, in sentences.
    warnings: Vec<String>,
    /// The protection that keys lose on their new primaries.
    downgrades: Downgrades,
    /// The ids of the new nodes that an earlier call has made replicas. They may lack the data.
    syncing: Vec<String>,
    /// Whether the cluster will have fewer than three voters.
    lacks_voters: bool,
}

/// Makes the plan and shows it. `does`: carries it out, too.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>], does: bool) -> Result<(), Failure> {
    manager.limit_waits();
    let does = does && !manager.options.simulates;
    let mut plan = Plan::make(manager, words)?;
    if does && plan.is_empty() {
        plan.work(manager, &Stop::at_interrupt()?)?.await_ready()?;
    }
    if !manager.wants_json() {
        plan.show(manager);
    } else if !does {
        screen::print(format!("{:#}\n", plan.json(false)));
    }
    for warning in &plan.warnings {
        manager.say(Tone::Warning, &format!("[WARNING] {warning}"));
    }
    if !does || plan.is_empty() {
        if does && manager.wants_json() {
            screen::print(format!("{:#}\n", plan.json(true)));
        }
        return Ok(());
    }
    plan.downgrades.enforce(manager)?;
    if !manager.confirm("Shall this be done?", false)? {
        return Err(Failure::Silent);
    }
    let stop = Stop::at_interrupt()?;
    if !plan.unfinished.is_empty() {
        let unfinished = std::mem::take(&mut plan.unfinished);
        plan.work(manager, &stop)?.finish(&unfinished)?;
        plan = Plan::make(manager, words)?;
        plan.downgrades.enforce(manager)?;
    }
    plan.protect_unreachable_keys(manager)?;
    let mut report = plan.json(true);
    let steps = std::mem::take(&mut plan.steps);
    let losses = plan.work(manager, &stop)?.run(&steps)?;
    if manager.wants_json() {
        report["losses"] = losses.clone().into();
        screen::print(format!("{report:#}\n"));
    } else if losses.is_empty() {
        manager.ok("Done.");
    }
    match losses.is_empty() {
        true => Ok(()),
        false => manager.fail(&format!("[ERR] Done, but keys are lost. {}", losses.join(" "))),
    }
}

/// The action that the first argument names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Create,
    Grow,
    Shrink,
    Rebalance,
    Replace,
}

impl Action {
    /// Reads it; gives the other words.
    fn read<'a>(
        manager: &Manager,
        words: &'a [Vec<u8>],
    ) -> Result<(Action, &'a [Vec<u8>]), Failure> {
        let first = words.first().map(Vec::as_slice).unwrap_or_default();
        let words = words.get(1..).unwrap_or_default();
        let action = match (first, words.len()) {
            (b"create", 1..) => Action::Create,
            (b"grow", 2..) => Action::Grow,
            (b"shrink", 2..) => Action::Shrink,
            (b"rebalance", 0 | 1) => Action::Rebalance,
            (b"replace", 3) => Action::Replace,
            _ => {
                return Err(Failure::Said(format!(
                    "[ERR] It takes an action with its nodes:\n    create host:port ...\n    grow \
                     host:port new-host:port ...\n    shrink host:port node ...\n    rebalance \
                     host:port\n    replace host:port old new-host:port\n`{} help` lists the \
                     options.",
                    manager.names.program
                )));
            }
        };
        Ok((action, words))
    }

    /// Connects to all nodes. Gives the ids of those that the others do not know yet, too.
    fn look(
        self,
        manager: &mut Manager,
        words: &[Vec<u8>],
    ) -> Result<(Cluster, Vec<String>), Failure> {
        if self == Action::Create {
            return look::found(manager, words);
        }
        let mut cluster = look::load(manager, &words[..words.len().min(1)])?;
        let new = match self {
            Action::Grow => &words[1..],
            Action::Replace => &words[2..],
            _ => &[],
        };
        let new = look::newcomers(manager, &mut cluster, new)?;
        Ok((cluster, new))
    }

    /// The desired layout of the cluster; `None`: the nodes to remove have already left.
    fn goal(
        self,
        manager: &Manager,
        (cluster, members): (&Cluster, &[Member]),
        words: &[Vec<u8>],
    ) -> Result<Option<Goal>, Failure> {
        let replicas = manager.options.replicas;
        let named = |words: &[Vec<u8>]| look::named(manager, members, words);
        Ok(match self {
            Action::Create => Some(Goal::Create(replicas)),
            Action::Grow => Some(Goal::Grow(named(&words[1..])?, replicas)),
            Action::Shrink => {
                Some(named(&words[1..])?).filter(|leaving| !leaving.is_empty()).map(Goal::Shrink)
            }
            Action::Rebalance => Some(Goal::Rebalance(rebalance::weights(manager, cluster)?)),
            Action::Replace => {
                let (old, new) = (named(&words[1..2])?, named(&words[2..])?);
                old.first().zip(new.first()).map(|(old, new)| Goal::Replace(*old, *new))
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
    /// Looks at the nodes, and plans what the words ask for.
    fn make(manager: &mut Manager, words: &[Vec<u8>]) -> Result<Plan, Failure> {
        let (action, words) = Action::read(manager, words)?;
        let (mut cluster, new) = action.look(manager, words)?;
        let mut members = look::members(&mut cluster, &new)?;
        let unfinished = look::unfinished(&mut cluster, &members)?;
        for Moving { from, to, slots, .. } in &unfinished {
            // It is planned as if they had arrived.
            for slot in slots.iter().filter(|_| from != to) {
                members[*from].slots.remove(slot);
                members[*to].slots.insert(slot);
            }
        }
        if let Some(why) = plan::uncovered(&members).filter(|_| action != Action::Create) {
            return manager.fail(&format!("[ERR] {why}."));
        }
        let goal = action.goal(manager, (&cluster, &members), words)?;
        let sizes = measure::sizes(&mut cluster, &SlotSet::FULL)?;
        let load = match manager.options.share {
            Share::Load if action != Action::Create => Some(measure::load(&mut cluster)?),
            _ => None,
        };
        let syncing = goal.as_ref().map_or(Vec::new(), |goal| new_replicas(&members, goal));
        let mut plan = Plan {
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
            plan.steps = plan.choose(manager, &goal)?;
            plan.warnings = plan.risks()?;
            plan.compare_users()?;
            plan.lacks_voters = !plan.leaves_three_voters()?;
            plan.compare_protection()?;
        }
        Ok(plan)
    }

    /// The steps to what is wished.
    fn choose(&self, manager: &Manager, goal: &Goal) -> Result<Vec<Step>, Failure> {
        let weights: Vec<f64> = match (manager.options.share, &self.load) {
            (Share::Load, Some(load)) => load.clone(),
            (Share::Keys, _) => self.sizes.iter().map(|size| size.keys as f64).collect(),
            (Share::Bytes, _) => self.sizes.iter().map(|size| size.bytes as f64).collect(),
            _ => vec![1.0; self.sizes.len()],
        };
        if let Goal::Rebalance(parts) = goal
            && plan::imbalance(&self.members, parts, &weights) <= manager.options.threshold
        {
            return Ok(Vec::new());
        }
        plan::plan(&self.members, goal, &weights)
            .or_else(|why| manager.fail(&format!("[ERR] {why}.")))
    }

    fn is_empty(&self) -> bool {
        self.unfinished.is_empty() && self.steps.is_empty()
    }

    /// Gets ready to do it.
    fn work<'a>(&'a mut self, manager: &'a Manager, stop: &'a Stop) -> Result<Work<'a>, Failure> {
        let limit = Duration::from_millis(manager.options.timeout.max(0) as u64) + REPLY_MARGIN;
        let cluster =
            Cluster { nodes: std::mem::take(&mut self.cluster.nodes), missing: Vec::new() };
        let mut work = Work::new(manager, (cluster, self.ids()), &self.sizes, stop);
        work.syncing.clone_from(&self.syncing);
        for node in &mut work.cluster.nodes {
            node.session().connection()?.set_timeout(limit)?;
        }
        Ok(work)
    }

    fn ids(&self) -> Vec<String> {
        self.members.iter().map(|member| member.id.clone()).collect()
    }
}
