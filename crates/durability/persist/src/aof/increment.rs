//! One increment that is being written.

use super::checksum::{Checksum, LINE_LEN};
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

/// Up to this many bytes are copied, so that their checksum needs no system call of its own.
const COPIED_MAX: usize = 16 << 10;

/// The contents of a new increment's first lines.
#[derive(Clone, Copy)]
pub(super) struct Head {
    /// Where the replication log stands.
    pub(super) start: LogMark,
    /// Unix seconds.
    pub(super) time: Option<u64>,
    pub(super) module_dialect: u64,
    /// The checksum with which the increment before it ends.
    pub(super) after: Option<Checksum>,
}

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
    /// [`Head::after`], which is named behind that mark.
    after: Option<Checksum>,
    /// Bytes that it has.
    len: u64,
    /// The number of bytes that are known to be on disk.
    synced_len: u64,
    /// The checksums of those two numbers of bytes.
    checksum: Checksum,
    synced_checksum: Checksum,
    /// The last checksum that this process has written, and the number of bytes up to its end.
    checked: Option<(Checksum, u64)>,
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
    /// A new file. Its head is written with the first bytes, or by the first sync.
    pub(super) fn create<D>(disk: &D, name: String, head: Head) -> Result<Self, Fault>
    where
        D: Disk<File = F>,
    {
        let file = disk.create(&name).map_err(fault(Action::Create, &name))?;
        let mut increment = Increment::at_end(name, file, (0, Checksum::default()), head.start);
        (increment.module_dialect, increment.after) = (head.module_dialect, head.after);
        increment.is_start_due = true;
        increment.queue_start();
        if let Some(seconds) = head.time {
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
            after: None,
            len,
            synced_len: len,
            checksum,
            synced_checksum: checksum,
            checked: None,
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

    /// Adds bytes that end with a whole append, and a checksum unless nothing is new.
    pub(super) fn write_checked(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.write(&[])?;
        if (1..=COPIED_MAX).contains(&bytes.len()) && self.marks_placed == self.marks.len() {
            return self.write_with_checksum(bytes);
        }
        self.write(bytes)?;
        if self.checked.is_some_and(|(_, end)| end == self.len) {
            return Ok(());
        }
        self.checked = Some((self.checksum, self.len + LINE_LEN as u64));
        self.pending.extend_from_slice(&self.checksum.to_line());
        self.write_pending()
    }

    fn write_with_checksum(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let mut checksum = self.checksum;
        checksum.update(bytes);
        let line = checksum.to_line();
        self.pending.extend_from_slice(bytes);
        self.pending.extend_from_slice(&line);
        let count = write_some(&mut self.file, &self.pending);
        self.pending.clear();
        let count = count.map_err(fault(Action::Write, &self.name))?;
        let (of_log, of_line) = (count.min(bytes.len()), count.saturating_sub(bytes.len()));
        self.written = self.written.plus(of_log as u64);
        self.len += count as u64;
        if of_log < bytes.len() {
            self.checksum.update(&bytes[..of_log]);
            self.write(&bytes[of_log..])?;
            return self.write_checked(&[]);
        }
        self.checked = Some((checksum, self.len + (LINE_LEN - of_line) as u64));
        checksum.update(&line[..of_line]);
        self.checksum = checksum;
        self.pending.extend_from_slice(&line[of_line..]);
        self.write_pending()
    }

    /// Ends the file with a checksum, and gives that.
    pub(super) fn close(&mut self) -> Result<Checksum, Fault> {
        self.write_checked(&[])?;
        Ok(self.checked.expect("a checksum was just written").0)
    }

    /// Whether the whole file is on disk.
    pub(super) fn is_synced(&self) -> bool {
        self.len == self.synced_len && !self.is_cut
    }

    /// The file, for a sync on any thread; `None` if it is on disk.
    pub(super) fn file_to_sync(&self) -> Result<Option<F>, Fault> {
        let file = (!self.is_synced()).then(|| self.file.duplicate());
        file.transpose().map_err(fault(Action::Open, &self.name))
    }

    /// The sync of [`Increment::file_to_sync`] begins. More may be written meanwhile.
    pub(super) fn begin_sync(&mut self) {
        let Increment { len, checksum, written, marks_placed, .. } = *self;
        let point = SyncPoint { len, checksum, written, marks_placed };
        self.under_way = (!self.is_synced()).then_some(point);
    }

    /// Takes the next of these outcomes, if a sync of this file was begun. After a failure it is as
    /// if nothing had been written since the last good one.
    pub(super) fn end_sync(
        &mut self,
        outcomes: &mut impl Iterator<Item = std::io::Result<()>>,
    ) -> Result<(), Fault> {
        match self.under_way.take() {
            Some(point) => self.settle(point, outcomes.next().expect("each file has one")),
            None => Ok(()),
        }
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

    /// Removes the marks that stand behind what was written.
    pub(super) fn take_marks_ahead(&mut self) -> Vec<(Offset, Identity)> {
        self.marks.split_off(self.marks_placed).into()
    }

    /// Takes over the marks of a successor that has never been synced.
    pub(super) fn take_marks_of(&mut self, mut successor: Self) {
        self.marks.append(&mut successor.marks);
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
        self.checked.take_if(|(_, end)| *end > self.synced_len);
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
        if let Some(after) = self.after {
            self.pending.extend_from_slice(after.to_successor_line().as_bytes());
        }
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
