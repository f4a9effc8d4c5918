//! Writing the append-only file.

use super::dir::{AofDir, BaseKind};
use super::fault::Fault;
use super::flush::{Files, Flush, Flushed, NewBase};
use super::increment::{Head, Increment};
use super::manifest::ManifestFile;
use super::mark::LogMark;
use super::reader::Tail;
use crate::disk::{Disk, DiskFile};
use tessera_log::Identity;
use tessera_slot::Offset;

/// Where the writer stands between the manifest and its increment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// No manifest names the increment: it is of use only when a base is there.
    WithoutBase,
    /// The manifest names the increment as the last one, or the one that it follows.
    Named,
}

/// Writes the append-only file. Only a [`Flush`] waits for the disk, so that writes never do.
///
/// The replication log's bytes are written as they are, to the last increment. The caller writes
/// from [`AofWriter::written`] on, always: after a failure that offset may be smaller than before,
/// and never is below [`AofWriter::synced`]. So the log is to be kept from `synced` on.
///
/// Times, checksums and rotations come at the end of a whole append to the replication log, never
/// within a command or a transaction. A sync may come anywhere; a restart finds the whole commands
/// and transactions of what was durable.
///
/// A rewrite is [`AofWriter::rotate`] (or [`AofWriter::start_fresh`], if there is nothing to build
/// on) at the moment of the snapshot, then [`AofWriter::offer_base`] with the finished snapshot.
/// If the snapshot or the installation fails, the next rewrite begins with `rotate` again.
///
/// Each call leaves, whether it fails or not, and wherever the process is cut off, files that load
/// as the last base with a prefix of the replication log that contains everything that was durable.
/// If only the process ends, they contain everything that was written.
pub struct AofWriter<D: Disk> {
    files: Files<D>,
    stage: Stage,
    /// The increment before the last rotation, until it is on disk.
    closed: Option<Increment<D::File>>,
    /// The increment, once it is created.
    increment: Option<Increment<D::File>>,
    /// The bytes that the last rotation has added to those of the closed increments.
    rotated_len: u64,
    /// With what a new increment begins, as long as it is not created.
    start: LogMark,
    /// Names of the replication log that the increment gets when it is created.
    renames: Vec<(Offset, Identity)>,
    /// A flush is under way, and whether it has a copy of `files`.
    flush: Option<bool>,
    durable: Option<Offset>,
    expects_base: bool,
    /// The time with which new increments begin, Unix seconds.
    time: Option<u64>,
    module_dialect: u64,
}

impl<D: Disk + Clone> AofWriter<D> {
    /// Goes on behind what was loaded, in the last increment, which is first cut to what was valid
    /// of it; or in a new one, if there is none. `tail`: what the reader of the last file said at
    /// its end. `now`: the replication log that follows.
    ///
    /// # Errors
    /// [`Fault`]; nothing that was durable is lost. If a sync has failed, what was read may be in
    /// the system's memory only, and a second attempt proves nothing: the way on is
    /// [`AofWriter::start_fresh`] with a base of what was loaded.
    ///
    /// # Panics
    /// If the replication log that was read is known, and `now` is another point of it; if there
    /// was nothing to load.
    pub fn resume(dir: AofDir<D>, tail: &Tail, now: LogMark) -> Result<AofWriter<D>, Fault> {
        let known = tail.position.map(|(_, offset)| offset);
        let is_there = known.is_none_or(|offset| offset == now.offset);
        assert!(is_there, "the files end at {known:?}, the history goes on at {:?}", now.offset);
        let last = dir.files().last().map(|file| (file.name.clone(), tail.len));
        let (name, len) = last.expect("there is something to go on with");
        let has_increment = !dir.manifest.increments.is_empty();
        let mut writer = AofWriter::without_increment(dir, now);
        writer.stage = Stage::Named;
        let files = &mut writer.files;
        // The process before may have been killed between a change of names and its sync.
        files.dir.make_dir()?;
        files.dir.sync_dir()?;
        if !has_increment {
            // It is not the last file any more, so it has to be whole.
            files.dir.cut(&name, len)?;
            files.base_len = len;
            writer.rotate(now)?;
            writer.expects_base = false;
            return writer.sync().map(|()| writer);
        }
        let has_successor = files.dir.sync_predecessor()?;
        // Redis 8 notes at its end where the last increment ends, which is going to be wrong.
        let mut manifest = files.dir.manifest.clone();
        let end = manifest.increments.last_mut().and_then(|last| last.end.take());
        let increment = Increment::resume(&files.dir.disk, name, tail, now)?;
        if has_successor || end.is_some() {
            files.put_manifest(manifest)?;
        }
        writer.durable = Some(increment.synced());
        writer.increment = Some(increment);
        Ok(writer)
    }

    /// Begins the first append-only file of this data: it is turned on, or the data was replaced.
    /// The old files stay valid until its base is installed. The new increment is created
    /// by the first write or sync.
    pub fn start_fresh(dir: AofDir<D>, start: LogMark) -> AofWriter<D> {
        let mut writer = AofWriter::without_increment(dir, start);
        writer.expects_base = true;
        writer
    }

    fn without_increment(dir: AofDir<D>, start: LogMark) -> AofWriter<D> {
        AofWriter {
            files: Files::new(dir),
            stage: Stage::WithoutBase,
            closed: None,
            increment: None,
            rotated_len: 0,
            start,
            renames: Vec::new(),
            flush: None,
            durable: None,
            expects_base: false,
            time: None,
            module_dialect: 0,
        }
    }

    /// The data was replaced, as by a full synchronization: as [`AofWriter::start_fresh`], from the
    /// present state.
    ///
    /// # Panics
    /// If a flush is under way.
    pub fn start_over(&mut self, start: LogMark) {
        assert_eq!(self.flush, None, "the flush would be that of another increment");
        if self.stage == Stage::Named {
            self.files.closed_len += self.increment_size();
        }
        self.discard_base();
        self.stage = Stage::WithoutBase;
        (self.closed, self.increment, self.files.successor) = (None, None, None);
        self.start = start;
        self.renames.clear();
        self.durable = None;
        self.expects_base = true;
    }

    /// Adds bytes of the replication log, which begin at [`AofWriter::written`]. They may end
    /// anywhere.
    ///
    /// # Errors
    /// [`Fault`]; what was written until then counts ([`AofWriter::written`]).
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.increment()?.write(bytes)
    }

    /// As [`AofWriter::write`], for bytes that end with a whole append. A checksum of the whole
    /// increment follows them, unless it has nothing new.
    ///
    /// # Errors
    /// As [`AofWriter::write`].
    pub fn write_checked(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.increment()?.write_checked(bytes)
    }

    /// Whether a flush has anything to do.
    pub fn needs_flush(&self) -> bool {
        self.synced() < self.written() || self.changes_files()
    }

    /// Whether the manifest is about to change. That should not wait for the next periodic sync.
    pub fn changes_files(&self) -> bool {
        self.files.has_work()
    }

    /// Runs a flush, and waits for it.
    ///
    /// # Errors
    /// As [`AofWriter::end_sync`].
    ///
    /// # Panics
    /// If a flush is under way.
    pub fn sync(&mut self) -> Result<(), Fault> {
        let flush = self.begin_sync()?;
        self.end_sync(flush.run(DiskFile::sync))
    }

    /// The work that brings everything written so far to disk, with the changes of the manifest.
    /// Its outcome must be reported to [`AofWriter::end_sync`].
    ///
    /// # Errors
    /// As [`AofWriter::write`].
    ///
    /// # Panics
    /// If a flush is under way.
    pub fn begin_sync(&mut self) -> Result<Flush<D>, Fault> {
        // An error is reported once for each open file: one of the two would not hear of it.
        assert_eq!(self.flush, None, "one sync at a time");
        self.write(&[])?;
        let mut increments = Vec::new();
        for increment in self.closed.iter().chain(&self.increment) {
            increments.extend(increment.file_to_sync()?);
        }
        self.closed.iter_mut().chain(&mut self.increment).for_each(Increment::begin_sync);
        let files = self.files.has_work().then(|| self.files.clone());
        self.flush = Some(files.is_some());
        Ok(Flush { increments, files })
    }

    /// The flush has ended.
    ///
    /// # Errors
    /// [`Fault`]; a base that was offered is gone. After a failed sync nothing since the last good
    /// one is believed: the increment is cut to what is on disk for certain, now or before the next
    /// step, and the caller writes again from [`AofWriter::written`] on.
    pub fn end_sync(&mut self, Flushed { synced, changed }: Flushed<D>) -> Result<(), Fault> {
        self.flush = None;
        let mut outcome = self.settle_increments(synced);
        if let Some((files, changed)) = changed {
            let is_installed = self.files.base.is_some() && files.base.is_none();
            let (removes_history, offsets) = (self.files.removes_history, self.writes_offsets());
            self.files = Files { removes_history, ..files };
            self.set_offsets(offsets);
            if is_installed {
                self.note_installed();
            }
            outcome = outcome.and(changed);
        }
        if outcome.is_err() {
            self.discard_base();
        } else if self.stage == Stage::Named && self.files.is_settled() {
            self.durable = Some(self.synced());
        }
        outcome
    }

    fn settle_increments(&mut self, synced: Vec<std::io::Result<()>>) -> Result<(), Fault> {
        let mut synced = synced.into_iter();
        let of_closed = self.closed.as_mut().map_or(Ok(()), |it| it.end_sync(&mut synced));
        if of_closed.is_err() {
            self.undo_rotation();
            return of_closed;
        }
        self.closed.take_if(|closed| closed.is_synced());
        self.increment.as_mut().map_or(Ok(()), |it| it.end_sync(&mut synced))
    }

    /// The increment before the rotation lacks writes, so it is the last one again.
    fn undo_rotation(&mut self) {
        let both = self.closed.take().zip(self.increment.take());
        let (mut closed, successor) = both.expect("a closed increment has a successor");
        // A leftover file does not follow the increment any more.
        let _ = self.files.dir.disk.remove(&successor.name);
        closed.take_marks_of(successor);
        self.files.closed_len -= self.rotated_len;
        (self.increment, self.files.successor, self.expects_base) = (Some(closed), None, false);
    }

    fn note_installed(&mut self) {
        self.stage = Stage::Named;
        let dir = &self.files.dir;
        if let Some((increment, file)) = self.increment.as_mut().zip(dir.manifest.increments.last())
        {
            increment.name = dir.names.within(&file.name);
        }
    }

    /// The offset of the next byte that is to be written.
    pub fn written(&self) -> Offset {
        self.increment.as_ref().map_or(self.start.offset, Increment::written)
    }

    /// The offset up to which the increment is on disk. The replication log is needed from here on.
    pub fn synced(&self) -> Offset {
        let first = self.closed.as_ref().or(self.increment.as_ref());
        first.map_or(self.start.offset, Increment::synced)
    }

    /// The offset up to which a restart finds the replication log, if it finds it at all: what a
    /// promise may be based on. `None`: until there is a base, the increment is of no use.
    pub fn durable(&self) -> Option<Offset> {
        self.durable
    }

    /// Whether files that the manifest names are gone. Only a rewrite fixes that.
    pub fn has_lost_files(&self) -> bool {
        matches!(self.files.dir.has_all_files(), Ok(false))
    }

    /// Whether a base is needed before anything is durable.
    pub fn is_without_base(&self) -> bool {
        self.stage == Stage::WithoutBase
    }

    /// Says with what time new increments begin, Unix seconds: in their first line, where tools
    /// look for it. `None`: with none.
    pub fn set_time(&mut self, seconds: Option<u64>) {
        self.time = seconds;
    }

    /// Sets the number of the dialect of JSON and Bloom commands that new increments name.
    /// Tessera's own is 0, and is not named.
    pub fn set_module_dialect(&mut self, number: u64) {
        self.module_dialect = number;
    }

    /// As [`AofDir::with_offsets`], from the next manifest on.
    pub fn set_offsets(&mut self, writes_offsets: bool) {
        self.files.dir.writes_offsets = writes_offsets;
    }

    fn writes_offsets(&self) -> bool {
        self.files.dir.writes_offsets
    }

    /// Says whether a flush removes the files that a base has replaced.
    pub fn set_removes_history(&mut self, removes_history: bool) {
        self.files.removes_history = removes_history;
    }

    /// Notes the time, Unix seconds, before what is written next, unless it was noted already.
    /// Between two whole appends only.
    pub fn annotate_time(&mut self, seconds: u64) {
        if let Some(increment) = &mut self.increment {
            increment.annotate_time(seconds);
        }
    }

    /// From `at` on, the end of a whole append, the replication log is known by these names. They
    /// stand at the same place in what is written again after a failure.
    ///
    /// # Panics
    /// If `at` is before [`AofWriter::written`], or before the place of an earlier call.
    pub fn rename_log(&mut self, identity: Identity, at: Offset) {
        match &mut self.increment {
            Some(increment) => increment.rename_log(identity, at),
            None => self.renames.push((at, identity)),
        }
    }

    /// Whether a rotation or a new base has to wait for the end of the flush that is under way, or
    /// for another one.
    pub fn is_changing_files(&self) -> bool {
        self.flush == Some(true) || self.files.successor.is_some() || self.has_offered_base()
    }

    /// A rewrite begins with a snapshot of this moment, which is where the writer stands. The
    /// increment is closed, and its successor takes the writes at once. The manifest names that
    /// after the next flush, and until then [`AofDir::open`] finds it by its first lines.
    ///
    /// Without a base before, the increment begins again at this moment, which may be ahead of the
    /// writer. So it does if somebody has removed files that the manifest names.
    ///
    /// # Errors
    /// [`Fault`]; the increment stays in use.
    ///
    /// # Panics
    /// If there is a base, and `start` is not at [`AofWriter::written`]; if files are changing; if
    /// the increment has to begin again while a flush is under way.
    pub fn rotate(&mut self, start: LogMark) -> Result<(), Fault> {
        assert!(!self.is_changing_files(), "the last change of the manifest is not finished");
        if self.stage == Stage::WithoutBase || self.flush.is_none() && self.has_lost_files() {
            let mut renames = match &mut self.increment {
                Some(increment) => increment.take_marks_ahead(),
                None => std::mem::take(&mut self.renames),
            };
            renames.retain(|(at, _)| *at > start.offset);
            self.start_over(start);
            self.renames = renames;
            return self.write(&[]);
        }
        assert_eq!(start.offset, self.written(), "a rotation is where the writer stands");
        let after = self.increment.as_mut().map(Increment::close).transpose()?;
        let (seq, name) = self.files.dir.next_increment();
        let head = Head { start, time: self.time, module_dialect: self.module_dialect, after };
        let dir = &self.files.dir;
        let mut successor = Increment::create(&dir.disk, dir.names.within(&name), head)?;
        let marks = self.increment.iter_mut().flat_map(Increment::take_marks_ahead);
        marks.for_each(|(at, identity)| successor.rename_log(identity, at));
        self.rotated_len = self.increment_size();
        self.files.closed_len += self.rotated_len;
        self.files.successor =
            Some(ManifestFile { name, seq, start: Some(start.offset), end: None });
        self.closed = self.increment.replace(successor);
        self.expects_base = true;
        Ok(())
    }

    /// Whether the last rotation, or the fresh start, still waits for its base.
    pub fn expects_base(&self) -> bool {
        self.expects_base
    }

    /// Has the next flush install a base, of the moment of the last [`AofWriter::rotate`] or
    /// [`AofWriter::start_fresh`]. It was written and synced under its temporary name
    /// (`DataFile::keep`). What it replaces becomes history. If that flush fails, what is on disk
    /// stays valid, and the next attempt begins with [`AofWriter::rotate`].
    ///
    /// # Panics
    /// If no base is expected, or the flush under way changes files.
    pub fn offer_base(&mut self, temporary: &str, kind: BaseKind) {
        assert!(self.expects_base, "a base belongs to the beginning of an increment");
        assert_ne!(self.flush, Some(true), "the flush would forget the base");
        self.expects_base = false;
        let first = (self.stage == Stage::WithoutBase).then_some(self.start.offset);
        self.files.base = Some(NewBase { temporary: temporary.to_owned(), kind, first });
    }

    /// Whether the flush under way has a copy of the directory's state.
    pub fn is_flushing_files(&self) -> bool {
        self.flush == Some(true)
    }

    /// Whether a base is neither installed nor gone yet.
    pub fn has_offered_base(&self) -> bool {
        self.files.base.is_some()
    }

    /// Gives up a base that was offered. No flush that installs it may be under way.
    pub fn discard_base(&mut self) {
        if let Some(base) = self.files.base.take() {
            // A leftover file is removed at the next start.
            let _ = self.files.dir.disk.remove(&base.temporary);
        }
    }

    /// [`AofWriter::offer_base`] and [`AofWriter::sync`].
    ///
    /// # Errors
    /// [`Fault`]; the base is gone.
    pub fn install_base(&mut self, temporary: &str, kind: BaseKind) -> Result<(), Fault> {
        self.offer_base(temporary, kind);
        self.sync().inspect_err(|_| self.discard_base())
    }

    /// Bytes of the base and of all increments (INFO `aof_current_size`).
    pub fn total_size(&self) -> u64 {
        self.files.base_len + self.files.closed_len + self.increment_size()
    }

    /// Bytes of the base.
    pub fn base_size(&self) -> u64 {
        self.files.base_len
    }

    /// Bytes of the increment that is being written.
    pub fn increment_size(&self) -> u64 {
        self.increment.as_ref().map_or(0, Increment::len)
    }

    /// The increment, which is created if it is not there yet.
    fn increment(&mut self) -> Result<&mut Increment<D::File>, Fault> {
        if self.increment.is_none() {
            let dir = &self.files.dir;
            dir.make_dir()?;
            let (start, time, module_dialect) = (self.start, self.time, self.module_dialect);
            let head = Head { start, time, module_dialect, after: None };
            let mut increment =
                Increment::create(&dir.disk, dir.names.temporary_increment(), head)?;
            for (at, identity) in self.renames.drain(..) {
                increment.rename_log(identity, at);
            }
            self.increment = Some(increment);
        }
        Ok(self.increment.as_mut().expect("it was created"))
    }
}
