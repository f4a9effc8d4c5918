//! Results as text: redis-benchmark's words, CSV, JSON and a table.

use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::options::Wanted;
use crate::table::{Table, ratio};
use tessera_load::Outcome;

/// The outcome of a test on a server.
#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) test: String,
    pub(crate) server: String,
    pub(crate) outcome: Outcome,
}

/// Nanoseconds in a millisecond.
const MILLISECOND: f64 = 1e6;

/// The quantiles that CSV has.
const USUAL: [f64; 3] = [0.5, 0.95, 0.99];

impl Measured {
    /// The latency in milliseconds at a quantile.
    pub(crate) fn latency(&self, quantile: f64) -> f64 {
        self.outcome.latencies.value_at_quantile(quantile) as f64 / MILLISECOND
    }

    fn mean(&self) -> f64 {
        self.outcome.latencies.mean() / MILLISECOND
    }

    /// Average, smallest, p50, p95, p99 and largest latency, in milliseconds.
    fn summary(&self) -> [f64; 6] {
        let least = self.outcome.latencies.min() as f64 / MILLISECOND;
        let [p50, p95, p99] = USUAL.map(|quantile| self.latency(quantile));
        [self.mean(), least, p50, p95, p99, self.latency(1.0)]
    }

    /// How many commands a cluster has sent to other nodes, if any.
    pub(crate) fn redirections(&self) -> Option<String> {
        let count = Some(self.outcome.sent_again).filter(|count| *count > 0)?;
        Some(format!("{count} redirections"))
    }

    /// One line.
    pub(crate) fn quiet(&self, decimals: usize) -> String {
        let (rate, p50) = (self.outcome.throughput(), self.latency(0.5));
        let more = self.redirections().map(|text| format!(", {text}")).unwrap_or_default();
        format!("{}: {rate:.2} requests per second, p50={p50:.decimals$} msec{more}\n", self.test)
    }

    /// All figures; `setting` has the lines on how the test was made.
    pub(crate) fn full(&self, setting: &str, decimals: usize) -> String {
        let outcome = &self.outcome;
        let more = self.redirections().map(|text| format!("  {text}\n")).unwrap_or_default();
        let mut text = format!(
            "====== {} ======\n  {} requests completed in {:.2} seconds\n{setting}{more}\n",
            self.test,
            outcome.commands,
            outcome.elapsed.as_secs_f64()
        );
        let mut add = |title: &str, lines: Vec<Line>| {
            text.push_str(&format!("{title}:\n"));
            for Line { share, latency, count } in lines {
                let latency = latency as f64 / MILLISECOND;
                text.push_str(&format!(
                    "{share:.3}% <= {latency:.decimals$} milliseconds (cumulative count {count})\n"
                ));
            }
            text.push('\n');
        };
        add("Latency by percentile distribution", by_percentile(&outcome.latencies));
        add("Cumulative distribution of latencies", by_latency(&outcome.latencies));
        text.push_str(&format!(
            "Summary:\n  throughput summary: {:.2} requests per second\n  latency summary (msec):\n   ",
            outcome.throughput()
        ));
        let cells = ["avg", "min", "p50", "p95", "p99", "max"].map(|name| format!(" {name:>9}"));
        text.push_str(&format!("{}\n   ", cells.concat()));
        let cells = self.summary().map(|latency| format!(" {latency:>9.decimals$}"));
        text.push_str(&format!("{}\n", cells.concat()));
        text
    }

    /// A line of comma-separated values.
    pub(crate) fn csv(&self, wanted: &Wanted) -> String {
        let decimals = wanted.decimals;
        let mut cells = vec![format!("{:.2}", self.outcome.throughput())];
        cells.extend(self.summary().map(|latency| format!("{latency:.decimals$}")));
        let server = wanted.other.as_ref().map(|_| self.server.clone());
        let cells = server.into_iter().chain([self.test.clone()]).chain(cells);
        let cells: Vec<String> =
            cells.map(|cell| format!("\"{}\"", cell.replace('"', "\"\""))).collect();
        format!("{}\n", cells.join(","))
    }

    fn json(&self) -> Value {
        let latency = |quantile| self.latency(quantile);
        json!({
            "test": self.test,
            "server": self.server,
            "requests": self.outcome.commands,
            "seconds": self.outcome.elapsed.as_secs_f64(),
            "requests_per_second": self.outcome.throughput(),
            "latency_ms": {
                "avg": self.mean(),
                "min": self.outcome.latencies.min() as f64 / MILLISECOND,
                "p50": latency(0.5),
                "p90": latency(0.9),
                "p95": latency(0.95),
                "p99": latency(0.99),
                "p99.9": latency(0.999),
                "p99.99": latency(0.9999),
                "max": latency(1.0),
            },
            "nulls": self.outcome.nulls,
            "redirections": self.outcome.sent_again,
            "own_cpu_seconds": self.outcome.own_cpu.as_secs_f64(),
        })
    }
}

/// The titles of comma-separated values.
pub(crate) fn csv_titles(wanted: &Wanted) -> String {
    let server = if wanted.other.is_some() { "\"server\"," } else { "" };
    format!(
        "{server}\"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\"p50_latency_ms\",\
         \"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"\n"
    )
}

/// Everything as one JSON document.
pub(crate) fn json_of(all: &[Measured]) -> String {
    format!("{:#}\n", all.iter().map(Measured::json).collect::<Value>())
}

/// A table of all. Where a test was made on two servers, a row has the ratios.
pub(crate) fn table(all: &[Measured], decimals: usize) -> String {
    let titles = ["test", "server", "requests/s", "avg ms", "p50", "p95", "p99", "p99.9", "max"];
    let mut table = Table::new(&titles);
    let figures = |one: &Measured| {
        let latency = |quantile| one.latency(quantile);
        let high = [0.5, 0.95, 0.99, 0.999, 1.0].map(latency);
        (one.outcome.throughput(), one.mean(), high)
    };
    for (at, one) in all.iter().enumerate() {
        let (rate, mean, [p50, p95, p99, p999, most]) = figures(one);
        let cell = |latency: f64| format!("{latency:.decimals$}");
        table.row([
            one.test.clone(),
            one.server.clone(),
            format!("{rate:.0}"),
            cell(mean),
            cell(p50),
            cell(p95),
            cell(p99),
            cell(p999),
            cell(most),
        ]);
        let Some(before) = at.checked_sub(1).map(|before| &all[before]) else { continue };
        if before.test != one.test || before.server == one.server {
            continue;
        }
        let (first, first_mean, first_high) = figures(before);
        let [p50, p95, p99, p999, most] = [0, 1, 2, 3, 4].map(|quantile: usize| {
            ratio(first_high[quantile], [p50, p95, p99, p999, most][quantile])
        });
        table.row([
            one.test.clone(),
            "first / second".to_owned(),
            ratio(first, rate),
            ratio(first_mean, mean),
            p50,
            p95,
            p99,
            p999,
            most,
        ]);
    }
    table.to_string()
}

/// A line of a distribution.
#[derive(Clone, Copy, Debug)]
struct Line {
    /// In percent.
    share: f64,
    /// In nanoseconds.
    latency: u64,
    /// The number of requests that took no longer.
    count: u64,
}

/// Latencies at 0, 50, 75, 87.5 … percent.
fn by_percentile(latencies: &Histogram<u64>) -> Vec<Line> {
    let (mut lines, mut above) = (Vec::new(), 100.0);
    loop {
        let share = 100.0 - above;
        let latency = latencies.value_at_percentile(share);
        let count = latencies.count_between(0, latency);
        lines.push(Line { share, latency, count });
        if count == latencies.len() {
            lines.push(Line { share: 100.0, latency, count });
            return lines;
        }
        above /= 2.0;
    }
}

/// The number of requests that took at most 0.1 ms, 0.2 ms … 2 ms, 3 ms …; lines that add nothing
/// are left out.
fn by_latency(latencies: &Histogram<u64>) -> Vec<Line> {
    const STEP: u64 = 100_000;
    let round = |latency: u64| match latency.div_ceil(STEP).max(1) {
        steps @ ..=20 => steps * STEP,
        steps => steps.div_ceil(10) * 10 * STEP,
    };
    let (mut lines, mut count) = (vec![Line { share: 0.0, latency: STEP, count: 0 }], 0);
    for value in latencies.iter_recorded() {
        count += value.count_since_last_iteration();
        let latency = round(value.value_iterated_to());
        let share = count as f64 * 100.0 / latencies.len() as f64;
        lines.pop_if(|last| last.latency == latency);
        lines.push(Line { share, latency, count });
    }
    lines
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::console::Names;

    /// A thousand requests in a second: most take 0.15 ms, ten take 5 ms.
    fn measured(server: &str) -> Measured {
        let mut latencies = tessera_load::histogram();
        latencies.record_n(150_000, 990).expect("in range");
        latencies.record_n(5_000_000, 10).expect("in range");
        let outcome = Outcome {
            commands: 1000,
            elapsed: Duration::from_secs(1),
            latencies,
            response_times: tessera_load::histogram(),
            batches: Vec::new(),
            nulls: 0,
            sent_again: 0,
            own_cpu: Duration::ZERO,
        };
        Measured { test: "SET".to_owned(), server: server.to_owned(), outcome }
    }

    #[test]
    fn texts_are_those_that_scripts_look_for() {
        let one = measured("");
        assert_eq!(one.quiet(3), "SET: 1000.00 requests per second, p50=0.150 msec\n");
        assert_eq!(
            one.full("  50 parallel clients\n", 3),
            "====== SET ======\n  1000 requests completed in 1.00 seconds\n  \
             50 parallel clients\n\n\
             Latency by percentile distribution:\n\
             0.000% <= 0.150 milliseconds (cumulative count 990)\n\
             50.000% <= 0.150 milliseconds (cumulative count 990)\n\
             75.000% <= 0.150 milliseconds (cumulative count 990)\n\
             87.500% <= 0.150 milliseconds (cumulative count 990)\n\
             93.750% <= 0.150 milliseconds (cumulative count 990)\n\
             96.875% <= 0.150 milliseconds (cumulative count 990)\n\
             98.438% <= 0.150 milliseconds (cumulative count 990)\n\
             99.219% <= 5.001 milliseconds (cumulative count 1000)\n\
             100.000% <= 5.001 milliseconds (cumulative count 1000)\n\n\
             Cumulative distribution of latencies:\n\
             0.000% <= 0.100 milliseconds (cumulative count 0)\n\
             99.000% <= 0.200 milliseconds (cumulative count 990)\n\
             100.000% <= 6.000 milliseconds (cumulative count 1000)\n\n\
             Summary:\n  throughput summary: 1000.00 requests per second\n  \
             latency summary (msec):\n          \
             avg       min       p50       p95       p99       max\n        \
             0.198     0.150     0.150     0.150     0.150     5.001\n"
        );
    }

    #[test]
    fn two_servers_are_set_side_by_side() {
        let names = Names { program: "redis-benchmark", product: "Redis" };
        let wanted = Wanted { other: Some("b:2".to_owned()), ..Wanted::new(names) };
        assert!(csv_titles(&wanted).starts_with("\"server\",\"test\",\"rps\","));
        assert!(measured("a:1").csv(&wanted).starts_with("\"a:1\",\"SET\",\"1000.00\",\"0.198\","));
        let both = [measured("a:1"), measured("b:2")];
        let table = table(&both, 3);
        let last = table.lines().last().expect("a row of ratios");
        assert_eq!(last.matches("1.00x").count(), 7, "{table}");
        let json: Value = serde_json::from_str(&json_of(&both)).expect("JSON");
        assert_eq!(
            (json[1]["server"].as_str(), json[0]["requests"].as_u64()),
            (Some("b:2"), Some(1000))
        );
    }
}
