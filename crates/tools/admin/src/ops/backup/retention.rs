//! Removes the dated backups that `--keep` no longer needs.
//!
//! Files are removed by name, never as a tree, so anything that a user has added stays.

use std::io;
use std::time::{Duration, SystemTime};

use tessera_client::reason;

use crate::ops::manifest::{self, Claim, INCOMPLETE, Manifest};
use crate::ops::series::{self, Dated, State};
use crate::ops::{Context, collapse};
use crate::storage::{Entry, Location, if_found};

/// Without locks, a run that has completed no file for so long counts as crashed.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Whether a file is too old to belong to a running backup. `now` is the storage's time.
pub(super) fn is_stale(file: &Entry, now: SystemTime) -> bool {
    now.duration_since(file.modified).is_ok_and(|age| age > ABANDONED_AFTER)
}

/// Removes the folders of crashed runs. This comes before a backup, which may need their space.
pub(super) fn clear_leftovers(cx: &Context<'_>, series: &[Dated], own: &Claim, now: SystemTime) {
    for dated in series {
        let State::Unfinished(claim) = &dated.state else { continue };
        let has_crashed = match dated.folder.join(INCOMPLETE).is_locked() {
            Some(is_locked) => !is_locked,
            None => dated.listing.files.iter().all(|file| is_stale(file, now)),
        };
        if !has_crashed || !claim.is_same_cluster(own) {
            continue;
        }
        match remove_files(dated, |name| claim.may_have_written(name)) {
            Ok(()) => cx.step(&format!("Removed the unfinished backup {}", dated.folder)),
            Err(error) => cx.warn(&format!("Cannot remove {}: {}", dated.folder, reason(&error))),
        }
    }
}

/// Removes the cluster's backups that are older than both its newest `keep` complete ones and the
/// one that this run has written, except for those from before a collapse of the key count.
pub(super) fn prune(
    cx: &Context<'_>,
    destination: &Location,
    own: &Claim,
    keep: usize,
) -> io::Result<()> {
    let series = series::read(destination)?;
    let spared = announce_collapse(cx, &series, own);
    let mut newer = 0;
    let mut foreign = 0;
    let mut is_older = false;
    let mut outcome = Ok(());
    for dated in &series {
        let folder = &dated.folder;
        match &dated.state {
            _ if cx.operator.is_stop_wanted() => break,
            State::Unfinished(_) => {}
            State::Unreadable(why) => {
                cx.warn(&format!("Leaving {folder} alone. Its manifest cannot be read: {why}."));
            }
            State::Finished(claim, _) if !claim.is_same_cluster(own) => foreign += 1,
            State::Finished(claim, manifest)
                if is_older && newer >= keep && !spared.contains(&dated.name) =>
            {
                let is_own = |name: &str| name == manifest::NAME || manifest.lists(name);
                match remove_finished(dated, claim, is_own) {
                    Ok(()) => cx.step(&format!("Removed the old backup {folder}")),
                    // Another run is removing it.
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                    Err(error) => outcome = Err(io::Error::other(format!("{folder}: {error}"))),
                }
            }
            State::Finished(..) => newer += usize::from(dated.is_complete()),
        }
        is_older |= dated.name == own.folder;
    }
    if foreign > 0 {
        cx.warn(&format!("Leaving {foreign} backup(s) of another cluster in {destination} alone."));
    }
    outcome
}

/// Returns the names of the backups that a collapse of the key count protects.
fn announce_collapse<'a>(cx: &Context<'_>, series: &'a [Dated], own: &Claim) -> &'a [String] {
    let Some((newest, after)) = series::newest_of(series, own) else { return &[] };
    for name in &newest.before_collapse {
        let Some((folder, before)) = series::finished(series, name) else { continue };
        announce_kept(cx, folder, before, after);
    }
    &newest.before_collapse
}

/// Warns that the backup in `folder` stays.
pub(super) fn announce_kept(
    cx: &Context<'_>,
    folder: &Location,
    before: &Manifest,
    after: &Manifest,
) {
    cx.warn(&format!(
        "{} Keeping the last backup from before, {folder}, until the count recovers. If the drop \
         is intended, take one backup with --accept-fewer-keys.",
        collapse::describe(before, after)
    ));
}

/// The marker lets a later run finish a removal that is interrupted.
fn remove_finished(dated: &Dated, claim: &Claim, is_own: impl Fn(&str) -> bool) -> io::Result<()> {
    let _lock = if_found(dated.folder.join(INCOMPLETE).write_locked(&claim.to_bytes()))?;
    remove_files(dated, is_own)
}

fn remove_files(dated: &Dated, is_own: impl Fn(&str) -> bool) -> io::Result<()> {
    for file in dated.listing.files.iter().filter(|file| is_own(&file.name)) {
        dated.folder.join(&file.name).remove()?;
    }
    dated.folder.join(INCOMPLETE).remove()?;
    dated.folder.remove_folder()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_stale_after_a_day_and_never_if_the_clock_has_stepped_back() {
        let at = |hour: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(hour * 3600);
        let file = Entry { name: String::new(), bytes: 0, modified: at(100) };
        assert_eq!([0, 123, 125].map(|now| is_stale(&file, at(now))), [false, false, true]);
    }
}
