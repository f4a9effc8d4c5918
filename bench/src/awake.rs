//! Keeps the cores from sleeping while latencies are measured.
//!
//! The host of a virtual machine gives a sleeping core to other unverified nodes. Getting it back
//! can take milliseconds, which then stand in every percentile (`st` in `vmstat`). So a thread
//! spins on each core in the class SCHED_IDLE, which gives way to every other thread at once. The
//! kernel's option `idle=poll` does the same.

use anyhow::{Context, Result, ensure};
use rustix::thread::{CpuSet, gettid, sched_setaffinity};
use std::process::Command;

/// Starts the threads, which spin until the process ends.
///
/// # Errors
/// If `chrt` of util-linux cannot lower their priority.
pub fn keep(cores: &CpuSet) -> Result<()> {
    for core in (0..CpuSet::MAX_CPU).filter(|core| cores.is_set(*core)) {
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let outcome = become_idle(core);
            let spins = outcome.is_ok();
            let _ = sender.send(outcome);
            // `spin_loop` would tell the host that the core is free.
            while std::hint::black_box(spins) {}
        });
        receiver.recv()??;
    }
    Ok(())
}

/// Pins the calling thread, and gives it the lowest priority.
fn become_idle(core: usize) -> Result<()> {
    let mut only = CpuSet::new();
    only.set(core);
    sched_setaffinity(None, &only)?;
    let thread = gettid().as_raw_nonzero().to_string();
    let status = Command::new("chrt").args(["--idle", "--pid", "0", &thread]).status();
    ensure!(status.context("cannot start chrt")?.success(), "chrt has failed");
    Ok(())
}
