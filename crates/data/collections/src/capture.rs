//! Reading a large value in steps as it stood at one moment, while it is changed.
//!
//! A capture begins at once, whatever the size of the value. From then on it is read a step at a
//! time, and a change of a part that is still to be read puts the old one aside first. So memory
//! grows with what is changed meanwhile ([`OldParts`]), and no change costs more than its own part.
//! Each part is shown exactly once. Lists and streams come in their order, hashes and sets in any,
//! sorted sets nearly from the last member to the first.
//!
//! Deliberately not here: which values are large enough for it, and how parts are written.

use crate::listpack::Element;
use crate::module::{CopyCount, Module};
use crate::{CopyLimit, Idempotence, NodeRef, StreamHistory, StreamId};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_memory::Adjustment;

/// A part of a value, in the order in which RDB files have them: first the number of nodes, members
/// or fields, then these. A stream has the number of nodes, the nodes, the history, then each group
/// with its pending entries, and its consumers with the ids that each has.
#[derive(Debug, Clone, Copy)]
pub enum ValuePart<'a> {
    /// How many nodes, members or fields follow.
    Length(u64),
    /// A node of a list.
    ListNode(NodeRef<'a>),
    /// A member of a set.
    Member(&'a [u8]),
    /// A field of a hash.
    Field {
        /// Its name.
        name: Element<'a>,
        /// Its value.
        value: Element<'a>,
        /// When it expires, Unix ms.
        expiry: Option<u64>,
    },
    /// A member of a sorted set.
    Scored {
        /// The member.
        member: &'a [u8],
        /// Its score.
        score: f64,
    },
    /// A node of a stream.
    Node {
        /// The id to which those of its entries are relative.
        first: StreamId,
        /// Its listpack.
        listpack: &'a [u8],
    },
    /// The history of a stream, and how many groups follow.
    History {
        /// The stream's length, last id and counters.
        history: StreamHistory,
        /// The id of the first entry that is still there.
        first_id: StreamId,
        /// How many groups follow.
        groups: u64,
    },
    /// A group of a stream.
    Group {
        /// Its name.
        name: &'a [u8],
        /// The last id that was delivered.
        last_id: StreamId,
        /// How many entries it has read, if that is known.
        entries_read: Option<u64>,
        /// How many entries that are not acknowledged follow.
        pending: u64,
    },
    /// An entry that was delivered and not acknowledged.
    Pending {
        /// Its id.
        id: StreamId,
        /// When it was delivered last, Unix ms.
        time: i64,
        /// How often it was delivered.
        count: u64,
    },
    /// How many consumers of the group follow.
    Consumers(u64),
    /// A consumer.
    Consumer {
        /// Its name.
        name: &'a [u8],
        /// When it last asked for anything, Unix ms.
        seen: i64,
        /// When it last got anything, Unix ms.
        active: Option<i64>,
        /// How many ids follow.
        pending: u64,
    },
    /// The id of an entry that the consumer has not acknowledged.
    Owned(StreamId),
    /// The records of a stream's producers. They come last, if it has any.
    Idempotence(&'a Idempotence),
    /// All of a module's value. The reader copies it, and writes the copy when nothing is locked.
    /// It keeps a clone of the count meanwhile.
    Module(&'a Module, &'a CopyCount),
}

/// The cost of passing over a part that is not shown.
pub(crate) const LEFT_OUT: usize = 32;

impl ValuePart<'_> {
    /// Shows it. Gives its cost.
    pub(crate) fn show(self, see: &mut dyn FnMut(ValuePart<'_>)) -> usize {
        let cost = self.cost();
        see(self);
        cost
    }

    /// About how many bytes of work it is to show it.
    pub(crate) fn cost(&self) -> usize {
        /// The cost of a part of any length.
        const EACH: usize = 32;
        EACH + match self {
            ValuePart::ListNode(NodeRef::Packed(listpack)) => listpack.byte_len(),
            ValuePart::ListNode(NodeRef::Plain(text)) | ValuePart::Member(text) => text.len(),
            ValuePart::Field { name, value, .. } => name.text_len() + value.text_len(),
            ValuePart::Scored { member, .. } => member.len(),
            ValuePart::Node { listpack, .. } => listpack.len(),
            ValuePart::Group { name, .. } | ValuePart::Consumer { name, .. } => name.len(),
            _ => 0,
        }
    }
}

/// The memory of the old parts that one capture keeps. It is included in a total, and is working
/// memory, until the parts are shown or this is dropped.
#[derive(Debug, Default)]
pub struct OldParts {
    total: Arc<AtomicU64>,
    own: u64,
    departing: Adjustment,
    limit: Option<Arc<CopyLimit>>,
}

impl OldParts {
    /// A count of zero, to be included in this total of bytes.
    pub fn within(total: &Arc<AtomicU64>) -> OldParts {
        OldParts { total: Arc::clone(total), own: 0, departing: Adjustment::default(), limit: None }
    }

    /// Has the parts reported to this limit.
    pub fn with_limit(mut self, limit: Option<&Arc<CopyLimit>>) -> OldParts {
        self.limit = limit.cloned();
        self
    }

    /// Whether the capture will not be read any further, so that it need not keep anything.
    #[inline]
    pub fn is_given_up(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.is_exceeded())
    }

    /// Another count within the same total.
    pub(crate) fn sibling(&self) -> OldParts {
        OldParts::within(&self.total).with_limit(self.limit.as_ref())
    }

    /// Counts a part of this size.
    pub fn add(&mut self, bytes: usize) {
        let bytes = Self::with_overhead(bytes);
        self.own += bytes;
        self.departing.set_departing(self.own as usize);
        self.total.fetch_add(bytes, Relaxed);
        if let Some(limit) = &self.limit {
            limit.note(bytes as usize);
        }
    }

    /// Stops counting a part of this size.
    pub fn remove(&mut self, bytes: usize) {
        let bytes = Self::with_overhead(bytes).min(self.own);
        self.own -= bytes;
        self.departing.set_departing(self.own as usize);
        self.total.fetch_sub(bytes, Relaxed);
    }

    /// Adds the allocator's rounding, and a place in a table or a tree. Too low a count would have
    /// keys evicted, so it errs upward.
    fn with_overhead(bytes: usize) -> u64 {
        (bytes + bytes / 8 + 32) as u64
    }
}

impl Drop for OldParts {
    fn drop(&mut self) {
        self.total.fetch_sub(self.own, Relaxed);
    }
}

/// A part that a capture can keep.
pub(crate) trait OldPart {
    /// The bytes that it has allocated.
    fn allocated(&self) -> usize {
        0
    }
}

/// The remains of a capture that has ended. They may take long to free: nothing should be locked
/// when they are dropped.
#[must_use = "it is to be dropped when nothing is locked"]
pub struct Remains(#[allow(dead_code)] Option<Box<dyn Send>>);

impl Remains {
    /// There was no capture.
    pub fn none() -> Remains {
        Remains(None)
    }

    /// The remains of a capture, or nothing.
    pub(crate) fn of<T: Send + 'static>(what: Option<Box<T>>) -> Remains {
        Remains(what.map(|what| what as Box<dyn Send>))
    }
}
