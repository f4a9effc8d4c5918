//! A seed gives the same run alone, after other runs, and beside runs on other threads.

use crate::durable::options;
use crate::night::number;
use crate::whole_slots::move_some;
use std::process::Command;
use std::thread;
use tessera_cluster::ClusterConfig;
use tessera_config::table::persistence::AppendFsync::Always;
use tessera_sim::faults::Faults;
use tessera_sim::{DataOptions, Setup, Workload};

/// The test starts itself with this variable, and then only prints the trace of that seed.
const TRACED: &str = "TESSERA_SIM_TRACED";

/// Everything that a short run with faults and moves shows, in one line.
fn trace(seed: u64) -> String {
    let workload = [Workload::Strict, Workload::Transactions][seed as usize % 2];
    let options = DataOptions { workload, ..options(Some(Always)) };
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let mut sim = Setup { shards: 2, replicas: 1 }.resumed_with_data(seed, config, options);
    sim.run_while(10_000, |sim| sim.counts().acknowledged < 20).expect("clients are served");
    // The order of a large set shows the hash function.
    let members: Vec<String> = (0..200).map(|number| format!("m{number}")).collect();
    let mut ask = |line: &str| sim.request(0, line, &mut |sim| sim.run_for(1)).unwrap_or_default();
    assert_eq!(ask(&format!("SADD b {}", members.join(" "))), ":200\r\n");
    let order = ask("SMEMBERS b");
    sim.suffer_while(Faults { duration: 1500, every: 300 }, |sim| _ = move_some(sim));
    sim.run_for(500);
    format!("{:?}", (order, &sim.log, sim.counts(), sim.bus_traffic(), sim.data_fingerprint()))
}

fn trace_in_new_process(seed: u64) -> String {
    let output = Command::new(std::env::current_exe().expect("the test has a program"))
        .args(["--exact", "replay::a_run_does_not_depend_on_other_runs", "--nocapture"])
        .env(TRACED, seed.to_string())
        .output()
        .expect("the program starts");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_run_does_not_depend_on_other_runs() {
    if let Some(seed) = number(TRACED) {
        eprint!("{}", trace(seed));
        return;
    }
    let alone = [0, 1].map(trace_in_new_process);
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(trace(1), alone[1]));
        for seed in [0, 1] {
            assert_eq!(trace(seed), alone[seed as usize], "seed {seed}");
        }
    });
}
