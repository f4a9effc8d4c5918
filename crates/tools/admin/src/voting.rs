//! The voter rule and the voters, as nodes report them in CLUSTER INFO.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tessera_client::info_field;

use crate::Query;
use crate::protection::Protection;
use crate::survey::{NodeStatus, Survey, setting};

/// The rule that says whose majority decides failures and elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// The primaries with slots vote, as in Redis.
    #[default]
    Primaries,
    /// A decision needs a majority under both other rules.
    Switching,
    /// The cluster has chosen its voters among all nodes.
    Named,
}

impl Rule {
    /// Its name in CLUSTER INFO.
    pub fn word(self) -> &'static str {
        match self {
            Rule::Primaries => "primaries",
            Rule::Switching => "switching",
            Rule::Named => "named",
        }
    }
}

/// A node's report about the voters. Redis and Valkey have the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voting {
    /// The rule in force.
    pub rule: Rule,
    /// The ids of the named voters.
    pub voters: Vec<String>,
    /// The ids of the next set of voters, during a change.
    pub joining: Vec<String>,
    /// Whether a change of the rule, the voters or its shard's witnesses is still due.
    pub is_changing: bool,
    /// The ids of the members that prevent the switch to named voters.
    pub waiting_for: Vec<String>,
    /// The ids of the arbiters.
    pub arbiters: Vec<String>,
    /// The node's `cluster-host-id` or IP; empty if it does not say.
    pub host: String,
}

impl Voting {
    /// Asks a node. The report is empty if the user may not run CLUSTER INFO.
    pub fn ask<Q: Query>(session: &mut Q) -> Result<Voting, Q::Error> {
        Ok(Voting::read(&session.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default()))
    }

    /// Reads CLUSTER INFO.
    pub fn read(info: &str) -> Voting {
        let text = |name| info_field(info, name).unwrap_or_default();
        let ids = |name| text(name).split_terminator(',').map(str::to_owned).collect();
        Voting {
            rule: match text("cluster_voter_rule") {
                "named" => Rule::Named,
                "switching" => Rule::Switching,
                _ => Rule::Primaries,
            },
            voters: ids("cluster_voters"),
            joining: ids("cluster_voters_joining"),
            is_changing: text("cluster_voters_settled") == "0",
            waiting_for: ids("cluster_voters_waiting_for"),
            arbiters: ids("cluster_arbiters"),
            host: text("cluster_my_host").to_owned(),
        }
    }

    /// The cluster's state: the rule and voters that most of these nodes report, and the arbiters
    /// and awaited members that any of them reports.
    pub fn prevailing<'a>(nodes: impl IntoIterator<Item = &'a NodeStatus>) -> Voting {
        let mut all = Voting::default();
        let mut counts = BTreeMap::new();
        for NodeStatus { voting, .. } in nodes {
            *counts.entry((voting.rule, &voting.voters, &voting.joining)).or_insert(0) += 1;
            all.is_changing |= voting.is_changing;
            all.waiting_for.extend_from_slice(&voting.waiting_for);
            all.arbiters.extend_from_slice(&voting.arbiters);
        }
        for ids in [&mut all.waiting_for, &mut all.arbiters] {
            ids.sort_unstable();
            ids.dedup();
        }
        all.is_changing |= counts.len() > 1;
        if let Some(((rule, voters, joining), _)) = counts.into_iter().max_by_key(|entry| entry.1) {
            all.rule = rule;
            all.voters.clone_from(voters);
            all.joining.clone_from(joining);
        }
        all
    }

    /// The groups in each of which a decision needs a majority.
    pub(crate) fn electorates(&self, survey: &Survey) -> Vec<Electorate> {
        let mut all = vec![
            Electorate { is_named: true, ids: self.voters.clone() },
            Electorate { is_named: true, ids: self.joining.clone() },
        ];
        if self.rule != Rule::Named {
            let replying = survey.nodes.iter().map(|node| (&node.id, &node.slots));
            let missing = survey.missing.iter().map(|node| (&node.id, &node.slots));
            let serving = replying.chain(missing).filter(|(_, slots)| !slots.is_empty());
            let ids = serving.map(|(id, _)| id.clone()).collect();
            all.push(Electorate { is_named: false, ids });
        }
        all.retain(|electorate| !electorate.ids.is_empty());
        all
    }

    /// The ids of all nodes that have a vote under the rule in force.
    pub(crate) fn all_voters(&self, survey: &Survey) -> Vec<String> {
        let electorates = self.electorates(survey).into_iter();
        let mut ids: Vec<String> = electorates.flat_map(|electorate| electorate.ids).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// The rule and the voters, for programs.
    pub fn json(&self, survey: &Survey) -> Value {
        json!({
            "rule": self.rule.word(),
            "voters": self.all_voters(survey),
            "settled": !self.is_changing,
            "waiting_for": self.waiting_for,
            "arbiters": self.arbiters,
        })
    }
}

/// A group of nodes whose majority is needed.
pub(crate) struct Electorate {
    /// Whether they are named voters rather than the primaries with slots.
    pub(crate) is_named: bool,
    pub(crate) ids: Vec<String>,
}

impl Electorate {
    /// The word for its members.
    pub(crate) fn noun(&self) -> &'static str {
        if self.is_named { "voters" } else { "primaries" }
    }

    /// The number of its members among these nodes.
    pub(crate) fn count<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeStatus>) -> usize {
        nodes.into_iter().filter(|node| self.ids.contains(&node.id)).count()
    }

    pub(crate) fn is_majority(&self, count: usize) -> bool {
        2 * count > self.ids.len()
    }
}

/// Whether the directives of these nodes give a cluster of them named voters.
pub(crate) fn will_be_named<'a, Q: Query + 'a>(
    sessions: impl IntoIterator<Item = &'a mut Q>,
) -> Result<bool, Q::Error> {
    let mut is_wanted = false;
    for session in sessions {
        is_wanted |= match setting(session, "cluster-voters")?.as_deref() {
            Some("named") => true,
            Some("auto") => Protection::ask(session)?.can_be_durable,
            _ => return Ok(false),
        };
    }
    Ok(is_wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_the_fields_follows_the_rule_of_redis() {
        assert_eq!(Voting::read("cluster_state:ok\r\n"), Voting::default());
    }

    #[test]
    fn a_stale_report_is_outnumbered() {
        let nodes = ["x,y,z", "a,b,c", "a,b,c"].map(|ids| {
            let info = format!("cluster_voter_rule:named\r\ncluster_voters:{ids}\r\n");
            NodeStatus { voting: Voting::read(&info), ..NodeStatus::default() }
        });
        let voting = Voting::prevailing(&nodes);
        assert_eq!(voting.voters, ["a", "b", "c"]);
        assert!(voting.rule == Rule::Named && voting.is_changing);
    }
}
