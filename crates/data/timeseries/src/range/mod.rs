//! The samples of a series in a range of times, filtered and aggregated into rows.

mod buckets;
mod parse;

use crate::aggregate::{Aggregator, Grid};
use crate::{Sample, Series};
use buckets::Buckets;
pub(crate) use parse::{parse_aggregators, parse_bounds};
use tessera_datatype::Error;

/// The most values that EMPTY may add to one reply. Without a limit, two samples that are far apart
/// would fill all memory.
pub(crate) const EMPTY_MAX: usize = 5_000_000;
pub(crate) const TOO_MANY_EMPTY: Error = Error::new(
    "ERR TSDB: EMPTY would add more than 5000000 values; use a shorter range, longer buckets or \
     COUNT",
);

/// The arguments of TS.RANGE and its relatives.
#[derive(Debug)]
pub(crate) struct Range {
    from: u64,
    to: u64,
    pub(crate) is_reversed: bool,
    /// Whether the open bucket of a destination counts as a sample.
    pub(crate) wants_latest: bool,
    pub(crate) count: usize,
    /// The times that pass, in ascending order; empty: all.
    times: Vec<u64>,
    /// The lowest and the highest value that passes.
    values: Option<[f64; 2]>,
    aggregation: Option<Aggregation>,
}

#[derive(Debug)]
struct Aggregation {
    aggregators: Vec<Aggregator>,
    grid: Grid,
    reports_empty: bool,
    /// The distance from the start of a bucket to the time that stands for it.
    offset: u64,
}

/// Takes a time and its values.
type Put<'a> = &'a mut dyn FnMut(u64, &[f64]);

/// The receiver of rows.
struct Rows<'a> {
    /// The number that is still wanted.
    left: usize,
    /// The values of empty buckets in the whole reply.
    empty_values: &'a mut usize,
    put: Put<'a>,
}

impl Rows<'_> {
    #[inline]
    fn put(&mut self, time: u64, values: &[f64]) {
        if self.left > 0 {
            self.left -= 1;
            (self.put)(time, values);
        }
    }
}

impl Range {
    pub(crate) fn aggregators(&self) -> &[Aggregator] {
        self.aggregation.as_ref().map_or(&[], |it| &it.aggregators)
    }

    /// Shows the rows of a series. It stops once `empty_values` exceeds [`EMPTY_MAX`].
    pub(crate) fn run(
        &self,
        series: &Series,
        latest: Option<Sample>,
        empty_values: &mut usize,
        put: Put<'_>,
    ) {
        let mut rows = Rows { left: self.count, empty_values, put };
        let Some(aggregation) = &self.aggregation else {
            return self.scan(series, latest, &mut |batch| {
                batch.iter().take(rows.left).for_each(|it| rows.put(it.time, &[it.value]));
                rows.left > 0
            });
        };
        let mut buckets = Buckets::new(self, aggregation, series, rows);
        self.scan(series, latest, &mut |batch| buckets.add(batch));
        buckets.finish();
    }

    /// Shows the samples that pass the filters in batches, as long as `see` returns true.
    fn scan(
        &self,
        series: &Series,
        latest: Option<Sample>,
        see: &mut dyn FnMut(&[Sample]) -> bool,
    ) {
        let from = self.from.max(self.times.first().copied().unwrap_or(0));
        let to = self.to.min(self.times.last().copied().unwrap_or(u64::MAX));
        let is_later = |it: &Sample| series.chunks.last().is_none_or(|last| last.time < it.time);
        let latest = latest.filter(|it| (from..=to).contains(&it.time) && is_later(it));
        let latest = latest.filter(|it| self.passes(it));
        let mut goes_on = !self.is_reversed || see(latest.as_slice());
        if goes_on {
            series.scan(from, to, self.is_reversed, &mut |batch| {
                if self.values.is_some() || !self.times.is_empty() {
                    batch.retain(|sample| self.passes(sample));
                }
                goes_on = see(batch);
                goes_on
            });
        }
        if goes_on && !self.is_reversed {
            see(latest.as_slice());
        }
    }

    /// The nearest value that passes the filters, also outside the range: before `time`, or else
    /// from `time` on.
    fn neighbor(&self, series: &Series, time: u64, is_before: bool) -> Option<Sample> {
        series.neighbor_where(time, is_before, |sample| self.passes(sample))
    }

    fn passes(&self, sample: &Sample) -> bool {
        self.values.is_none_or(|[min, max]| min <= sample.value && sample.value <= max)
            && (self.times.is_empty() || self.times.binary_search(&sample.time).is_ok())
    }
}
