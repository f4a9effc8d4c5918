//! The sections of INFO but `stats`: the metrics of each, in order.

use super::{Metric, MetricValue, Metrics, Source, Unit};
use crate::keys::evict;
use crate::{Mode, PersistenceStatus};
use MetricValue::{Nothing, Part, Signed, Time, Whole};
use Unit::{Bytes, Seconds};

/// The process.
pub(crate) const SERVER: Metrics = &[
    Metric::gauge("uptime_in_seconds", "Seconds since the server started.", |source| {
        Whole(source.now.since(source.engine.started) / 1000)
    })
    .unit(Seconds),
    Metric::gauge("hz", "How often expired keys are looked for in a second.", |source| {
        Whole(u64::from(source.config.general.hz))
    }),
    Metric::gauge("configured_hz", "The directive hz.", |source| {
        Whole(u64::from(source.config.general.hz))
    }),
    Metric::gauge("io_threads_active", "Threads that serve clients.", |source| {
        Whole(source.status.io_threads as u64)
    }),
];

/// The metrics of connected clients.
pub(crate) const CLIENTS: Metrics = &[
    Metric::gauge("connected_clients", "Clients, without replicas.", |source| {
        Whole(source.clients().connected)
    }),
    Metric::gauge("cluster_connections", "Sockets of the cluster bus.", |source| {
        Whole(source.status.cluster_links.0 as u64)
    }),
    Metric::gauge("maxclients", "The directive maxclients.", |source| {
        Whole(u64::from(source.config.network.maxclients))
    })
    .exported("max_clients"),
    Metric::bytes(
        "client_recent_max_input_buffer",
        "Bytes of the largest input buffer of the last seconds.",
        |source| Whole(source.clients().most_query_bytes),
    )
    .exported("client_recent_max_input_buffer_bytes"),
    Metric::bytes(
        "client_recent_max_output_buffer",
        "Bytes of the largest output buffer of the last seconds.",
        |source| Whole(source.clients().most_reply_bytes),
    )
    .exported("client_recent_max_output_buffer_bytes"),
    Metric::gauge("blocked_clients", "Clients that wait for something.", |source| {
        Whole((source.engine.waits.blocking.clients() + source.status.waiting_clients) as u64)
    }),
    Metric::gauge("tracking_clients", "Clients with client-side caching.", |source| {
        Whole(source.engine.push.tracking.clients() as u64)
    }),
    Metric::gauge("pubsub_clients", "Clients with subscriptions.", |source| {
        Whole(source.clients().subscribers)
    }),
    Metric::gauge("watching_clients", "Clients that watch keys.", |source| {
        Whole(source.clients().watching)
    }),
    Metric::absent("clients_in_timeout_table", "Clients in a table of time-outs."),
    Metric::gauge("total_watched_keys", "Keys that are watched.", |source| {
        Whole(source.clients().watched_keys)
    }),
    Metric::gauge("total_blocking_keys", "Keys that clients wait for.", |source| {
        Whole(source.engine.waits.blocking.keys() as u64)
    }),
    Metric::gauge("total_blocking_keys_on_nokey", "Keys whose end clients wait for.", |source| {
        Whole(source.engine.waits.blocking.keys_for_deletion() as u64)
    }),
];

/// Bytes in use.
fn used(source: &Source<'_>) -> u64 {
    source.engine.memory().0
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
pub(crate) const MEMORY: Metrics = &[
    Metric::bytes("used_memory", "Bytes in use.", |source| Whole(used(source)))
        .exported("memory_used_bytes")
        .for_people(),
    Metric::bytes("used_memory_rss", "Resident bytes of the process.", |source| {
        Whole(resident(source))
    })
    .exported("memory_used_rss_bytes")
    .for_people(),
    Metric::bytes("used_memory_peak", "The most bytes that were in use.", |source| {
        Whole(source.engine.memory().1)
    })
    .exported("memory_used_peak_bytes")
    .for_people(),
    Metric::bytes("used_memory_overhead", "Bytes that are no data of clients.", |source| {
        Whole(source.overhead())
    })
    .exported("memory_used_overhead_bytes"),
    Metric::bytes("used_memory_startup", "Bytes that were in use at the start.", |source| {
        Whole(source.engine.memory.startup)
    })
    .exported("memory_used_startup_bytes"),
    Metric::bytes("used_memory_dataset", "Bytes of clients' data.", |source| {
        Whole(used(source).saturating_sub(source.overhead()))
    })
    .exported("memory_used_dataset_bytes"),
    Metric::bytes("allocator_allocated", "Bytes that the allocator has given out.", |source| {
        Whole(used(source))
    })
    .exported("allocator_allocated_bytes"),
    Metric::bytes("total_system_memory", "Bytes of the machine's memory.", |source| {
        Whole(source.status.total_memory)
    })
    .exported("total_system_memory_bytes")
    .for_people(),
    Metric::bytes("used_memory_lua", "Bytes of the interpreters for EVAL.", |source| {
        Whole(source.sum(|stats| &stats.lua_memory))
    })
    .exported("memory_used_lua_bytes")
    .for_people(),
    Metric::bytes("used_memory_scripts", "Bytes of scripts that are kept.", |source| {
        Whole(source.engine.scripting.scripts.size().1 as u64)
    })
    .exported("memory_used_scripts_bytes")
    .for_people(),
    Metric::bytes("used_memory_vm_eval", "Bytes of the interpreters for EVAL.", |source| {
        Whole(source.sum(|stats| &stats.lua_memory))
    })
    .exported("memory_used_vm_eval_bytes"),
    Metric::bytes("used_memory_scripts_eval", "Bytes of the scripts of EVAL.", |source| {
        Whole(source.engine.scripting.scripts.size().1 as u64)
    })
    .exported("memory_used_scripts_eval_bytes"),
    Metric::gauge("number_of_cached_scripts", "Scripts of EVAL that are kept.", |source| {
        Whole(source.engine.scripting.scripts.size().0 as u64)
    }),
    Metric::gauge("number_of_functions", "Functions of all libraries.", |source| {
        Whole(source.engine.scripting.functions.libraries().function_count() as u64)
    }),
    Metric::gauge("number_of_libraries", "Libraries of functions.", |source| {
        Whole(source.engine.scripting.functions.libraries().by_name.len() as u64)
    }),
    Metric::bytes("used_memory_vm_functions", "Bytes of functions' interpreters.", |source| {
        Whole(source.sum(|stats| &stats.function_memory))
    })
    .exported("memory_used_vm_functions_bytes"),
    Metric::bytes("used_memory_vm_total", "Bytes of all Lua interpreters.", |source| {
        Whole(source.sum(|stats| &stats.lua_memory) + source.sum(|stats| &stats.function_memory))
    })
    .exported("memory_used_vm_total")
    .for_people(),
    Metric::bytes("used_memory_functions", "Bytes of the code of libraries.", |source| {
        Whole(source.engine.scripting.functions.libraries().bytes())
    })
    .exported("memory_used_functions_bytes"),
    Metric::bytes("maxmemory", "The directive maxmemory; 0: no limit.", |source| {
        Whole(source.config.memory.maxmemory.0)
    })
    .exported("memory_max_bytes")
    .for_people(),
    Metric::gauge("mem_fragmentation_ratio", "Resident bytes for each byte in use.", |source| {
        Part(resident(source) as f64 / used(source).max(1) as f64)
    })
    .unit(Unit::Ratio),
    Metric::bytes("mem_fragmentation_bytes", "Resident bytes that are not in use.", |source| {
        Signed(resident(source) as i64 - used(source) as i64)
    }),
    Metric::bytes(
        "mem_not_counted_for_evict",
        "Bytes for replicas, snapshots and slot migrations, for which no keys are evicted.",
        |source| Whole(evict::uncounted_memory(source.engine)),
    )
    .exported("mem_not_counted_for_eviction_bytes"),
    Metric::bytes("mem_replication_backlog", "Bytes of history kept for replicas.", |source| {
        Whole(source.engine.log.bytes())
    })
    .exported("mem_replication_backlog_bytes"),
    Metric::bytes(
        "mem_total_replication_buffers",
        "Bytes of history, also of that which replicas still have to get.",
        |source| Whole(source.engine.log.bytes()),
    )
    .exported("mem_total_replication_buffers_bytes"),
    Metric::bytes("mem_clients_slaves", "Bytes for replicas that are behind.", |source| {
        let has_replicas = source.replication().online() > 0;
        Whole(if has_replicas { extra_log_bytes(source) } else { 0 })
    }),
    Metric::bytes("mem_clients_normal", "Bytes of clients' buffers.", |source| {
        Whole(source.engine.clients.memory() as u64)
    }),
    Metric::bytes("mem_cluster_links", "Bytes of the cluster bus' buffers.", |source| {
        Whole(source.status.cluster_links.1 as u64)
    }),
    Metric::absent("mem_aof_buffer", "Bytes of a buffer of the append-only file.").unit(Bytes),
    Metric::absent("active_defrag_running", "Whether memory is being defragmented."),
    Metric::gauge("lazyfree_pending_objects", "Values that wait to be freed.", |source| {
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
pub(crate) const PERSISTENCE: Metrics = &[
    Metric::flag("loading", "Whether the data is being loaded.", |source| {
        MetricValue::flag(source.engine.mode().intersects(Mode::LOADING))
    })
    .exported("loading_dump_file"),
    Metric::flag(
        "async_loading",
        "Whether new data is being loaded while the old is served.",
        |source| MetricValue::flag(source.engine.mode().intersects(Mode::ASYNC_LOADING)),
    ),
    Metric::gauge("current_save_keys_processed", "Keys that the snapshot has seen.", |source| {
        Whole(source.status.persistence.saves.keys.0)
    }),
    Metric::gauge("current_save_keys_total", "Keys that the snapshot is to see.", |source| {
        Whole(source.status.persistence.saves.keys.1)
    }),
    Metric::gauge("current_save_bytes", "Bytes that the snapshot has written.", |source| {
        Whole(source.status.persistence.saves.bytes)
    })
    .unit(Bytes),
    Metric::gauge("current_save_eta_seconds", "Time that the snapshot still needs.", |source| {
        Whole(source.status.persistence.saves.seconds_left)
    })
    .unit(Seconds),
    Metric::counter(
        "rdb_changes_since_last_save",
        "Changes of the data since it was last saved.",
        |source| Whole(source.status.persistence.saves.changes),
    )
    .kept(),
    Metric::flag("rdb_bgsave_in_progress", "Whether a snapshot is being written.", |source| {
        MetricValue::flag(source.status.persistence.saves.running.is_some())
    }),
    Metric::gauge("rdb_last_save_time", "When the data was last saved, Unix time.", |source| {
        Whole(source.status.persistence.saves.last)
    })
    .unit(Seconds)
    .exported("rdb_last_save_timestamp_seconds"),
    Metric::flag("rdb_last_bgsave_status", "Whether the last snapshot went well.", |source| {
        MetricValue::Health(source.status.persistence.saves.health)
    }),
    Metric::gauge("rdb_last_bgsave_time_sec", "How long the last snapshot took.", |source| {
        MetricValue::seconds(source.status.persistence.saves.took)
    })
    .unit(Seconds)
    .exported("rdb_last_bgsave_duration_sec"),
    Metric::gauge(
        "rdb_current_bgsave_time_sec",
        "How long the snapshot under way has taken.",
        |source| MetricValue::seconds(source.status.persistence.saves.running),
    )
    .unit(Seconds)
    .exported("rdb_current_bgsave_duration_sec"),
    Metric::counter("rdb_saves", "Snapshots written to a file.", |source| {
        Whole(source.status.persistence.saves.count)
    })
    .kept()
    .exported("rdb_saves_total"),
    Metric::gauge("rdb_last_load_keys_loaded", "Keys that the last snapshot brought.", |source| {
        Whole(source.status.persistence.load.keys)
    })
    .exported("rdb_last_load_loaded_keys"),
    Metric::gauge(
        "rdb_last_load_keys_expired",
        "Keys of the last snapshot whose time had come.",
        |source| Whole(source.status.persistence.load.expired),
    )
    .exported("rdb_last_load_expired_keys"),
    Metric::flag("aof_enabled", "Whether the append-only file is on.", |source| {
        MetricValue::flag(source.status.persistence.aof.enabled)
    }),
    Metric::flag(
        "aof_rewrite_in_progress",
        "Whether the append-only file is being rewritten.",
        |source| MetricValue::flag(source.status.persistence.aof.rewriting.is_some()),
    ),
    Metric::flag("aof_rewrite_scheduled", "Whether a rewrite waits to begin.", |source| {
        MetricValue::flag(source.status.persistence.aof.scheduled)
    }),
    Metric::gauge("aof_last_rewrite_time_sec", "How long the last rewrite took.", |source| {
        MetricValue::seconds(source.status.persistence.aof.rewrite_took)
    })
    .unit(Seconds)
    .exported("aof_last_rewrite_duration_sec"),
    Metric::gauge(
        "aof_current_rewrite_time_sec",
        "How long the rewrite under way has taken.",
        |source| MetricValue::seconds(source.status.persistence.aof.rewriting),
    )
    .unit(Seconds)
    .exported("aof_current_rewrite_duration_sec"),
    Metric::flag("aof_last_bgrewrite_status", "Whether the last rewrite went well.", |source| {
        MetricValue::Health(source.status.persistence.aof.rewrite_health)
    }),
    Metric::counter("aof_rewrites", "Rewrites of the append-only file.", |source| {
        Whole(source.status.persistence.aof.rewrites)
    })
    .kept()
    .exported("aof_rewrites_total"),
    Metric::gauge(
        "aof_rewrites_consecutive_failures",
        "Rewrites that have failed in a row.",
        |source| Whole(source.status.persistence.aof.failed_rewrites),
    ),
    Metric::flag(
        "aof_last_write_status",
        "Whether the append-only file could be written.",
        |source| MetricValue::Health(source.status.persistence.aof.write_health),
    ),
    Metric::bytes("aof_current_size", "Bytes of the append-only file.", |source| {
        of_aof(source, |status| status.aof.size)
    })
    .exported("aof_current_size_bytes"),
    Metric::bytes("aof_base_size", "Bytes of it when it was last rewritten.", |source| {
        of_aof(source, |status| status.aof.base_size)
    })
    .exported("aof_base_size_bytes"),
    Metric::flag("aof_pending_rewrite", "Whether a rewrite waits to begin.", |source| {
        of_aof(source, |status| u64::from(status.aof.scheduled))
    }),
    Metric::bytes("aof_buffer_length", "Bytes that are still to be appended.", |source| {
        of_aof(source, |status| status.aof.behind)
    }),
    Metric::flag("aof_pending_bio_fsync", "Whether a sync to disk is under way.", |source| {
        of_aof(source, |status| u64::from(status.aof.syncing))
    }),
    Metric::gauge("aof_delayed_fsync", "Syncs put off since others took long.", |source| {
        of_aof(source, |status| status.aof.delayed)
    }),
    Metric::gauge("loading_start_time", "When the load began, Unix time.", |source| {
        of_load(source, |status| Whole(status.load.started.unwrap_or(0)))
    })
    .unit(Seconds),
    Metric::bytes("loading_total_bytes", "Bytes to be loaded; 0: unknown.", |source| {
        of_load(source, |status| Whole(status.load.total))
    }),
    Metric::bytes("loading_rdb_used_mem", "Bytes in use when it was saved.", |source| {
        of_load(source, |status| Whole(status.load.memory_when_saved))
    }),
    Metric::bytes("loading_loaded_bytes", "Bytes that are loaded.", |source| {
        of_load(source, |status| Whole(status.load.done))
    }),
    Metric::gauge("loading_loaded_keys", "Keys of the snapshot that are loaded.", |source| {
        of_load(source, |status| Whole(status.load.keys))
    }),
    Metric::gauge("loading_loaded_perc", "The part that is loaded.", |source| {
        of_load(source, |status| Part(status.load.percent()))
    })
    .unit(Unit::Percent),
    Metric::gauge("loading_eta_seconds", "How long it will take; -1: unknown.", |source| {
        of_load(source, |status| MetricValue::seconds(status.load.seconds_left()))
    })
    .unit(Seconds),
];

/// This node's replicas.
pub(crate) const REPLICAS: Metrics = &[
    Metric::gauge("connected_slaves", "Replicas of this node.", |source| {
        Whole(source.replication().replicas.len() as u64)
    }),
    Metric::gauge(
        "min_slaves_good_slaves",
        "Replicas that are good enough for min-replicas-to-write, if that is set.",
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
pub(crate) const REPLICATION: Metrics = &[
    Metric::gauge("master_repl_offset", "Where the history ends.", |source| {
        Whole(source.engine.log.offset().0)
    }),
    Metric::gauge("second_repl_offset", "Where the history of the former name ends.", |source| {
        let second = source.engine.log.identity().second;
        Signed(second.map_or(-1, |second| second.until.0 as i64 + 1))
    }),
    Metric::flag("repl_backlog_active", "Whether history is kept.", |source| {
        MetricValue::flag(source.engine.log.is_active())
    })
    .exported("repl_backlog_is_active"),
    Metric::bytes("repl_backlog_size", "The directive repl-backlog-size.", |source| {
        Whole(source.engine.log.backlog_limit())
    })
    .exported("replication_backlog_bytes"),
    Metric::gauge("repl_backlog_first_byte_offset", "Where the history begins.", |source| {
        let log = &source.engine.log;
        Whole(if log.is_active() { log.first_offset().0 + 1 } else { 0 })
    }),
    Metric::bytes("repl_backlog_histlen", "Bytes of history that are kept.", |source| {
        let (end, first) = (source.engine.log.offset().0, source.engine.log.first_offset().0);
        Whole(end - first.min(end))
    })
    .exported("repl_backlog_history_bytes"),
];

/// Processor time of the process.
pub(crate) const CPU: Metrics = &[
    Metric::counter("used_cpu_sys", "Processor time in the kernel.", |source| {
        Time(source.status.cpu.system)
    })
    .unit(Seconds)
    .kept()
    .exported("cpu_sys_seconds_total"),
    Metric::counter("used_cpu_user", "Processor time in the program.", |source| {
        Time(source.status.cpu.user)
    })
    .unit(Seconds)
    .kept()
    .exported("cpu_user_seconds_total"),
];
