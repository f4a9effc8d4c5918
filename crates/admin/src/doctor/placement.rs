//! The findings about hosts and zones whose failure the cluster would not survive.

use std::collections::{BTreeMap, BTreeSet};

use super::Find;
use crate::survey::{NodeStatus, Survey};

/// A kind of failure domain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Domain {
    Host,
    Zone,
}

impl Domain {
    /// The name of a node's domain; empty if it is not known.
    fn of(self, node: &NodeStatus) -> &str {
        match self {
            Domain::Host => &node.host,
            Domain::Zone => &node.zone,
        }
    }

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
    let only_host = Domain::Host.shared_by(&nodes);
    let mut located = survey.missing.iter().filter(|node| !node.host.is_empty());
    if only_host.is_some_and(|host| located.all(|node| node.host == host)) {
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
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for node in survey.nodes.iter().filter(|node| !node.slots.is_empty()) {
        *counts.entry(domain.of(node)).or_default() += 1;
    }
    for node in survey.missing.iter().filter(|node| !node.slots.is_empty()) {
        let name = if domain == Domain::Host { node.host.as_str() } else { "" };
        *counts.entry(name).or_default() += 1;
    }
    let all: usize = counts.values().sum();
    for (name, count) in counts {
        // A single voter is half only of fewer than three, which is a finding of its own.
        if !name.is_empty() && count > 1 && 2 * count >= all {
            find(
                false,
                format!("{count} of the {all} voting primaries are {}, {name}", domain.phrase()),
                "If it fails, no majority is left for a failover. Keep fewer than half of the \
                 voters there: run CLUSTER FAILOVER on replicas elsewhere, or add nodes.",
            );
        }
    }
}

fn copies(survey: &Survey, domain: Domain, find: &mut Find<'_>) {
    for (primary, mut shard) in survey.shards() {
        shard.push(primary);
        let members = primary.durability.as_ref().map_or(&[][..], |report| &report.members);
        let mut in_sync = shard.clone();
        in_sync.retain(|node| members.contains(&node.id));
        let hosts: BTreeSet<&String> = shard.iter().map(|node| &node.host).collect();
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
        find(false, what, "Exchange replicas between shards by CLUSTER REPLICATE.");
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
