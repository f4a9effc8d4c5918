//! Scripts on the proxy port that spend their time on round trips between shards.

use std::collections::BTreeMap;

use super::Find;
use crate::checkup::SpanningScript;
use crate::survey::Survey;

/// A script is reported from so many round trips in each run, which is more than a commit takes.
const MANY_PER_RUN: i64 = 8;
/// It must also have made so many in all, or have taken so many milliseconds.
const MANY_IN_ALL: i64 = 200;
const LONG_IN_ALL: i64 = 1000;
/// The most scripts that are reported, those with the most time first.
const MOST_REPORTED: usize = 10;

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    let mut by_name: BTreeMap<&[u8], SpanningScript> = BTreeMap::new();
    for script in survey.nodes.iter().flat_map(|node| &node.checkup.scripts) {
        let sum = by_name.entry(&script.name).or_default();
        *sum = SpanningScript {
            runs: sum.runs.saturating_add(script.runs),
            round_trips: sum.round_trips.saturating_add(script.round_trips),
            millis: sum.millis.saturating_add(script.millis),
            ..script.clone()
        };
    }
    let mut costly: Vec<&SpanningScript> = by_name.values().filter(|it| is_costly(it)).collect();
    costly.sort_by_key(|script| -script.millis);
    for script in costly.into_iter().take(MOST_REPORTED) {
        let keys = match &script.key_prefix[..] {
            [] => "Its keys have no common prefix".to_owned(),
            prefix => format!("Its keys begin with '{}'", prefix.escape_ascii()),
        };
        let what = format!(
            "The script {} spends its time on round trips between shards: {} in {:.1} ms for each \
             of {} runs. {keys}",
            script.name.escape_ascii(),
            script.round_trips / script.runs,
            script.millis as f64 / script.runs as f64,
            script.runs,
        );
        let advice = "Give its keys a hash tag, such as {bull}:mail: for bull:mail:, so that it \
                      runs on one shard. The README has the setting for each queue library.";
        find(false, what, advice);
    }
}

fn is_costly(script: &SpanningScript) -> bool {
    script.runs > 0
        && script.round_trips / script.runs >= MANY_PER_RUN
        && (script.round_trips >= MANY_IN_ALL || script.millis >= LONG_IN_ALL)
}
