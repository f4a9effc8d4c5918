//! Compaction rules, which write one sample for each bucket of a source to a destination.
//!
//! A rule accumulates the open bucket, which holds the last sample. A later sample closes it. A
//! change to older samples computes their buckets again. A rule does all this whether or not its
//! destination exists, so most samples need no access to another key.

use crate::aggregate::{Accumulator, Aggregator, Bucket, Grid};
use crate::series::Changes;
use crate::{Name, Sample, Series};
use tessera_config::series::DuplicatePolicy;

#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) destination: Name,
    pub(crate) grid: Grid,
    /// `None` until the rule has seen a sample.
    pub(crate) open: Option<Bucket>,
    pub(crate) accumulator: Accumulator,
}

/// A change of a destination.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    /// A bucket is complete.
    Close(Sample),
    /// An older bucket has another value now.
    Correct(Sample),
    /// The buckets that start between these times are gone.
    Delete(u64, u64),
}

impl Rule {
    pub(crate) fn new(destination: &[u8], aggregator: Aggregator, grid: Grid) -> Rule {
        let accumulator = Accumulator::new(aggregator);
        Rule { destination: destination.into(), grid, open: None, accumulator }
    }

    #[inline]
    pub(crate) fn is_open_at(&self, time: u64) -> bool {
        self.open.is_some_and(|bucket| bucket.contains(time))
    }

    /// The sample that the open bucket would give now.
    pub(crate) fn latest(&self) -> Option<Sample> {
        Some(Sample { time: self.open?.start, value: self.accumulator.result()? })
    }

    /// Takes a sample that is later than all others.
    pub(crate) fn append(&mut self, sample: Sample) -> Option<Change> {
        let mut closed = None;
        if !self.is_open_at(sample.time) {
            if self.open.is_some_and(|bucket| bucket.last < sample.time) {
                self.accumulator.close(sample);
                closed = self.latest().map(Change::Close);
            }
            let bucket = self.grid.bucket(sample.time);
            self.accumulator.open([bucket.start, bucket.end()], None);
            self.open = Some(bucket);
        }
        self.accumulator.add(&[sample]);
        closed
    }

    /// Computes a bucket from the samples of the source.
    fn compute(&self, source: &Series, bucket: Bucket) -> Accumulator {
        let mut accumulator = Accumulator::new(self.accumulator.aggregator());
        let is_weighted = accumulator.aggregator() == Aggregator::Twa;
        let neighbor = |time, is_before| is_weighted.then(|| source.neighbor(time, is_before))?;
        accumulator.open([bucket.start, bucket.end()], neighbor(bucket.start, true));
        source.scan(bucket.start, bucket.last, false, &mut |batch| {
            accumulator.add(batch);
            true
        });
        if let Some(next) = neighbor(bucket.end(), false) {
            accumulator.close(next);
        }
        accumulator
    }

    /// The change that gives a closed bucket its current value.
    fn correction(&self, source: &Series, bucket: Bucket) -> Change {
        match self.compute(source, bucket).result() {
            Some(value) => Change::Correct(Sample { time: bucket.start, value }),
            None => Change::Delete(bucket.start, bucket.start),
        }
    }
}

impl Series {
    /// Brings a rule up to date after a sample that was not appended.
    pub(crate) fn correct(&mut self, index: usize, time: u64) -> Option<Change> {
        let rule = &self.rules[index];
        let bucket = rule.grid.bucket(time);
        if bucket.contains(self.last_or_zero().time) {
            self.reopen(index);
            return None;
        }
        Some(rule.correction(self, bucket))
    }

    /// Computes the open bucket of a rule again.
    fn reopen(&mut self, index: usize) {
        let rule = &self.rules[index];
        let open = self.chunks.last().map(|last| rule.grid.bucket(last.time));
        let accumulator = match open {
            Some(bucket) => rule.compute(self, bucket),
            None => Accumulator::new(rule.accumulator.aggregator()),
        };
        self.rules[index].open = open;
        self.rules[index].accumulator = accumulator;
    }

    /// Deletes the samples from `from` to `to`, runs the rules, and returns the number of samples.
    pub(crate) fn delete(&mut self, from: u64, to: u64, changes: &mut Changes) -> usize {
        let old_last = self.last_or_zero().time;
        let count = self.chunks.delete(from, to);
        for index in 0..self.rules.len() {
            let rule = &self.rules[index];
            let mut change = |change| changes.push((rule.destination.clone(), change));
            let [first, last] = [from, to].map(|time| rule.grid.bucket(time));
            let was_open = rule.grid.bucket(old_last).start;
            let open = self.chunks.last().map_or(first, |it| rule.grid.bucket(it.time)).start;
            if first.start < open {
                change(rule.correction(self, first));
            }
            if first.end() < last.start.min(open) {
                change(Change::Delete(first.end(), last.start.min(open) - 1));
            }
            if first != last && last.start < open {
                change(rule.correction(self, last));
            }
            // The bucket of the new last sample is open again, so the destination must lose it.
            if open < was_open {
                change(Change::Delete(open, was_open - 1));
            }
            if last.start >= open {
                self.reopen(index);
            }
        }
        count
    }

    /// Changes a destination. Its own rules, which only a forged payload can give it, do not run.
    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Close(sample) => {
                if let Ok(Some(sample)) = self.admit(sample, DuplicatePolicy::Last) {
                    self.write(sample);
                }
            }
            Change::Correct(sample) => _ = self.write(sample),
            Change::Delete(from, to) => _ = self.chunks.delete(from, to),
        }
    }
}
