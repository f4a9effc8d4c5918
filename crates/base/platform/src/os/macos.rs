//! macOS, where most facts come from sysctl(3) and libproc.
//!
//! Linux cannot run this file, so it is kept to single calls.

use super::{Listener, ProcessState};
use nix::libc::{self, c_int};
use std::ffi::CStr;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;
use std::ptr::null_mut;
use std::time::Duration;

/// The socket of the syslog daemon.
pub const SYSLOG_SOCKET: &str = "/var/run/syslog";
/// macOS has no score by which it kills processes when memory is short.
pub const OOM_SCORE_FILE: Option<&str> = None;
/// No file tells how much memory the host has left.
pub const MEMORY_INFO_FILE: Option<&str> = None;
/// The file in which the system keeps the certificate authorities that it trusts.
pub const AUTHORITIES: &[&str] = &["/etc/ssl/cert.pem"];

pub(super) const DESCRIPTORS: &str = "/dev/fd";

fn linux_only<T>() -> io::Result<T> {
    Err(io::Error::new(ErrorKind::Unsupported, "this works on Linux only"))
}

/// The time since the machine's start, including the time for which it was asleep.
pub fn time_since_boot() -> Duration {
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // Unlike the clock of `Instant`, this one counts sleep (clock_gettime(3)).
    // SAFETY: the call writes one `timespec` through the pointer.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC_RAW, &raw mut now) };
    assert_eq!(status, 0, "the system has no monotonic clock");
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

/// The value of a setting of the kernel, padded with zeros.
fn sysctl<const N: usize>(name: &CStr) -> Option<[u8; N]> {
    let mut value = [0; N];
    let mut len = N;
    let room = value.as_mut_ptr().cast();
    // SAFETY: the name ends with a zero, and the call writes at most `len` bytes into the room.
    let status = unsafe { libc::sysctlbyname(name.as_ptr(), room, &raw mut len, null_mut(), 0) };
    (status == 0).then_some(value)
}

pub(super) fn boot_uuid() -> Option<String> {
    let bytes = sysctl::<64>(c"kern.bootsessionuuid")?;
    Some(CStr::from_bytes_until_nul(&bytes).ok()?.to_str().ok()?.to_owned())
}

/// macOS has no choice of clock sources.
pub fn clock_source() -> Option<String> {
    None
}

/// The longest queue of a listening socket, with the name of that setting.
pub fn backlog_limit() -> Option<(&'static str, u32)> {
    Some(("kern.ipc.somaxconn", u32::from_ne_bytes(sysctl(c"kern.ipc.somaxconn")?)))
}

/// The hard limit is usually infinite, but this one applies too.
pub(crate) fn most_descriptors() -> u64 {
    const OPEN_MAX: u32 = 10_240;
    sysctl(c"kern.maxfilesperproc").map_or(OPEN_MAX, u32::from_ne_bytes).into()
}

/// This fails for a zombie, which has no task.
fn process_info(pid: u32) -> Option<libc::proc_taskallinfo> {
    let pid = c_int::try_from(pid).ok()?;
    let size = size_of::<libc::proc_taskallinfo>() as c_int;
    // SAFETY: the struct consists of numbers, and the call writes at most `size` bytes into it.
    unsafe {
        let mut info: libc::proc_taskallinfo = std::mem::zeroed();
        let room = (&raw mut info).cast();
        (libc::proc_pidinfo(pid, libc::PROC_PIDTASKALLINFO, 0, room, size) == size).then_some(info)
    }
}

/// The state of a process, or `None` if it has ended.
pub fn process_state(pid: u32) -> Option<ProcessState> {
    let info = process_info(pid)?;
    Some(ProcessState {
        started: info.pbsd.pbi_start_tvsec * 1_000_000 + info.pbsd.pbi_start_tvusec,
        is_stopped: info.pbsd.pbi_status == libc::SSTOP,
        threads: info.ptinfo.pti_threadnum as u64,
        virtual_memory: info.ptinfo.pti_virtual_size,
    })
}

/// The resident memory of the process, in bytes.
pub fn resident_memory() -> Option<u64> {
    Some(process_info(std::process::id())?.ptinfo.pti_resident_size)
}

/// A thread of this process, for tests that wait until it blocks.
#[derive(Clone, Copy, Debug)]
pub struct Thread(libc::mach_port_t);

impl Thread {
    /// The calling thread.
    pub fn current() -> Thread {
        // SAFETY: the calling thread exists.
        Thread(unsafe { libc::pthread_mach_thread_np(libc::pthread_self()) })
    }

    /// Whether it waits in the kernel for a lock, a timer or input.
    pub fn is_sleeping(self) -> bool {
        let flavor = libc::THREAD_BASIC_INFO as libc::thread_flavor_t;
        let mut count = libc::THREAD_BASIC_INFO_COUNT;
        // SAFETY: the struct consists of `count` integers. For an ended thread the call fails.
        unsafe {
            let mut info: libc::thread_basic_info = std::mem::zeroed();
            let status = libc::thread_info(self.0, flavor, (&raw mut info).cast(), &raw mut count);
            status == libc::KERN_SUCCESS && info.run_state == libc::TH_STATE_WAITING
        }
    }
}

/// Whether a peer has acknowledged all that was sent, except perhaps the end of the stream.
pub fn has_delivered(socket: BorrowedFd<'_>) -> bool {
    let mut bytes: c_int = 0;
    let mut len = size_of::<c_int>() as libc::socklen_t;
    let room = (&raw mut bytes).cast();
    // SAFETY: the descriptor is open, and the call writes at most `len` bytes into the room. After
    // a failure `bytes` is still 0.
    unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_NWRITE, room, &raw mut len)
    };
    bytes == 0
}

/// The process keeps its arguments as its title.
pub fn set_title(_: &str) -> io::Result<()> {
    linux_only()
}

/// Only the health check of a container needs these.
pub fn listeners_of_this_program() -> io::Result<Vec<(Listener, PathBuf)>> {
    linux_only()
}

/// On macOS every Unix socket with a name is a file.
pub fn abstract_address(_: &[u8]) -> io::Result<SocketAddr> {
    linux_only()
}

/// macOS does not confine threads to cores.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    linux_only()
}

/// macOS does not confine threads to cores.
pub fn set_allowed_cores(_: &[usize]) -> io::Result<()> {
    linux_only()
}

/// macOS has no such scheduling class.
pub fn become_idle() -> io::Result<()> {
    linux_only()
}
