//! The files of three primaries that were killed while a slot moved from the first to the second.

use std::process::{Command, Stdio};

use crate::common::primaries::await_orphan_check;
use crate::common::{TESSERA, eventually};
use crate::fixture::Fixture;
use tessera_testkit::{Reply, Server, Wire, await_well};

/// The commit that wrote the files.
const WRITER: &str = "5547d138";

/// Reads a key as a cluster client does, starting at this port.
pub(crate) fn get(mut port: u16, key: &str) -> Result<Reply, String> {
    let mut is_asking = false;
    for _ in 0..3 {
        let mut wire = Wire::connect(port).unwrap();
        if is_asking {
            wire.say("ASKING");
        }
        let reply = wire.ask(&["GET", key]);
        let Reply::Error(text) = reply else { return Ok(reply) };
        is_asking = text.starts_with("ASK ");
        port = text.rsplit(':').next().and_then(|port| port.parse().ok()).ok_or(text)?;
    }
    Err("too many redirections".to_owned())
}

/// Waits until every node leads a client to every key.
fn await_keys(nodes: &[Server], count: i64) {
    for node in nodes {
        for number in 0..count {
            let key = format!("{{b}}{number}");
            eventually("the key has its value", || match get(node.port, &key)? {
                Reply::Bulk(value) if value == number.to_string().as_bytes() => Ok(()),
                other => Err(format!("{key} through {}: {other:?}", node.port)),
            });
        }
    }
}

fn assert_keeps_keys(name: &str, count: i64) {
    let fixture = Fixture::open(WRITER, 3, name);
    let args = "server --cluster-enabled yes --cluster-node-timeout 3000 --appendonly yes \
                --appendfsync always";
    let nodes = [0, 1, 2].map(|index| fixture.start_node(fixture.port + index, args));
    await_well(&nodes.each_ref());
    nodes[..2].iter().for_each(await_orphan_check);
    await_keys(&nodes, count);

    // A move key by key stays open until an operator finishes it.
    if name.starts_with("keys-") {
        let mut fix = Command::new(TESSERA);
        fix.args(["cluster", "fix", &format!("127.0.0.1:{}", fixture.port), "--cluster-yes"]);
        let output = fix.stdin(Stdio::null()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    eventually("one node has all keys", || {
        let sizes = nodes.each_ref().map(|node| node.say("DBSIZE").integer());
        let is_settled = sizes == [count, 0, 0] || sizes == [0, count, 0];
        if is_settled { Ok(()) } else { Err(format!("{sizes:?}")) }
    });
    await_keys(&nodes, count);
}

#[test]
fn interrupted_moves_keep_their_keys() {
    let cases =
        [("whole-granted", 4), ("whole-served", 5), ("keys-half-moved", 4), ("keys-assigned", 5)];
    std::thread::scope(|scope| {
        for (name, count) in cases {
            let thread = std::thread::Builder::new().name(name.to_owned());
            thread.spawn_scoped(scope, move || assert_keeps_keys(name, count)).unwrap();
        }
    });
}
