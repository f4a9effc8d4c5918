//! One increment that is being written.

use super::checksum::Checksum;
use super::dir::write_some;
use super::fault::{Action, Fault, fault};
use super::mark::{Annotation, LogMark};
use super::reader::Tail;
use crate::disk::{Disk, DiskFile};
use std::collections::VecDeque;
use std::io::Error;
use tessera_log::Identity;
use tessera_slot::Offset;

/// Annotations that wait for being written take no more than this, in bytes; times beyond it are
/// left out.
const PENDING_MAX: usize = 4096;

/// An increment, open at its end.
pub(super) struct Increment<F> {
    /// Its name on the disk.
    pub(super) name: String,
    file: F,
    /// Where writing has begun.
    start: LogMark,
    /// The mark with SELECT that stands there is not on disk for certain.
    is_start_due: bool,
    /// The dialect that is named before that mark, unless it is 0.
    module_dialect: u64,
    /// Bytes that it has.
    len: u64,
    /// The number of bytes that are known to be on disk.
    synced_len: u64,
    /// The checksums of those two numbers of bytes.
    checksum: Checksum,
    synced_checksum: Checksum,
    /// The number of bytes up to the end of the last checksum that this process has written.
    checked_len: u64,
    written: Offset,
    synced: Offset,
    /// The marks that are not on disk for certain: where they stand, and the names from there on.
    marks: VecDeque<(Offset, Identity)>,
    /// How many of them are written or pending.
    marks_placed: usize,
    /// Annotations that are written before anything else.
    pending: Vec<u8>,
    /// The last time annotation, Unix seconds.
    time: u64,
    /// A sync has failed: the bytes that are not on disk for certain have to go.
    is_damaged: bool,
    /// The file was cut, which a crash may undo until it is synced.
    is_cut: bool,
    /// Up to where the file is on disk when the sync that is under way elsewhere has succeeded.
    under_way: Option<SyncPoint>,
}

/// The extent of a sync: everything that was written before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SyncPoint {
    len: u64,
    checksum: Checksum,
    written: Offset,
    marks_placed: usize,
}

impl<F: DiskFile> Increment<F> {
    /// A new file. What it begins with is written with the first bytes, or by the first sync: the
    /// time, if there is one (Unix seconds), then where the replication log stands.
    pub(super) fn create<D>(
        disk: &D,
        name: String,
        start: LogMark,
        time: Option<u64>,
        module_dialect: u64,
    ) -> Result<Self, Fault>
    where
        D: Disk<File = F>,
    {
        let file = disk.create(&name).map_err(fault(Action::Create, &name))?;
        let mut increment = Increment::at_end(name, file, (0, Checksum::default()), start);
        increment.module_dialect = module_dialect;
        increment.is_start_due = true;
        increment.queue_start();
        if let Some(seconds) = time {
            increment.annotate_time(seconds);
        }
        Ok(increment)
    }

    /// A file that is there, behind the `tail` that was read of it. `now`: what follows there.
    pub(super) fn resume<D>(
        disk: &D,
        name: String,
        tail: &Tail,
        now: LogMark,
    ) -> Result<Self, Fault>
    where
        D: Disk<File = F>,
    {
        let len = tail.len;
        let found = disk.len(&name).map_err(fault(Action::Read, &name))?;
        if found < len {
            let error = Error::other("it is shorter than when it was read");
            return Err(fault(Action::Open, &name)(error));
        }
        let mut file = disk.append(&name).map_err(fault(Action::Open, &name))?;
        if found > len {
            file.truncate(len).map_err(fault(Action::Truncate, &name))?;
        }
        // The data that was read may never have been synced.
        file.sync().map_err(fault(Action::Sync, &name))?;
        let mut increment = Increment::at_end(name, file, (len, tail.checksum), now);
        if len == 0 || tail.db != now.db {
            increment.is_start_due = true;
            increment.queue_start();
        } else if tail.position.map(|(identity, _)| identity) != Some(now.identity) {
            increment.rename_log(now.identity, now.offset);
        }
        Ok(increment)
    }

    fn at_end(name: String, file: F, (len, checksum): (u64, Checksum), start: LogMark) -> Self {
        Increment {
            name,
            file,
            start,
            is_start_due: false,
            module_dialect: 0,
            len,
            synced_len: len,
            checksum,
            synced_checksum: checksum,
            checked_len: len,
            written: start.offset,
            synced: start.offset,
            marks: VecDeque::new(),
            marks_placed: 0,
            pending: Vec::new(),
            time: 0,
            is_damaged: false,
            is_cut: false,
            under_way: None,
        }
    }

    /// The offset of the replication log behind what was written.
    pub(super) fn written(&self) -> Offset {
        self.written
    }

    /// The offset of the replication log up to which the file is on disk.
    pub(super) fn synced(&self) -> Offset {
        self.synced
    }

    /// Bytes that the file has.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Adds bytes of the replication log. Those that were written count, whatever follows.
    pub(super) fn write(&mut self, mut bytes: &[u8]) -> Result<(), Fault> {
        self.repair()?;
        loop {
            self.place_marks();
            self.write_pending()?;
            if bytes.is_empty() {
                return Ok(());
            }
            let next_mark = self.marks.get(self.marks_placed);
            let until_mark = next_mark.map_or(u64::MAX, |(at, _)| at.0 - self.written.0);
            let some = &bytes[..bytes.len().min(until_mark as usize)];
            let count = self.write_some(some)?;
            self.written = self.written.plus(count as u64);
            bytes = &bytes[count..];
        }
    }

    /// Adds a checksum, unless nothing has been written since the last one.
    pub(super) fn annotate_checksum(&mut self) -> Result<(), Fault> {
        self.write(&[])?;
        if self.checked_len < self.len {
            Annotation::Checksum(self.checksum).write(&mut self.pending);
            self.checked_len = self.len + self.pending.len() as u64;
            self.write_pending()?;
        }
        Ok(())
    }

    /// Returns when everything is on disk. If that cannot be known, it is as if everything since
    /// the last good call had not been written.
    pub(super) fn sync(&mut self) -> Result<(), Fault> {
        let Some(point) = self.sync_point()? else { return Ok(()) };
        let synced = self.file.sync();
        self.settle(point, synced)
    }

    /// The file, for a sync on another thread; `None` if everything is on disk. More may be written
    /// meanwhile. [`Increment::end_sync`] is told the outcome before anything else is synced.
    pub(super) fn begin_sync(&mut self) -> Result<Option<F>, Fault> {
        let Some(point) = self.sync_point()? else { return Ok(None) };
        let file = self.file.duplicate().map_err(fault(Action::Open, &self.name))?;
        self.under_way = Some(point);
        Ok(Some(file))
    }

    /// The sync that was begun has ended so.
    pub(super) fn end_sync(&mut self, synced: std::io::Result<()>) -> Result<(), Fault> {
        match self.under_way.take() {
            Some(point) => self.settle(point, synced),
            // It was another increment's.
            None => Ok(()),
        }
    }

    /// The extent of a sync begun now, with pending annotations; `None`: everything is on disk.
    fn sync_point(&mut self) -> Result<Option<SyncPoint>, Fault> {
        // An error is reported once for each open file: one of the two would not hear of it.
        assert_eq!(self.under_way, None, "one sync at a time");
        self.write(&[])?;
        if self.len == self.synced_len && !self.is_cut {
            return Ok(None);
        }
        let (len, written, marks_placed) = (self.len, self.written, self.marks_placed);
        Ok(Some(SyncPoint { len, checksum: self.checksum, written, marks_placed }))
    }

    fn settle(&mut self, point: SyncPoint, synced: std::io::Result<()>) -> Result<(), Fault> {
        if let Err(error) = synced {
            self.rewind();
            // The failure of the sync is reported; this is tried again before anything else.
            let _ = self.repair();
            return Err(fault(Action::Sync, &self.name)(error));
        }
        self.synced_len = point.len;
        self.synced_checksum = point.checksum;
        self.synced = point.written;
        self.marks.drain(..point.marks_placed);
        self.marks_placed -= point.marks_placed;
        self.is_start_due = false;
        self.is_cut = false;
        Ok(())
    }

    /// From `at` on the replication log has these names.
    pub(super) fn rename_log(&mut self, identity: Identity, at: Offset) {
        let last = self.marks.back().map_or(self.written, |(last, _)| self.written.max(*last));
        assert!(at >= last, "a mark at {at:?} stands behind {last:?}");
        self.marks.push_back((at, identity));
    }

    /// The marks that stand behind what was written.
    pub(super) fn marks_ahead(&self) -> impl Iterator<Item = (Offset, Identity)> {
        self.marks.iter().skip(self.marks_placed).copied()
    }

    /// Notes the time, Unix seconds, unless it was noted before.
    pub(super) fn annotate_time(&mut self, seconds: u64) {
        if seconds > self.time && self.pending.len() < PENDING_MAX {
            self.time = seconds;
            let mut line = Vec::new();
            Annotation::Time(seconds).write(&mut line);
            // Before what a file begins with: other servers' files begin with the time.
            let at = if self.len == 0 { 0 } else { self.pending.len() };
            self.pending.splice(at..at, line);
        }
    }

    /// Pages that the system failed to write may have been dropped, and count as clean: a later
    /// sync would say nothing about them. So nothing since the last good sync is believed.
    fn rewind(&mut self) {
        self.is_damaged = true;
        self.written = self.synced;
        self.time = 0;
        self.pending.clear();
        self.marks_placed = 0;
        if self.is_start_due {
            self.queue_start();
        }
    }

    fn repair(&mut self) -> Result<(), Fault> {
        if self.is_damaged {
            let cut = self.file.truncate(self.synced_len);
            cut.map_err(fault(Action::Truncate, &self.name))?;
            self.len = self.synced_len;
            self.checksum = self.synced_checksum;
            self.checked_len = self.checked_len.min(self.len);
            self.is_damaged = false;
            self.is_cut = true;
        }
        Ok(())
    }

    /// Queues what stands at the beginning of a file, or where the database changes.
    fn queue_start(&mut self) {
        if self.module_dialect != 0 {
            Annotation::ModuleDialect(self.module_dialect).write(&mut self.pending);
        }
        let LogMark { identity, offset, db } = self.start;
        let mark = Annotation::Position { identity, offset, select: Some(db) };
        mark.write(&mut self.pending);
    }

    /// Queues the marks that stand here.
    fn place_marks(&mut self) {
        while let Some(&(at, identity)) = self.marks.get(self.marks_placed)
            && at == self.written
        {
            let mark = Annotation::Position { identity, offset: at, select: None };
            mark.write(&mut self.pending);
            self.marks_placed += 1;
        }
    }

    fn write_pending(&mut self) -> Result<(), Fault> {
        while !self.pending.is_empty() {
            let pending = std::mem::take(&mut self.pending);
            let count = self.write_some(&pending);
            self.pending = pending;
            self.pending.drain(..count?);
        }
        Ok(())
    }

    fn write_some(&mut self, bytes: &[u8]) -> Result<usize, Fault> {
        let count = write_some(&mut self.file, bytes).map_err(fault(Action::Write, &self.name))?;
        self.len += count as u64;
        self.checksum.update(&bytes[..count]);
        Ok(count)
    }
}
