//! The actions that autopilot carries out, and its conflicts with the others.

use serde_json::Value;
use tessera_admin::autopilot::Autopilot;
use tessera_admin::ops::maintain::{self, Maintenance, Shape};
use tessera_admin::ops::{self, Context};
use tessera_slot::SLOT_COUNT;

use super::plan::{Plan, Planner, Work};
use crate::failure::{Code, Failure};
use crate::link::Link;

/// The highest value of `cluster-replicas`.
const REPLICAS_MAX: u64 = 30;

/// A request to autopilot. Nodes are given by their ids.
pub(super) enum Request {
    Resize { shape: Shape, staying: Vec<String> },
    Drain { node: String, is_wanted: bool },
}

impl Request {
    pub(super) fn run(&self, cx: &Context<'_>, entry: &ops::Place) -> Result<(), Failure> {
        let outcome = Maintenance::open(cx, entry).and_then(|mut cluster| match self {
            Request::Resize { shape, staying } => maintain::resize(&mut cluster, *shape, staying),
            Request::Drain { node, is_wanted } => {
                let members = maintain::set_draining(&mut cluster, node, *is_wanted)?;
                let awaited = if *is_wanted { &members[..] } else { &[] };
                awaited.iter().try_for_each(|member| maintain::await_drained(&mut cluster, member))
            }
        });
        outcome.map_err(|error| Code::Refused.because(error.to_string()))
    }
}

/// Autopilot's report; `None` if it is off, or if the user may not ask.
pub(super) fn ask(link: &mut Link) -> Result<Option<Autopilot>, Failure> {
    let info = link.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
    Autopilot::ask(link, &info)
}

/// The warning for an action of this kind in a cluster with autopilot.
pub(super) fn conflict(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "failover" => "Autopilot undoes this failover if it spreads the primaries less evenly.",
        "rebalance" => "Autopilot may undo this at the next resize, or with cluster-balance.",
        "add" => {
            "Autopilot undoes this unless the wanted shape has room for the node. Resize instead."
        }
        "remove" => {
            "Autopilot undoes this by filling the place again. Drain the node or resize instead."
        }
        _ => return None,
    })
}

fn expect_on(report: Option<&Autopilot>) -> Result<&Autopilot, Failure> {
    report.ok_or_else(|| Code::Refused.because("This action needs autopilot, which is off."))
}

impl Planner<'_> {
    pub(super) fn resize(
        &self,
        action: &Value,
        report: Option<&Autopilot>,
    ) -> Result<Plan, Failure> {
        let report = expect_on(report)?;
        let shards = action["shards"].as_u64().filter(|it| (1..=SLOT_COUNT as u64).contains(it));
        let replicas = action["replicas"].as_u64().filter(|it| *it <= REPLICAS_MAX);
        let Some((shards, replicas)) = shards.zip(replicas) else {
            return Err(Code::Invalid
                .because("A cluster has 1 to 16384 shards, and 0 to 30 replicas for each."));
        };
        let stays = |id: &&String| !report.draining.contains(id) && !report.drained.contains(id);
        let staying: Vec<String> =
            self.seen.iter().map(|node| &node.id).filter(stays).cloned().collect();
        let needed = shards * (1 + replicas);
        let missing = needed.saturating_sub(staying.len() as u64);
        let steps = vec![
            format!("The wanted shape becomes {shards} shard(s) with {replicas} replica(s) each"),
            "Autopilot then moves the slots and the replicas, as the overview shows".to_owned(),
        ];
        let shape = Shape { shards: shards as u16, replicas: replicas as u8 };
        let work = Work::Autopilot(Request::Resize { shape, staying });
        let mut plan = Plan::new(format!("Resize to {shards} shard(s)"), steps, work);
        if missing > 0 {
            plan.warnings.push(format!("The shape needs {needed} nodes. Start {missing} more."));
        }
        Ok(plan)
    }

    pub(super) fn drain(
        &self,
        action: &Value,
        report: Option<&Autopilot>,
    ) -> Result<Plan, Failure> {
        let report = expect_on(report)?;
        let (node, name) = self.node(&action["node"])?;
        let is_wanted = action["cancel"] != true;
        let work = Work::Autopilot(Request::Drain { node: node.id.clone(), is_wanted });
        if !is_wanted {
            let steps = vec![format!("Autopilot may use {name} again")];
            return Ok(Plan::new(format!("Cancel the drain of {name}"), steps, work));
        }
        let steps = vec![
            format!("Autopilot gives the data and the vote of {name} to other nodes"),
            format!("{name} may then be stopped"),
        ];
        let mut plan = Plan::new(format!("Drain {name}"), steps, work);
        if report.spares.is_empty() && (node.primary.is_some() || !node.ranges.is_empty()) {
            let warning = "There is no spare, so the drain waits for one, or for a smaller shape.";
            plan.warnings.push(warning.to_owned());
        }
        Ok(plan)
    }
}
