//! `--latency` and `--latency-history`: how long a PING takes, in milliseconds.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::super::format::Format;
use super::super::screen;
use super::super::session::{Failure, Session};
use super::{PAUSE, time_of_ping};

/// The usual time between two lines of the history.
const HISTORY: Duration = Duration::from_secs(15);

/// The latencies measured so far.
#[derive(Debug, Default, PartialEq)]
struct Samples {
    min: u128,
    max: u128,
    total: u128,
    count: u128,
}

impl Samples {
    fn add(&mut self, milliseconds: u128) {
        self.min = if self.count == 0 { milliseconds } else { self.min.min(milliseconds) };
        self.max = self.max.max(milliseconds);
        self.total += milliseconds;
        self.count += 1;
    }

    fn show(&self, format: Format) -> String {
        let Samples { min, max, count, .. } = self;
        let average = self.total as f64 / (*count).max(1) as f64;
        match format {
            Format::Terminal => {
                format!("min: {min}, max: {max}, avg: {average:.2} ({count} samples)")
            }
            Format::Csv => format!("{min},{max},{average:.2},{count}\n"),
            Format::Raw => format!("{min} {max} {average:.2} {count}\n"),
            Format::Json | Format::QuotedJson => format!(
                "{{\"min\": {min}, \"max\": {max}, \"avg\": {average:.2}, \"count\": {count}}}\n"
            ),
        }
    }
}

/// Measures: on a terminal without end, else for one interval. `has_history`: without end, with a
/// line for each interval.
pub(crate) fn run(session: &mut Session, has_history: bool) -> Result<(), Failure> {
    let format = session.options.output.format;
    let usual = if has_history { HISTORY } else { Duration::from_secs(1) };
    let interval = session.interval_or(usual);
    let mut start = Instant::now();
    let mut samples = Samples::default();
    loop {
        samples.add(time_of_ping(session)?.as_millis());
        let is_over = start.elapsed() > interval;
        if format == Format::Terminal {
            // Over the line before.
            screen::print(format!("\x1b[0G\x1b[2K{}", samples.show(format)));
        } else if is_over {
            screen::print(samples.show(format));
            if !has_history {
                return Ok(());
            }
        }
        if is_over && has_history {
            if format == Format::Terminal {
                let taken = start.elapsed().as_secs_f64();
                screen::print(format!(" -- {taken:.2} seconds range\n"));
            }
            start = Instant::now();
            samples = Samples::default();
        }
        sleep(PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_in_all_formats() {
        let mut samples = Samples::default();
        [2, 0, 3].into_iter().for_each(|time| samples.add(time));
        for (format, expected) in [
            (Format::Terminal, "min: 0, max: 3, avg: 1.67 (3 samples)"),
            (Format::Csv, "0,3,1.67,3\n"),
            (Format::Raw, "0 3 1.67 3\n"),
            (Format::Json, "{\"min\": 0, \"max\": 3, \"avg\": 1.67, \"count\": 3}\n"),
        ] {
            assert_eq!(samples.show(format), expected);
        }
    }
}
