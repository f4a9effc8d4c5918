//! How far this node's data is, as the driver tells it, and how far that of other nodes was.

use crate::PrimaryLink;
use tessera_slot::{Millis, Offset};

/// The replication offset, and the link over which it grows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Progress {
    offset: Offset,
    link: PrimaryLink,
    /// When the link went down, unless it is up or the data is not that of the primary.
    lost_at: Option<Millis>,
}

impl Progress {
    pub(crate) fn none() -> Progress {
        Progress { offset: Offset(0), link: PrimaryLink::Down { since: None }, lost_at: None }
    }

    pub(crate) fn offset(self) -> Offset {
        self.offset
    }

    pub(crate) fn set_offset(&mut self, offset: Offset) {
        self.offset = offset;
    }

    pub(crate) fn set_link(&mut self, link: PrimaryLink, now: Millis) {
        self.lost_at = match link {
            PrimaryLink::Down { since: Some(_) } if self.is_up() => Some(now),
            PrimaryLink::Down { since: Some(heard) } => self.lost_at.max(Some(heard)),
            _ => None,
        };
        self.link = link;
    }

    pub(crate) fn is_up(self) -> bool {
        matches!(self.link, PrimaryLink::Up { .. })
    }

    pub(crate) fn lost_at(self) -> Option<Millis> {
        self.lost_at
    }

    /// Whether a full synchronization has not ended well: the data is a part of the primary's.
    pub(crate) fn is_incomplete(self) -> bool {
        self.link == PrimaryLink::Incomplete
    }

    /// How long ago the primary was heard last, in milliseconds; endless if never.
    pub(crate) fn age(self, now: Millis) -> u64 {
        match self.link {
            PrimaryLink::Up { heard } => now.since(heard),
            PrimaryLink::Incomplete | PrimaryLink::Down { since: None } => u64::MAX,
            PrimaryLink::Down { since: Some(since) } => now.since(since),
        }
    }
}

/// A connected replica is expected to have a write after this long, in milliseconds.
const REPLICATED_WITHIN: u64 = 1500;

/// Two offsets that another node has reported, at least [`REPLICATED_WITHIN`] apart.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OffsetSamples {
    older: Offset,
    newer: Offset,
    newer_at: Millis,
}

impl OffsetSamples {
    pub(crate) fn note(&mut self, offset: Offset, now: Millis) {
        // An offset goes back when the node has lost data.
        if offset < self.newer || now.since(self.newer_at) >= REPLICATED_WITHIN {
            *self = OffsetSamples { older: self.newer.min(offset), newer: offset, newer_at: now };
        }
    }

    /// The offset that the node's connected replicas should have had at this moment.
    pub(crate) fn replicated_by(self, moment: Millis) -> Offset {
        if moment.since(self.newer_at) >= REPLICATED_WITHIN { self.newer } else { self.older }
    }
}
