//! Facts about the process and the machine, for INFO.

use crate::server::Server;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeVal;
use std::time::Duration;
use tessera_engine::{CertificateStatus, CpuTime, HostStatus};
use tessera_platform::{memory, os, poll, process};
use tessera_tls::Certificate;

/// Looks at the process and the machine.
pub(crate) fn status(server: &Server) -> HostStatus {
    let (user, system_time) = process::thread_times();
    let disk = *server.persistence.data_disk.lock();
    HostStatus {
        os: system(),
        multiplexing_api: poll::API,
        process_id: std::process::id(),
        executable: server.paths.executable.clone(),
        config_file: server.paths.config_file.clone().unwrap_or_default(),
        io_threads: server.io_threads,
        waiting_clients: server.parked_clients(),
        searches: server.searches.count(),
        resident: os::resident_memory(),
        total_memory: memory::total(),
        cgroup_memory_limit: crate::system::cgroup::memory_limit().map_or(0, |limit| limit.0),
        data_disk_bytes: disk.bytes,
        data_disk_device: disk.device,
        cpu: cpu_time(UsageWho::RUSAGE_SELF),
        cpu_children: cpu_time(UsageWho::RUSAGE_CHILDREN),
        cpu_thread: CpuTime { system: system_time, user },
        rates: server.sampler.rates(),
        persistence: server.persistence.status(server),
        shutdown_in_ms: server.stop.left(),
        cluster_links: server.cluster.as_ref().map_or((0, 0), |cluster| cluster.links()),
        durable: server.cluster.is_some().then(|| server.durable_status()),
        sentinel: server.sentinel.get().map(|sentinel| sentinel.status()),
        certificates: certificates(server),
    }
}

fn certificates(server: &Server) -> [Option<CertificateStatus>; 3] {
    let Some(contexts) = server.tls.contexts() else { return Default::default() };
    let status = |certificate: &Certificate| CertificateStatus {
        serial: certificate.serial(),
        ends: *certificate.validity().end(),
    };
    contexts.certificates().each_ref().map(|known| known.as_ref().map(status))
}

/// The system's name, release and machine.
fn system() -> String {
    let os = rustix::system::uname();
    let parts = [os.sysname(), os.release(), os.machine()];
    parts.map(|part| part.to_string_lossy().into_owned()).join(" ")
}

fn cpu_time(who: UsageWho) -> CpuTime {
    let duration = |time: TimeVal| {
        let micros = time.tv_sec() as u64 * 1_000_000 + time.tv_usec() as u64;
        Duration::from_micros(micros)
    };
    let usage = getrusage(who);
    usage.map_or_else(
        |_| CpuTime::default(),
        |usage| CpuTime {
            system: duration(usage.system_time()),
            user: duration(usage.user_time()),
        },
    )
}
