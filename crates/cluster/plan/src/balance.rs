//! Which slots move so that each node has its share.
//!
//! Slots have weights: 1 each, or their keys, their bytes, or what the commands on them take.
//! Whoever has more than its share gives to those that have less, and nobody does both. The bulk
//! moves in runs of neighboring slots, since everybody's table of slots has an entry for each run.
//! The remainder is less than a slot, and single slots even it out as far as that helps.

use std::collections::BTreeMap;

use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

/// How many times the average a slot weighs that moves before its neighbors: one such move saves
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
    /// The bytes that it may take.
    pub(super) room: u64,
}

impl Side {
    /// A side that gives and takes without a limit.
    pub(super) fn new(slots: SlotSet, part: f64) -> Side {
        Side { slots, part, gives: true, takes: part > 0.0, room: u64::MAX }
    }
}

/// The rules by which slots are spread. Levels are weights for each unit of a side's part.
#[derive(Clone, Copy)]
pub(super) struct Terms<'a> {
    pub(super) weights: &'a [f64],
    /// The bytes of each slot, which count against [`Side::room`]. Empty: they are not known.
    pub(super) bytes: &'a [u64],
    /// A side takes slots up to this level...
    pub(super) level: f64,
    /// ...and gives slots away down to this one.
    pub(super) ceiling: f64,
}

impl<'a> Terms<'a> {
    /// Each side gets exactly its share.
    pub(super) fn even(sides: &[Side], weights: &'a [f64]) -> Terms<'a> {
        let all: f64 = sides.iter().map(|side| weigh(&side.slots, weights)).sum();
        let level = all / sides.iter().map(|side| side.part).sum::<f64>();
        Terms { weights, bytes: &[], level, ceiling: level }
    }

    pub(super) fn bytes_of(self, slot: Slot) -> u64 {
        self.bytes.get(slot.index()).copied().unwrap_or(0)
    }
}

/// Slots that move from one node to another; nodes by their places among the sides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) slots: Box<SlotSet>,
}

/// The weight of some slots.
pub fn weigh(slots: &SlotSet, weights: &[f64]) -> f64 {
    slots.iter().map(|slot| weights[slot.index()]).sum()
}

/// How far each side is above its share.
pub(super) fn surplus(sides: &[Side], terms: Terms<'_>) -> Vec<f64> {
    sides.iter().map(|side| weigh(&side.slots, terms.weights) - terms.level * side.part).collect()
}

/// Chooses the moves. At least one side must have a part.
pub(super) fn spread(sides: &[Side], weights: &[f64]) -> Vec<Move> {
    spread_around(sides, Terms::even(sides, weights), &SlotSet::EMPTY)
}

/// The same on other terms, and without the `pinned` slots.
pub(super) fn spread_around(sides: &[Side], terms: Terms<'_>, pinned: &SlotSet) -> Vec<Move> {
    let mut spread = Spread::new(sides, terms, pinned);
    spread.move_runs();
    while let Some((slot, from, to)) = spread.best_single() {
        spread.give(slot, from, to);
    }
    spread.empty_the_leaving();
    let moves = spread.moves.into_iter();
    moves.map(|((from, to), slots)| Move { from, to, slots }).collect()
}

/// Carries the moves out.
pub(super) fn apply(sides: &mut [Side], moves: &[Move]) {
    for Move { from, to, slots } in moves {
        sides[*from].slots = sides[*from].slots.combined(slots, |own, gone| own & !gone);
        sides[*to].slots = sides[*to].slots.combined(slots, |own, new| own | new);
    }
}

/// The sides after the moves.
pub(super) fn after(sides: &[Side], moves: &[Move]) -> Vec<Side> {
    let mut sides = sides.to_vec();
    apply(&mut sides, moves);
    sides
}

/// The moves that lead from one state of the sides to another.
pub(super) fn difference(before: &[Side], after: &[Side]) -> Vec<Move> {
    let mut owners = vec![0; SLOT_COUNT];
    for (at, side) in after.iter().enumerate() {
        side.slots.iter().for_each(|slot| owners[slot.index()] = at);
    }
    let mut moves = BTreeMap::new();
    for (from, side) in before.iter().enumerate() {
        for slot in side.slots.iter().filter(|slot| owners[slot.index()] != from) {
            let slots: &mut Box<SlotSet> = moves.entry((from, owners[slot.index()])).or_default();
            slots.insert(slot);
        }
    }
    moves.into_iter().map(|((from, to), slots)| Move { from, to, slots }).collect()
}

/// The remainder that one side leaves to the next.
struct Carry {
    weight: f64,
    /// So much is not passed on, in total.
    cancelled: f64,
}

impl Carry {
    fn beyond(cancelled: f64) -> Carry {
        Carry { weight: 0.0, cancelled }
    }

    fn pass_on(&mut self, remainder: f64) {
        let cancelled = remainder.min(self.cancelled);
        self.cancelled -= cancelled;
        self.weight = remainder - cancelled;
    }
}

struct Spread<'a> {
    sides: &'a [Side],
    terms: Terms<'a>,
    /// How far each side is above its share.
    surplus: Vec<f64>,
    /// The original slots that each side still owns.
    left: Vec<SlotSet>,
    /// The bytes that each side may still take.
    room: Vec<u64>,
    /// The least weight among `left` of each side, apart from 0, or less than that.
    lightest: Vec<f64>,
    /// A slot above this weight moves first.
    heavy: f64,
    givers: Vec<usize>,
    takers: Vec<usize>,
    /// A surplus as small as that stays.
    slack: f64,
    /// The most that one side makes up for another: the average slot.
    largest_remainder: f64,
    /// Sums of weights are not exact beyond that.
    rounding: f64,
    moves: BTreeMap<(usize, usize), Box<SlotSet>>,
}

impl<'a> Spread<'a> {
    fn new(sides: &'a [Side], terms: Terms<'a>, pinned: &SlotSet) -> Spread<'a> {
        let weights = terms.weights;
        let surplus = surplus(sides, terms);
        let all: f64 = sides.iter().map(|side| weigh(&side.slots, weights)).sum();
        let heaviest = weights.iter().copied().fold(0.0, f64::max);
        let those = |wanted: fn(&Side, f64) -> bool| {
            (0..sides.len()).filter(|&at| wanted(&sides[at], surplus[at])).collect()
        };
        Spread {
            sides,
            terms,
            left: sides.iter().map(|side| side.slots.combined(pinned, |a, b| a & !b)).collect(),
            lightest: vec![0.0; sides.len()],
            room: sides.iter().map(|side| side.room).collect(),
            heavy: HEAVY * weights.iter().sum::<f64>() / SLOT_COUNT as f64,
            givers: those(|side, surplus| side.gives && surplus > 0.0),
            takers: those(|side, surplus| side.takes && surplus < 0.0),
            surplus,
            slack: (all / sides.len() as f64 * SLACK).min(heaviest / 2.0),
            largest_remainder: all / SLOT_COUNT as f64,
            rounding: all * 1e-9,
            moves: BTreeMap::new(),
        }
    }

    fn weight(&self, slot: Slot) -> f64 {
        self.terms.weights[slot.index()]
    }

    /// The surplus that a side may keep.
    fn allowance(&self, side: usize) -> f64 {
        (self.terms.ceiling - self.terms.level) * self.sides[side].part
    }

    fn has_room(&self, side: usize, slot: Slot) -> bool {
        self.terms.bytes_of(slot) <= self.room[side]
    }

    fn give(&mut self, slot: Slot, from: usize, to: usize) {
        self.left[from].remove(slot);
        self.surplus[from] -= self.weight(slot);
        self.surplus[to] += self.weight(slot);
        self.room[to] = self.room[to].saturating_sub(self.terms.bytes_of(slot));
        self.moves.entry((from, to)).or_default().insert(slot);
    }

    /// The slots that a side can give away: heavy slots first, then the others in slot order.
    fn on_offer(&self, from: usize) -> Vec<Slot> {
        // With a ceiling the heavy slots have been placed, and the rest should stay in ranges.
        let heavy = if self.terms.ceiling > self.terms.level { f64::MAX } else { self.heavy };
        let weighty = self.left[from].iter().filter(|slot| self.weight(*slot) > 0.0);
        let (mut first, others): (Vec<Slot>, Vec<Slot>) =
            weighty.partition(|slot| self.weight(*slot) > heavy);
        first.sort_by(|one, other| self.weight(*other).total_cmp(&self.weight(*one)));
        first.extend(others);
        first
    }

    /// The one with most gives to the one with least, until one of both has its share.
    ///
    /// The remainders that rounding leaves with givers and takers cancel out. Beyond that, the next
    /// side makes up for them, or they would all go to the last one in moves of a single slot.
    fn move_runs(&mut self) {
        let (mut givers, mut takers) = (self.givers.clone(), self.takers.clone());
        givers.sort_by(|one, other| self.surplus[*other].total_cmp(&self.surplus[*one]));
        takers.sort_by(|one, other| self.surplus[*one].total_cmp(&self.surplus[*other]));
        let (mut givers, mut takers) =
            (givers.into_iter().peekable(), takers.into_iter().peekable());
        let mut not_given = Carry::beyond(self.remainders(&self.takers));
        let mut not_taken = Carry::beyond(self.remainders(&self.givers));
        while let (Some(&from), Some(&to)) = (givers.peek(), takers.peek()) {
            let surplus = self.surplus[from] - self.allowance(from) + not_given.weight;
            let room = not_taken.weight - self.surplus[to];
            let mut wanted = surplus.min(room);
            let mut is_full = false;
            for slot in self.on_offer(from) {
                let weight = self.weight(slot);
                if wanted <= self.slack || weight > wanted + self.rounding {
                    continue;
                }
                if self.has_room(to, slot) {
                    self.give(slot, from, to);
                    wanted -= weight;
                } else {
                    is_full = true;
                }
            }
            let remainder = wanted.clamp(0.0, self.largest_remainder);
            if surplus <= room && !is_full {
                not_given.pass_on(remainder);
                givers.next();
            } else {
                not_taken.pass_on(remainder);
                takers.next();
            }
        }
    }

    /// The weight by which these sides miss their shares if they move whole, average slots.
    fn remainders(&self, sides: &[usize]) -> f64 {
        let distances = sides.iter().map(|&side| self.surplus[side].abs() + self.rounding);
        distances.map(|distance| distance % self.largest_remainder).sum()
    }

    /// The slot whose move to the side with least helps most. None does if each weighs more than
    /// what lies between the two sides.
    fn best_single(&mut self) -> Option<(Slot, usize, usize)> {
        let by_surplus = |surplus: &[f64], a: usize, b: usize| surplus[a].total_cmp(&surplus[b]);
        let to = self.takers.iter().copied().min_by(|a, b| by_surplus(&self.surplus, *a, *b))?;
        loop {
            let gap = |from: usize| self.surplus[from] - self.surplus[to];
            let is_even = |from: usize| match self.allowance(from) {
                0.0 => self.surplus[from].max(-self.surplus[to]) <= self.slack,
                allowance => self.surplus[from] <= allowance + self.slack,
            };
            let may_help =
                |&it: &usize| self.lightest[it] + self.rounding < gap(it) && !is_even(it);
            let givers = self.givers.iter().copied().filter(may_help);
            let from = givers.min_by(|a, b| by_surplus(&self.surplus, *b, *a))?;
            let gap = gap(from);
            let is_movable = |slot: &Slot| self.weight(*slot) > 0.0 && self.has_room(to, *slot);
            let slots = || self.left[from].iter().filter(is_movable);
            let distance = |slot: &Slot| (self.weight(*slot) - gap / 2.0).abs();
            let fitting = slots().filter(|slot| self.weight(*slot) + self.rounding < gap);
            if let Some(best) = fitting.min_by(|a, b| distance(a).total_cmp(&distance(b))) {
                return Some((best, from, to));
            }
            self.lightest[from] = slots().map(|it| self.weight(it)).fold(f64::INFINITY, f64::min);
        }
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
            Side { takes: true, ..Side::new(slots, part) }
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
    fn no_new_node_collects_the_remainders_of_all() {
        let ends: Vec<usize> = (1..550).map(|at| at.min(500) * SLOT_COUNT / 500).collect();
        let moves = spread(&sides(&ends, &[1.0; 550]), &[1.0; SLOT_COUNT]);
        let sources = (500..550).map(|node| moves.iter().filter(|it| it.to == node).count());
        let most = sources.max().unwrap();
        assert!(most <= 20, "a node gets slots from {most} others");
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
            for surplus in surplus(&after, Terms::even(&after, &weights)) {
                prop_assert!(surplus <= heaviest * 1.000_001, "{surplus} above, {heaviest}");
            }
            // Nothing is moved in vain: no slot without weight, nothing twice.
            let before = surplus(&before, Terms::even(&before, &weights));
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
