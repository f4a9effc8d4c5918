//! Keeps the backup that a run without `--keep` replaces, if the new one has fewer keys.
//!
//! It is copied to a folder below the destination before any of its files is touched. The name
//! follows from its manifest, so a later run completes a copy that was interrupted.

use std::io;

use super::retention;
use crate::ops::manifest::{self, INCOMPLETE, Manifest};
use crate::ops::{Context, collapse, series};
use crate::storage::Location;

/// Compares a new backup with the one that it is about to replace, and with those that are kept.
pub(super) fn keep_if_fuller(
    cx: &Context<'_>,
    destination: &Location,
    manifest: &mut Manifest,
) -> io::Result<()> {
    let mut earlier = series::read_replaced(destination)?;
    let present =
        series::readable_manifest(destination)?.map(|it| (series::replaced_name(&it), it));
    if let Some(present) = &present {
        earlier.retain(|(name, _)| *name != present.0);
        earlier.insert(0, present.clone());
    }
    collapse::inherit(&Vec::from_iter(earlier.iter().map(|(name, it)| (&**name, it))), manifest);
    match present.filter(|(name, _)| manifest.before_collapse.contains(name)) {
        Some((name, present)) => copy(cx, destination, &destination.join(&name), &present),
        None => Ok(()),
    }
}

fn copy(cx: &Context<'_>, from: &Location, to: &Location, backup: &Manifest) -> io::Result<()> {
    cx.step(&format!("Copying the earlier backup to {to}"));
    to.create_folder()?;
    from.sync()?;
    to.join(INCOMPLETE).write(b"")?;
    to.sync()?;
    // The other shards of a backup that has lost a file are still worth keeping.
    let listing = from.list()?;
    let names = backup.files.iter().map(|file| &*file.name).filter(|name| listing.has(name));
    for name in [manifest::NAME].into_iter().chain(names) {
        from.join(name).copy_to(&to.join(name), &|| cx.operator.is_stop_wanted())?;
    }
    to.sync()?;
    to.join(INCOMPLETE).remove()?;
    to.sync()
}

/// Names the copies that the committed backup keeps, and removes the others.
pub(super) fn prune(cx: &Context<'_>, destination: &Location, after: &Manifest) -> io::Result<()> {
    for (name, before) in series::read_replaced(destination)? {
        let folder = destination.join(&name);
        if after.before_collapse.contains(&name) {
            retention::announce_kept(cx, &folder, &before, after);
            continue;
        }
        // The manifest goes last, so that a later run finishes a removal that is interrupted.
        let names = before.files.iter().map(|file| &*file.name);
        for name in names.chain([INCOMPLETE, manifest::NAME]) {
            folder.join(name).remove()?;
        }
        folder.remove_folder()?;
        cx.step(&format!("Removed the old backup {folder}"));
    }
    Ok(())
}
