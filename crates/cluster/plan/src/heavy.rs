//! Places the few slots that weigh much more than the others, such as those of large tenants.
//!
//! They are taken from the heaviest down. A slot stays where it is unless its side has too much. It
//! may go to a side that is full of lighter slots, which then leave in turn.

use crate::balance::{Side, Terms, weigh};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

/// A heavy slot weighs at least so many times the average slot.
const TIMES_AVERAGE: f64 = 4.0;
/// A slot displaces others only if its new level is at most this part of its old one.
const WORTH_A_MOVE: f64 = 0.98;

/// The heavy slots with their sides, the heaviest first.
pub(crate) struct Heavy(Vec<(Slot, usize)>);

impl Heavy {
    /// Finds the heavy slots that also weigh more than this part of the average side.
    pub(crate) fn find(sides: &[Side], weights: &[f64], part_of_side: f64) -> Heavy {
        let all: f64 = sides.iter().map(|side| weigh(&side.slots, weights)).sum();
        let least =
            all * (TIMES_AVERAGE / SLOT_COUNT as f64).max(part_of_side / sides.len() as f64);
        let mut heavy = Vec::new();
        for (at, side) in sides.iter().enumerate() {
            let slots = side.slots.iter().filter(|slot| weights[slot.index()] > least);
            heavy.extend(slots.map(|slot| (slot, at)));
        }
        heavy.sort_by(|one, other| weights[other.0.index()].total_cmp(&weights[one.0.index()]));
        Heavy(heavy)
    }

    pub(crate) fn slots(&self) -> SlotSet {
        self.0.iter().map(|(slot, _)| *slot).collect()
    }

    /// The level of the sides in the best placement, and that of the fullest one. They differ if a
    /// slot weighs more than a share, and so needs a side to itself.
    pub(crate) fn levels(&self, sides: &[Side], weights: &[f64]) -> (f64, f64) {
        let mut parts: Vec<f64> = sides.iter().map(|it| it.part).filter(|it| *it > 0.0).collect();
        parts.sort_by(|one, other| other.total_cmp(one));
        let mut weight: f64 = sides.iter().map(|side| weigh(&side.slots, weights)).sum();
        let mut sum: f64 = parts.iter().sum();
        let mut highest = weight / sum;
        for ((slot, _), part) in self.0.iter().zip(&parts[..parts.len() - 1]) {
            let level = weights[slot.index()] / part;
            if level <= weight / sum {
                break;
            }
            highest = highest.max(level);
            weight -= weights[slot.index()];
            sum -= part;
        }
        (weight / sum, highest)
    }

    /// Moves heavy slots away from the sides that are above the ceiling.
    pub(crate) fn place(&self, sides: &mut [Side], terms: Terms<'_>) {
        let weight_of = |slot: Slot| terms.weights[slot.index()];
        let mut total: Vec<f64> = sides.iter().map(|it| weigh(&it.slots, terms.weights)).collect();
        // The slots that have been placed, and those that are too heavy to be displaced.
        let mut placed = vec![0.0; sides.len()];
        let mut firm = vec![0.0; sides.len()];
        let mut lighter = self.0.iter().peekable();
        for &(slot, home) in &self.0 {
            let weight = weight_of(slot);
            while let Some((next, at)) = lighter.next_if(|it| weight_of(it.0) > weight / 2.0) {
                firm[*at] += weight_of(*next);
            }
            let level = |weights: &[f64], at: usize| (weights[at] + weight) / sides[at].part;
            let is_crowded = level(&placed, home) > terms.ceiling;
            let is_surplus = total[home] - weight >= terms.level * sides[home].part
                && total[home] > terms.ceiling * sides[home].part;
            let suits = |&at: &usize| {
                let helps = match is_crowded {
                    true => level(&firm, at) < WORTH_A_MOVE * level(&placed, home),
                    false => level(&total, at) <= terms.ceiling,
                };
                at != home && sides[at].takes && terms.bytes_of(slot) <= sides[at].room && helps
            };
            let rank = |at: usize| (level(&firm, at).max(terms.ceiling), level(&total, at));
            let candidates =
                if sides[home].gives && (is_crowded || is_surplus) { 0..sides.len() } else { 0..0 };
            let best =
                candidates.filter(suits).reduce(|a, b| if rank(b) < rank(a) { b } else { a });
            placed[best.unwrap_or(home)] += weight;
            let Some(to) = best else { continue };
            sides[home].slots.remove(slot);
            sides[to].slots.insert(slot);
            sides[to].room -= terms.bytes_of(slot);
            for sums in [&mut total, &mut firm] {
                sums[home] -= weight;
                sums[to] += weight;
            }
        }
    }
}
