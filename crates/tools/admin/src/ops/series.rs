//! The dated backups below a destination, which `--keep` writes.
//!
//! A folder is named `backup-NUMBER-TIME-RANDOM`. The number orders them, since a clock can step
//! back. A name alone proves nothing: a folder is ours only if its [`Claim`] repeats that name. The
//! claim is in the manifest, and in the marker while the backup is being written or removed.
//!
//! Without `--keep`, a full backup that is replaced stays as `backup-replaced-TIME-SUM`, which must
//! match its manifest. Such a folder is no part of the series.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::time::SystemTime;

use chrono::{DateTime, NaiveDateTime, Utc};
use tessera_client::reason;
use tessera_rdb::{Item, Limits, Reader, Step};

use super::collapse;
use super::manifest::{self, Claim, INCOMPLETE, Manifest, Sum};
use crate::storage::{Listing, Location, if_found};

const TIME: &str = "%Y%m%dT%H%M%SZ";
const REPLACED: &str = "backup-replaced-";

/// A backup without key counts is read to count them if it has at most so many bytes. The sizes of
/// small snapshots say little, since an empty one has a header and the functions too.
const COUNTED_BYTES_MAX: u64 = 1 << 20;

/// One folder of the series.
pub(super) struct Dated {
    pub(super) number: u64,
    pub(super) name: String,
    pub(super) folder: Location,
    pub(super) listing: Listing,
    pub(super) state: State,
    /// The result of [`collapse::backups_before`].
    pub(super) before_collapse: Vec<String>,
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
        let dated = Dated { number, name, folder, listing, state, before_collapse: Vec::new() };
        if dated.claim().is_none_or(|claim| claim.folder == dated.name) {
            series.push(dated);
        }
    }
    series.sort_by(|a, b| (b.number, &b.name).cmp(&(a.number, &a.name)));
    for at in (0..series.len()).rev() {
        if let State::Finished(claim, manifest) = &series[at].state {
            series[at].before_collapse =
                collapse::backups_before(&series[at + 1..], claim, manifest);
        }
    }
    Ok(series)
}

/// The folder in which a backup stays when one with fewer keys replaces it.
pub(super) fn replaced_name(manifest: &Manifest) -> String {
    let time = i64::try_from(manifest.time_ms).ok().and_then(DateTime::from_timestamp_millis);
    let sums: String = manifest.files.iter().map(|file| &*file.sum.sha256).collect();
    let sum = Sum::of(sums.as_bytes()).sha256;
    format!("{REPLACED}{}-{}", time.unwrap_or_default().format(TIME), &sum[..8])
}

pub(super) fn is_replaced_name(name: &str) -> bool {
    name.strip_prefix(REPLACED).is_some_and(is_tag)
}

/// The names and manifests of such folders in a destination, the newest first.
pub(super) fn read_replaced(destination: &Location) -> io::Result<Vec<(String, Manifest)>> {
    let mut found = Vec::new();
    for name in destination.list()?.folders.into_iter().filter(|it| is_replaced_name(it)) {
        let manifest = readable_manifest(&destination.join(&name))?;
        found.extend(manifest.filter(|it| replaced_name(it) == name).map(|it| (name, it)));
    }
    found.sort_by_key(|(_, manifest)| std::cmp::Reverse(manifest.time_ms));
    Ok(found)
}

/// A folder's manifest, unless it is missing or damaged. A failure of the storage is an error,
/// since it may hide a backup that must stay.
pub(super) fn readable_manifest(folder: &Location) -> io::Result<Option<Manifest>> {
    match Manifest::read(folder) {
        Err(error) if error.kind() == ErrorKind::InvalidData => Ok(None),
        manifest => manifest,
    }
}

/// The newest complete backup of a cluster.
pub(super) fn newest_of<'a>(
    series: &'a [Dated],
    cluster: &Claim,
) -> Option<(&'a Dated, &'a Manifest)> {
    series.iter().find_map(|dated| Some((dated, dated.complete_of(cluster)?)))
}

/// The folder and the manifest of the finished backup with this name.
pub(super) fn finished<'a>(
    series: &'a [Dated],
    name: &str,
) -> Option<(&'a Location, &'a Manifest)> {
    let dated = series.iter().find(|dated| dated.name == name)?;
    let State::Finished(_, manifest) = &dated.state else { return None };
    Some((&dated.folder, manifest))
}

/// Returns `None` if `--keep` has not written the folder.
fn inspect(folder: &Location) -> io::Result<Option<(Listing, State)>> {
    let listing = folder.list()?;
    let state = if listing.has(INCOMPLETE) {
        serde_json::from_slice(&folder.join(INCOMPLETE).read()?).ok().map(State::Unfinished)
    } else if listing.has(manifest::NAME) {
        let mut manifest = Manifest::parse(&folder.join(manifest::NAME).read()?)?;
        if manifest.bytes() <= COUNTED_BYTES_MAX && manifest.missing_file(&listing).is_none() {
            add_key_counts(folder, &mut manifest)?;
        }
        manifest.claim.clone().map(|claim| State::Finished(claim, manifest))
    } else if listing.names().any(manifest::is_snapshot) {
        Some(State::Unreadable("it is missing".to_owned()))
    } else {
        None
    };
    Ok(state.map(|state| (listing, state)))
}

/// Counts the keys of the snapshots for which a manifest has no count.
fn add_key_counts(folder: &Location, manifest: &mut Manifest) -> io::Result<()> {
    for file in &mut manifest.files {
        let Some(shard) = file.shard.as_mut().filter(|shard| shard.keys.is_none()) else {
            continue;
        };
        shard.keys = match folder.join(&file.name).read() {
            // An archived object cannot be read, and is no reason to distrust the manifest.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => None,
            bytes => count_keys(&bytes?).ok(),
        };
    }
    Ok(())
}

fn count_keys(snapshot: &[u8]) -> Result<u64, tessera_rdb::Error> {
    let mut reader = Reader::new(snapshot, Limits { string: u32::MAX.into() })?;
    let mut keys = 0;
    loop {
        match reader.next_key(&mut Vec::new())? {
            Step::Key(head) => {
                reader.read_value::<tessera_rdb::Error>(head.kind, &mut |_, _| Ok(()))?;
                keys += 1;
            }
            Step::Item(Item::End) => return Ok(keys),
            Step::Item(_) => {}
        }
    }
}

impl Dated {
    pub(super) fn claim(&self) -> Option<&Claim> {
        match &self.state {
            State::Unfinished(claim) | State::Finished(claim, _) => Some(claim),
            State::Unreadable(_) => None,
        }
    }

    /// Its manifest, if it is a complete backup of this cluster.
    pub(super) fn complete_of(&self, cluster: &Claim) -> Option<&Manifest> {
        let State::Finished(claim, manifest) = &self.state else { return None };
        (claim.is_same_cluster(cluster) && self.is_complete()).then_some(manifest)
    }

    /// Whether it has every shard, and every file has its size.
    pub(super) fn is_complete(&self) -> bool {
        let State::Finished(_, manifest) = &self.state else { return false };
        !manifest.is_partial() && manifest.missing_file(&self.listing).is_none()
    }
}
