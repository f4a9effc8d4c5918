//! Which slots move so that each node has its share.
//!
//! Slots have weights: 1 each, or their keys, their bytes, or what the commands on them take.
//! Whoever has more than its share gives to those that have less, and nobody does both. The bulk
//! moves in runs of neighbouring slots, since everybody's table of slots has an entry for each run.
//! The remainder is less than a slot, and single slots even it out as far as that helps.

use std::collections::BTreeMap;

use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

/// How many times the average a slot weighs that moves before its neighbours: one such move saves
/// many.
const HEAVY: f64 = 4.0;

/// How far off its share a node may stay, as a part of the average share.
const SLACK: f64 = 0.005;

/// A node that slots are spread over.
#[derive(Clone, Debug)]
pub(super) struct Side {
    pub(super) slots: SlotSet,
    /// Its share in relation to those of others; 0: it is to have no slot.
    pub(super) part: f64,
    pub(super) gives: bool,
    pub(super) takes: bool,
}

/// Slots that move from one node to another; nodes by their places among the sides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) slots: SlotSet,
}

/// The weight of some slots.
pub fn weigh(slots: &SlotSet, weights: &[f64]) -> f64 {
    slots.iter().map(|slot| weights[slot.index()]).sum()
}

/// How far each side is above its share. `weights`: one for each slot.
pub(super) fn surplus(sides: &[Side], weights: &[f64]) -> Vec<f64> {
    let has: Vec<f64> = sides.iter().map(|side| weigh(&side.slots, weights)).collect();
    let (all, parts) = (has.iter().sum::<f64>(), sides.iter().map(|side| side.part).sum::<f64>());
    sides.iter().zip(has).map(|(side, has)| has - all * side.part / parts).collect()
}

/// Chooses the moves. At least one side must have a part.
pub(super) fn spread(sides: &[Side], weights: &[f64]) -> Vec<Move> {
    let mut spread = Spread::new(sides, weights);
    spread.move_runs();
    while let Some((slot, from, to)) = spread.best_single() {
        spread.give(slot, from, to);
    }
    spread.empty_the_leaving();
    let moves = spread.moves.into_iter();
    moves.map(|((from, to), slots)| Move { from, to, slots }).collect()
}

struct Spread<'a> {
    sides: &'a [Side],
    weights: &'a [f64],
    /// How far each side is above its share.
    surplus: Vec<f64>,
    /// The original slots that each side still owns.
    left: Vec<SlotSet>,
    givers: Vec<usize>,
    takers: Vec<usize>,
    /// A surplus as small as that stays.
    slack: f64,
    /// Sums of weights are not exact beyond that.
    rounding: f64,
    moves: BTreeMap<(usize, usize), SlotSet>,
}

impl<'a> Spread<'a> {
    fn new(sides: &'a [Side], weights: &'a [f64]) -> Spread<'a> {
        let surplus = surplus(sides, weights);
        let all: f64 = sides.iter().map(|side| weigh(&side.slots, weights)).sum();
        let heaviest = weights.iter().copied().fold(0.0, f64::max);
        let those = |wanted: fn(&Side, f64) -> bool| {
            (0..sides.len()).filter(|&at| wanted(&sides[at], surplus[at])).collect()
        };
        Spread {
            sides,
            weights,
            left: sides.iter().map(|side| side.slots.clone()).collect(),
            givers: those(|side, surplus| side.gives && surplus > 0.0),
            takers: those(|side, surplus| side.takes && surplus < 0.0),
            surplus,
            slack: (all / sides.len() as f64 * SLACK).min(heaviest / 2.0),
            rounding: all * 1e-9,
            moves: BTreeMap::new(),
        }
    }

    fn weight(&self, slot: Slot) -> f64 {
        self.weights[slot.index()]
    }

    fn give(&mut self, slot: Slot, from: usize, to: usize) {
        self.left[from].remove(slot);
        self.surplus[from] -= self.weight(slot);
        self.surplus[to] += self.weight(slot);
        self.moves.entry((from, to)).or_insert(SlotSet::EMPTY).insert(slot);
    }

    /// The slots that a side can give away: heavy slots first, then the others in slot order.
    fn on_offer(&self, from: usize) -> Vec<Slot> {
        let heavy = HEAVY * self.weights.iter().sum::<f64>() / SLOT_COUNT as f64;
        let weighty = self.left[from].iter().filter(|slot| self.weight(*slot) > 0.0);
        let (mut first, others): (Vec<Slot>, Vec<Slot>) =
            weighty.partition(|slot| self.weight(*slot) > heavy);
        first.sort_by(|one, other| self.weight(*other).total_cmp(&self.weight(*one)));
        first.extend(others);
        first
    }

    /// The one with most gives to the one with least, until one of both has its share.
    fn move_runs(&mut self) {
        let (mut givers, mut takers) = (self.givers.clone(), self.takers.clone());
        givers.sort_by(|one, other| self.surplus[*other].total_cmp(&self.surplus[*one]));
        takers.sort_by(|one, other| self.surplus[*one].total_cmp(&self.surplus[*other]));
        let (mut givers, mut takers) =
            (givers.into_iter().peekable(), takers.into_iter().peekable());
        while let (Some(&from), Some(&to)) = (givers.peek(), takers.peek()) {
            let (surplus, room) = (self.surplus[from], -self.surplus[to]);
            let mut wanted = surplus.min(room);
            for slot in self.on_offer(from) {
                let weight = self.weight(slot);
                if wanted > self.slack && weight <= wanted + self.rounding {
                    self.give(slot, from, to);
                    wanted -= weight;
                }
            }
            if surplus <= room {
                givers.next();
            } else {
                takers.next();
            }
        }
    }

    /// The slot whose move to the side with least helps most. None does if each weighs more than
    /// what lies between the two sides.
    fn best_single(&self) -> Option<(Slot, usize, usize)> {
        let by_surplus =
            |one: &usize, other: &usize| self.surplus[*one].total_cmp(&self.surplus[*other]);
        let to = self.takers.iter().copied().min_by(by_surplus)?;
        let mut givers = self.givers.clone();
        givers.sort_by(|one, other| by_surplus(other, one));
        let is_even = |from: usize| self.surplus[from].max(-self.surplus[to]) <= self.slack;
        givers.into_iter().filter(|&from| !is_even(from)).find_map(|from| {
            let gap = self.surplus[from] - self.surplus[to];
            let fits = |slot: &Slot| {
                let weight = self.weight(*slot);
                weight > 0.0 && weight + self.rounding < gap
            };
            let distance = |slot: &Slot| (self.weight(*slot) - gap / 2.0).abs();
            let slots = self.left[from].iter().filter(fits);
            let best = slots.min_by(|one, other| distance(one).total_cmp(&distance(other)));
            best.map(|slot| (slot, from, to))
        })
    }

    /// Sides without a part give the rest, too: what weighs too much or nothing.
    fn empty_the_leaving(&mut self) {
        let stays: Vec<usize> = (0..self.sides.len())
            .filter(|&at| self.sides[at].takes && self.sides[at].part > 0.0)
            .collect();
        for from in (0..self.sides.len()).filter(|&at| self.sides[at].part == 0.0) {
            let (weighty, empty): (Vec<Slot>, Vec<Slot>) =
                self.left[from].iter().partition(|slot| self.weight(*slot) > 0.0);
            for slot in weighty {
                let emptiest = |one: &&usize, other: &&usize| {
                    self.surplus[**one].total_cmp(&self.surplus[**other])
                };
                if let Some(&to) = stays.iter().min_by(emptiest) {
                    self.give(slot, from, to);
                }
            }
            let share = empty.len().div_ceil(stays.len().max(1)).max(1);
            for (slots, &to) in empty.chunks(share).zip(&stays) {
                slots.iter().for_each(|slot| self.give(*slot, from, to));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Sides with so many slots each, in their order; the last one has the rest.
    fn sides(ends: &[usize], parts: &[f64]) -> Vec<Side> {
        let mut ends: Vec<usize> = ends.to_vec();
        ends.sort_unstable();
        ends.push(SLOT_COUNT);
        let mut start = 0;
        let mut next = |(&end, &part): (&usize, &f64)| {
            let slots = Slot::all().skip(start).take(end - start).collect();
            start = end;
            Side { slots, part, gives: true, takes: true }
        };
        ends.iter().zip(parts).map(&mut next).collect()
    }

    /// The sides after the moves. Fails if a side gives away a slot that it does not own.
    fn apply(sides: &[Side], moves: &[Move]) -> Vec<Side> {
        let mut after = sides.to_vec();
        for one in moves {
            for slot in one.slots.iter() {
                assert!(after[one.from].slots.remove(slot) && after[one.to].slots.insert(slot));
            }
        }
        let all: usize = after.iter().map(|side| side.slots.len()).sum();
        assert_eq!(all, SLOT_COUNT, "each slot has one owner");
        after
    }

    fn count(moves: &[Move]) -> usize {
        moves.iter().map(|one| one.slots.len()).sum()
    }

    #[test]
    fn a_new_node_gets_runs_of_slots() {
        let before = sides(&[5461, 10_922, SLOT_COUNT], &[1.0; 4]);
        let moves = spread(&before, &[1.0; SLOT_COUNT]);
        let ranges: Vec<String> = moves
            .iter()
            .flat_map(|one| one.slots.ranges())
            .map(|range| range.to_string())
            .collect();
        assert_eq!(ranges, ["0-1364", "5461-6825", "10922-12287"]);
    }

    #[test]
    fn a_hot_slot_stays_alone_and_the_others_go() {
        let before = sides(&[8192], &[1.0; 2]);
        let mut weights = [1.0; SLOT_COUNT];
        weights[7] = 1e6;
        let after = apply(&before, &spread(&before, &weights));
        assert_eq!(after[0].slots.iter().collect::<Vec<_>>(), [Slot::from_low_bits(7)]);
    }

    #[test]
    fn a_leaving_node_gives_slots_without_weight_too() {
        let before = sides(&[4000, 8000], &[0.0, 1.0, 1.0]);
        let after = apply(&before, &spread(&before, &[0.0; SLOT_COUNT]));
        let counts: Vec<usize> = after.iter().map(|side| side.slots.len()).collect();
        assert_eq!(counts, [0, 6000, 10_384]);
    }

    proptest! {
        #[test]
        fn slots_are_even_after_as_few_moves_as_possible(
            ends in proptest::collection::vec(0..=SLOT_COUNT, 0..12),
        ) {
            let nodes = ends.len() + 1;
            let before = sides(&ends, &vec![1.0; nodes]);
            let moves = spread(&before, &[1.0; SLOT_COUNT]);
            let after = apply(&before, &moves);
            let (least, rest) = (SLOT_COUNT / nodes, SLOT_COUNT % nodes);
            for side in &after {
                prop_assert!((least..=least + usize::from(rest > 0)).contains(&side.slots.len()));
            }
            // Whoever has most keeps one more where the shares are no whole numbers.
            let mut has: Vec<usize> = before.iter().map(|side| side.slots.len()).collect();
            has.sort_unstable_by(|one, other| other.cmp(one));
            let keeps = |at: usize| least + usize::from(at < rest);
            let fewest: usize =
                has.iter().enumerate().map(|(at, &has)| has.saturating_sub(keeps(at))).sum();
            prop_assert_eq!(count(&moves), fewest);
        }

        #[test]
        #[ignore = "full tier: long"]
        fn nobody_is_above_its_share_by_more_than_a_slot(
            ends in proptest::collection::vec(0..=SLOT_COUNT, 1..8),
            parts in proptest::collection::vec(0.5f64..4.0, 8),
            hot in proptest::collection::btree_map(0..SLOT_COUNT, 1.0f64..1e6, 0..20),
            some in proptest::collection::vec(0u8..50, 64),
        ) {
            let weight = |slot: usize| f64::from(some[slot % some.len()]);
            let mut weights: Vec<f64> = (0..SLOT_COUNT).map(weight).collect();
            hot.iter().for_each(|(slot, weight)| weights[*slot] = *weight);
            let before = sides(&ends, &parts[..=ends.len()]);
            let moves = spread(&before, &weights);
            let after = apply(&before, &moves);
            let heaviest = weights.iter().copied().fold(0.0, f64::max);
            for surplus in surplus(&after, &weights) {
                prop_assert!(surplus <= heaviest * 1.000_001, "{surplus} above, {heaviest}");
            }
            // Nothing is moved in vain: no slot without weight, nothing twice.
            let before = surplus(&before, &weights);
            for one in &moves {
                prop_assert!(before[one.from] > 0.0 && before[one.to] < 0.0);
                prop_assert!(one.slots.iter().all(|slot| weights[slot.index()] > 0.0));
            }
        }

        #[test]
        fn who_leaves_has_nothing_left(
            ends in proptest::collection::vec(0..=SLOT_COUNT, 2..8),
            some in proptest::collection::vec(0u8..3, 64),
        ) {
            let weights: Vec<f64> = (0..SLOT_COUNT).map(|slot| some[slot % 64].into()).collect();
            let mut before = sides(&ends, &vec![1.0; ends.len() + 1]);
            (before[0].part, before[0].takes) = (0.0, false);
            before[1..].iter_mut().for_each(|side| side.gives = false);
            let moves = spread(&before, &weights);
            prop_assert!(moves.iter().all(|one| one.from == 0), "the others keep what they have");
            let after = apply(&before, &moves);
            prop_assert!(after[0].slots.is_empty());
        }
    }
}
