//! The section `stats` of INFO: what has happened.

use super::{Metric, MetricValue, Metrics, Source, Unit};
use MetricValue::{Part, Whole};
use Unit::{Bytes, KilobytesPerSecond, Microseconds, Milliseconds, PerSecond};
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::{Operation, Rates, Status};

/// The sum of a figure over the migrations from this node that are under way.
fn of_exports(source: &Source<'_>, figure: fn(&Status) -> u64) -> MetricValue {
    let exports = source.engine.migration.slots.active(Operation::Export);
    Whole(exports.iter().map(|job| figure(&job.status())).sum())
}

/// Bytes in a second as the number of kilobytes that INFO shows.
fn kilobytes(rate: f64) -> MetricValue {
    Part(rate / 1024.0)
}

/// The metrics of the server's activity.
pub const STATS: Metrics = &[
    Metric::counter("total_connections_received", "Connections accepted.", |source| {
        Whole(source.sum(|thread| &thread.connections))
    })
    .exported("connections_received_total"),
    Metric::counter("total_commands_processed", "Commands run.", |source| {
        Whole(source.sum(|thread| &thread.commands))
    })
    .exported("commands_processed_total"),
    Metric::gauge("instantaneous_ops_per_sec", "Commands per second.", |source| {
        Whole(source.status.rates.commands.round() as u64)
    })
    .unit(PerSecond),
    Metric::counter("total_net_input_bytes", "Bytes received.", |source| {
        let all = source.sum(|thread| &thread.net_in) + source.sum(|thread| &thread.net_repl_in);
        Whole(all)
    })
    .unit(Bytes)
    .exported("net_input_bytes_total"),
    Metric::counter("total_net_output_bytes", "Bytes sent.", |source| {
        let all = source.sum(|thread| &thread.net_out) + source.sum(|thread| &thread.net_repl_out);
        Whole(all)
    })
    .unit(Bytes)
    .exported("net_output_bytes_total"),
    Metric::counter("total_net_repl_input_bytes", "Bytes received from the primary.", |source| {
        Whole(source.sum(|thread| &thread.net_repl_in))
    })
    .unit(Bytes)
    .exported("net_repl_input_bytes_total"),
    Metric::counter("total_net_repl_output_bytes", "Bytes sent to replicas.", |source| {
        Whole(source.sum(|thread| &thread.net_repl_out))
    })
    .unit(Bytes)
    .exported("net_repl_output_bytes_total"),
    Metric::gauge("instantaneous_input_kbps", "Kilobytes received per second.", |source| {
        kilobytes(source.status.rates.bytes_in)
    })
    .unit(KilobytesPerSecond),
    Metric::gauge("instantaneous_output_kbps", "Kilobytes sent per second.", |source| {
        kilobytes(source.status.rates.bytes_out)
    })
    .unit(KilobytesPerSecond),
    Metric::gauge(
        "instantaneous_input_repl_kbps",
        "Replication kilobytes received per second.",
        |source| kilobytes(source.status.rates.repl_in),
    )
    .unit(KilobytesPerSecond),
    Metric::gauge(
        "instantaneous_output_repl_kbps",
        "Replication kilobytes sent per second.",
        |source| kilobytes(source.status.rates.repl_out),
    )
    .unit(KilobytesPerSecond),
    Metric::counter("rejected_connections", "Connections refused.", |source| {
        Whole(source.sum(|thread| &thread.rejected_connections))
    })
    .exported("rejected_connections_total"),
    Metric::counter("sync_full", "Full resyncs served.", |source| {
        Whole(source.sum(|thread| &thread.full_syncs))
    })
    .exported("replica_resyncs_full"),
    Metric::counter("sync_partial_ok", "Partial resyncs accepted.", |source| {
        Whole(source.sum(|thread| &thread.partial_syncs))
    })
    .exported("replica_partial_resync_accepted"),
    Metric::counter("sync_partial_err", "Partial resyncs refused.", |source| {
        Whole(source.sum(|thread| &thread.refused_partial_syncs))
    })
    .exported("replica_partial_resync_denied"),
    Metric::counter("expired_keys", "Expired keys.", |source| {
        Whole(source.sum(|thread| &thread.expired))
    })
    .exported("expired_keys_total"),
    Metric::counter("expired_fields", "Expired hash fields.", |source| {
        Whole(source.sum(|thread| &thread.expired_fields))
    })
    .exported("expired_subkeys_total"),
    Metric {
        has_subject: false,
        ..Metric::gauge("expired_stale_perc", "Keys whose time has come, estimated.", |_| Part(0.0))
            .unit(Unit::Percent)
    },
    Metric::counter(
        "expired_time_cap_reached_count",
        "Expiry cycles that reached their time limit.",
        |source| Whole(source.sum(|thread| &thread.expiry_cut_short)),
    )
    .exported("expired_time_cap_reached_total"),
    Metric::counter("expire_cycle_cpu_milliseconds", "Time spent in expiry cycles.", |source| {
        Whole(source.sum(|thread| &thread.expiry_micros) / 1000)
    })
    .unit(Milliseconds)
    .exported("expire_cycle_cpu_time_ms_total"),
    Metric::counter("evicted_keys", "Evicted keys.", |source| {
        Whole(source.sum(|thread| &thread.evicted))
    })
    .exported("evicted_keys_total"),
    Metric::counter("evicted_clients", "Clients disconnected for maxmemory-clients.", |source| {
        Whole(source.sum(|thread| &thread.evicted_clients))
    })
    .exported("evicted_clients_total"),
    Metric::counter("evicted_scripts", "Evicted EVAL scripts.", |source| {
        Whole(source.engine.scripting.scripts.evicted.load(Relaxed))
    })
    .exported("evicted_scripts_total"),
    Metric::counter("total_eviction_exceeded_time", "Total time above maxmemory.", |source| {
        Whole(source.engine.keys.eviction.exceeded_ms(source.now).0)
    })
    .unit(Milliseconds)
    .exported("eviction_exceeded_time_ms_total"),
    Metric::gauge(
        "current_eviction_exceeded_time",
        "Duration of the current period above maxmemory.",
        |source| Whole(source.engine.keys.eviction.exceeded_ms(source.now).1),
    )
    .unit(Milliseconds)
    .exported("current_eviction_exceeded_time_ms"),
    Metric::counter("keyspace_hits", "Reads of existing keys.", |source| {
        Whole(source.sum(|thread| &thread.hits))
    })
    .exported("keyspace_hits_total"),
    Metric::counter("keyspace_misses", "Reads of missing keys.", |source| {
        Whole(source.sum(|thread| &thread.misses))
    })
    .exported("keyspace_misses_total"),
    Metric::gauge("pubsub_channels", "Channels with subscribers.", |source| {
        Whole(source.engine.push.pubsub.channels.len() as u64)
    }),
    Metric::gauge("pubsub_patterns", "Patterns with subscribers.", |source| {
        Whole(source.engine.push.pubsub.patterns.len() as u64)
    }),
    Metric::gauge("pubsubshard_channels", "Shard channels with subscribers.", |source| {
        Whole(source.engine.push.pubsub.shard_channels.len() as u64)
    }),
    Metric::absent("latest_fork_usec", "Time that the last fork took.").unit(Microseconds),
    Metric::absent("total_forks", "Forks: this server does not fork."),
    Metric::gauge("migrate_cached_sockets", "Connections kept by MIGRATE.", |source| {
        Whole(source.engine.host().migrate_connections() as u64)
    })
    .exported("migrate_cached_sockets_total"),
    Metric::gauge("slot_migration_imports", "Incoming slot migrations.", |source| {
        Whole(source.engine.migration.slots.active(Operation::Import).len() as u64)
    }),
    Metric::gauge("slot_migration_exports", "Outgoing slot migrations.", |source| {
        of_exports(source, |_| 1)
    }),
    Metric::gauge("slot_migration_sent_keys", "Keys sent by running exports.", |source| {
        of_exports(source, |status| status.keys.0)
    }),
    Metric::gauge("slot_migration_remaining_keys", "Keys left to export.", |source| {
        of_exports(source, |status| status.keys.1.saturating_sub(status.keys.0))
    }),
    Metric::gauge("slot_migration_sent_bytes", "Bytes sent by running exports.", |source| {
        of_exports(source, |status| status.sent)
    })
    .unit(Bytes),
    Metric::gauge(
        "slot_migration_pending_bytes",
        "Bytes queued for migration targets.",
        |source| of_exports(source, |status| status.remaining),
    )
    .unit(Bytes),
    Metric::gauge(
        "slave_expires_tracked_keys",
        "Expiring keys written directly to this replica.",
        |source| Whole(source.engine.keys.replica.count() as u64),
    ),
    Metric::gauge("tracking_total_keys", "Keys tracked for client caches.", |source| {
        Whole(source.engine.push.tracking.keys() as u64)
    }),
    Metric::gauge("tracking_total_items", "Tracked key-client pairs.", |source| {
        Whole(source.engine.push.tracking.items() as u64)
    }),
    Metric::gauge("tracking_total_prefixes", "Tracked prefixes.", |source| {
        Whole(source.engine.push.tracking.prefixes() as u64)
    }),
    Metric::counter("unexpected_error_replies", "Replicated commands that failed.", |source| {
        Whole(source.sum(|thread| &thread.unexpected_errors))
    }),
    Metric::counter("total_error_replies", "Error replies.", |source| {
        Whole(source.sum(|thread| &thread.errors))
    }),
    Metric::counter(
        "active_defrag_hits",
        "Allocations that defragmentation has moved.",
        |source| Whole(source.defrag().moved.hits),
    ),
    Metric::counter(
        "active_defrag_misses",
        "Allocations that defragmentation has left.",
        |source| Whole(source.defrag().moved.misses),
    ),
    Metric::counter("active_defrag_key_hits", "Keys that defragmentation has moved.", |source| {
        Whole(source.defrag().moved.key_hits)
    }),
    Metric::counter("active_defrag_key_misses", "Keys that defragmentation has left.", |source| {
        Whole(source.defrag().moved.key_misses)
    }),
    Metric::counter("total_active_defrag_time", "Time of all defragmentation.", |source| {
        let status = source.defrag();
        Whole(status.finished_ms + status.current_ms(source.now))
    })
    .unit(Milliseconds),
    Metric::gauge("current_active_defrag_time", "Time of the current defragmentation.", |source| {
        Whole(source.defrag().current_ms(source.now))
    })
    .unit(Milliseconds),
    Metric::absent("io_threaded_reads_processed", "Reads that a main thread has handed on."),
    Metric::absent("io_threaded_writes_processed", "Writes that a main thread has handed on."),
    Metric::absent("reply_buffer_shrinks", "Fixed reply buffers that were made smaller."),
    Metric::absent("reply_buffer_expands", "Fixed reply buffers that were made larger."),
    Metric::absent("dump_payload_sanitizations", "Payloads that were checked in full."),
    Metric::counter("total_reads_processed", "Client socket reads.", |source| {
        Whole(source.sum(|thread| &thread.reads))
    }),
    Metric::counter("total_writes_processed", "Client socket writes.", |source| {
        Whole(source.sum(|thread| &thread.writes))
    }),
    Metric::counter(
        "client_query_buffer_limit_disconnections",
        "Clients disconnected for client-query-buffer-limit.",
        |source| Whole(source.sum(|thread| &thread.query_limit_disconnections)),
    )
    .exported("client_query_buffer_limit_disconnections_total"),
    Metric::counter(
        "client_output_buffer_limit_disconnections",
        "Clients disconnected for client-output-buffer-limit.",
        |source| Whole(source.sum(|thread| &thread.output_limit_disconnections)),
    )
    .exported("client_output_buffer_limit_disconnections_total"),
    Metric::counter("eventloop_cycles", "Event loop iterations.", |source| {
        Whole(source.sum(|thread| &thread.iterations))
    })
    .exported("eventloop_cycles_total"),
    Metric::counter("eventloop_duration_sum", "Busy time of all event loops.", |source| {
        Whole(source.sum(|thread| &thread.iteration_nanos) / 1000)
    })
    .unit(Microseconds)
    .exported("eventloop_duration_sum_usec_total"),
    Metric::counter("eventloop_duration_cmd_sum", "Event loop time spent on commands.", |source| {
        Whole(source.sum(|thread| &thread.command_nanos) / 1000)
    })
    .unit(Microseconds)
    .exported("eventloop_duration_cmd_sum_usec_total"),
    Metric::gauge(
        "instantaneous_eventloop_cycles_per_sec",
        "Event loop iterations per second.",
        |source| Whole(source.status.rates.iterations.round() as u64),
    )
    .unit(PerSecond),
    Metric::gauge(
        "instantaneous_eventloop_duration_usec",
        "Mean duration of an iteration.",
        |source| {
            let Rates { iterations, iteration_nanos, .. } = source.status.rates;
            Whole((iteration_nanos / iterations.max(1.0) / 1000.0).round() as u64)
        },
    )
    .unit(Microseconds),
    Metric::counter("acl_access_denied_auth", "Failed authentications.", |source| {
        Whole(source.sum(|thread| &thread.denied_logins))
    })
    .exported("acl_access_denied_auth_total"),
    Metric::counter("acl_access_denied_cmd", "Commands denied to users.", |source| {
        Whole(source.sum(|thread| &thread.denied_commands))
    })
    .exported("acl_access_denied_cmd_total"),
    Metric::counter("acl_access_denied_key", "Commands refused for a denied key.", |source| {
        Whole(source.sum(|thread| &thread.denied_keys))
    })
    .exported("acl_access_denied_key_total"),
    Metric::counter(
        "acl_access_denied_channel",
        "Commands refused for a denied channel.",
        |source| Whole(source.sum(|thread| &thread.denied_channels)),
    )
    .exported("acl_access_denied_channel_total"),
    Metric::counter(
        "acl_access_denied_tls_cert",
        "Client certificates that name no enabled user.",
        |source| Whole(source.sum(|thread| &thread.denied_certificates)),
    )
    .exported("acl_access_denied_tls_cert_total"),
    Metric::counter("acl_access_denied_db", "Commands refused for a denied database.", |source| {
        Whole(source.sum(|thread| &thread.denied_databases))
    })
    .exported("acl_access_denied_db_total"),
];
