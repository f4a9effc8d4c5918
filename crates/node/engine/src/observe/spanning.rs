//! The scripts that this node has run across shards, and what their round trips have cost.

use crate::Engine;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tessera_slot::Millis;

/// The most scripts that are remembered. The one that has not run for longest makes room.
const MOST_SCRIPTS: usize = 128;
/// A script is forgotten after so many milliseconds without such a run.
const FORGOTTEN_AFTER: u64 = 600_000;
/// The most bytes of a prefix.
const LONGEST_PREFIX: usize = 128;

/// One run of a script across shards.
#[derive(Debug)]
pub struct ScriptRun<'r> {
    /// The script's digest, or the function's name.
    pub name: Vec<u8>,
    /// The round trips of its commands.
    pub round_trips: u64,
    /// Its duration in milliseconds.
    pub millis: u64,
    /// The first and the last of its keys, in the order of their bytes.
    pub keys: Option<[&'r [u8]; 2]>,
}

/// The sums over the runs of one script.
#[derive(Clone, Default, Debug)]
pub struct ScriptCosts {
    pub runs: u64,
    pub round_trips: u64,
    pub millis: u64,
    /// The beginning that all keys of its last run had in common.
    pub prefix: Vec<u8>,
    last_run: u64,
}

/// The costs by the scripts' names. The mutex is a leaf.
#[derive(Default)]
pub struct SpanningScripts(Mutex<BTreeMap<Vec<u8>, ScriptCosts>>);

impl SpanningScripts {
    /// The scripts that have run lately.
    pub fn recent(&self, now: Millis) -> BTreeMap<Vec<u8>, ScriptCosts> {
        let mut scripts = self.0.lock();
        scripts.retain(|_, costs| now.since(Millis(costs.last_run)) < FORGOTTEN_AFTER);
        scripts.clone()
    }

    pub fn reset(&self) {
        self.0.lock().clear();
    }
}

impl Engine {
    /// Adds a run to the costs of its script.
    pub fn note_script_run(&self, run: ScriptRun<'_>, now: Millis) {
        let mut scripts = self.observed.spanning_scripts.0.lock();
        if scripts.len() == MOST_SCRIPTS && !scripts.contains_key(&run.name) {
            let oldest = scripts.iter().min_by_key(|(_, costs)| costs.last_run);
            if let Some(name) = oldest.map(|(name, _)| name.clone()) {
                scripts.remove(&name);
            }
        }
        let costs = scripts.entry(run.name).or_default();
        costs.runs += 1;
        costs.round_trips += run.round_trips;
        costs.millis += run.millis;
        costs.prefix = run.keys.map_or(&[][..], common_prefix).to_vec();
        costs.last_run = now.0;
    }
}

/// The common beginning of two keys, before any hash tag and up to its last separator.
fn common_prefix([first, last]: [&[u8]; 2]) -> &[u8] {
    let is_common = |(a, b): &(&u8, &u8)| a == b && **a != b'{';
    let len = first.iter().zip(last).take(LONGEST_PREFIX).take_while(is_common).count();
    let separator = first[..len].iter().rposition(|byte| b":./|".contains(byte));
    &first[..separator.map_or(len, |at| at + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_with_a_separator_if_it_has_one() {
        for (first, last, prefix) in [
            ("bull:mail:active", "bull:mail:wait", "bull:mail:"),
            ("bull:mail:10", "bull:mail:11", "bull:mail:"),
            ("job1", "job2", "job"),
            ("job{1}", "job{2}", "job"),
            ("a", "b", ""),
        ] {
            assert_eq!(common_prefix([first.as_bytes(), last.as_bytes()]), prefix.as_bytes());
        }
    }
}
