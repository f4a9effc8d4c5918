//! DEBUG SLEEP: the whole server stalls for a while, as one with a single thread does. So
//! clients and other nodes can be tested against a server that does not reply.
//!
//! The threads of clients, of the primary's stream and of the cluster bus take part, each before it
//! takes up what has come. Not here: administrators and monitoring, who are served all the same.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Until when the server stalls.
#[derive(Default)]
pub(crate) struct Halt {
    is_on: AtomicBool,
    until: Mutex<Option<Instant>>,
}

impl Halt {
    /// Has all threads stall for so long, this one included.
    pub(crate) fn halt(&self, time: Duration) {
        let Some(end) = Instant::now().checked_add(time) else { return };
        let mut until = self.until.lock();
        *until = Some(until.map_or(end, |other| other.max(end)));
        self.is_on.store(true, Relaxed);
        drop(until);
        std::thread::sleep(time);
    }

    /// Waits for the end, if the server is to stall.
    #[inline]
    pub(crate) fn wait(&self) {
        if self.is_on.load(Relaxed) {
            self.wait_for_end();
        }
    }

    #[cold]
    fn wait_for_end(&self) {
        loop {
            let mut until = self.until.lock();
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            match left.filter(|left| !left.is_zero()) {
                Some(left) => {
                    drop(until);
                    std::thread::sleep(left);
                }
                None => {
                    *until = None;
                    self.is_on.store(false, Relaxed);
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_wait_for_the_latest_end() {
        let halt = &Halt::default();
        halt.wait();
        let started = Instant::now();
        std::thread::scope(|scope| {
            for time in [30, 60, 10] {
                scope.spawn(move || halt.halt(Duration::from_millis(time)));
            }
            while halt.until.lock().is_none_or(|until| until < started + Duration::from_millis(60))
            {
                std::thread::yield_now();
            }
            halt.wait();
            assert!(started.elapsed() >= Duration::from_millis(60));
        });
        halt.wait();
        assert!(!halt.is_on.load(Relaxed));
    }
}
