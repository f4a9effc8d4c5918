//! Uneven data and load.

use super::shape::{formed, must_have_all_data};
use super::*;
use tessera_cluster::SlotUsage;
use tessera_slot::Slot;

const MB: u64 = 1 << 20;
/// The memory of each node.
pub(crate) const LIMIT: u64 = 100 * MB;

/// Puts tenants of Zipf-distributed sizes and loads into the first `slots` slots.
pub(crate) fn add_tenants(sim: &mut Simulation, slots: u64, total: SlotUsage) {
    const TENANTS: u64 = 60;
    let sum: f64 = (2..TENANTS + 2).map(|rank| 1.0 / rank as f64).sum();
    let share = |total: u64, rank: u64| (total as f64 / (rank + 2) as f64 / sum) as u64;
    for rank in 0..TENANTS {
        let slot = Slot::from_low_bits(sim.rng.below(slots) as u16);
        let load = share(total.load, rank * 7 % TENANTS);
        sim.set_usage(slot, SlotUsage { bytes: share(total.bytes, rank), load });
    }
    hosts(sim).for_each(|host| sim.set_memory_limit(host, LIMIT));
}

/// The highest figure of any shard, and the average.
pub(crate) fn peak(sim: &Simulation, figure: fn(SlotUsage) -> u64) -> (u64, u64) {
    let total = |host| sim.usage_of(host).into_iter().map(|it| figure(it.1)).sum::<u64>();
    let totals: Vec<u64> = primaries(sim).into_iter().map(total).collect();
    (*totals.iter().max().unwrap(), totals.iter().sum::<u64>() / totals.len() as u64)
}

#[test]
fn a_full_shard_and_a_busy_shard_are_relieved_once() {
    type Figure = fn(SlotUsage) -> u64;
    let cases: [(SlotUsage, Figure); 2] = [
        (SlotUsage { bytes: 90 * MB, load: 0 }, |it| it.bytes),
        (SlotUsage { bytes: 20 * MB, load: 90_000 }, |it| it.load),
    ];
    for (total, figure) in cases {
        let mut sim = formed(6);
        add_tenants(&mut sim, 5000, total);
        sim.idle_for(40_000);
        let (highest, average) = peak(&sim, figure);
        assert!(highest <= average * 115 / 100, "{highest} against {average}");
        must_stand_still(&mut sim, |sim| sim.idle_for(70_000));
        must_have_all_data(&mut sim);
    }
}

#[test]
fn one_node_without_cluster_balance_keeps_the_slots_where_they_are() {
    let mut sim = formed(6);
    sim.configure(4, |config| config.autopilot.iter_mut().for_each(|it| it.balances = false));
    sim.idle_for(2000);
    add_tenants(&mut sim, 5000, SlotUsage { bytes: 90 * MB, load: 90_000 });
    must_stand_still(&mut sim, |sim| sim.idle_for(40_000));
}
