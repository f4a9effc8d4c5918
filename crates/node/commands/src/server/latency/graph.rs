//! A drawing of an event's delays, one column for each.

use tessera_engine::observe::latency::Series;

/// The number of recent delays that are drawn.
const COLUMNS: usize = 80;
/// The height of the longest delay, in lines.
const HEIGHT: u64 = 4;

/// The event's extremes, its delays as columns, and below each how long ago it was.
pub(super) fn draw(event: &str, series: &Series, now: u64) -> String {
    let skipped = series.samples.len().saturating_sub(COLUMNS);
    let samples: Vec<_> = series.samples.iter().skip(skipped).copied().collect();
    let took = || samples.iter().map(|sample| sample.took);
    let (high, low) = (took().max().unwrap_or(0), took().min().unwrap_or(0));
    let mut text = format!(
        "{event} - high {high} ms, low {low} ms (all time high {} ms)\n{}\n",
        series.longest,
        "-".repeat(COLUMNS)
    );
    // Half lines: an odd height ends in a low one.
    let halves = |took: u64| match high - low {
        0 => 1,
        range => 1 + (took - low) * (2 * HEIGHT - 1) / range,
    };
    for line in (0..HEIGHT).rev() {
        let columns = took().map(|took| match halves(took).saturating_sub(2 * line) {
            0 => ' ',
            1 => '_',
            2 => '#',
            _ => '|',
        });
        push_line(&mut text, columns.collect());
    }
    text.push('\n');
    let ages: Vec<Vec<char>> = samples
        .iter()
        .map(|sample| age(now.saturating_sub(sample.time)).chars().collect())
        .collect();
    for line in 0..ages.iter().map(Vec::len).max().unwrap_or(0) {
        push_line(&mut text, ages.iter().map(|age| age.get(line).unwrap_or(&' ')).collect());
    }
    text
}

fn push_line(text: &mut String, line: String) {
    text.push_str(line.trim_end());
    text.push('\n');
}

/// `5s`, `12m`, `3h` or `2d`.
fn age(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{}m", seconds / 60),
        3600..86_400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_engine::observe::latency::Sample;

    #[test]
    fn the_longest_is_the_highest() {
        let sample = |time, took| Sample { time, took };
        let samples = [sample(10, 100), sample(40, 500), sample(95, 300)].into();
        let series = Series { samples, longest: 700, ..Series::default() };
        let text = draw("command", &series, 100);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "command - high 500 ms, low 100 ms (all time high 700 ms)");
        assert_eq!(lines[2..], [" #", " |", " |#", "_||", "", "115", "mms"]);
    }

    #[test]
    fn equal_delays_have_equal_columns() {
        let samples = (0..200).map(|time| Sample { time, took: 7 }).collect();
        let text = draw("x", &Series { samples, longest: 7, ..Series::default() }, 200);
        assert!(text.contains(&format!("\n{}\n", "_".repeat(COLUMNS))), "{text}");
    }
}
