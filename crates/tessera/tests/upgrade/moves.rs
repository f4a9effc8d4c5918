//! Moves of the slots that the clients of `cluster verify` are using.

use std::collections::{BTreeMap, BTreeSet};

use tessera_slot::Slot;

use crate::common::eventually;
use crate::common::primaries::slots_of;
use crate::nodes::Nodes;
use tessera_testkit::Server;

/// Moves busy slots between two shards in both directions, atomically and key by key.
pub(crate) fn exchange_slots(nodes: &Nodes, first: usize, second: usize) {
    for move_slot in [move_atomically, move_by_key] {
        for (from, to) in [(first, second), (second, first)] {
            let source = &nodes.all[from].server;
            let target = &nodes.all[to].server;
            for slot in busy_slots(source) {
                println!("moving slot {slot} from {} to {}", source.port, target.port);
                let wanted = slots_of(target) + 1;
                move_slot(slot, source, target);
                nodes.await_agreement();
                assert_eq!(slots_of(target), wanted, "slot {slot} has not moved");
            }
        }
    }
}

/// For each of the two verifiers, a slot of this node in which it has a key.
fn busy_slots(node: &Server) -> BTreeSet<Slot> {
    eventually("both verifiers have keys on the node", || {
        let mut slots = BTreeMap::new();
        for key in node.say("KEYS verify:*").array() {
            let key = key.text();
            let run = key.split(':').nth(1).expect("it names its run").to_owned();
            slots.insert(run, Slot::of_key(key.as_bytes()));
        }
        if slots.len() == 2 { Ok(slots.into_values().collect()) } else { Err(format!("{slots:?}")) }
    })
}

/// Repeats a step until it is accepted. A node may refuse it while a transaction holds the keys.
#[track_caller]
fn step(node: &Server, line: &str) {
    eventually(line, || {
        let reply = node.say(line);
        if reply.is_error("") { Err(reply.text()) } else { Ok(()) }
    });
}

fn move_atomically(slot: Slot, source: &Server, target: &Server) {
    step(source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", target.id()));
    source.await_info("slot_migration_exports", "0");
    target.await_info("slot_migration_imports", "0");
}

fn move_by_key(slot: Slot, source: &Server, target: &Server) {
    step(target, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id()));
    step(source, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id()));
    while let [key] = source.say(&format!("CLUSTER GETKEYSINSLOT {slot} 1")).array() {
        step(source, &format!("MIGRATE 127.0.0.1 {} {} 0 30000", target.port, key.text()));
    }
    for node in [target, source] {
        step(node, &format!("CLUSTER SETSLOT {slot} NODE {}", target.id()));
    }
}
