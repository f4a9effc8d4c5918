//! A progress line: the amount done of the total, the rate, and the time left.
//!
//! At a terminal the line is redrawn. Elsewhere a plain line is written every few seconds.

use std::cell::Cell;
use std::time::Duration;

use tessera_admin::ops::{Phase, Progress};

use super::Manager;
use crate::console::screen;
use crate::table::human;

/// How wide the bar is.
const BAR: usize = 20;

/// How often a plain line is written.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// How often the line at a terminal is redrawn.
const REDRAW_EVERY: Duration = Duration::from_millis(100);

/// The width of a terminal that does not tell its own.
const WIDTH: usize = 80;

/// The state of the line. Moves are part of the output, and other phases go to standard error.
#[derive(Default)]
pub(super) struct Meter {
    /// The time into the phase at which a line was last shown.
    shown: Cell<Duration>,
    /// The phase whose line at the terminal may still change.
    open: Cell<Option<Phase>>,
}

impl Meter {
    /// Shows the progress, if a line is due.
    pub(super) fn show(&self, manager: &Manager, progress: Progress) {
        let is_move = progress.phase == Phase::Moving;
        let redraws = if is_move { manager.shows_progress() } else { manager.redraws_errors };
        let is_due = progress.elapsed.abs_diff(self.shown.get())
            >= if redraws { REDRAW_EVERY } else { LINE_EVERY };
        if !(is_due || is_move && (redraws || progress.done == progress.all)) {
            return;
        }
        self.shown.set(progress.elapsed);
        let line = line(progress);
        match (is_move, redraws) {
            (true, true) => screen::print(redrawn(&line, std::io::stdout())),
            (true, false) => manager.print(format!("{line}\n")),
            (false, true) => eprint!("{}", redrawn(&line, std::io::stderr())),
            (false, false) => eprintln!("{line}"),
        }
        self.open.set(redraws.then_some(progress.phase));
    }

    /// Makes room for other text. The line of a move stays, and any other is cleared.
    pub(super) fn end_line(&self) {
        match self.open.take() {
            Some(Phase::Moving) => screen::print("\n"),
            Some(_) => eprint!("\r\x1b[K"),
            None => {}
        }
    }
}

fn line(progress: Progress) -> String {
    let Progress { phase, all, done, elapsed } = progress;
    let amount = human(done.bytes as i64);
    let pace = pace(done.bytes, progress.part().unwrap_or(0.0), elapsed);
    let Some(bar) = progress.part().map(bar) else { return format!("{phase:?} {amount}, {pace}") };
    let bytes = format!("{amount} of {}, {pace}", human(all.bytes.max(done.bytes) as i64));
    if phase != Phase::Moving {
        return format!("{phase:?} {bar} {bytes}");
    }
    format!(
        "{bar} {} of {} slots, {} of {} keys, {bytes}",
        done.slots, all.slots, done.keys, all.keys
    )
}

/// The text that replaces the current line of a terminal.
fn redrawn(line: &str, terminal: impl std::os::fd::AsFd) -> String {
    let width = rustix::termios::tcgetwinsize(terminal).map_or(0, |size| usize::from(size.ws_col));
    let width = if width < 2 { WIDTH } else { width } - 1;
    format!("\r{}\x1b[K", line.chars().take(width).collect::<String>())
}

/// A bar for a part between 0 and 1.
fn bar(part: f64) -> String {
    let filled = ((part * BAR as f64) as usize).min(BAR);
    format!("[{}{}]", "#".repeat(filled), "-".repeat(BAR - filled))
}

/// The rate, and the time left once a part of the work is done.
fn pace(bytes: u64, part: f64, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs_f64();
    let rate = human((bytes as f64 / seconds.max(0.001)) as i64);
    match Duration::try_from_secs_f64(seconds * (1.0 / part - 1.0).max(0.0)) {
        Ok(left) => format!("{rate}/s, {} left", clock(left)),
        Err(_) => format!("{rate}/s"),
    }
}

/// A time for people.
pub(super) fn clock(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..60 => format!("{seconds} s"),
        seconds @ 60..3600 => format!("{} min {:02} s", seconds / 60, seconds % 60),
        seconds => format!("{} h {:02} min", seconds / 3600, seconds / 60 % 60),
    }
}

#[cfg(test)]
mod tests {
    use tessera_admin::size::Size;

    use super::*;

    #[test]
    fn a_line_says_how_far_it_is_and_how_long_it_takes() {
        let line = |all, done, elapsed| line(Progress { phase: Phase::Moving, all, done, elapsed });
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

    #[test]
    fn a_line_has_the_time_left_if_the_total_is_known() {
        let time = Duration::from_secs(90);
        let line = |done, all, time| line(Progress::of_bytes(Phase::Fetching, done, all, time));
        assert_eq!(
            line(5 << 20, 10 << 20, time),
            "Fetching [##########----------] 5.0 MiB of 10.0 MiB, 56.9 KiB/s, 1 min 30 s left"
        );
        assert_eq!(line(5 << 20, 0, time), "Fetching 5.0 MiB, 56.9 KiB/s");
        assert!(line(11 << 20, 10 << 20, time).ends_with(" 0 s left"));
        assert_eq!(clock(Duration::from_secs(7384)), "2 h 03 min");
    }
}
