//! A progress line on standard error: bytes done of the total, the rate, and the time left.
//!
//! At a terminal the line is redrawn. Elsewhere a plain line is written every few seconds.

use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use crate::table::human;

/// How wide the bar is.
const BAR: usize = 20;

/// How often a plain line is written.
pub(super) const LINE_EVERY: Duration = Duration::from_secs(5);

/// How often the line at a terminal is redrawn.
const REDRAW_EVERY: Duration = Duration::from_millis(100);

/// The width of a terminal that does not tell its own.
const WIDTH: usize = 80;

/// The progress of one piece of work. Dropping it clears its line at a terminal.
#[derive(Debug)]
pub(super) struct Meter {
    label: &'static str,
    total: u64,
    begun: Instant,
    shown: Instant,
    is_terminal: bool,
    is_drawn: bool,
}

impl Meter {
    /// The work begins now. `total` is in bytes, and 0 if it is not known.
    pub(super) fn new(label: &'static str, total: u64) -> Meter {
        let is_plain = std::env::var("TERM").is_ok_and(|term| term == "dumb");
        let is_terminal = std::io::stderr().is_terminal() && !is_plain;
        let now = Instant::now();
        Meter { label, total, begun: now, shown: now, is_terminal, is_drawn: false }
    }

    /// Corrects a total that was an estimate.
    pub(super) fn set_total(&mut self, total: u64) {
        self.total = total;
    }

    /// Shows that `done` bytes are done, if a line is due. Each call reads the clock.
    pub(super) fn show(&mut self, done: u64) {
        if self.shown.elapsed() < if self.is_terminal { REDRAW_EVERY } else { LINE_EVERY } {
            return;
        }
        self.shown = Instant::now();
        let line = format!("{} {}", self.label, line(done, self.total, self.begun.elapsed()));
        if self.is_terminal {
            self.is_drawn = true;
            eprint!("{}", redrawn(&line, std::io::stderr()));
        } else {
            eprintln!("{line}");
        }
    }

    /// Clears the line at a terminal, before other text.
    pub(super) fn clear(&mut self) {
        if std::mem::take(&mut self.is_drawn) {
            eprint!("\r\x1b[K");
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.clear();
    }
}

fn line(done: u64, total: u64, elapsed: Duration) -> String {
    let (amount, pace) = (human(done as i64), |part| pace(done, part, elapsed));
    if total == 0 {
        return format!("{amount}, {}", pace(0.0));
    }
    let total = total.max(done);
    let part = done as f64 / total as f64;
    format!("{} {amount} of {}, {}", bar(part), human(total as i64), pace(part))
}

/// The text that replaces the current line of a terminal.
pub(super) fn redrawn(line: &str, terminal: impl std::os::fd::AsFd) -> String {
    let width = rustix::termios::tcgetwinsize(terminal).map_or(0, |size| usize::from(size.ws_col));
    let width = if width < 2 { WIDTH } else { width } - 1;
    format!("\r{}\x1b[K", line.chars().take(width).collect::<String>())
}

/// A bar for a part between 0 and 1.
pub(super) fn bar(part: f64) -> String {
    let filled = ((part * BAR as f64) as usize).min(BAR);
    format!("[{}{}]", "#".repeat(filled), "-".repeat(BAR - filled))
}

/// The rate, and the time left once a part of the work is done.
pub(super) fn pace(bytes: u64, part: f64, elapsed: Duration) -> String {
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
    use super::*;

    #[test]
    fn a_line_has_the_time_left_if_the_total_is_known() {
        let time = Duration::from_secs(90);
        assert_eq!(
            line(5 << 20, 10 << 20, time),
            "[##########----------] 5.0 MiB of 10.0 MiB, 56.9 KiB/s, 1 min 30 s left"
        );
        assert_eq!(line(5 << 20, 0, time), "5.0 MiB, 56.9 KiB/s");
        assert!(line(11 << 20, 10 << 20, time).ends_with(" 0 s left"));
        assert_eq!(clock(Duration::from_secs(7384)), "2 h 03 min");
    }
}
