//! Decides for each host and zone whether the cluster survives its loss without an operator.
//!
//! Nodes that do not reply count as lost already. The rule for shards is in
//! [`tessera_plan::survival`], which the nodes use too.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tessera_plan::survival::{Outage, Survivor, outages};

use crate::survey::{NodeStatus, Survey};
use crate::voting::Electorate;

/// The risk of durable writes without `min-sync-replicas`.
pub const LONE_PRIMARY_RISK: &str = "A primary that is cut off from its replicas goes on alone. If \
                                     its host then fails, its shard is down until it returns.";

/// A kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    /// The nodes with one `cluster-host-id`, or else with one IP.
    Host,
    /// The nodes with one `availability-zone`.
    Zone,
}

impl Domain {
    /// Its name for people and programs.
    pub fn word(self) -> &'static str {
        match self {
            Domain::Host => "host",
            Domain::Zone => "zone",
        }
    }

    /// The name of a node's domain; empty if it is not known.
    pub fn of(self, node: &NodeStatus) -> &str {
        match self {
            Domain::Host if node.voting.host.is_empty() => &node.host,
            Domain::Host => &node.voting.host,
            Domain::Zone => &node.zone,
        }
    }
}

/// The effect of the loss of one host or zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// Whether it is about a host or a zone.
    pub domain: Domain,
    /// The name of the host or zone.
    pub name: String,
    /// Why the cluster would stop serving; empty if it survives.
    pub problems: Vec<String>,
}

impl Forecast {
    /// The forecast for programs.
    pub fn json(&self) -> Value {
        json!({
            "kind": self.domain.word(),
            "name": self.name,
            "survives": self.problems.is_empty(),
            "problems": self.problems,
        })
    }
}

/// A forecast for each zone, and then for each host.
pub fn forecasts(survey: &Survey) -> Vec<Forecast> {
    let electorates = survey.voting().electorates(survey);
    let mut all = Vec::new();
    for domain in [Domain::Zone, Domain::Host] {
        let names: BTreeSet<&str> = survey.nodes.iter().map(|node| domain.of(node)).collect();
        for name in names.into_iter().filter(|name| !name.is_empty()) {
            let left: Vec<_> = survey.nodes.iter().filter(|node| domain.of(node) != name).collect();
            let problems = problems(survey, &electorates, &left);
            all.push(Forecast { domain, name: name.to_owned(), problems });
        }
    }
    all
}

/// Whether the forecasts hold only for a sudden failure, since a primary may go on alone before it.
pub fn allows_lone_primary(survey: &Survey) -> bool {
    let is_durable = |node: &&NodeStatus| node.sync_settings_in_force().is_some();
    let mut primaries =
        survey.nodes.iter().filter(|node| !node.slots.is_empty()).filter(is_durable);
    primaries.any(|node| required_replicas(node) == 0)
}

/// Why the nodes that are left could not serve all slots.
fn problems(survey: &Survey, electorates: &[Electorate], left: &[&NodeStatus]) -> Vec<String> {
    if left.is_empty() {
        return vec!["no node is left".to_owned()];
    }
    let mut problems = Vec::new();
    for electorate in electorates {
        let count = electorate.count(left.iter().copied());
        if !electorate.is_majority(count) {
            let all = electorate.ids.len();
            problems.push(format!("no majority ({count} of {all} {})", electorate.noun()));
        }
    }
    let stopped = stopped_shards(survey, left);
    for (outage, text) in [
        (Outage::NoLeader, "no eligible replica of"),
        (Outage::TooFewReplicas, "min-sync-replicas stops"),
    ] {
        let ids: Vec<_> = stopped.iter().filter(|it| it.1 == outage).map(|it| it.0).collect();
        if !ids.is_empty() {
            problems.push(format!("{text} {}", survey.places_of(ids)));
        }
    }
    problems
}

/// The shards that the nodes that are left could not serve, by the ids of their primaries.
fn stopped_shards<'a>(survey: &'a Survey, left: &[&'a NodeStatus]) -> Vec<(&'a String, Outage)> {
    let serving = survey.nodes.iter().filter(|node| !node.slots.is_empty());
    let replying: BTreeMap<&String, &NodeStatus> = serving.map(|node| (&node.id, node)).collect();
    let missing = survey.missing.iter().filter(|node| !node.slots.is_empty()).map(|node| &node.id);
    let survivors = left.iter().map(|&node| {
        let primary = node.replica_of.as_ref().unwrap_or(&node.id);
        let is_electable = is_electable(node, replying.get(primary).copied());
        Survivor { id: &node.id, primary, is_electable, required_replicas: required_replicas(node) }
    });
    outages(replying.keys().copied().chain(missing), survivors)
}

/// Whether a replica can replace its primary, which is `None` if it does not reply.
fn is_electable(replica: &NodeStatus, primary: Option<&NodeStatus>) -> bool {
    let has_data = match &primary.unwrap_or(replica).durability {
        Some(report) if report.is_on() => report.members.contains(&replica.id),
        _ => replica.is_linked || primary.is_none(),
    };
    has_data && !replica.never_fails_over
}

/// The number of in-sync replicas that a node needs to accept writes as a primary.
fn required_replicas(node: &NodeStatus) -> usize {
    node.sync_settings_in_force().map_or(0, |settings| settings.minimum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::tests::{healthy, kill, name_voters};
    use crate::durability::{Durability, SyncSettings};
    use crate::voting::Rule;

    /// The fatal losses after a change. Host `a` has two primaries, and each host has a voter.
    fn fatal(rule: Rule, change: fn(&mut Survey)) -> String {
        let mut survey = healthy();
        for (node, host) in survey.nodes.iter_mut().zip("aabbcc".chars()) {
            node.voting.host = host.to_string();
        }
        name_voters(&mut survey, rule, if rule == Rule::Primaries { "" } else { "024" });
        change(&mut survey);
        let fatal = forecasts(&survey).into_iter().filter(|one| !one.problems.is_empty());
        let lines: Vec<_> = fatal.map(|one| format!("{}: {}", one.name, one.problems[0])).collect();
        lines.join("; ")
    }

    #[test]
    fn the_majority_follows_the_rule_in_force() {
        assert_eq!(fatal(Rule::Named, |_| ()), "");
        for rule in [Rule::Primaries, Rule::Switching] {
            assert_eq!(fatal(rule, |_| ()), "a: no majority (1 of 3 primaries)");
        }
        let expected = "a: no majority (1 of 3 voters); b: no majority (1 of 3 voters)";
        assert_eq!(fatal(Rule::Named, |survey| kill(survey, 4)), expected);
    }

    #[test]
    fn each_shard_needs_an_eligible_replica() {
        let changes: [fn(&mut Survey); 4] = [
            |survey| kill(survey, 5),
            |survey| survey.nodes[5].is_linked = false,
            |survey| survey.nodes[5].never_fails_over = true,
            |survey| survey.nodes[2].durability = Some(Durability::default()),
        ];
        for change in changes {
            assert_eq!(fatal(Rule::Named, change), "b: no eligible replica of 10.0.0.2:7000");
        }
    }

    #[test]
    fn only_a_durable_primary_without_a_minimum_goes_on_alone() {
        let with = |target, minimum| {
            let mut survey = healthy();
            let settings = SyncSettings { target, minimum, is_eligible: true };
            survey.nodes[2].sync_settings = Some(settings);
            allows_lone_primary(&survey)
        };
        assert_eq!([with(-1, 0), with(-1, 1), with(0, 0)], [true, false, false]);
    }

    #[test]
    fn a_shard_that_would_refuse_writes_does_not_survive() {
        let found = fatal(Rule::Named, |survey| {
            let settings = SyncSettings { target: -1, minimum: 1, is_eligible: true };
            survey.nodes[2].sync_settings = Some(settings);
        });
        assert_eq!(found, "c: min-sync-replicas stops 10.0.0.2:7000");
    }
}
