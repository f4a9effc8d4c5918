//! Divides the slots in a resize, so that their weights and their numbers are both even.
//!
//! The weights stand for the keys that exist, and the numbers for the keys to come. The few heavy
//! slots are spread first, and the others by number. Then a few runs of slots move
//! (`exchange.rs`): dense ones to a side with little weight, sparse ones to a side with few slots.
//! Where both cannot be even, a side's two errors end up about equal, unless its memory is short.

mod exchange;
#[cfg(test)]
mod tests;

use crate::Memory;
use crate::balance::{Move, Side, Terms, after, difference, spread, spread_around, weigh};
use crate::heavy::Heavy;
use crate::shares::{CALM_FILL, leave_none_empty};
use tessera_slot::{SLOT_COUNT, SlotSet};

/// A side may have this part more than its share before slots are scattered for its sake.
const TOLERANCE: f64 = 0.05;
/// Only a slot with this part of the average side is placed alone, since that costs two ranges.
const HEAVY_PART: f64 = 0.05;

/// The weights of a resize.
#[derive(Clone, Copy)]
pub(crate) struct Scale<'a> {
    pub(crate) weights: &'a [f64],
    /// Less weight than this makes no difference.
    pub(crate) negligible: f64,
    /// For each side, the weight up to which it has [`ample_bytes`].
    pub(crate) ample: &'a [f64],
}

/// The bytes up to which a node has so much room that it can take more than its share.
pub(crate) fn ample_bytes(memory: Memory) -> f64 {
    match memory.limit {
        0 => f64::INFINITY,
        limit => limit as f64 * CALM_FILL - memory.used.saturating_sub(memory.data) as f64,
    }
}

/// The moves after which the sides have weights and slots in proportion to their parts.
pub(crate) fn divide(before: &[Side], scale: Scale<'_>) -> Vec<Move> {
    assert_eq!(before.len(), scale.ample.len(), "each side has a limit");
    let level = Terms::even(before, scale.weights).level;
    let ones = vec![1.0; SLOT_COUNT];
    let mut sides = after(before, &spread(before, &ones));
    let is_even = |side: &Side| {
        let most = level * side.part * (1.0 + TOLERANCE) + scale.negligible;
        weigh(&side.slots, scale.weights) <= most
    };
    if !sides.iter().all(is_even) {
        let (placed, pinned) = place_heavy(before, scale.weights, level);
        sides = after(&placed, &spread_around(&placed, Terms::even(&placed, &ones), &pinned));
        exchange::even_out(before, &mut sides, scale, &pinned);
    }
    leave_none_empty(&mut sides, scale.weights);
    difference(before, &sides)
}

/// Spreads the heavy slots as if there were no others, since each leaves its side room for fewer
/// slots. So one heavy slot stays where it is. Returns the sides, and those slots.
fn place_heavy(before: &[Side], weights: &[f64], level: f64) -> (Vec<Side>, SlotSet) {
    let heavy = Heavy::find(before, weights, HEAVY_PART);
    let pinned = heavy.slots();
    let mut alone = vec![0.0; SLOT_COUNT];
    pinned.iter().for_each(|slot| alone[slot.index()] = weights[slot.index()]);
    let (best, _) = heavy.levels(before, &alone);
    let ceiling = best + level * TOLERANCE / 2.0;
    let mut placed = before.to_vec();
    heavy.place(&mut placed, Terms { weights: &alone, bytes: &[], level: best, ceiling });
    (placed, pinned)
}
