//! Finds the last full backups from before the key count fell, as after an accidental FLUSHALL.
//!
//! A backup is full while it has most of the *peak*, the highest count since the last fall. Its
//! manifest carries that peak on, so that a decline in small steps is noticed too. The first backup
//! that is not full starts a new peak, and keeps its predecessor.
//!
//! Each backup inherits the kept ones until the count has recovered. Its manifest lists them too,
//! because the backups in between are removed. Shards are also compared one by one, since
//! FLUSHALL on a node empties only its own. They are compared by their earlier slots, because
//! autopilot soon moves other slots to an empty shard.

use super::manifest::{Claim, Manifest};
use super::series::Dated;
use crate::size::human;

/// A count has collapsed below the first percentage of its peak, and is full at the second.
const COLLAPSED_PERCENT: u64 = 50;
const FULL_PERCENT: u64 = 90;

/// A shard with fewer keys counts only in the total, because chance alone can halve it.
const SHARD_KEYS_MIN: u64 = 20;

/// How many backups are kept in addition to those of `--keep`.
const KEPT_MAX: usize = 3;

/// A backup that a later one may have to keep: its name and its manifest.
pub(super) type Earlier<'a> = (&'a str, &'a Manifest);

/// Whether the cluster, or the slots of an earlier shard, have less than `percent` of their peak.
/// Bytes stand in for keys that were not counted.
fn is_below(percent: u64, before: &Manifest, after: &Manifest) -> bool {
    let is_less = |old: u64, new: u64| new.saturating_mul(100) < old.saturating_mul(percent);
    let is_total_less = match before.peak().zip(after.keys()) {
        Some((old, new)) => is_less(old, new),
        None => is_less(before.bytes(), after.bytes()),
    };
    let by_slot = after.keys_by_slot();
    let is_shard_less = before.snapshots().any(|(old_shard, old_bytes)| {
        if let (Some(old), Some(by_slot)) = (old_shard.peak(), &by_slot) {
            let counts = old_shard.slots.iter().map(|slot| by_slot[slot.index()]);
            return old >= SHARD_KEYS_MIN && is_less(old, counts.fold(0, u64::saturating_add));
        }
        let same = after.snapshots().find(|(shard, _)| shard.slots == old_shard.slots);
        same.is_some_and(|(shard, bytes)| match old_shard.peak().zip(shard.keys) {
            Some((old, new)) => old >= SHARD_KEYS_MIN && is_less(old, new),
            None => is_less(old_bytes, bytes),
        })
    });
    is_total_less || is_shard_less
}

/// A dated backup's predecessor, and the backups that this one keeps. They and the `older` backups
/// have the newest first.
pub(super) fn earlier_of<'a>(
    older: &'a [Dated],
    claim: &Claim,
    manifest: &Manifest,
) -> Vec<Earlier<'a>> {
    let previous = older.iter().find(|dated| dated.complete_of(claim).is_some());
    let Some(previous) = previous.filter(|_| !manifest.is_partial()) else { return Vec::new() };
    let is_candidate = |dated: &&Dated| {
        dated.name == previous.name
            || previous.before_collapse.contains(&dated.name)
            || manifest.before_collapse.contains(&dated.name)
    };
    let candidates = older.iter().filter(is_candidate);
    candidates.filter_map(|dated| Some((&*dated.name, dated.complete_of(claim)?))).collect()
}

/// The names of the dated backups that a backup keeps.
pub(super) fn backups_before(older: &[Dated], claim: &Claim, manifest: &Manifest) -> Vec<String> {
    kept_of(&earlier_of(older, claim, manifest), manifest)
}

/// Completes a new manifest with the backups that it keeps, and with the peaks of the others.
pub(super) fn inherit(earlier: &[Earlier<'_>], manifest: &mut Manifest) {
    manifest.before_collapse = kept_of(earlier, manifest);
    for (_, before) in earlier {
        if manifest.accepts_fewer_keys || is_below(FULL_PERCENT, before, manifest) {
            continue;
        }
        manifest.peak_keys = manifest.peak_keys.max(before.peak());
        for shard in manifest.files.iter_mut().filter_map(|file| file.shard.as_mut()) {
            let same = before.snapshots().find(|(old, _)| old.slots == shard.slots);
            shard.peak_keys = shard.peak_keys.max(same.and_then(|(old, _)| old.peak()));
        }
    }
}

fn kept_of(earlier: &[Earlier<'_>], manifest: &Manifest) -> Vec<String> {
    let mut kept = earlier.to_vec();
    kept.retain(|it| !manifest.accepts_fewer_keys && is_below(FULL_PERCENT, it.1, manifest));
    // The accident may be the latest fall, the latest collapse or the deepest fall.
    let collapsed = kept.iter().find(|it| is_below(COLLAPSED_PERCENT, it.1, manifest));
    let successors = std::iter::once(manifest).chain(kept.iter().map(|it| it.1));
    let falls = kept.iter().zip(successors);
    let deepest = falls.max_by_key(|(it, next)| it.1.bytes().saturating_sub(next.bytes()));
    let suspects = [kept.first(), collapsed, deepest.map(|it| it.0)].map(|it| it.map(|it| it.0));
    while kept.len() > KEPT_MAX {
        let others = (0..kept.len()).filter(|&at| !suspects.contains(&Some(kept[at].0)));
        kept.remove(others.min_by_key(|&at| kept[at].1.bytes()).expect("there are several"));
    }
    kept.into_iter().map(|(name, _)| name.to_owned()).collect()
}

/// A sentence with both sizes.
pub(super) fn describe(before: &Manifest, after: &Manifest) -> String {
    let bytes = |manifest: &Manifest| human(i64::try_from(manifest.bytes()).unwrap_or(i64::MAX));
    let sizes = match before.keys().zip(after.keys()) {
        Some((old, new)) => format!("{new} keys, down from {old}"),
        None => format!("{}, down from {}", bytes(after), bytes(before)),
    };
    let verb = if is_below(COLLAPSED_PERCENT, before, after) { "collapsed" } else { "declined" };
    format!("The key count of the cluster or a shard has {verb}: the backup has {sizes}.")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::series::State;
    use super::*;
    use crate::storage::{Entry, Listing, Location};

    /// A manifest of shards such as `30+30`. Those of `30b+30b` have only their sizes.
    fn manifest(shards: &str) -> Manifest {
        let file = |(slot, size): (usize, &str)| {
            let bytes: u64 = size.trim_end_matches('b').parse().expect("a number");
            let keys = size.parse::<u64>().ok();
            let slots = slot.to_string();
            json!({
                "name": slots, "bytes": bytes, "sha256": "",
                "node": "", "slots": slots, "keys": keys,
            })
        };
        let files: Value = shards.split('+').enumerate().map(file).collect();
        let json = json!({"format": 1, "time_ms": 0, "cut": "consistent", "files": files});
        Manifest::parse(json.to_string().as_bytes()).expect("a manifest")
    }

    /// Takes these backups with `--keep 1`, and returns those that the last one keeps.
    fn kept_after(history: &str) -> String {
        let claim = Claim { folder: String::new(), settings_id: None, nodes: vec!["a".into()] };
        let mut series: Vec<Dated> = Vec::new();
        for name in history.split(' ') {
            let mut manifest = manifest(name.trim_end_matches('!'));
            manifest.accepts_fewer_keys = name.ends_with('!');
            inherit(&earlier_of(&series, &claim, &manifest), &mut manifest);
            series.retain(|dated| manifest.before_collapse.contains(&dated.name));
            let files = manifest.files.iter().map(|file| Entry {
                name: file.name.clone(),
                bytes: file.sum.bytes,
                modified: std::time::UNIX_EPOCH,
            });
            let dated = Dated {
                number: 0,
                name: name.to_owned(),
                folder: Location::Local(name.into()),
                listing: Listing { files: files.collect(), ..Listing::default() },
                before_collapse: backups_before(&series, &claim, &manifest),
                state: State::Finished(claim.clone(), manifest),
            };
            series.insert(0, dated);
        }
        series[0].before_collapse.join(" ")
    }

    #[test]
    fn the_last_backup_before_a_collapse_is_kept_until_the_count_recovers() {
        for (history, kept) in [
            ("999 1000 0", "1000"),
            ("1000 0 10 200 600 899", "1000"),
            ("1000 0 10 900", ""),
            ("1000 700 500 250", "500 700 1000"),
            ("1000 950 900", ""),
            ("1000 950 910 870 860", "910"),
            ("1000 950 910 870 905", ""),
            ("1000 870 905 880", "905"),
            ("1000 950 910! 870", ""),
            ("1000 850 700 550 400 300", "400 850 1000"),
            ("1000 850 700 600 330", "600 700 1000"),
            ("1000 850 700 600 0 10 4", "10 600 1000"),
            ("1000 400 100 10 8", "10 100 1000"),
            ("100+900 95+910 91+920 87+930", "91+920"),
            ("1000 0 950 1", "950"),
            ("1000 0 5! 6", ""),
            ("1000 400! 0", "400!"),
            ("1000 400 401 0", "401 1000"),
            ("1000 400 100 30 10 0", "10 400 1000"),
            ("50+50+50 0+50+50 5+70+70", "50+50+50"),
            ("5+50+50 0+50+50", ""),
            ("900b+900b 100+100 101+101", "900b+900b"),
            ("900b+900b 100+900", "900b+900b"),
            ("900b+900b 850+850", ""),
        ] {
            assert_eq!(kept_after(history), kept, "{history}");
        }
    }
}
