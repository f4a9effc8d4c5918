//! Reaps the nodes that `up` inherits as process 1 of a container.
//!
//! `up start` leaves its node behind, and the system makes that a child of process 1. Without a
//! `wait` it would remain a zombie after its end. Waiting for any child is not an option, because
//! that would take the exit status from the nodes that `up` has started itself.

use rustix::process::{Pid, WaitOptions, waitpid};

/// The processes that were nodes at the last look.
#[derive(Debug, Default)]
pub(super) struct Reaper {
    known: Vec<u32>,
}

impl Reaper {
    /// Reaps the processes that are no longer among the running nodes.
    pub(super) fn see(&mut self, running: Vec<u32>) {
        let ended = self.known.iter().filter(|number| !running.contains(number));
        for pid in ended.filter_map(|&number| Pid::from_raw(i32::try_from(number).ok()?)) {
            // This fails, and does no harm, for a process that is reaped already or is no child.
            let _ = waitpid(Some(pid), WaitOptions::NOHANG);
        }
        self.known = running;
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use rustix::process::{WaitId, WaitIdOptions, waitid};

    use super::*;

    #[test]
    fn only_a_process_that_has_left_the_nodes_is_reaped() {
        let [mut gone, mut kept] = [(); 2].map(|()| {
            let child = Command::new("true").spawn().expect("it starts");
            let until_it_is_a_zombie = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(Pid::from_child(&child)), until_it_is_a_zombie).expect("a child");
            child
        });
        let mut reaper = Reaper::default();
        reaper.see(vec![gone.id(), kept.id()]);
        reaper.see(vec![kept.id()]);
        assert!(gone.wait().is_err(), "it is reaped");
        assert!(kept.wait().expect("its status is still there").success());
    }
}
