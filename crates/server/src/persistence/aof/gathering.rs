//! How many clients share a sync (`appendfsync always`).
//!
//! A sync answers all whose writes came before it began. If the next one begins at once, it finds
//! the clients that were not answered, while those that were are just sending their next commands:
//! each sync then serves one half. So the next one waits for them, for a part of the time that it
//! will take.

use std::time::{Duration, Instant};

/// The longest wait, whatever a sync takes.
const LONGEST: Duration = Duration::from_millis(5);
/// A shorter wait is not worth it: no thread sleeps that briefly.
const SHORTEST: Duration = Duration::from_micros(100);
/// How long it is waited between two looks.
const LOOK_EVERY: Duration = Duration::from_micros(50);
/// After clients have not come back in time, so many syncs begin at once.
const AFTER_FUTILE: u32 = 32;

/// The measurements of the last sync.
#[derive(Default)]
pub(super) struct Gathering {
    /// How long it took.
    took: Duration,
    /// The bytes written by all clients that waited at its end, whether it covered them or not.
    bytes: u64,
    /// The number of coming syncs that begin without waiting for more writes.
    at_once: u32,
}

impl Gathering {
    /// A sync has ended, while so many clients waited that had written so many bytes.
    pub(super) fn note_sync(&mut self, took: Duration, clients: usize, bytes: u64) {
        self.took = took;
        // One client waits for nobody.
        self.bytes = if clients < 2 { 0 } else { bytes };
    }

    /// Waits until most of the clients have written again, but not for long. `pending`: the bytes
    /// that wait for a sync.
    pub(super) fn wait(&mut self, pending: impl Fn() -> u64) {
        let patience = (self.took / 2).min(LONGEST);
        if self.bytes == 0 || patience < SHORTEST {
            return;
        }
        if self.at_once > 0 {
            self.at_once -= 1;
            return;
        }
        let began = Instant::now();
        while pending() < self.bytes - self.bytes / 16 {
            if began.elapsed() >= patience {
                // Clients that pause between writes are not worth waiting for.
                if pending() < self.bytes - self.bytes / 4 {
                    self.at_once = AFTER_FUTILE;
                }
                return;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_sync_waits_for_clients_that_come_back() {
        let mut gathering = Gathering::default();
        gathering.note_sync(Duration::from_secs(1), 50, 5000);
        let looks = Cell::new(0);
        gathering.wait(|| {
            looks.set(looks.get() + 1);
            2500 * looks.get()
        });
        assert_eq!((looks.get(), gathering.at_once), (2, 0));
    }

    #[test]
    fn a_sync_does_not_wait_long_for_those_that_do_not() {
        let mut gathering = Gathering::default();
        gathering.note_sync(Duration::from_millis(1), 50, 5000);
        gathering.wait(|| 2500);
        assert_eq!(gathering.at_once, AFTER_FUTILE);
        for left in (0..AFTER_FUTILE).rev() {
            gathering.wait(|| panic!("nobody looks"));
            assert_eq!(gathering.at_once, left);
        }
    }

    #[test]
    fn one_client_does_not_wait_for_itself() {
        let mut gathering = Gathering::default();
        gathering.note_sync(Duration::from_secs(1), 1, 100);
        gathering.wait(|| panic!("nobody looks"));
    }
}
