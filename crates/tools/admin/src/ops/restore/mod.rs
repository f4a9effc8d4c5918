//! `restore`: loads a backup or an RDB file into a cluster of any number of shards.
//!
//! `newest` and `source` find the files, `check` reads them through, and `target` asks whether the
//! cluster can take them. Then `load` reads them again and sends each key through `pipeline`.
//!
//! Every key is written in a way that replaces it, so writing it again does no harm. That is all
//! the recovery there is: the slots of a primary that fails are written again in another round, and
//! an interrupted restore starts over. A marker key tells the next run whose keys it finds.

mod append_only;
mod check;
mod commands;
mod counts;
mod indexes;
mod links;
mod list;
mod load;
mod newest;
mod pipeline;
mod reread;
mod settings;
mod source;
mod target;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use tessera_client::Fault;
use tessera_client::cluster::LinkError;
use tessera_datatype::Type;
use tessera_slot::{Millis, Slot, SlotSet};

use super::{Context, Event, Operator, Options, Place};
use crate::storage::Location;
pub(super) use counts::keys_by_database;
use links::Links;
pub use list::{Overview, list};
use load::Plan;
use newest::Choice;
use pipeline::Pipeline;
use settings::Changes;
use source::Backup;
use target::{Marker, Start};

/// How often the slots of failed primaries are written at most, the first round included.
const ROUNDS_MAX: usize = 5;

/// Why a restore stops.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A node cannot be asked.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// The operator wants it to stop.
    #[error("Interrupted.")]
    Stopped,
    /// The caller adds the name of the file.
    #[error(transparent)]
    Rdb(#[from] tessera_rdb::Error),
    /// The whole text for the user.
    #[error("{0}")]
    Said(String),
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Error {
        Error::Link(fault.into())
    }
}

/// How far a restore has come, even if it fails.
#[derive(Default, Serialize)]
pub struct Summary {
    /// The backup that was chosen.
    source: Option<String>,
    /// The backups from before a collapse of the key count, if the chosen one is from after it.
    pub before_collapse: Vec<String>,
    #[serde(rename = "settings_applied")]
    has_applied_settings: bool,
    /// `None` until the files are checked.
    pub counts: Option<Counts>,
    warnings: Vec<String>,
    #[serde(rename = "resumed")]
    is_resumed: bool,
    /// Whether the cluster was changed.
    #[serde(skip)]
    pub has_written: bool,
}

impl Summary {
    fn warn(&mut self, operator: &dyn Operator, warning: String) {
        operator.report(Event::Notice(&warning));
        self.warnings.push(warning);
    }
}

/// The contents of a backup.
#[derive(Serialize)]
pub struct Counts {
    /// The keys to restore.
    pub keys: u64,
    /// The same by database.
    pub databases: BTreeMap<u32, u64>,
    /// The keys that are skipped because they have expired.
    pub expired: u64,
    duplicates: u64,
    left_out: u64,
    /// The function libraries.
    pub functions: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_cluster: Option<u64>,
}

/// Checks the backup at `path` as a restore does, and also that it has all slots.
pub fn verify(operator: &dyn Operator, options: &Options, path: &Path) -> Result<(), Error> {
    let summary = &mut Summary::default();
    let (choice, backup) = find(operator, options, path, summary)?;
    let contents = read(operator, &choice, &backup, &[], now(), summary)?;
    let place = &choice.place;
    if backup.missing_slots > 0 {
        let why = format!("The backup in {place} is partial, though its files are intact.");
        return Err(choice.explain(Error::Said(why)));
    }
    if backup.files.iter().any(|file| file.sum.is_none()) {
        summary.warn(operator, "There is no manifest with sizes and SHA-256 sums.".to_owned());
    }
    let Counts { keys, expired, functions, .. } = contents.counts();
    let settings = backup.settings.map_or("no shared settings".to_owned(), |it| it.to_string());
    operator.report(Event::Ok(&format!(
        "The backup in {place} is whole: {keys} keys, {expired} expired keys, {functions} function \
         libraries, {settings}."
    )));
    Ok(())
}

fn find(
    operator: &dyn Operator,
    options: &Options,
    path: &Path,
    summary: &mut Summary,
) -> Result<(Choice, Backup), Error> {
    let warn = |warning| summary.warn(operator, warning);
    let place =
        Location::named(path, options.uses_instance_credentials, warn).map_err(Error::Said)?;
    let choice = Choice::newest(&place)?;
    summary.source = Some(choice.place.to_string());
    summary.before_collapse.clone_from(&choice.before_collapse);
    if choice.is_dated {
        operator
            .report(Event::Step(&format!("Using the newest complete backup: {}", choice.place)));
    }
    for warning in &choice.warnings {
        summary.warn(operator, warning.clone());
    }
    let backup = Backup::find(&choice.place).map_err(|error| choice.explain(error))?;
    Ok((choice, backup))
}

/// Reads all files through.
fn read(
    operator: &dyn Operator,
    choice: &Choice,
    backup: &Backup,
    types: &[Type],
    now: Millis,
    summary: &mut Summary,
) -> Result<check::Contents, Error> {
    operator.report(Event::Step(&format!("Checking {} file(s)", backup.files.len())));
    let contents =
        check::check(operator, backup, types, now).map_err(|error| choice.explain(error))?;
    if let missing @ 1.. = backup.missing_slots {
        summary.warn(operator, format!("The backup has no primary for {missing} slots."));
    }
    for warning in backup.warnings.iter().chain(&contents.warnings) {
        summary.warn(operator, warning.clone());
    }
    Ok(contents)
}

/// The changes that `--settings` asks for.
fn plan_settings<'a>(
    cx: &Context<'_>,
    links: &mut Links,
    backup: &'a Backup,
    summary: &mut Summary,
) -> Result<Option<Changes<'a>>, Error> {
    if !cx.options.restores_settings {
        if let Some(saved) = backup.settings.as_ref().filter(|saved| !saved.is_empty()) {
            let warning = format!("The backup has {saved}, which only --settings applies.");
            summary.warn(cx.operator, warning);
        }
        return Ok(None);
    }
    let none = || Error::Said("The backup has no shared settings. Omit --settings.".to_owned());
    let changes = Changes::plan(cx, links, backup.settings.as_ref().ok_or_else(none)?)?;
    if !changes.skipped.is_empty() {
        let warning = format!(
            "The cluster keeps its shape, the nodes' login and this command's login. Not applied: \
             {}. `tessera cluster config` can change them.",
            changes.skipped.join(", ")
        );
        summary.warn(cx.operator, warning);
    }
    Ok(Some(changes))
}

/// Restores the backup or the RDB file at `path`. `types` are those that Tessera has built in.
pub fn run(
    cx: &Context<'_>,
    entry: Place,
    path: &Path,
    types: &[Type],
    summary: &mut Summary,
) -> Result<(), Error> {
    let now = now();
    let (host, port) = super::nodes::resolve_proxy(cx, entry);
    let (choice, backup) = find(cx.operator, cx.options, path, summary)?;
    let mut links = Links::open(cx, host, port)?;
    let contents = read(cx.operator, &choice, &backup, types, now, summary)?;
    summary.counts = Some(contents.counts());
    // The check may have taken long.
    links.discover()?;
    let formats = target::check_abilities(&mut links, &contents)?;
    let changes = plan_settings(cx, &mut links, &backup, summary)?;
    let marker = Marker::of(&contents);
    let start = Start::decide(&mut links, &contents, &marker, cx.options.replaces, now)?;
    let evicted = counts::evictions(&mut links)?;
    summary.is_resumed = start.is_resumed;
    if start.is_resumed {
        cx.step("The cluster holds an unfinished restore of this backup: starting over");
    }
    let (keys, shards) = (contents.tally.keys(), links.shards());
    if cx.options.simulates {
        cx.ok(&format!("Would restore {keys} keys into {shards} shard(s). Nothing was written."));
        return Ok(());
    }
    summary.has_written = true;
    // Settings come first, so that the final count notices keys that their limits evict.
    if let Some(changes) = changes {
        cx.step("Applying the shared users and settings");
        changes.apply(&mut links)?;
        summary.has_applied_settings = true;
    }
    cx.step(&format!("Restoring {keys} keys into {shards} shard(s)"));
    let plan = Plan { contents: &contents, formats, now, first_start: start.first };
    let mut pipeline = Pipeline::new(links);
    write(cx, &mut pipeline, &backup, &plan, (&marker, &start))?;

    cx.step("Comparing counts");
    pipeline.links.discover()?;
    let found = counts::compare(&mut pipeline.links, &contents.tally, start.is_exact, &evicted)?;
    summary.counts = Some(Counts { in_cluster: Some(found), ..contents.counts() });
    if let Some((_, why)) = pipeline.end_round()? {
        return Err(Error::Said(format!("{why}. Its successor may lack writes.")));
    }
    indexes::create(cx, &mut pipeline.links, &contents.indexes)?;
    marker.remove(&mut pipeline)
}

/// Writes all slots, and then again those whose writes may have been lost.
fn write(
    cx: &Context<'_>,
    pipeline: &mut Pipeline,
    backup: &Backup,
    plan: &Plan<'_>,
    (marker, start): (&Marker, &Start),
) -> Result<(), Error> {
    let mut slots: SlotSet = Slot::all().collect();
    for round in 1.. {
        if marker.set(pipeline, start)? && load::functions(pipeline, plan.contents)? {
            load::keys(cx, pipeline, backup, plan, &slots)?;
            slots = SlotSet::EMPTY;
        }
        let Some((lost, why)) = pipeline.end_round()? else { break };
        if round == ROUNDS_MAX {
            return Err(Error::Said(format!("Writes were lost in {round} rounds. Last: {why}.")));
        }
        slots = slots.iter().chain(lost.iter()).collect();
        cx.warn(&format!("{why}. Writing {} slots again.", slots.len()));
        pipeline.links.discover()?;
    }
    Ok(())
}

fn now() -> Millis {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    Millis(since.unwrap_or(Duration::ZERO).as_millis() as u64)
}

/// A key for a message: escaped, and cut if it is long.
fn shown(key: &[u8]) -> String {
    let more = if key.len() > 100 { "..." } else { "" };
    format!("'{}{more}'", key[..key.len().min(100)].escape_ascii())
}
