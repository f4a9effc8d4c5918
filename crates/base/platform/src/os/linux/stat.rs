//! The `stat` file of a process or thread (proc_pid_stat(5)).

use crate::os::ProcessState;
use std::io;

/// The numbers of the fields, as the manual counts them.
const STATE: usize = 3;
pub(super) const THREADS: usize = 20;
const START_TIME: usize = 22;
const VIRTUAL_SIZE: usize = 23;
pub(super) const ARG_START: usize = 48;
pub(super) const ARG_END: usize = 49;
pub(super) const ENV_START: usize = 50;
pub(super) const ENV_END: usize = 51;

/// The content of such a file.
pub(super) struct Stat(String);

impl Stat {
    /// Reads the file in this directory of `/proc`.
    pub(super) fn read(directory: &str) -> io::Result<Stat> {
        let bytes = std::fs::read(format!("/proc/{directory}/stat"))?;
        Ok(Stat(String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn field(&self, number: usize) -> Option<&str> {
        // The second field is the name in parentheses, which may contain spaces and parentheses.
        let (_, fields) = self.0.rsplit_once(')')?;
        fields.split_whitespace().nth(number - STATE)
    }

    pub(super) fn number(&self, field: usize) -> Option<u64> {
        self.field(field)?.parse().ok()
    }
}

/// The state of a process, or `None` if it has ended.
pub fn process_state(pid: u32) -> Option<ProcessState> {
    let stat = Stat::read(&pid.to_string()).ok()?;
    let state = stat.field(STATE)?;
    let threads = stat.number(THREADS)?;
    // The first thread can be a zombie while others still hold the process's files.
    if matches!(state, "Z" | "X") && threads <= 1 {
        return None;
    }
    Some(ProcessState {
        started: stat.number(START_TIME)?,
        is_stopped: state == "T",
        threads,
        virtual_memory: stat.number(VIRTUAL_SIZE)?,
    })
}

/// A thread of this process, for tests that wait until it blocks.
#[derive(Clone, Copy, Debug)]
pub struct Thread(i32);

impl Thread {
    /// The calling thread.
    pub fn current() -> Thread {
        Thread(rustix::thread::gettid().as_raw_pid())
    }

    /// Whether it waits in the kernel for a lock, a timer or input.
    pub fn is_sleeping(self) -> bool {
        let stat = Stat::read(&format!("self/task/{}", self.0));
        stat.is_ok_and(|stat| stat.field(STATE) == Some("S"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_behind_any_name() {
        let numbers = (4..=52).map(|field| format!(" {field}00")).collect::<String>();
        let stat = Stat(format!("1 (a) b) S{numbers}\n"));
        assert_eq!(stat.field(STATE), Some("S"));
        assert_eq!(stat.number(ARG_START), Some(4800));
        assert_eq!(Stat("1 (a) S 1 2 3".to_owned()).number(ARG_START), None);
    }
}
