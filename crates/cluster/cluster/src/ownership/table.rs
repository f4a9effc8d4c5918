//! Entries for some of the slots. Tables merge by keeping the higher entry of each slot.
//!
//! The bus and nodes.conf have the same text:
//!
//! ```text
//! entry:range:range+entry:range      3.shard.ID:0-5:9+1.released.FROM.TO.keys:7
//! ```

use super::entry::{Entry, Owner};
use crate::slot_sets::{self, parse_bounds};
use std::collections::BTreeMap;
use std::fmt::Write;
use tessera_slot::{SLOT_COUNT, Slot, SlotRange, SlotSet};

/// Maximal ranges of slots with one entry, in ascending order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SlotTable(Vec<(SlotRange, Entry)>);

/// Skips the runs before a slot, and continues as [`SlotTable::run_from`].
fn advance_to(runs: &mut &[(SlotRange, Entry)], slot: Slot) -> (Slot, Option<Entry>) {
    *runs = &runs[runs.iter().take_while(|(range, _)| range.end < slot).count()..];
    match runs.first() {
        Some((range, entry)) if range.start <= slot => (range.end, Some(*entry)),
        Some((range, _)) => (Slot::from_low_bits(range.start.number() - 1), None),
        None => (Slot::MAX, None),
    }
}

impl SlotTable {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SlotRange, Entry)> {
        self.0.iter().copied()
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<Entry> {
        self.run_from(slot).1
    }

    /// The slots whose state is of a kind.
    pub(crate) fn slots(&self, is_wanted: impl Fn(Owner) -> bool) -> SlotSet {
        let wanted = self.iter().filter(|(_, entry)| is_wanted(entry.owner));
        wanted.map(|(range, _)| range).collect()
    }

    /// The entry of a slot, and the last slot up to which it stays the same.
    fn run_from(&self, slot: Slot) -> (Slot, Option<Entry>) {
        advance_to(&mut &self.0[self.0.partition_point(|(range, _)| range.end < slot)..], slot)
    }

    fn push(&mut self, range: SlotRange, entry: Entry) {
        match self.0.last_mut() {
            Some((last, same)) if *same == entry && last.end.index() + 1 == range.start.index() => {
                last.end = range.end;
            }
            _ => self.0.push((range, entry)),
        }
    }

    /// Appends entries for a range. `run_from` is as [`SlotTable::run_from`].
    fn fill(&mut self, range: SlotRange, mut run_from: impl FnMut(Slot) -> (Slot, Option<Entry>)) {
        let mut next = Some(range.start);
        while let Some(start) = next.filter(|slot| *slot <= range.end) {
            let (end, entry) = run_from(start);
            if let Some(entry) = entry {
                self.push(SlotRange { start, end: end.min(range.end) }, entry);
            }
            next = Slot::new(end.number() + 1);
        }
    }

    /// The table that `change` makes of these slots. It has no others.
    pub(crate) fn map(
        &self,
        slots: &SlotSet,
        change: impl Fn(Option<Entry>) -> Option<Entry>,
    ) -> SlotTable {
        let mut table = SlotTable::default();
        for range in slot_sets::ranges(slots) {
            table.fill(range, |slot| {
                let (end, entry) = self.run_from(slot);
                (end, change(entry))
            });
        }
        table
    }

    /// The table that `choose` makes of each slot's entry in this table and in another.
    pub(crate) fn zip(
        &self,
        other: &SlotTable,
        choose: impl Fn(Option<Entry>, Option<Entry>) -> Option<Entry>,
    ) -> SlotTable {
        let mut table = SlotTable::default();
        let (mut our_runs, mut their_runs) = (&self.0[..], &other.0[..]);
        table.fill(SlotRange { start: Slot::MIN, end: Slot::MAX }, |slot| {
            let (our_end, ours) = advance_to(&mut our_runs, slot);
            let (their_end, theirs) = advance_to(&mut their_runs, slot);
            (our_end.min(their_end), choose(ours, theirs))
        });
        table
    }

    pub(crate) fn merged(&self, other: &SlotTable) -> SlotTable {
        self.zip(other, Option::max)
    }

    /// The entries that are higher than those of another table.
    pub(crate) fn newer_than(&self, other: &SlotTable) -> SlotTable {
        let mut table = SlotTable::default();
        for (range, ours) in self.iter() {
            table.fill(range, |slot| {
                let (end, theirs) = other.run_from(slot);
                (end, (Some(ours) > theirs).then_some(ours))
            });
        }
        table
    }

    pub(crate) fn to_text(&self) -> String {
        let mut texts = BTreeMap::new();
        for (range, entry) in self.iter() {
            let text = texts.entry(entry).or_insert_with(|| entry.to_string());
            write!(text, ":{range}").expect("a string has room");
        }
        texts.into_values().collect::<Vec<_>>().join("+")
    }

    /// Reads [`SlotTable::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<SlotTable> {
        let mut runs = Vec::new();
        for group in text.split_terminator('+') {
            let (entry, ranges) = group.split_once(':')?;
            let entry = Entry::parse(entry)?;
            for range in ranges.split(':') {
                if runs.len() == SLOT_COUNT {
                    return None;
                }
                runs.push((parse_bounds(range)?, entry));
            }
        }
        runs.sort_unstable();
        if !runs.is_sorted_by(|one, next| one.0.end < next.0.start) {
            return None;
        }
        let mut table = SlotTable::default();
        for (range, entry) in runs {
            table.push(range, entry);
        }
        Some(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::ShardId;
    use crate::ownership::entry::Transfer;
    use proptest::prelude::*;
    use tessera_slot::NodeId;

    const ONE: ShardId = ShardId(NodeId([1; 20]));
    const TWO: ShardId = ShardId(NodeId([2; 20]));
    const OWNERS: [Owner; 4] = [
        Owner::Shard(ONE),
        Owner::ByEpoch(TWO),
        Owner::Released { from: ONE, to: TWO, transfer: Transfer::ByKey },
        Owner::Released { from: TWO, to: ONE, transfer: Transfer::Whole(NodeId([3; 20])) },
    ];

    proptest! {
        #[test]
        fn merging_keeps_the_highest_entry_of_each_slot(
            writes in prop::collection::vec((0..32u16, 1..9u16, 1..4u64, 0..4usize), 0..12)
        ) {
            let mut table = SlotTable::default();
            let mut model = vec![None; SLOT_COUNT];
            for (start, count, version, owner) in writes {
                // The slots wrap around, so both ends are covered.
                let numbers = (start..start + count).map(|number| number + 16_368);
                let slots: SlotSet = numbers.map(Slot::from_low_bits).collect();
                let entry = Some(Entry { version, owner: OWNERS[owner] });
                table = table.merged(&table.map(&slots, |_| entry));
                for slot in slots.iter() {
                    model[slot.index()] = model[slot.index()].max(entry);
                }
            }
            prop_assert!(Slot::all().all(|slot| table.get(slot) == model[slot.index()]));
            prop_assert_eq!(SlotTable::parse(&table.to_text()), Some(table));
        }
    }

    #[test]
    fn a_slot_with_two_entries_is_malformed() {
        let text = |last: u16| format!("3.shard.{0}:0-5+6.shard.{0}:{last}", ONE.0);
        assert!(SlotTable::parse(&text(6)).is_some());
        assert_eq!(SlotTable::parse(&text(5)), None);
    }
}
