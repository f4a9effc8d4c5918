//! The directory of the append-only file: what is there, and the manifest in force.

use super::checksum::{Checksum, LINE_LEN};
use super::fault::{Action, Fault, OpenError, fault};
use super::manifest::{Manifest, ManifestFile};
use crate::disk::{Disk, DiskFile, dir_of};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read};
use tessera_slot::Offset;

/// The longest manifest that is read, in bytes.
const MANIFEST_MAX: u64 = 64 << 20;
/// The annotations with which an increment begins take fewer bytes than this.
const HEAD_MAX: usize = 512;

/// The form of a base.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BaseKind {
    /// An RDB file (directive `aof-use-rdb-preamble yes`).
    Rdb,
    /// Commands.
    Aof,
}

/// The role of a file within the append-only file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    /// The data at some moment: an RDB file, commands, or an RDB file with commands behind it. Its
    /// first bytes tell.
    Base,
    /// Commands.
    Increment,
}

/// A file that is loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AofFile {
    /// Whether it is a base or an increment.
    pub kind: FileKind,
    /// Its name on the [`Disk`].
    pub name: String,
    /// Bytes that it has.
    pub len: u64,
    /// The offset of the replication log at its beginning, as the manifest says.
    pub start: Option<Offset>,
    /// The offset of the replication log at its end, as the manifest says of a finished increment.
    pub end: Option<Offset>,
    /// Whether it is the last one, which alone may be cut short.
    pub is_last: bool,
}

/// The names of the files.
#[derive(Clone, Debug)]
pub(super) struct Names {
    /// Directive `appenddirname`.
    pub(super) dir: String,
    /// Directive `appendfilename`.
    base: String,
}

impl Names {
    /// A file of the directory, as the disk calls it.
    pub(super) fn within(&self, file: &str) -> String {
        format!("{}/{file}", self.dir)
    }

    fn manifest(&self) -> String {
        self.within(&format!("{}.manifest", self.base))
    }

    fn temporary_manifest(&self) -> String {
        self.within(&format!("temp-{}.manifest", self.base))
    }

    /// The increment that no manifest names yet.
    pub(super) fn temporary_increment(&self) -> String {
        self.within(&format!("temp-{}.incr", self.base))
    }

    fn increment(&self, seq: u64) -> String {
        format!("{}.{seq}.incr.aof", self.base)
    }

    fn base(&self, seq: u64, kind: BaseKind) -> String {
        let suffix = if kind == BaseKind::Rdb { "rdb" } else { "aof" };
        format!("{}.{seq}.base.{suffix}", self.base)
    }

    /// Whether a file of the directory is what an interrupted change has left.
    fn is_temporary(&self, file: &str) -> bool {
        let own = [format!("temp-{}.manifest", self.base), format!("temp-{}.incr", self.base)];
        own.iter().any(|name| name == file)
    }
}

/// The result of installing a new manifest.
#[derive(Debug)]
pub(super) enum Put {
    /// It is in force, and will be after a crash.
    Durable,
    /// It is in force; after a crash the one before may be.
    InForce(Fault),
}

/// The directory of the append-only file.
#[derive(Clone, Debug)]
pub struct AofDir<D> {
    pub(super) disk: D,
    pub(super) names: Names,
    /// The manifest in force.
    pub(super) manifest: Manifest,
    /// Files that no manifest names, whose names are not to be used.
    taken: BTreeSet<String>,
    /// There is an append-only file of one piece, as servers before Redis 7 have it.
    has_old_file: bool,
    /// The last increment was found by its first lines: the manifest on disk does not name it.
    has_successor: bool,
    /// Directive `aof-manifest-offsets`.
    pub(super) writes_offsets: bool,
    pub(super) files: Vec<AofFile>,
}

impl<D: Disk> AofDir<D> {
    /// Looks at what is there and changes nothing. `dirname` and `filename`: directives
    /// `appenddirname` and `appendfilename`.
    ///
    /// # Errors
    /// [`OpenError`]: a manifest that is none, a file that it names and that is missing, or a fault
    /// of the file system.
    pub fn open(disk: D, dirname: &str, filename: &str) -> Result<AofDir<D>, OpenError> {
        let names = Names { dir: dirname.to_owned(), base: filename.to_owned() };
        let manifest = read_manifest(&disk, &names)?;
        let has_manifest = manifest.is_some();
        let mut dir = AofDir {
            disk,
            names,
            manifest: manifest.unwrap_or_default(),
            taken: BTreeSet::new(),
            has_old_file: false,
            has_successor: false,
            writes_offsets: false,
            files: Vec::new(),
        };
        dir.has_old_file = dir.is_old_file_to_adopt()?;
        if !has_manifest {
            // They may be worth a lot to somebody who has lost the manifest.
            dir.taken = dir.list()?.into_iter().collect();
        }
        if !dir.has_old_file {
            dir.files = dir.measure()?;
        }
        if let Some(successor) = dir.find_successor()? {
            dir.manifest = std::mem::take(&mut dir.manifest).with_increment(successor);
            (dir.files, dir.has_successor) = (dir.measure()?, true);
        }
        Ok(dir)
    }

    /// The increment that a rotation has begun, if the process was killed before the manifest named
    /// it. It does not count after a crash that has cut its predecessor short.
    fn find_successor(&self) -> Result<Option<ManifestFile>, Fault> {
        let last = self.files.last().filter(|file| file.kind == FileKind::Increment);
        let (seq, name) = self.next_increment();
        let path = self.names.within(&name);
        let Some((last, _)) = last.zip(self.len(&path)?) else { return Ok(None) };
        let end = self.read_at(&last.name, last.len.saturating_sub(LINE_LEN as u64), LINE_LEN)?;
        let Some(line) = Checksum::parse(&end).map(Checksum::to_successor_line) else {
            return Ok(None);
        };
        let head = self.read_at(&path, 0, HEAD_MAX)?;
        let follows = head.windows(line.len()).any(|at| at == line.as_bytes());
        Ok(follows.then_some(ManifestFile { name, seq, start: None, end: None }))
    }

    /// Syncs the increment before the last one, if the manifest is yet to name that. True if so.
    pub(super) fn sync_predecessor(&mut self) -> Result<bool, Fault> {
        if let [.., predecessor, _] = &self.files[..]
            && self.has_successor
        {
            self.cut(&predecessor.name, predecessor.len)?;
        }
        Ok(std::mem::take(&mut self.has_successor))
    }

    /// Up to `count` bytes of a file.
    fn read_at(&self, name: &str, from: u64, count: usize) -> Result<Vec<u8>, Fault> {
        let mut bytes = Vec::new();
        let reader = self.disk.read(name, from).map_err(fault(Action::Read, name))?;
        reader.take(count as u64).read_to_end(&mut bytes).map_err(fault(Action::Read, name))?;
        Ok(bytes)
    }

    /// Says whether new manifests have `startoffset` and `endoffset`, as those of Redis 8 do.
    #[must_use]
    pub fn with_offsets(self, writes_offsets: bool) -> AofDir<D> {
        AofDir { writes_offsets, ..self }
    }

    /// Whether there is nothing to load.
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && !self.has_old_file
    }

    /// Whether the data directory has an append-only file of one piece, as servers before Redis 7
    /// have written it, that is to be adopted before it can be loaded ([`AofDir::adopt`]).
    pub fn has_old_file(&self) -> bool {
        self.has_old_file
    }

    /// Files in the directory that look like parts of an append-only file, while there is no
    /// manifest: for a warning. They are never touched.
    pub fn strangers(&self) -> impl Iterator<Item = &str> {
        let is_part = |name: &&str| {
            let part = name.strip_prefix(self.names.base.as_str());
            part.is_some_and(|part| part.contains(".incr.") || part.contains(".base."))
        };
        self.taken.iter().map(String::as_str).filter(is_part)
    }

    /// Moves the append-only file of one piece into the directory, as the base. An interruption at
    /// any point leaves what the next call completes.
    ///
    /// # Errors
    /// [`OpenError::Disk`]; nothing is lost.
    pub fn adopt(&mut self) -> Result<(), OpenError> {
        if !self.has_old_file {
            return Ok(());
        }
        self.make_dir()?;
        let old = self.names.base.clone();
        if self.manifest.base.is_none() {
            let base = ManifestFile { name: old.clone(), seq: 1, start: None, end: None };
            let manifest = Manifest { base: Some(base), ..Manifest::default() };
            if let Put::InForce(fault) = self.put_manifest(&manifest)? {
                return Err(fault.into());
            }
            self.manifest = manifest;
        }
        self.disk.rename(&old, &self.names.within(&old)).map_err(fault(Action::Rename, &old))?;
        self.sync_dir()?;
        self.disk.sync_dir("").map_err(fault(Action::SyncDir, ""))?;
        self.has_old_file = false;
        self.files = self.measure()?;
        Ok(())
    }

    /// The files to load, in order.
    ///
    /// # Panics
    /// If there is a file to be adopted.
    pub fn files(&self) -> &[AofFile] {
        assert!(!self.has_old_file, "the old file is adopted before it is loaded");
        &self.files
    }

    /// Whether a file begins with an RDB file, behind which commands may follow: most bases do, and
    /// old files with a preamble.
    ///
    /// # Errors
    /// [`Fault`].
    pub fn begins_with_rdb(&self, file: &AofFile) -> Result<bool, Fault> {
        let start = self.read_at(&file.name, 0, 6)?;
        Ok(start.starts_with(b"REDIS") || start.starts_with(b"VALKEY"))
    }

    /// Removes the temporary files that interrupted changes have left in the append-only file's own
    /// directory. Gives their names.
    ///
    /// Nobody may be writing such a file.
    ///
    /// # Errors
    /// [`Fault`]; what is left is removed by the next call.
    pub fn remove_leftovers(&mut self) -> Result<Vec<String>, Fault> {
        let found: Vec<String> = self
            .list()?
            .iter()
            .filter(|file| self.names.is_temporary(file))
            .map(|file| self.names.within(file))
            .collect();
        for name in &found {
            self.remove(name)?;
        }
        Ok(found)
    }

    /// Makes a base all that there is, while nobody writes an append-only file: it was written and
    /// synced under its temporary name (`DataFile::keep`). What it replaces is removed.
    ///
    /// # Errors
    /// [`Fault`]; what is on disk stays valid.
    pub fn replace_by(&mut self, temporary: &str, kind: BaseKind) -> Result<(), Fault> {
        self.make_dir()?;
        let (seq, name) = self.next_base(kind);
        let path = self.names.within(&name);
        self.disk.rename(temporary, &path).map_err(fault(Action::Rename, temporary))?;
        self.sync_move(temporary)?;
        let mut manifest = self.manifest.clone();
        let base = ManifestFile { name, seq, start: None, end: None };
        manifest.history.extend(manifest.base.replace(base));
        manifest.history.append(&mut manifest.increments);
        self.settle(&manifest)?;
        for file in std::mem::take(&mut manifest.history) {
            self.remove(&self.names.within(&file.name))?;
        }
        self.settle(&manifest)
    }

    /// Puts a manifest in force, and on disk.
    fn settle(&mut self, manifest: &Manifest) -> Result<(), Fault> {
        if let Put::InForce(fault) = self.put_manifest(manifest)? {
            return Err(fault);
        }
        self.manifest = manifest.clone();
        Ok(())
    }

    fn is_old_file_to_adopt(&self) -> Result<bool, Fault> {
        let old = &self.names.base;
        let may_be = match &self.manifest.base {
            None => self.manifest.increments.is_empty(),
            Some(base) => {
                let is_it = base.name == *old && self.manifest.increments.is_empty();
                is_it && self.len(&self.names.within(old))?.is_none()
            }
        };
        Ok(may_be && self.len(old)?.is_some())
    }

    fn measure(&self) -> Result<Vec<AofFile>, OpenError> {
        let mut files = Vec::new();
        for file in self.manifest.live() {
            let name = self.names.within(&file.name);
            let Some(len) = self.len(&name)? else {
                return Err(OpenError::Missing { manifest: self.names.manifest(), file: name });
            };
            let kind = match &self.manifest.base {
                Some(base) if base == file => FileKind::Base,
                _ => FileKind::Increment,
            };
            let (start, end) = (file.start, file.end);
            files.push(AofFile { kind, name, len, start, end, is_last: false });
        }
        if let Some(last) = files.last_mut() {
            last.is_last = true;
        }
        Ok(files)
    }

    /// Whether every file is there that would be loaded.
    pub(super) fn has_all_files(&self) -> Result<bool, Fault> {
        for file in self.manifest.live() {
            if self.len(&self.names.within(&file.name))?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Bytes of a file, if it is there.
    pub(super) fn len(&self, name: &str) -> Result<Option<u64>, Fault> {
        match self.disk.len(name) {
            Ok(len) => Ok(Some(len)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(fault(Action::Read, name)(error)),
        }
    }

    fn list(&self) -> Result<Vec<String>, Fault> {
        let dir = &self.names.dir;
        self.disk.list(dir).map_err(fault(Action::List, dir))
    }

    /// Makes the directory, if it is not there.
    pub(super) fn make_dir(&self) -> Result<(), Fault> {
        let dir = &self.names.dir;
        self.disk.create_dir(dir).map_err(fault(Action::CreateDir, dir))?;
        self.disk.sync_dir("").map_err(fault(Action::SyncDir, ""))
    }

    /// Returns when what has happened to the names in the directory is on disk.
    pub(super) fn sync_dir(&self) -> Result<(), Fault> {
        let dir = &self.names.dir;
        self.disk.sync_dir(dir).map_err(fault(Action::SyncDir, dir))
    }

    /// Removes a file; one that is not there is removed already.
    pub(super) fn remove(&self, name: &str) -> Result<(), Fault> {
        match self.disk.remove(name) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(fault(Action::Remove, name)(error))
            }
            _ => Ok(()),
        }
    }

    /// The number and the name of the next increment.
    pub(super) fn next_increment(&self) -> (u64, String) {
        let last = self.manifest.increments.last().map_or(0, |file| file.seq);
        self.next(last, |seq| self.names.increment(seq))
    }

    /// The number and the name of the next base.
    pub(super) fn next_base(&self, kind: BaseKind) -> (u64, String) {
        let last = self.manifest.base.as_ref().map_or(0, |file| file.seq);
        self.next(last, |seq| self.names.base(seq, kind))
    }

    /// The first name behind the last number that nobody has. A file that an interrupted change
    /// has left, and no manifest names, is replaced.
    fn next(&self, last: u64, name: impl Fn(u64) -> String) -> (u64, String) {
        let is_free = |name: &String| {
            !self.taken.contains(name) && self.manifest.files().all(|file| file.name != *name)
        };
        let names = (last + 1..).map(|seq| (seq, name(seq)));
        let mut free = names.filter(|(_, name)| is_free(name));
        free.next().expect("there are more numbers than files")
    }

    /// Puts a manifest in the place of the one in force. If this fails, the one before stays in
    /// force.
    pub(super) fn put_manifest(&mut self, manifest: &Manifest) -> Result<Put, Fault> {
        let (temporary, name) = (self.names.temporary_manifest(), self.names.manifest());
        let text = match self.writes_offsets {
            true => manifest.format(),
            false => manifest.clone().without_offsets().format(),
        };
        if let Err(fault) = self.write_whole(&temporary, text.as_bytes()) {
            // A leftover file is replaced, or removed at the next start.
            let _ = self.disk.remove(&temporary);
            return Err(fault);
        }
        if let Err(error) = self.disk.rename(&temporary, &name) {
            let fault = fault(Action::Rename, &temporary)(error);
            // A call that fails may have had its effect, as on a file system behind a network.
            let is_as_before = matches!(self.len(&temporary), Ok(Some(_)));
            return if is_as_before { Err(fault) } else { Ok(Put::InForce(fault)) };
        }
        Ok(self.sync_dir().map_or_else(Put::InForce, |()| Put::Durable))
    }

    fn write_whole(&self, name: &str, mut bytes: &[u8]) -> Result<(), Fault> {
        let mut file = self.disk.create(name).map_err(fault(Action::Create, name))?;
        while !bytes.is_empty() {
            let count = write_some(&mut file, bytes).map_err(fault(Action::Write, name))?;
            bytes = &bytes[count..];
        }
        file.sync().map_err(fault(Action::Sync, name))
    }

    /// Shortens a file.
    pub(super) fn cut(&self, name: &str, len: u64) -> Result<(), Fault> {
        let mut file = self.disk.append(name).map_err(fault(Action::Open, name))?;
        file.truncate(len).map_err(fault(Action::Truncate, name))?;
        file.sync().map_err(fault(Action::Sync, name))
    }

    /// Syncs the directories of a file that was moved into this one.
    pub(super) fn sync_move(&self, from: &str) -> Result<(), Fault> {
        self.sync_dir()?;
        let from = dir_of(from);
        if from == self.names.dir {
            return Ok(());
        }
        self.disk.sync_dir(from).map_err(fault(Action::SyncDir, from))
    }
}

/// Writes a part of the bytes, at least one.
pub(super) fn write_some(file: &mut impl DiskFile, bytes: &[u8]) -> std::io::Result<usize> {
    match file.write(bytes)? {
        0 => Err(ErrorKind::WriteZero.into()),
        count => Ok(count),
    }
}

fn read_manifest<D: Disk>(disk: &D, names: &Names) -> Result<Option<Manifest>, OpenError> {
    let file = names.manifest();
    let reader = match disk.read(&file, 0) {
        Ok(reader) => reader,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(fault(Action::Read, &file)(error).into()),
    };
    let mut text = Vec::new();
    reader.take(MANIFEST_MAX).read_to_end(&mut text).map_err(fault(Action::Read, &file))?;
    match Manifest::parse(&text) {
        Ok(manifest) => Ok(Some(manifest)),
        Err(error) => {
            let (line, what, text) = (error.line, error.what, error.text);
            Err(OpenError::Manifest { file, line, what, text })
        }
    }
}
