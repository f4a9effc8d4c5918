//! Every type of `common/modules.rs` in a cluster: the proxy port, moves, a failover after durable
//! writes, backup and restore.

use super::{Shards, assert_has, await_reply, run};
use crate::common::modules::{change, changes, digests, fill, keys};
use std::process::Command;
use tessera_slot::Slot;
use tessera_testkit::command;

const DEBUG: &str = "--enable-debug-command yes";
const DURABLE: &str = "--target-sync-replicas -1 --sync-replica-timeout 60000";

#[test]
fn values_cross_shards_and_move_with_their_slots() {
    let shards = Shards::start(DEBUG);
    let mut client = shards.client(2);
    fill(&mut client, "{b}");
    let original = digests(&mut shards.nodes[0].wire(), "{b}");
    let mut rename = |from: &str, to: &str| {
        for key in keys("") {
            assert_eq!(run(&mut client, &format!("RENAME {from}{key} {to}{key}")), "OK");
        }
    };
    // The name of a time series is part of its value.
    rename("{b}", "{c}");
    rename("{c}", "{b}");
    assert_eq!(digests(&mut shards.nodes[0].wire(), "{b}"), original);
    rename("{b}", "{c}");
    let before = digests(&mut shards.nodes[1].wire(), "{c}");
    assert_eq!(run(&mut client, "MULTI; BF.ADD a 1; BF.ADD b 1; BF.CARD a; EXEC"), "[1 1 1]");
    assert_eq!(run(&mut client, "JSON.MSET {a}j $ 1 {b}j $ 2; JSON.MGET {b}j {a}j $"), "[[2] [1]]");
    // The shard of the first key changes nothing if the second cannot be set.
    assert!(run(&mut client, "JSON.MSET {a}j $ 3 b $ 4").contains("type"));
    assert_eq!(run(&mut client, "JSON.GET {a}j"), "1");

    let slot = Slot::of_key(b"c");
    shards.migrate(slot.number(), slot.number(), 1, 0);
    assert_eq!(digests(&mut shards.nodes[0].wire(), "{c}"), before);

    let (source, target) = (&shards.nodes[0], &shards.nodes[1]);
    target.run_all(&[&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id())]);
    let keys = keys("{c}");
    let mut wire = source.wire();
    wire.say(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id()));
    let port = target.port.to_string();
    let words = ["MIGRATE", "127.0.0.1", &port, "", "0", "30000", "KEYS"];
    let words: Vec<&str> = words.into_iter().chain(keys.iter().map(String::as_str)).collect();
    assert_eq!(wire.ask(&words).text(), "OK");
    assert_eq!(digests(&mut target.wire(), "{c}"), before);
}

#[test]
fn writes_across_shards_are_rolled_back_or_committed_once() {
    let mut shards = Shards::start(DEBUG);
    shards.add();
    shards.replicate(0);
    let mut client = shards.client(2);
    fill(&mut client, "{b}");
    let before = digests(&mut shards.nodes[0].wire(), "{b}");
    let call = |line: &String| format!("redis.call('{}') ", line.replace(' ', "', '"));
    let writes: String = changes("{b}", 1).iter().map(call).collect();

    // A script whose coordinator dies leaves nothing.
    let endless = format!("{writes} while true do redis.call('APPEND', 'b', 'x') end");
    client.send(&command(&["EVAL", &endless, "2", "b", "c"])).unwrap();
    await_reply(&mut shards.nodes[0].wire(), "INFO commandstats", "cmdstat_append");
    shards.nodes[2].kill();
    shards.nodes[2].restart();
    await_reply(&mut shards.nodes[0].wire(), "EXISTS b", "0");
    assert_eq!(digests(&mut shards.nodes[0].wire(), "{b}"), before);

    // One that finds a key of another shard at its end is rolled back, and runs again.
    let script = format!("{writes} return redis.call('INCR', 'c')");
    let mut client = shards.client(0);
    await_reply(&mut client, "MGET a b c", "[nil nil nil]");
    assert_eq!(client.ask(&["EVAL", &script, "1", "b"]).integer(), 1);
    let counts = "MULTI; ARNEXT {b}array; JSON.ARRLEN {b}document $.z; CMS.QUERY {b}counts 1; EXEC";
    assert_eq!(run(&mut client, counts), "[1 [4] [2]]");
    assert_has(&run(&mut client, "TS.INFO {b}series"), "totalSamples 4 ");
    let after = digests(&mut shards.nodes[0].wire(), "{b}");
    assert!(after.iter().zip(&before).all(|(after, before)| after != before));
    assert_eq!(run(&mut shards.nodes[0].wire(), "SET b 1; WAIT 1 0"), "1");
    assert_eq!(digests(&mut shards.nodes[3].wire(), "{b}"), after);
}

#[test]
fn sketches_of_different_shards_are_merged() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    for tag in ["a", "b", "c"] {
        run(&mut client, &format!("CMS.INITBYDIM {tag} 100 3; CMS.INCRBY {tag} item 2"));
        run(&mut client, &format!("TDIGEST.CREATE {{{tag}}}t; TDIGEST.ADD {{{tag}}}t 1 2 3"));
    }
    assert_eq!(run(&mut client, "CMS.MERGE a 2 b c WEIGHTS 1 10; CMS.QUERY a item"), "[22]");
    let merge = "TDIGEST.MERGE {a}t 2 {b}t {c}t; TDIGEST.RANK {a}t 4";
    assert_eq!(run(&mut client, merge), "[9]");
    assert_has(&run(&mut shards.nodes[2].wire(), "CMS.MERGE a 1 b"), "CROSSSLOT");
}

#[test]
fn values_survive_a_failover_a_backup_and_a_restore() {
    let mut shards = Shards::start(&format!("{DEBUG} {DURABLE}"));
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
        let output = command.arg(shards.root().join("backup")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(digests(&mut other.nodes[0].wire(), "{b}"), before);
}
