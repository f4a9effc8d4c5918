//! The metrics of durable writes. A node outside a cluster has none.

use super::MetricValue::{Nothing, Whole};
use super::{Metric, MetricValue, Metrics, Source, Unit};
use crate::DurableStatus;

fn of(source: &Source<'_>, number: impl Fn(&DurableStatus) -> u64) -> MetricValue {
    source.status.durable.as_ref().map_or(Nothing, |status| Whole(number(status)))
}

/// The in-sync set, and the replies that wait for it.
pub(crate) const DURABLE: Metrics = &[
    Metric::flag("sync_durable", "Whether no failover can lose an acknowledged write.", |source| {
        of(source, |it| it.sync.flaw.is_none().into())
    }),
    Metric::gauge("sync_term", "The term of the shard's in-sync set.", |source| {
        of(source, |it| it.sync.term)
    }),
    Metric::gauge("sync_replicas", "Replicas in the shard's in-sync set.", |source| {
        of(source, |it| it.sync.set.len().saturating_sub(1) as u64)
    }),
    Metric::gauge("sync_commit_offset", "How far the history is committed.", |source| {
        of(source, |it| it.commit_offset)
    }),
    Metric::gauge("sync_held_replies", "Replies and messages that wait for a commit.", |source| {
        of(source, |it| it.held)
    }),
    Metric::counter("sync_uncommitted_replies", "Replies with the error UNCOMMITTED.", |source| {
        of(source, |it| it.uncommitted)
    })
    .kept()
    .exported("sync_uncommitted_replies_total"),
    Metric::gauge("sync_commit_latency_usec", "The recent mean wait for a commit.", |source| {
        of(source, |it| it.latency)
    })
    .unit(Unit::Microseconds),
];
