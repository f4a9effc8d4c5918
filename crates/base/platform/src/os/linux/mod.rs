//! Linux, where most facts are files in `/proc` and `/sys` (proc(5)).

mod listeners;
mod stat;
mod title;

pub use listeners::listeners_of_this_program;
pub use stat::{Thread, process_state};
pub use title::set_title;

use nix::libc::{self, c_int};
use rustix::net::AddressFamily;
use rustix::thread::CpuSet;
use rustix::time::{ClockId, clock_gettime};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

/// The socket of the syslog daemon.
pub const SYSLOG_SOCKET: &str = "/dev/log";
/// The file that tells the kernel how readily to kill this process when memory is short.
pub const OOM_SCORE_FILE: Option<&str> = Some("/proc/self/oom_score_adj");
/// The file that tells how much memory the host has left.
pub const MEMORY_INFO_FILE: Option<&str> = Some("/proc/meminfo");
/// The directories or files in which systems keep the certificate authorities that they trust.
pub const AUTHORITIES: &[&str] = &["/etc/ssl/certs", "/etc/pki/tls/certs"];

pub(super) const DESCRIPTORS: &str = "/proc/self/fd";

/// The time since the machine's start, including the time for which it was suspended.
#[inline]
pub fn time_since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

pub(super) fn boot_uuid() -> Option<String> {
    read_word("/proc/sys/kernel/random/boot_id")
}

/// The name of the hardware behind the system's clocks.
pub fn clock_source() -> Option<String> {
    read_word("/sys/devices/system/clocksource/clocksource0/current_clocksource")
}

/// The longest queue of a listening socket, with the name of that setting.
pub fn backlog_limit() -> Option<(&'static str, u32)> {
    Some(("net.core.somaxconn", read_word("/proc/sys/net/core/somaxconn")?.parse().ok()?))
}

fn read_word(path: &str) -> Option<String> {
    fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

/// The hard limit is the only one.
pub(crate) fn most_descriptors() -> u64 {
    u64::MAX
}

/// The resident memory of the process, in bytes.
pub fn resident_memory() -> Option<u64> {
    // Opening the file costs INFO more than reading it.
    static STATM: OnceLock<Option<File>> = OnceLock::new();
    let file = STATM.get_or_init(|| File::open("/proc/self/statm").ok()).as_ref()?;
    let mut bytes = [0; 128];
    let len = rustix::io::pread(file, &mut bytes, 0).ok()?;
    let statm = str::from_utf8(&bytes[..len]).ok()?;
    let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

/// Whether a peer has acknowledged all that was sent, except perhaps the end of the stream.
pub fn has_delivered(socket: BorrowedFd<'_>) -> bool {
    // A Unix socket writes into its peer's queue.
    if rustix::net::sockopt::socket_domain(socket) == Ok(AddressFamily::UNIX) {
        return true;
    }
    let mut bytes: c_int = 0;
    // SAFETY: the descriptor is open, and this request writes one `int` through the pointer. After
    // a failure `bytes` is still 0.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    // The end of the stream counts as one byte (tcp(7), `SIOCOUTQ`).
    bytes <= 1
}

/// The address of a Unix socket that has a name but no file.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// The cores on which the calling thread may run.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    let set = rustix::thread::sched_getaffinity(None)?;
    Ok((0..CpuSet::MAX_CPU).filter(|&core| set.is_set(core)).collect())
}

/// Confines the calling thread, and the processes that it starts, to these cores.
pub fn set_allowed_cores(cores: &[usize]) -> io::Result<()> {
    let mut set = CpuSet::new();
    cores.iter().for_each(|&core| set.set(core));
    Ok(rustix::thread::sched_setaffinity(None, &set)?)
}

/// Lets the calling thread run only when no other thread wants its core.
pub fn become_idle() -> io::Result<()> {
    // SAFETY: zeros are valid parameters, and the call only reads them.
    let status = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
