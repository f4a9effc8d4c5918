//! Divides the slots among shards by their bytes or their load.

use crate::Memory;
use crate::balance::{Move, Side, Terms, apply, difference, spread_around, weigh};
use crate::division::{Scale, ample_bytes, divide};
use crate::heavy::Heavy;
use tessera_slot::SlotSet;

/// Each slot weighs this many bytes more, so that empty ones move with their neighbors.
const EMPTY_SLOT: f64 = 64.0;
/// Memory limits that differ by less than this factor count as equal.
const SAME_LIMIT: f64 = 1.1;
/// Below this part of its limit, a shard has so much room that others may have fewer bytes.
pub(crate) const CALM_FILL: f64 = 0.55;
/// Balancing moves a slot alone from this part of the average shard on.
const HEAVY_PART: f64 = 0.005;
/// Fewer bytes than this make no difference.
const NEGLIGIBLE: f64 = (1 << 20) as f64;
/// A shard keeps its light slots if they are less than this part of its weight.
const NO_RELIEF: f64 = 0.05;

/// The size and the load of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlotUsage {
    /// The memory of its keys, in all databases.
    pub bytes: u64,
    /// The key accesses in a second.
    pub load: u64,
}

/// A shard in a resize.
pub(crate) struct Holder<'a> {
    pub(crate) slots: &'a SlotSet,
    /// The memory of its smallest node.
    pub(crate) memory: Memory,
    pub(crate) stays: bool,
}

/// The bytes that each shard has for data, or the same number for all if they are about equal.
pub(crate) fn capacities(memories: &[Memory]) -> Vec<f64> {
    let limits = || memories.iter().map(|memory| memory.limit);
    let smallest = limits().min().unwrap_or(0) as f64;
    let largest = limits().max().unwrap_or(0) as f64;
    if smallest == 0.0 || largest <= smallest * SAME_LIMIT {
        return vec![smallest.max(1.0); memories.len()];
    }
    let overhead = memories.iter().map(|it| it.used.saturating_sub(it.data)).min().unwrap_or(0);
    limits().map(|limit| limit.saturating_sub(overhead).max(limit / 10).max(1) as f64).collect()
}

pub(crate) fn weights_by_bytes(bytes: &[u64]) -> Vec<f64> {
    bytes.iter().map(|bytes| *bytes as f64 + EMPTY_SLOT).collect()
}

/// The moves after which each shard that stays has bytes and slots in proportion to its capacity.
pub(crate) fn resize(holders: &[Holder<'_>], bytes: &[u64]) -> Vec<Move> {
    let memories: Vec<Memory> = holders.iter().filter(|it| it.stays).map(|it| it.memory).collect();
    let mut parts = capacities(&memories).into_iter();
    let mut side = |holder: &Holder<'_>| {
        let part = if holder.stays { parts.next() } else { None };
        Side::new(holder.slots.clone(), part.unwrap_or(0.0))
    };
    let before: Vec<Side> = holders.iter().map(&mut side).collect();
    let mut weights = weights_by_bytes(bytes);
    scale_full_caches(holders, &mut weights);
    let ample: Vec<f64> = holders.iter().map(|holder| ample_bytes(holder.memory)).collect();
    divide(&before, Scale { weights: &weights, negligible: NEGLIGIBLE, ample: &ample })
}

/// Full caches have the same bytes whatever their slots, so each slot is taken to need as much as
/// those of the others.
fn scale_full_caches(holders: &[Holder<'_>], weights: &mut [f64]) {
    let full = || holders.iter().filter(|it| it.memory.is_full_cache() && !it.slots.is_empty());
    let weight: f64 = full().map(|holder| weigh(holder.slots, weights)).sum();
    let slots: usize = full().map(|holder| holder.slots.len()).sum();
    for holder in full() {
        let wanted = weight * holder.slots.len() as f64 / slots as f64;
        let factor = wanted / weigh(holder.slots, weights);
        holder.slots.iter().for_each(|slot| weights[slot.index()] *= factor);
    }
}

/// The moves that bring the sides down to about the best level. `ceiling` is given that level and
/// the one of the fullest side, and returns the level above which a side gives slots away.
pub(crate) fn relieve(
    before: &[Side],
    weights: &[f64],
    bytes: &[u64],
    ceiling: impl FnOnce(f64, f64) -> f64,
) -> Vec<Move> {
    let heavy = Heavy::find(before, weights, HEAVY_PART);
    let (level, highest) = heavy.levels(before, weights);
    let terms = Terms { weights, bytes, level, ceiling: ceiling(level, highest) };
    let mut sides = before.to_vec();
    heavy.place(&mut sides, terms);
    let pinned = heavy.slots();
    for side in &mut sides {
        let light = side.slots.combined(&pinned, |own, pinned| own & !pinned);
        side.gives &= weigh(&light, weights) >= NO_RELIEF * weigh(&side.slots, weights);
    }
    let moves = spread_around(&sides, terms, &pinned);
    apply(&mut sides, &moves);
    leave_none_empty(&mut sides, weights);
    difference(before, &sides)
}

/// A shard without slots would be dissolved, so it gets a light one.
pub(crate) fn leave_none_empty(sides: &mut [Side], weights: &[f64]) {
    let mut counts: Vec<usize> = sides.iter().map(|side| side.slots.len()).collect();
    for to in 0..sides.len() {
        if sides[to].part == 0.0 || counts[to] > 0 {
            continue;
        }
        let Some(from) = (0..sides.len()).max_by_key(|&at| counts[at]) else { return };
        let slots = sides[from].slots.iter();
        let lightest = slots.min_by(|a, b| weights[a.index()].total_cmp(&weights[b.index()]));
        let Some(slot) = lightest.filter(|_| counts[from] > 1) else { return };
        sides[from].slots.remove(slot);
        sides[to].slots.insert(slot);
        counts[from] -= 1;
        counts[to] += 1;
    }
}
