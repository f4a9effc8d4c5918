//! INFO keysizes: how many values of each type have which length, in the format of Redis 8.
//!
//! Redis counts at every write. Here writes pay nothing: the keys are walked when the section is
//! named. The walk goes in short steps, so keys that change meanwhile may be missed or count twice.

use super::Lines;
use std::collections::BTreeMap;
use tessera_collections::Kind;
use tessera_engine::{Db, Engine};
use tessera_slot::Slot;
use tessera_store::{Busy, Counted, Entry, ScanCursor, WaitBudget};

/// The keys of one step. No lock is held between steps.
const STEP: usize = 1000;

/// The types that are counted, in the order of their lines.
const TYPES: [(Kind, &str); 5] = [
    (Kind::String, "strings_sizes"),
    (Kind::List, "lists_items"),
    (Kind::Set, "sets_items"),
    (Kind::SortedSet, "zsets_items"),
    (Kind::Hash, "hashes_items"),
];

/// The values of a database: for each type, their numbers by the binary logarithm of the length.
/// The empty string has none.
#[derive(Clone, Default)]
struct Histograms([BTreeMap<Option<u32>, u64>; TYPES.len()]);

impl Histograms {
    fn count(&mut self, entry: &Entry) {
        let Some(at) = TYPES.iter().position(|(kind, _)| *kind == entry.kind()) else { return };
        let length = match entry.any_collection() {
            Some(collection) => collection.len(),
            None => tessera_types::string::length(entry).unwrap_or(0),
        };
        *self.0[at].entry(length.checked_ilog2()).or_default() += 1;
    }

    fn show(&self, index: usize, lines: &mut Lines) {
        for ((_, name), bins) in TYPES.iter().zip(&self.0).filter(|(_, bins)| !bins.is_empty()) {
            let bins: Vec<String> =
                bins.iter().map(|(power, count)| format!("{}={count}", label(*power))).collect();
            lines.add(format!("db{index}_distrib_{name}"), bins.join(","));
        }
    }
}

/// The least length of a bin: `0`, `1`, `2`, … `512`, `1K`, `2K`, …
fn label(power: Option<u32>) -> String {
    const UNITS: [&str; 7] = ["", "K", "M", "G", "T", "P", "E"];
    match power {
        Some(power) => format!("{}{}", 1 << (power % 10), UNITS[power as usize / 10]),
        None => "0".to_owned(),
    }
}

/// Appends the section to `text`. `step` scans on in a database.
fn append(
    text: &mut String,
    databases: &[Counted],
    mut step: impl FnMut(usize, ScanCursor, &mut Histograms) -> Result<ScanCursor, Busy>,
) -> Result<(), Busy> {
    let mut lines = Lines::default();
    for index in (0..databases.len()).filter(|&index| databases[index].keys > 0) {
        let (mut histograms, mut cursor) = (Histograms::default(), ScanCursor::default());
        loop {
            cursor = step(index, cursor, &mut histograms)?;
            if cursor == ScanCursor::default() {
                break;
            }
        }
        histograms.show(index, &mut lines);
    }
    lines.append_to(text, "Keysizes");
    Ok(())
}

/// Appends the section on a thread that serves no clients and holds no lock.
pub(crate) fn append_in_background(
    engine: &Engine,
    thread: usize,
    text: &mut String,
) -> Result<(), Busy> {
    let keyspace = &engine.keyspace;
    let mut databases = vec![Counted::default(); keyspace.databases()];
    for slot in Slot::all() {
        let mut global = keyspace.enter(thread);
        loop {
            let Some(guard) = global.lock_or_yield(slot) else { continue };
            databases.iter_mut().enumerate().for_each(|(db, all)| all.keys += guard.len(db));
            break;
        }
    }
    // A step releases the global lock and begins again if a slot is held: its holder may want to be
    // alone.
    append(text, &databases, |index, cursor, histograms| {
        loop {
            let (before, wait_budget) = (histograms.clone(), &WaitBudget::for_iteration());
            let see = |entry: &Entry| histograms.count(entry);
            match keyspace.enter(thread).scan(index, cursor, STEP, Slot::MAX, wait_budget, see) {
                Ok(next) => break Ok(next),
                Err(_) => *histograms = before,
            }
        }
    })
}

/// Appends the section within a transaction or a script, which cannot wait for another thread.
pub(super) fn append_now(db: &mut Db<'_, '_>, text: &mut String) -> Result<(), Busy> {
    let (count, wait_budget) = (db.keyspace().databases(), db.wait_budget);
    let databases = db.global().count(0..count, wait_budget);
    append(text, &databases, |index, cursor, histograms| {
        db.global()
            .scan(index, cursor, STEP, Slot::MAX, wait_budget, |entry| histograms.count(entry))
    })
}
