//! The append-only file with its readers of the log: copies one to the other.

use crate::persistence::disk::OsDisk;
use crate::server::Server;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tessera_log::{LogLost, Reader};
use tessera_persist::{AofWriter, BaseKind, Fault};
use tessera_slot::Offset;

/// The file that is being written.
pub(super) struct File {
    pub(super) writer: AofWriter<OsDisk>,
    reader: Reader,
    /// Keeps the log from where the file is on disk: after a failed sync that is written again.
    kept: Reader,
    /// The replication log has been replaced; an order says how to go on.
    pub(super) is_cut_off: bool,
    pub(super) base: NextBase,
}

/// How far the next base is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum NextBase {
    None,
    /// The snapshot under way belongs to the present increment.
    Expected,
    /// It is in this file, and waits until the manifest is free.
    Finished(String, BaseKind),
    /// The writer installs it.
    Offered,
}

impl File {
    /// `None`: the replication log has been replaced.
    pub(super) fn new(writer: AofWriter<OsDisk>, reader: Reader) -> Option<File> {
        debug_assert_eq!(writer.written(), reader.offset());
        let kept = reader.duplicate().ok()?;
        Some(File { writer, reader, kept, is_cut_off: false, base: NextBase::None })
    }

    /// Copies the log up to this offset, which is the end of a whole append.
    pub(super) fn write_until(&mut self, server: &Server, end: Offset) -> Result<(), Fault> {
        let mut placeholder = None;
        while !self.is_cut_off && self.writer.written() < end {
            self.realign();
            let Ok(bytes) = next_bytes(&mut self.reader, &mut placeholder, end) else {
                self.is_cut_off = true;
                return Ok(());
            };
            if bytes.is_empty() {
                // The end is that of a longer replication log, which was replaced since.
                return Ok(());
            }
            let started = Instant::now();
            let written = match self.writer.written().plus(bytes.len() as u64) == end {
                true => self.writer.write_checked(bytes),
                false => self.writer.write(bytes),
            };
            server.note_delay("aof-write", started.elapsed());
            let done = self.writer.written().0 - self.reader.offset().0;
            self.reader.advance(done as usize);
            server.persistence.aof.written.store(self.writer.written().0, Ordering::Release);
            written?;
        }
        Ok(())
    }

    /// After a failed sync the file begins again where it is on disk for certain: so does the
    /// reader.
    pub(super) fn realign(&mut self) {
        let at = self.writer.written();
        if self.is_cut_off || self.reader.offset() == at {
            return;
        }
        // Data that is not on disk is still in the log.
        let Ok(mut reader) = self.kept.duplicate() else {
            self.is_cut_off = true;
            return;
        };
        advance_to(&mut reader, at);
        self.reader = reader;
    }

    /// Bytes that are written and not on disk for certain.
    pub(super) fn unsynced(&self) -> u64 {
        self.writer.written().0 - self.writer.synced().0
    }

    /// Lets the log forget what is on disk.
    pub(super) fn keep_from_synced(&mut self) {
        advance_to(&mut self.kept, self.writer.synced());
    }
}

/// The next bytes for the file, before `end`: those of the log, or of the placeholder for a command
/// that is left out. `placeholder` keeps the latest one, with its offset.
fn next_bytes<'a>(
    reader: &'a mut Reader,
    placeholder: &'a mut Option<(u64, Option<Vec<u8>>)>,
    end: Offset,
) -> Result<&'a [u8], LogLost> {
    let (at, omission) = (reader.offset().0, reader.next_omission()?);
    let bytes = reader.peek()?;
    let count = |until: u64| (bytes.len() as u64).min(until.min(end.0) - at) as usize;
    let Some(omission) = omission else { return Ok(&bytes[..count(end.0)]) };
    let Range { start, end } = omission.range;
    if at < start {
        return Ok(&bytes[..count(start)]);
    }
    placeholder.take_if(|(of, _)| *of != start);
    let (_, command) = placeholder.get_or_insert_with(|| (start, omission.placeholder()));
    let bytes = command.as_ref().map_or(bytes, |command| &command[(at - start) as usize..]);
    Ok(&bytes[..count(end)])
}

/// Moves a reader forward, if its replication log is still there.
fn advance_to(reader: &mut Reader, at: Offset) {
    while reader.offset() < at {
        let left = (at.0 - reader.offset().0) as usize;
        let count = match reader.peek() {
            Ok(bytes) => bytes.len().min(left),
            Err(_) => return,
        };
        reader.advance(count);
    }
}
