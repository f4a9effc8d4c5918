//! The metrics of autopilot. A node that has it off has none.

use super::MetricValue::{Nothing, Whole};
use super::{Metric, MetricValue, Metrics, Source};
use tessera_cluster::{AutopilotState, AutopilotStatus};

fn of(source: &Source<'_>, number: impl Fn(&AutopilotStatus) -> u64) -> MetricValue {
    source.autopilot().map_or(Nothing, |status| Whole(number(status)))
}

fn is(source: &Source<'_>, state: AutopilotState) -> MetricValue {
    of(source, |it| (it.state == state).into())
}

/// Autopilot's state and its goal. It is idle if no flag is set.
pub const AUTOPILOT: Metrics = &[
    Metric::flag("autopilot_forming", "Whether this node has yet to find a cluster.", |source| {
        is(source, AutopilotState::Forming)
    }),
    Metric::flag("autopilot_paused", "Whether a member or operator stops autopilot.", |source| {
        is(source, AutopilotState::Paused)
    }),
    Metric::flag("autopilot_waiting", "Whether autopilot has work it cannot do.", |source| {
        is(source, AutopilotState::Waiting)
    }),
    Metric::flag("autopilot_working", "Whether autopilot is taking steps.", |source| {
        is(source, AutopilotState::Working)
    }),
    Metric::counter("autopilot_steps", "Steps that this node has ordered.", |source| {
        of(source, |it| it.steps)
    })
    .kept()
    .exported("autopilot_steps_total"),
    Metric::gauge("autopilot_wanted_shards", "Wanted shards.", |source| {
        of(source, |it| it.shards as u64)
    }),
    Metric::gauge("autopilot_wanted_replicas", "Wanted replicas of each shard.", |source| {
        of(source, |it| it.replicas as u64)
    }),
    Metric::gauge("autopilot_spares", "Empty nodes that no shard needs.", |source| {
        of(source, |it| it.spares.len() as u64)
    }),
    Metric::gauge("autopilot_draining", "Nodes that are draining or drained.", |source| {
        of(source, |it| it.draining.len() as u64)
    }),
];
