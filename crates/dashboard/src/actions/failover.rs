//! A planned failover: a replica takes over once it has all data.

use std::time::{Duration, Instant};

use tessera_admin::view::parse_nodes;

use super::Run;
use crate::failure::{Code, Failure};
use crate::link::Place;
use crate::monitor::Monitor;

/// Servers give up after five seconds.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(15);

const LOOK_EVERY: Duration = Duration::from_millis(50);

pub(super) fn run(monitor: &Monitor, replica: &Place, run: &Run) -> Result<(), Failure> {
    let mut link = monitor.open(replica)?;
    link.call(&["CLUSTER", "FAILOVER"])?;
    run.say(format!("{replica} is catching up with its primary."));
    let begun = Instant::now();
    while begun.elapsed() < TAKEOVER_TIMEOUT {
        let seen = parse_nodes(&link.call(&["CLUSTER", "NODES"])?.text().unwrap_or_default());
        if seen.iter().flatten().any(|node| node.myself && node.primary.is_none()) {
            run.say(format!("{replica} is the primary, after {} ms.", begun.elapsed().as_millis()));
            return Ok(());
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Err(Code::Refused.because(format!("{replica} has not taken over. Its log says why.")))
}
