//! Lists the backups at a place from their manifests, without verifying their checksums.

use std::io::{self, ErrorKind};
use std::path::Path;

use chrono::{DateTime, SecondsFormat};
use serde::Serialize;
use tessera_client::reason;

use super::Error;
use super::newest::Choice;
use super::source::unreadable;
use crate::ops::manifest::{self, INCOMPLETE, Manifest};
use crate::ops::series::{self, Dated, State};
use crate::ops::{Event, Operator, Options};
use crate::storage::{Listing, Location};

/// One backup of a list. The figures are `None` if its manifest does not have them.
#[derive(Default, Serialize)]
pub struct Overview {
    /// Its name below the listed place.
    pub name: String,
    /// The argument that restores exactly this backup.
    place: String,
    /// `complete`, `partial`, `damaged`, `unfinished` or `unreadable`.
    pub state: &'static str,
    /// The time of the cut, in the format of RFC 3339.
    pub time: Option<String>,
    time_ms: Option<u64>,
    cut: Option<&'static str>,
    /// The number of keys at about that time.
    pub keys: Option<u64>,
    /// The size of the snapshots.
    pub bytes: Option<u64>,
    /// Whether `restore` chooses it when it is given the listed place.
    #[serde(rename = "default")]
    pub is_default: bool,
    /// Whether `--keep` may remove it.
    #[serde(rename = "dated")]
    pub is_dated: bool,
    /// Whether it is kept as the last backup before a collapse of the key count.
    #[serde(rename = "kept")]
    pub is_kept: bool,
    /// The backups from before the collapses that this one has not recovered from.
    pub before_collapse: Vec<String>,
}

/// The backups at a place: first the dated ones from old to new, and then any others.
pub fn list(
    operator: &dyn Operator,
    options: &Options,
    path: &Path,
) -> Result<Vec<Overview>, Error> {
    let warn = |warning: String| operator.report(Event::Notice(&warning));
    let place =
        Location::named(path, options.uses_instance_credentials, warn).map_err(Error::Said)?;
    let failed = |error| unreadable(&place, &error);
    let listing = place.list().map_err(failed)?;
    let series = series::read(&place).map_err(failed)?;
    // A restore fails if there is nothing to choose, but that is what the list is to show.
    let choice = Choice::among(&place, &series).ok();
    let chosen = choice.as_ref().map(|choice| choice.place.to_string());
    let mut backups: Vec<Overview> = series.iter().rev().map(|it| dated(it, &series)).collect();
    backups.iter_mut().for_each(|it| it.is_default = chosen.as_ref() == Some(&it.place));

    let is_other = |name: &&String| {
        name.starts_with("backup-") && series.iter().all(|dated| dated.name != **name)
    };
    let mut others: Vec<&String> = listing.folders.iter().filter(is_other).collect();
    others.sort();
    for name in others {
        let folder = place.join(name);
        backups.extend(undated(name, &folder, &folder).map_err(failed)?);
    }
    let own = undated(manifest::NAME, &place, &place.join(manifest::NAME)).map_err(failed)?;
    let is_default = chosen == Some(place.to_string());
    for backup in backups.iter_mut().filter(|it| !it.is_dated) {
        backup.is_kept = own.as_ref().is_some_and(|own| own.before_collapse.contains(&backup.name));
    }
    backups.extend(own.map(|own| Overview { is_default, ..own }));
    choice.iter().flat_map(|choice| &choice.warnings).cloned().for_each(warn);
    Ok(backups)
}

fn dated(dated: &Dated, series: &[Dated]) -> Overview {
    let figures = match &dated.state {
        State::Finished(_, manifest) => finished(manifest, &dated.listing),
        State::Unfinished(_) => Overview { state: "unfinished", ..Overview::default() },
        State::Unreadable(_) => Overview { state: "unreadable", ..Overview::default() },
    };
    let newest = dated.claim().and_then(|claim| series::newest_of(series, claim));
    Overview {
        name: dated.name.clone(),
        place: dated.folder.to_string(),
        is_dated: true,
        is_kept: newest.is_some_and(|(newest, _)| newest.before_collapse.contains(&dated.name)),
        before_collapse: dated.before_collapse.clone(),
        ..figures
    }
}

/// The backup in a folder that `--keep` leaves alone, if it has one.
fn undated(name: &str, folder: &Location, place: &Location) -> io::Result<Option<Overview>> {
    let read = || {
        let listing = folder.list()?;
        if listing.has(INCOMPLETE) {
            return Ok(Some(Overview { state: "unfinished", ..Overview::default() }));
        }
        io::Result::Ok(Manifest::read(folder)?.map(|manifest| finished(&manifest, &listing)))
    };
    let figures = match read() {
        Ok(figures) => figures,
        Err(error) => match error.kind() {
            ErrorKind::NotFound => None,
            ErrorKind::InvalidData | ErrorKind::PermissionDenied => {
                Some(Overview { state: "unreadable", ..Overview::default() })
            }
            _ => return Err(io::Error::other(format!("{name}: {}", reason(&error)))),
        },
    };
    Ok(figures.map(|it| Overview { name: name.to_owned(), place: place.to_string(), ..it }))
}

fn finished(manifest: &Manifest, listing: &Listing) -> Overview {
    let state = match manifest.missing_file(listing) {
        Some(_) => "damaged",
        None if manifest.is_partial() || manifest.missing_slots() > 0 => "partial",
        None => "complete",
    };
    let time = i64::try_from(manifest.time_ms).ok().and_then(DateTime::from_timestamp_millis);
    Overview {
        state,
        time: time.map(|time| time.to_rfc3339_opts(SecondsFormat::Secs, true)),
        time_ms: Some(manifest.time_ms),
        cut: Some(manifest.cut.name()),
        keys: manifest.keys(),
        bytes: Some(manifest.bytes()),
        before_collapse: manifest.before_collapse.clone(),
        ..Overview::default()
    }
}
