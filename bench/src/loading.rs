//! How long a server takes to load its data when it starts, and how large its files are: from a
//! snapshot, and from an append-only file of commands.
//!
//! Each server loads what it has written itself, on all cores that it may use.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use tessera_cli::table::{Table, ratio};
use tessera_load as load;

use crate::compare::median;
use crate::server::{Program, Server};
use crate::workload::set_all;

/// The options of a comparison.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Ours first, then the peer.
    pub programs: [Program; 2],
    /// How many keys.
    pub keys: u64,
    /// Bytes of a value.
    pub value_size: usize,
    /// How often the same files are loaded.
    pub rounds: usize,
}

/// Seconds and bytes.
#[derive(Clone, Copy, Default)]
struct Loaded {
    time: f64,
    size: f64,
}

/// Runs the comparison and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    let mut measured = [[Loaded::default(); 2]; 2];
    for (program, measured) in plan.programs.iter().zip(&mut measured) {
        eprintln!("{}", program.name);
        *measured = load_both(plan, program)?;
    }
    let [ours, peer] = &plan.programs;
    println!(
        "{} keys of {} B, {} loads of each file, medians; ratios {} / {}",
        plan.keys, plan.value_size, plan.rounds, ours.name, peer.name
    );
    let mut table = Table::new(&["from", "s: ours", "peer", "ratio", "MB: ours", "peer", "ratio"]);
    for (at, name) in ["snapshot", "append-only file"].into_iter().enumerate() {
        let [ours, peer] = [measured[0][at], measured[1][at]];
        table.row([
            name.to_owned(),
            format!("{:.2}", ours.time),
            format!("{:.2}", peer.time),
            ratio(ours.time, peer.time),
            format!("{:.0}", ours.size / 1e6),
            format!("{:.0}", peer.size / 1e6),
            ratio(ours.size, peer.size),
        ]);
    }
    print!("{table}");
    Ok(())
}

fn load_both(plan: &Plan, program: &Program) -> Result<[Loaded; 2]> {
    let mut server = Server::start(program, None, false)?;
    // All writes stay commands.
    server.say("CONFIG SET auto-aof-rewrite-percentage 0")?;
    server.say("CONFIG SET appendonly yes")?;
    let all = set_all(plan.keys, plan.value_size, 50);
    load::run(std::slice::from_ref(server.node()), &all)?;
    // The last writes are in the file a second later at the latest.
    std::thread::sleep(Duration::from_millis(1500));
    server.restart(&["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"])?;
    server.say("SAVE")?;
    let (dump, writes) = (server.dir().join("dump.rdb"), server.dir().join("appendonlydir"));
    let sizes = [std::fs::metadata(dump)?.len(), size_of_all(&writes)?];
    let mut loaded = [Loaded::default(); 2];
    for (at, size) in sizes.into_iter().enumerate() {
        let appendonly = if at == 0 { "no" } else { "yes" };
        let more = ["--appendonly", appendonly, "--auto-aof-rewrite-percentage", "0"];
        let mut times = Vec::new();
        for _ in 0..plan.rounds {
            times.push(server.restart(&more)?.as_secs_f64());
            let held = server.keys()?;
            ensure!(held == plan.keys, "{held} of {} keys came back", plan.keys);
        }
        loaded[at] = Loaded { time: median(&times), size: size as f64 };
    }
    Ok(loaded)
}

fn size_of_all(dir: &Path) -> Result<u64> {
    let mut size = 0;
    for entry in std::fs::read_dir(dir)? {
        size += entry?.metadata()?.len();
    }
    Ok(size)
}
