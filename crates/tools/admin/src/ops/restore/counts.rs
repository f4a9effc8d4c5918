//! Compares the number of keys in the cluster with that of the backup.
//!
//! Keys may expire while they are restored. So the backup gives a range for each database: at least
//! the keys that cannot have expired yet, at most all.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tessera_client::info_field;
use tessera_slot::Millis;

use super::links::Links;
use super::{Error, now};

/// How far a node's clock may be ahead of this one, in milliseconds.
const CLOCK_SKEW_MS: u64 = 60_000;

/// How long the counts may take to agree. The keys of a moving slot can be counted twice.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// The pause between two counts.
const COUNT_EVERY: Duration = Duration::from_millis(200);

/// The keys of a backup, by database and by the binary logarithm of their time to live in ms.
pub(super) struct Tally {
    begun: Millis,
    databases: BTreeMap<u32, [u64; 64]>,
}

impl Tally {
    pub(super) fn new(begun: Millis) -> Tally {
        Tally { begun, databases: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, database: u32, ends_at: Millis) {
        let class = ends_at.since(self.begun).max(1).ilog2() as usize;
        self.databases.entry(database).or_insert([0; 64])[class] += 1;
    }

    /// The databases that have keys, each with their number.
    pub(super) fn databases(&self) -> impl Iterator<Item = (u32, u64)> {
        self.databases.iter().map(|(&number, classes)| (number, classes.iter().sum()))
    }

    pub(super) fn keys(&self) -> u64 {
        self.databases().map(|(_, keys)| keys).sum()
    }

    /// A sentence for each database whose count is out of range at the time `now`.
    fn differences(&self, found: &BTreeMap<u32, u64>, is_exact: bool, now: Millis) -> Vec<String> {
        let passed = now.since(self.begun) + CLOCK_SKEW_MS;
        let only_found = found.keys().filter(|number| !self.databases.contains_key(number));
        let numbers = self.databases.keys().chain(only_found);
        let differs = |number: &u32| {
            let classes = self.databases.get(number).unwrap_or(&[0; 64]);
            let least: u64 = classes.iter().skip(passed.ilog2() as usize + 1).sum();
            let (all, found) = (classes.iter().sum(), found.get(number).copied().unwrap_or(0));
            (found < least || (is_exact && found > all))
                .then(|| format!("database {number} has {found} keys, and the backup {all}"))
        };
        numbers.filter_map(differs).collect()
    }
}

/// The key count of each database in INFO, from lines like `db0:keys=7,expires=1`.
pub(in crate::ops) fn keys_by_database(info: &str) -> impl Iterator<Item = (u32, u64)> {
    info.lines().filter_map(|line| {
        let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
        Some((number.parse().ok()?, rest.split(',').next()?.parse().ok()?))
    })
}

/// The keys of all primaries, by database.
pub(super) fn keys(links: &mut Links) -> Result<BTreeMap<u32, u64>, Error> {
    let mut found = BTreeMap::new();
    for node in links.primaries() {
        for (number, keys) in keys_by_database(&links.info(node, "keyspace")?) {
            *found.entry(number).or_default() += keys;
        }
    }
    Ok(found)
}

/// How many keys each primary has evicted, by its address.
pub(super) fn evictions(links: &mut Links) -> Result<BTreeMap<String, u64>, Error> {
    let mut counts = BTreeMap::new();
    for node in links.primaries() {
        let info = links.info(node, "stats")?;
        let count = info_field(&info, "evicted_keys").and_then(|count| count.parse().ok());
        counts.insert(links.place(node), count.unwrap_or(0));
    }
    Ok(counts)
}

/// Gives the number of keys in the cluster without the marker, if it is right. `is_exact`: the
/// cluster should hold nothing but the backup.
pub(super) fn compare(
    links: &mut Links,
    tally: &Tally,
    is_exact: bool,
    evicted_before: &BTreeMap<String, u64>,
) -> Result<u64, Error> {
    for (place, after) in evictions(links)? {
        if let Some(count @ 1..) = evicted_before.get(&place).map(|old| after.saturating_sub(*old))
        {
            return Err(Error::Said(format!(
                "{place} has evicted {count} keys during the restore: its maxmemory is too low."
            )));
        }
    }
    let begun = Instant::now();
    loop {
        let mut found = keys(links)?;
        found.entry(0).and_modify(|keys| *keys = keys.saturating_sub(1));
        let differences = tally.differences(&found, is_exact, now());
        if differences.is_empty() {
            return Ok(found.values().sum());
        }
        if begun.elapsed() > SETTLE_TIME {
            return Err(Error::Said(format!(
                "The counts differ: {}. Another client may have written or deleted keys; \
                 --cluster-replace accepts additional ones.",
                differences.join("; ")
            )));
        }
        std::thread::sleep(COUNT_EVERY);
    }
}

#[cfg(test)]
mod tests {
    use super::super::check::NEVER;
    use super::*;

    #[test]
    fn only_keys_that_may_have_expired_may_be_missing() {
        let mut tally = Tally::new(Millis(1000));
        [Millis(2000), Millis(3_600_000), NEVER].into_iter().for_each(|at| tally.add(0, at));
        let differs = |found: &[(u32, u64)], is_exact, now| {
            tally.differences(&found.iter().copied().collect(), is_exact, Millis(now))
        };
        assert_eq!(differs(&[(0, 1)], true, 5000), ["database 0 has 1 keys, and the backup 3"]);
        assert!(differs(&[(0, 2)], true, 5000).is_empty());
        assert!(differs(&[(0, 1)], true, 4_000_000).is_empty());
        assert_eq!(differs(&[], false, 4_000_000).len(), 1);
        assert_eq!(differs(&[(0, 4), (1, 1)], true, 5000).len(), 2);
        assert!(differs(&[(0, 4), (1, 1)], false, 5000).is_empty());
    }
}
