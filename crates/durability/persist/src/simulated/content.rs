//! The content of a file: as programs see it, and as it is on disk.

use super::Chance;

/// A change to a file that is not on disk yet.
#[derive(Clone, Debug)]
enum Change {
    Write { at: usize, bytes: Vec<u8> },
    Truncate(usize),
}

/// A file's content.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    seen: Vec<u8>,
    on_disk: Vec<u8>,
    pending: Vec<Change>,
}

impl Content {
    pub(super) fn on_disk(bytes: Vec<u8>) -> Content {
        Content { seen: bytes.clone(), on_disk: bytes, pending: Vec::new() }
    }

    /// As programs see it.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.seen
    }

    pub(super) fn write(&mut self, bytes: &[u8]) {
        let at = self.seen.len();
        self.seen.extend_from_slice(bytes);
        self.pending.push(Change::Write { at, bytes: bytes.to_vec() });
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.seen.resize(len, 0);
        self.pending.push(Change::Truncate(len));
    }

    pub(super) fn sync(&mut self) {
        for change in std::mem::take(&mut self.pending) {
            self.apply(change);
        }
    }

    /// A part of what was to be synced reaches the disk. The rest never does, unless it is written
    /// again, though programs still see it.
    pub(super) fn fail_sync(&mut self, chance: &mut Chance) {
        self.apply_some(chance);
    }

    /// Whether programs see bytes that no sync will put on disk.
    pub(super) fn has_lost(&self) -> bool {
        let mut synced = self.clone();
        synced.sync();
        synced.on_disk != synced.seen
    }

    /// A part of what was not synced survives.
    pub(super) fn crash(&mut self, chance: &mut Chance) {
        let was_to_be = self.seen.len();
        self.apply_some(chance);
        if self.on_disk.len() < was_to_be && chance.below(8) == 0 {
            // The length was on disk before the content.
            let zeros = chance.below(was_to_be - self.on_disk.len() + 1);
            self.on_disk.resize(self.on_disk.len() + zeros, 0);
        }
        self.seen.clone_from(&self.on_disk);
    }

    fn apply_some(&mut self, chance: &mut Chance) {
        let mut pending = std::mem::take(&mut self.pending);
        let whole = chance.below(pending.len() + 1);
        let torn = pending.drain(whole..).next();
        pending.into_iter().for_each(|change| self.apply(change));
        if let Some(Change::Write { at, mut bytes }) = torn {
            bytes.truncate(chance.below(bytes.len() + 1));
            self.apply(Change::Write { at, bytes });
        }
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Truncate(len) => self.on_disk.resize(len, 0),
            Change::Write { bytes, .. } if bytes.is_empty() => {}
            Change::Write { at, bytes } => {
                let end = at + bytes.len();
                self.on_disk.resize(end.max(self.on_disk.len()), 0);
                self.on_disk[at..end].copy_from_slice(&bytes);
            }
        }
    }
}
