//! Keeps the cores from sleeping while latencies are measured.
//!
//! The host of a virtual machine gives a sleeping core to other unverified nodes. Getting it back
//! can take milliseconds, which then stand in every percentile (`st` in `vmstat`). So a thread
//! spins on each core in the class SCHED_IDLE, which gives way to every other thread at once. The
//! kernel's option `idle=poll` does the same.

use anyhow::Result;
use tessera_platform::os;

/// Starts the threads, which spin until the process ends.
///
/// # Errors
/// If the system cannot pin them or lower their priority.
pub fn keep(cores: &[usize]) -> Result<()> {
    for &core in cores {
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
    os::set_allowed_cores(&[core])?;
    Ok(os::become_idle()?)
}
