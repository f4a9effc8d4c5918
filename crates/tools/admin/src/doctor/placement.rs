//! The findings about hosts and zones whose failure the cluster would not survive.

use std::collections::{BTreeMap, BTreeSet};

use super::Find;
use crate::survey::{NodeStatus, Survey};
use crate::survival::Domain;
use crate::voting::Electorate;

impl Domain {
    /// The domain of all these nodes, if there are several and they share one.
    fn shared_by<'a>(self, nodes: &[&'a NodeStatus]) -> Option<&'a str> {
        let [first, _, ..] = nodes else { return None };
        let name = self.of(first);
        (!name.is_empty() && nodes.iter().all(|node| self.of(node) == name)).then_some(name)
    }

    fn phrase(self) -> &'static str {
        match self {
            Domain::Host => "on one host",
            Domain::Zone => "in one zone",
        }
    }
}

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    let nodes: Vec<&NodeStatus> = survey.nodes.iter().collect();
    let mut located = survey.missing.iter().filter(|node| !node.host.is_empty());
    if Domain::Host.shared_by(&nodes).is_some() && located.all(|node| node.host == nodes[0].host) {
        find(
            false,
            "All nodes are on one host".to_owned(),
            "That is fine for trying things out. If the host fails, everything does.",
        );
    } else {
        voters(survey, Domain::Host, find);
        copies(survey, Domain::Host, find);
    }
    voters(survey, Domain::Zone, find);
    copies(survey, Domain::Zone, find);
}

fn voters(survey: &Survey, domain: Domain, find: &mut Find<'_>) {
    for electorate in survey.voting().electorates(survey) {
        let (noun, advice) = match electorate.is_named {
            true => (
                "voters",
                "If it fails, no majority is left for a failover. That takes nodes in three places; \
                 the third may be an arbiter (cluster-arbiter yes).",
            ),
            false => (
                "voting primaries",
                "If it fails, no majority is left for a failover. Keep fewer than half of the \
                 voters there: run CLUSTER FAILOVER on replicas elsewhere, add nodes, or let the \
                 replicas of a Tessera cluster vote (cluster-voters named).",
            ),
        };
        let all = electorate.ids.len();
        for (name, count) in votes_by_domain(survey, &electorate, domain) {
            // A single voter is half only of fewer than three, which is a finding of its own.
            if !name.is_empty() && count > 1 && 2 * count >= all {
                let what = format!("{count} of the {all} {noun} are {}, {name}", domain.phrase());
                find(false, what, advice);
            }
        }
    }
}

fn votes_by_domain<'a>(
    survey: &'a Survey,
    electorate: &Electorate,
    domain: Domain,
) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for node in survey.nodes.iter().filter(|node| electorate.ids.contains(&node.id)) {
        *counts.entry(domain.of(node)).or_default() += 1;
    }
    for node in survey.missing.iter().filter(|node| electorate.ids.contains(&node.id)) {
        let name = if domain == Domain::Host { node.host.as_str() } else { "" };
        *counts.entry(name).or_default() += 1;
    }
    counts
}

fn copies(survey: &Survey, domain: Domain, find: &mut Find<'_>) {
    let advice = match survey.autopilot() {
        Some(_) => "Start an empty node elsewhere, so that autopilot can move a copy there.",
        None => "Exchange replicas between shards by CLUSTER REPLICATE.",
    };
    for (primary, mut shard) in survey.shards() {
        shard.push(primary);
        let members = primary.durability.as_ref().map_or(&[][..], |report| &report.members);
        let mut in_sync = shard.clone();
        in_sync.retain(|node| members.contains(&node.id));
        let hosts: BTreeSet<&str> = shard.iter().map(|node| Domain::Host.of(node)).collect();
        let together = format!("of the shard of {} are {}", primary.place, domain.phrase());
        let what = if let Some(name) = domain.shared_by(&shard) {
            format!("All copies {together}, {name}")
        } else if let Some(name) = domain.shared_by(&in_sync) {
            format!("All in-sync copies {together}, {name}")
        } else if domain == Domain::Host && hosts.len() < shard.len() {
            format!("Two nodes {together}")
        } else {
            continue;
        };
        find(false, what, advice);
    }
}

#[cfg(test)]
mod tests {
    use super::super::examine;
    use super::super::tests::healthy;

    #[test]
    fn a_host_or_zone_with_half_of_the_voters_or_a_whole_shard_is_named() {
        // A letter for each node: three primaries, then their replicas.
        for (hosts, zones, expected) in [
            ("abcbca", "xyzyzx", ""),
            ("aabbcc", "", "2 of the 3 voting primaries are on one host, a"),
            ("abcdef", "xxyyzz", "2 of the 3 voting primaries are in one zone, x"),
            ("abcacb", "", "All copies of the shard of 10.0.0.0:7000 are on one host, a"),
            ("abcdef", "xyzxzy", "All copies of the shard of 10.0.0.0:7000 are in one zone, x"),
        ] {
            let mut survey = healthy();
            for (at, node) in survey.nodes.iter_mut().enumerate() {
                node.host = hosts[at..=at].to_owned();
                node.zone = zones.get(at..=at).unwrap_or_default().to_owned();
            }
            let found: String = examine(&survey).into_iter().map(|one| one.what).collect();
            assert_eq!(found, expected);
        }
    }
}
