//! Moves the runs of slots that do most to even out the sides' weights and numbers of slots.
//!
//! A side's *error* is the sum of the squares by which it misses its two shares. All figures are in
//! units of the average share, so an error of 0.01 is a tenth too much or too little of one.

use super::Scale;
use crate::balance::{Side, weigh};
use std::collections::BTreeSet;
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

/// The exchange ends after so many rounds, in which each side gives or takes one run.
const MOST_ROUNDS: usize = 8;
/// Once it has added so many ranges to the table of slots, for each side...
const RANGES_PER_SIDE: usize = 3;
/// ...it only relieves sides that have this part of a share too much weight, but lack fewer slots.
const FAR_OFF: f64 = 0.1;
/// A run must lower the error by this much, as when two sides differ by 6 % of a share...
const LEAST_GAIN: f64 = 0.001;
/// ...by this much more for each range that it splits...
const SPLIT_COST: f64 = 0.0005;
/// ...and by this much for each share of weight that would otherwise not have been moved.
const TRANSFER_COST: f64 = 0.01;
/// Weight that a side has no ample memory for counts this many times...
const SHORTAGE_COST: f64 = 50.0;
/// ...from this factor of its share on.
const SHORT_FROM: f64 = 1.02;
/// A side is tried with so many others, which bounds the time.
const PARTNERS: usize = 3;
/// A run begins and ends at one of so many steps through a side's slots, weight or ranges.
const STEPS: usize = 48;

/// An amount of slots.
#[derive(Clone, Copy, Default)]
struct Amount {
    weight: f64,
    slots: f64,
}

/// How far a side is from its shares.
#[derive(Clone, Copy)]
struct Account {
    /// Its share of both.
    share: f64,
    surplus: Amount,
    /// The surplus of weight from which on its memory is short.
    short_from: f64,
}

impl Account {
    /// The account after it has got an amount, or has lost it if `sign` is -1.
    fn with(self, sign: f64, amount: Amount) -> Account {
        let weight = self.surplus.weight + sign * amount.weight;
        Account {
            surplus: Amount { weight, slots: self.surplus.slots + sign * amount.slots },
            ..self
        }
    }

    fn error(self) -> f64 {
        let Amount { weight, slots } = self.surplus;
        let shortage = (weight - self.short_from).max(0.0);
        (weight * weight + slots * slots + SHORTAGE_COST * shortage * shortage) / self.share
    }

    fn needs_relief(self) -> bool {
        self.surplus.weight > FAR_OFF * self.share && self.surplus.slots > -FAR_OFF * self.share
    }

    /// A measure of how much an exchange between two sides could gain.
    fn contrast(self, other: Account) -> f64 {
        let weight = self.surplus.weight / self.share - other.surplus.weight / other.share;
        weight.hypot(self.surplus.slots / self.share - other.surplus.slots / other.share)
    }
}

/// A place between the slots that a side can give, with the sums of those before it.
#[derive(Clone, Copy, Default)]
struct Cut {
    at: usize,
    amount: Amount,
    /// The weight that would leave its first owner, minus the weight that would return to it.
    transferred: f64,
    splits_range: bool,
}

struct Run {
    from: usize,
    to: usize,
    slots: Vec<Slot>,
    amount: Amount,
    gain: f64,
}

struct Exchange<'a> {
    before: &'a [Side],
    /// The side that has had each slot before the resize.
    owners: Vec<usize>,
    pinned: &'a SlotSet,
    weights: &'a [f64],
    /// The average share.
    unit: Amount,
    accounts: Vec<Account>,
}

/// Improves `sides`, which have come from `before`. The `pinned` slots stay where they are.
pub(super) fn even_out(before: &[Side], sides: &mut [Side], scale: Scale<'_>, pinned: &SlotSet) {
    let staying: Vec<usize> = (0..sides.len()).filter(|&at| sides[at].part > 0.0).collect();
    let mut exchange = Exchange::new(before, sides, scale, pinned);
    let mut ranges: Vec<usize> = sides.iter().map(|side| side.slots.ranges().count()).collect();
    let most_ranges = ranges.iter().sum::<usize>() + RANGES_PER_SIDE * staying.len();
    // The sides take turns, or one that cannot get even would use all ranges for small gains.
    let mut turns = staying.clone();
    for _ in 0..MOST_ROUNDS {
        let error = |at: usize| exchange.accounts[at].error();
        turns.sort_by(|&a, &b| error(b).total_cmp(&error(a)));
        let mut changed = BTreeSet::new();
        for side in turns {
            let is_spent = ranges.iter().sum::<usize>() >= most_ranges;
            if is_spent && !exchange.accounts[side].needs_relief() {
                continue;
            }
            let Some(run) = exchange.best_run_of(side, &staying, sides) else { continue };
            for &slot in &run.slots {
                sides[run.from].slots.remove(slot);
                sides[run.to].slots.insert(slot);
            }
            for (at, sign) in [(run.from, -1.0), (run.to, 1.0)] {
                exchange.accounts[at] = exchange.accounts[at].with(sign, run.amount);
                ranges[at] = sides[at].slots.ranges().count();
                changed.insert(at);
            }
        }
        turns = Vec::from_iter(changed);
    }
}

impl<'a> Exchange<'a> {
    fn new(before: &'a [Side], sides: &[Side], scale: Scale<'a>, pinned: &'a SlotSet) -> Self {
        let count = sides.iter().filter(|side| side.part > 0.0).count() as f64;
        let parts: f64 = sides.iter().map(|side| side.part).sum();
        let weight: f64 = sides.iter().map(|side| weigh(&side.slots, scale.weights)).sum();
        let slots: usize = sides.iter().map(|side| side.slots.len()).sum();
        let unit = Amount { weight: weight / count, slots: slots as f64 / count };
        let account = |(side, ample): (&Side, &f64)| {
            let share = side.part / parts * count;
            let surplus = Amount {
                weight: weigh(&side.slots, scale.weights) / unit.weight - share,
                slots: side.slots.len() as f64 / unit.slots - share,
            };
            let short_from = (ample / unit.weight).max(share * SHORT_FROM) - share;
            Account { share, surplus, short_from }
        };
        let accounts = sides.iter().zip(scale.ample).map(account).collect();
        let mut owners = vec![0; SLOT_COUNT];
        for (at, side) in before.iter().enumerate() {
            side.slots.iter().for_each(|slot| owners[slot.index()] = at);
        }
        Exchange { before, owners, pinned, weights: scale.weights, unit, accounts }
    }

    /// The best run between a side and those that differ most from it, in either direction.
    fn best_run_of(&self, side: usize, staying: &[usize], sides: &[Side]) -> Option<Run> {
        // A run that gains enough has a side with half of that error.
        if 2.0 * self.accounts[side].error() < LEAST_GAIN {
            return None;
        }
        let can_trade = |&at: &usize| at != side && (sides[at].takes || sides[side].takes);
        let mut partners: Vec<usize> = staying.iter().copied().filter(can_trade).collect();
        let contrast = |at: usize| self.accounts[side].contrast(self.accounts[at]);
        partners.sort_by(|&a, &b| contrast(b).total_cmp(&contrast(a)));
        let pairs = partners.into_iter().take(PARTNERS).flat_map(|at| [(side, at), (at, side)]);
        let runs = pairs.filter_map(|(from, to)| self.best_run(&sides[from].slots, from, to));
        runs.max_by(|a, b| a.gain.total_cmp(&b.gain))
    }

    /// The run of the slots `held` by one side whose move to another gains most, if any does.
    fn best_run(&self, held: &SlotSet, from: usize, to: usize) -> Option<Run> {
        let may_move = |slot: &Slot| {
            let owner = self.owners[slot.index()];
            let is_allowed = owner == to || self.before[owner].gives && self.before[to].takes;
            is_allowed && !self.pinned.contains(*slot)
        };
        let slots: Vec<Slot> = held.iter().filter(may_move).collect();
        let cuts = self.cuts(&slots, from, to);
        let (giver, taker) = (self.accounts[from], self.accounts[to]);
        let error = giver.error() + taker.error();
        let mut best = None;
        let mut best_gain = LEAST_GAIN;
        for (at, start) in cuts.iter().enumerate() {
            for end in &cuts[at + 1..] {
                let amount = Amount {
                    weight: end.amount.weight - start.amount.weight,
                    slots: end.amount.slots - start.amount.slots,
                };
                let splits = u8::from(start.splits_range) + u8::from(end.splits_range);
                let cost = SPLIT_COST * f64::from(splits)
                    + TRANSFER_COST * (end.transferred - start.transferred);
                let left = giver.with(-1.0, amount).error() + taker.with(1.0, amount).error();
                if error - left - cost > best_gain {
                    best_gain = error - left - cost;
                    best = Some((start.at..end.at, amount));
                }
            }
        }
        let (range, amount) = best?;
        Some(Run { from, to, slots: slots[range].to_vec(), amount, gain: best_gain })
    }

    /// The places in `slots` at which a run may begin or end.
    fn cuts(&self, slots: &[Slot], from: usize, to: usize) -> Vec<Cut> {
        let mut all = vec![Cut::default()];
        for (at, slot) in slots.iter().enumerate() {
            let Cut { amount, transferred, .. } = all[at];
            let weight = self.weights[slot.index()] / self.unit.weight;
            let owner = self.owners[slot.index()];
            let direction = f64::from(i8::from(owner == from) - i8::from(owner == to));
            all.push(Cut {
                at: at + 1,
                amount: Amount {
                    weight: amount.weight + weight,
                    slots: amount.slots + 1.0 / self.unit.slots,
                },
                transferred: transferred + direction * weight,
                splits_range: slots.get(at + 1).is_some_and(|it| it.index() == slot.index() + 1),
            });
        }
        let weight = all[slots.len()].amount.weight;
        let edges: Vec<usize> = all.iter().filter(|it| !it.splits_range).map(|it| it.at).collect();
        let mut chosen = Vec::new();
        for step in 0..=STEPS {
            let weighed = weight * step as f64 / STEPS as f64;
            chosen.extend([
                slots.len() * step / STEPS,
                all.partition_point(|it| it.amount.weight < weighed).min(slots.len()),
                edges[(edges.len() - 1) * step / STEPS],
            ]);
        }
        chosen.sort_unstable();
        chosen.dedup();
        chosen.into_iter().map(|at| all[at]).collect()
    }
}
