//! The harness against a real server.

use std::time::{Duration, Instant};

use tessera_bench::compare::{self, Plan};
use tessera_bench::server::{Program, Server};
use tessera_bench::workload::Workload;
use tessera_bench::{appendfsync, loading, matrix, saving};
use tessera_load::{self as load, Load, Order, Pace};
use tessera_testkit::installed;

fn redis() -> Program {
    Program { name: "redis".to_owned(), path: installed("redis-server"), extra: Vec::new() }
}

fn load(workload: Workload, order: Order, duration: Option<Duration>) -> Load {
    let templates = workload.templates(20);
    let (connections, pipeline, seed, keep) = (5, 7, 1, true);
    Load { templates, connections, pipeline, order, duration, seed, keep, ..Load::default() }
}

#[test]
fn keys_once_are_all_there_and_are_found() {
    let program = redis();
    for cluster in [false, true] {
        let server = Server::start(&program, None, cluster).expect("it starts");
        let nodes = if cluster {
            load::cluster(&server.node().address.to_string()).expect("one node")
        } else {
            vec![server.node().clone()]
        };
        let before = server.used_memory().expect("INFO");
        let once = load(Workload::Set, Order::Once { space: 10_000 }, None);
        let outcome = load::run(&nodes, &once).expect("a load");
        assert_eq!(outcome.commands, 10_000);
        assert_eq!(outcome.latencies.len(), 10_000);
        // Each connection has its own part of the keys, in batches of seven.
        let batches = outcome.batches.iter().filter(|&&latency| latency > 0).count();
        assert!((1400..=1440).contains(&batches), "{batches} batches");
        assert_eq!(server.keys().expect("DBSIZE"), 10_000);
        assert!(server.used_memory().expect("INFO") > before + 10_000 * 36);

        let some_time = Some(Duration::from_millis(200));
        let read = load(Workload::Get, Order::Random { space: 10_000 }, some_time);
        let begun = Instant::now();
        let outcome = load::run(&nodes, &read).expect("a load");
        assert!(outcome.commands > 0 && outcome.nulls == 0);
        // The outcome's own time ends with the last reply, which may come before the deadline.
        assert!(begun.elapsed() >= Duration::from_millis(200).max(outcome.elapsed));
        let absent = load(Workload::Mixed, Order::Random { space: u64::MAX }, some_time);
        assert!(load::run(&nodes, &absent).expect("a load").nulls > 0);
    }
}

#[test]
fn errors_are_counted_and_end_a_comparison() {
    let mut program = redis();
    program.extra = vec!["--requirepass".to_owned(), "x".to_owned()];
    // It answers PING with an error, which is no reply: it never becomes ready.
    let error = Server::start(&program, None, false).err().expect("no way in without the password");
    assert!(format!("{error:#}").contains("NOAUTH"), "{error:#}");
}

#[test]
fn a_comparison_runs_through() {
    let program = redis();
    compare::run(&Plan {
        programs: [program.clone(), program],
        rounds: 1,
        duration: Duration::from_millis(100),
        pipelines: vec![1, 8],
        workloads: vec![Workload::Set, Workload::Get],
        connections: 4,
        value_size: 8,
        keys: 1000,
        cluster: true,
        server_core: None,
    })
    .expect("no errors");
}

#[test]
fn cases_of_the_matrix_end_up_in_the_chart() {
    let program = redis();
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("chart.svg");
    let only = ["HGETALL", "SET 64 KB, 1 k keys, P=1, replica"].map(str::to_owned);
    matrix::run(&matrix::Plan {
        programs: vec![program; 3],
        cases: matrix::Cases::Named,
        only: only.to_vec(),
        rounds: 1,
        duration: Duration::from_millis(50),
        connections: 4,
        cores: None,
        chart: Some(path.clone()),
    })
    .expect("no errors");
    let chart = std::fs::read_to_string(path).expect("it is written");
    assert!(only.iter().all(|name| chart.contains(name)) && !chart.contains("MGET"), "{chart}");
}

#[test]
fn a_paced_load_sends_as_much_as_it_is_told() {
    let program = redis();
    let server = Server::start(&program, None, false).expect("it starts");
    let paced = Load {
        pace: Some(Pace::Fixed(2000.0)),
        keep: false,
        ..load(Workload::Set, Order::Random { space: 100 }, Some(Duration::from_millis(500)))
    };
    let outcome = load::run(std::slice::from_ref(server.node()), &paced).expect("a load");
    assert!((900..=1050).contains(&outcome.commands), "{} commands", outcome.commands);
}

#[test]
fn data_on_disk_is_measured_through() {
    let program = redis();
    let programs = [program.clone(), program];
    let duration = Duration::from_millis(300);
    saving::run(&saving::Plan {
        programs: programs.clone(),
        keys: 1000,
        connections: 3,
        value_size: 10,
        duration,
        rounds: 1,
        server_core: None,
    })
    .expect("it runs through");
    appendfsync::run(&appendfsync::Plan {
        programs: programs.clone(),
        keys: 1000,
        connections: 3,
        value_size: 10,
        pipelines: vec![1, 4],
        duration,
        rounds: 1,
        server_core: None,
    })
    .expect("it runs through");
    loading::run(&loading::Plan { programs, keys: 1000, value_size: 10, rounds: 1 })
        .expect("it runs through");
}
