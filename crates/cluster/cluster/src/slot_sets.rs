//! Algebra on slot sets, a word at a time.

use tessera_slot::{Slot, SlotRange, SlotSet};

/// The slots of `7` or `9-12`; `None` if the text is malformed.
pub(crate) fn parse_range(text: &str) -> Option<SlotSet> {
    Some(parse_bounds(text)?.slots().collect())
}

/// The slots as `0-5,9`.
pub(crate) fn to_text(slots: &SlotSet) -> String {
    ranges(slots).iter().map(SlotRange::to_string).collect::<Vec<_>>().join(",")
}

/// The range `7` or `9-12`; `None` if the text is malformed.
pub(crate) fn parse_bounds(text: &str) -> Option<SlotRange> {
    let slot = |text: &str| text.parse().ok().and_then(Slot::new);
    let (start, end) = text.split_once('-').unwrap_or((text, text));
    let (start, end) = (slot(start)?, slot(end)?);
    (start <= end).then_some(SlotRange { start, end })
}

/// The slots of a node, and beside them their ranges: those are asked for far more often than the
/// slots change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OwnedSlots {
    /// `None`: it is empty. Most nodes of a large cluster have no slots, and a set takes 2 KiB.
    set: Option<Box<SlotSet>>,
    ranges: Vec<SlotRange>,
    count: usize,
}

impl OwnedSlots {
    pub(crate) fn none() -> OwnedSlots {
        OwnedSlots { set: None, ranges: Vec::new(), count: 0 }
    }

    pub(crate) fn replace(&mut self, set: SlotSet) {
        if *self.set() == set {
            return;
        }
        self.ranges = ranges(&set);
        self.count = self.ranges.iter().map(|range| range.count()).sum();
        self.set = (self.count > 0).then(|| Box::new(set));
    }

    pub(crate) fn set(&self) -> &SlotSet {
        static NONE: SlotSet = SlotSet::EMPTY;
        self.set.as_deref().unwrap_or(&NONE)
    }

    pub(crate) fn ranges(&self) -> &[SlotRange] {
        &self.ranges
    }

    pub(crate) fn contains(&self, slot: Slot) -> bool {
        self.set().contains(slot)
    }

    pub(crate) fn covers(&self, range: SlotRange) -> bool {
        let found = self.ranges.get(self.ranges.partition_point(|own| own.end < range.end));
        found.is_some_and(|own| own.start <= range.start)
    }

    /// Whether any of these slots is among them. For all nodes together that costs a look at each
    /// slot, however many nodes there are.
    pub(crate) fn meets(&self, slots: &SlotSet) -> bool {
        self.ranges.iter().any(|range| slots.meets(*range))
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// The slots in either set.
pub(crate) fn union(a: &SlotSet, b: &SlotSet) -> SlotSet {
    a.combined(b, |a, b| a | b)
}

/// The slots of `a` that are not in `b`.
pub(crate) fn minus(a: &SlotSet, b: &SlotSet) -> SlotSet {
    a.combined(b, |a, b| a & !b)
}

/// The slots in both sets.
pub(crate) fn common(a: &SlotSet, b: &SlotSet) -> SlotSet {
    a.combined(b, |a, b| a & b)
}

/// The slots as maximal ranges in ascending order.
pub(crate) fn ranges(set: &SlotSet) -> Vec<SlotRange> {
    set.ranges().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sets() -> impl Strategy<Value = SlotSet> {
        proptest::collection::vec((0u16..16_384, 0u16..200), 0..20).prop_map(|runs| {
            runs.into_iter()
                .flat_map(|(start, length)| start..start.saturating_add(length).min(16_384))
                .map(Slot::from_low_bits)
                .collect()
        })
    }

    proptest! {
        #[test]
        fn ranges_are_those_of_the_set(set in sets()) {
            prop_assert_eq!(ranges(&set), set.ranges().collect::<Vec<_>>());
        }

        #[test]
        fn algebra_slot_by_slot(a in sets(), b in sets()) {
            let (either, only_a, both) = (union(&a, &b), minus(&a, &b), common(&a, &b));
            for slot in Slot::all() {
                let (in_a, in_b) = (a.contains(slot), b.contains(slot));
                prop_assert_eq!(either.contains(slot), in_a || in_b);
                prop_assert_eq!(only_a.contains(slot), in_a && !in_b);
                prop_assert_eq!(both.contains(slot), in_a && in_b);
            }
        }
    }

    #[test]
    fn ranges_at_the_ends() {
        assert!(ranges(&SlotSet::EMPTY).is_empty());
        assert_eq!(ranges(&SlotSet::FULL), [SlotRange { start: Slot::MIN, end: Slot::MAX }]);
    }
}
