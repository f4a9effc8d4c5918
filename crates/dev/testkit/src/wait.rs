//! Waiting for a condition instead of sleeping.

use std::time::{Duration, Instant};

/// How long anything may take that has no limit of its own: the machine may be slow and busy.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The time between two checks of a condition.
const REST: Duration = Duration::from_millis(10);
/// The longest such time in [`patiently`]. A longer one could miss a state that lasts a second.
const LONGEST_REST: Duration = Duration::from_millis(100);

/// Waits until `look` gives something. Fails with what it said last once [`TEST_TIMEOUT`] is over.
#[track_caller]
pub fn eventually<T>(what: &str, look: impl FnMut() -> Result<T, String>) -> T {
    wait(what, REST, look)
}

/// As [`eventually`], but checks less often as the wait grows, which makes it at most a tenth
/// longer. It suits a costly `look` that only observes a lasting state.
#[track_caller]
pub fn patiently<T>(what: &str, look: impl FnMut() -> Result<T, String>) -> T {
    wait(what, LONGEST_REST, look)
}

#[track_caller]
fn wait<T>(what: &str, longest_rest: Duration, mut look: impl FnMut() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match look() {
            Ok(found) => return found,
            Err(why) => assert!(begun.elapsed() < TEST_TIMEOUT, "never: {what}; last seen: {why}"),
        }
        std::thread::sleep((begun.elapsed() / 10).clamp(REST, longest_rest));
    }
}
