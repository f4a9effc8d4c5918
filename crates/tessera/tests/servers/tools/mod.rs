//! The tools in an operator's hands: host names, the options file, and dangerous values.

mod memory;
mod names;
mod options_file;
mod values;

use tempfile::TempDir;

use crate::voters::{await_text, create, run, start};
use tessera_testkit::Server;

const DURABLE: &str = "--target-sync-replicas -1 --appendonly yes";
const SHARED: &str = "--cluster-shared-settings yes --cluster-bus-secret 0123456789abcdef";

/// One shard with three copies and shared settings. Its hosts are `a.invalid` to `c.invalid`.
fn shard(temp: &TempDir, more: impl Fn() -> String) -> [Server; 3] {
    let nodes = ["a", "b", "c"].map(|host| {
        let own =
            format!("--cluster-announce-hostname {host}.invalid --cluster-node-timeout 15000");
        start(temp, host, &format!("{SHARED} {DURABLE} {own} {}", more()))
    });
    create("create", &nodes, 2);
    await_text(&format!("config {} set slowlog-max-len 64", nodes[0].address()), "[OK]");
    nodes
}

/// Whether the doctor's report has this part.
fn doctor_says(entry: &str, part: &str) -> bool {
    run(&format!("doctor {entry}")).1.contains(part)
}
