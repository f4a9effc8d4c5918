//! Turns a request into a plan.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::Value;
use tessera_admin::ops::plan::{Change, NodeShare, PlannedStep, Summary};
use tessera_admin::ops::{self, Context, Event, Operator, Options, Question, Share};
use tessera_admin::protection::Protection;
use tessera_admin::view::{SeenNode, show_ranges};

use super::autopilot::{self, Request};
use crate::ActionSettings;
use crate::failure::{Code, Failure};
use crate::link::{Link, Place};
use crate::monitor::Monitor;

/// How long making a plan may take.
const PLAN_TIMEOUT: Duration = Duration::from_secs(60);

/// How a plan is carried out.
pub(super) enum Work {
    Failover(Place),
    Change(Change),
    AddReplica(Place),
    Backup(PathBuf),
    Autopilot(Request),
}

/// An action, as its user is asked to confirm it.
pub(super) struct Plan {
    pub(super) title: String,
    pub(super) steps: Vec<String>,
    pub(super) nodes: Vec<NodeShare>,
    pub(super) warnings: Vec<String>,
    pub(super) work: Work,
    pub(super) options: Options,
}

impl Plan {
    pub(super) fn new(title: String, steps: Vec<String>, work: Work) -> Plan {
        Plan {
            title,
            steps,
            nodes: Vec::new(),
            warnings: Vec::new(),
            work,
            options: Options::default(),
        }
    }
}

/// The cluster, as one node describes it now.
pub(super) struct Planner<'a> {
    monitor: &'a Monitor,
    settings: &'a ActionSettings,
    link: Link,
    /// The address of the node that was asked.
    pub(super) entry: ops::Place,
    pub(super) seen: Vec<SeenNode>,
}

/// The operator of a plan that is only computed. It stops the work at this time.
struct Deadline(Instant);

impl Operator for Deadline {
    fn report(&self, _: Event<'_>) {}

    fn confirm(&self, _: Question) -> std::io::Result<bool> {
        Ok(false)
    }

    fn is_stop_wanted(&self) -> bool {
        Instant::now() > self.0
    }
}

fn address(text: &str) -> Result<Place, Failure> {
    Place::parse(text).ok_or_else(|| Code::Invalid.because("An address has the form host:port."))
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        monitor: &'a Monitor,
        settings: &'a ActionSettings,
    ) -> Result<Planner<'a>, Failure> {
        let snapshot = monitor.watched()?;
        let member = snapshot.members.iter().find(|member| member.is_up);
        let member = member.ok_or_else(|| Code::Unreachable.because("No node answers."))?;
        let mut link = monitor.open(&member.place)?;
        let seen = link.view()?;
        let entry = (member.place.host.clone(), member.place.port);
        Ok(Planner { monitor, settings, link, entry, seen })
    }

    pub(super) fn plan(&mut self, action: &Value) -> Result<Plan, Failure> {
        let kind = action["kind"].as_str();
        let report = autopilot::ask(&mut self.link)?;
        let mut plan = match kind {
            Some("resize") => self.resize(action, report.as_ref()),
            Some("drain") => self.drain(action, report.as_ref()),
            Some("failover") => self.failover(action),
            Some("rebalance") => self.rebalance(action),
            Some("add") => self.add(action),
            Some("remove") => {
                let (node, name) = self.node(&action["node"])?;
                let change = Change::Shrink(self.entry.clone(), vec![node.id.clone()]);
                self.computed(format!("Remove {name}"), change, Options::default())
            }
            Some("backup") => self.backup(),
            _ => Err(Code::Invalid.because("There is no such action.")),
        }?;
        if report.is_some() && !plan.steps.is_empty() {
            plan.warnings.extend(kind.and_then(autopilot::conflict).map(str::to_owned));
        }
        if matches!(kind, Some("add" | "remove")) {
            plan.warnings.extend(self.settings.members_warning.clone());
        }
        Ok(plan)
    }

    /// The member with this id, and its address for people.
    pub(super) fn node(&self, id: &Value) -> Result<(&SeenNode, String), Failure> {
        let is_hex = |node: &&SeenNode| node.id.bytes().all(|byte| byte.is_ascii_hexdigit());
        let node = self.seen.iter().filter(is_hex).find(|node| *id == node.id);
        let node = node.ok_or_else(|| Code::Missing.because("The cluster has no such node."))?;
        let name = if node.myself {
            self.link.place.to_string()
        } else {
            format!("{}:{}", node.host, node.port)
        };
        Ok((node, name))
    }

    fn failover(&self, action: &Value) -> Result<Plan, Failure> {
        let (replica, name) = self.node(&action["node"])?;
        let is_primary =
            || Code::Refused.because(format!("{name} is a primary. Choose a replica."));
        let (primary, old) =
            self.node(&replica.primary.as_deref().ok_or_else(is_primary)?.into())?;
        if primary.failing {
            let why = format!("{old} does not answer, and a planned failover needs it.");
            return Err(Code::Refused.because(why));
        }
        let steps = vec![
            format!("{old} holds back writes until {name} has all data"),
            format!("{name} takes over the slots {}", show_ranges(&primary.ranges)),
            format!("{old} becomes a replica of {name}"),
        ];
        let mut plan =
            Plan::new(format!("Fail over to {name}"), steps, Work::Failover(address(&name)?));
        if let (Some(source), Some(target)) = (self.protection(&old), self.protection(&name))
            && let Some(downgrade) = source.downgrade_to(target)
        {
            plan.warnings.push(format!("Unlike {old}, {name} lacks {}.", downgrade.lacking));
        }
        Ok(plan)
    }

    /// How a member protects its keys; `None` if it cannot be asked.
    fn protection(&self, member: &str) -> Option<Protection> {
        let mut link = self.monitor.open(&Place::parse(member)?).ok()?;
        Protection::ask(&mut link).ok()
    }

    fn rebalance(&self, action: &Value) -> Result<Plan, Failure> {
        let by = action.get("by").map_or(Some("slots"), Value::as_str);
        let (by, share) = match by {
            Some(by @ "slots") => (by, Share::Slots),
            Some(by @ "keys") => (by, Share::Keys),
            Some(by @ "memory") => (by, Share::Bytes),
            Some(by @ "load") => (by, Share::Load),
            _ => return Err(Code::Invalid.because("`by` is slots, keys, memory or load.")),
        };
        let uses_empty_primaries = action["use_empty"] == true;
        let options = Options { share, uses_empty_primaries, ..Options::default() };
        let change = Change::Rebalance(self.entry.clone());
        let mut plan = self.computed(format!("Rebalance by {by}"), change, options)?;
        if by != "slots" && !plan.steps.is_empty() {
            let warning = "The slots are measured again at the start, so the moves may differ.";
            plan.warnings.push(warning.to_owned());
        }
        Ok(plan)
    }

    fn add(&mut self, action: &Value) -> Result<Plan, Failure> {
        let place = address(action["address"].as_str().unwrap_or_default())?;
        // Only a user who may add nodes makes the dashboard connect to a new address. A node checks
        // the right before it refuses these arguments.
        match self.link.call(&["CLUSTER", "MEET", "-", "-"]) {
            Err(failure) if failure.code != Code::Refused => return Err(failure),
            _ => {}
        }
        let new = place.to_string();
        let has_password = !self.monitor.credentials().password.is_empty();
        let change = Change::Grow(self.entry.clone(), vec![new.clone()]);
        // Computing the plan would log in at the address, which the user has not confirmed yet.
        let mut plan = match has_password {
            true => self.grow_unseen(&place, change)?,
            false => self.computed(format!("Add {new}"), change, Options::default())?,
        };
        if action["primary"].as_str().is_some_and(|id| !id.is_empty()) {
            plan = self.add_replica(place, &action["primary"])?;
        }
        if has_password {
            plan.warnings.push(format!(
                "Running this plan sends your password to {new}. Make sure that it is your node."
            ));
        }
        Ok(plan)
    }

    /// The plan of a new primary, made without a login there. `apply` checks that it is empty.
    fn grow_unseen(&self, new: &Place, change: Change) -> Result<Plan, Failure> {
        match self.monitor.gateway().connect(new)?.call(&["CLUSTER", "INFO"]) {
            Err(failure) if failure.code == Code::Refused => {
                return Err(Code::Refused.because(format!("{new}: {failure}")));
            }
            Err(failure) if failure.code != Code::Forbidden => return Err(failure),
            _ => {}
        }
        let steps = vec![
            format!("{new} joins the cluster, if it is empty"),
            format!("A share of the slots moves to {new}"),
        ];
        Ok(Plan::new(format!("Add {new}"), steps, Work::Change(change)))
    }

    fn add_replica(&self, new: Place, primary: &Value) -> Result<Plan, Failure> {
        let (primary, name) = self.node(primary)?;
        if primary.primary.is_some() {
            return Err(Code::Refused.because(format!("{name} is a replica. Choose a primary.")));
        }
        let steps =
            vec![format!("{new} joins the cluster"), format!("{new} becomes a replica of {name}")];
        let mut plan =
            Plan::new(format!("Add {new} as a replica"), steps, Work::AddReplica(new.clone()));
        plan.options.as_replica = true;
        plan.options.primary_id = Some(primary.id.clone());
        if self.protection(&name).is_some_and(|protection| protection.is_durable) {
            plan.warnings.push(format!(
                "{name} has durable writes. They survive a failover to {new} only if it has the \
                 same target-sync-replicas and appendonly."
            ));
        }
        Ok(plan)
    }

    fn backup(&self) -> Result<Plan, Failure> {
        let off = || Code::Forbidden.because("Backups are off. --backup-dir turns them on.");
        let root = self.settings.backup_dir.as_ref().ok_or_else(off)?;
        let directory = root.join(format!("backup-{}", crate::now_ms()));
        let shards = self.seen.iter().filter(|node| !node.ranges.is_empty()).count();
        let steps = vec![
            format!("Each of the {shards} primaries sends a snapshot"),
            format!("The files go to {} on the dashboard's machine", directory.display()),
        ];
        Ok(Plan::new("Back up the cluster".to_owned(), steps, Work::Backup(directory)))
    }

    /// The plan that `tessera cluster plan` shows too.
    fn computed(&self, title: String, change: Change, options: Options) -> Result<Plan, Failure> {
        let connector = self.monitor.gateway().connector(self.monitor.credentials());
        let deadline = Deadline(Instant::now() + PLAN_TIMEOUT);
        let plan = ops::plan::Plan::make(&Context::new(connector, &options, &deadline), &change)?;
        let Summary { steps, nodes, warnings, .. } = plan.summary();
        let steps = steps.iter().map(describe).collect();
        let warnings = warnings.iter().map(ToString::to_string).collect();
        Ok(Plan { title, steps, nodes, warnings, work: Work::Change(change), options })
    }
}

/// A step as a sentence, without the ranges of its slots.
fn describe(step: &PlannedStep) -> String {
    match step {
        PlannedStep::Move { from, to, slots, keys, .. }
        | PlannedStep::Finish { from, to, slots, keys, .. } => {
            format!("{} slots with {keys} keys move from {from} to {to}", slots.0.len())
        }
        step => step.to_string(),
    }
}
