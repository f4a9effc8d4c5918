//! Values of directives that a server accepts, and that harm a cluster.

use std::collections::BTreeSet;

use super::{Find, places_where};
use crate::survey::{NodeStatus, Survey};

/// The lowest sensible value of a directive. A lower one is usually meant in another unit.
pub(crate) struct Minimum {
    pub(crate) name: &'static str,
    least: i64,
    unit: &'static str,
    /// Whether 0 means that there is no limit, or an automatic one.
    allows_zero: bool,
    /// Whether a lower value can stop the cluster from serving.
    pub(super) stops_cluster: bool,
    /// Whether it can break the cluster bus, over which a correction has to travel.
    pub(crate) breaks_bus: bool,
    advice: &'static str,
}

pub(crate) const MINIMUMS: [Minimum; 5] = [
    Minimum {
        name: "cluster-node-timeout",
        least: 1000,
        unit: "milliseconds",
        allows_zero: false,
        stops_cluster: true,
        breaks_bus: true,
        advice: "Healthy nodes count as failed after that time, which can take the cluster down. \
                 For 5 seconds, set 5000.",
    },
    Minimum {
        name: "cluster-link-sendbuf-limit",
        least: 1 << 20,
        unit: "bytes",
        allows_zero: true,
        stops_cluster: true,
        breaks_bus: true,
        advice: "Nodes close their links to each other at that limit, which can take the cluster \
                 down. Set 0, or some megabytes.",
    },
    Minimum {
        name: "proxy-timeout",
        least: 100,
        unit: "milliseconds",
        allows_zero: true,
        stops_cluster: true,
        breaks_bus: false,
        advice: "Commands on the proxy port fail after that time. For 10 seconds, set 10000.",
    },
    Minimum {
        name: "maxclients",
        least: 32,
        unit: "connections",
        allows_zero: false,
        stops_cluster: true,
        breaks_bus: false,
        advice: "Further clients are refused. The default is 10000.",
    },
    Minimum {
        name: "cluster-manual-failover-timeout",
        least: 100,
        unit: "milliseconds",
        allows_zero: false,
        stops_cluster: false,
        breaks_bus: false,
        advice: "Planned failovers and slot moves give up after that time. For 5 seconds, set 5000.",
    },
];

impl Minimum {
    pub(crate) fn is_violated_by(&self, value: i64) -> bool {
        value < self.least && !(value == 0 && self.allows_zero)
    }

    pub(super) fn examine(&self, survey: &Survey, find: &mut Find<'_>) {
        let Minimum { name, unit, advice, .. } = self;
        let value_of = |node: &NodeStatus| node.checkup.directives.number(name);
        let values: BTreeSet<i64> = survey.nodes.iter().filter_map(value_of).collect();
        for value in values.into_iter().filter(|value| self.is_violated_by(*value)) {
            if let Some(nodes) = places_where(survey, |node| value_of(node) == Some(value)) {
                find(false, format!("{name} is only {value} {unit} on {nodes}"), advice);
            }
        }
    }
}

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    MINIMUMS.iter().for_each(|minimum| minimum.examine(survey, find));
    replication_timeout(survey, find);
    data_files(survey, find);
    logins(survey, find);
}

pub(super) fn replication_timeout(survey: &Survey, find: &mut Find<'_>) {
    let is_too_short = |node: &NodeStatus| {
        let number = |name| node.checkup.directives.number(name);
        let both = number("repl-timeout").zip(number("repl-ping-replica-period"));
        both.is_some_and(|(timeout, period)| timeout <= period)
    };
    if let Some(nodes) = places_where(survey, is_too_short) {
        find(
            false,
            format!("repl-timeout is not above repl-ping-replica-period on {nodes}"),
            "The replicas of an idle primary disconnect again and again. Both are in seconds, and \
             the defaults are 60 and 10.",
        );
    }
}

pub(super) fn data_files(survey: &Survey, find: &mut Find<'_>) {
    let has_none = |node: &NodeStatus| {
        let directives = &node.checkup.directives;
        directives.is_durable()
            && !node.has_append_only_file
            && directives.has_save_rules() == Some(false)
    };
    if let Some(nodes) = places_where(survey, has_none) {
        find(
            false,
            format!("Writes are durable, but appendonly and snapshots are off on {nodes}"),
            "If all copies of a shard stop, as in a power failure, its data is lost. Set \
             appendonly yes.",
        );
    }
}

pub(super) fn logins(survey: &Survey, find: &mut Find<'_>) {
    if let Some(nodes) = places_where(survey, |node| node.checkup.is_login_refused) {
        find(
            false,
            format!("The login in primaryuser and primaryauth does not work on {nodes}"),
            "Open connections stay, but new ones fail for replication, the proxy port and slot \
             moves. Set primaryauth to the password of that user, or of the default user.",
        );
    }
}
