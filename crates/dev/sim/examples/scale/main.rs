//! How a cluster does as it grows:
//! `cargo run --profile fast -p tessera-sim --example scale -- 10 100`
//!
//! Each number of nodes, half of them replicas, gets a cluster on virtual time: one with autopilot
//! and durable writes, or with `--manual` one with the default settings. Each figure goes to stderr
//! as soon as it is known, and the table to stdout at the end. `docs/reference/scale.md` has the
//! results.

mod autopilot;
mod manual;
mod watch;

use std::process::ExitCode;
use std::time::Instant;

use tessera_sim::Setup;

/// The fewest nodes that survive the faults of both kinds of run.
const NODES_MIN: usize = 6;

fn main() -> ExitCode {
    let (flags, sizes): (Vec<_>, Vec<_>) =
        std::env::args().skip(1).partition(|word| word == "--manual");
    let is_size = |nodes: &usize| *nodes >= NODES_MIN && nodes.is_multiple_of(2);
    let sizes: Option<Vec<usize>> =
        sizes.iter().map(|it| it.parse().ok().filter(is_size)).collect();
    let Some(sizes) = sizes.filter(|sizes| !sizes.is_empty()) else {
        eprintln!("usage: scale [--manual] NODES...   (even numbers, at least {NODES_MIN})");
        return ExitCode::FAILURE;
    };
    tessera_sim::waive_checks();
    let mut columns = Vec::new();
    for nodes in sizes {
        let setup = Setup { shards: nodes / 2, replicas: 1 };
        let mut column = Column { nodes, began: Instant::now(), figures: Vec::new() };
        if flags.is_empty() {
            autopilot::measure(setup, &mut column);
        } else {
            manual::measure(setup, &mut column);
            manual::measure_cutover(setup, &mut column);
        }
        columns.push(column);
    }
    print_table(&columns);
    ExitCode::SUCCESS
}

/// The figures of one size, by the names of their rows.
struct Column {
    nodes: usize,
    began: Instant,
    figures: Vec<(&'static str, String)>,
}

impl Column {
    fn note(&mut self, row: &'static str, figure: String) {
        let took = self.began.elapsed().as_secs();
        eprintln!("{} nodes, after {took} s of this machine: {row}: {figure}", self.nodes);
        self.figures.push((row, figure));
    }
}

fn print_table(columns: &[Column]) {
    let heads: Vec<String> = columns.iter().map(|it| format!("{} nodes", it.nodes)).collect();
    println!("| | {} |\n|{}", heads.join(" | "), " --- |".repeat(columns.len() + 1));
    for (at, (row, _)) in columns[0].figures.iter().enumerate() {
        let cells: Vec<&str> = columns.iter().map(|it| it.figures[at].1.as_str()).collect();
        println!("| {row} | {} |", cells.join(" | "));
    }
}
