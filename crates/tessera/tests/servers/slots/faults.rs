//! A source, a target or a replica is killed or halted while a slot moves, as a whole or key by
//! key. Afterward one shard owns the slot, and only its nodes have the keys.
//!
//! `TESSERA_CRASH_ROUNDS=50` is the night form.

use tessera_admin::view::Shard;

use crate::common::chance::{Chance, rounds};
use crate::common::cluster::{UpCluster, tag_in};
use crate::common::eventually;
use crate::common::load::{Write, Writer, acknowledged, assert_holds};
use crate::slots::migrations::{await_keys, field};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tessera_testkit::{Reply, Wire};

/// `cluster-node-timeout`, in milliseconds.
const NODE_TIMEOUT: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Whole,
    KeyByKey,
}

fn wire(port: u16) -> Result<Wire, String> {
    Wire::connect(port).map_err(|error| error.to_string())
}

/// Asks a node that may fail.
fn ask(wire: &mut Wire, line: &str) -> Result<Reply, String> {
    match wire.try_ask(&line.split(' ').collect::<Vec<_>>()) {
        Ok(Reply::Error(text)) => Err(text),
        reply => reply.map_err(|error| error.to_string()),
    }
}

/// The move of one slot.
struct Move {
    slot: u16,
    tag: String,
    /// Keys that MIGRATE was given, and that the target's replica has not acknowledged. Replication
    /// is asynchronous, so they may die with the target.
    unconfirmed: Vec<String>,
}

impl Move {
    /// Writes enough for the move to take a while.
    fn fill(&self, port: u16) -> Vec<Write> {
        let mut wire = wire(port).expect("it runs");
        let write = |number| {
            let key = format!("{{{}}}:filler:{number}", self.tag);
            let value = format!("{number:01000}");
            eventually("a key is written", || ask(&mut wire, &format!("SET {key} {value}")));
            Write { key, value, at: Instant::now(), port, replicas: 1 }
        };
        let writes = (0..1000).map(write).collect();
        assert_eq!(wire.say("WAIT 1 0").integer(), 1);
        writes
    }

    /// Moves the slot, or the rest of it. It gives up at the first error, as `redis-cli` does.
    fn run(&mut self, way: Way, from: u16, to: u16) -> Result<(), String> {
        let (slot, source, target) = (self.slot, &mut wire(from)?, &mut wire(to)?);
        let old = ask(source, "CLUSTER MYID")?.text();
        let new = ask(target, "CLUSTER MYID")?.text();
        if way == Way::Whole {
            let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {new}");
            return ask(source, &line).map(drop);
        }
        ask(target, &format!("CLUSTER SETSLOT {slot} IMPORTING {old}"))?;
        ask(source, &format!("CLUSTER SETSLOT {slot} MIGRATING {new}"))?;
        loop {
            let keys = ask(source, &format!("CLUSTER GETKEYSINSLOT {slot} 100"))?;
            let keys: Vec<String> = keys.array().iter().map(Reply::text).collect();
            if keys.is_empty() {
                break;
            }
            // The empty word between two spaces stands for the single key.
            let line = format!("MIGRATE 127.0.0.1 {to}  0 5000 REPLACE KEYS {}", keys.join(" "));
            self.unconfirmed.extend(keys);
            ask(source, &line)?;
            ask(target, "ASKING")?;
            ask(target, &format!("SET {{{}}}:mark x", self.tag))?;
            if ask(target, "WAIT 1 100")?.integer() == 1 {
                self.unconfirmed.clear();
            }
        }
        let line = format!("CLUSTER SETSLOT {slot} NODE {new}");
        ask(target, &line).and_then(|_| ask(source, &line)).map(drop)
    }

    /// The primary that serves the slot, once all nodes agree.
    fn owner(&self, cluster: &UpCluster) -> u16 {
        let has = |&(first, last): &(u16, u16)| (first..=last).contains(&self.slot);
        let shards = cluster.await_agreement(&cluster.ports());
        shards.iter().find(|shard| shard.ranges.iter().any(has)).expect("it has an owner").primary
    }
}

/// The present shard of a node.
fn shard_of(cluster: &mut UpCluster, port: u16) -> Shard {
    eventually("the shard has its replica", || {
        let is_it = |shard: &Shard| shard.primary == port || shard.replicas.contains(&port);
        let shard = cluster.shards().into_iter().find(is_it);
        shard.filter(|shard| shard.replicas.len() == 1).ok_or_else(|| port.to_string())
    })
}

/// Takes a node away for a time that may or may not lead to a failover.
fn strike(cluster: &mut UpCluster, victim: u16, is_killed: bool, chance: &mut Chance) {
    let nodes = &mut cluster.nodes;
    if is_killed { nodes.kill(victim) } else { nodes.pause(victim) }.expect("it runs");
    std::thread::sleep(Duration::from_millis(chance.below(NODE_TIMEOUT * 5 / 2)));
    if is_killed { nodes.restart(victim) } else { nodes.unpause(victim) }.expect("it goes on");
}

/// One round. `fault` chooses one of four victims and one of two signals.
fn round(cluster: &mut UpCluster, way: Way, fault: u64, chance: &mut Chance) {
    // Given: a slot with keys and a writer.
    let (ports, shards) = (cluster.ports(), cluster.shards());
    let (source, target) = (&shards[0], &shards[1]);
    let slot = source.ranges[0].0;
    let mut moving = Move { slot, tag: tag_in(&[(slot, slot)]), unconfirmed: Vec::new() };
    let mut promised = moving.fill(source.primary);
    let writer = Writer::start(&moving.tag, &ports);
    writer.await_acknowledged(20);

    // When a node of either shard fails at some moment of the move.
    let victims = [source.primary, target.primary, source.replicas[0], target.replicas[0]];
    let (victim, is_killed) = (victims[fault as usize % 4], fault < 4);
    println!("{victim} of {victims:?} fails; killed: {is_killed}");
    std::thread::scope(|scope| {
        scope.spawn(|| println!("{:?}", moving.run(way, source.primary, target.primary)));
        let longest = 10_000 << chance.below(5);
        std::thread::sleep(Duration::from_micros(chance.below(longest)));
        strike(cluster, victim, is_killed, chance);
    });
    let unknown = if victim == target.primary { moving.unconfirmed.clone() } else { Vec::new() };
    // An election may still follow, and no node votes twice about one primary within this time.
    std::thread::sleep(Duration::from_millis(2 * NODE_TIMEOUT));
    cluster.await_ok();
    eventually("the move is over", || match way {
        Way::Whole => ports.iter().try_for_each(|&port| match field(port, "state").as_str() {
            "" | "success" | "failed" | "cancelled" => Ok(()),
            state => Err(format!("{port}: {state}")),
        }),
        Way::KeyByKey => {
            let [from, to] = [source, target].map(|old| shard_of(cluster, old.primary).primary);
            if moving.owner(cluster) == to { Ok(()) } else { moving.run(way, from, to) }
        }
    });
    writer.await_acknowledged(20);
    promised.extend(acknowledged(&writer.stop()));
    promised.retain(|write| !unknown.contains(&write.key));

    // Then both nodes of the owning shard have all that was promised, and the others nothing.
    let owner = moving.owner(cluster);
    let replica = shard_of(cluster, owner).replicas[0];
    cluster.await_same_data(owner, replica);
    for port in ports {
        match port == owner || port == replica {
            true => assert_holds(port, &promised),
            false => await_keys(port, slot, 0),
        }
    }
    assert_eq!(wire(owner).expect("it runs").say("FLUSHALL").text(), "OK");
}

fn suffer(way: Way) {
    let seed = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_micros() as u64;
    let mut chance = Chance(seed);
    let timeout = format!("cluster-node-timeout {NODE_TIMEOUT}");
    let mut cluster = UpCluster::start(&["cluster-allow-replica-migration no", &timeout]);
    for number in 0..rounds(5) {
        println!("seed {seed}, round {number}");
        // Five rounds have every victim and both signals, eight every pair of them.
        round(&mut cluster, way, (seed + 3 * number) % 8, &mut chance);
    }
}

#[test]
fn a_slot_that_moves_as_a_whole_keeps_one_owner_and_all_its_keys() {
    suffer(Way::Whole);
}

#[test]
fn a_slot_that_moves_key_by_key_keeps_one_owner_and_all_its_keys() {
    suffer(Way::KeyByKey);
}
