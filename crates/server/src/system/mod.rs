//! The operating system as the other folders use it: clocks, the log, text files and limits.
//!
//! Nothing here knows the server.

pub(crate) mod cgroup;
pub(crate) mod crash;
pub(crate) mod descriptors;
pub(crate) mod logging;
pub(crate) mod mounted_file;
pub(crate) mod oom_score;
pub(crate) mod sleep;
pub(crate) mod sources;
pub(crate) mod supervisor;
pub(crate) mod syslog;
pub(crate) mod ticks;
pub(crate) mod time;
pub(crate) mod title;

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Resident memory of the process, bytes.
pub(crate) fn resident() -> Option<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}
