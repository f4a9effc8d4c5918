//! 8-bit codes of vectors, and what they tell about distances.
//!
//! Each vector has its own step, so nothing is trained and nothing changes as an index grows. Each
//! also knows its rounding error. That gives a strict bound on a distance, and shows when vectors
//! lie too close together for their codes to tell them apart.

use crate::exact::Vector;
use crate::options::{Element, Metric};
use crate::simd::{self, Line};

/// Covers the rounding of single precision in estimates and exact distances, relative to the norm.
const ARITHMETIC_ERROR: f32 = 1e-3;

/// An estimated gap is used if it is this many standard deviations of a component's rounding. Its
/// square is then off by about 1 %.
const TRUSTED_DEVIATIONS: f32 = 150.0;

/// How a code relates to its vector, which is about `step * code`.
#[derive(Clone, Copy, Default)]
pub(super) struct Scale {
    step: f32,
    /// The squared norm of `step * code`.
    pub(super) square: f32,
    /// At least the Euclidean distance between the vector and `step * code`.
    error: f32,
    /// The sum of the code's components.
    pub(super) sum: i32,
}

impl Scale {
    /// The variance of a component's rounding.
    fn variance(self) -> f32 {
        self.step * self.step * (1.0 / 12.0)
    }
}

/// The code of `vector`, which for the cosine is normalized first.
pub(super) fn quantize(element: Element, metric: Metric, vector: Vector<'_>) -> (Vec<Line>, Scale) {
    /// Adding 1.5 * 2^23 leaves the nearest integer in the lowest bits, without a library call.
    const ROUNDER: f32 = 12_582_912.0;

    let mut code = vec![Line::default(); (vector.bytes.len() / element.size()).div_ceil(64)];
    if vector.norm == 0.0 || !vector.is_moderate() {
        return (code, Scale { error: f32::INFINITY, ..Scale::default() });
    }
    let factor = if metric == Metric::Cosine { 1.0 / vector.norm } else { 1.0 };
    let components = simd::decode(element, vector.bytes, factor);
    let largest = f32::from_bits(components.iter().fold(0, |max, c| max.max(c.abs().to_bits())));
    let step = largest / 127.0;
    let per_step = 1.0 / step;

    let mut errors = [0f32; 64];
    for (line, components) in code.iter_mut().zip(components.chunks(64)) {
        for ((byte, error), component) in line.0.iter_mut().zip(&mut errors).zip(components) {
            let shifted = component * per_step + ROUNDER;
            *byte = shifted.to_bits() as i8;
            *error += (component - (shifted - ROUNDER) * step).powi(2);
        }
    }
    let sum = code.iter().map(|line| line.0.iter().map(|&c| i32::from(c)).sum::<i32>()).sum();
    let square = step * step * simd::Isa::best().dot_codes(&code, &code, sum) as f32;
    let error = errors.iter().sum::<f32>().sqrt() + ARITHMETIC_ERROR * square.sqrt();
    (code, Scale { step, square, error, sum })
}

/// The distances between two vectors, as far as their codes tell.
#[derive(Clone, Copy)]
pub(super) struct Estimate {
    a: Scale,
    b: Scale,
    dot: f32,
}

impl Estimate {
    #[inline]
    pub(super) fn new(a: Scale, b: Scale, dot_of_codes: i32) -> Self {
        Estimate { a, b, dot: a.step * b.step * dot_of_codes as f32 }
    }

    #[inline]
    fn rough_squared_gap(self) -> f32 {
        self.a.square + self.b.square - 2.0 * self.dot
    }

    /// The squared Euclidean distance, unless rounding could be a large part of it.
    #[inline]
    pub(super) fn squared_gap(self) -> Option<f32> {
        let variance = self.a.variance() + self.b.variance();
        let error = self.a.error + self.b.error;
        let least = TRUSTED_DEVIATIONS * TRUSTED_DEVIATIONS * variance + 4.0 * error * error;
        Some(self.rough_squared_gap()).filter(|&gap| gap > least)
    }

    /// The dot product, if both vectors have a code.
    #[inline]
    pub(super) fn dot(self) -> Option<f32> {
        (self.a.error + self.b.error).is_finite().then_some(self.dot)
    }

    /// The standard deviation of `dot` for the inner product, and of `squared_gap` otherwise.
    pub(super) fn noise(self, metric: Metric) -> f32 {
        let Estimate { a, b, .. } = self;
        match metric {
            Metric::Ip => (a.square * b.variance() + b.square * a.variance()).sqrt(),
            _ => 2.0 * (self.squared_gap().unwrap_or(0.0) * (a.variance() + b.variance())).sqrt(),
        }
    }

    /// A number that the reported distance is not below.
    #[inline]
    pub(super) fn lower_bound(self, metric: Metric) -> f64 {
        let Estimate { a, b, .. } = self;
        let gap = (self.rough_squared_gap().max(0.0).sqrt() - a.error - b.error).max(0.0);
        match (metric, self.dot()) {
            (_, None) => f64::NEG_INFINITY,
            (Metric::L2, _) => f64::from(gap * gap),
            (Metric::Cosine, _) => f64::from(gap * gap / 2.0),
            (Metric::Ip, Some(dot)) => {
                let error = a.error * b.square.sqrt() + b.error * (a.square.sqrt() + a.error);
                // A small product is partly lost when the reported distance is rounded.
                1.0 - f64::from(dot + error) - f64::from(f32::EPSILON)
            }
        }
    }
}
