//! A shard's register: the highest ballot that a node has promised, and the newest record of the
//! in-sync set that it has heard. Nodes merge registers by keeping the maximum of each part.
//!
//! The bus and nodes.conf have the same text:
//!
//! ```text
//! shard/term/node[/term/node/version/node.incarnation+…/witness+…/witness+…]
//!       promised  ballot            members            witnesses joining
//! ```
//!
//! Pings to nodes with slot versions add `/slots`. nodes.conf has these in a variable of their own,
//! so that older releases can read the file.

use crate::node::ShardId;
use crate::ownership::table::SlotTable;
use std::collections::BTreeSet;
use tessera_slot::{DataCopy, Incarnation, NodeId};

/// The most witnesses of a shard. A majority of so many survives three failures.
pub(crate) const MOST_WITNESSES: usize = 7;
/// The highest term or version that is read. Counting on from there cannot overflow.
const HIGHEST: u64 = 1 << 62;

/// A node's bid to lead its shard. The name breaks ties, so no two nodes have the same ballot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Ballot {
    pub(crate) term: u64,
    pub(crate) node: NodeId,
}

/// The in-sync set of a shard, as one of its primaries has written it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Record {
    /// The ballot of the primary.
    pub(crate) ballot: Ballot,
    /// Counts the records of this ballot.
    pub(crate) version: u64,
    /// The copies that have every committed write, sorted. None: durable writes are off.
    pub(crate) members: Vec<DataCopy>,
    /// The nodes whose majority stores this record and elects its successor.
    pub(crate) witnesses: Vec<NodeId>,
    /// The witnesses that take over. A quorum needs a majority of these too.
    pub(crate) joining: Vec<NodeId>,
    /// The last known entry of each slot that the shard has released, acquired or declined.
    pub(crate) slots: SlotTable,
}

impl Record {
    /// The record's place in the order of all records of its shard.
    fn stamp(&self) -> (Ballot, u64) {
        (self.ballot, self.version)
    }

    pub(crate) fn has_node(&self, node: NodeId) -> bool {
        self.members.iter().any(|copy| copy.node == node)
    }

    /// The present and the joining witnesses. A node may come twice.
    pub(crate) fn all_witnesses(&self) -> impl Iterator<Item = NodeId> {
        self.witnesses.iter().chain(&self.joining).copied()
    }

    pub(crate) fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        is_majority(&self.witnesses, nodes)
            && (self.joining.is_empty() || is_majority(&self.joining, nodes))
    }

    pub(crate) fn replace_witness(&mut self, old: NodeId, new: NodeId) {
        for list in [&mut self.witnesses, &mut self.joining] {
            if let Some(witness) = list.iter_mut().find(|witness| **witness == old) {
                *witness = new;
            }
            list.sort_unstable();
            list.dedup();
        }
    }

    /// Takes out a witness that an operator has removed from the cluster. True if it was one.
    pub(crate) fn forget(&mut self, node: NodeId) -> bool {
        let was_witness = self.all_witnesses().any(|witness| witness == node);
        self.witnesses.retain(|witness| *witness != node);
        self.joining.retain(|witness| *witness != node);
        if self.witnesses.is_empty() {
            self.witnesses.push(self.ballot.node);
        }
        was_witness
    }
}

/// Whether most of the witnesses are among these nodes.
pub(crate) fn is_majority(witnesses: &[NodeId], nodes: &BTreeSet<NodeId>) -> bool {
    witnesses.iter().filter(|witness| nodes.contains(witness)).count() > witnesses.len() / 2
}

/// A node's knowledge of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Register {
    /// No record of a lower ballot is confirmed any more. It is never below the record's ballot.
    pub(crate) promised: Ballot,
    pub(crate) record: Option<Record>,
}

impl Register {
    /// The record, if it says that the shard's writes are durable.
    pub(crate) fn active(&self) -> Option<&Record> {
        self.record.as_ref().filter(|record| !record.members.is_empty())
    }

    /// The record's slot entries, if it has any.
    pub(crate) fn slots(&self) -> Option<&SlotTable> {
        self.record.as_ref().map(|record| &record.slots).filter(|slots| !slots.is_empty())
    }

    fn stamp(&self) -> Option<(Ballot, u64)> {
        self.record.as_ref().map(Record::stamp)
    }

    /// Whether both have promised the same ballot and stored the same record.
    pub(crate) fn agrees_with(&self, other: &Register) -> bool {
        self.promised == other.promised && self.stamp() == other.stamp()
    }

    pub(crate) fn has_older_record_than(&self, other: &Register) -> bool {
        self.stamp() < other.stamp()
    }

    /// Keeps the higher ballot and the newer record. True if anything has changed.
    pub(crate) fn merge(&mut self, other: &Register) -> bool {
        let (is_higher, is_newer) =
            (other.promised > self.promised, self.has_older_record_than(other));
        self.promised = self.promised.max(other.promised);
        if is_newer {
            self.record.clone_from(&other.record);
        } else if self.stamp() == other.stamp() && self.slots().is_none() && other.slots().is_some()
        {
            // A node without slot versions has passed the record on.
            self.record.clone_from(&other.record);
            return true;
        }
        is_higher || is_newer
    }

    pub(crate) fn to_text(&self, shard: ShardId) -> String {
        let head = format!("{}/{}/{}", shard.0, self.promised.term, self.promised.node);
        let Some(Record { ballot, version, members, witnesses, joining, .. }) = &self.record else {
            return head;
        };
        let members = join(members, |copy| format!("{}.{}", copy.node, copy.incarnation.0));
        let [witnesses, joining] = [witnesses, joining].map(|ids| join(ids, NodeId::to_string));
        format!("{head}/{}/{}/{version}/{members}/{witnesses}/{joining}", ballot.term, ballot.node)
    }

    /// Reads [`Register::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<(ShardId, Register)> {
        let fields: Vec<&str> = text.splitn(10, '/').collect();
        let (&[shard, term, node], rest) = fields.split_first_chunk()?;
        let promised = ballot(term, node)?;
        let record = match *rest {
            [] => None,
            [term, node, version, members, witnesses, joining, ref slots @ ..] => Some(Record {
                ballot: ballot(term, node).filter(|ballot| *ballot <= promised)?,
                version: number(version)?,
                members: list(members, DataCopy::MOST, member)?,
                witnesses: names(witnesses).filter(|names| !names.is_empty())?,
                joining: names(joining)?,
                slots: match slots.first() {
                    Some(text) => SlotTable::parse(text).filter(|slots| !slots.is_empty())?,
                    None => SlotTable::default(),
                },
            }),
            _ => return None,
        };
        Some((ShardId(shard.parse().ok()?), Register { promised, record }))
    }
}

fn join<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    items.iter().map(text).collect::<Vec<_>>().join("+")
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number| *number <= HIGHEST)
}

fn ballot(term: &str, node: &str) -> Option<Ballot> {
    Some(Ballot { term: number(term)?, node: node.parse().ok()? })
}

fn member(text: &str) -> Option<DataCopy> {
    let (node, incarnation) = text.split_once('.')?;
    Some(DataCopy { node: node.parse().ok()?, incarnation: Incarnation(incarnation.parse().ok()?) })
}

fn names(text: &str) -> Option<Vec<NodeId>> {
    list(text, MOST_WITNESSES, |name| name.parse().ok())
}

/// Reads at most `most` items in ascending order. A repeated witness would count twice.
fn list<T: Ord>(text: &str, most: usize, item: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    let items: Vec<T> =
        text.split_terminator('+').take(most + 1).map(item).collect::<Option<_>>()?;
    (items.len() <= most && items.is_sorted_by(|one, next| one < next)).then_some(items)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::id;

    fn register(term: u64, version: u64) -> Register {
        let ballot = Ballot { term, node: id(1) };
        let members = vec![DataCopy { node: id(1), incarnation: Incarnation(7) }];
        let (witnesses, joining) = (vec![id(1), id(2), id(3)], vec![id(3), id(4), id(5)]);
        let record =
            Record { slots: SlotTable::default(), ballot, version, members, witnesses, joining };
        Register { promised: ballot, record: Some(record) }
    }

    #[test]
    fn the_text_is_read_as_it_was_written_and_nothing_else_is() {
        let shard = ShardId(id(9));
        for register in [Register::default(), register(3, 4)] {
            assert_eq!(Register::parse(&register.to_text(shard)), Some((shard, register)));
        }
        let text = register(3, 4).to_text(shard);
        let faults = [
            text.replacen("/3/", "/2/", 1),
            text.replace(&id(2).to_string(), &id(1).to_string()),
            text.replace("/4/", "/18446744073709551615/"),
            format!("{text}/"),
            text[..text.len() - 1].to_owned(),
        ];
        for fault in faults {
            assert_eq!(Register::parse(&fault), None, "{fault}");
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
