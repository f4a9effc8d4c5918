//! Slots move from shard to shard, as `redis-cli --cluster reshard` has it, while nodes fail in
//! every moment of it: each slot has one owner in the end.

use crate::night::{FEW, are_few, seeds};
use tessera_cluster::{ClusterConfig, Snapshot, ViewRole};
use tessera_sim::faults::Faults;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{HostId, Setup, Simulation};
use tessera_slot::{NodeId, SLOT_COUNT, Slot, SlotSet};

const DEFAULT_SEEDS: u64 = 150;
/// All nodes must agree within this time after the last fault, in milliseconds.
const AGREE_WITHIN: u64 = 40_000;

/// A slot on its way.
struct Move {
    slot: Slot,
    from: HostId,
    to: HostId,
    /// How many of its commands have been carried out.
    done: usize,
}

/// Whoever moves slots: one after the other, a command at a time. It gives up where one fails.
#[derive(Default)]
struct Operator {
    under_way: Option<Move>,
    /// Moves that were completed.
    moved: usize,
}

fn host_of(sim: &Simulation, id: NodeId) -> Option<HostId> {
    (0..sim.host_count()).find(|&host| sim.id(host) == Some(id))
}

impl Operator {
    fn act(&mut self, sim: &mut Simulation) {
        let Some(under_way) = self.under_way.take().or_else(|| choose(sim)) else { return };
        let Move { slot, from, to, done } = under_way;
        let (Some(source), Some(target)) = (sim.id(from), sim.id(to)) else { return };
        if done == 2 {
            // Nodes without data have no handover, so the target takes the slot by config epoch.
            sim.allow_two_owners(&SlotSet::from_iter([slot]));
        }
        let is_done = match done {
            0 => sim.set_slot(to, slot, &format!("IMPORTING {source}")),
            1 => sim.set_slot(from, slot, &format!("MIGRATING {target}")),
            2 => sim.set_slot(to, slot, &format!("NODE {target}")),
            _ => sim.set_slot(from, slot, &format!("NODE {target}")),
        };
        match is_done {
            true if done < 3 => self.under_way = Some(Move { done: done + 1, ..under_way }),
            true => self.moved += 1,
            false => {}
        }
    }
}

/// A slot, its owner, and another primary, as a node of the cluster sees them.
fn choose(sim: &mut Simulation) -> Option<Move> {
    let asked = sim.rng.below(sim.host_count() as u64) as HostId;
    let seen: Snapshot = sim.snapshot(asked)?;
    let slot = Slot::from_low_bits(sim.rng.below(SLOT_COUNT as u64) as u16);
    let primaries = seen.members.iter().filter(|member| member.role == ViewRole::Primary);
    let (owners, others): (Vec<_>, Vec<_>) =
        primaries.partition(|member| member.slots.contains(slot));
    let to = others.get(sim.rng.below(others.len().max(1) as u64) as usize)?;
    let (from, to) = (host_of(sim, owners.first()?.id)?, host_of(sim, to.id)?);
    Some(Move { slot, from, to, done: 0 })
}

/// Whether all nodes name one owner for each slot.
fn is_agreed(sim: &Simulation) -> bool {
    let seen = sim.snapshot(0);
    let owned: usize =
        seen.map_or(0, |seen| seen.members.iter().map(|member| member.slots.len()).sum());
    disagreement(sim).is_none() && owned == SLOT_COUNT
}

fn await_agreement(sim: &mut Simulation) -> bool {
    sim.run_while_looking_every(250, AGREE_WITHIN, |sim| !is_agreed(sim)).is_some()
}

fn run_seeds(seeds: &[u64]) {
    let mut moved = 0;
    for &seed in seeds {
        let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
        let mut sim = Setup { shards: 3, replicas: 1 + seed as usize % 2 }.resumed(seed, config);
        sim.run_for(3000);
        let mut operator = Operator::default();
        let every = if seed % 3 == 0 { 100 } else { 350 };
        sim.suffer_while(Faults { duration: 10_000, every }, |sim| operator.act(sim));
        moved += operator.moved;
        if !await_agreement(&mut sim) {
            for (at, host, text) in &sim.log {
                eprintln!("{at:>8} host {host}: {text}");
            }
            panic!("no agreement, seed {seed}: {}", disagreement(&sim).unwrap_or_default());
        }
    }
    assert!(moved > 0 || are_few(seeds), "no slot was moved");
}

#[test]
fn each_slot_has_one_owner_after_moves_under_faults() {
    run_seeds(&seeds(FEW));
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
}
