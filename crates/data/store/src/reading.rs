//! Reading one large value part by part, with its slot locked for a part at a time.
//!
//! It is for a value that nobody changes meanwhile, such as that of a key on its way to another
//! server. It may vanish, though, and then the reader is told so. Collections are captured as for a
//! snapshot; one that comes to the value meanwhile reads it at once.
//!
//! Deliberately not here: how parts are written, and who keeps the value from changing.

use crate::entry::StringRef;
use crate::hash::KeyHash;
use crate::slot::SlotGuard;
use crate::snapshot::{BYTES_PER_STEP, LargeHead, Shown, is_large};
use tessera_collections::AnyCollection;
use tessera_collections::capture::{OldParts, Remains};
use tessera_collections::table::Item;

/// A large value that is being read.
#[derive(Debug)]
pub struct Reading {
    head: LargeHead,
    /// The address of its allocation.
    value: usize,
    /// Bytes of a string that have been shown.
    shown: usize,
}

impl Reading {
    /// The value's metadata, apart from its parts.
    pub fn head(&self) -> &LargeHead {
        &self.head
    }
}

impl SlotGuard<'_> {
    /// Begins to read the value of a key in parts. `None`: it is not large, somebody reads it so
    /// already, some of its elements expire by themselves, or there is none.
    pub fn begin_reading(&mut self, db: usize, key: &[u8], hash: KeyHash) -> Option<Reading> {
        self.data.table(db)?;
        let databases = self.keyspace.databases();
        let mut entry = self.data.table_mut(db, databases).get_mut(key, hash.code)?;
        if entry.is_aging() || !is_large(&entry) {
            return None;
        }
        let value = entry.value_address()?;
        entry.edit_collection(|any| any.begin_capture(OldParts::default()));
        Some(Reading { head: LargeHead::of(db, &entry), value, shown: 0 })
    }

    /// Shows the next parts. False: these were the last. `None`: the value is gone.
    pub fn read_on(
        &mut self,
        hash: KeyHash,
        reading: &mut Reading,
        mut see: impl FnMut(Shown<'_>),
    ) -> Option<bool> {
        let (databases, head) = (self.keyspace.databases(), &reading.head);
        let mut entry = self.data.table_mut(head.db, databases).get_mut(&head.key, hash.code)?;
        if entry.value_address() != Some(reading.value) {
            return None;
        }
        if let Some(StringRef::Bytes(bytes)) = entry.string() {
            let end = (reading.shown + BYTES_PER_STEP).min(bytes.len());
            see(Shown::Text(bytes.get(reading.shown..end)?));
            reading.shown = end;
            return Some(end < bytes.len());
        }
        entry.edit_collection(|any| {
            any.capture_step(BYTES_PER_STEP, &mut |part| see(Shown::Part(part)))
        })
    }

    /// Goes back to the first part.
    pub fn read_again(&mut self, hash: KeyHash, reading: &mut Reading) -> Remains {
        let remains = self.end_reading(hash, reading);
        reading.shown = 0;
        let databases = self.keyspace.databases();
        let table = self.data.table_mut(reading.head.db, databases);
        let entry = table.get_mut(&reading.head.key, hash.code);
        if let Some(mut entry) = entry.filter(|entry| entry.value_address() == Some(reading.value))
        {
            entry.edit_collection(|any| any.begin_capture(OldParts::default()));
        }
        remains
    }

    /// Ends the reading, however far it is. What is left of it may take long to free.
    pub fn end_reading(&mut self, hash: KeyHash, reading: &Reading) -> Remains {
        let (databases, head) = (self.keyspace.databases(), &reading.head);
        let table = self.data.table_mut(head.db, databases);
        let entry = table.get_mut(&head.key, hash.code);
        let entry = entry.filter(|entry| entry.value_address() == Some(reading.value));
        let ended = entry.and_then(|mut entry| entry.edit_collection(AnyCollection::end_capture));
        ended.unwrap_or_else(Remains::none)
    }
}
