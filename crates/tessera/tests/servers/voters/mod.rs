//! Named voters and their tools. `verify/hosts.rs` has hosts that fail under load.

mod arbiter;
mod members;
mod recover;

use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::common::{TESSERA, eventually};
use tessera_testkit::{Server, field_of, patiently};

const CLUSTER: &str =
    "--cluster-enabled yes --cluster-node-timeout 1000 --repl-diskless-sync-delay 0";
const DURABLE: &str = "--target-sync-replicas -1 --appendonly yes";

/// A key in each third of the slots.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// Runs `tessera cluster`. Returns whether it has succeeded, and all its output.
pub(crate) fn run(line: &str) -> (bool, String) {
    let mut command = Command::new(TESSERA);
    command.arg("cluster").args(line.split(' ')).stdin(Stdio::null());
    let output = command.output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), text)
}

#[track_caller]
pub(crate) fn run_well(line: &str) -> String {
    let (is_well, text) = run(line);
    assert!(is_well && !text.contains("have not settled"), "{line}:\n{text}");
    text
}

/// Repeats a subcommand until its output has this part.
#[track_caller]
pub(crate) fn await_text(line: &str, part: &str) -> String {
    patiently(part, || {
        let (_, text) = run(line);
        if text.contains(part) { Ok(text) } else { Err(text) }
    })
}

/// Starts a node with this `cluster-host-id` and more directives.
pub(crate) fn start(temp: &TempDir, host: &str, more: &str) -> Server {
    let line = format!("{CLUSTER} --io-threads 1 --cluster-host-id {host} {more}");
    Server::tessera(temp.path(), &line.split_whitespace().collect::<Vec<_>>())
}

/// Creates a cluster with `create` or `apply create`, and waits until its replicas have the data.
#[track_caller]
pub(crate) fn create(subcommand: &str, nodes: &[Server], replicas: usize) -> String {
    let places = nodes.iter().map(Server::address).collect::<Vec<_>>().join(" ");
    let text =
        run_well(&format!("{subcommand} {places} --cluster-replicas {replicas} --cluster-yes"));
    await_replicas(nodes);
    text
}

/// Waits until each replica has the data, and is in sync if its writes are durable.
#[track_caller]
fn await_replicas(nodes: &[Server]) {
    for node in nodes.iter().filter(|node| !is_primary(node)) {
        node.await_info("master_link_status", "up");
        if node
            .say("CONFIG GET target-sync-replicas")
            .array()
            .get(1)
            .is_some_and(|it| it.text() != "0")
        {
            node.await_info("sync_state", "in-sync");
        }
    }
}

pub(crate) fn is_primary(node: &Server) -> bool {
    node.wire().info("replication", "role") == "master"
}

pub(crate) fn cluster_info(node: &Server, field: &str) -> String {
    field_of(&node.say("CLUSTER INFO").text(), field)
}

#[track_caller]
fn await_rule(nodes: &[Server], rule: &str) {
    for node in nodes {
        eventually(rule, || {
            let info = node.say("CLUSTER INFO").text();
            let is_settled = field_of(&info, "cluster_voters_settled") == "1";
            if is_settled && field_of(&info, "cluster_voter_rule") == rule {
                Ok(())
            } else {
                Err(info)
            }
        });
    }
}

/// Appends a letter to each of [`KEYS`] once one of these nodes accepts that, and returns the
/// values. The letter has a fixed position, so a retry does no harm.
#[track_caller]
fn write_all(nodes: &[Server], letter: char) -> [String; 3] {
    let position = letter as usize - 'a' as usize;
    let served = |line: String| {
        eventually(&line, || {
            let replies: Vec<_> = nodes.iter().map(|node| node.say(&line)).collect();
            let served = replies.iter().find(|reply| !reply.is_error(""));
            served.cloned().ok_or_else(|| format!("{replies:?}"))
        })
    };
    KEYS.map(|key| {
        served(format!("SETRANGE {key} {position} {letter}"));
        served(format!("GET {key}")).text()
    })
}

/// Creates a cluster with fewer than three shards, and kills its first primary.
fn assert_fails_over(subcommand: &str, hosts: &[&str], replicas: usize) {
    let temp = tempfile::tempdir().unwrap();
    let mut nodes: Vec<Server> = hosts.iter().map(|host| start(&temp, host, DURABLE)).collect();
    let text = create(subcommand, &nodes, replicas);
    assert!(!text.contains("WARNING") && !text.contains("Requested to create"), "{text}");
    for node in &nodes {
        assert_eq!(cluster_info(node, "cluster_voter_rule"), "named");
    }
    write_all(&nodes, 'a');
    assert!(is_primary(&nodes[0]));
    nodes[0].kill();
    assert_eq!(write_all(&nodes[1..], 'b'), ["ab"; 3]);
}

#[test]
fn one_shard_with_two_replicas_fails_over() {
    assert_fails_over("create", &["a", "b", "c"], 2);
}

#[test]
fn two_shards_with_one_replica_each_fail_over() {
    assert_fails_over("apply create", &["a", "b", "c", "d"], 1);
}

#[test]
fn an_asynchronous_cluster_is_placed_by_zone_and_survives_the_loss_of_one() {
    let temp = tempfile::tempdir().unwrap();
    let mut nodes = Vec::from(["x1", "y1", "z1", "x2", "y2", "z2"].map(|host| {
        start(&temp, host, &format!("--cluster-voters named --availability-zone {}", &host[..1]))
    }));
    create("apply create", &nodes, 1);
    let text = run_well(&format!("doctor {}", nodes[1].address()));
    assert_eq!(text.matches("survives").count(), 3 + 6, "{text}");

    nodes.retain(|node| !cluster_info(node, "cluster_my_host").starts_with('x'));
    write_all(&nodes, 'a');
    let text = await_text(&format!("doctor {}", nodes[0].address()), "fails: no majority");
    assert!(!text.contains("There is no majority"), "{text}");
}
