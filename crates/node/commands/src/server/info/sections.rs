//! The contents of each section of INFO.

use super::{Lines, Section};
use std::time::Duration;
use tessera_engine::observe::overhead;
use tessera_engine::stats::CommandSums;
use tessera_engine::{CertificateStatus, Db, PrimaryStatus};
use tessera_metrics::{self as metrics, Source};
use tessera_resp::{Protocol, Reply, Span};
use tessera_store::Counted;
use tessera_table::Args;

const fn section(
    name: &'static str,
    heading: &'static str,
    usual: bool,
    lines: fn(&mut Db<'_, '_>, &Source<'_>, &mut Lines),
) -> Section {
    Section { name, heading, usual, lines }
}

pub(super) const SECTIONS: &[Section] = &[
    section("server", "Server", true, server),
    section("tls", "TLS", false, tls),
    section("clients", "Clients", true, clients),
    section("memory", "Memory", true, memory),
    section("persistence", "Persistence", true, persistence),
    section("stats", "Stats", true, |_, source, lines| {
        lines.metrics(metrics::STATS, source);
        lines.metrics(metrics::PROXY, source);
    }),
    section("replication", "Replication", true, replication),
    section("transfers", "Transfers", false, transfers),
    section("cpu", "CPU", true, cpu),
    section("modules", "Modules", true, modules),
    section("search", "Search", false, search),
    section("commandstats", "Commandstats", false, command_stats),
    section("errorstats", "Errorstats", true, error_stats),
    section("latencystats", "Latencystats", false, latency_stats),
    section("cluster", "Cluster", true, cluster),
    section("cluster_info", "Cluster Info", false, cluster_info),
    section("scriptingengines", "Scripting Engines", false, scripting_engines),
    section("keyspace", "Keyspace", true, keyspace),
    section("sentinel", "Sentinel", true, sentinel),
];

/// Whether a section exists in this role.
pub(super) fn exists(section: &Section, is_sentinel: bool) -> bool {
    match section.name {
        "server" | "tls" | "clients" | "stats" | "cpu" => true,
        name => is_sentinel == (name == "sentinel"),
    }
}

fn modules(_: &mut Db<'_, '_>, _: &Source<'_>, lines: &mut Lines) {
    for family in tessera_types::modules::built_in() {
        let (name, version) = (family.name, family.version);
        let rest = "api=1,filters=0,usedby=[],using=[],options=[]";
        lines.add("module", format!("name={name},ver={version},{rest}"));
    }
}

fn search(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    lines.metrics(metrics::SEARCH, source);
    for (index, (name, parts)) in source.engine.search.catalog().left_out().enumerate() {
        let text = tessera_search::describe_left_out(name, parts);
        lines.add(format!("search_left_out{index}"), text);
    }
}

fn transfers(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    lines.metrics(metrics::TRANSFERS, source);
    for (index, transfer) in source.engine.transfers.all().iter().enumerate() {
        lines.add(format!("transfer{index}"), transfer.line());
    }
}

fn sentinel(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    lines.metrics(metrics::SENTINEL, source);
    for (index, primary) in source.status.sentinel.iter().flat_map(|it| &it.primaries).enumerate() {
        let tessera_sentinel::PrimaryStatus { name, state, address, replicas, sentinels } = primary;
        let counts = format!("slaves={replicas},sentinels={sentinels}");
        lines.add(
            format!("master{index}"),
            format!("name={name},status={state},address={address},{counts}"),
        );
    }
}

/// A directive as CONFIG GET shows it.
fn directive(source: &Source<'_>, name: &str) -> String {
    let found = source.config.get(&[name]);
    let value = found.first().map(|(_, value)| String::from_utf8_lossy(value).into_owned());
    value.unwrap_or_default()
}

fn server(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    let Source { engine, status, config, now, .. } = source;
    lines.add("redis_version", tessera_table::COMPATIBLE_VERSION);
    lines.add("server_name", "tessera");
    lines.add("tessera_version", env!("CARGO_PKG_VERSION"));
    lines.add("redis_git_sha1", "00000000");
    lines.add("redis_git_dirty", 0);
    lines.add("redis_build_id", env!("CARGO_PKG_VERSION"));
    lines.add("redis_mode", super::super::mode_name(config));
    lines.add("server_mode", super::super::mode_name(config));
    lines.add("os", &status.os);
    lines.add("arch_bits", usize::BITS);
    lines.add("monotonic_clock", "POSIX clock_gettime");
    lines.add("multiplexing_api", status.multiplexing_api);
    lines.add("process_id", status.process_id);
    lines.add("process_supervised", directive(source, "supervised"));
    lines.add("run_id", engine.run_id.as_str());
    let port = match (config.network.port, config.tls.port) {
        (0, tls_port) => tls_port,
        (port, _) => port,
    };
    lines.add("tcp_port", port);
    lines.add("server_time_usec", u128::from(now.0) * 1000);
    lines.add("uptime_in_days", now.since(engine.started) / 86_400_000);
    if let Some(left) = status.shutdown_in_ms {
        lines.add("shutdown_in_milliseconds", left);
    }
    lines.add("lru_clock", (now.0 / 1000) & 0xff_ffff);
    lines.add("executable", &status.executable);
    lines.add("config_file", &status.config_file);
    lines.add("availability_zone", config.general.availability_zone.replace(['\r', '\n'], " "));
    lines.metrics(metrics::SERVER, source);
    let binds: String = config.network.bind.0.iter().map(|bind| format!(",bind={bind}")).collect();
    let on_port = |name, port| (port != 0).then(|| format!("name={name}{binds},port={port}"));
    let path = &config.network.unixsocket;
    let unix = (!path.is_empty()).then(|| format!("name=unix,bind={}", path.escape_debug()));
    let listeners = [on_port("tcp", config.network.port), unix, on_port("tls", config.tls.port)];
    for (index, listener) in listeners.into_iter().enumerate() {
        listener.into_iter().for_each(|text| lines.add(format!("listener{index}"), text));
    }
}

fn clients(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    lines.metrics(metrics::CLIENTS, source);
    let (reason, actions, left) =
        source.engine.standstill(source.now, source.status.shutdown_in_ms);
    lines.add("paused_reason", reason);
    lines.add("paused_actions", actions);
    lines.add("paused_timeout_milliseconds", left);
}

/// Bytes as Redis writes them for people: `1.50M`.
pub fn human(bytes: u64) -> String {
    const UNITS: [char; 6] = ['K', 'M', 'G', 'T', 'P', 'E'];
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let power = (bytes.ilog2() / 10) as usize;
    format!("{:.2}{}", bytes as f64 / (1u64 << (10 * power)) as f64, UNITS[power - 1])
}

fn memory(db: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    let (used, peak) = source.memory;
    let wait_budget = db.wait_budget;
    overhead::survey_overhead(source.engine, db.global(), wait_budget, source.now);
    let data = used.saturating_sub(source.overhead());
    let since_startup = used.saturating_sub(source.engine.memory.startup).max(data);
    let share = |part: u64, all: u64| format!("{:.2}%", part as f64 * 100.0 / all.max(1) as f64);
    lines.metrics(metrics::MEMORY, source);
    lines.add("used_memory_peak_perc", share(used, peak));
    lines.add("used_memory_dataset_perc", share(data, since_startup));
    lines.add("maxmemory_policy", directive(source, "maxmemory-policy"));
    let is_automatic = source.config.memory.maxmemory.is_automatic;
    lines.add("maxmemory_source", if is_automatic { "auto" } else { "config" });
    lines.add("mem_allocator", "mimalloc");
    let active = used + tessera_store::fragmented_memory() as u64;
    // All other resident memory shows as the allocator's.
    let resident = source.status.resident.unwrap_or(used);
    lines.add("allocator_active", active);
    lines.add("allocator_resident", resident);
    for (name, whole, part) in [
        ("allocator_frag", active, used),
        ("allocator_rss", resident, active),
        ("rss_overhead", resident, resident),
    ] {
        lines
            .add(format!("{name}_ratio"), format_args!("{:.2}", whole as f64 / part.max(1) as f64));
        lines.add(format!("{name}_bytes"), whole as i64 - part as i64);
    }
}

fn persistence(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    lines.metrics(metrics::PERSISTENCE, source);
    lines.add("data_disk_device", source.status.data_disk_device);
    let (seen, all) = source.status.persistence.saves.keys;
    lines.add("current_fork_perc", format!("{:.2}", seen as f64 * 100.0 / all.max(1) as f64));
    // There is no fork, so nothing is copied on write.
    for name in [
        "current_cow_peak",
        "current_cow_size",
        "current_cow_size_age",
        "rdb_last_cow_size",
        "aof_last_cow_size",
        "module_fork_in_progress",
        "module_fork_last_cow_size",
    ] {
        lines.add(name, 0);
    }
}

fn replication(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    let replication = source.replication();
    lines.add("role", if replication.primary.is_some() { "slave" } else { "master" });
    if let Some(primary) = &replication.primary {
        primary_link_lines(source, primary, lines);
    }
    lines.metrics(metrics::REPLICAS, source);
    for (index, replica) in replication.replicas.iter().enumerate() {
        let (ip, port, state) = (&replica.ip, replica.port, replica.state);
        let (offset, lag) = (replica.offset, replica.lag);
        lines.add(
            format!("slave{index}"),
            format_args!("ip={ip},port={port},state={state},offset={offset},lag={lag}"),
        );
    }
    let identity = source.engine.log.identity();
    // A full synchronization takes one connection.
    lines.add("replicas_waiting_psync", 0);
    lines.add("master_failover_state", replication.failover.word());
    lines.add("master_replid", identity.id.as_str());
    let second = identity.second.map(|second| second.id.to_string());
    lines.add("master_replid2", second.unwrap_or_else(|| "0".repeat(40)));
    lines.metrics(metrics::REPLICATION, source);
    if let Some(durable) = &source.status.durable {
        durable_lines(&durable.sync, lines);
        lines.metrics(metrics::DURABLE, source);
    }
}

/// Whether writes are durable, and the in-sync set.
fn durable_lines(sync: &tessera_cluster::SyncStatus, lines: &mut Lines) {
    lines.add("durable_writes", if sync.flaw.is_none() { "yes" } else { "no" });
    if let Some(flaw) = sync.flaw {
        lines.add("durable_writes_reason", flaw);
    }
    if let Some(rule) = sync.auto_rule {
        lines.add("sync_auto_rule", rule.word());
    }
    lines.add("sync_state", sync.state.word());
    if let Some(loss) = sync.last_loss {
        lines.add("sync_last_loss", loss);
    }
    if let Some(impairment) = sync.impairment {
        lines.add("sync_impairment", impairment.word());
    }
    for (name, nodes) in [
        ("sync_set", &sync.set),
        ("sync_waiting_for", &sync.waiting_for),
        ("sync_far_replicas", &sync.far),
        ("sync_left_out", &sync.left_out),
    ] {
        if !nodes.is_empty() {
            lines.add(name, nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(","));
        }
    }
}

/// The link to the primary.
fn primary_link_lines(source: &Source<'_>, primary: &PrimaryStatus, lines: &mut Lines) {
    let seconds = |time: Option<u64>| time.map_or(-1, |time| time as i64);
    let (offset, link) = (source.engine.log.offset(), primary.link);
    lines.add("master_host", &primary.host);
    lines.add("master_port", primary.port);
    lines.add("master_link_status", if primary.is_up { "up" } else { "down" });
    let last_io = link.and_then(|link| link.last_io_seconds);
    lines.add("master_last_io_seconds_ago", seconds(last_io));
    lines.add("master_sync_in_progress", u8::from(primary.is_synchronising()));
    lines.add("slave_read_repl_offset", offset);
    lines.add("slave_repl_offset", offset);
    if let Some(transfer) = link.and_then(|link| link.transfer) {
        let total = transfer.total.unwrap_or(0);
        lines.add("master_sync_total_bytes", total);
        lines.add("master_sync_read_bytes", transfer.read);
        lines.add("master_sync_left_bytes", total as i64 - transfer.read as i64);
        let percent = if total == 0 { 0.0 } else { transfer.read as f64 * 100.0 / total as f64 };
        lines.add("master_sync_perc", format_args!("{percent:.2}"));
        lines.add("master_sync_last_io_seconds_ago", transfer.last_io_seconds);
    }
    if !primary.is_up {
        let down = link.and_then(|link| link.down_seconds);
        lines.add("master_link_down_since_seconds", seconds(down));
    }
    // A Sentinel never promotes a replica whose priority is 0.
    let mut priority = source.config.replication.replica_priority;
    if let Some(error) = &primary.error {
        lines.add("replica_apply_error", error);
        priority = 0;
    }
    lines.add("slave_priority", priority);
    lines.add("slave_read_only", u8::from(source.config.replication.replica_read_only));
    lines.add("replica_announced", u8::from(source.config.replication.replica_announced));
}

fn cpu(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    let seconds = |time: Duration| format!("{}.{:06}", time.as_secs(), time.subsec_micros());
    lines.metrics(metrics::CPU, source);
    let status = source.status;
    for (of, time) in [("children", status.cpu_children), ("main_thread", status.cpu_thread)] {
        lines.add(format!("used_cpu_sys_{of}"), seconds(time.system));
        lines.add(format!("used_cpu_user_{of}"), seconds(time.user));
    }
}

fn tls(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    for (of, certificate) in ["server", "client", "ca"].into_iter().zip(&source.status.certificates)
    {
        let serial = certificate.as_ref().map_or("none", |known| &known.serial);
        let left = |known: &CertificateStatus| known.ends as i64 - (source.now.0 / 1000) as i64;
        lines.add(format!("tls_{of}_cert_serial"), serial);
        let left = certificate.as_ref().map_or(0, left);
        lines.add(format!("tls_{of}_cert_expires_in_seconds"), left);
    }
}

fn command_stats(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    for (name, entries) in tessera_table::index::counted() {
        let CommandSums { calls, micros, rejected, failed } =
            source.engine.stats.of_commands(entries);
        if calls + rejected + failed == 0 {
            continue;
        }
        let each = micros / calls.max(1) as f64;
        lines.add(
            format!("cmdstat_{name}"),
            format_args!(
                "calls={calls},usec={},usec_per_call={each:.2},rejected_calls={rejected},failed_calls={failed}",
                micros as u64
            ),
        );
    }
}

fn error_stats(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    for (code, count) in source.engine.stats.error_codes() {
        lines.add(format!("errorstat_{code}"), format_args!("count={count}"));
    }
}

fn latency_stats(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    let percentiles = &source.config.observe.latency_tracking_info_percentiles.0;
    for (name, times) in crate::times(source.engine, |_| true) {
        let shown: Vec<String> = percentiles
            .iter()
            .map(|&percent| format!("p{percent}={:.3}", times.percentile(percent) as f64 / 1000.0))
            .collect();
        lines.add(format!("latency_percentiles_usec_{name}"), shown.join(","));
    }
}

fn cluster(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    lines.add("cluster_enabled", u8::from(source.config.cluster.enabled));
    if source.config.cluster.shared_settings {
        lines.add("shared_settings_failed", source.engine.shared.failure_count());
    }
    if let Some(status) = source.autopilot() {
        lines.add("autopilot_state", status.state.word());
        lines.metrics(metrics::AUTOPILOT, source);
    }
}

/// The lines of CLUSTER INFO; none outside cluster mode. No slot is locked while INFO runs.
fn cluster_info(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    if !source.config.cluster.enabled {
        return;
    }
    let words = [Span { start: 0, len: 7 }, Span { start: 8, len: 4 }];
    let (engine, mut reply) = (source.engine, Reply::new(Protocol::Resp2));
    engine.host().cluster(&engine.nobody, Args::new(b"CLUSTER INFO", &words), false, &mut reply);
    // The header of the bulk string has no colon.
    let text = String::from_utf8_lossy(&reply.buf);
    for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
        lines.add(name, value);
    }
}

/// Lua is the only engine. Its memory is that of all threads' interpreters.
fn scripting_engines(_: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    let stats = &source.engine.stats;
    let used = stats.sum(|thread| &thread.lua_memory) + stats.sum(|thread| &thread.function_memory);
    lines.add("engines_count", 1);
    lines.add("engines_total_used_memory", used);
    lines.add("engine_0", format_args!("name=LUA,used_memory={used}"));
}

fn keyspace(db: &mut Db<'_, '_>, source: &Source<'_>, lines: &mut Lines) {
    let (databases, wait_budget) = (db.keyspace().databases(), db.wait_budget);
    let counts = db.global().count(0..databases, wait_budget);
    for (index, Counted { keys, expiring, aging }) in counts.into_iter().enumerate() {
        if keys > 0 {
            let ttl = if expiring > 0 { source.engine.observed.ttls.average(index) } else { 0 };
            lines.add(
                format!("db{index}"),
                format_args!(
                    "keys={keys},expires={expiring},avg_ttl={ttl},keys_with_volatile_items={aging}"
                ),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::human;

    #[test]
    fn bytes_for_people() {
        for (bytes, text) in [
            (0, "0B"),
            (1023, "1023B"),
            (1024, "1.00K"),
            (916_344, "894.87K"),
            (1 << 20, "1.00M"),
            (25_276_514_304, "23.54G"),
        ] {
            assert_eq!(human(bytes), text);
        }
    }
}
