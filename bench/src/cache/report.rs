//! The figures of the cases, and their tables.

use tessera_cli::table::{Table, ratio, thousands};

use crate::compare::median;

const MIB: f64 = (1 << 20) as f64;

/// The figures of one server in one round.
#[derive(Clone, Debug)]
pub struct Figures {
    /// The server's name.
    pub server: String,
    /// Commands per second.
    pub throughput: f64,
    /// Commands per second of the server's CPU time.
    pub per_cpu_second: f64,
    /// The percentage of that CPU time which the server used between its slices.
    pub cpu_between: f64,
    /// The 99.9th percentile of the latency, in microseconds.
    pub p999: f64,
    /// The percentage of reads that found their key; `None` without reads.
    pub hit_rate: Option<f64>,
    /// Mean resident memory, in bytes.
    pub resident: f64,
    /// Bytes that count toward `maxmemory` at the end.
    pub counted: f64,
    /// Keys at the end.
    pub keys: f64,
    /// Keys evicted or expired for each SET. It is near 1 in a steady state.
    pub removed_per_set: f64,
    /// The percentage of its core that the generator used.
    pub generator_busy: f64,
}

/// The results of a case.
#[derive(Clone, Debug)]
pub struct Measured {
    /// The case's name.
    pub case: String,
    /// For each round, the figures of our server and then those of the peers.
    pub rounds: Vec<Vec<Figures>>,
}

impl Measured {
    /// The median of a figure over the rounds.
    fn median(&self, figure: impl Fn(&[Figures]) -> f64) -> f64 {
        median(&self.rounds.iter().map(|round| figure(round)).collect::<Vec<_>>())
    }
}

/// A row for each case and server.
pub(super) fn figures(cases: &[Measured]) -> Table {
    let mut table = Table::new(&[
        "case",
        "server",
        "k ops/s",
        "k ops/CPU s",
        "between %",
        "p99.9 us",
        "hits %",
        "RSS MiB",
        "used MiB",
        "k keys",
        "removed/SET",
        "load %",
    ]);
    for case in cases {
        for (at, first) in case.rounds[0].iter().enumerate() {
            let of = |figure: fn(&Figures) -> f64| case.median(|round| figure(&round[at]));
            let hits = of(hit_rate);
            table.row([
                case.case.clone(),
                first.server.clone(),
                thousands(of(|it| it.throughput)),
                thousands(of(|it| it.per_cpu_second)),
                format!("{:.0}", of(|it| it.cpu_between)),
                format!("{:.0}", of(|it| it.p999)),
                if first.hit_rate.is_some() { format!("{hits:.2}") } else { String::new() },
                format!("{:.1}", of(|it| it.resident) / MIB),
                format!("{:.1}", of(|it| it.counted) / MIB),
                thousands(of(|it| it.keys)),
                format!("{:.2}", of(|it| it.removed_per_set)),
                format!("{:.0}", of(|it| it.generator_busy)),
            ]);
        }
    }
    table
}

/// A row for each case and peer, which compares our server with that peer.
pub(super) fn comparison(cases: &[Measured]) -> Table {
    let mut table =
        Table::new(&["case", "compared with", "ops/s", "ops/CPU s", "p99.9", "hit points", "RSS"]);
    for case in cases {
        for (at, peer) in case.rounds[0].iter().enumerate().skip(1) {
            let of = |figure: fn(&Figures) -> f64| {
                ratio(case.median(|round| figure(&round[0]) / figure(&round[at])), 1.0)
            };
            let points = case.median(|round| hit_rate(&round[0]) - hit_rate(&round[at]));
            table.row([
                case.case.clone(),
                peer.server.clone(),
                of(|it| it.throughput),
                of(|it| it.per_cpu_second),
                of(|it| it.p999),
                if peer.hit_rate.is_some() { format!("{points:+.2}") } else { String::new() },
                of(|it| it.resident),
            ]);
        }
    }
    table
}

fn hit_rate(figures: &Figures) -> f64 {
    figures.hit_rate.unwrap_or(0.0)
}
