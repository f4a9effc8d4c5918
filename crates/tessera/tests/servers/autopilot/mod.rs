//! Autopilot and its tools, on real processes.

mod balance;
mod hosts;
mod minimum;
mod resize;
pub(crate) mod restart;
mod roles;
mod up;

use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::common::http::{get, metric};
use crate::common::load::{Writer, assert_holds};
use crate::common::{TESSERA, TEST_TIMEOUT, eventually, free_ports};
use crate::voters::{await_text, cluster_info, is_primary, run, run_well};
use tessera_testkit::{Server, patiently};

const NODES_MAX: u16 = 7;

/// One shard of three nodes. A failed voter is replaced only after the node timeout.
const REPLACEABLE: &str = "--cluster-shards 1 --cluster-replicas 2 --cluster-node-timeout 4000";

/// Nodes with the same lines, each on a host of its own. The first two are the seeds.
struct Fleet {
    nodes: Vec<Server>,
    first: u16,
    lines: String,
    temp: TempDir,
}

impl Fleet {
    fn start(count: usize, more: &str) -> Fleet {
        let first = free_ports(2 * NODES_MAX);
        let lines = format!(
            "--cluster-enabled yes --cluster-autopilot yes --cluster-bus-secret 0123456789abcdef \
             --cluster-seeds 127.0.0.1:{first} 127.0.0.1:{} --bind 127.0.0.1 --io-threads 1 \
             --target-sync-replicas 0 {more}",
            first + 1
        );
        let temp = tempfile::tempdir().unwrap();
        let mut fleet = Fleet { nodes: Vec::new(), first, lines, temp };
        (0..count).for_each(|_| fleet.add(""));
        fleet
    }

    fn add(&mut self, more: &str) {
        let port = self.first + self.nodes.len() as u16;
        let dir = self.temp.path().join(port.to_string());
        std::fs::create_dir_all(&dir).unwrap();
        let own = format!("--port {port} --metrics-port {}", port + NODES_MAX);
        let line = format!("server {} {own} --cluster-host-id h{port} {more}", self.lines);
        let args = line.split_whitespace().map(str::to_owned).collect();
        self.nodes.push(Server::run(Path::new(TESSERA), args, port, dir));
    }

    /// The words of a subcommand for the first node.
    fn line(&self, subcommand: &str, more: &str) -> String {
        format!("{subcommand} {} {more}", self.nodes[0].address()).trim_end().to_owned()
    }

    /// Waits until all nodes are ready, and autopilot is idle with so many shards.
    #[track_caller]
    fn await_idle(&self, shards: usize) {
        for node in &self.nodes {
            let begun = std::time::Instant::now();
            patiently("autopilot is idle", || {
                let is_idle = cluster_info(node, "cluster_size") == shards.to_string()
                    && cluster_info(node, "cluster_known_nodes") == self.nodes.len().to_string()
                    && cluster_info(node, "cluster_autopilot") == "idle";
                match http(node, "/readyz") {
                    (200, _) if is_idle => Ok(()),
                    // The tool only explains a failure, and it costs far more than the check.
                    (_, why) if begun.elapsed() < TEST_TIMEOUT / 2 => Err(why),
                    (_, why) => Err(why + &run(&self.line("status", "")).1),
                }
            });
        }
    }

    /// The index of the primary of a key.
    fn owner(&self, key: &str) -> usize {
        let serves = |node: &Server| !node.say(&format!("EXISTS {key}")).is_error("");
        eventually("the key is served", || self.nodes.iter().position(serves).ok_or(String::new()))
    }
}

fn http(node: &Server, path: &str) -> (u16, String) {
    get(node.port + NODES_MAX, path).unwrap()
}

#[test]
fn the_tools_and_metrics_explain_it_before_and_after_forming() {
    let mut fleet = Fleet::start(1, "--cluster-shards 1 --cluster-replicas 1");
    let text = await_text(&fleet.line("status", ""), &(fleet.first + 1).to_string());
    assert!(text.contains("[ERR] Autopilot is forming") && !text.contains("fix"), "{text}");
    let (code, why) = http(&fleet.nodes[0], "/readyz");
    assert!(code == 503 && why.contains("autopilot"), "{why}");

    fleet.add("");
    fleet.add("");
    fleet.await_idle(1);
    let text = await_text(&fleet.line("status", ""), "1 shard(s) with 1 replica(s) each; 1 spare");
    assert!(text.contains("  spare  "), "{text}");
    let json: Value = serde_json::from_str(&run_well(&fleet.line("status", "--json"))).unwrap();
    assert_eq!(json["autopilot"]["cluster_id"], cluster_info(&fleet.nodes[1], "cluster_id"));
    run_well(&fleet.line("doctor", ""));
    assert!(fleet.nodes.iter().any(|node| node.wire().info("cluster", "autopilot_steps") != "0"));

    run_well(&fleet.line("config", "set cluster-shards 3"));
    await_text(&fleet.line("doctor", ""), "[WARNING] Autopilot is waiting");
    fleet.nodes[0].await_info("autopilot_state", "waiting");
    let (_, metrics) = http(&fleet.nodes[0], "/metrics");
    for (name, value) in [("waiting", 1.0), ("working", 0.0), ("wanted_shards", 3.0)] {
        assert_eq!(metric(&metrics, &format!("redis_autopilot_{name}")), Some(value), "{name}");
    }
    fleet.nodes[2].run_all(&["CONFIG SET cluster-autopilot no"]);
    await_text(&fleet.line("doctor", ""), "[WARNING] Autopilot is paused");
}

#[test]
fn a_drain_waits_for_a_spare_and_can_be_cancelled_and_repeated() {
    let mut fleet = Fleet::start(3, REPLACEABLE);
    fleet.await_idle(1);
    let primary = fleet.owner("k");
    fleet.nodes[primary].run_all(&["SET k v"]);
    let id = fleet.nodes[primary].say("CLUSTER MYID").text();
    let drain = fleet.line("drain", &fleet.nodes[primary].address());
    assert!(run(&fleet.line("drain", "xyz")).1.contains("No member"));
    assert!(run(&fleet.line("drain", "127.0.0.1")).1.contains("All members are on"));

    let text = await_text(&format!("{drain} --cluster-timeout 2000"), "stays in force");
    assert!(text.contains("[ERR] Gave up waiting: autopilot is"), "{text}");
    run_well(&fleet.line("drain", &format!("{} --cancel", &id[..12])));
    fleet.await_idle(1);

    fleet.add("");
    run_well(&drain);
    run_well(&drain);
    assert_eq!(fleet.nodes.remove(primary).say("DBSIZE").integer(), 0);
    fleet.await_idle(1);
    assert_eq!(fleet.nodes[fleet.owner("k")].say("GET k").text(), "v");
}

#[test]
fn sigterm_hands_the_role_over_and_all_nodes_can_stop_at_once() {
    let mut fleet = Fleet::start(3, "--cluster-shards 1 --cluster-replicas 2 --appendonly yes");
    fleet.await_idle(1);
    let writer = Writer::start("k", &[0, 1, 2].map(|at| fleet.first + at));
    writer.await_acknowledged(10);

    let old = fleet.owner("k");
    fleet.nodes[old].signal(Signal::TERM);
    assert!(fleet.nodes[old].await_end().success());
    let log = fleet.nodes[old].log_text();
    assert!(log.contains("auto failover") && !log.contains("No replica has taken over"), "{log}");
    fleet.nodes[old].restart();
    fleet.await_idle(1);

    fleet.nodes.iter().for_each(|node| node.signal(Signal::TERM));
    fleet.nodes.iter_mut().for_each(|node| assert!(node.await_end().success()));
    let writes = writer.stop();
    fleet.nodes.iter_mut().for_each(Server::restart);
    fleet.await_idle(1);
    assert_holds(fleet.nodes[fleet.owner("k")].port, &writes);
}

#[test]
fn a_roll_waits_for_nodes_that_return_with_empty_disks() {
    let mut fleet = Fleet::start(3, &format!("{REPLACEABLE} --target-sync-replicas -1"));
    fleet.await_idle(1);
    fleet.nodes[fleet.owner("k")].run_all(&["SET k v"]);
    let (is_well, text) =
        restart::roll(fleet.temp.path(), &fleet.nodes[0].address(), |address, _| {
            let node = restart::stop(&mut fleet.nodes, address);
            std::fs::remove_dir_all(&node.dir).unwrap();
            std::fs::create_dir(&node.dir).unwrap();
            node.restart();
            true
        });
    assert!(is_well, "{text}");
    for node in &fleet.nodes {
        assert_eq!(node.say("DBSIZE").integer(), 1);
        assert!(is_primary(node) || node.wire().info("replication", "sync_state") == "in-sync");
    }
}

#[test]
fn a_node_with_foreign_keys_stays_out() {
    let mut fleet = Fleet::start(2, "--cluster-shards 1 --cluster-replicas 1");
    fleet.await_idle(1);
    fleet.add("--cluster-enabled no --cluster-autopilot no");
    let stranger = &mut fleet.nodes[2];
    stranger.run_all(&["SET mine 1", "SAVE"]);
    stranger.kill();
    stranger.restart_with(&["--cluster-enabled", "yes", "--cluster-autopilot", "yes"]);

    let meet = format!("CLUSTER MEET 127.0.0.1 {}", stranger.port);
    await_text(&format!("status {}", stranger.address()), "Not joining");
    fleet.nodes[0].run_all(&[&meet]);
    // A node that starts later has joined by now.
    fleet.add("");
    let stranger = fleet.nodes.remove(2);
    fleet.await_idle(1);
    let text = await_text(&format!("status {}", stranger.address()), "Not joining");
    assert!(!text.contains("cluster fix"), "{text}");
    assert_eq!(cluster_info(&stranger, "cluster_known_nodes"), "1");
    assert_eq!(stranger.say("DBSIZE").integer(), 1);
}

#[test]
fn a_new_shard_has_the_functions_and_a_shrink_waits_for_memory() {
    let mut fleet = Fleet::start(3, "--cluster-shards 1 --cluster-replicas 0 --appendonly no");
    fleet.await_idle(1);
    let library = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    assert_eq!(
        fleet.nodes[fleet.owner("a")].wire().ask(&["FUNCTION", "LOAD", library]).text(),
        "lib"
    );
    run_well(&fleet.line("config", "set cluster-shards 2"));
    fleet.await_idle(2);
    assert_ne!(fleet.owner("a"), fleet.owner("b"));
    let mut used = 0;
    for key in ["a", "b"] {
        let node = &fleet.nodes[fleet.owner(key)];
        node.run_all(&[&format!("FCALL one 1 {key}"), &format!("SETRANGE {key} 20000000 x")]);
        used =
            used.max(node.wire().info("memory", "mem_counted_for_evict").parse::<u64>().unwrap());
    }

    run_well(
        &fleet.line("config", &format!("set maxmemory {} cluster-shards 1", used + 8_000_000)),
    );
    let text = await_text(&fleet.line("doctor", ""), "Waiting for memory");
    assert_ne!(fleet.owner("a"), fleet.owner("b"), "{text}");

    run_well(&fleet.line("config", "unset maxmemory"));
    fleet.await_idle(1);
    let last = fleet.owner("a");
    assert_eq!(fleet.nodes[last].say("DBSIZE").integer(), 2);
    eventually("the imported key is in a snapshot", || {
        let saves = fleet.nodes[last].wire().info("persistence", "rdb_changes_since_last_save");
        if saves == "0" { Ok(()) } else { Err(saves) }
    });
    // A primary without a replica has no failover to wait for.
    fleet.nodes[last].signal(Signal::TERM);
    assert!(fleet.nodes[last].await_end().success());
}

#[test]
fn nearly_empty_sketches_do_not_block_a_shrink_and_stay_small() {
    let mut fleet = Fleet::start(2, "--cluster-shards 2 --cluster-replicas 0 --maxmemory 64mb");
    fleet.await_idle(2);
    let kinds = [
        ("CMS.INITBYDIM # 500000 5", "CMS.INCRBY # a 1", "CMS.QUERY # a"),
        ("CF.RESERVE # 8000000", "CF.ADD # a", "CF.MEXISTS # a"),
        ("TOPK.RESERVE # 5 250000 5 0.9", "TOPK.ADD # a", "TOPK.QUERY # a"),
    ];
    // Each shard has twenty sketches of each kind, which reserve 8 to 10 MB each.
    let keys =
        |kind: usize| ["a", "b"].map(|tag| (0..20).map(move |n| format!("{{{tag}}}{kind}:{n}")));
    assert_ne!(fleet.owner("a"), fleet.owner("b"));
    for (kind, (create, add, _)) in kinds.iter().enumerate() {
        for key in keys(kind).into_iter().flatten() {
            let lines = [create, add].map(|line| line.replace('#', &key));
            fleet.nodes[fleet.owner(&key)].run_all(&[&lines[0], &lines[1]]);
        }
    }
    let data = |fleet: &Fleet| -> u64 {
        let of = |node: &Server| node.wire().info("memory", "mem_counted_for_evict");
        fleet.nodes.iter().map(|node| of(node).parse::<u64>().unwrap()).sum()
    };
    let before = data(&fleet);
    assert!(before < 16 << 20, "{before}");

    run_well(&fleet.line("config", "set cluster-shards 1"));
    fleet.await_idle(1);
    let last = fleet.owner("a");
    fleet.nodes.swap_remove(1 - last);
    let after = data(&fleet);
    assert!((before * 3 / 4..before * 5 / 4).contains(&after), "{before} bytes became {after}");
    for (kind, (_, _, query)) in kinds.iter().enumerate() {
        for key in keys(kind).into_iter().flatten() {
            assert_eq!(fleet.nodes[0].say(&query.replace('#', &key)).array()[0].integer(), 1);
        }
    }
}

#[test]
fn shared_settings_outlive_autopilot() {
    let mut fleet = Fleet::start(2, "--cluster-shards 1 --cluster-replicas 1");
    fleet.await_idle(1);
    run_well(&fleet.line("config", "set hz 17"));
    let node = &mut fleet.nodes[1];
    node.kill();
    node.restart_with(&["--cluster-autopilot", "no"]);
    assert_eq!(node.wire().info("server", "configured_hz"), "17");
    assert_eq!(cluster_info(node, "cluster_voter_rule"), "named");
    assert!(
        node.wire()
            .ask(&["CONFIG", "SET", "cluster-autopilot", "yes", "cluster-bus-secret", ""])
            .is_error("ERR")
    );
}
