//! The folder that a backup is written to, and the step that makes the backup count.
//!
//! No [`Layout`] touches an earlier backup before all new files have arrived.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::{replaced, retention};
use crate::ops::Context;
use crate::ops::manifest::{self, Claim, INCOMPLETE, Manifest};
use crate::ops::series::{self, Dated};
use crate::storage::Location;

/// The ending of a local file that is not yet in its place.
const PART: &str = ".part";

enum Layout {
    /// The folder is new, and counts once its marker is removed.
    Dated { destination: Location, claim: Claim, keep: usize, older: Vec<Dated> },
    /// Files end with [`PART`], and are renamed to the names that redis-cli gives them.
    Renamed(PathBuf),
    /// S3 cannot rename. All names include this tag, and the manifest is replaced atomically.
    Tagged(String),
}

/// Dropping it removes the files of a backup that has failed.
pub(super) struct Output {
    pub(super) folder: Location,
    layout: Layout,
    /// The files that may have been written, and belong to no backup yet.
    pending: Vec<Location>,
    /// The backup that this one has replaced.
    replaced: Option<Manifest>,
    is_committed: bool,
    /// It shows other runs that this one is alive.
    lock: Option<File>,
}

impl Output {
    fn new(folder: Location, layout: Layout, lock: Option<File>) -> Output {
        Output { folder, layout, pending: Vec::new(), replaced: None, is_committed: false, lock }
    }

    /// For a backup that replaces the one in `folder`.
    pub(super) fn replacing(folder: Location) -> io::Result<Output> {
        let Location::Local(path) = folder.clone() else {
            return Ok(Output::new(folder, Layout::Tagged(series::new_tag()), None));
        };
        let lock = File::open(&path)?;
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(io::Error::other("another backup is being written there"));
        }
        Ok(Output::new(folder, Layout::Renamed(path), Some(lock)))
    }

    /// For a new dated backup of the cluster that `claim` describes.
    pub(super) fn dated(
        cx: &Context<'_>,
        destination: &Location,
        claim: &Claim,
        keep: usize,
    ) -> io::Result<Output> {
        let (mut output, is_late) = Output::claim_folder(destination, claim.clone(), keep)?;
        if is_late {
            // A second copy of the marker could arrive after the backup is complete, and hide it.
            drop(output);
            (output, _) = Output::claim_folder(destination, claim.clone(), keep)?;
        }
        if let Some(marker) = output.folder.list()?.file(INCOMPLETE) {
            retention::clear_leftovers(cx, output.older(), claim, marker.modified);
        }
        Ok(output)
    }

    /// Writes the marker of a new folder, and tells whether a request for it may have timed out.
    fn claim_folder(
        destination: &Location,
        mut claim: Claim,
        keep: usize,
    ) -> io::Result<(Output, bool)> {
        let older = series::read(destination)?;
        claim.folder = series::next_name(&older);
        let folder = destination.join(&claim.folder);
        folder.create_folder()?;
        destination.sync()?;
        let marker = claim.to_bytes();
        let layout = Layout::Dated { destination: destination.clone(), claim, keep, older };
        let mut output = Output::new(folder, layout, None);
        let begun = Instant::now();
        output.lock = output.folder.join(INCOMPLETE).write_locked(&marker)?;
        output.folder.sync()?;
        Ok((output, destination.may_have_timed_out(begun.elapsed())))
    }

    pub(super) fn claim(&self) -> Option<&Claim> {
        match &self.layout {
            Layout::Dated { claim, .. } => Some(claim),
            Layout::Renamed(_) | Layout::Tagged(_) => None,
        }
    }

    /// The dated backups that were there when this one began, the newest first.
    pub(super) fn older(&self) -> &[Dated] {
        match &self.layout {
            Layout::Dated { older, .. } => older,
            Layout::Renamed(_) | Layout::Tagged(_) => &[],
        }
    }

    /// Returns a new file's name in the manifest, and where to write it.
    pub(super) fn add(&mut self, name: &str) -> (String, Location) {
        let name = match &self.layout {
            Layout::Tagged(tag) => format!("{tag}.{name}"),
            Layout::Dated { .. } | Layout::Renamed(_) => name.to_owned(),
        };
        let ending = if matches!(self.layout, Layout::Renamed(_)) { PART } else { "" };
        let file = self.folder.join(&format!("{name}{ending}"));
        self.pending.push(file.clone());
        (name, file)
    }

    /// Removes the files of a failed attempt.
    pub(super) fn discard(&mut self) -> io::Result<()> {
        self.pending.iter().try_for_each(Location::remove)?;
        self.pending.clear();
        Ok(())
    }

    /// Completes the backup, all of whose files are written.
    pub(super) fn commit(&mut self, manifest: &Manifest) -> io::Result<()> {
        let text = format!("{:#}\n", manifest.to_json());
        // The files of a manifest that cannot be read stay.
        self.replaced = Manifest::read(&self.folder).unwrap_or_default();
        if let Layout::Renamed(directory) = &self.layout {
            let directory = directory.clone();
            self.add(manifest::NAME).1.write(text.as_bytes())?;
            return self.rename(&directory, manifest);
        }
        if let Some(name) = manifest.missing_file(&self.folder.list()?) {
            return Err(io::Error::other(format!("{name} was removed or changed meanwhile")));
        }
        // The last request may take effect even if it fails, so the files must stay from then on.
        if self.claim().is_none() {
            self.is_committed = true;
            return self.folder.join(manifest::NAME).write(text.as_bytes());
        }
        self.add(manifest::NAME).1.write(text.as_bytes())?;
        self.is_committed = true;
        self.remove_marker()
    }

    /// The marker keeps a mix of the old and the new backup from being restored.
    fn rename(&mut self, directory: &Path, manifest: &Manifest) -> io::Result<()> {
        self.folder.join(INCOMPLETE).write(b"")?;
        self.folder.sync()?;
        self.is_committed = true;
        for name in manifest.files.iter().map(|file| &*file.name).chain([manifest::NAME]) {
            fs::rename(directory.join(format!("{name}{PART}")), directory.join(name))?;
        }
        self.remove_marker()
    }

    fn remove_marker(&self) -> io::Result<()> {
        self.folder.sync()?;
        self.folder.join(INCOMPLETE).remove()?;
        self.folder.sync()
    }

    /// Removes the backups or files that the committed backup makes unnecessary.
    pub(super) fn remove_older(&self, cx: &Context<'_>, manifest: &Manifest) -> io::Result<()> {
        match &self.layout {
            Layout::Dated { .. } if manifest.is_partial() => Ok(()),
            Layout::Dated { destination, claim, keep, .. } => {
                retention::prune(cx, destination, claim, *keep)
            }
            Layout::Renamed(_) | Layout::Tagged(_) => {
                self.remove_replaced(manifest)?;
                replaced::prune(cx, &self.folder, manifest)
            }
        }
    }

    fn remove_replaced(&self, manifest: &Manifest) -> io::Result<()> {
        let listing = self.folder.list()?;
        let now = listing.file(manifest::NAME).map(|file| file.modified);
        for file in listing.files.iter().filter(|file| !manifest.lists(&file.name)) {
            let name = file.name.as_str();
            let is_leftover = match self.layout {
                Layout::Renamed(_) => manifest::is_snapshot(name.trim_end_matches(PART)),
                _ => {
                    untagged(name).is_some_and(manifest::is_backup_file)
                        && now.is_some_and(|now| retention::is_stale(file, now))
                }
            };
            if is_leftover || self.replaced.as_ref().is_some_and(|old| old.lists(name)) {
                self.folder.join(name).remove()?;
            }
        }
        self.folder.sync()
    }
}

fn untagged(name: &str) -> Option<&str> {
    let (tag, rest) = name.split_once('.')?;
    series::is_tag(tag).then_some(rest)
}

impl Drop for Output {
    fn drop(&mut self) {
        // A later run removes whatever cannot be removed now.
        if !self.is_committed && self.discard().is_ok() && self.claim().is_some() {
            let _ = self.remove_marker().and_then(|()| self.folder.remove_folder());
        }
    }
}
