//! The writes since a migration's snapshot that have not been passed on yet.
//!
//! They are read from the replication log, filtered, and kept in portions of whole commands. What
//! does not fit into the caller's window stays in the log.

use crate::filter::SlotFilter;
use std::collections::VecDeque;
use tessera_log::{LogLost, Reader};
use tessera_slot::{Offset, SlotSet};

/// The bytes of the log that one call reads at most, so that the connection is served in between.
const READ_AT_ONCE: usize = 4 << 20;

/// The replication log from the snapshot's moment on, as far as it concerns some slots.
pub(super) struct Writes {
    reader: Reader,
    filter: SlotFilter,
    /// The size from which a portion takes no more commands.
    portion: usize,
    portions: VecDeque<Vec<u8>>,
    /// Their bytes.
    len: usize,
    /// All bytes that were read, and those that have passed the filter.
    read: u64,
    kept: u64,
    /// The log had more bytes at the last read, but they were still on the disk.
    awaits_disk: bool,
}

impl Writes {
    pub(super) fn new(reader: Reader, slots: SlotSet, portion: usize) -> Writes {
        Writes {
            reader,
            filter: SlotFilter::new(slots),
            portion,
            portions: VecDeque::new(),
            len: 0,
            read: 0,
            kept: 0,
            awaits_disk: false,
        }
    }

    /// Reads until `window` bytes wait.
    ///
    /// # Errors
    /// The reason why no further writes can be passed on.
    pub(super) fn read(&mut self, window: usize) -> Result<(), String> {
        let mut left = READ_AT_ONCE;
        self.awaits_disk = false;
        while left > 0 && self.len < window && self.reader.lag() > 0 {
            let bytes = self.reader.peek().map_err(lost)?;
            if bytes.is_empty() {
                self.awaits_disk = true;
                break;
            }
            let count = bytes.len().min(self.portion);
            let open = self.portions.pop_back_if(|last| last.len() < self.portion);
            let mut portion = open.unwrap_or_default();
            let len = portion.len();
            let taken = self.filter.take(&bytes[..count], &mut portion);
            self.len += portion.len() - len;
            self.kept += (portion.len() - len) as u64;
            if !portion.is_empty() {
                self.portions.push_back(portion);
            }
            taken.map_err(|why| why.to_string())?;
            self.reader.advance(count);
            self.read += count as u64;
            left = left.saturating_sub(count);
        }
        // A reader with a full window may have been cut off too.
        self.reader.check().map_err(lost)
    }

    /// Takes the oldest commands.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        let portion = self.portions.pop_front()?;
        self.len -= portion.len();
        Some(portion)
    }

    /// Whether every write before this offset was taken.
    pub(super) fn is_drained_to(&self, end: Offset) -> bool {
        self.len == 0 && self.reader.offset() >= end
    }

    /// Whether [`Writes::read`] or [`Writes::pop`] would give something now.
    pub(super) fn has_more(&self) -> bool {
        self.len > 0 || self.reader.lag() > 0 && !self.awaits_disk
    }

    /// The bytes that wait here and in the log, where they include writes to other slots.
    pub(super) fn pending(&self) -> u64 {
        self.len as u64 + self.reader.lag()
    }

    /// The bytes that the log has grown by since the snapshot.
    pub(super) fn logged(&self) -> u64 {
        self.read + self.reader.lag()
    }

    /// Estimates the bytes of writes to the slots: all since the snapshot, and those that wait. The
    /// unread part of the log is assumed to have the same share of them as the rest.
    pub(super) fn estimate(&self) -> (u64, u64) {
        let share = self.kept as f64 / self.read.max(1) as f64;
        let unread = (self.reader.lag() as f64 * share) as u64;
        (self.kept + unread, self.len as u64 + unread)
    }

    #[cfg(test)]
    pub(super) fn bytes_in_memory(&self) -> usize {
        self.portions.iter().map(Vec::capacity).sum()
    }

    pub(super) fn validate(&self) {
        assert_eq!(self.len == 0, self.portions.is_empty(), "the length is that of the portions");
    }
}

fn lost(why: LogLost) -> String {
    format!("The target cannot get the latest writes: {why}")
}
