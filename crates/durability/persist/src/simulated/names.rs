//! The names of files: as programs see them, and as they are on disk.

use super::Chance;
use crate::disk::dir_of;
use std::collections::{BTreeMap, BTreeSet};

/// A change to a directory. `file` identifies the content that a name refers to.
#[derive(Clone, Debug)]
pub(super) enum NameChange {
    Link { name: String, file: usize },
    Rename { from: String, to: String, file: usize },
    Unlink { name: String },
    Dir { name: String },
}

impl NameChange {
    fn names(&self) -> Vec<&str> {
        match self {
            NameChange::Link { name, .. }
            | NameChange::Unlink { name }
            | NameChange::Dir { name } => {
                vec![name]
            }
            NameChange::Rename { from, to, .. } => vec![from, to],
        }
    }

    /// The directory whose sync has this on disk. A move to another one is one step in the journal
    /// of a file system: the file is there under one of its names.
    fn dir(&self) -> &str {
        match self {
            NameChange::Link { name, .. }
            | NameChange::Unlink { name }
            | NameChange::Dir { name } => dir_of(name),
            NameChange::Rename { to, .. } => dir_of(to),
        }
    }
}

/// The names of a disk at one point.
#[derive(Clone, Debug, Default)]
struct Tree {
    files: BTreeMap<String, usize>,
    dirs: BTreeSet<String>,
}

impl Tree {
    fn apply(&mut self, change: &NameChange) {
        match change {
            NameChange::Link { name, file } => drop(self.files.insert(name.clone(), *file)),
            NameChange::Rename { from, to, file } => {
                self.files.remove(from);
                self.files.insert(to.clone(), *file);
            }
            NameChange::Unlink { name } => drop(self.files.remove(name)),
            NameChange::Dir { name } => drop(self.dirs.insert(name.clone())),
        }
    }
}

/// The names of a disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    seen: Tree,
    on_disk: Tree,
    /// The changes that are not on disk.
    pending: Vec<Pending>,
}

/// A change that is not on disk.
#[derive(Clone, Debug)]
struct Pending {
    change: NameChange,
    is_done: bool,
}

impl Names {
    pub(super) fn find(&self, name: &str) -> Option<usize> {
        self.seen.files.get(name).copied()
    }

    pub(super) fn has_dir(&self, dir: &str) -> bool {
        dir.is_empty() || self.seen.dirs.contains(dir)
    }

    pub(super) fn list(&self, dir: &str) -> Vec<String> {
        let files = self.seen.files.keys().filter(|name| dir_of(name) == dir);
        files.map(|name| name.rsplit('/').next().unwrap_or(name).to_owned()).collect()
    }

    pub(super) fn put(&mut self, name: &str, file: usize) {
        for tree in [&mut self.seen, &mut self.on_disk] {
            tree.files.insert(name.to_owned(), file);
            tree.dirs.insert(dir_of(name).to_owned());
        }
    }

    pub(super) fn change(&mut self, change: NameChange) {
        self.seen.apply(&change);
        self.pending.push(Pending { change, is_done: false });
    }

    pub(super) fn sync(&mut self, dir: &str) {
        // A change reaches the disk only after the changes that it depends on.
        let mut named: BTreeSet<String> = BTreeSet::new();
        for Pending { change, is_done } in self.pending.iter_mut().rev() {
            let names = change.names();
            *is_done = change.dir() == dir || names.iter().any(|name| named.contains(*name));
            if *is_done {
                named.extend(names.into_iter().map(str::to_owned));
            }
        }
        let done = self.pending.iter().filter(|pending| pending.is_done);
        done.for_each(|pending| self.on_disk.apply(&pending.change));
        self.pending.retain(|pending| !pending.is_done);
    }

    /// Any part of what is not on disk survives, but what concerns one name in its order.
    pub(super) fn crash(&mut self, chance: &mut Chance) {
        // At times all of it, or nothing: what survives alone is then seen more often.
        let odds = chance.below(5);
        let mut lost: BTreeSet<String> = BTreeSet::new();
        for Pending { change, .. } in self.pending.drain(..) {
            let is_free = change.names().iter().all(|name| !lost.contains(*name));
            if is_free && chance.below(4) < odds {
                self.on_disk.apply(&change);
            } else {
                lost.extend(change.names().into_iter().map(str::to_owned));
            }
        }
        let dirs = self.on_disk.dirs.clone();
        let is_reached = |name: &String| dir_of(name).is_empty() || dirs.contains(dir_of(name));
        self.on_disk.files.retain(|name, _| is_reached(name));
        self.seen.clone_from(&self.on_disk);
    }
}
