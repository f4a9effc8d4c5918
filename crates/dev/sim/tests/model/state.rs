//! The state of one shard and its witnesses.

use std::fmt;

/// The most nodes with data that a state has room for.
pub(crate) const NODES: usize = 3;
/// The most witnesses that a state has room for.
pub(crate) const WITNESSES: usize = 6;
/// The most records that a state has room for.
pub(crate) const RECORDS: usize = 7;

/// A set of numbers below 8.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Set(pub(crate) u8);

impl Set {
    pub(crate) const EMPTY: Set = Set(0);

    pub(crate) fn has(self, number: u8) -> bool {
        self.0 & 1 << number != 0
    }

    pub(crate) fn with(self, number: u8) -> Set {
        Set(self.0 | 1 << number)
    }

    pub(crate) fn without(self, number: u8) -> Set {
        Set(self.0 & !(1 << number))
    }

    pub(crate) fn union(self, other: Set) -> Set {
        Set(self.0 | other.0)
    }

    pub(crate) fn includes(self, other: Set) -> bool {
        other.0 & !self.0 == 0
    }

    pub(crate) fn is_majority_of(self, all: Set) -> bool {
        2 * (self.0 & all.0).count_ones() > all.0.count_ones()
    }

    pub(crate) fn iter(mut self) -> impl Iterator<Item = u8> {
        std::iter::from_fn(move || {
            let lowest = (self != Set::EMPTY).then_some(self.0.trailing_zeros() as u8)?;
            self = self.without(lowest);
            Some(lowest)
        })
    }
}

impl fmt::Debug for Set {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_set().entries(self.iter()).finish()
    }
}

/// A log, as the set of its writes. Writes are numbered in the order of time, which is also their
/// order in any log. A prefix of a primary's log stands for an offset in it.
pub(crate) type Log = Set;

impl Log {
    pub(crate) fn is_prefix_of(self, other: Log) -> bool {
        let up_to_last = (self.0 + 1).next_power_of_two() - 1;
        other.0 & up_to_last == self.0
    }

    /// Its prefixes, from the empty one to itself.
    pub(crate) fn prefixes(self) -> impl Iterator<Item = Log> {
        self.iter().map(move |write| Set(self.0 & ((1 << write) - 1))).chain([self])
    }
}

/// The number of a copy of the data, which is a node in its first or second incarnation. A first
/// incarnation has the number of its node.
pub(crate) fn copy(node: u8, incarnation: u8) -> u8 {
    node + incarnation * NODES as u8
}

/// The record that witnesses store. Records are ordered by ballot, then by version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Record {
    /// Only the order of ballots matters, so a number stands for (term, node).
    pub(crate) ballot: u8,
    /// The first record of a ballot has version 1.
    pub(crate) version: u8,
    /// The copies that are in sync.
    pub(crate) members: Set,
    pub(crate) witnesses: Set,
    /// The joining witnesses; empty if there are none.
    pub(crate) joining: Set,
}

/// The place of a record in `State::records`.
pub(crate) type RecordIndex = u8;

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Witness {
    pub(crate) promised: u8,
    pub(crate) record: RecordIndex,
    /// The candidates that have its reply with their ballot as its promise.
    pub(crate) candidates: Set,
    /// The pending records whose primaries have its confirmation.
    pub(crate) confirmed: Set,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Candidacy {
    pub(crate) ballot: u8,
    /// The newest record in the witnesses' replies.
    pub(crate) newest: RecordIndex,
}

/// The state of a node that takes itself for the primary.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Primary {
    /// The version of the last committed record of its ballot; 0 before the first.
    pub(crate) committed: u8,
    /// Whether it has committed a record since its promotion, in this ballot or an earlier one.
    pub(crate) is_established: bool,
    /// The copies that it counted in its earlier ballots, until it commits a record in this one.
    pub(crate) carried: Set,
    /// The log with which it was promoted.
    pub(crate) inherited: Log,
    /// The name of that log.
    pub(crate) inherited_name: u8,
    pub(crate) commit_offset: Log,
    /// The offset that each copy has acknowledged.
    pub(crate) acknowledged: [Log; 2 * NODES],
    /// The copies that it has found caught up, and has not written into a record yet.
    pub(crate) admitted: Set,
    /// The copies whose leases it holds.
    pub(crate) leases: Set,
}

impl Primary {
    /// A primary whose record of this version is committed, and that has no acknowledgement yet.
    pub(crate) fn established(committed: u8, inherited: Log) -> Primary {
        Primary { committed, is_established: true, inherited, ..Primary::default() }
    }
}

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Node {
    pub(crate) incarnation: u8,
    pub(crate) log: Log,
    /// The name of its log, which is the ballot in which its last primary was promoted.
    pub(crate) name: u8,
    /// The primaries whose stamps it would echo, although they lacked an acknowledged write then.
    pub(crate) stale_stamps: Set,
    /// The last record that it has written; at first the shard's first record.
    pub(crate) record: RecordIndex,
    /// The nodes that may hold a lease from it, as far as it knows.
    pub(crate) leased_to: Set,
    pub(crate) candidacy: Option<Candidacy>,
    pub(crate) primary: Option<Primary>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct State {
    pub(crate) nodes: [Node; NODES],
    pub(crate) witnesses: [Witness; WITNESSES],
    /// Every record that was ever written. Any of them can arrive anywhere at any time.
    pub(crate) records: [Record; RECORDS],
    pub(crate) record_count: u8,
    /// The longest log that clients were told of, by replies to writes or to reads.
    pub(crate) told: Log,
    /// The highest ballot in which that log has grown.
    pub(crate) told_in: u8,
    pub(crate) used: Used,
}

/// How much of a model's bounds a run has used.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Used {
    pub(crate) ballots: Set,
    pub(crate) member_changes: u8,
    pub(crate) witness_changes: u8,
    pub(crate) writes: u8,
    pub(crate) losses: u8,
}

impl State {
    pub(crate) fn node(&self, node: u8) -> &Node {
        &self.nodes[node as usize]
    }

    pub(crate) fn node_mut(&mut self, node: u8) -> &mut Node {
        &mut self.nodes[node as usize]
    }

    pub(crate) fn record(&self, index: RecordIndex) -> Record {
        self.records[index as usize]
    }

    /// The last record that a node has written.
    pub(crate) fn record_of(&self, node: u8) -> Record {
        self.record(self.node(node).record)
    }

    pub(crate) fn newer(&self, one: RecordIndex, other: RecordIndex) -> RecordIndex {
        if self.record(one) < self.record(other) { other } else { one }
    }

    /// The records of a node's ballot, from a version on.
    pub(crate) fn records_since(&self, node: u8, version: u8) -> impl Iterator<Item = &Record> {
        let ballot = self.record_of(node).ballot;
        let written = self.records[..self.record_count as usize].iter();
        written.filter(move |record| record.ballot == ballot && record.version >= version)
    }

    pub(crate) fn witnesses_with(&self, has: impl Fn(&Witness) -> bool) -> Set {
        let found = (0..WITNESSES as u8).filter(|witness| has(&self.witnesses[*witness as usize]));
        found.fold(Set::EMPTY, Set::with)
    }

    /// The copy that a node has now.
    pub(crate) fn copy_of(&self, node: u8) -> u8 {
        copy(node, self.node(node).incarnation)
    }
}
