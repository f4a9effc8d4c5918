//! Writes that replicas must apply as one.

use tessera_log::Log;

/// The writes of a transaction, or of a command that becomes several, in their order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct AtomicBatch {
    /// Each with the number of its database.
    writes: Vec<(u32, Vec<Vec<u8>>)>,
}

impl AtomicBatch {
    /// Adds a write.
    pub(crate) fn push(&mut self, db: usize, command: Vec<Vec<u8>>) {
        self.writes.push((db as u32, command));
    }

    /// Adds the writes of another.
    pub(crate) fn extend(&mut self, other: AtomicBatch) {
        self.writes.extend(other.writes);
    }

    /// The writes, without their databases.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Vec<Vec<u8>>> {
        self.writes.iter().map(|(_, command)| command)
    }

    /// The writes, each with the number of its database.
    pub(crate) fn into_writes(self) -> Vec<(u32, Vec<Vec<u8>>)> {
        self.writes
    }

    /// How many writes there are.
    pub(crate) fn len(&self) -> usize {
        self.writes.len()
    }

    /// Forgets the writes behind the first `len`: nobody is to be notified of them.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.writes.truncate(len);
    }

    /// Appends the writes to the log in one step: between MULTI and EXEC if there are several.
    /// The unit is empty then.
    pub(crate) fn append_to(&mut self, log: &Log) {
        match self.writes.len() {
            0 => {}
            1 => {
                let (db, command) = &self.writes[0];
                log.append_command(*db, command);
            }
            _ => drop(log.append_transaction(&self.writes)),
        }
        self.writes.clear();
    }
}
