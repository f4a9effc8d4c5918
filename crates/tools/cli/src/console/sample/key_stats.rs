//! `--keystats`: what keys take in memory and how many elements they have, by type and in all.

use std::thread::sleep;

use hdrhistogram::Histogram;

use super::super::options::quoted;
use super::super::session::{Failure, Session};
use super::super::stop::Stop;
use super::super::{scan, screen};
use super::keys::{KeySizes, begin};
use super::percent;
use crate::table::{columns, human};

/// The shares of all keys whose size is shown, in percent.
const SHARES: [f64; 6] = [50.0, 75.0, 90.0, 99.0, 99.9, 100.0];

/// The largest size that the histogram distinguishes, in bytes.
const MEMORY_MAX: u64 = 1 << 50;

/// A key that was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Key {
    /// In bytes.
    memory: u64,
    length: u64,
    /// The place of its type.
    kind: usize,
    name: Vec<u8>,
}

/// The keys of one type.
#[derive(Clone, Debug, Default)]
struct Sum {
    keys: u64,
    memory: u64,
    length: u64,
    /// The length of the longest.
    longest: u64,
}

/// Everything that was seen.
struct Seen {
    /// The largest, in order.
    top: Vec<Key>,
    top_max: usize,
    /// By the places of types.
    sums: Vec<Sum>,
    sizes: Histogram<u64>,
}

/// Walks through all keys; `samples`: elements to look at in each, 0 for as many as the server
/// likes.
pub(crate) fn run(session: &mut Session, samples: i64) -> Result<(), Failure> {
    let stop = Stop::at_interrupt()?;
    let total = begin(session, "the largest")?;
    let mut survey = KeySizes::new(None);
    let sizes = Histogram::new_with_max(MEMORY_MAX, 2).expect("these are good bounds");
    let mut seen = Seen { top: Vec::new(), top_max: session.options.top, sums: Vec::new(), sizes };
    let mut cursor = session.options.cursor;
    for step in 1.. {
        let keys = scan::step(session, &mut cursor)?;
        let kinds = survey.types_of(session, &keys)?;
        let memory = survey.sizes_of(session, &keys, &kinds, Some(samples))?;
        let lengths = survey.sizes_of(session, &keys, &kinds, None)?;
        for (((name, kind), memory), length) in keys.into_iter().zip(kinds).zip(memory).zip(lengths)
        {
            // Without a type it was deleted meanwhile.
            if let Some(kind) = kind {
                seen.add(Key { memory, length, kind, name });
            }
        }
        if cursor == 0 || stop.is_wanted() {
            break;
        }
        if step % 100 == 0 {
            let done = percent(seen.sizes.len(), total);
            screen::print(format!("[{done:05.2}%] {} keys so far\n", seen.sizes.len()));
            sleep(session.options.interval);
        }
    }
    screen::print(seen.summary(&survey));
    if cursor != 0 {
        screen::print(format!("\nThe rest of the keys: --cursor {cursor}\n"));
    }
    Ok(())
}

impl Seen {
    fn add(&mut self, key: Key) {
        if self.sums.len() <= key.kind {
            self.sums.resize(key.kind + 1, Sum::default());
        }
        let sum = &mut self.sums[key.kind];
        sum.keys += 1;
        sum.memory += key.memory;
        sum.length += key.length;
        sum.longest = sum.longest.max(key.length);
        self.sizes.saturating_record(key.memory);
        let place = self.top.partition_point(|other| other.memory >= key.memory);
        if place < self.top_max {
            self.top.insert(place, key);
            self.top.truncate(self.top_max);
        }
    }

    fn summary(&self, survey: &KeySizes) -> String {
        let size = |bytes: u64| human(i64::try_from(bytes).unwrap_or(i64::MAX));
        let owned = |titles: &[&str; 4]| titles.map(str::to_owned);
        let mut rows = vec![owned(&["memory", "type", "length", "key"])];
        rows.extend(self.top.iter().map(|key| {
            let (kind, unit) = survey.kind(key.kind);
            let length = format!("{} {unit}", key.length);
            [size(key.memory), kind.to_owned(), length, quoted(&key.name)]
        }));
        let mut text = format!("\nThe largest keys\n{}\nTypes\n", columns(&rows));

        let titles = ["type", "keys", "of all", "memory", "average", "length", "average", "most"];
        let mut rows = vec![titles.map(str::to_owned)];
        let mut all = Sum::default();
        for (at, sum) in self.sums.iter().enumerate().filter(|(_, sum)| sum.keys > 0) {
            let (kind, unit) = survey.kind(at);
            rows.push([
                kind.to_owned(),
                sum.keys.to_string(),
                format!("{:.1}%", percent(sum.keys, self.sizes.len())),
                size(sum.memory),
                size(sum.memory / sum.keys),
                format!("{} {unit}", sum.length),
                format!("{:.1}", sum.length as f64 / sum.keys as f64),
                sum.longest.to_string(),
            ]);
            all.keys += sum.keys;
            all.memory += sum.memory;
        }
        text.push_str(&columns(&rows));
        text.push_str(&format!("\n{} keys take {}\n", all.keys, size(all.memory)));
        for share in SHARES.into_iter().filter(|_| all.keys > 0) {
            let most = size(self.sizes.value_at_percentile(share));
            text.push_str(&format!("  {share:>5}% take at most {most} each\n"));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_keys_are_kept_in_order() {
        let sizes = Histogram::new_with_max(MEMORY_MAX, 2).expect("these are good bounds");
        let mut seen = Seen { top: Vec::new(), top_max: 2, sums: Vec::new(), sizes };
        for (memory, name) in [(100, "a"), (5000, "b"), (70, "c"), (200, "d")] {
            seen.add(Key { memory, length: 3, kind: 1, name: name.into() });
        }
        let summary = seen.summary(&KeySizes::new(None));
        let shown = "  memory   type  length   key\n  4.9 KiB  list  3 items  \"b\"\n  \
                     200 B    list  3 items  \"d\"\n\n";
        assert!(summary.starts_with(&format!("\nThe largest keys\n{shown}Types\n")), "{summary}");
        assert!(
            summary.contains("  list  4     100.0%  5.2 KiB  1.3 KiB  12 items  3.0"),
            "{summary}"
        );
        assert!(
            summary.contains("\n4 keys take 5.2 KiB\n     50% take at most 100 B each\n"),
            "{summary}"
        );
    }
}
