//! Decides when a wait has lasted too long.

use std::collections::BTreeMap;
use std::time::Duration;

use super::roster::Picture;

/// How many timeouts a wait may last while nodes are busy but make no progress.
const BUSY_TIMEOUTS_MAX: u32 = 60;

/// The state of one wait. Times count from its beginning.
#[derive(Debug, Default)]
pub(super) struct Patience {
    busy_at: Duration,
    advanced_at: Duration,
    /// The highest count of each task. One that fails and starts again is no progress until it
    /// gets further than before.
    highest: BTreeMap<String, u64>,
}

impl Patience {
    /// Takes the latest look at the cluster.
    pub(super) fn is_over(&mut self, picture: &Picture, now: Duration, timeout: Duration) -> bool {
        if picture.is_busy {
            self.busy_at = now;
        }
        for (task, count) in &picture.progress {
            let highest = self.highest.entry(task.clone()).or_default();
            if count > highest {
                *highest = *count;
                self.advanced_at = now;
            }
        }
        now - self.busy_at > timeout || (now - self.advanced_at) / BUSY_TIMEOUTS_MAX > timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_without_progress_ends() {
        type Count = fn(u64) -> u64;
        let stories: [(&str, bool, Count, Option<u64>); 4] = [
            ("nothing happens", false, |_| 0, Some(2)),
            ("a resync stands still", true, |_| 5, Some(61)),
            ("a resync repeats", true, |second| second % 10, Some(70)),
            ("a resync takes long", true, |second| second, None),
        ];
        for (story, is_busy, count, expected) in stories {
            let mut patience = Patience::default();
            let end = (0..1000).find(|&second| {
                let progress = vec![("resync".to_owned(), count(second))];
                let picture = Picture { is_busy, progress, ..Picture::default() };
                patience.is_over(&picture, Duration::from_secs(second), Duration::from_secs(1))
            });
            assert_eq!(end, expected, "{story}");
        }
    }
}
