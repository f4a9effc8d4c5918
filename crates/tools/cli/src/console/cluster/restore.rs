//! `restore`: its result for people and for programs.

use std::time::Instant;

use serde::Serialize;
use tessera_admin::ops::restore::{self, Counts, Summary};
use tessera_types::modules;

use super::meter::clock;
use super::{Manager, place};
use crate::console::options::path;
use crate::console::session::Failure;

#[derive(Serialize)]
struct Json<'a> {
    ok: bool,
    problems: &'a [String],
    simulated: bool,
    #[serde(flatten)]
    summary: &'a Summary,
}

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let mut summary = Summary::default();
    let begun = Instant::now();
    let cx = &manager.context();
    let outcome = place(&words[..1]).map_err(|failure| failure.to_string()).and_then(|entry| {
        let types: Vec<_> = modules::types().copied().collect();
        restore::run(cx, entry, &path(&words[1]), &types, &mut summary)
            .map_err(|error| error.to_string())
    });
    let problem = outcome.err();
    let ok = problem.is_none();
    if ok
        && summary.has_written
        && let Some(Counts { keys, databases, expired, functions, .. }) = &summary.counts
    {
        manager.ok(&format!(
            "Restored {keys} keys in {} database(s) and {functions} function libraries in {}. \
             Skipped {expired} expired keys.",
            databases.len(),
            clock(begun.elapsed())
        ));
        // The first warning may have scrolled away, and the last line must not reassure.
        for place in &summary.before_collapse {
            manager.warn(&format!("If keys are missing, restore {place} with --cluster-replace."));
        }
    }
    if manager.wants_json() {
        let problems = problem.as_slice();
        manager.print_json(Json {
            ok,
            problems,
            simulated: cx.options.simulates,
            summary: &summary,
        });
    }
    let Some(problem) = problem else { return Ok(()) };
    let state = match summary.has_written {
        true => "The restore is unfinished. Remove the cause and run the same command again.",
        false => "Nothing was written.",
    };
    manager.fail(&format!("[ERR] {}\n{state}", problem.trim_start_matches("[ERR] ")))
}
