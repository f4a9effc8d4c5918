//! The time-weighted average: the area under the straight lines between samples, by its width.
//!
//! Samples may come in either order. The lines to the neighbors outside the bucket count up to its
//! edges. Without a neighbor, the area ends at the outermost sample.

use crate::Sample;
use tessera_datatype::{Item, Items};

#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Weighted {
    area: f64,
    /// The sample that came last, which may be the neighbor before the bucket.
    previous: Sample,
    has_neighbor: bool,
    /// The edges at which the samples enter and leave the bucket.
    edges: [u64; 2],
    /// The times between which the area lies.
    covered: [u64; 2],
    count: u64,
}

impl Weighted {
    pub(super) fn new(edges: [u64; 2], neighbor: Option<Sample>) -> Weighted {
        let previous = neighbor.unwrap_or_default();
        Weighted { edges, previous, has_neighbor: neighbor.is_some(), ..Weighted::default() }
    }

    /// The sample that came last in the bucket.
    pub(super) fn last(&self) -> Option<Sample> {
        (self.count > 0).then_some(self.previous)
    }

    pub(super) fn add(&mut self, sample: Sample) {
        if self.count > 0 {
            self.area += trapezoid(self.previous, sample);
        } else if self.has_neighbor {
            self.area += trapezoid(interpolate(self.previous, sample, self.edges[0]), sample);
            self.covered[0] = self.edges[0];
        } else {
            self.covered[0] = sample.time;
        }
        self.covered[1] = sample.time;
        self.previous = sample;
        self.count = self.count.saturating_add(1);
    }

    /// Extends the area toward the neighbor behind the bucket.
    pub(super) fn close(&mut self, neighbor: Sample) {
        self.area += trapezoid(interpolate(self.previous, neighbor, self.edges[1]), self.previous);
        self.covered[1] = self.edges[1];
    }

    pub(super) fn result(&self) -> f64 {
        match self.covered[0].abs_diff(self.covered[1]) {
            0 => self.previous.value,
            width => self.area / width as f64,
        }
    }

    pub(super) fn save(&self, put: &mut dyn FnMut(Item<'_>)) {
        put(Item::Double(self.area));
        put(Item::Unsigned(self.previous.time));
        put(Item::Double(self.previous.value));
        // The last number tells that the samples come in ascending order.
        for numbers in
            [&self.edges[..], &self.covered, &[(!self.has_neighbor).into(), self.count, 0]]
        {
            numbers.iter().for_each(|&number| put(Item::Unsigned(number)));
        }
    }

    pub(super) fn load(items: &mut Items) -> Result<Weighted, &'static str> {
        let weighted = Weighted {
            area: items.double()?,
            previous: Sample { time: items.unsigned()?, value: items.double()? },
            edges: [items.unsigned()?, items.unsigned()?],
            covered: [items.unsigned()?, items.unsigned()?],
            has_neighbor: items.unsigned()? == 0,
            count: items.unsigned()?,
        };
        items.unsigned()?;
        Ok(weighted)
    }
}

fn trapezoid(one: Sample, other: Sample) -> f64 {
    (one.value + other.value) * one.time.abs_diff(other.time) as f64 / 2.0
}

/// The point at `time` on the line through two samples.
pub(crate) fn interpolate(one: Sample, other: Sample, time: u64) -> Sample {
    let [early, late] = if one.time < other.time { [one, other] } else { [other, one] };
    let rise = time.wrapping_sub(early.time).cast_signed() as f64 * (late.value - early.value);
    Sample { time, value: early.value + rise / (late.time - early.time) as f64 }
}
