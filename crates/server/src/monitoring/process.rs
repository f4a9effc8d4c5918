//! The process metrics, under the names that Prometheus' own libraries use.

use crate::server::Server;
use nix::sys::resource::{Resource, getrlimit};
use tessera_engine::{Exposition, MetricKind::*};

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
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    if let Some(kilobytes) = field(&status, "VmSize:") {
        let name = "process_virtual_memory_bytes";
        out.single(name, Gauge, "Virtual memory.", kilobytes * 1024);
    }
    if let Some(threads) = field(&status, "Threads:") {
        out.single("process_threads", Gauge, "Threads.", threads);
    }
    if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
        // The one by which they are counted does not count.
        let open = open.count().saturating_sub(1);
        out.single("process_open_fds", Gauge, "Open descriptors.", open);
    }
    if let Ok((soft, _)) = getrlimit(Resource::RLIMIT_NOFILE) {
        out.single("process_max_fds", Gauge, "File descriptor limit.", soft);
    }
}

/// The number behind a name in `/proc/self/status`.
fn field(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_by_their_names() {
        let status = "Name:\tx\nVmSize:\t   1234 kB\nThreads:\t9\n";
        assert_eq!(field(status, "VmSize:"), Some(1234));
        assert_eq!(field(status, "Threads:"), Some(9));
        assert_eq!(field(status, "Name:"), None);
        assert_eq!(field(status, "VmRSS:"), None);
    }
}
