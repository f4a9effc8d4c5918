//! The estimates that reads make from the compressed centroids.
//!
//! On the axis of ranks, a centroid stands in the middle of its observations, and values between
//! two centroids are interpolated. A centroid of one observation is exact, so it fills its whole
//! unit of that axis. Where the order of operations affects rounding, it gives Redis' results.

use super::centroids::{Centroid, between};
use std::sync::Arc;

/// The compressed centroids of a digest that is not empty.
#[derive(Clone, Debug)]
pub(super) struct Summary(Arc<[Knot]>);

/// A centroid on the axis of ranks.
#[derive(Clone, Copy, Debug)]
struct Knot {
    mean: f64,
    weight: f64,
    /// The weight of all earlier centroids.
    start: f64,
}

impl Knot {
    fn middle(&self) -> f64 {
        self.start + self.weight / 2.0
    }

    fn end(&self) -> f64 {
        self.start + self.weight
    }

    /// The distance from the middle up to which the mean is exact.
    fn reach(&self) -> f64 {
        if self.weight == 1.0 { 0.5 } else { 0.0 }
    }
}

impl Summary {
    pub(super) fn new(centroids: &[Centroid]) -> Summary {
        let mut before = 0;
        let knot = |centroid: &Centroid| {
            let start = before as f64;
            before += centroid.weight;
            Knot { mean: centroid.mean, weight: centroid.weight as f64, start }
        };
        Summary(centroids.iter().map(knot).collect())
    }

    pub(super) fn memory(&self) -> usize {
        size_of_val(&*self.0)
    }

    fn last(&self) -> &Knot {
        &self.0[self.0.len() - 1]
    }

    pub(super) fn min(&self) -> f64 {
        self.0[0].mean
    }

    pub(super) fn max(&self) -> f64 {
        self.last().mean
    }

    /// The number of observations.
    pub(super) fn total(&self) -> f64 {
        self.last().end()
    }

    /// The value below which a fraction of the observations lie.
    pub(super) fn quantile(&self, fraction: f64) -> f64 {
        let rank = fraction * self.total();
        let next = self.0.partition_point(|knot| knot.middle() <= rank);
        if next == 0 {
            return self.min();
        }
        let left = &self.0[next - 1];
        let Some(right) = self.0.get(next) else { return self.max() };
        let past_left = rank - left.middle() - left.reach();
        let before_right = right.middle() - rank - right.reach();
        if past_left < 0.0 {
            return left.mean;
        }
        if before_right <= 0.0 {
            return right.mean;
        }
        let span = before_right + past_left;
        let mut value = (left.mean * before_right + right.mean * past_left) / span;
        if !value.is_finite() {
            value = left.mean * (before_right / span) + right.mean * (past_left / span);
        }
        between(left.mean, value, right.mean)
    }

    /// The fraction of the observations that are below a value, with half of the equal ones.
    pub(super) fn cdf(&self, value: f64) -> f64 {
        let first_equal = self.0.partition_point(|knot| knot.mean < value);
        let first_above = self.0.partition_point(|knot| knot.mean <= value);
        let total = self.total();
        match &self.0[first_equal..first_above] {
            [] if first_above == 0 => 0.0,
            [] if first_above == self.0.len() => 1.0,
            [] => rank_between(&self.0[first_above - 1], value, &self.0[first_above]) / total,
            [_] if first_equal > 0 && first_above == self.0.len() => 1.0 - 0.5 / total,
            [only] => only.middle() / total,
            [first, .., last] => (first.start + last.end()) / 2.0 / total,
        }
    }

    /// The mean of the observations between two quantiles, which are rounded outward.
    pub(super) fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        if self.0.len() == 1 {
            return self.min();
        }
        let from = (self.total() * low).floor();
        let to = (self.total() * high).ceil();
        let mut sum = 0.0;
        let mut count = 0.0;
        for knot in self.0.iter().take_while(|knot| knot.start < to) {
            let inside = between(0.0, knot.end() - from, knot.weight).min(to - knot.start);
            sum += knot.mean * inside;
            count += inside;
        }
        sum / count
    }
}

/// The rank of a value between two neighbors.
fn rank_between(left: &Knot, value: f64, right: &Knot) -> f64 {
    let from = left.middle() + left.reach();
    let span = right.middle() - right.reach() - from;
    let gap = right.mean - left.mean;
    let rank = from + span * (value - left.mean) / gap;
    if rank.is_finite() && gap.is_finite() {
        return rank;
    }
    from + span * ((value / 2.0 - left.mean / 2.0) / (right.mean / 2.0 - left.mean / 2.0))
}
