//! The work that waits for the disk: syncs, and changes of the manifest. The writer hands it out as
//! a [`Flush`], which any thread may run while the writer goes on appending.

use super::dir::{AofDir, BaseKind, Put};
use super::fault::{Action, Fault, fault};
use super::manifest::{Manifest, ManifestFile};
use crate::disk::Disk;
use std::io;
use tessera_slot::Offset;

/// A finished snapshot that is to become the base.
#[derive(Clone, Debug)]
pub(super) struct NewBase {
    pub(super) temporary: String,
    pub(super) kind: BaseKind,
    /// Where the increment begins, if that still has its temporary name.
    pub(super) first: Option<Offset>,
}

/// The directory, with the changes that its manifest has yet to get.
#[derive(Clone, Debug)]
pub(super) struct Files<D> {
    pub(super) dir: AofDir<D>,
    /// The manifest in force may be the one before after a crash.
    pub(super) is_manifest_owed: bool,
    /// The increment that is being written, if it follows the last one of the manifest.
    pub(super) successor: Option<ManifestFile>,
    pub(super) base: Option<NewBase>,
    /// Bytes of the base.
    pub(super) base_len: u64,
    /// Bytes of the increments before the one that is being written.
    pub(super) closed_len: u64,
    pub(super) removes_history: bool,
}

impl<D: Disk> Files<D> {
    pub(super) fn new(dir: AofDir<D>) -> Files<D> {
        let lens = || dir.files.iter().map(|file| file.len);
        let base_len = if dir.manifest.base.is_some() { lens().next().unwrap_or(0) } else { 0 };
        let last =
            if dir.manifest.increments.is_empty() { 0 } else { lens().next_back().unwrap_or(0) };
        let closed_len = lens().sum::<u64>() - base_len - last;
        let (successor, base, removes_history) = (None, None, false);
        Files {
            dir,
            is_manifest_owed: false,
            successor,
            base,
            base_len,
            closed_len,
            removes_history,
        }
    }

    /// Whether the manifest on disk names the increment that is being written.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_manifest_owed && self.successor.is_none()
    }

    pub(super) fn has_work(&self) -> bool {
        !self.is_settled() || self.base.is_some() || self.has_history_to_remove()
    }

    fn has_history_to_remove(&self) -> bool {
        self.removes_history && !self.dir.manifest.history.is_empty()
    }

    /// Makes the changes. All increments are on disk as far as the manifest will rely on them.
    fn change(&mut self) -> Result<(), Fault> {
        if let Some(successor) = self.successor.clone() {
            self.dir.sync_dir()?;
            self.put_manifest(self.dir.manifest.clone().with_increment(successor))?;
            self.successor = None;
        }
        self.settle_manifest()?;
        match self.base.clone() {
            Some(base) => self.install(&base)?,
            None if self.has_history_to_remove() => self.remove_history()?,
            None => {}
        }
        self.settle_manifest()
    }

    fn install(&mut self, base: &NewBase) -> Result<(), Fault> {
        let (seq, name) = self.dir.next_base(base.kind);
        let path = self.dir.names.within(&name);
        let installed =
            self.put_base(base, &path, ManifestFile { name, seq, start: None, end: None });
        if installed.is_err() {
            // A leftover file is replaced by the next base.
            let _ = self.dir.disk.remove(&path);
        }
        installed
    }

    fn put_base(&mut self, new: &NewBase, path: &str, base: ManifestFile) -> Result<(), Fault> {
        let (disk, temporary) = (&self.dir.disk, &new.temporary);
        let base_len = disk.len(temporary).map_err(fault(Action::Read, temporary))?;
        disk.rename(temporary, path).map_err(fault(Action::Rename, temporary))?;
        let mut manifest = self.dir.manifest.clone();
        let present = match new.first {
            Some(start) => Some(self.name_first_increment(start)?),
            None => manifest.increments.pop(),
        };
        manifest.history.extend(manifest.base.replace(base));
        manifest.history.append(&mut manifest.increments);
        manifest.increments.extend(present);
        self.dir.sync_move(temporary)?;
        self.put_manifest(manifest)?;
        (self.base, self.base_len, self.closed_len) = (None, base_len, 0);
        Ok(())
    }

    /// The increment of which no manifest knows gets the name that it will have there.
    fn name_first_increment(&self, start: Offset) -> Result<ManifestFile, Fault> {
        let (seq, name) = self.dir.next_increment();
        let temporary = self.dir.names.temporary_increment();
        let renamed = self.dir.disk.rename(&temporary, &self.dir.names.within(&name));
        renamed.map_err(fault(Action::Rename, &temporary))?;
        Ok(ManifestFile { name, seq, start: Some(start), end: None })
    }

    fn remove_history(&mut self) -> Result<(), Fault> {
        for file in &self.dir.manifest.history {
            self.dir.remove(&self.dir.names.within(&file.name))?;
        }
        self.put_manifest(Manifest { history: Vec::new(), ..self.dir.manifest.clone() })
    }

    /// Puts a manifest in force. If it is not known whether that survives a crash, it is owed.
    pub(super) fn put_manifest(&mut self, manifest: Manifest) -> Result<(), Fault> {
        let put = self.dir.put_manifest(&manifest)?;
        self.dir.manifest = manifest;
        self.is_manifest_owed = !matches!(put, Put::Durable);
        Ok(())
    }

    /// Has the manifest on disk, if that is owed.
    fn settle_manifest(&mut self) -> Result<(), Fault> {
        if self.is_manifest_owed {
            let manifest = self.dir.manifest.clone();
            if let Put::InForce(fault) = self.dir.put_manifest(&manifest)? {
                return Err(fault);
            }
            self.is_manifest_owed = false;
        }
        Ok(())
    }
}

/// Work for the disk, from [`AofWriter::begin_sync`](super::AofWriter::begin_sync).
pub struct Flush<D: Disk> {
    /// The increments to sync, in their order.
    pub(super) increments: Vec<D::File>,
    pub(super) files: Option<Files<D>>,
}

/// The outcome of a [`Flush`], for [`AofWriter::end_sync`](super::AofWriter::end_sync).
pub struct Flushed<D> {
    /// The outcome of each increment's sync.
    pub(super) synced: Vec<io::Result<()>>,
    /// The directory afterward, unless it was not to change.
    pub(super) changed: Option<(Files<D>, Result<(), Fault>)>,
}

impl<D: Disk> Flush<D> {
    /// Does the work. `sync` is [`DiskFile::sync`](crate::DiskFile::sync), or does that and more.
    pub fn run(mut self, sync: impl FnMut(&mut D::File) -> io::Result<()>) -> Flushed<D> {
        let synced: Vec<_> = self.increments.iter_mut().map(sync).collect();
        let files = self.files.filter(|_| synced.iter().all(Result::is_ok));
        let changed = files.map(|mut files| {
            let outcome = files.change();
            (files, outcome)
        });
        Flushed { synced, changed }
    }
}
