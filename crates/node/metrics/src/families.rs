//! All metrics for Prometheus: those of the table, and those of which there is one for each
//! command, database, error, replica, slot, event or migration.

use super::exposition::{Exposition, Shape};
use super::{MetricKind, SECTIONS, Source};
use crate::MetricValue;
use MetricKind::{Counter, Gauge};
use tessera_cluster::ClusterState;
use tessera_engine::observe::command_log::About;
use tessera_engine::observe::histogram::Distribution;
use tessera_engine::observe::{overhead, slot_use};
use tessera_engine::stats::CommandSums;
use tessera_engine::{Engine, FailoverPhase, Operation};
use tessera_slot::{Millis, Slot};
use tessera_store::WaitBudget;

const COUNTERS: Shape = Shape::Single(Counter);
const GAUGES: Shape = Shape::Single(Gauge);

/// Adds all metrics. `thread` is the caller's shard of the global lock, which it may share with
/// another thread. Called with nothing locked, by a thread that serves no clients.
pub fn expose(engine: &Engine, thread: usize, now: Millis, out: &mut Exposition) {
    let (status, config) = (engine.host().status(), engine.config());
    overhead::survey_overhead(
        engine,
        &mut engine.keyspace.enter(thread),
        &WaitBudget::for_iteration(),
        now,
    );
    let source = Source::new(engine, &status, &config, now);
    out.single("redis_up", Gauge, "The server is up.", 1);
    instance(&source, out);
    table(&source, out);
    let called = called(engine);
    commands(&called, out);
    times(&called, &config.observe.latency_tracking_info_percentiles.0, out);
    errors(engine, out);
    databases(engine, thread, out);
    replicas(&source, out);
    primary(&source, out);
    certificates(&source, out);
    cluster(engine, out);
    slots(engine, out);
    migrations(engine, out);
    delays(engine, out);
}

/// Describes the node with labels.
fn instance(source: &Source<'_>, out: &mut Exposition) {
    let directive = |name: &str| {
        let found = source.config.get(&[name]);
        found.first().map(|(_, value)| String::from_utf8_lossy(value).into_owned())
    };
    let policy = directive("maxmemory-policy").unwrap_or_default();
    let role = if source.replication().primary.is_some() { "slave" } else { "master" };
    let mode = if source.config.cluster.enabled { "cluster" } else { "standalone" };
    let port = match (source.config.network.port, source.config.tls.port) {
        (0, tls_port) => tls_port,
        (port, _) => port,
    };
    let repl_id = source.engine.log.identity().id;
    let labels = [
        ("role", role),
        ("redis_version", tessera_table::COMPATIBLE_VERSION),
        ("redis_build_id", env!("CARGO_PKG_VERSION")),
        ("redis_mode", mode),
        ("os", &source.status.os),
        ("maxmemory_policy", &policy),
        ("tcp_port", &port.to_string()),
        ("run_id", source.engine.run_id.as_str()),
        ("process_id", &source.status.process_id.to_string()),
        ("master_replid", repl_id.as_str()),
    ];
    out.family("redis_instance_info", GAUGES, "Node information.").value(&labels, 1);
    let started = source.engine.started.0 as f64 / 1000.0;
    out.single("redis_start_time_seconds", Gauge, "Unix time at startup.", started);
}

/// The metrics that INFO shows one by one.
fn table(source: &Source<'_>, out: &mut Exposition) {
    let all = SECTIONS.iter().flat_map(|(_, metrics)| metrics.iter());
    for metric in all.filter(|metric| metric.has_subject) {
        let value = metric.read(source);
        let name = format!("redis_{}", metric.exported);
        match value {
            MetricValue::Whole(whole) => out.single(&name, metric.kind, metric.doc, whole),
            value => {
                if let Some(number) = value.number() {
                    out.single(&name, metric.kind, metric.doc, number);
                }
            }
        }
    }
}

/// A command that was called.
struct Called {
    name: String,
    sums: CommandSums,
    /// How long calls took, if that is counted (`latency-tracking`).
    times: Option<Distribution>,
}

fn called(engine: &Engine) -> Vec<Called> {
    let all = tessera_table::index::counted().into_iter().map(|(name, entries)| {
        let times = engine.stats.times_of(entries.clone());
        Called { name, sums: engine.stats.of_commands(entries), times }
    });
    all.filter(|Called { sums, .. }| sums.calls + sums.rejected + sums.failed > 0).collect()
}

/// Calls, times and errors of each command.
fn commands(called: &[Called], out: &mut Exposition) {
    let mut add = |name: &str, doc: &str, value: fn(&CommandSums) -> f64| {
        let mut family = out.family(name, COUNTERS, doc);
        for command in called {
            family.value(&[("cmd", &command.name)], value(&command.sums));
        }
    };
    add("redis_commands_total", "Calls per command.", |sums| sums.calls as f64);
    add("redis_commands_duration_seconds_total", "Time per command.", |sums| sums.micros / 1e6);
    add("redis_commands_rejected_calls_total", "Calls refused before they ran.", |sums| {
        sums.rejected as f64
    });
    add("redis_commands_failed_calls_total", "Calls that returned an error.", |sums| {
        sums.failed as f64
    });
}

/// How long calls of each command took: by the percentiles that INFO shows, and by fixed bounds,
/// which can be added up over nodes.
fn times(called: &[Called], percentiles: &[f64], out: &mut Exposition) {
    let timed = || called.iter().filter_map(|command| Some((command, command.times.as_ref()?)));
    let name = "redis_latency_percentiles_usec";
    let mut family = out.family(name, Shape::Summary, "Latency percentiles in microseconds.");
    for (Called { name, sums, .. }, times) in timed() {
        for percent in percentiles {
            let micros = times.percentile(*percent) as f64 / 1000.0;
            family.value(&[("cmd", name), ("quantile", &percent.to_string())], micros);
        }
        family.part("_sum", &[("cmd", name)], sums.micros);
        family.part("_count", &[("cmd", name)], times.calls());
    }
    let name = "redis_commands_latencies_usec";
    let mut family = out.family(name, Shape::Histogram, "Latency, microseconds.");
    for (Called { name, sums, .. }, times) in timed() {
        for (micros, calls) in times.bounds() {
            family.part("_bucket", &[("cmd", name), ("le", &micros.to_string())], calls);
        }
        family.part("_bucket", &[("cmd", name), ("le", "+Inf")], times.calls());
        family.part("_sum", &[("cmd", name)], sums.micros);
        family.part("_count", &[("cmd", name)], times.calls());
    }
}

fn errors(engine: &Engine, out: &mut Exposition) {
    let mut family = out.family("redis_errors_total", COUNTERS, "Error replies by code.");
    for (code, count) in engine.stats.error_codes() {
        family.value(&[("err", &code)], count);
    }
}

/// The keys of each database, also of empty ones.
fn databases(engine: &Engine, thread: usize, out: &mut Exposition) {
    let databases = engine.keyspace.databases();
    let mut global = engine.keyspace.enter(thread);
    // Slots that are held for long count as they were counted last.
    let counts = global.count(0..databases, &WaitBudget::for_iteration());
    drop(global);
    let mut add = |name: &str, doc: &str, value: fn(&tessera_store::Counted) -> usize| {
        let mut family = out.family(name, GAUGES, doc);
        for (index, counted) in counts.iter().enumerate() {
            family.value(&[("db", &format!("db{index}"))], value(counted));
        }
    };
    add("redis_db_keys", "Keys per database.", |counted| counted.keys);
    add("redis_db_keys_expiring", "Keys with a TTL.", |counted| counted.expiring);
    add("redis_db_keys_with_expiring_items", "Keys with expiring fields.", |counted| counted.aging);
}

fn replicas(source: &Source<'_>, out: &mut Exposition) {
    let replicas = &source.replication().replicas;
    let mut add = |name: &str, doc: &str, value: fn(&tessera_engine::ReplicaStatus) -> u64| {
        let mut family = out.family(name, GAUGES, doc);
        for replica in replicas {
            let port = replica.port.to_string();
            let labels =
                [("slave_ip", &*replica.ip), ("slave_port", &port), ("slave_state", replica.state)];
            family.value(&labels, value(replica));
        }
    };
    add("redis_connected_slave_offset_bytes", "The replica's acknowledged offset.", |replica| {
        replica.offset.0
    });
    add("redis_connected_slave_lag_seconds", "Seconds since the replica's last ACK.", |replica| {
        replica.lag
    });
    let phase = source.replication().failover;
    let mut family =
        out.family("redis_failover_state", GAUGES, "1 for the current FAILOVER state.");
    for state in FailoverPhase::ALL {
        family.value(&[("state", state.word())], u8::from(state == phase));
    }
}

/// The link of a replica to its primary.
fn primary(source: &Source<'_>, out: &mut Exposition) {
    let Some(primary) = &source.replication().primary else { return };
    let port = primary.port.to_string();
    let labels = [("master_host", &*primary.host), ("master_port", &port)];
    let mut add = |name: &str, doc: &str, value: i64| {
        out.family(name, GAUGES, doc).value(&labels, value);
    };
    let last_io = primary.link.and_then(|link| link.last_io_seconds).map_or(-1, |ago| ago as i64);
    add("redis_master_link_up", "Whether the link is up and synced.", i64::from(primary.is_up));
    add("redis_master_last_io_seconds_ago", "Seconds since the primary sent data.", last_io);
    let is_halted = i64::from(primary.error.is_some());
    add("redis_replica_halted", "Whether it has stopped at data it cannot apply.", is_halted);
    let is_syncing = i64::from(primary.is_synchronising());
    add("redis_master_sync_in_progress", "Whether a full sync is running.", is_syncing);
    let offset = source.engine.log.offset().0 as i64;
    add("redis_slave_repl_offset", "This replica's replication offset.", offset);
    let read_only = u8::from(source.config.replication.replica_read_only).to_string();
    let labels = [labels[0], labels[1], ("read_only", &*read_only)];
    out.family("redis_slave_info", GAUGES, "Replica information.").value(&labels, 1);
}

fn certificates(source: &Source<'_>, out: &mut Exposition) {
    let name = "redis_tls_cert_expiry_timestamp_seconds";
    let mut family = out.family(name, GAUGES, "Unix time when a loaded certificate expires.");
    for (kind, loaded) in ["server", "client", "ca"].into_iter().zip(&source.status.certificates) {
        if let Some(certificate) = loaded {
            family.value(&[("cert", kind)], certificate.ends);
        }
    }
}

/// The cluster as CLUSTER INFO shows it.
fn cluster(engine: &Engine, out: &mut Exposition) {
    out.single(
        "redis_cluster_enabled",
        Gauge,
        "Whether cluster mode is enabled.",
        u8::from(engine.config().cluster.enabled),
    );
    let Some(figures) = engine.host().cluster_figures() else { return };
    let assigned = figures.slots_ok + figures.slots_suspected + figures.slots_failed;
    let is_ok = figures.state == ClusterState::Ok;
    for (name, doc, value) in [
        ("state", "Whether the cluster serves commands.", u64::from(is_ok)),
        ("slots_assigned", "Slots with an owner.", assigned as u64),
        ("slots_ok", "Slots with a healthy owner.", figures.slots_ok as u64),
        ("slots_pfail", "Slots whose owner may have failed.", figures.slots_suspected as u64),
        ("slots_fail", "Slots whose owner has failed.", figures.slots_failed as u64),
        ("my_slots", "Slots that this node owns.", figures.my_slots as u64),
        (
            "host_critical",
            "Whether losing this node's host would stop the cluster.",
            u64::from(figures.is_host_critical),
        ),
        (
            "last_backup_timestamp_seconds",
            "Unix time of the last complete backup; 0: none is known.",
            figures.last_backup,
        ),
        ("known_nodes", "Known nodes.", figures.known_nodes as u64),
        ("size", "Primaries with slots.", figures.size as u64),
        ("current_epoch", "The current epoch.", figures.current_epoch.0),
        ("my_epoch", "This shard's config epoch.", figures.my_epoch.0),
        ("election", "Whether this replica seeks election.", u64::from(figures.is_electing)),
        (
            "manual_failover",
            "Whether CLUSTER FAILOVER is running.",
            u64::from(figures.is_handing_over),
        ),
    ] {
        out.single(&format!("redis_cluster_{name}"), Gauge, doc, value);
    }
    let messages = [("sent", figures.sent), ("received", figures.received)];
    for (way, count) in messages {
        let name = format!("redis_cluster_messages_{way}_total");
        out.single(&name, Counter, "Cluster bus packets.", count);
    }
}

/// The slots of this node's shard that have keys or were used, if `cluster-slot-stats-enabled` is
/// on: there may be thousands.
fn slots(engine: &Engine, out: &mut Exposition) {
    let config = engine.config();
    let Some(routing) =
        engine.host().routing().filter(|_| config.cluster.slot_stats_enabled.is_on())
    else {
        return;
    };
    let figures = |slot: Slot| {
        let [nanos, received, sent] = slot_use::slot_usage(engine, slot);
        let keys = engine.keyspace.peek_len(slot);
        (slot.number().to_string(), [keys as f64, nanos as f64 / 1e9, received as f64, sent as f64])
    };
    let own = Slot::all().filter(|&slot| routing.is_of_my_shard(slot)).map(figures);
    let used: Vec<_> = own.filter(|(_, figures)| *figures != [0.0; 4]).collect();
    for (at, name, shape, doc) in [
        (0, "keys", GAUGES, "Keys per slot."),
        (1, "cpu_seconds_total", COUNTERS, "Command time per slot."),
        (2, "receive_bytes_total", COUNTERS, "Request bytes per slot."),
        (3, "transmit_bytes_total", COUNTERS, "Bytes sent per slot."),
    ] {
        let mut family = out.family(&format!("redis_cluster_slot_{name}"), shape, doc);
        for (slot, figures) in &used {
            family.value(&[("slot", slot)], figures[at]);
        }
    }
}

/// Slots on the move, each migration with its phase.
fn migrations(engine: &Engine, out: &mut Exposition) {
    if !engine.config().cluster.enabled {
        return;
    }
    let name = "redis_slot_migration_remaining_bytes";
    let mut family = out.family(name, GAUGES, "Bytes of writes not yet at the target.");
    for operation in [Operation::Export, Operation::Import] {
        for job in engine.migration.slots.active(operation) {
            let status = job.status();
            let labels = [
                ("name", &*job.name.to_string()),
                ("operation", operation.word()),
                ("state", status.phase.word()),
                ("slots", &*job.ranges()),
            ];
            family.value(&labels, status.remaining);
        }
    }
}

/// SLOWLOG and LATENCY.
fn delays(engine: &Engine, out: &mut Exposition) {
    let log = engine.observed.log(About::Slow);
    out.single("redis_slowlog_length", Gauge, "SLOWLOG entries.", log.count());
    if let Some(last) = log.newest(1).first() {
        out.single("redis_slowlog_last_id", Gauge, "The last SLOWLOG entry's ID.", last.id);
        let seconds = last.value as f64 / 1e6;
        let name = "redis_last_slow_execution_duration_seconds";
        out.single(name, Gauge, "The last slow command's duration.", seconds);
    }
    let all = engine.observed.latency.all();
    let mut family =
        out.family("redis_latency_spike_last", GAUGES, "Unix time of the last latency spike.");
    for (event, series) in &all {
        family.value(&[("event_name", event)], series.latest().time);
    }
    let name = "redis_latency_spike_duration_seconds";
    let mut family = out.family(name, GAUGES, "The last spike's duration.");
    for (event, series) in &all {
        family.value(&[("event_name", event)], series.latest().took as f64 / 1000.0);
    }
}
