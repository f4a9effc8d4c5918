//! Chooses among the dated backups of a destination.
//!
//! A damaged backup is never skipped, because restoring older data is the user's decision.

use super::Error;
use super::source::unreadable;
use crate::ops::collapse;
use crate::ops::manifest::{self, Manifest};
use crate::ops::series::{self, Dated, State};
use crate::storage::Location;

/// How many older backups an error names.
const NAMED_MAX: usize = 10;

/// The backup that a place stands for.
pub(super) struct Choice {
    pub(super) place: Location,
    pub(super) is_dated: bool,
    pub(super) warnings: Vec<String>,
    /// The places of the backups from before a collapse of the key count.
    pub(super) before_collapse: Vec<String>,
    older: Vec<String>,
}

impl Choice {
    fn of(place: Location) -> Choice {
        Choice {
            place,
            is_dated: false,
            warnings: Vec::new(),
            before_collapse: Vec::new(),
            older: Vec::new(),
        }
    }

    /// The newest complete backup below `place`, or else `place` itself. A manifest stands for the
    /// backup that it describes.
    pub(super) fn newest(place: &Location) -> Result<Choice, Error> {
        let (folder, name) = place.split();
        if name == manifest::NAME {
            return Ok(Choice::of(folder).with_replaced());
        }
        if !place.is_folder().map_err(|error| unreadable(place, &error))? {
            return Ok(Choice::of(place.clone()));
        }
        Choice::among(place, &series::read(place).map_err(|error| unreadable(place, &error))?)
    }

    /// The same for a folder whose dated backups are known.
    pub(super) fn among(place: &Location, series: &[Dated]) -> Result<Choice, Error> {
        let mut choice = Choice::of(place.clone());
        if series.is_empty() {
            return Ok(choice.with_replaced());
        }
        let file = place.join(manifest::NAME);
        // A manifest that cannot be read may be another program's.
        let undated = Manifest::read(place).unwrap_or_else(|error| {
            choice.warnings.push(unreadable(&file, &error).to_string());
            None
        });
        let skipped: Vec<String> = series.iter().map_while(reason_to_skip).collect();
        choice.warnings.extend_from_slice(&skipped);
        let Some((newest, older)) = series[skipped.len()..].split_first() else {
            let why = format!("{place} has no complete backup. {}", skipped.join(" "));
            return if undated.is_some() { Ok(choice) } else { Err(Error::Said(why)) };
        };
        let older: Vec<&Dated> = older.iter().filter(|dated| dated.is_complete()).collect();
        choice.older = older.iter().take(NAMED_MAX).map(|it| it.folder.to_string()).collect();
        let (claim, manifest) = match &newest.state {
            State::Finished(claim, manifest) => (claim, manifest),
            State::Unreadable(why) => {
                let why = format!("Cannot read {}: {why}.", newest.folder.join(manifest::NAME));
                return Err(choice.explain(Error::Said(why)));
            }
            State::Unfinished(_) => unreachable!("it was skipped"),
        };
        if let Some(undated) = undated {
            if undated.time_ms > manifest.time_ms && !undated.is_partial() {
                choice.older.insert(0, newest.folder.to_string());
                choice.warnings.push(format!("Using {file}, which is newer than {}.", newest.name));
                for name in collapse::backups_before(series, claim, &undated) {
                    choice.note_collapse(series, &name, &undated);
                }
                return Ok(choice.with_replaced());
            }
            choice.warnings.push(format!("There is an undated backup too. Name {file} to use it."));
        }
        let is_foreign = |it: &&Dated| it.claim().is_some_and(|it| !it.is_same_cluster(claim));
        if let Some(Dated { folder, .. }) = older.into_iter().find(is_foreign) {
            choice.warnings.push(format!("The older backup {folder} is of another cluster."));
        }
        for name in &newest.before_collapse {
            choice.note_collapse(series, name, manifest);
        }
        Ok(Choice { place: newest.folder.clone(), is_dated: true, ..choice })
    }

    /// Notes the fuller backups that an undated one has replaced. The check of the backup itself
    /// reports a failure of the storage.
    fn with_replaced(mut self) -> Choice {
        let Ok(Some(after)) = Manifest::read(&self.place) else { return self };
        for name in &after.before_collapse {
            let folder = self.place.join(name);
            if series::is_replaced_name(name)
                && let Ok(Some(before)) = Manifest::read(&folder)
            {
                self.note_kept(&folder, &before, &after);
            }
        }
        self
    }

    fn note_collapse(&mut self, series: &[Dated], name: &str, after: &Manifest) {
        if let Some((folder, before)) = series::finished(series, name) {
            self.note_kept(folder, before, after);
        }
    }

    fn note_kept(&mut self, folder: &Location, before: &Manifest, after: &Manifest) {
        let sizes = collapse::describe(before, after);
        self.warnings.push(format!("{sizes} The last backup from before is {folder}."));
        self.before_collapse.push(folder.to_string());
    }

    /// Adds the alternatives to an error of the chosen backup.
    pub(super) fn explain(&self, error: Error) -> Error {
        if self.older.is_empty() {
            return error;
        }
        Error::Said(format!(
            "{error}\nTo use an older backup, name it:\n  {}",
            self.older.join("\n  ")
        ))
    }
}

fn reason_to_skip(dated: &Dated) -> Option<String> {
    let why = match &dated.state {
        State::Unfinished(_) => "is being written or was interrupted",
        State::Finished(_, manifest) if manifest.is_partial() => "is partial",
        State::Finished(..) | State::Unreadable(_) => return None,
    };
    Some(format!("Skipped {}, which {why}.", dated.folder))
}
