//! The aggregation of a range: one row for each bucket, in the order in which the samples come.
//!
//! EMPTY adds the buckets between those with samples. It also adds those at the ends of the range,
//! if the series has values on both sides of them. Only values that pass the filters count. A
//! bucket has the same result in both directions.

use super::{Aggregation, EMPTY_MAX, Range, Rows};
use crate::aggregate::{Accumulator, Aggregator, Bucket, interpolate};
use crate::{Sample, Series};

pub(super) struct Buckets<'a> {
    range: &'a Range,
    aggregation: &'a Aggregation,
    series: &'a Series,
    rows: Rows<'a>,
    is_weighted: bool,
    open: Option<Bucket>,
    accumulators: Vec<Accumulator>,
    values: Vec<f64>,
    /// The last one that was looked up. A long run of NaN would otherwise be read for each bucket.
    hole: Option<Hole>,
    /// The latest value before the empty buckets that come next, if the scan has passed it.
    carried: Option<f64>,
}

/// The time between two values of a series, or before or after all of them.
#[derive(Clone, Copy)]
struct Hole {
    before: Option<Sample>,
    after: Option<Sample>,
    /// If there is only one of them, half the distance to its own neighbor.
    reach: u64,
}

impl<'a> Buckets<'a> {
    pub(super) fn new(
        range: &'a Range,
        aggregation: &'a Aggregation,
        series: &'a Series,
        rows: Rows<'a>,
    ) -> Buckets<'a> {
        let aggregators = &aggregation.aggregators;
        let accumulator = |&aggregator| {
            Accumulator::new(match aggregator {
                Aggregator::First if range.is_reversed => Aggregator::Last,
                Aggregator::Last if range.is_reversed => Aggregator::First,
                other => other,
            })
        };
        Buckets {
            range,
            aggregation,
            series,
            rows,
            is_weighted: aggregators.contains(&Aggregator::Twa),
            open: None,
            accumulators: aggregators.iter().map(accumulator).collect(),
            values: vec![0.0; aggregators.len()],
            hole: None,
            carried: None,
        }
    }

    /// Takes the next samples, and returns whether more are wanted.
    pub(super) fn add(&mut self, mut samples: &[Sample]) -> bool {
        while self.rows.left > 0
            && let Some(&first) = samples.first()
        {
            let bucket = match self.open {
                Some(bucket) if bucket.contains(first.time) => bucket,
                _ => self.advance(first),
            };
            let len = samples.iter().take_while(|it| bucket.contains(it.time)).count();
            self.accumulators.iter_mut().for_each(|it| it.add(&samples[..len]));
            if self.aggregation.reports_empty && !self.range.is_reversed {
                let last = samples[..len].iter().rfind(|it| !it.value.is_nan());
                self.carried = last.map(|it| it.value).or(self.carried);
            }
            samples = &samples[len..];
        }
        self.rows.left > 0
    }

    pub(super) fn finish(mut self) {
        if self.rows.left == 0 {
            return;
        }
        if self.range.is_reversed {
            self.carried = None;
        }
        if let Some(open) = self.open {
            self.close(open, self.neighbor(open, self.range.is_reversed));
        }
        self.fill(self.open, None);
    }

    /// Moves on to the bucket of a sample.
    fn advance(&mut self, sample: Sample) -> Bucket {
        let bucket = self.aggregation.grid.bucket(sample.time);
        if self.range.is_reversed {
            self.carried = Some(sample.value).filter(|it| !it.is_nan());
        }
        let mut neighbor = None;
        match self.open {
            Some(open) => self.close(open, Some(sample)),
            None => neighbor = self.neighbor(bucket, !self.range.is_reversed),
        }
        self.fill(self.open, Some(bucket));
        let mut edges = self.edges(bucket);
        if self.range.is_reversed {
            edges.reverse();
        }
        self.accumulators.iter_mut().for_each(|it| it.open(edges, neighbor));
        *self.open.insert(bucket)
    }

    /// The start and the end of the part of a bucket that is in the range.
    fn edges(&self, bucket: Bucket) -> [u64; 2] {
        [bucket.start.max(self.range.from), bucket.end().min(self.range.to)]
    }

    /// For TWA, the nearest value before or after that part.
    fn neighbor(&self, bucket: Bucket, is_before: bool) -> Option<Sample> {
        let time =
            if is_before { self.edges(bucket)[0] } else { bucket.last.min(self.range.to) + 1 };
        self.is_weighted.then(|| self.range.neighbor(self.series, time, is_before))?
    }

    fn close(&mut self, bucket: Bucket, neighbor: Option<Sample>) {
        if !self.aggregation.reports_empty && !self.accumulators.iter().any(|it| it.has_samples()) {
            return;
        }
        for index in 0..self.values.len() {
            if let Some(neighbor) = neighbor {
                self.accumulators[index].close(neighbor);
            }
            let result = self.accumulators[index].result();
            self.values[index] = result.unwrap_or_else(|| self.empty_result(index, bucket));
        }
        self.put(bucket);
    }

    fn empty_result(&mut self, index: usize, bucket: Bucket) -> f64 {
        let edges = self.edges(bucket);
        match self.aggregation.aggregators[index] {
            Aggregator::Twa => self.hole_at(edges[0]).average(edges),
            Aggregator::Last => {
                let before = self.carried.or_else(|| Some(self.hole_at(edges[0]).before?.value));
                before.unwrap_or(f64::NAN)
            }
            _ => self.accumulators[index].empty_result(),
        }
    }

    fn put(&mut self, bucket: Bucket) {
        let time = bucket.start.saturating_add(self.aggregation.offset);
        self.rows.put(time.min(i64::MAX as u64), &self.values);
    }

    /// Reports the empty buckets between two others. `None` stands for an end of the range.
    fn fill(&mut self, behind: Option<Bucket>, ahead: Option<Bucket>) {
        if !self.aggregation.reports_empty {
            return;
        }
        let is_reversed = self.range.is_reversed;
        let [early, late] = if is_reversed { [ahead, behind] } else { [behind, ahead] };
        let from = early.map_or(self.range.from, Bucket::end);
        let to = late.map_or(Some(self.range.to), |bucket| bucket.start.checked_sub(1));
        let Some(to) = to.filter(|&to| from <= to) else { return };
        let grid = self.aggregation.grid;
        let mut bucket = grid.bucket(if is_reversed { to } else { from });
        if behind.is_none() || ahead.is_none() {
            let hole = self.hole_at(self.edges(bucket)[0]);
            if hole.before.is_none() || hole.after.is_none() {
                return;
            }
        }
        let count = (grid.bucket(to).last - grid.bucket(from).last) / grid.duration + 1;
        let count = self.rows.left.min(count as usize);
        let values = count.saturating_mul(self.values.len());
        *self.rows.empty_values = self.rows.empty_values.saturating_add(values);
        if *self.rows.empty_values > EMPTY_MAX {
            self.rows.left = 0;
            return;
        }
        for _ in 0..count {
            for index in 0..self.values.len() {
                self.values[index] = self.empty_result(index, bucket);
            }
            self.put(bucket);
            bucket = grid.bucket(if is_reversed { bucket.start.max(1) - 1 } else { bucket.end() });
        }
    }

    fn hole_at(&mut self, time: u64) -> Hole {
        let known = self.hole.filter(|hole| hole.contains(time));
        *self.hole.insert(known.unwrap_or_else(|| Hole::find(self.range, self.series, time)))
    }
}

impl Hole {
    fn find(range: &Range, series: &Series, time: u64) -> Hole {
        let neighbor = |time, is_before| range.neighbor(series, time, is_before);
        let [before, after] = [true, false].map(|is_before| neighbor(time, is_before));
        let distance = match (before, after) {
            (Some(only), None) => neighbor(only.time, true).map(|it| only.time - it.time),
            (None, Some(only)) => {
                let next = only.time.checked_add(1).and_then(|time| neighbor(time, false));
                next.map(|it| it.time - only.time)
            }
            _ => None,
        };
        Hole { before, after, reach: distance.unwrap_or(0) / 2 }
    }

    fn contains(&self, time: u64) -> bool {
        self.before.is_none_or(|it| it.time < time) && self.after.is_none_or(|it| time <= it.time)
    }

    /// The time-weighted average between two times in it.
    fn average(&self, [start, end]: [u64; 2]) -> f64 {
        match (self.before, self.after) {
            (Some(before), Some(after)) => {
                let value_at = |time| interpolate(before, after, time).value;
                (value_at(start) + value_at(end)) / 2.0
            }
            (Some(only), None) if start - only.time < self.reach => only.value,
            (None, Some(only)) if only.time.saturating_sub(end) < self.reach => only.value,
            _ => f64::NAN,
        }
    }
}
