//! Import tasks (CLUSTER MIGRATION), by which the target asks for whole slots.

use crate::common::cluster::tag_in;
use crate::common::{eventually, valkey_server};
use crate::slots::migrations::{CLUSTER, await_keys, begun, keys_in};
use tessera_testkit::{Cluster, Reply, Wire, field_of};

/// The field of CLUSTER INFO that operators look at.
const ACTIVE: &str = "cluster_slot_migration_active_tasks";

/// A field of a task or migration as CLUSTER MIGRATION shows it; empty if there is none.
fn task_field(port: u16, id: &str, name: &str) -> String {
    let Ok(mut wire) = Wire::connect(port) else { return String::new() };
    let reply = wire.say(&format!("CLUSTER MIGRATION STATUS ID {id}"));
    let Some(task) = reply.array().first() else { return String::new() };
    let texts: Vec<String> = task.array().iter().map(Reply::text).collect();
    let found = texts.chunks(2).find(|pair| pair[0] == name);
    found.map(|pair| pair[1].clone()).unwrap_or_default()
}

#[track_caller]
fn await_task(port: u16, id: &str, state: &str) {
    eventually("the task comes so far", || {
        let now = task_field(port, id, "state");
        if now == state {
            Ok(())
        } else {
            Err(format!("{now}: {}", task_field(port, id, "last_error")))
        }
    });
}

#[test]
fn a_node_gets_the_slots_that_it_is_told_to_get() {
    let cluster = Cluster::shards(2).args(&CLUSTER).start();
    let [source, target] = cluster.each();
    let tag = tag_in(&[(3, 3)]);
    let mut wire = source.wire();
    (0..100).for_each(|key| assert_eq!(wire.say(&format!("SET {{{tag}}}:{key} x")).text(), "OK"));
    for (line, error) in [
        ("IMPORT 0 9 9 10", "ERR Slot 9 specified multiple times"),
        ("IMPORT 9 8", "ERR start slot number 9 is greater than end slot number 8"),
        ("IMPORT 0 16384", "ERR Invalid or out of range slot"),
        ("IMPORT 0 1 2", "ERR wrong number of arguments for 'cluster|migration' command"),
        ("IMPORT 8000 8200", "ERR slots belong to different source nodes"),
        ("IMPORT 16000 16001", "ERR this node is already the owner of the slot range"),
        ("STATUS ID", "ERR wrong number of arguments for 'cluster|migration' command"),
        ("CANCEL SOME", "ERR unknown argument"),
        ("NONSENSE 1", "ERR unknown argument"),
    ] {
        assert_eq!(target.say(&format!("CLUSTER MIGRATION {line}")), Reply::Error(error.into()));
    }

    // When the source is not there, then the target goes on asking.
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    source.say("CONFIG SET requirepass secret");
    let id = target.say("CLUSTER MIGRATION IMPORT 0 4 6 9").text();
    await_task(target.port, &id, "failed");
    assert!(task_field(target.port, &id, "last_error").contains("unauthenticated"));
    let overlapping = target.say("CLUSTER MIGRATION IMPORT 9 20");
    assert!(overlapping.is_error("ERR overlapping import exists for slot range: 9-20"));

    // When it is, then both know the task by its name, and how far it is.
    assert_eq!(wire.ask(&["CONFIG", "SET", "requirepass", ""]).text(), "OK");
    await_task(source.port, &id, "handoff-prep");
    await_task(target.port, &id, "wait-stream-eof");
    assert!(task_field(target.port, &id, "retries").parse::<u64>().expect("a number") > 0);
    assert_eq!(task_field(target.port, &id, "progress"), "99");
    assert_eq!(task_field(target.port, &id, "slots"), "0-4 6-9");
    assert_eq!(field_of(&target.say("CLUSTER INFO").text(), ACTIVE), "1");

    // When somebody ends it, the slots stay.
    assert_eq!(target.say("CLUSTER MIGRATION CANCEL ID x").integer(), 0);
    assert_eq!(target.say(&format!("CLUSTER MIGRATION CANCEL ID {id}")).integer(), 1);
    assert_eq!(task_field(target.port, &id, "state"), "canceled");
    assert_eq!(target.say("DBSIZE").integer(), 0);
    await_task(source.port, &id, "failed");
    await_keys(target.port, 3, 0);
    assert_eq!(keys_in(source.port, 3), 100);

    // When it may go to its end, they move.
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    let id = target.say("CLUSTER MIGRATION IMPORT 0 9").text();
    for node in [source, target] {
        await_task(node.port, &id, "completed");
        assert_eq!(task_field(node.port, &id, "dest"), target.id());
        assert_eq!(field_of(&node.say("CLUSTER INFO").text(), ACTIVE), "0");
    }
    assert!(task_field(source.port, &id, "write_pause_ms").parse::<u64>().expect("a number") > 0);
    let figure = |name| task_field(source.port, &id, name).parse::<u64>().expect("a number");
    assert!(figure("keys_done") > 0 && figure("bytes_done") > figure("keys_done"));
    assert_eq!([figure("keys_left"), figure("bytes_left")], [0, 0]);
    assert_eq!(target.say("DBSIZE").integer(), 100);
    assert_eq!(target.say("CLUSTER MIGRATION STATUS ALL").array().len(), 2);
}

#[test]
fn an_import_can_be_repeated_as_soon_as_it_is_cancelled() {
    let (_temp, [source, target]) = begun();

    // When both commands are in one transaction, the first import's keys are still there.
    let mut wire = target.wire();
    for line in ["MULTI", "CLUSTER MIGRATION CANCEL ALL", "CLUSTER MIGRATION IMPORT 3 3"] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    let replies = wire.say("EXEC");
    let [cancelled, task] = replies.array() else { panic!("{replies:?}") };
    assert_eq!(cancelled.integer(), 1);
    assert!(!task.is_error(""), "{task:?}");
    assert_eq!(source.say(&format!("DEL {{{}}}:0", tag_in(&[(3, 3)]))).integer(), 1);

    // Then the slot moves, without the key that only the first import has brought.
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    await_task(target.port, &task.text(), "completed");
    assert_eq!(keys_in(target.port, 3), 99);
}

#[test]
fn valkey_gives_the_slots_that_a_node_is_told_to_get() {
    let valkey = valkey_server();
    let (_temp, [theirs, ours]) =
        Cluster::shards(2).peer(0, &*valkey).args(&CLUSTER).start().into_parts();
    let tag = tag_in(&[(3, 3)]);
    assert_eq!(theirs.say(&format!("SET {{{tag}}} x")).text(), "OK");
    let task = ours.say("CLUSTER MIGRATION IMPORT 0 9").text();
    await_task(ours.port, &task, "completed");
    // It serves the slots as soon as its claim is on disk.
    eventually("the slots are served", || match ours.say(&format!("GET {{{tag}}}")) {
        Reply::Bulk(value) if value == b"x" => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    assert_eq!(ours.say("CLUSTER MIGRATION STATUS ALL").array().len(), 1);
}
