//! The application mixes of `tessera-bench`, at a tiny scale.

use std::time::Duration;
use tessera_bench::mixes::{Plan, Setup, run};
use tessera_bench::server::Program;
use tessera_testkit::{redis8_server, valkey_server};

/// The rows of each table, as their cells.
fn measure(setup: Setup, only: &[&str]) -> Vec<Vec<String>> {
    let paths = [env!("CARGO_BIN_EXE_tessera").into(), valkey_server(), redis8_server()];
    let program = |(name, path): (&str, _)| Program { name: name.to_owned(), path, extra: vec![] };
    let plan = Plan {
        programs: ["tessera", "valkey", "redis"].into_iter().zip(paths).map(program).collect(),
        setups: vec![setup],
        only: only.iter().map(|name| (*name).to_owned()).collect(),
        scale: 0.001,
        rounds: 1,
        duration: Duration::from_millis(100),
        connections: 3,
        pipeline: 16,
        cores: None,
    };
    let table = run(&plan).unwrap_or_else(|error| panic!("{error:#}"))[0].to_string();
    let cells = |row: &str| row.split('|').skip(1).map(|cell| cell.trim().to_owned()).collect();
    table.lines().skip(2).map(cells).collect()
}

#[test]
fn every_mix_runs_on_every_plain_server() {
    let rows = measure(Setup::Plain, &[]);
    let mixes = Vec::from_iter(rows.iter().step_by(3).map(|row| row[0].as_str()));
    assert_eq!(mixes, ["sessions", "limiter", "leaderboard", "cache"]);
    for (at, row) in rows.iter().enumerate() {
        assert!(row[5].parse::<u64>().is_ok_and(|resident| resident > 0), "{row:?}");
        assert_eq!(row[6].ends_with('x'), at % 3 == 0, "only Tessera has a ratio: {row:?}");
    }
}

#[test]
fn the_configuration_of_init_is_measured_with_and_without_durable_writes() {
    let rows = measure(Setup::Production, &["cache"]);
    let servers = Vec::from_iter(rows.iter().map(|row| row[1].as_str()));
    assert_eq!(servers, ["tessera", "tessera, durable", "valkey", "redis"]);
}
