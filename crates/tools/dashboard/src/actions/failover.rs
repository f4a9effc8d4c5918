//! A planned failover: a replica takes over once it has all data.

use std::time::{Duration, Instant};

use tessera_admin::view::myself;

use super::Run;
use crate::failure::{Code, Failure};
use crate::link::Place;
use crate::monitor::Monitor;

/// Servers give up after five seconds.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(15);

const LOOK_EVERY: Duration = Duration::from_millis(50);

pub(super) fn run(monitor: &Monitor, replica: &Place, run: &Run) -> Result<(), Failure> {
    monitor.open(replica)?.call(&["CLUSTER", "FAILOVER"])?;
    run.say(format!("{replica} is catching up with its primary."));
    let begun = Instant::now();
    while begun.elapsed() < TAKEOVER_TIMEOUT {
        // The failover goes on while the replica is too busy to reply.
        let is_done = match is_primary(monitor, replica) {
            Err(failure) if failure.code == Code::Unreachable => false,
            outcome => outcome?,
        };
        if is_done {
            run.say(format!("{replica} is the primary, after {} ms.", begun.elapsed().as_millis()));
            return Ok(());
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Err(Code::Refused.because(format!("{replica} has not taken over. Its log says why.")))
}

fn is_primary(monitor: &Monitor, node: &Place) -> Result<bool, Failure> {
    Ok(myself(&monitor.open(node)?.view()?).is_some_and(|own| own.primary.is_none()))
}
