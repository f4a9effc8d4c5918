//! Ctrl-C, for loops that end well: they show what they have found so far.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::consts::{SIGINT, SIGTERM};

/// Whether the user wants the end.
#[derive(Debug)]
pub(crate) struct Stop(Arc<AtomicBool>);

impl Stop {
    /// From now on the first Ctrl-C asks for the end, and the second is the end.
    pub(crate) fn at_interrupt() -> io::Result<Stop> {
        let wanted = Arc::new(AtomicBool::new(false));
        // The order matters: the first looks at what the second sets.
        signal_hook::flag::register_conditional_shutdown(SIGINT, 1, Arc::clone(&wanted))?;
        signal_hook::flag::register(SIGINT, Arc::clone(&wanted))?;
        Ok(Stop(wanted))
    }

    /// The same, and SIGTERM asks for the end too.
    pub(crate) fn at_termination() -> io::Result<Stop> {
        let stop = Stop::at_interrupt()?;
        signal_hook::flag::register(SIGTERM, Arc::clone(&stop.0))?;
        Ok(stop)
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
