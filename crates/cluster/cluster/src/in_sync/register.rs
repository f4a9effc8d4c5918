//! The content of a shard's register: its in-sync set, written as `node.incarnation+…`, and its
//! slot entries.
//!
//! Pings to nodes with slot versions add `/slots` to the register's text. nodes.conf has these in a
//! variable of their own, so that older releases can read the file.

use crate::node::ShardId;
use crate::ownership::table::SlotTable;
use crate::register::{self, Content, join, list};
use tessera_slot::{DataCopy, Incarnation, NodeId};

/// The number of fields that precede the slots.
const FIELDS: usize = 9;

pub(crate) type Record = register::Record<Shard>;
pub(crate) type Register = register::Register<Shard>;

/// The state of a shard, as one of its primaries has written it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Shard {
    /// The copies that have every committed write, sorted. None: durable writes are off.
    pub(crate) members: Vec<DataCopy>,
    /// The last known entry of each slot that the shard has released, acquired or declined.
    pub(crate) slots: SlotTable,
}

impl Content for Shard {
    fn to_text(&self) -> String {
        join(&self.members, |copy| format!("{}.{}", copy.node, copy.incarnation.0))
    }

    fn parse(text: &str) -> Option<Shard> {
        Some(Shard { members: list(text, DataCopy::MOST, member)?, slots: SlotTable::default() })
    }
}

fn member(text: &str) -> Option<DataCopy> {
    let (node, incarnation) = text.split_once('.')?;
    Some(DataCopy { node: node.parse().ok()?, incarnation: Incarnation(incarnation.parse().ok()?) })
}

impl Record {
    pub(crate) fn has_node(&self, node: NodeId) -> bool {
        self.content.members.iter().any(|copy| copy.node == node)
    }
}

impl Register {
    /// The record, if it says that the shard's writes are durable.
    pub(crate) fn active(&self) -> Option<&Record> {
        self.record.as_ref().filter(|record| !record.content.members.is_empty())
    }

    /// The record, if it decides anything.
    pub(crate) fn binding(&self) -> Option<&Record> {
        self.active().or(self.slots().and(self.record.as_ref()))
    }

    /// The record's slot entries, if it has any.
    pub(crate) fn slots(&self) -> Option<&SlotTable> {
        self.record.as_ref().map(|record| &record.content.slots).filter(|slots| !slots.is_empty())
    }

    /// Merges, and completes a record that a node without slot versions has passed on.
    pub(crate) fn merge_with_slots(&mut self, other: &Register) -> bool {
        let has_changed = self.merge(other);
        if self.stamp() == other.stamp() && self.slots().is_none() && other.slots().is_some() {
            self.record.clone_from(&other.record);
            return true;
        }
        has_changed
    }

    /// Reads a register that may be followed by its slots; `None` if it is malformed.
    pub(crate) fn parse_with_slots(text: &str) -> Option<(ShardId, Register)> {
        let end = text.match_indices('/').nth(FIELDS - 1).map_or(text.len(), |(at, _)| at);
        let (shard, mut register) = Register::parse(&text[..end])?;
        if let Some(slots) = text[end..].strip_prefix('/') {
            let slots = SlotTable::parse(slots).filter(|slots| !slots.is_empty())?;
            register.record.as_mut()?.content.slots = slots;
        }
        Some((ShardId(shard), register))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::register::Ballot;
    use crate::testing::id;

    fn register(term: u64, version: u64) -> Register {
        let ballot = Ballot { term, node: id(1) };
        let members = vec![DataCopy { node: id(1), incarnation: Incarnation(7) }];
        let (witnesses, joining) = (vec![id(1), id(2), id(3)], vec![id(3), id(4), id(5)]);
        let content = Shard { members, slots: SlotTable::default() };
        let record = Record { ballot, version, content, witnesses, joining };
        Register { promised: ballot, record: Some(record) }
    }

    #[test]
    fn the_text_is_read_as_it_was_written_and_nothing_else_is() {
        let shard = ShardId(id(9));
        for register in [Register::default(), register(3, 4)] {
            assert_eq!(
                Register::parse_with_slots(&register.to_text(shard.0)),
                Some((shard, register))
            );
        }
        let text = register(3, 4).to_text(shard.0);
        let faults = [
            text.replacen("/3/", "/2/", 1),
            text.replace(&id(2).to_string(), &id(1).to_string()),
            text.replace("/4/", "/18446744073709551615/"),
            format!("{text}/"),
            text[..text.len() - 1].to_owned(),
        ];
        for fault in faults {
            assert_eq!(Register::parse_with_slots(&fault), None, "{fault}");
        }
    }

    #[test]
    fn a_later_term_beats_any_version_and_a_promise_is_never_taken_back() {
        let mut mine = register(1, 9);
        mine.promised.term = 5;
        assert!(mine.merge(&register(2, 1)));
        assert_eq!((mine.promised.term, &mine.record), (5, &register(2, 1).record));
        assert!(!mine.merge(&register(1, 10)));
    }

    #[test]
    fn a_quorum_has_a_majority_of_both_lists() {
        let record = register(1, 1).record.expect("it has one");
        let is_quorum = |nodes: &[u8]| record.is_quorum(&nodes.iter().copied().map(id).collect());
        assert!(is_quorum(&[2, 3, 4]));
        assert!(!is_quorum(&[1, 2, 3]) && !is_quorum(&[3, 4, 5]));
    }
}
