//! Slots with keys that move between two shards while a fault strikes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tessera_slot::Slot;

use crate::common::eventually;
use crate::network::{Network, PORT, SHARDS};
use tessera_testkit::Reply;

/// The pause between the steps of a move. Clients meet the open slot meanwhile.
const STEP_PAUSE: Duration = Duration::from_millis(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Whole,
    KeyByKey,
}

/// The move of one slot from a primary to another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    slot: u16,
    from: u8,
    to: u8,
}

/// Moves that go to and fro between two primaries, each of another slot with keys.
pub(super) fn plan(network: &Network, one: u8, other: u8) -> Vec<Move> {
    let from = |from: u8, to: u8| {
        let keys = eventually("the node lists its keys", || network.ask(from, "KEYS verify:*"));
        let slot = |key: &Reply| Slot::of_key(key.text().as_bytes()).number();
        let mut slots: Vec<u16> = keys.array().iter().map(slot).collect();
        slots.sort_unstable();
        slots.dedup();
        slots.into_iter().map(|slot| Move { slot, from, to }).collect::<Vec<_>>()
    };
    let mut sides = [from(one, other), from(other, one)];
    // The side with more keys begins, so that no shard runs out of them over many rounds.
    sides.sort_by_key(Vec::len);
    sides[1].iter().zip(&sides[0]).flat_map(|(first, second)| [*first, *second]).collect()
}

/// Makes moves until the round is over. As an operator's tool does, it gives up at the first error.
/// Gives the move that it has left open then.
pub(super) fn make(
    network: &Network,
    way: Way,
    plan: &[Move],
    is_over: &AtomicBool,
) -> Option<Move> {
    for (done, next) in plan.iter().enumerate() {
        let outcome = match way {
            _ if is_over.load(Ordering::Relaxed) => Err("the round is over".to_owned()),
            Way::Whole => next.whole(network, is_over),
            Way::KeyByKey => match next.key_by_key(network) {
                Ok(()) => Ok(()),
                Err(why) => {
                    println!("  {done} slots have moved, and {next:?} stays open: {why}");
                    return Some(*next);
                }
            },
        };
        if let Err(why) = outcome {
            println!("  {done} slots have moved: {why}");
            return None;
        }
    }
    println!("  {} slots have moved", plan.len());
    None
}

/// Succeeds if a node takes part in no move of whole slots.
pub(super) fn is_idle(network: &Network, node: u8) -> Result<(), String> {
    let idle = [("slot_migration_imports", "0"), ("slot_migration_exports", "0")];
    network.has(node, "INFO stats", &idle)
}

impl Move {
    /// The source and the target.
    pub(super) fn ends(self) -> [u8; 2] {
        [self.from, self.to]
    }

    fn whole(self, network: &Network, is_over: &AtomicBool) -> Result<(), String> {
        let (slot, id) = (self.slot, network.ask(self.to, "CLUSTER MYID")?.text());
        network
            .ask(self.from, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"))?;
        while is_idle(network, self.from).is_err() && !is_over.load(Ordering::Relaxed) {
            std::thread::sleep(STEP_PAUSE);
        }
        Ok(())
    }

    fn key_by_key(self, network: &Network) -> Result<(), String> {
        let Move { slot, from, to } = self;
        let step = |node: u8, line: String| {
            std::thread::sleep(STEP_PAUSE);
            network.ask(node, &line)
        };
        let old = network.ask(from, "CLUSTER MYID")?.text();
        step(to, format!("CLUSTER SETSLOT {slot} IMPORTING {old}"))?;
        let new = network.ask(to, "CLUSTER MYID")?.text();
        step(from, format!("CLUSTER SETSLOT {slot} MIGRATING {new}"))?;
        while let [key] = network.ask(from, &format!("CLUSTER GETKEYSINSLOT {slot} 1"))?.array() {
            // The source serves a key as long as it has it, so its copy replaces the target's.
            step(from, format!("MIGRATE {} {PORT} {} 0 1000 REPLACE", network.ip(to), key.text()))?;
        }
        std::thread::sleep(STEP_PAUSE);
        self.assign(network)
    }

    fn assign(self, network: &Network) -> Result<(), String> {
        let new = network.ask(self.to, "CLUSTER MYID")?.text();
        let line = format!("CLUSTER SETSLOT {} NODE {new}", self.slot);
        network.ask(self.to, &line).and_then(|_| network.ask(self.from, &line)).map(drop)
    }

    /// Finishes an open move between the present primaries of its shards.
    pub(super) fn finish(self, network: &Network) {
        eventually("the open slot has moved", || {
            let primaries = network.await_well();
            let [from, to] =
                [self.from, self.to].map(|old| primaries[usize::from((old - 1) % SHARDS)]);
            let rest = Move { from, to, ..self };
            let slot = Slot::new(self.slot).expect("the slot of a key");
            match network.seen_by(to)?.iter().any(|node| node.myself && node.slots().contains(slot))
            {
                true => rest.assign(network),
                false => rest.key_by_key(network),
            }
        });
    }
}
