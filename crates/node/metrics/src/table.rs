//! The sections of INFO but `stats`: the metrics of each, in order.

use super::{Metric, MetricValue, Metrics, Source, Unit};
use MetricValue::{Nothing, Part, Signed, Time, Whole};
use Unit::{Bytes, Seconds};
use tessera_engine::observe::working::WorkingUse;
use tessera_engine::{Mode, PersistenceStatus};
use tessera_memory::Consumer;
use tessera_slot::TransferState;

/// The process.
pub const SERVER: Metrics = &[
    Metric::gauge("uptime_in_seconds", "Seconds since the server started.", |source| {
        Whole(source.now.since(source.engine.started) / 1000)
    })
    .unit(Seconds),
    Metric::gauge("hz", "Active expiry cycles per second.", |source| {
        Whole(u64::from(source.config.general.hz))
    }),
    Metric::gauge("configured_hz", "The hz setting.", |source| {
        Whole(u64::from(source.config.general.hz))
    }),
    Metric::gauge("io_threads_active", "Threads that serve clients.", |source| {
        Whole(source.status.io_threads as u64)
    }),
];

/// The metrics of connected clients.
pub const CLIENTS: Metrics = &[
    Metric::gauge("connected_clients", "Clients, excluding replicas.", |source| {
        Whole(source.clients().connected)
    }),
    Metric::gauge("cluster_connections", "Cluster bus sockets.", |source| {
        Whole(source.status.cluster_links.0 as u64)
    }),
    Metric::gauge("maxclients", "The maxclients setting.", |source| {
        Whole(u64::from(source.config.network.maxclients))
    })
    .exported("max_clients"),
    Metric::bytes(
        "client_recent_max_input_buffer",
        "Largest recent input buffer, in bytes.",
        |source| Whole(source.clients().most_query_bytes),
    )
    .exported("client_recent_max_input_buffer_bytes"),
    Metric::bytes(
        "client_recent_max_output_buffer",
        "Largest recent output buffer, in bytes.",
        |source| Whole(source.clients().most_reply_bytes),
    )
    .exported("client_recent_max_output_buffer_bytes"),
    Metric::gauge("blocked_clients", "Blocked clients.", |source| {
        Whole((source.engine.waits.blocking.clients() + source.status.waiting_clients) as u64)
    }),
    Metric::gauge("tracking_clients", "Clients with client-side caching.", |source| {
        Whole(source.engine.push.tracking.clients() as u64)
    }),
    Metric::gauge("pubsub_clients", "Clients with subscriptions.", |source| {
        Whole(source.clients().subscribers)
    }),
    Metric::gauge("watching_clients", "Clients watching keys.", |source| {
        Whole(source.clients().watching)
    }),
    Metric::absent("clients_in_timeout_table", "Clients in a table of time-outs."),
    Metric::gauge("total_watched_keys", "Watched keys.", |source| {
        Whole(source.clients().watched_keys)
    }),
    Metric::gauge("total_blocking_keys", "Keys with blocked clients.", |source| {
        Whole(source.engine.waits.blocking.keys() as u64)
    }),
    Metric::gauge(
        "total_blocking_keys_on_nokey",
        "Keys whose deletion unblocks clients.",
        |source| Whole(source.engine.waits.blocking.keys_for_deletion() as u64),
    ),
];

/// Bytes in use.
fn used(source: &Source<'_>) -> u64 {
    source.memory.0
}

/// Resident bytes.
fn resident(source: &Source<'_>) -> u64 {
    source.status.resident.unwrap_or_else(|| used(source))
}

/// Bytes of replication log beyond what `repl-backlog-size` asks for.
fn extra_log_bytes(source: &Source<'_>) -> u64 {
    source.engine.log.bytes().saturating_sub(source.engine.log.backlog_limit())
}

/// Where memory is.
pub const MEMORY: Metrics = &[
    Metric::bytes("used_memory", "Bytes in use.", |source| Whole(used(source)))
        .exported("memory_used_bytes")
        .for_people(),
    Metric::bytes("used_memory_rss", "Resident bytes.", |source| Whole(resident(source)))
        .exported("memory_used_rss_bytes")
        .for_people(),
    Metric::bytes("used_memory_peak", "Peak bytes in use.", |source| Whole(source.memory.1))
        .exported("memory_used_peak_bytes")
        .for_people(),
    Metric::bytes("used_memory_overhead", "Working memory and key tables.", |source| {
        Whole(source.overhead())
    })
    .exported("memory_used_overhead_bytes"),
    Metric::bytes("used_memory_startup", "Bytes in use at startup.", |source| {
        Whole(source.engine.memory.startup)
    })
    .exported("memory_used_startup_bytes"),
    Metric::bytes("used_memory_dataset", "Bytes of data without key tables.", |source| {
        Whole(used(source).saturating_sub(source.overhead()))
    })
    .exported("memory_used_dataset_bytes"),
    Metric::bytes("allocator_allocated", "Allocated bytes.", |source| Whole(used(source)))
        .exported("allocator_allocated_bytes"),
    Metric::bytes("total_system_memory", "Bytes of system memory.", |source| {
        Whole(source.status.total_memory)
    })
    .exported("total_system_memory_bytes")
    .for_people(),
    Metric::bytes("cgroup_memory_limit", "The cgroup's limit in bytes, or 0.", |source| {
        Whole(source.status.cgroup_memory_limit)
    })
    .exported("cgroup_memory_limit_bytes"),
    Metric::bytes("used_memory_lua", "Bytes used by EVAL interpreters.", |source| {
        Whole(source.sum(|stats| &stats.lua_memory))
    })
    .exported("memory_used_lua_bytes")
    .for_people(),
    Metric::bytes("used_memory_scripts", "Bytes of cached scripts.", |source| {
        Whole(source.engine.scripting.scripts.size().1 as u64)
    })
    .exported("memory_used_scripts_bytes")
    .for_people(),
    Metric::bytes("used_memory_vm_eval", "Bytes used by EVAL interpreters.", |source| {
        Whole(source.sum(|stats| &stats.lua_memory))
    })
    .exported("memory_used_vm_eval_bytes"),
    Metric::bytes("used_memory_scripts_eval", "Bytes of EVAL scripts.", |source| {
        Whole(source.engine.scripting.scripts.size().1 as u64)
    })
    .exported("memory_used_scripts_eval_bytes"),
    Metric::gauge("number_of_cached_scripts", "Cached EVAL scripts.", |source| {
        Whole(source.engine.scripting.scripts.size().0 as u64)
    }),
    Metric::gauge("number_of_functions", "Loaded functions.", |source| {
        Whole(source.engine.scripting.functions.libraries().function_count() as u64)
    }),
    Metric::gauge("number_of_libraries", "Loaded libraries.", |source| {
        Whole(source.engine.scripting.functions.libraries().by_name.len() as u64)
    }),
    Metric::bytes("used_memory_vm_functions", "Bytes in function interpreters.", |source| {
        Whole(source.sum(|stats| &stats.function_memory))
    })
    .exported("memory_used_vm_functions_bytes"),
    Metric::bytes("used_memory_vm_total", "Bytes in all Lua interpreters.", |source| {
        Whole(source.sum(|stats| &stats.lua_memory) + source.sum(|stats| &stats.function_memory))
    })
    .exported("memory_used_vm_total")
    .for_people(),
    Metric::bytes("used_memory_functions", "Bytes of library code.", |source| {
        Whole(source.engine.scripting.functions.libraries().bytes())
    })
    .exported("memory_used_functions_bytes"),
    Metric::bytes("maxmemory", "The limit on data, set or automatic; 0: none.", |source| {
        Whole(source.config.memory.maxmemory.bytes)
    })
    .exported("memory_max_bytes")
    .for_people(),
    Metric::gauge("mem_fragmentation_ratio", "Ratio of resident to used bytes.", |source| {
        Part(resident(source) as f64 / used(source).max(1) as f64)
    })
    .unit(Unit::Ratio),
    Metric::bytes("mem_fragmentation_bytes", "Unused resident bytes.", |source| {
        Signed(resident(source) as i64 - used(source) as i64)
    }),
    Metric::bytes("mem_counted_for_evict", "Bytes of data, which maxmemory limits.", |source| {
        Whole(source.usage.data)
    })
    .exported("mem_counted_for_eviction_bytes"),
    Metric::bytes("mem_not_counted_for_evict", "Bytes of working memory.", |source| {
        Whole(source.usage.working)
    })
    .exported("mem_not_counted_for_eviction_bytes"),
    Metric::bytes("mem_working_budget", "The budget of working memory, in bytes.", |source| {
        Whole(source.engine.budget.size())
    })
    .exported("mem_working_budget_bytes"),
    Metric::gauge("mem_working_waiters", "Requests that wait for working memory.", |source| {
        Whole(source.engine.budget.waiting() as u64)
    }),
    Metric::bytes(
        "mem_reserved_requests",
        "Bytes reserved for requests that have not run.",
        |source| Whole(WorkingUse::Reserved(Consumer::Requests).bytes(source.engine)),
    )
    .exported("mem_reserved_requests_bytes"),
    Metric::bytes(
        "mem_reserved_replies",
        "Bytes reserved for unsent replies and messages.",
        |source| Whole(WorkingUse::Reserved(Consumer::Replies).bytes(source.engine)),
    )
    .exported("mem_reserved_replies_bytes"),
    Metric::bytes("mem_reserved_forwarding", "Bytes reserved for the proxy port.", |source| {
        Whole(WorkingUse::Reserved(Consumer::Forwarding).bytes(source.engine))
    })
    .exported("mem_reserved_forwarding_bytes"),
    Metric::bytes("mem_reserved_queries", "Bytes reserved for queries.", |source| {
        Whole(WorkingUse::Reserved(Consumer::Queries).bytes(source.engine))
    })
    .exported("mem_reserved_queries_bytes"),
    Metric::bytes("mem_reserved_cursors", "Bytes reserved for open cursors.", |source| {
        Whole(WorkingUse::Reserved(Consumer::Cursors).bytes(source.engine))
    })
    .exported("mem_reserved_cursors_bytes"),
    Metric::bytes("mem_reserved_scripts", "Bytes reserved for Lua.", |source| {
        Whole(WorkingUse::Reserved(Consumer::Scripts).bytes(source.engine))
    })
    .exported("mem_reserved_scripts_bytes"),
    Metric::bytes("mem_reserved_commands", "Bytes reserved for other commands.", |source| {
        Whole(WorkingUse::Reserved(Consumer::Commands).bytes(source.engine))
    })
    .exported("mem_reserved_commands_bytes"),
    Metric::bytes("mem_snapshot_values", "Bytes of old values that a snapshot needs.", |source| {
        Whole(WorkingUse::SnapshotValues.bytes(source.engine))
    })
    .exported("mem_snapshot_values_bytes"),
    Metric::bytes("mem_transfer_queues", "Bytes of snapshots that wait for receivers.", |source| {
        Whole(WorkingUse::TransferQueues.bytes(source.engine))
    })
    .exported("mem_transfer_queues_bytes"),
    Metric::bytes("mem_pending_frees", "Bytes of values waiting to be freed.", |source| {
        Whole(WorkingUse::PendingFrees.bytes(source.engine))
    })
    .exported("mem_pending_frees_bytes"),
    Metric::bytes("mem_pubsub_queues", "Bytes of messages between threads.", |source| {
        Whole(WorkingUse::PubSubQueues.bytes(source.engine))
    })
    .exported("mem_pubsub_queues_bytes"),
    Metric::bytes("mem_replication_backlog", "Bytes of replication backlog.", |source| {
        Whole(source.engine.log.bytes())
    })
    .exported("mem_replication_backlog_bytes"),
    Metric::bytes(
        "mem_total_replication_buffers",
        "Bytes of replication log, including unsent data.",
        |source| Whole(source.engine.log.bytes()),
    )
    .exported("mem_total_replication_buffers_bytes"),
    Metric::bytes("mem_clients_slaves", "Bytes kept for lagging replicas.", |source| {
        let has_replicas = source.replication().online() > 0;
        Whole(if has_replicas { extra_log_bytes(source) } else { 0 })
    }),
    Metric::bytes("mem_clients_normal", "Bytes in client buffers.", |source| {
        Whole(source.engine.clients.memory() as u64)
    }),
    Metric::bytes("mem_cluster_links", "Bytes in cluster bus buffers.", |source| {
        Whole(source.status.cluster_links.1 as u64)
    }),
    Metric::absent("mem_aof_buffer", "Bytes of a buffer of the append-only file.").unit(Bytes),
    Metric::gauge("active_defrag_running", "Percentage of a core for defragmentation.", |source| {
        Whole(source.defrag().effort.into())
    }),
    Metric::gauge("lazyfree_pending_objects", "Values waiting to be freed.", |source| {
        Whole(source.engine.keyspace.discards().pending())
    }),
    Metric::counter("lazyfreed_objects", "Values freed in the background.", |source| {
        Whole(source.engine.keyspace.discards().freed())
    }),
];

/// The value of a metric of the append-only file, which is there while that is on.
fn of_aof(source: &Source<'_>, read: fn(&PersistenceStatus) -> u64) -> MetricValue {
    let status = &source.status.persistence;
    if status.aof.enabled { Whole(read(status)) } else { Nothing }
}

/// The value of a metric of a load, which is there while there is one.
fn of_load(source: &Source<'_>, read: fn(&PersistenceStatus) -> MetricValue) -> MetricValue {
    let status = &source.status.persistence;
    status.load.started.map_or(Nothing, |_| read(status))
}

/// The metrics of saving and loading.
pub const PERSISTENCE: Metrics = &[
    Metric::flag("loading", "Whether data is loading.", |source| {
        MetricValue::flag(source.engine.mode().intersects(Mode::LOADING))
    })
    .exported("loading_dump_file"),
    Metric::flag("async_loading", "Whether old data is served during a load.", |source| {
        MetricValue::flag(source.engine.mode().intersects(Mode::ASYNC_LOADING))
    }),
    Metric::bytes("data_disk_bytes", "Size of the data directory's file system.", |source| {
        Whole(source.status.data_disk_bytes)
    }),
    Metric::gauge("current_save_keys_processed", "Keys processed by the snapshot.", |source| {
        Whole(source.status.persistence.saves.keys.0)
    }),
    Metric::gauge("current_save_keys_total", "Total keys to snapshot.", |source| {
        Whole(source.status.persistence.saves.keys.1)
    }),
    Metric::gauge("current_save_bytes", "Snapshot bytes written.", |source| {
        Whole(source.status.persistence.saves.bytes)
    })
    .unit(Bytes),
    Metric::gauge("current_save_eta_seconds", "Estimated snapshot time left.", |source| {
        Whole(source.status.persistence.saves.seconds_left)
    })
    .unit(Seconds),
    Metric::counter("rdb_changes_since_last_save", "Changes since the last save.", |source| {
        Whole(source.status.persistence.saves.changes)
    })
    .kept(),
    Metric::flag("rdb_bgsave_in_progress", "Whether a snapshot is running.", |source| {
        MetricValue::flag(source.status.persistence.saves.running.is_some())
    }),
    Metric::gauge("rdb_last_save_time", "Unix time of the last save.", |source| {
        Whole(source.status.persistence.saves.last)
    })
    .unit(Seconds)
    .exported("rdb_last_save_timestamp_seconds"),
    Metric::flag("rdb_last_bgsave_status", "Whether the last snapshot succeeded.", |source| {
        MetricValue::Health(source.status.persistence.saves.health)
    }),
    Metric::gauge("rdb_last_bgsave_time_sec", "Duration of the last snapshot.", |source| {
        MetricValue::seconds(source.status.persistence.saves.took)
    })
    .unit(Seconds)
    .exported("rdb_last_bgsave_duration_sec"),
    Metric::gauge("rdb_current_bgsave_time_sec", "Duration of the current snapshot.", |source| {
        MetricValue::seconds(source.status.persistence.saves.running)
    })
    .unit(Seconds)
    .exported("rdb_current_bgsave_duration_sec"),
    Metric::counter("rdb_saves", "Snapshots written to a file.", |source| {
        Whole(source.status.persistence.saves.count)
    })
    .kept()
    .exported("rdb_saves_total"),
    Metric::gauge("rdb_last_load_keys_loaded", "Keys loaded from the last snapshot.", |source| {
        Whole(source.status.persistence.load.keys)
    })
    .exported("rdb_last_load_loaded_keys"),
    Metric::gauge(
        "rdb_last_load_keys_expired",
        "Expired keys in the last snapshot loaded.",
        |source| Whole(source.status.persistence.load.expired),
    )
    .exported("rdb_last_load_expired_keys"),
    Metric::flag("aof_enabled", "Whether AOF is enabled.", |source| {
        MetricValue::flag(source.status.persistence.aof.enabled)
    }),
    Metric::flag("aof_rewrite_in_progress", "Whether a rewrite is running.", |source| {
        MetricValue::flag(source.status.persistence.aof.rewriting.is_some())
    }),
    Metric::flag("aof_rewrite_scheduled", "Whether a rewrite is scheduled.", |source| {
        MetricValue::flag(source.status.persistence.aof.scheduled)
    }),
    Metric::gauge("aof_last_rewrite_time_sec", "Duration of the last rewrite.", |source| {
        MetricValue::seconds(source.status.persistence.aof.rewrite_took)
    })
    .unit(Seconds)
    .exported("aof_last_rewrite_duration_sec"),
    Metric::gauge("aof_current_rewrite_time_sec", "Duration of the current rewrite.", |source| {
        MetricValue::seconds(source.status.persistence.aof.rewriting)
    })
    .unit(Seconds)
    .exported("aof_current_rewrite_duration_sec"),
    Metric::flag("aof_last_bgrewrite_status", "Whether the last rewrite succeeded.", |source| {
        MetricValue::Health(source.status.persistence.aof.rewrite_health)
    }),
    Metric::counter("aof_rewrites", "AOF rewrites.", |source| {
        Whole(source.status.persistence.aof.rewrites)
    })
    .kept()
    .exported("aof_rewrites_total"),
    Metric::gauge("aof_rewrites_consecutive_failures", "Consecutive failed rewrites.", |source| {
        Whole(source.status.persistence.aof.failed_rewrites)
    }),
    Metric::flag("aof_last_write_status", "Whether the last AOF write succeeded.", |source| {
        MetricValue::Health(source.status.persistence.aof.write_health)
    }),
    Metric::bytes("aof_current_size", "AOF size in bytes.", |source| {
        of_aof(source, |status| status.aof.size)
    })
    .exported("aof_current_size_bytes"),
    Metric::bytes("aof_base_size", "AOF bytes after the last rewrite.", |source| {
        of_aof(source, |status| status.aof.base_size)
    })
    .exported("aof_base_size_bytes"),
    Metric::flag("aof_pending_rewrite", "Whether a rewrite is scheduled.", |source| {
        of_aof(source, |status| u64::from(status.aof.scheduled))
    }),
    Metric::bytes("aof_buffer_length", "Bytes not yet appended.", |source| {
        of_aof(source, |status| status.aof.behind)
    }),
    Metric::flag("aof_pending_bio_fsync", "Whether an fsync is running.", |source| {
        of_aof(source, |status| u64::from(status.aof.syncing))
    }),
    Metric::gauge("aof_delayed_fsync", "Fsyncs delayed by earlier ones.", |source| {
        of_aof(source, |status| status.aof.delayed)
    }),
    Metric::gauge("loading_start_time", "Unix time when loading began.", |source| {
        of_load(source, |status| Whole(status.load.started.unwrap_or(0)))
    })
    .unit(Seconds),
    Metric::bytes("loading_total_bytes", "Bytes to be loaded; 0: unknown.", |source| {
        of_load(source, |status| Whole(status.load.total))
    }),
    Metric::bytes("loading_rdb_used_mem", "Bytes in use at save time.", |source| {
        of_load(source, |status| Whole(status.load.memory_when_saved))
    }),
    Metric::bytes("loading_loaded_bytes", "Bytes loaded.", |source| {
        of_load(source, |status| Whole(status.load.done))
    }),
    Metric::gauge("loading_loaded_keys", "Snapshot keys loaded.", |source| {
        of_load(source, |status| Whole(status.load.keys))
    }),
    Metric::gauge("loading_loaded_perc", "Loading progress.", |source| {
        of_load(source, |status| Part(status.load.percent()))
    })
    .unit(Unit::Percent),
    Metric::gauge("loading_eta_seconds", "Estimated time left; -1: unknown.", |source| {
        of_load(source, |status| MetricValue::seconds(status.load.seconds_left()))
    })
    .unit(Seconds),
];

/// This node's replicas.
pub const REPLICAS: Metrics = &[
    Metric::gauge("connected_slaves", "Connected replicas.", |source| {
        Whole(source.replication().replicas.len() as u64)
    }),
    Metric::gauge(
        "min_slaves_good_slaves",
        "Replicas that count toward min-replicas-to-write, if set.",
        |source| {
            let wanted = &source.config.replication;
            let lag = u64::from(wanted.min_replicas_max_lag);
            let replicas = &source.replication().replicas;
            let good = replicas.iter().filter(|replica| replica.is_online && replica.lag <= lag);
            if wanted.min_replicas_to_write > 0 { Whole(good.count() as u64) } else { Nothing }
        },
    ),
];

/// The replication log.
pub const REPLICATION: Metrics = &[
    Metric::gauge("master_repl_offset", "Current replication offset.", |source| {
        Whole(source.engine.log.offset().0)
    }),
    Metric::gauge("second_repl_offset", "End offset of the previous replication ID.", |source| {
        let second = source.engine.log.identity().second;
        Signed(second.map_or(-1, |second| second.until.0 as i64 + 1))
    }),
    Metric::flag("repl_backlog_active", "Whether a backlog exists.", |source| {
        MetricValue::flag(source.engine.log.is_active())
    })
    .exported("repl_backlog_is_active"),
    Metric::bytes("repl_backlog_size", "The repl-backlog-size setting.", |source| {
        Whole(source.engine.log.backlog_limit())
    })
    .exported("replication_backlog_bytes"),
    Metric::gauge("repl_backlog_first_byte_offset", "The backlog's first offset.", |source| {
        let log = &source.engine.log;
        Whole(if log.is_active() { log.first_offset().0 + 1 } else { 0 })
    }),
    Metric::bytes("repl_backlog_histlen", "Bytes in the backlog.", |source| {
        let (end, first) = (source.engine.log.offset().0, source.engine.log.first_offset().0);
        Whole(end - first.min(end))
    })
    .exported("repl_backlog_history_bytes"),
];

/// Resyncs, backups and slot moves, and the disk space for their data.
pub const TRANSFERS: Metrics = &[
    Metric::gauge("active_transfers", "Running resyncs, backups and slot moves.", |source| {
        Whole(source.engine.transfers.all().len() as u64)
    }),
    Metric::gauge("slow_transfers", "Transfers that cannot finish at their rates.", |source| {
        let all = source.engine.transfers.all();
        Whole(all.iter().filter(|it| it.report.state != TransferState::Ok).count() as u64)
    }),
    Metric::flag("spill_enabled", "Whether data in transit may spill to disk.", |source| {
        MetricValue::flag(source.engine.log.spill_limit().is_some())
    }),
    Metric::bytes("spill_disk_bytes", "Disk space that data in transit takes.", |source| {
        Whole(source.engine.spill.disk_bytes())
    }),
    Metric::bytes("spill_disk_limit_bytes", "Disk space that it may take.", |source| {
        Whole(source.engine.spill.disk_limit())
    }),
    Metric::counter("spill_written_bytes", "Bytes in transit written to disk.", |source| {
        Whole(source.engine.spill.written_bytes())
    })
    .unit(Bytes),
    Metric::counter("spill_aborted_transfers", "Transfers that ran out of room.", |source| {
        Whole(source.engine.spill.aborted())
    }),
];

/// Processor time of the process.
pub const CPU: Metrics = &[
    Metric::counter("used_cpu_sys", "System CPU time.", |source| Time(source.status.cpu.system))
        .unit(Seconds)
        .kept()
        .exported("cpu_sys_seconds_total"),
    Metric::counter("used_cpu_user", "User CPU time.", |source| Time(source.status.cpu.user))
        .unit(Seconds)
        .kept()
        .exported("cpu_user_seconds_total"),
];
