//! `restore`: loads a backup or an RDB file into a cluster of any number of shards.
//!
//! [`source`] finds the files, [`check`] reads them through, and [`target`] asks whether the
//! cluster can take them. Then [`load`] reads them again and sends each key through [`pipeline`].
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

use std::time::{Duration, Instant, SystemTime};

use serde_json::{Value, json};
use tessera_slot::{Millis, Slot, SlotSet};

use super::meter::clock;
use super::{Manager, place};
use crate::console::options::path;
use crate::console::screen;
use crate::console::session::Failure;
use check::Contents;
use links::Links;
use load::Plan;
use pipeline::Pipeline;
use source::Backup;
use target::{Marker, Start};

/// How often the slots of failed primaries are written at most, the first round included.
const ROUNDS_MAX: usize = 5;

/// Why a restore stops.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// The caller adds the name of the file.
    #[error(transparent)]
    Rdb(#[from] tessera_rdb::Error),
    /// The whole text for the user.
    #[error("{0}")]
    Said(String),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        Error::Said(failure.to_string())
    }
}

/// The fields that `--json` prints beside `ok` and `problems`.
#[derive(Default)]
struct Summary {
    counts: Value,
    warnings: Vec<String>,
    is_resumed: bool,
    has_written: bool,
}

impl Summary {
    fn warn(&mut self, manager: &Manager, text: String) {
        manager.warn(&text);
        self.warnings.push(text);
    }
}

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let mut summary = Summary::default();
    let problem = restore(manager, words, &mut summary).err();
    if manager.wants_json() {
        let all = json!({
            "ok": problem.is_none(),
            "problems": problem.iter().map(Error::to_string).collect::<Vec<_>>(),
            "warnings": summary.warnings,
            "resumed": summary.is_resumed,
            "simulated": manager.options.simulates,
            "counts": summary.counts,
        });
        screen::print(format!("{all:#}\n"));
    }
    let Some(problem) = problem else { return Ok(()) };
    let state = match summary.has_written {
        true => "The restore is unfinished. Remove the cause and run the same command again.",
        false => "Nothing was written.",
    };
    manager.fail(&format!("[ERR] {}\n{state}", problem.to_string().trim_start_matches("[ERR] ")))
}

fn restore(manager: &Manager, words: &[Vec<u8>], summary: &mut Summary) -> Result<(), Error> {
    let (begun, now) = (Instant::now(), now());
    let (host, port) = manager.resolve_proxy(place(&words[..1])?);
    let backup = Backup::find(&path(&words[1]))?;
    let mut links = Links::open(manager, host, port)?;
    manager.step(&format!("Checking {} file(s)", backup.files.len()));
    let contents = check::check(&backup, now)?;
    summary.counts = contents.to_json();
    for warning in backup.warnings.iter().chain(&contents.warnings) {
        summary.warn(manager, warning.clone());
    }
    // The check may have taken long.
    links.discover()?;
    let formats = target::check_abilities(&mut links, &contents)?;
    let marker = Marker::of(&contents);
    let start = Start::decide(&mut links, &contents, &marker, manager.options.replaces, now)?;
    let evicted = counts::evictions(&mut links)?;
    summary.is_resumed = start.is_resumed;
    if start.is_resumed {
        manager.step("The cluster holds an unfinished restore of this backup: starting over");
    }
    let (keys, shards) = (contents.tally.keys(), links.shards());
    if manager.options.simulates {
        manager
            .ok(&format!("Would restore {keys} keys into {shards} shard(s). Nothing was written."));
        return Ok(());
    }
    manager.step(&format!("Restoring {keys} keys into {shards} shard(s)"));
    summary.has_written = true;
    let plan = Plan { contents: &contents, formats, now, first_start: start.first };
    let mut pipeline = Pipeline::new(links);
    write(manager, &mut pipeline, &backup, &plan, (&marker, &start))?;

    manager.step("Comparing counts");
    pipeline.links.discover()?;
    let found = counts::compare(&mut pipeline.links, &contents.tally, start.is_exact, &evicted)?;
    summary.counts["in_cluster"] = json!(found);
    if let Some((_, why)) = pipeline.end_round()? {
        return Err(Error::Said(format!("{why}. Its successor may lack writes.")));
    }
    marker.remove(&mut pipeline)?;
    let Contents { tally, expired, functions, .. } = &contents;
    manager.ok(&format!(
        "Restored {keys} keys in {} database(s) and {} function libraries in {}. \
         Skipped {expired} expired keys.",
        tally.databases().count(),
        functions.len(),
        clock(begun.elapsed())
    ));
    Ok(())
}

/// Writes all slots, and then again those whose writes may have been lost.
fn write(
    manager: &Manager,
    pipeline: &mut Pipeline,
    backup: &Backup,
    plan: &Plan<'_>,
    (marker, start): (&Marker, &Start),
) -> Result<(), Error> {
    let mut slots: SlotSet = Slot::all().collect();
    for round in 1.. {
        if marker.set(pipeline, start)? && load::functions(pipeline, plan.contents)? {
            load::keys(pipeline, backup, plan, &slots)?;
            slots = SlotSet::EMPTY;
        }
        let Some((lost, why)) = pipeline.end_round()? else { break };
        if round == ROUNDS_MAX {
            return Err(Error::Said(format!("Writes were lost in {round} rounds. Last: {why}.")));
        }
        slots = slots.iter().chain(lost.iter()).collect();
        manager.warn(&format!("{why}. Writing {} slots again.", slots.len()));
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
