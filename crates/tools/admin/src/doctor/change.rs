//! Foresees the findings that new values of directives would cause on all nodes.
//!
//! Here a finding is urgent if the change can stop the cluster from serving, or deletes keys.

use super::values::{self, MINIMUMS};
use super::{Find, Finding, memory, places, places_where, sizes};
use crate::survey::{NodeStatus, Survey};

/// The new values as CONFIG GET would show them, by the main names of their directives.
pub(crate) type Values = [(&'static str, String)];

/// A check of the cluster as it would be.
struct Check {
    /// The directives whose change calls for it.
    directives: &'static [&'static str],
    is_urgent: bool,
    examine: fn(&Survey, &mut Find<'_>),
}

const CHECKS: [Check; 9] = [
    Check { directives: &["maxmemory"], is_urgent: true, examine: overfull },
    Check { directives: &["maxmemory"], is_urgent: false, examine: memory::limits },
    Check { directives: &["maxmemory"], is_urgent: false, examine: sizes::host_memory },
    Check {
        directives: &["maxmemory", "repl-backlog-size"],
        is_urgent: false,
        examine: sizes::backlogs,
    },
    Check {
        directives: &["maxmemory", "appendonly", "save"],
        is_urgent: false,
        examine: sizes::disks,
    },
    Check {
        directives: &["appendonly", "save", "target-sync-replicas"],
        is_urgent: false,
        examine: values::data_files,
    },
    Check { directives: &["masteruser", "masterauth"], is_urgent: true, examine: values::logins },
    Check {
        directives: &["min-replicas-to-write", "min-sync-replicas", "target-sync-replicas"],
        is_urgent: true,
        examine: too_few_replicas,
    },
    Check {
        directives: &["repl-timeout", "repl-ping-replica-period"],
        is_urgent: false,
        examine: values::replication_timeout,
    },
];

/// Whether the doctor has something to say about this value, or needs a survey to tell.
pub(crate) fn is_checked(name: &str, value: &str) -> bool {
    if name == "requirepass" {
        return value.is_empty();
    }
    MINIMUMS.iter().any(|minimum| minimum.name == name)
        || CHECKS.iter().any(|check| check.directives.contains(&name))
}

/// The findings about these values, the urgent first.
pub(crate) fn foresee(mut survey: Survey, values: &Values) -> Vec<Finding> {
    for node in &mut survey.nodes {
        // A full cache is a little above its limit at times, which no change has caused.
        if node.memory_limit > 0 {
            node.memory = node.memory.min(node.memory_limit);
        }
        for (name, value) in values {
            set(node, name, value);
        }
    }
    let is_changed = |name: &&str| values.iter().any(|(changed, _)| changed == name);
    let mut findings = Vec::new();
    let mut run = |is_urgent, examine: &dyn Fn(&mut Find<'_>)| {
        examine(&mut |_, what, advice| findings.push(Finding { is_urgent, what, advice }));
    };
    for minimum in MINIMUMS.iter().filter(|minimum| is_changed(&minimum.name)) {
        run(minimum.stops_cluster, &|find| minimum.examine(&survey, find));
    }
    for check in CHECKS.iter().filter(|check| check.directives.iter().any(is_changed)) {
        run(check.is_urgent, &|find| (check.examine)(&survey, find));
    }
    if values.iter().any(|(name, value)| *name == "requirepass" && value.is_empty()) {
        findings.push(Finding {
            is_urgent: true,
            what: "The default user has no password".to_owned(),
            advice: "With protected-mode, the nodes then refuse each other and all clients of \
                     other hosts, this tool too. Without it, anyone can connect.",
        });
    }
    findings.sort_by_key(|finding| !finding.is_urgent);
    findings
}

fn set(node: &mut NodeStatus, name: &str, value: &str) {
    match name {
        "maxmemory" => {
            node.memory_limit = value.parse().unwrap_or(i64::MAX);
            node.has_automatic_limit = value.eq_ignore_ascii_case("auto");
        }
        "maxmemory-policy" => value.clone_into(&mut node.policy),
        "appendonly" => node.has_append_only_file = value == "yes",
        "masteruser" | "masterauth" | "requirepass" => {}
        _ => node.checkup.directives.set(name, value),
    }
}

fn overfull(survey: &Survey, find: &mut Find<'_>) {
    // An empty node has no data, but a limit below a mebibyte has probably lost its unit.
    let is_overfull =
        |node: &NodeStatus| (1..node.memory.max(1 << 20)).contains(&node.memory_limit);
    let Some(nodes) = places_where(survey, is_overfull) else { return };
    let advice = match survey.nodes.iter().all(|node| node.policy == "noeviction") {
        true => "Writes are refused until keys are deleted. A number without a unit means bytes.",
        false => "Keys are evicted at once. A number without a unit means bytes.",
    };
    find(true, format!("maxmemory is below the memory in use on {nodes}"), advice);
}

fn too_few_replicas(survey: &Survey, find: &mut Find<'_>) {
    let shards = survey.shards().into_iter().filter(|(primary, _)| !primary.slots.is_empty());
    let stopped = shards.filter(|(primary, replicas)| {
        let directives = &primary.checkup.directives;
        let number = |name| directives.number(name).unwrap_or(0);
        let count = replicas.len() as i64;
        let in_sync = match number("target-sync-replicas") {
            target @ 1.. => count.min(target),
            _ => count,
        };
        number("min-replicas-to-write") > count
            || (directives.number("target-sync-replicas") != Some(0)
                && number("min-sync-replicas") > in_sync)
    });
    let stopped = places(stopped.map(|(primary, _)| primary));
    if !stopped.is_empty() {
        find(
            true,
            format!("Too few replicas for the minimum follow {stopped}"),
            "These primaries refuse all writes. Add the replicas first. A positive \
             target-sync-replicas must be at least min-sync-replicas.",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::healthy;
    use super::*;

    /// The findings about a change of a durable cluster. Urgent ones begin with `!`.
    fn foreseen(line: &'static str) -> String {
        let mut survey = healthy();
        for node in &mut survey.nodes {
            node.memory = 1 << 20;
            node.machine_memory = 23 << 30;
            node.disk_size = 200 << 30;
            node.has_append_only_file = true;
            node.checkup.directives.set("save", "");
            node.checkup.directives.set("target-sync-replicas", "-1");
            node.checkup.directives.set("repl-ping-replica-period", "10");
        }
        let words: Vec<&str> = line.split(' ').collect();
        assert!(is_checked(words[0], words[1]), "{line}");
        let values: Vec<_> = words.chunks(2).map(|pair| (pair[0], pair[1].to_owned())).collect();
        let show = |it: Finding| format!("{}{}", if it.is_urgent { "!" } else { "" }, it.what);
        foresee(survey, &values).into_iter().map(show).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn harmless_values_have_no_findings() {
        for line in [
            "cluster-node-timeout 5000",
            "cluster-link-sendbuf-limit 0",
            "proxy-timeout 0",
            "maxmemory 3221225472",
            "appendonly no save 60",
            "appendonly no target-sync-replicas 0",
            "min-sync-replicas 1",
            "min-sync-replicas 2 target-sync-replicas 0",
            "repl-timeout 11",
        ] {
            assert_eq!(foreseen(line), "", "{line}");
        }
    }

    #[test]
    fn each_dangerous_value_is_named() {
        for (line, expected) in [
            ("cluster-node-timeout 5", "!cluster-node-timeout is only 5 milliseconds on all nodes"),
            ("cluster-node-timeout 0", "!cluster-node-timeout is only 0"),
            ("cluster-link-sendbuf-limit 64", "!cluster-link-sendbuf-limit is only 64 bytes"),
            ("proxy-timeout 10", "!proxy-timeout is only 10"),
            ("maxclients 1", "!maxclients is only 1"),
            ("cluster-manual-failover-timeout 5", "cluster-manual-failover-timeout is only 5"),
            ("maxmemory 3", "!maxmemory is below the memory in use on all nodes"),
            ("maxmemory 0", "No memory limit on any node"),
            ("maxmemory 53687091200", "maxmemory is too high for the host"),
            ("maxmemory 18446744073709551615", "maxmemory is too high for the host"),
            ("appendonly no", "Writes are durable, but appendonly and snapshots are off"),
            ("min-sync-replicas 2", "!Too few replicas for the minimum follow 10.0.0.0:7000, "),
            ("min-replicas-to-write 2", "!Too few replicas"),
            ("requirepass ", "!The default user has no password"),
            ("repl-timeout 10", "repl-timeout is not above"),
        ] {
            let found = foreseen(line);
            assert!(found.starts_with(expected), "{line}: {found}");
        }
    }
}
