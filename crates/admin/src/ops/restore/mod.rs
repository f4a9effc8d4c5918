//! `restore`: loads a backup or an RDB file into a cluster of any number of shards.
//!
//! `source` finds the files, `check` reads them through, and `target` asks whether the
//! cluster can take them. Then `load` reads them again and sends each key through `pipeline`.
//!
//! Every key is written in a way that replaces it, so writing it again does no harm. That is all
//! the recovery there is: the slots of a primary that fails are written again in another round, and
//! an interrupted restore starts over. A marker key tells the next run whose keys it finds.

mod append_only;
mod check;
mod commands;
mod counts;
mod links;
mod load;
mod pipeline;
mod reread;
mod source;
mod target;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use tessera_client::Fault;
use tessera_client::cluster::LinkError;
use tessera_slot::{Millis, Slot, SlotSet};

use super::{Context, Place};
use links::Links;
use load::Plan;
use pipeline::Pipeline;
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

/// Gives the name of the module type with an id, and whether Tessera has it built in.
pub type ModuleTypes = fn(u64) -> (String, bool);

/// How far a restore has come, even if it fails.
#[derive(Default, Serialize)]
pub struct Summary {
    /// `None` until the files are checked.
    pub counts: Option<Counts>,
    warnings: Vec<String>,
    #[serde(rename = "resumed")]
    is_resumed: bool,
    /// Whether the cluster was changed.
    #[serde(skip)]
    pub has_written: bool,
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

/// Restores the backup or the RDB file at `path`.
pub fn run(
    cx: &Context<'_>,
    entry: Place,
    path: &Path,
    modules: ModuleTypes,
    summary: &mut Summary,
) -> Result<(), Error> {
    let now = now();
    let (host, port) = super::nodes::resolve_proxy(cx, entry);
    let backup = Backup::find(path)?;
    let mut links = Links::open(cx, host, port)?;
    cx.step(&format!("Checking {} file(s)", backup.files.len()));
    let contents = check::check(cx, &backup, now)?;
    let counts = summary.counts.insert(contents.counts());
    for warning in backup.warnings.iter().chain(&contents.warnings) {
        cx.warn(warning);
        summary.warnings.push(warning.clone());
    }
    // The check may have taken long.
    links.discover()?;
    let formats = target::check_abilities(&mut links, &contents, modules)?;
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
    cx.step(&format!("Restoring {keys} keys into {shards} shard(s)"));
    summary.has_written = true;
    let plan = Plan { contents: &contents, formats, now, first_start: start.first };
    let mut pipeline = Pipeline::new(links);
    write(cx, &mut pipeline, &backup, &plan, (&marker, &start))?;

    cx.step("Comparing counts");
    pipeline.links.discover()?;
    let found = counts::compare(&mut pipeline.links, &contents.tally, start.is_exact, &evicted)?;
    counts.in_cluster = Some(found);
    if let Some((_, why)) = pipeline.end_round()? {
        return Err(Error::Said(format!("{why}. Its successor may lack writes.")));
    }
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
