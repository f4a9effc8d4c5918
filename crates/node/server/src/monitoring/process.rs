//! The process metrics, under the names that Prometheus' own libraries use.

use crate::server::Server;
use tessera_metrics::Exposition;
use tessera_metrics::MetricKind::*;
use tessera_platform::{os, process};

/// Adds the metrics of the process. What the system does not tell is left out.
pub(super) fn expose(server: &Server, out: &mut Exposition) {
    let host_status = crate::monitoring::status::status(server);
    let cpu = (host_status.cpu.user + host_status.cpu.system).as_secs_f64();
    out.single("process_cpu_seconds_total", Counter, "CPU time in seconds.", cpu);
    let started = server.engine.started.0 as f64 / 1000.0;
    out.single("process_start_time_seconds", Gauge, "Unix time at startup.", started);
    if let Some(resident) = host_status.resident {
        out.single("process_resident_memory_bytes", Gauge, "Resident memory.", resident);
    }
    if let Some(state) = os::process_state(std::process::id()) {
        out.single("process_virtual_memory_bytes", Gauge, "Virtual memory.", state.virtual_memory);
        out.single("process_threads", Gauge, "Threads.", state.threads);
    }
    if let Some(open) = os::open_descriptors() {
        out.single("process_open_fds", Gauge, "Open descriptors.", open);
    }
    out.single("process_max_fds", Gauge, "File descriptor limit.", process::descriptor_limit());
}
