//! Nodes whose `maxmemory` is unset, too high for their cgroup, or nearly reached, and nodes that
//! are short of working memory.

use std::collections::BTreeMap;

use super::{Find, places};
use crate::size::human;
use crate::survey::{NodeStatus, Survey};
use crate::survival::Domain;

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    limits(survey, find);
    automatic_limits(survey, find);
    nearly_full(survey, find);
    working_memory(survey, find);
}

pub(super) fn limits(survey: &Survey, find: &mut Find<'_>) {
    // Nodes with equal cgroup limits need the same value, so they share a finding.
    let mut by_limit: BTreeMap<_, Vec<&NodeStatus>> = BTreeMap::new();
    for node in survey.nodes.iter().filter(|node| !node.is_arbiter()) {
        by_limit.entry(node.cgroup_limit).or_default().push(node);
    }
    for (limit, nodes) in &by_limit {
        let detail = limit.map(|limit| format!(". {}", limit.describe())).unwrap_or_default();
        let (unset, set): (Vec<&NodeStatus>, Vec<&NodeStatus>) =
            nodes.iter().partition(|node| node.memory_limit == 0);
        if !unset.is_empty() {
            let is_all = set.is_empty() && by_limit.len() == 1;
            let unset = if is_all { "any node".to_owned() } else { places(unset.into_iter()) };
            find(
                false,
                format!("No memory limit on {unset}{detail}"),
                "Set maxmemory: the system kills a process that takes too much.",
            );
        }
        let Some(limit) = limit else { continue };
        let set = set.into_iter().filter(|node| !node.has_automatic_limit);
        let high = places(set.filter(|node| !limit.allows(node.memory_limit as u64)));
        if !high.is_empty() {
            find(
                false,
                format!("maxmemory is too high on {high}{detail}"),
                "Lower maxmemory or raise the cgroup's limit, or the kernel may kill a full node.",
            );
        }
    }
}

/// Each node derives its limit alone, so nodes that share a host must be told their shares.
fn automatic_limits(survey: &Survey, find: &mut Find<'_>) {
    let mut by_host: BTreeMap<_, Vec<&NodeStatus>> = BTreeMap::new();
    for node in survey.nodes.iter().filter(|node| node.has_automatic_limit && !node.is_arbiter()) {
        by_host.entry(Domain::Host.of(node)).or_default().push(node);
    }
    let is_overbooked = |nodes: &Vec<&NodeStatus>| {
        let sum = nodes.iter().map(|node| node.memory_limit).fold(0, i64::saturating_add);
        nodes.len() > 1 && (1..sum).contains(&nodes[0].machine_memory)
    };
    let overbooked = places(by_host.into_values().filter(is_overbooked).flatten());
    if !overbooked.is_empty() {
        find(
            false,
            format!("The automatic memory limits add up to more than the host has on {overbooked}"),
            "Divide each host among its nodes with maxmemory-auto-percent, or set maxmemory.",
        );
    }
}

fn nearly_full(survey: &Survey, find: &mut Find<'_>) {
    let explained = super::balance::examine(survey, find);
    let full = survey.nodes.iter().filter(|node| {
        let is_tight = node.memory as f64 > node.memory_limit as f64 * 0.9;
        node.memory_limit > 0
            && is_tight
            && (node.policy == "noeviction" || node.has_automatic_limit)
            && !explained.contains(&node.primary_id())
    });
    let full = places(full);
    if !full.is_empty() {
        find(
            true,
            format!("Memory is nearly full on {full}"),
            "Writes will be refused. Raise maxmemory, evict (maxmemory-policy), or add nodes.",
        );
    }
}

fn working_memory(survey: &Survey, find: &mut Find<'_>) {
    for NodeStatus { place, memory, working, .. } in &survey.nodes {
        let trouble = match working.waiters {
            0 if working.is_over_budget() => "Working memory is over its budget".to_owned(),
            0 => continue,
            count => format!("{count} request(s) wait for working memory"),
        };
        let (data, working) = (human(*memory), working.describe());
        find(
            false,
            format!("{trouble} on {place}. Data takes {data}, and working memory {working}"),
            "This costs no key, but large requests wait or fail. Look for the largest consumer in \
             CLIENT LIST or INFO, or give the node more memory and raise maxmemory.",
        );
    }
}

#[cfg(test)]
mod tests {
    use tessera_config::cgroup::MemoryLimit;

    use crate::accounts::WorkingMemory;
    use crate::doctor::examine;
    use crate::doctor::tests::healthy;

    #[test]
    fn automatic_limits_that_exceed_their_host_are_reported() {
        let mut survey = healthy();
        for node in &mut survey.nodes {
            (node.has_automatic_limit, node.machine_memory) = (true, 3 << 29);
        }
        assert_eq!(examine(&survey).len(), 0);
        survey.nodes[1].host = survey.nodes[0].host.clone();
        let is_found = |it: &str| it.starts_with("The automatic memory limits add up to more");
        assert!(examine(&survey).iter().any(|it| is_found(&it.what)));
    }

    #[test]
    fn a_shortage_of_working_memory_names_its_consumer_and_is_no_full_node() {
        let mut survey = healthy();
        let cases = [(2 << 30, 0), (1 << 20, 4), (100 << 20, 0)];
        for (node, (bytes, waiters)) in survey.nodes.iter_mut().zip(cases) {
            let largest = vec![("cursors", bytes)];
            node.working = WorkingMemory { bytes, budget: Some(100 << 20), waiters, largest };
            (node.memory, node.policy) = (5 << 20, "noeviction".to_owned());
        }
        let found: Vec<String> = examine(&survey).into_iter().map(|it| it.what).collect();
        let expected = [
            "Working memory is over its budget on 10.0.0.0:7000. Data takes 5.0 MiB, and working \
             memory 2.0 GiB with a budget of 100.0 MiB (cursors 2.0 GiB)",
            "4 request(s) wait for working memory on 10.0.0.1:7000. Data takes 5.0 MiB, and \
             working memory 1.0 MiB with a budget of 100.0 MiB (cursors 1.0 MiB)",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn findings_name_the_value_that_the_cgroup_allows() {
        let mut survey = healthy();
        for (node, maxmemory) in survey.nodes.iter_mut().zip([0, 793, 794, 2000, 0]) {
            node.cgroup_limit = Some(MemoryLimit(1 << 30));
            node.memory_limit = maxmemory << 20;
        }
        survey.nodes[4].cgroup_limit = None;
        let found: Vec<String> = examine(&survey).into_iter().map(|it| it.what).collect();
        let detail = "The cgroup's memory limit of 1024 MiB allows at most maxmemory 793mb";
        let expected = [
            "No memory limit on 10.0.0.4:7000".to_owned(),
            format!("No memory limit on 10.0.0.0:7000. {detail}"),
            format!("maxmemory is too high on 10.0.0.2:7000, 10.0.0.3:7000. {detail}"),
        ];
        assert_eq!(found, expected);
    }
}
