//! A stream as commands.
//!
//! No commands make consumer groups as they are: XCLAIM cannot say when a consumer was seen, nor
//! claim an entry that is deleted. So RESTORE makes a stream that has the groups and no entries.
//! XADD then adds the entries, and XSETID sets the history.

use super::{Commands, Destination};
use std::io::Result as IoResult;
use tessera_collections::{AnyCollection, Idempotence, Stream, StreamId};
use tessera_rdb::Eviction;
use tessera_rdb::value::idempotence_note;

impl<W: FnMut(&[u8]) -> IoResult<()>> Commands<'_, W> {
    /// Makes a stream that was read whole.
    pub(super) fn stream(
        &mut self,
        key: &[u8],
        mut stream: Stream,
        eviction: Option<Eviction>,
    ) -> IoResult<()> {
        if self.purpose == Destination::Migration {
            // It is small, or it would have come in pieces.
            let producers = stream.idempotence.take();
            self.restore_collection(key, &AnyCollection::Stream(stream), eviction)?;
            return self.stream_producers(key, producers.as_deref());
        }
        self.stream_groups(key, &mut stream, None)?;
        let entries = self.stream_entries(key, &stream)?;
        self.stream_history(key, &stream, entries)
    }

    /// Begins a stream with its groups, which are taken out of it.
    pub(super) fn stream_groups(
        &mut self,
        key: &[u8],
        stream: &mut Stream,
        eviction: Option<Eviction>,
    ) -> IoResult<()> {
        if stream.groups.is_empty() && eviction.is_none() && !stream.entries.is_empty() {
            return Ok(());
        }
        let mut empty = Stream::new();
        empty.groups = std::mem::take(&mut stream.groups);
        // No group can have read more entries than were added.
        let read = (&empty.groups).into_iter().filter_map(|(_, group)| group.entries_read).max();
        empty.entries.set_last_id(StreamId::MIN, read, None);
        self.restore_collection(key, &AnyCollection::Stream(empty), eviction)
    }

    /// Adds the entries, and gives their number.
    pub(super) fn stream_entries(&mut self, key: &[u8], stream: &Stream) -> IoResult<usize> {
        for entry in stream.entries.range(StreamId::MIN, StreamId::MAX) {
            self.begin(3 + 2 * entry.len())?;
            self.argument(b"XADD")?;
            self.argument(key)?;
            self.argument(entry.id.to_string().as_bytes())?;
            for (field, value) in entry.pairs() {
                self.element(field)?;
                self.element(value)?;
            }
        }
        Ok(stream.entries.len() as usize)
    }

    /// Sets the history of a stream that has `len` entries by now. XSETID refuses counters that
    /// contradict the entries, as a payload of RESTORE may have them. Those are corrected.
    pub(super) fn stream_history(
        &mut self,
        key: &[u8],
        stream: &Stream,
        len: usize,
    ) -> IoResult<()> {
        let entries = &stream.entries;
        self.command(&[
            b"XSETID",
            key,
            entries.last_id().to_string().as_bytes(),
            b"ENTRIESADDED",
            entries.added().max(len as u64).to_string().as_bytes(),
            b"MAXDELETEDID",
            entries.max_deleted_id().min(entries.last_id()).to_string().as_bytes(),
        ])?;
        self.stream_producers(key, stream.idempotence.as_deref())
    }

    /// Sets the records of producers, by a command that other servers pass over.
    fn stream_producers(&mut self, key: &[u8], records: Option<&Idempotence>) -> IoResult<()> {
        let Some(note) = records.map(|records| idempotence_note(key, records)) else {
            return Ok(());
        };
        self.command(&note.iter().map(Vec::as_slice).collect::<Vec<_>>())
    }
}
