//! Waiting for a condition instead of sleeping.

use std::time::{Duration, Instant};

/// How long anything may take that has no limit of its own: the machine may be slow and busy.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a condition is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Waits until `look` gives something. Fails with what it said last once [`TEST_TIMEOUT`] is over.
#[track_caller]
pub fn eventually<T>(what: &str, mut look: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        match look() {
            Ok(found) => return found,
            Err(why) => assert!(Instant::now() < deadline, "never: {what}; last seen: {why}"),
        }
        std::thread::sleep(LOOK_EVERY);
    }
}
