//! An operator who changes the cluster while faults go on.

use super::hosts;
use tessera_sim::{HostId, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

/// Lets a millisecond pass, perhaps with a fault.
pub(super) type Pass<'a> = &'a mut dyn FnMut(&mut Simulation);

fn owns(sim: &Simulation, host: HostId, slot: Slot) -> bool {
    sim.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
}

/// A slot that moves key by key.
pub(super) struct Move {
    pub(super) slot: Slot,
    /// The two shards.
    pub(super) shards: [usize; 2],
}

impl Move {
    /// The move of a slot to the next shard.
    pub(super) fn of(sim: &Simulation, slot: Slot, setup: Setup) -> Option<Move> {
        let from = setup.shard_of(hosts(sim).find(|&host| owns(sim, host, slot))?);
        Some(Move { slot, shards: [from, (from + 1) % setup.shards] })
    }

    /// Moves the slot as `redis-cli --cluster reshard` does, or goes on with it as `fix` does.
    /// `None`: a step has failed.
    pub(super) fn attempt(&self, sim: &mut Simulation, setup: Setup, pass: Pass<'_>) -> Option<()> {
        let [from, to] = self.shards.map(|shard| {
            (shard..setup.nodes()).step_by(setup.shards).find(|&host| sim.takes_writes(host))
        });
        let (slot, from, to) = (self.slot, from?, to?);
        let (source, target) = (sim.id(from)?, sim.id(to)?);
        if !owns(sim, to, slot) {
            set_slot(sim, to, slot, &format!("IMPORTING {source}"), pass)?;
            set_slot(sim, from, slot, &format!("MIGRATING {target}"), pass)?;
            loop {
                let reply = sim.request(from, &format!("CLUSTER GETKEYSINSLOT {slot} 1"), pass)?;
                let Some(key) = reply.strip_prefix('*')?.lines().nth(2) else { break };
                sim.migrate(key.as_bytes(), from, to, pass)?;
            }
            set_slot(sim, to, slot, &format!("NODE {target}"), pass)?;
        }
        set_slot(sim, from, slot, &format!("NODE {target}"), pass)
    }
}

pub(super) fn set_slot(
    sim: &mut Simulation,
    host: HostId,
    slot: Slot,
    order: &str,
    pass: Pass<'_>,
) -> Option<()> {
    sim.begin_set_slot(host, slot, order);
    sim.await_reply(host, pass)?.starts_with('+').then_some(())
}

/// Has a primary give all its slots to another, so it leaves the voters.
pub(super) fn drain(sim: &mut Simulation, from: HostId, to: HostId) {
    let slots = sim.cluster(from).map_or(SlotSet::EMPTY, |node| node.claims().slots.clone());
    if let Some(target) = sim.id(to).filter(|_| !slots.is_empty()) {
        sim.move_slots(from, &slots, target);
    }
}
