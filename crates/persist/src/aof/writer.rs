//! Writing the append-only file.

use super::dir::{AofDir, BaseKind, Put};
use super::fault::{Action, Fault, fault};
use super::increment::Increment;
use super::manifest::{Manifest, ManifestFile};
use super::mark::LogMark;
use super::reader::Tail;
use crate::disk::Disk;
use tessera_log::Identity;
use tessera_slot::Offset;

/// Where the writer stands between the manifest and its increment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// No manifest names the increment: it is of use only when a base is there.
    WithoutBase,
    /// The manifest in force names the increment as the last one.
    Named,
}

/// Writes the append-only file: one thread owns it.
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
/// on) at the moment of the snapshot, then [`AofWriter::install_base`] with the finished snapshot.
/// If the snapshot or the installation fails, the next rewrite begins with `rotate` again.
///
/// Each call leaves, whether it fails or not, and wherever the process is cut off, files that load
/// as the last base with a prefix of the replication log that contains everything that was durable.
pub struct AofWriter<D: Disk> {
    dir: AofDir<D>,
    stage: Stage,
    /// The increment, once it is created.
    increment: Option<Increment<D::File>>,
    /// With what a new increment begins, as long as it is not created.
    start: LogMark,
    /// Names of the replication log that the increment gets when it is created.
    renames: Vec<(Offset, Identity)>,
    /// The manifest in force may be the one before after a crash.
    is_manifest_owed: bool,
    durable: Option<Offset>,
    expects_base: bool,
    /// Bytes of the base.
    base_len: u64,
    /// Bytes of the increments before the last one.
    closed_len: u64,
    /// How many of the manifest's history files are removed already.
    removed: usize,
    /// The time with which new increments begin, Unix seconds.
    time: Option<u64>,
    module_dialect: u64,
}

impl<D: Disk> AofWriter<D> {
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
        // The process before may have been killed between a change of names and its sync.
        writer.dir.make_dir()?;
        writer.dir.sync_dir()?;
        if !has_increment {
            // It is not the last file any more, so it has to be whole.
            writer.dir.cut(&name, len)?;
            writer.base_len = len;
            writer.rotate(now)?;
            writer.expects_base = false;
            return Ok(writer);
        }
        writer.open_last_end()?;
        let increment = Increment::resume(&writer.dir.disk, name, tail, now)?;
        writer.durable = Some(increment.synced());
        writer.increment = Some(increment);
        Ok(writer)
    }

    /// Redis 8 notes at its end where the last increment ends, which is going to be wrong.
    fn open_last_end(&mut self) -> Result<(), Fault> {
        let mut manifest = self.dir.manifest.clone();
        let end = manifest.increments.last_mut().and_then(|last| last.end.take());
        if end.is_some() { self.put_manifest(manifest) } else { Ok(()) }
    }

    /// Begins the first append-only file of this data: it is turned on, or the data was replaced.
    /// The old files stay valid until [`AofWriter::install_base`]. The new increment is created
    /// by the first write or sync.
    pub fn start_fresh(dir: AofDir<D>, start: LogMark) -> AofWriter<D> {
        let mut writer = AofWriter::without_increment(dir, start);
        writer.expects_base = true;
        writer
    }

    fn without_increment(dir: AofDir<D>, start: LogMark) -> AofWriter<D> {
        let lens = || dir.files.iter().map(|file| file.len);
        let base_len = if dir.manifest.base.is_some() { lens().next().unwrap_or(0) } else { 0 };
        let all: u64 = lens().sum();
        let last =
            if dir.manifest.increments.is_empty() { 0 } else { lens().next_back().unwrap_or(0) };
        AofWriter {
            dir,
            stage: Stage::WithoutBase,
            increment: None,
            start,
            renames: Vec::new(),
            is_manifest_owed: false,
            durable: None,
            expects_base: false,
            base_len,
            closed_len: all - base_len - last,
            removed: 0,
            time: None,
            module_dialect: 0,
        }
    }

    /// The data was replaced, as by a full synchronisation: as [`AofWriter::start_fresh`], from the
    /// present state.
    pub fn start_over(&mut self, start: LogMark) {
        if self.stage == Stage::Named {
            self.closed_len += self.increment_size();
        }
        self.stage = Stage::WithoutBase;
        self.increment = None;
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

    /// Returns when everything that was written is on disk, with the annotations that wait.
    ///
    /// # Errors
    /// [`Fault`]. After a failed sync nothing since the last good one is believed: the increment is
    /// cut to what is on disk for certain, now or before the next step, and the caller writes again
    /// from [`AofWriter::written`] on.
    ///
    /// # Panics
    /// If a sync was begun and has not been ended.
    pub fn sync(&mut self) -> Result<(), Fault> {
        self.increment()?.sync()?;
        self.note_synced()
    }

    /// Begins a sync that another thread carries out, so that a slow disk does not keep what comes
    /// meanwhile from being written: gives the file that is to be synced, or `None` if everything
    /// is on disk. Before the outcome is reported to [`AofWriter::end_sync`], nothing may be called
    /// that syncs: neither [`AofWriter::sync`] nor a step of a rewrite.
    ///
    /// # Errors
    /// As [`AofWriter::write`].
    ///
    /// # Panics
    /// As [`AofWriter::sync`].
    pub fn begin_sync(&mut self) -> Result<Option<D::File>, Fault> {
        self.increment()?.begin_sync()
    }

    /// The sync that was begun has ended so.
    ///
    /// # Errors
    /// As [`AofWriter::sync`].
    pub fn end_sync(&mut self, synced: std::io::Result<()>) -> Result<(), Fault> {
        match &mut self.increment {
            Some(increment) => increment.end_sync(synced)?,
            None => return Ok(()),
        }
        self.note_synced()
    }

    fn note_synced(&mut self) -> Result<(), Fault> {
        self.settle_manifest()?;
        if self.stage == Stage::Named {
            self.durable = Some(self.synced());
        }
        Ok(())
    }

    /// The offset of the next byte that is to be written.
    pub fn written(&self) -> Offset {
        self.increment.as_ref().map_or(self.start.offset, Increment::written)
    }

    /// The offset up to which the increment is on disk. The replication log is needed from here on.
    pub fn synced(&self) -> Offset {
        self.increment.as_ref().map_or(self.start.offset, Increment::synced)
    }

    /// The offset up to which a restart finds the replication log, if it finds it at all: what a
    /// promise may be based on. `None`: until there is a base, the increment is of no use.
    pub fn durable(&self) -> Option<Offset> {
        self.durable
    }

    /// Whether files that the manifest names are gone. Only a rewrite mends that.
    pub fn has_lost_files(&self) -> bool {
        matches!(self.dir.has_all_files(), Ok(false))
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
        self.dir.writes_offsets = writes_offsets;
    }

    /// Notes the time, Unix seconds, before what is written next, unless it was noted already.
    /// Between two whole appends only.
    pub fn annotate_time(&mut self, seconds: u64) {
        if let Some(increment) = &mut self.increment {
            increment.annotate_time(seconds);
        }
    }

    /// Adds a checksum of all that the increment has. Between two whole appends only.
    ///
    /// # Errors
    /// As [`AofWriter::write`].
    pub fn annotate_checksum(&mut self) -> Result<(), Fault> {
        self.increment.as_mut().map_or(Ok(()), Increment::annotate_checksum)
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

    /// A rewrite begins with a snapshot of this moment, which is where the writer stands: the
    /// increment is closed, and another one takes its place in a new manifest. Without a base
    /// before, the increment begins again at this moment, which may be ahead of the writer. So it
    /// does if somebody has removed files that the manifest names.
    ///
    /// # Errors
    /// [`Fault`]; the increment stays in use.
    ///
    /// # Panics
    /// If there is a base, and `start` is not at [`AofWriter::written`].
    pub fn rotate(&mut self, start: LogMark) -> Result<(), Fault> {
        if self.stage == Stage::WithoutBase || !self.dir.has_all_files()? {
            let mut renames = self.marks_ahead();
            renames.retain(|(at, _)| *at > start.offset);
            self.start_over(start);
            self.renames = renames;
            return self.sync();
        }
        assert_eq!(start.offset, self.written(), "a rotation is where the writer stands");
        if self.increment.is_some() {
            self.annotate_checksum()?;
            self.sync()?;
        }
        let (seq, name) = self.dir.next_increment();
        let path = self.dir.names.within(&name);
        let started = self.start_increment(&path, start).and_then(|increment| {
            let mut manifest = self.dir.manifest.clone();
            if let Some(last) = manifest.increments.last_mut() {
                last.end = Some(start.offset);
            }
            let start = Some(start.offset);
            manifest.increments.push(ManifestFile { name, seq, start, end: None });
            self.put_manifest(manifest)?;
            Ok(increment)
        });
        match started {
            Err(fault) => {
                // A leftover file is replaced by the next rotation.
                let _ = self.dir.disk.remove(&path);
                Err(fault)
            }
            Ok(mut increment) => {
                for (at, identity) in self.marks_ahead() {
                    increment.rename_log(identity, at);
                }
                self.closed_len += self.increment_size();
                self.increment = Some(increment);
                self.expects_base = true;
                if !self.is_manifest_owed {
                    self.durable = Some(self.synced());
                }
                Ok(())
            }
        }
    }

    /// The names that the replication log gets behind what was written.
    fn marks_ahead(&self) -> Vec<(Offset, Identity)> {
        match &self.increment {
            Some(increment) => increment.marks_ahead().collect(),
            None => self.renames.clone(),
        }
    }

    /// Puts a base in place, of the moment of the last [`AofWriter::rotate`] or
    /// [`AofWriter::start_fresh`]: it was written and synced under its temporary name
    /// (`DataFile::keep`). What it replaces becomes history, and stays on disk until
    /// [`AofWriter::remove_history`].
    ///
    /// # Errors
    /// [`Fault`]; what is on disk stays valid, and the base is gone. The next attempt begins with
    /// [`AofWriter::rotate`].
    ///
    /// # Panics
    /// If no rewrite has begun.
    pub fn install_base(&mut self, temporary: &str, kind: BaseKind) -> Result<(), Fault> {
        assert!(self.expects_base, "a base belongs to the beginning of an increment");
        self.expects_base = false;
        let (seq, name) = self.dir.next_base(kind);
        let path = self.dir.names.within(&name);
        let base = ManifestFile { name, seq, start: None, end: None };
        let installed = self.put_base(temporary, &path, base);
        if installed.is_err() {
            // Under one of its names. What stays is removed at the next start, or replaced.
            let _ = self.dir.disk.remove(temporary);
            let _ = self.dir.disk.remove(&path);
        }
        installed
    }

    fn put_base(&mut self, temporary: &str, path: &str, base: ManifestFile) -> Result<(), Fault> {
        let disk = &self.dir.disk;
        let base_len = disk.len(temporary).map_err(fault(Action::Read, temporary))?;
        let mut manifest = self.dir.manifest.clone();
        if self.stage == Stage::WithoutBase {
            // An increment that the manifest names has to begin with its mark.
            self.increment()?.sync()?;
        }
        let disk = &self.dir.disk;
        disk.rename(temporary, path).map_err(fault(Action::Rename, temporary))?;
        let present = match self.stage {
            Stage::Named => manifest.increments.pop(),
            Stage::WithoutBase => None,
        };
        manifest.history.extend(manifest.base.replace(base));
        manifest.history.append(&mut manifest.increments);
        let present = match present {
            Some(present) => present,
            None => self.give_name()?,
        };
        manifest.increments.push(present);
        self.dir.sync_move(temporary)?;
        self.put_manifest(manifest)?;
        self.stage = Stage::Named;
        self.base_len = base_len;
        self.closed_len = 0;
        if !self.is_manifest_owed {
            self.durable = Some(self.synced());
        }
        Ok(())
    }

    /// The increment of which no manifest knows gets the name that it will have there.
    fn give_name(&mut self) -> Result<ManifestFile, Fault> {
        let (seq, name) = self.dir.next_increment();
        let path = self.dir.names.within(&name);
        let start = Some(self.start.offset);
        let increment = self.increment.as_mut().expect("it was synced");
        if increment.name != path {
            let renamed = self.dir.disk.rename(&increment.name, &path);
            renamed.map_err(fault(Action::Rename, &increment.name))?;
            increment.name = path;
        }
        Ok(ManifestFile { name, seq, start, end: None })
    }

    /// Removes up to `most` files of the manifest's history, and their lines when all are removed.
    /// Gives whether there are more.
    ///
    /// # Errors
    /// [`Fault`]; the next call goes on.
    pub fn remove_history(&mut self, most: usize) -> Result<bool, Fault> {
        // The manifest before this one names them as something else.
        self.settle_manifest()?;
        if self.dir.manifest.history.is_empty() {
            return Ok(false);
        }
        let left = self.dir.manifest.history.iter().skip(self.removed);
        for file in left.take(most) {
            self.dir.remove(&self.dir.names.within(&file.name))?;
            self.removed += 1;
        }
        if self.removed < self.dir.manifest.history.len() {
            return Ok(true);
        }
        let manifest = Manifest { history: Vec::new(), ..self.dir.manifest.clone() };
        self.put_manifest(manifest)?;
        self.removed = 0;
        Ok(false)
    }

    /// How many files of the manifest's history are to be removed.
    pub fn history_files(&self) -> usize {
        self.dir.manifest.history.len() - self.removed
    }

    /// Bytes of the base and of all increments (INFO `aof_current_size`).
    pub fn total_size(&self) -> u64 {
        self.base_len + self.closed_len + self.increment_size()
    }

    /// Bytes of the base.
    pub fn base_size(&self) -> u64 {
        self.base_len
    }

    /// Bytes of the increment that is being written.
    pub fn increment_size(&self) -> u64 {
        self.increment.as_ref().map_or(0, Increment::len)
    }

    /// The increment, which is created if it is not there yet.
    fn increment(&mut self) -> Result<&mut Increment<D::File>, Fault> {
        if self.increment.is_none() {
            self.dir.make_dir()?;
            let name = self.dir.names.temporary_increment();
            let mut increment = Increment::create(
                &self.dir.disk,
                name,
                self.start,
                self.time,
                self.module_dialect,
            )?;
            for (at, identity) in self.renames.drain(..) {
                increment.rename_log(identity, at);
            }
            self.increment = Some(increment);
        }
        Ok(self.increment.as_mut().expect("it was created"))
    }

    /// A new increment that is on disk with what it begins with.
    fn start_increment(&self, path: &str, start: LogMark) -> Result<Increment<D::File>, Fault> {
        let name = path.to_owned();
        let mut increment =
            Increment::create(&self.dir.disk, name, start, self.time, self.module_dialect)?;
        increment.sync()?;
        self.dir.sync_dir()?;
        Ok(increment)
    }

    /// Puts a manifest in force. If it is not known whether that survives a crash, it is owed.
    fn put_manifest(&mut self, manifest: Manifest) -> Result<(), Fault> {
        let put = self.dir.put_manifest(&manifest)?;
        self.dir.manifest = manifest;
        self.is_manifest_owed = !matches!(put, Put::Durable);
        Ok(())
    }

    /// Has the manifest on disk, if that is owed.
    fn settle_manifest(&mut self) -> Result<(), Fault> {
        if !self.is_manifest_owed {
            return Ok(());
        }
        let manifest = self.dir.manifest.clone();
        match self.dir.put_manifest(&manifest)? {
            Put::Durable => self.is_manifest_owed = false,
            Put::InForce(fault) => return Err(fault),
        }
        Ok(())
    }
}
