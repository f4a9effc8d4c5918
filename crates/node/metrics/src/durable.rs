//! The metrics of durable writes. A node outside a cluster has none.

use super::MetricValue::{Nothing, Whole};
use super::{Metric, MetricValue, Metrics, Source, Unit};
use tessera_cluster::AutoRule;
use tessera_engine::DurableStatus;

fn of(source: &Source<'_>, number: impl Fn(&DurableStatus) -> u64) -> MetricValue {
    source.status.durable.as_ref().map_or(Nothing, |status| Whole(number(status)))
}

/// The in-sync set, and the replies that wait for it.
pub const DURABLE: Metrics = &[
    Metric::flag("sync_durable", "Whether acknowledged writes survive any failover.", |source| {
        of(source, |it| it.sync.flaw.is_none().into())
    }),
    Metric::flag("sync_enabled", "Whether target-sync-replicas asks for durability.", |source| {
        let is_explicit = source.config.replication.target_sync_replicas.is_explicit();
        let is_chosen = |rule| matches!(rule, AutoRule::AllReplicas | AutoRule::NearReplicas);
        of(source, |it| (is_explicit || it.sync.auto_rule.is_some_and(is_chosen)).into())
    }),
    Metric::flag("sync_impaired", "Whether this node is a poor primary.", |source| {
        of(source, |it| it.sync.impairment.is_some().into())
    }),
    Metric::gauge("set_aside_copies", "Copies of data in the folder set-aside.", |source| {
        of(source, |_| source.status.persistence.set_aside.copies)
    }),
    Metric::flag("set_aside_failing", "Whether such a copy cannot be written.", |source| {
        of(source, |_| source.status.persistence.set_aside.is_failing.into())
    }),
    Metric::gauge("sync_term", "The in-sync set's term.", |source| of(source, |it| it.sync.term)),
    Metric::gauge("sync_replicas", "In-sync replicas.", |source| {
        of(source, |it| it.sync.set.len().saturating_sub(1) as u64)
    }),
    Metric::gauge("sync_commit_offset", "Committed replication offset.", |source| {
        of(source, |it| it.commit_offset)
    }),
    Metric::gauge("sync_held_replies", "Replies and messages awaiting a commit.", |source| {
        of(source, |it| it.held)
    }),
    Metric::counter("sync_uncommitted_replies", "UNCOMMITTED replies.", |source| {
        of(source, |it| it.uncommitted)
    })
    .kept()
    .exported("sync_uncommitted_replies_total"),
    Metric::gauge("sync_commit_latency_usec", "Recent mean commit latency.", |source| {
        of(source, |it| it.latency)
    })
    .unit(Unit::Microseconds),
];
