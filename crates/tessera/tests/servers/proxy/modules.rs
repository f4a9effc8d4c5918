//! JSON and Bloom filters in a cluster: the proxy port, moves, a failover, backup and restore.

use super::{Shards, run};
use crate::common::modules::{KEYS, change, digests, fill};
use crate::common::primaries::id;
use std::process::Command;
use tessera_slot::Slot;

const DEBUG: &str = "--enable-debug-command yes";

#[test]
fn values_cross_shards_and_move_with_their_slots() {
    let shards = Shards::start(DEBUG);
    let mut client = shards.client(2);
    fill(&mut client, "{b}");
    let before = digests(&mut shards.nodes[0].wire(), "{b}");
    for key in KEYS {
        assert_eq!(run(&mut client, &format!("RENAME {{b}}{key} {{c}}{key}")), "OK");
    }
    assert_eq!(digests(&mut shards.nodes[1].wire(), "{c}"), before);
    assert_eq!(run(&mut client, "MULTI; BF.ADD a 1; BF.ADD b 1; BF.CARD a; EXEC"), "[1 1 1]");
    assert_eq!(run(&mut client, "JSON.MSET {a}j $ 1 {b}j $ 2; JSON.MGET {b}j {a}j $"), "[[2] [1]]");
    // The shard of the first key changes nothing if the second cannot be set.
    assert!(run(&mut client, "JSON.MSET {a}j $ 3 b $ 4").contains("type"));
    assert_eq!(run(&mut client, "JSON.GET {a}j"), "1");

    let slot = Slot::of_key(b"c");
    shards.migrate(slot.number(), slot.number(), 1, 0);
    assert_eq!(digests(&mut shards.nodes[0].wire(), "{c}"), before);

    let (source, target) = (&shards.nodes[0], &shards.nodes[1]);
    target.run_all(&[&format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(source))]);
    let keys = KEYS.map(|key| format!("{{c}}{key}"));
    let mut wire = source.wire();
    wire.say(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(target)));
    let port = target.port.to_string();
    let words = ["MIGRATE", "127.0.0.1", &port, "", "0", "30000", "KEYS"];
    let words: Vec<&str> = words.into_iter().chain(keys.iter().map(String::as_str)).collect();
    assert_eq!(wire.ask(&words).text(), "OK");
    assert_eq!(digests(&mut target.wire(), "{c}"), before);
}

#[test]
fn values_survive_a_failover_a_backup_and_a_restore() {
    let mut shards = Shards::start(&format!("{DEBUG} --target-sync-replicas -1"));
    shards.add();
    shards.replicate(0);
    shards.nodes[0].await_info("sync_replicas", "1");
    let mut client = shards.client(2);
    fill(&mut client, "{b}");
    change(&mut client, "{b}", 1);
    let before = digests(&mut shards.nodes[0].wire(), "{b}");
    shards.nodes[0].kill();
    shards.nodes[3].await_info("role", "master");
    assert_eq!(digests(&mut shards.nodes[3].wire(), "{b}"), before);

    let other = Shards::start(DEBUG);
    for (verb, node) in [("backup", &shards.nodes[3]), ("restore", &other.nodes[0])] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tessera"));
        command.args(["cluster", verb, &format!("127.0.0.1:{}", node.port)]);
        let output = command.arg(shards.temp.path().join("backup")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(digests(&mut other.nodes[0].wire(), "{b}"), before);
}
