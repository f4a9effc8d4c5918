//! Slow log, latency, notifications, statistics.

use super::{Effect, FLAG, INT_MAX, LIST, LONG_COUNT, PORT, Spec, family, integer};
use crate::special::{KeyspaceEvents, Percentiles};
use crate::value::Kind;

family! {
    /// Slow log, latency, notifications, statistics.
    Observe in observe {
        /// Port for monitoring by HTTP, on the addresses of `bind`: metrics for Prometheus at
        /// `/metrics`, probes at `/healthz` and `/readyz`; 0: none.
        metrics_port: u16 = 0, "metrics-port", PORT.takes(Effect::Monitoring);
        /// Microseconds from which a command is logged as slow; 0: all, -1: none.
        slowlog_log_slower_than: i64 = 10_000, "slowlog-log-slower-than",
            integer(-1, i64::MAX).also(&["commandlog-execution-slower-than"]).effective();
        /// Maximum entries in the slow log.
        slowlog_max_len: u64 = 128, "slowlog-max-len",
            LONG_COUNT.also(&["commandlog-slow-execution-max-len"]).effective();
        /// Arguments that an entry of the slow log keeps.
        slowlog_entry_max_argc: u32 = 32, "slowlog-entry-max-argc", integer(2, INT_MAX).effective();
        /// Bytes of each argument that an entry of the slow log keeps.
        slowlog_entry_max_string_len: u64 = 128,
            "slowlog-entry-max-string-len", integer(1, i64::MAX).effective();
        /// Keep histograms of the memory of keys.
        key_memory_histograms: bool = false,
            "key-memory-histograms", FLAG.ignored("INFO has no histograms of memory");
        /// Bytes from which a request is logged as large; -1: none.
        commandlog_request_larger_than: i64 = 1 << 20,
            "commandlog-request-larger-than", integer(-1, i64::MAX).effective();
        /// Maximum entries in the large request log.
        commandlog_large_request_max_len: u64 = 128,
            "commandlog-large-request-max-len", LONG_COUNT.effective();
        /// Bytes from which a reply is logged as large; -1: none.
        commandlog_reply_larger_than: i64 = 1 << 20,
            "commandlog-reply-larger-than", integer(-1, i64::MAX).effective();
        /// Maximum entries in the large reply log.
        commandlog_large_reply_max_len: u64 = 128,
            "commandlog-large-reply-max-len", LONG_COUNT.effective();
        /// Milliseconds from which a delay is recorded for LATENCY; 0: none.
        latency_monitor_threshold: u64 = 0, "latency-monitor-threshold", LONG_COUNT.effective();
        /// Keep a histogram of latencies for each command.
        latency_tracking: bool = true, "latency-tracking", FLAG.effective();
        /// Latency percentiles that INFO reports.
        latency_tracking_info_percentiles: Percentiles = Percentiles::default(),
            "latency-tracking-info-percentiles", LIST.effective();
        /// Classes of events that are published; empty: none.
        notify_keyspace_events: KeyspaceEvents = KeyspaceEvents::default(),
            "notify-keyspace-events", Spec::new(Kind::Special).effective();
        /// Keys remembered for client-side caching; 0: without limit.
        tracking_table_max_keys: u64 = 1_000_000, "tracking-table-max-keys",
            LONG_COUNT.effective();
        /// Report in the slow log how much of a command's time was processor time.
        off_cpu_tracking: bool = true,
            "off-cpu-tracking", FLAG.ignored("the slow log has no processor time");
    }
}
