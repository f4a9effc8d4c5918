//! An operator who changes the cluster while faults go on.

use super::{WHOLE_WITHIN, fail};
use tessera_sim::{HostId, Mark, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

/// Lets a millisecond pass, perhaps with a fault.
pub(super) type Pass<'a> = &'a mut dyn FnMut(&mut Simulation);

pub(super) fn owns(sim: &Simulation, host: HostId, slot: Slot) -> bool {
    sim.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
}

/// Only the latest term counts, since a deposed primary may still claim a slot that has moved.
fn shard_owns(sim: &Simulation, members: &[HostId], slot: Slot) -> bool {
    let term = |host| sim.cluster(host).map(|node| node.sync_status().term);
    let latest = members.iter().filter_map(|&host| term(host)).max();
    members.iter().any(|&host| term(host) == latest && owns(sim, host, slot))
}

/// A slot that moves key by key.
pub(super) struct Move {
    pub(super) slot: Slot,
    /// The two shards.
    pub(super) shards: [usize; 2],
}

impl Move {
    /// The move of a slot to any other shard. `None`: it is not clear which shard owns the slot.
    pub(super) fn of(sim: &mut Simulation, slot: Slot, setup: Setup) -> Option<Move> {
        let is_owner = |shard: &usize| shard_owns(sim, &setup.members(sim, *shard), slot);
        let owners: Vec<usize> = (0..setup.shards).filter(is_owner).collect();
        let [from] = owners[..] else { return None };
        let distance = 1 + sim.rng.below(setup.shards as u64 - 1) as usize;
        Some(Move { slot, shards: [from, (from + distance) % setup.shards] })
    }

    /// Moves the slot as `redis-cli --cluster reshard` does, or goes on with it as `fix` does.
    /// `None`: a step has failed.
    pub(super) fn attempt(&self, sim: &mut Simulation, setup: Setup, pass: Pass<'_>) -> Option<()> {
        let [from, to] = self.move_keys(sim, setup, pass)?;
        let order = format!("NODE {}", sim.id(to)?);
        if !owns(sim, to, self.slot) {
            set_slot(sim, to, self.slot, &order, pass)?;
        }
        set_slot(sim, from, self.slot, &order, pass)
    }

    /// Repeats the attempt until it succeeds.
    #[track_caller]
    pub(super) fn must_finish(&self, sim: &mut Simulation, setup: Setup) {
        let deadline = sim.now + WHOLE_WITHIN;
        while self.attempt(sim, setup, &mut |sim| sim.run_for(1)).is_none() {
            if sim.now > deadline {
                fail(sim, &format!("the move of slot {} cannot be ended", self.slot));
            }
            sim.run_for(200);
        }
    }

    /// Opens the slot and moves its keys, unless the target owns it. Returns the two primaries.
    fn move_keys(&self, sim: &mut Simulation, setup: Setup, pass: Pass<'_>) -> Option<[HostId; 2]> {
        let [from, to] = self.shards.map(|shard| {
            setup.members(sim, shard).into_iter().find(|&host| sim.takes_writes(host))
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
        }
        Some([from, to])
    }
}

/// Moves the keys of several slots, and then starts their handovers at the same moment. The moves
/// that end are removed.
pub(super) fn attempt_together(
    moves: &mut Vec<Move>,
    sim: &mut Simulation,
    setup: Setup,
    pass: Pass<'_>,
) {
    let mut emptied = Vec::new();
    for moving in moves.iter() {
        let Some([_, to]) = moving.move_keys(sim, setup, pass) else { break };
        emptied.push((moving.slot, to));
    }
    if emptied.len() > 1 {
        sim.marks.hit(Mark::ConcurrentOpenSlots);
    }
    for &(slot, to) in &emptied {
        if let Some(target) = sim.id(to) {
            sim.begin_set_slot(to, slot, &format!("NODE {target}"));
        }
    }
    for (slot, to) in emptied {
        if sim.await_reply(to, pass).is_none() {
            return;
        }
        moves.retain(|it| it.slot != slot || it.attempt(sim, setup, pass).is_none());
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
