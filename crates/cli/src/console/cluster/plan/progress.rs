//! How far the moves of slots are: a line that changes at a terminal, plain lines elsewhere.

use std::time::{Duration, Instant};

use tessera_admin::size::Size;

use super::super::Manager;
use super::super::meter::{LINE_EVERY, bar, pace, redrawn};
use crate::table::human;

/// The amount moved so far, out of the total.
#[derive(Debug)]
pub(in super::super) struct Progress {
    all: Size,
    done: Size,
    /// When the first slots began to move.
    begun: Option<Instant>,
    /// When a line was written last.
    reported: Instant,
    /// The line at the terminal may still change.
    is_open: bool,
}

impl Progress {
    pub(in super::super) fn new(all: Size) -> Progress {
        Progress {
            all,
            done: Size::default(),
            begun: None,
            reported: Instant::now(),
            is_open: false,
        }
    }

    /// Slots are about to move.
    pub(in super::super) fn begin(&mut self) {
        self.begun.get_or_insert_with(Instant::now);
    }

    /// Counts slots that have moved.
    pub(in super::super) fn add(&mut self, manager: &Manager, size: Size) {
        self.done += size;
        self.show(manager, Size::default(), 0);
    }

    /// Shows how far it is, with so many percent of these that are on their way.
    pub(in super::super) fn show(&mut self, manager: &Manager, moving: Size, percent: u8) {
        let part = |amount: u64| amount * u64::from(percent.min(100)) / 100;
        let moving = Size { slots: 0, keys: part(moving.keys), bytes: part(moving.bytes) };
        let line = line(
            self.all,
            self.done + moving,
            self.begun.map_or(Duration::ZERO, |begun| begun.elapsed()),
        );
        if manager.shows_progress() {
            self.is_open = true;
            manager.print(redrawn(&line, std::io::stdout()));
        } else if self.reported.elapsed() >= LINE_EVERY || self.done == self.all {
            manager.print(format!("{line}\n"));
            self.reported = Instant::now();
        }
    }

    /// Leaves the line as it is, before other text.
    pub(in super::super) fn end_line(&mut self, manager: &Manager) {
        if std::mem::take(&mut self.is_open) {
            manager.print("\n");
        }
    }
}

fn line(all: Size, done: Size, elapsed: Duration) -> String {
    // Slots without keys move fast, but they do take time.
    let effort = |size: Size| size.bytes as f64 + size.slots as f64 * 1000.0;
    let part = if all == Size::default() { 1.0 } else { effort(done) / effort(all) };
    format!(
        "{} {} of {} slots, {} of {} keys, {} of {}, {}",
        bar(part),
        done.slots,
        all.slots,
        done.keys,
        all.keys,
        human(done.bytes as i64),
        human(all.bytes as i64),
        pace(done.bytes, part, elapsed),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_how_far_it_is_and_how_long_it_takes() {
        let all = Size { slots: 100, keys: 2000, bytes: 10 << 20 };
        let half = Size { slots: 50, keys: 1000, bytes: 5 << 20 };
        assert_eq!(
            line(all, half, Duration::from_secs(90)),
            "[##########----------] 50 of 100 slots, 1000 of 2000 keys, 5.0 MiB of 10.0 MiB, \
             56.9 KiB/s, 1 min 30 s left"
        );
        let nothing = line(all, Size::default(), Duration::ZERO);
        assert!(nothing.starts_with("[--------------------] 0 of") && !nothing.contains("left"));
        assert!(line(all, all, Duration::from_secs(1)).ends_with(" 0 s left"));
    }
}
