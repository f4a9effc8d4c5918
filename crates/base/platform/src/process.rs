//! This process, and others.

use nix::libc;
use nix::unistd::{ForkResult, fork, setsid};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, setrlimit};
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::time::Duration;

/// Goes on in the background, without a terminal and in the same directory, as daemon(3) does.
///
/// # Errors
/// If the system refuses, or if the process has a second thread, which would be lost.
pub fn daemonize() -> io::Result<()> {
    if crate::os::process_state(std::process::id()).is_some_and(|state| state.threads > 1) {
        return Err(io::Error::other("the process has threads already"));
    }
    let null = File::options().read(true).write(true).open("/dev/null")?;
    // SAFETY: this is the only thread, so the child may do anything. The parent ends at once.
    unsafe {
        if let ForkResult::Parent { .. } = fork()? {
            libc::_exit(0);
        }
    }
    setsid()?;
    rustix::stdio::dup2_stdin(&null)?;
    rustix::stdio::dup2_stdout(&null)?;
    Ok(rustix::stdio::dup2_stderr(&null)?)
}

/// Whether the process ignores a signal, as it does SIGHUP under `nohup`.
pub fn ignores(signal: Signal) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action the call only fills in the current one. Zeros are a valid one.
    let action = unsafe {
        libc::sigaction(signal.as_raw(), std::ptr::null(), action.as_mut_ptr());
        action.assume_init()
    };
    action.sa_sigaction == libc::SIG_IGN
}

/// The user time and the system time of the calling thread. The portable clock does not tell them
/// apart, so there all of it counts as user time.
pub fn thread_times() -> (Duration, Duration) {
    #[cfg(not(portable))]
    {
        use nix::sys::resource::{UsageWho, getrusage};
        use nix::sys::time::{TimeVal, TimeValLike};
        let Ok(usage) = getrusage(UsageWho::RUSAGE_THREAD) else { return Default::default() };
        let duration = |time: TimeVal| Duration::from_micros(time.num_microseconds() as u64);
        (duration(usage.user_time()), duration(usage.system_time()))
    }
    #[cfg(portable)]
    {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        (Duration::try_from(time).unwrap_or_default(), Duration::ZERO)
    }
}

/// The number of descriptors that the process may have open.
pub fn descriptor_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The highest value that [`set_descriptor_limit`] accepts.
pub fn descriptor_ceiling() -> u64 {
    getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX).min(crate::os::most_descriptors())
}

/// Sets the soft limit of open descriptors, and leaves the hard one.
pub fn set_descriptor_limit(limit: u64) -> io::Result<()> {
    let limits = Rlimit { current: Some(limit), ..getrlimit(Resource::Nofile) };
    Ok(setrlimit(Resource::Nofile, limits)?)
}

/// A process that need not be a child of this one. The handle never stands for a later process with
/// the same id.
#[derive(Debug)]
pub struct Handle {
    #[cfg(not(portable))]
    pidfd: std::os::fd::OwnedFd,
    #[cfg(portable)]
    pid: Pid,
    #[cfg(portable)]
    started: u64,
}

#[cfg(not(portable))]
impl Handle {
    /// The process that has this id now, if there is one.
    pub fn open(pid: Pid) -> Option<Handle> {
        let pidfd = rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty()).ok()?;
        Some(Handle { pidfd })
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&self, signal: Signal) {
        let _ = rustix::process::pidfd_send_signal(&self.pidfd, signal);
    }

    /// Whether the process has ended. Its parent need not have waited for it.
    pub fn has_ended(&self) -> bool {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};
        let mut ended = [PollFd::new(&self.pidfd, PollFlags::IN)];
        poll(&mut ended, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
    }
}

#[cfg(portable)]
impl Handle {
    /// The process that has this id now, if there is one.
    pub fn open(pid: Pid) -> Option<Handle> {
        Some(Handle { pid, started: Handle::start_time(pid)? })
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&self, signal: Signal) {
        if !self.has_ended() {
            let _ = rustix::process::kill_process(self.pid, signal);
        }
    }

    /// Whether the process has ended. Its parent need not have waited for it.
    pub fn has_ended(&self) -> bool {
        Handle::start_time(self.pid) != Some(self.started)
    }

    fn start_time(pid: Pid) -> Option<u64> {
        crate::os::process_state(pid.as_raw_pid().unsigned_abs()).map(|state| state.started)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_that_the_runtime_ignores_is_told_from_others() {
        assert!(ignores(Signal::PIPE));
        assert!(!ignores(Signal::KILL));
    }

    #[test]
    fn the_descriptor_limit_can_be_raised_to_its_ceiling() {
        set_descriptor_limit(descriptor_ceiling()).unwrap();
        assert_eq!(descriptor_limit(), descriptor_ceiling());
    }

    #[test]
    fn the_time_of_a_thread_leaves_out_other_threads() {
        const WORK: Duration = Duration::from_millis(50);
        let total = || {
            let (user, system) = thread_times();
            user + system
        };
        let before = total();
        std::thread::spawn(move || while total() < WORK {}).join().unwrap();
        assert!(total() - before < WORK);
    }
}
