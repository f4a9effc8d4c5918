//! The dated backups below a destination, which `--keep` writes.
//!
//! A folder is named `backup-NUMBER-TIME-RANDOM`. The number orders them, since a clock can step
//! back. A name alone proves nothing: a folder is ours only if its [`Claim`] repeats that name. The
//! claim is in the manifest, and in the marker while the backup is being written or removed.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::time::SystemTime;

use chrono::{DateTime, NaiveDateTime, Utc};
use tessera_client::reason;

use super::manifest::{self, Claim, INCOMPLETE, Manifest};
use crate::storage::{Listing, Location, if_found};

const TIME: &str = "%Y%m%dT%H%M%SZ";

/// One folder of the series.
pub(super) struct Dated {
    number: u64,
    pub(super) name: String,
    pub(super) folder: Location,
    pub(super) listing: Listing,
    pub(super) state: State,
}

pub(super) enum State {
    /// It is being written or removed, or that was interrupted.
    Unfinished(Claim),
    Finished(Claim, Manifest),
    /// It looks like a backup, but its manifest cannot be read for this reason.
    Unreadable(String),
}

/// A word that no other run has: `TIME-RANDOM`.
pub(super) fn new_tag() -> String {
    let now = SystemTime::now();
    let random = RandomState::new().hash_one(now) as u32;
    format!("{}-{random:08x}", DateTime::<Utc>::from(now).format(TIME))
}

pub(super) fn is_tag(text: &str) -> bool {
    text.split_once('-').is_some_and(|(time, random)| {
        NaiveDateTime::parse_from_str(time, TIME).is_ok()
            && random.len() == 8
            && random.bytes().all(|digit| digit.is_ascii_hexdigit())
    })
}

/// The name of a folder that comes after all of these.
pub(super) fn next_name(series: &[Dated]) -> String {
    let last = series.first().map_or(0, |dated| dated.number);
    format!("backup-{:06}-{}", last.saturating_add(1), new_tag())
}

fn number_of(name: &str) -> Option<u64> {
    let (number, tag) = name.strip_prefix("backup-")?.split_once('-')?;
    if is_tag(tag) { number.parse().ok() } else { None }
}

/// The dated backups in a destination, the newest first.
pub(super) fn read(destination: &Location) -> io::Result<Vec<Dated>> {
    let mut series = Vec::new();
    for name in destination.list()?.folders {
        let Some(number) = number_of(&name) else { continue };
        let folder = destination.join(&name);
        // Another run may finish or remove it between the listing and the reading.
        let inspected = match inspect(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => if_found(inspect(&folder)),
            inspected => inspected.map(Some),
        };
        let (listing, state) = match inspected.map(Option::flatten) {
            Ok(Some(found)) => found,
            Ok(None) => continue,
            Err(error) => match error.kind() {
                ErrorKind::InvalidData | ErrorKind::PermissionDenied => {
                    (Listing::default(), State::Unreadable(reason(&error)))
                }
                _ => return Err(error),
            },
        };
        let dated = Dated { number, name, folder, listing, state };
        if dated.claim().is_none_or(|claim| claim.folder == dated.name) {
            series.push(dated);
        }
    }
    series.sort_by(|a, b| (b.number, &b.name).cmp(&(a.number, &a.name)));
    Ok(series)
}

/// Returns `None` if `--keep` has not written the folder.
fn inspect(folder: &Location) -> io::Result<Option<(Listing, State)>> {
    let listing = folder.list()?;
    let state = if listing.has(INCOMPLETE) {
        serde_json::from_slice(&folder.join(INCOMPLETE).read()?).ok().map(State::Unfinished)
    } else if listing.has(manifest::NAME) {
        let manifest = Manifest::parse(&folder.join(manifest::NAME).read()?)?;
        manifest.claim.clone().map(|claim| State::Finished(claim, manifest))
    } else if listing.names().any(manifest::is_snapshot) {
        Some(State::Unreadable("it is missing".to_owned()))
    } else {
        None
    };
    Ok(state.map(|state| (listing, state)))
}

impl Dated {
    pub(super) fn claim(&self) -> Option<&Claim> {
        match &self.state {
            State::Unfinished(claim) | State::Finished(claim, _) => Some(claim),
            State::Unreadable(_) => None,
        }
    }

    /// Whether it has every shard, and every file has its size.
    pub(super) fn is_complete(&self) -> bool {
        let State::Finished(_, manifest) = &self.state else { return false };
        !manifest.is_partial() && manifest.missing_file(&self.listing).is_none()
    }
}
