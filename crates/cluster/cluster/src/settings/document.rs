//! The committed settings: a map of keys to values, and its last changes.

use crate::register::Content;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The most changes that are kept for nodes that lag...
const RECENT_CHANGES: usize = 256;
/// ...and the most bytes of them. A node that lags further gets a snapshot.
const RECENT_BYTES: usize = 4 << 20;

pub(super) type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// A version of the shared settings. The default precedes all versions of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Revision {
    /// Changes after a recovery outrank those that only the lost majority had.
    pub(super) recoveries: u64,
    pub(super) number: u64,
    /// A random number, which tells competing changes apart.
    pub(super) tag: u64,
}

impl Revision {
    /// Whether the change with the other revision is decided by now, in its favor or not.
    pub(super) fn has_reached(self, other: Revision) -> bool {
        (self.recoveries, self.number) >= (other.recoveries, other.number)
    }
}

impl Content for Revision {
    fn to_text(&self) -> String {
        format!("{}.{}.{}", self.recoveries, self.number, self.tag)
    }

    fn parse(text: &str) -> Option<Revision> {
        let (recoveries, rest) = text.split_once('.')?;
        let (count, tag) = rest.split_once('.')?;
        Some(Revision {
            recoveries: recoveries.parse().ok()?,
            number: count.parse().ok()?,
            tag: tag.parse().ok()?,
        })
    }
}

/// The step from one revision to the next.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) previous: Revision,
    pub(super) revision: Revision,
    /// The new values. `None` removes the key.
    pub(super) writes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Change {
    fn bytes(&self) -> usize {
        self.writes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len)).sum()
    }
}

/// Committed settings for a copy that lags.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Update {
    Changes(Vec<Change>),
    Snapshot(Revision, Entries),
}

/// The committed settings.
#[derive(Clone, Default)]
pub(super) struct Document {
    pub(super) revision: Revision,
    pub(super) entries: Entries,
    /// The length of all keys and values.
    pub(super) bytes: usize,
    /// The keys that have changed since the driver was last told.
    pub(super) unapplied: BTreeSet<Vec<u8>>,
    recent: VecDeque<Change>,
    recent_bytes: usize,
}

fn bytes_of(key: &[u8], value: Option<&Vec<u8>>) -> usize {
    value.map_or(0, |value| key.len() + value.len())
}

impl Document {
    /// The length that a change would lead to.
    pub(super) fn bytes_after(&self, change: &Change) -> usize {
        change.writes.iter().fold(self.bytes, |bytes, (key, value)| {
            bytes + bytes_of(key, value.as_ref()) - bytes_of(key, self.entries.get(key))
        })
    }

    /// Applies a committed change, if it is the next one.
    pub(super) fn apply(&mut self, change: Change) {
        if change.previous != self.revision || change.revision <= self.revision {
            return;
        }
        self.revision = change.revision;
        self.bytes = self.bytes_after(&change);
        for (key, value) in &change.writes {
            self.unapplied.insert(key.clone());
            match value {
                Some(value) => self.entries.insert(key.clone(), value.clone()),
                None => self.entries.remove(key),
            };
        }
        self.recent_bytes += change.bytes();
        self.recent.push_back(change);
        while self.recent.len() > RECENT_CHANGES || self.recent_bytes > RECENT_BYTES {
            self.recent_bytes -= self.recent.pop_front().map_or(0, |oldest| oldest.bytes());
        }
    }

    /// Takes whatever is new in an update.
    pub(super) fn update(&mut self, update: Update) {
        match update {
            Update::Changes(changes) => changes.into_iter().for_each(|change| self.apply(change)),
            Update::Snapshot(revision, entries) if revision > self.revision => {
                self.replace(revision, entries)
            }
            Update::Snapshot(..) => {}
        }
    }

    pub(super) fn replace(&mut self, revision: Revision, entries: Entries) {
        let keys = self.entries.keys().chain(entries.keys());
        let changed = keys.filter(|key| self.entries.get(*key) != entries.get(*key));
        self.unapplied.extend(changed.cloned());
        self.bytes = entries.iter().map(|(key, value)| bytes_of(key, Some(value))).sum();
        self.entries = entries;
        self.restart_at(revision);
    }

    /// The entries begin a new history.
    pub(super) fn restart_at(&mut self, revision: Revision) {
        self.revision = revision;
        self.recent.clear();
        self.recent_bytes = 0;
    }

    /// The changes after a revision, if they are still kept and there are at most so many.
    pub(super) fn changes_since(&self, revision: Revision, most: usize) -> Option<Update> {
        if revision == self.revision {
            return Some(Update::Changes(Vec::new()));
        }
        let count =
            1 + self.recent.iter().rev().take(most).position(|it| it.previous == revision)?;
        Some(Update::Changes(self.recent.range(self.recent.len() - count..).cloned().collect()))
    }

    pub(super) fn snapshot(&self) -> Update {
        Update::Snapshot(self.revision, self.entries.clone())
    }

    /// Whether a change was committed. `None`: that is not known yet, or no longer.
    pub(super) fn has_committed(&self, revision: Revision) -> Option<bool> {
        let decided = self.recent.iter().rfind(|it| it.revision.number == revision.number)?;
        Some(decided.revision == revision)
    }
}
