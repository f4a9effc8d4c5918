//! The metrics of the proxy port. A node outside a cluster has none.

use super::MetricValue::{Nothing, Whole};
use super::{Metric, MetricValue, Metrics, Source, Unit};
use std::sync::atomic::AtomicU64;
use tessera_engine::ThreadStats;
use tessera_slot::Millis;

fn sum(source: &Source<'_>, counter: impl Fn(&ThreadStats) -> &AtomicU64) -> MetricValue {
    if source.config.cluster.enabled { Whole(source.sum(counter)) } else { Nothing }
}

fn oldest_in_doubt(source: &Source<'_>) -> MetricValue {
    if !source.config.cluster.enabled {
        return Nothing;
    }
    let parts = source.engine.transactions.lock().prepared();
    let ages = parts.iter().map(|prepared| source.now.since(Millis(prepared.now)));
    Whole(ages.max().unwrap_or(0) / 1000)
}

/// The work of this node as a coordinator, and its open parts as a participant.
pub const PROXY: Metrics = &[
    Metric::counter("proxy_forwarded_commands", "Commands sent to a key's owner.", |source| {
        sum(source, |stats| &stats.forwarded)
    })
    .exported("proxy_forwarded_commands_total"),
    Metric::counter(
        "proxy_batched_commands",
        "Pipelined commands that ran in batches.",
        |source| sum(source, |stats| &stats.batched),
    )
    .exported("proxy_batched_commands_total"),
    Metric::counter("proxy_transactions", "Cross-shard transactions.", |source| {
        sum(source, |stats| &stats.transactions)
    })
    .exported("proxy_transactions_total"),
    Metric::counter(
        "proxy_conflicts",
        "Transactions that waited for keys or restarted.",
        |source| sum(source, |stats| &stats.conflicts),
    )
    .exported("proxy_conflicts_total"),
    Metric::counter("proxy_scripts", "Runs of scripts across shards.", |source| {
        sum(source, |stats| &stats.spanning_scripts)
    })
    .exported("proxy_scripts_total"),
    Metric::counter("proxy_dry_runs", "Commands that combined values across shards.", |source| {
        sum(source, |stats| &stats.dry_runs)
    })
    .exported("proxy_dry_runs_total"),
    Metric::counter("proxy_runs_on_copies", "Runs of transactions on copies of keys.", |source| {
        sum(source, |stats| &stats.runs_on_copies)
    })
    .exported("proxy_runs_on_copies_total"),
    Metric::counter("proxy_copied_bytes", "Value bytes copied by transactions.", |source| {
        sum(source, |stats| &stats.copied_bytes)
    })
    .exported("proxy_copied_bytes_total"),
    Metric::counter("proxy_unknown_outcomes", "Commands that returned UNCOMMITTED.", |source| {
        sum(source, |stats| &stats.unknown_outcomes)
    })
    .exported("proxy_unknown_outcomes_total"),
    Metric::gauge("proxy_buffered_bytes", "Forwarded requests and replies in memory.", |source| {
        match source.config.cluster.enabled {
            true => Whole(source.engine.forwarding.bytes() as u64),
            false => Nothing,
        }
    })
    .unit(Unit::Bytes),
    Metric::gauge(
        "proxy_transactions_in_doubt",
        "Prepared transactions awaiting a decision.",
        |source| match source.config.cluster.enabled {
            true => Whole(source.engine.transactions.lock().in_doubt() as u64),
            false => Nothing,
        },
    ),
    Metric::gauge(
        "proxy_oldest_in_doubt_seconds",
        "Age of the oldest transaction in doubt.",
        oldest_in_doubt,
    )
    .unit(Unit::Seconds),
];
