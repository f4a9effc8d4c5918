//! A Paxos register: the highest ballot that a node has promised, and the newest record that it has
//! heard. Nodes merge registers by keeping the maximum of each part. A record names the witnesses
//! that store it, and these change by joint consensus.
//!
//! Each shard has a register (`in_sync`). The cluster as a whole has two (`cluster_wide.rs`), for
//! its voters and its shared settings. The bus and the files have the same text:
//!
//! ```text
//! name/term/node[/term/node/version/content/witness+…/witness+…]
//!      promised  ballot                     witnesses joining
//! ```

mod cluster_wide;
#[cfg(test)]
mod tests;

pub(crate) use cluster_wide::ClusterRegister;
use std::collections::BTreeSet;
use std::fmt::{self, Write};
use tessera_slot::NodeId;

/// The most witnesses of a register. A majority of so many survives three failures.
pub(crate) const MOST_WITNESSES: usize = 7;
/// The highest term or version that is read. Counting on from there cannot overflow.
const HIGHEST: u64 = 1 << 62;
/// The bytes of a register with seven witnesses and three members.
const USUAL_TEXT: usize = 640;

/// A node's bid to write records. The name breaks ties, so no two nodes have the same ballot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Ballot {
    pub(crate) term: u64,
    pub(crate) node: NodeId,
}

/// The value that a register decides.
pub(crate) trait Content: Clone {
    /// A text without spaces, commas and slashes.
    fn to_text(&self) -> String;

    /// Reads [`Content::to_text`]; `None` if it is malformed.
    fn parse(text: &str) -> Option<Self>;
}

/// A value, as the holder of a ballot has written it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Record<C> {
    pub(crate) ballot: Ballot,
    /// Counts the records of this ballot.
    pub(crate) version: u64,
    pub(crate) content: C,
    /// The nodes whose majority stores this record and elects its successor.
    pub(crate) witnesses: Vec<NodeId>,
    /// The witnesses that take over. A quorum needs a majority of these too.
    pub(crate) joining: Vec<NodeId>,
}

impl<C> Record<C> {
    /// The record's place in the order of all records of its register.
    fn stamp(&self) -> (Ballot, u64) {
        (self.ballot, self.version)
    }

    /// The present and the joining witnesses. A node may come twice.
    pub(crate) fn all_witnesses(&self) -> impl Iterator<Item = NodeId> {
        self.witnesses.iter().chain(&self.joining).copied()
    }

    pub(crate) fn has_witness(&self, node: NodeId) -> bool {
        self.all_witnesses().any(|witness| witness == node)
    }

    pub(crate) fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        is_majority(&self.witnesses, nodes)
            && (self.joining.is_empty() || is_majority(&self.joining, nodes))
    }

    /// Takes one of the two steps toward other witnesses. Each must follow a commit, so that
    /// successive quorums overlap.
    pub(crate) fn approach(&mut self, wanted: Vec<NodeId>) {
        if !self.joining.is_empty() {
            self.witnesses = std::mem::take(&mut self.joining);
        } else if wanted != self.witnesses {
            self.joining = wanted;
        }
    }

    /// Takes out a witness that an operator has removed from the cluster. True if it was one.
    pub(crate) fn forget(&mut self, node: NodeId) -> bool {
        let was_witness = self.has_witness(node);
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

/// A node's copy of a register.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Register<C> {
    /// No record of a lower ballot is confirmed any more. It is never below the record's ballot.
    pub(crate) promised: Ballot,
    pub(crate) record: Option<Record<C>>,
}

impl<C> Default for Register<C> {
    fn default() -> Register<C> {
        Register { promised: Ballot::default(), record: None }
    }
}

impl<C: Content> Register<C> {
    pub(crate) fn stamp(&self) -> Option<(Ballot, u64)> {
        self.record.as_ref().map(Record::stamp)
    }

    /// Whether both have promised the same ballot and stored the same record.
    pub(crate) fn agrees_with(&self, other: &Register<C>) -> bool {
        self.promised == other.promised && self.stamp() == other.stamp()
    }

    pub(crate) fn has_older_record_than(&self, other: &Register<C>) -> bool {
        self.stamp() < other.stamp()
    }

    /// Keeps the higher ballot and the newer record. True if anything has changed.
    pub(crate) fn merge(&mut self, other: &Register<C>) -> bool {
        let is_higher = other.promised > self.promised;
        let is_newer = self.has_older_record_than(other);
        self.promised = self.promised.max(other.promised);
        if is_newer {
            self.record.clone_from(&other.record);
        }
        is_higher || is_newer
    }

    pub(crate) fn to_text(&self, name: NodeId) -> String {
        let mut text = String::with_capacity(USUAL_TEXT);
        self.write(name, &mut text).expect("a string has room");
        text
    }

    fn write(&self, name: NodeId, out: &mut String) -> fmt::Result {
        write!(out, "{name}/{}/{}", self.promised.term, self.promised.node)?;
        let Some(Record { ballot, version, content, witnesses, joining }) = &self.record else {
            return Ok(());
        };
        write!(out, "/{}/{}/{version}/{}", ballot.term, ballot.node, content.to_text())?;
        for ids in [witnesses, joining] {
            out.push('/');
            for (at, id) in ids.iter().enumerate() {
                write!(out, "{}{id}", if at > 0 { "+" } else { "" })?;
            }
        }
        Ok(())
    }

    /// Reads [`Register::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<(NodeId, Register<C>)> {
        let fields: Vec<&str> = text.splitn(10, '/').collect();
        let (&[name, term, node], rest) = fields.split_first_chunk()?;
        let promised = ballot(term, node)?;
        let record = match *rest {
            [] => None,
            [term, node, version, content, witnesses, joining] => Some(Record {
                ballot: ballot(term, node).filter(|ballot| *ballot <= promised)?,
                version: number(version)?,
                content: C::parse(content)?,
                witnesses: names(witnesses).filter(|names| !names.is_empty())?,
                joining: names(joining)?,
            }),
            _ => return None,
        };
        Some((name.parse().ok()?, Register { promised, record }))
    }
}

pub(crate) fn join<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    items.iter().map(text).collect::<Vec<_>>().join("+")
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number| *number <= HIGHEST)
}

fn ballot(term: &str, node: &str) -> Option<Ballot> {
    Some(Ballot { term: number(term)?, node: node.parse().ok()? })
}

fn names(text: &str) -> Option<Vec<NodeId>> {
    list(text, MOST_WITNESSES, |name| name.parse().ok())
}

/// Reads at most `most` items in ascending order. A repeated witness would count twice.
pub(crate) fn list<T: Ord>(
    text: &str,
    most: usize,
    item: impl Fn(&str) -> Option<T>,
) -> Option<Vec<T>> {
    let items: Vec<T> =
        text.split_terminator('+').take(most + 1).map(item).collect::<Option<_>>()?;
    (items.len() <= most && items.is_sorted_by(|one, next| one < next)).then_some(items)
}
