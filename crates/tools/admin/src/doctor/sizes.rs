//! Hosts and disks that cannot hold what the `maxmemory` of their nodes allows.

use std::collections::BTreeMap;

use tessera_config::cgroup::MemoryLimit;

use super::{Find, places};
use crate::size::human;
use crate::survey::{NodeStatus, Survey};
use crate::survival::Domain;

/// The append-only file doubles before it is rewritten, and the new one is written beside it.
const APPEND_ONLY_FACTOR: i64 = 3;
/// A new snapshot is written beside the old one.
const SNAPSHOT_FACTOR: i64 = 2;

/// The data nodes that have a `maxmemory`, grouped by their host and by one of its properties.
fn groups<'a, K: Ord>(
    survey: &'a Survey,
    property: impl Fn(&'a NodeStatus) -> K,
) -> BTreeMap<(&'a str, K), Vec<&'a NodeStatus>> {
    let mut groups: BTreeMap<_, Vec<&NodeStatus>> = BTreeMap::new();
    let is_set = |node: &&NodeStatus| node.memory_limit > 0 && !node.has_automatic_limit;
    for node in survey.nodes.iter().filter(|node| !node.is_arbiter()).filter(is_set) {
        groups.entry((Domain::Host.of(node), property(node))).or_default().push(node);
    }
    groups
}

/// Equal hosts have the same problem, so they share a finding.
pub(super) fn host_memory(survey: &Survey, find: &mut Find<'_>) {
    let mut too_high: BTreeMap<(i64, usize), Vec<&NodeStatus>> = BTreeMap::new();
    for ((_, memory), nodes) in groups(survey, |node| node.machine_memory) {
        let count = nodes.len();
        let sum = nodes.iter().map(|node| node.memory_limit).fold(0, i64::saturating_add);
        if memory > 0 && !share_of(memory, count).allows((sum as u64).div_ceil(count as u64)) {
            too_high.entry((memory, count)).or_default().extend(nodes);
        }
    }
    for ((memory, count), nodes) in too_high {
        let what = format!(
            "maxmemory is too high for the host on {}. A host with {} and {count} node(s) allows \
             at most maxmemory {}mb",
            places(nodes.into_iter()),
            human(memory),
            share_of(memory, count).highest_maxmemory() >> 20,
        );
        let advice = "Lower maxmemory, and leave memory for the system too. Otherwise the kernel \
                      kills a node before it is full.";
        find(false, what, advice);
    }
}

fn share_of(memory: i64, nodes: usize) -> MemoryLimit {
    MemoryLimit(memory as u64 / nodes as u64)
}

/// A backlog is working memory, so it must fit between `maxmemory` and the memory of the cgroup, or
/// the node's share of its host. It may take half of that, since clients need the rest.
pub(super) fn backlogs(survey: &Survey, find: &mut Find<'_>) {
    let mut too_large: BTreeMap<(i64, i64), Vec<&NodeStatus>> = BTreeMap::new();
    for ((_, memory), nodes) in groups(survey, |node| node.machine_memory) {
        let of_host = (memory > 0).then(|| share_of(memory, nodes.len()));
        // On a node without a budget, the backlog counts toward `maxmemory`.
        for node in nodes.into_iter().filter(|node| node.working.budget.is_some()) {
            let Some(limit) = of_host.into_iter().chain(node.cgroup_limit).min() else { continue };
            let headroom = limit.0 as i64 - node.memory_limit;
            let backlog = node.checkup.directives.number("repl-backlog-size").unwrap_or(0);
            // Another finding reports a `maxmemory` that is too high by itself.
            if limit.allows(node.memory_limit as u64) && backlog > headroom / 2 {
                too_large.entry((backlog, headroom)).or_default().push(node);
            }
        }
    }
    for ((backlog, headroom), nodes) in too_large {
        let what = format!(
            "repl-backlog-size is large on {}. It is {}, and only {} are left above maxmemory",
            places(nodes.into_iter()),
            human(backlog),
            human(headroom),
        );
        let advice = "The backlog does not count toward maxmemory. Lower either of them, or give \
                      the node more memory.";
        find(false, what, advice);
    }
}

pub(super) fn disks(survey: &Survey, find: &mut Find<'_>) {
    let mut too_small: BTreeMap<(i64, i64), Vec<&NodeStatus>> = BTreeMap::new();
    for ((_, (_, size)), nodes) in groups(survey, |node| (&node.disk_device, node.disk_size)) {
        let needed = nodes.iter().map(|node| needed_space(node)).fold(0, i64::saturating_add);
        if (1..needed).contains(&size) {
            too_small.entry((size, needed)).or_default().extend(nodes);
        }
    }
    for ((size, needed), nodes) in too_small {
        let what = format!(
            "The disk is too small for maxmemory on {}. It has {}, and the data files can need {}",
            places(nodes.into_iter()),
            human(size),
            human(needed),
        );
        let advice = "Allow five times maxmemory for each node, or lower maxmemory. A node with a \
                      full disk refuses writes.";
        find(false, what, advice);
    }
}

fn needed_space(node: &NodeStatus) -> i64 {
    let factor = if node.has_append_only_file {
        APPEND_ONLY_FACTOR
    } else if node.checkup.directives.has_save_rules() == Some(true) {
        SNAPSHOT_FACTOR
    } else {
        0
    };
    node.memory_limit.saturating_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::super::examine;
    use super::super::tests::healthy;
    use crate::survey::NodeStatus;

    /// The findings if the first two nodes, which have 1 GiB each, share a host.
    fn found(change: impl Fn(&mut NodeStatus)) -> Vec<String> {
        let mut survey = healthy();
        for node in &mut survey.nodes[..2] {
            node.voting.host = "a".to_owned();
            change(node);
        }
        let all = examine(&survey).into_iter().map(|finding| finding.what);
        all.filter(|what| what.contains("maxmemory")).collect()
    }

    #[test]
    fn the_nodes_of_a_host_share_its_memory() {
        assert_eq!(found(|node| node.machine_memory = 3 << 30), [""; 0]);
        let expected = "maxmemory is too high for the host on 10.0.0.0:7000, 10.0.0.1:7000. A host \
                        with 2.0 GiB and 2 node(s) allows at most maxmemory 793mb";
        assert_eq!(found(|node| node.machine_memory = 2 << 30), [expected]);
    }

    #[test]
    fn a_backlog_must_fit_above_maxmemory() {
        let with = |backlog: i64, cgroup: Option<u64>, budget: Option<i64>| {
            found(|node| {
                node.machine_memory = 3 << 30;
                node.cgroup_limit = cgroup.map(|mib| super::MemoryLimit(mib << 20));
                node.working.budget = budget;
                node.checkup.directives.set("repl-backlog-size", &(backlog << 20).to_string());
            })
        };
        assert_eq!(with(256, None, Some(1)), [""; 0]);
        assert_eq!(with(257, None, None), [""; 0]);
        let expected = "repl-backlog-size is large on 10.0.0.0:7000, 10.0.0.1:7000. It is 257.0 \
                        MiB, and only 512.0 MiB are left above maxmemory";
        assert_eq!(with(257, None, Some(1)), [expected]);
        assert!(with(256, Some(1424), Some(1))[0].contains("only 400.0 MiB"));
    }

    #[test]
    fn a_disk_must_hold_the_files_of_all_nodes_that_share_it() {
        let with = |has_file: bool, is_shared: bool| {
            found(|node| {
                node.disk_size = 4 << 30;
                node.disk_device = if is_shared { "1".to_owned() } else { node.id.clone() };
                node.has_append_only_file = has_file;
            })
        };
        assert_eq!(with(true, false), [""; 0]);
        assert_eq!(with(false, true), [""; 0]);
        let expected = "The disk is too small for maxmemory on 10.0.0.0:7000, 10.0.0.1:7000. It \
                        has 4.0 GiB, and the data files can need 6.0 GiB";
        assert_eq!(with(true, true), [expected]);
    }
}
