//! `--cluster` beside redis-cli: the same cluster, the same texts to the byte.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::cluster::UpCluster;
use crate::common::{TESSERA, eventually, installed, own_client, valkey_server};

/// Commands that change nothing; `@` is a node's address.
const LINES: &[&str] = &[
    "check @",
    "check @ --cluster-search-multiple-owners",
    "info @",
    "call @ ping",
    "call @ config get port",
    "call @ --cluster-only-replicas",
    "call @ dbsize --cluster-only-replicas",
    "rebalance @",
    "rebalance @ --cluster-threshold 0.001 --cluster-simulate",
    "rebalance @ --cluster-simulate --cluster-weight 0=1",
    "rebalance @ --cluster-simulate --cluster-weight x=1",
    "reshard @ --cluster-from all --cluster-to nobody --cluster-slots 3 --cluster-yes",
    "reshard @ --cluster-slots 3 --cluster-to nobody",
    "del-node @ nobody",
    "set-timeout @ 5",
    "create @ @",
    "import @",
    "import @ --cluster-from nowhere",
    "check",
    "check nowhere",
    "check 127.0.0.1:1",
    "check 127.0.0.1 1",
    "nonsense @",
];

/// Output, errors and exit code.
fn run(client: &Path, line: &str, address: &str) -> String {
    let line = line.replace('@', address);
    let mut command = Command::new(client);
    command.arg("--cluster").args(line.split(' ')).env("TERM", "dumb").stdin(Stdio::null());
    let output = command.output().expect("it runs");
    let [out, errors] =
        [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    format!("{out}\nerrors: {errors}\nexit {:?}", output.status.code())
}

#[test]
fn texts_about_clusters_are_those_of_other_clients() {
    let valkey = (valkey_server().with_file_name("valkey-cli"), "valkey-cli");
    let redis = (installed("redis-cli"), "redis-cli");
    let mut cluster = UpCluster::start(&[]);
    let ports = cluster.ports();
    let address = format!("127.0.0.1:{}", ports[0]);
    eventually("all nodes know all replicas", || {
        let text = run(&own_client("redis-cli"), "check @", &address);
        let count = text.matches("1 additional replica(s)").count();
        if count == 3 && text.ends_with("exit Some(0)") { Ok(()) } else { Err(text) }
    });
    for (client, name) in [redis, valkey] {
        for line in LINES {
            let (expected, found) =
                (run(&client, line, &address), run(&own_client(name), line, &address));
            assert_eq!(found, expected, "{name} --cluster {line}");
        }
    }
    assert_eq!(cluster.shards().len(), 3, "nothing has changed");
}

#[test]
fn a_halted_node_is_named_by_the_doctor() {
    let mut cluster = UpCluster::start(&["maxmemory 100mb"]);
    let ports = cluster.ports();
    let place = format!("127.0.0.1:{}", ports[0]);
    let doctor = |words: &[&str]| {
        let output = Command::new(TESSERA).arg("cluster").args(words).output().expect("it runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    // Given: nothing but that all nodes are on this machine.
    eventually("all is well but for the host", || {
        let (code, text) = doctor(&["doctor", &place]);
        let warnings = text.matches("[WARNING]").count();
        let is_well =
            code == Some(0) && warnings == 1 && text.contains("All nodes are on one host");
        if is_well { Ok(()) } else { Err(text) }
    });
    let (_, text) = doctor(&["status", &place]);
    assert!(text.contains("  1      ") && text.matches("replica  ").count() >= 3, "{text}");

    // When a replica is halted, then it is named soon, and the exit code says so.
    let mut replicas = cluster.shards().into_iter().flat_map(|shard| shard.replicas);
    let halted = replicas.find(|&port| port != ports[0]).expect("the doctor asks another node");
    cluster.nodes.pause(halted).expect("it runs");
    let (code, text) = doctor(&["doctor", &place]);
    cluster.nodes.unpause(halted).expect("it is there");
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains(&format!("[ERR] No answer from 127.0.0.1:{halted}")), "{text}");
    let (_, text) = doctor(&["doctor", &place, "--json"]);
    assert!(text.starts_with("[\n") && text.contains("\"urgent\": false"), "{text}");
}
