//! Turns a request into a plan.
//!
//! The words of a command are constants, addresses that [`Place::parse`] has accepted, and node ids
//! in hexadecimal. So nothing from a browser or a node can be read as an option.

use std::ffi::OsString;
use std::path::PathBuf;

use serde_json::Value;
use tessera_admin::protection::Protection;
use tessera_admin::view::{SeenNode, parse_nodes, show_ranges};

use super::child;
use crate::ActionSettings;
use crate::failure::{Code, Failure};
use crate::link::{Link, Place};
use crate::monitor::Monitor;

/// How a plan is carried out.
pub(super) enum Work {
    Failover(Place),
    /// The words after `tessera cluster`.
    Command(Vec<OsString>),
    /// The same, with the directory that they name.
    Backup(PathBuf, Vec<OsString>),
}

/// An action, as its user is asked to confirm it.
pub(super) struct Plan {
    pub(super) title: String,
    pub(super) steps: Vec<String>,
    pub(super) nodes: Vec<Value>,
    pub(super) warnings: Vec<String>,
    pub(super) work: Work,
}

impl Plan {
    fn new(title: String, steps: Vec<String>, work: Work) -> Plan {
        Plan { title, steps, nodes: Vec::new(), warnings: Vec::new(), work }
    }
}

/// The cluster, as one node describes it now.
pub(super) struct Planner<'a> {
    monitor: &'a Monitor,
    settings: &'a ActionSettings,
    link: Link,
    /// The address of the node that was asked.
    entry: String,
    pub(super) seen: Vec<SeenNode>,
}

fn words(words: &[&str]) -> Vec<OsString> {
    words.iter().map(OsString::from).collect()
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
        let seen = parse_nodes(&link.call(&["CLUSTER", "NODES"])?.text().unwrap_or_default());
        let entry = address(&member.place.to_string())?.to_string();
        Ok(Planner { monitor, settings, link, entry, seen: seen.unwrap_or_default() })
    }

    pub(super) fn plan(&mut self, action: &Value) -> Result<Plan, Failure> {
        let kind = action["kind"].as_str();
        let mut plan = match kind {
            Some("failover") => self.failover(action),
            Some("rebalance") => self.rebalance(action),
            Some("add") => self.add(action),
            Some("remove") => {
                let (node, name) = self.node(&action["node"])?;
                self.computed(format!("Remove {name}"), &["shrink", &self.entry, &node.id])
            }
            Some("backup") => self.backup(),
            _ => Err(Code::Invalid.because("There is no such action.")),
        }?;
        if matches!(kind, Some("add" | "remove")) {
            plan.warnings.extend(self.settings.members_warning.clone());
        }
        Ok(plan)
    }

    /// The member with this id, and its address for people.
    fn node(&self, id: &Value) -> Result<(&SeenNode, String), Failure> {
        let is_hex = |node: &&SeenNode| node.id.bytes().all(|byte| byte.is_ascii_hexdigit());
        let node = self.seen.iter().filter(is_hex).find(|node| *id == node.id);
        let node = node.ok_or_else(|| Code::Missing.because("The cluster has no such node."))?;
        let name =
            if node.myself { self.entry.clone() } else { format!("{}:{}", node.host, node.port) };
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
            Some(by @ ("slots" | "keys" | "load")) => (by, by),
            Some(by @ "memory") => (by, "bytes"),
            _ => return Err(Code::Invalid.because("`by` is slots, keys, memory or load.")),
        };
        let mut goal = vec!["rebalance", &self.entry, "--cluster-by", share];
        goal.extend((action["use_empty"] == true).then_some("--cluster-use-empty-masters"));
        let mut plan = self.computed(format!("Rebalance by {by}"), &goal)?;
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
        // `tessera cluster plan` would log in at the address, which the user has not confirmed yet.
        let mut plan = match has_password {
            true => self.grow_unseen(&place)?,
            false => self.computed(format!("Add {new}"), &["grow", &self.entry, &new])?,
        };
        if action["primary"].as_str().is_some_and(|id| !id.is_empty()) {
            plan = self.add_replica(&new, &action["primary"])?;
        }
        if has_password {
            plan.warnings.push(format!(
                "Running this plan sends your password to {new}. Make sure that it is your node."
            ));
        }
        Ok(plan)
    }

    /// The plan of a new primary, made without a login there. `apply` checks that it is empty.
    fn grow_unseen(&self, new: &Place) -> Result<Plan, Failure> {
        match self.monitor.cluster().connect(new)?.call(&["CLUSTER", "INFO"]) {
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
        let command = words(&["apply", "grow", &self.entry, &new.to_string()]);
        Ok(Plan::new(format!("Add {new}"), steps, Work::Command(command)))
    }

    fn add_replica(&self, new: &str, primary: &Value) -> Result<Plan, Failure> {
        let (primary, name) = self.node(primary)?;
        if primary.primary.is_some() {
            return Err(Code::Refused.because(format!("{name} is a replica. Choose a primary.")));
        }
        let steps =
            vec![format!("{new} joins the cluster"), format!("{new} becomes a replica of {name}")];
        let command =
            ["add-node", new, &self.entry, "--cluster-slave", "--cluster-master-id", &primary.id];
        let mut plan =
            Plan::new(format!("Add {new} as a replica"), steps, Work::Command(words(&command)));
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
        let mut command = words(&["backup", &self.entry]);
        command.push(directory.clone().into());
        Ok(Plan::new("Back up the cluster".to_owned(), steps, Work::Backup(directory, command)))
    }

    /// A plan that `tessera cluster plan` makes, and `apply` carries out.
    fn computed(&self, title: String, goal: &[&str]) -> Result<Plan, Failure> {
        let command = |verb: &str| words(&[&[verb], goal].concat());
        let made = child::ask(self.settings, self.monitor.credentials(), &command("plan"))?;
        let list = |name: &str| made[name].as_array().cloned().unwrap_or_default();
        let warnings =
            list("warnings").iter().filter_map(Value::as_str).map(str::to_owned).collect();
        let steps = list("steps").iter().map(describe).collect();
        Ok(Plan {
            title,
            steps,
            nodes: list("nodes"),
            warnings,
            work: Work::Command(command("apply")),
        })
    }
}

/// A step of `plan --json` as a sentence.
fn describe(step: &Value) -> String {
    let text = |name: &str| step[name].as_str().unwrap_or_default();
    let (node, from) = (text("node"), text("from"));
    match text("do") {
        "join" => format!("{node} joins the cluster"),
        "follow" => format!("{node} becomes a replica of {}", text("primary")),
        "take-over" => format!("{node} takes over from {from}, once it has all data"),
        "leave" => format!("{node} leaves the cluster"),
        "move" | "finish" => {
            let length = |range: &str| {
                let (first, last) = range.split_once('-').unwrap_or((range, range));
                (last.parse::<usize>().ok()? + 1).checked_sub(first.parse().ok()?)
            };
            let ranges = step["slots"].as_array().into_iter().flatten();
            let slots: usize = ranges.filter_map(|range| length(range.as_str()?)).sum();
            format!("{slots} slots with {} keys move from {from} to {}", step["keys"], text("to"))
        }
        _ => step.to_string(),
    }
}
