//! Exact distances between vectors in their original bytes.
//!
//! Sums use single precision, unless the components are doubles or their squares could overflow
//! or vanish.

use crate::options::{Element, Metric};
use crate::simd::{Isa, Sum, Term};

/// Below this cosine distance, `1 - cosine` has lost too many digits to cancellation.
const NEARLY_PARALLEL: f64 = 0.01;

/// A cosine distance below this comes from the rounding of parallel vectors in single precision.
const PARALLEL: f64 = 1e-14;

/// A valid vector and its Euclidean norm.
#[derive(Clone, Copy)]
pub(crate) struct Vector<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) norm: f64,
}

impl<'a> Vector<'a> {
    pub(crate) fn new(element: Element, bytes: &'a [u8]) -> Self {
        let sum = Sum { element, term: Term::Product, double: true };
        Vector { bytes, norm: Isa::best().sum(sum, bytes, bytes).sqrt() }
    }

    /// Whether single precision has the range for the squares of the components.
    pub(crate) fn is_moderate(self) -> bool {
        self.norm == 0.0 || (1e-9..1e9).contains(&self.norm)
    }
}

fn sum(element: Element, term: Term, a: Vector<'_>, b: Vector<'_>) -> f64 {
    let double = !(a.is_moderate() && b.is_moderate());
    Isa::best().sum(Sum { element, term, double }, a.bytes, b.bytes)
}

pub(crate) fn dot(element: Element, a: Vector<'_>, b: Vector<'_>) -> f64 {
    sum(element, Term::Product, a, b)
}

pub(crate) fn squared_l2(element: Element, a: Vector<'_>, b: Vector<'_>) -> f64 {
    sum(element, Term::SquaredDifference(1.0, 1.0), a, b)
}

pub(crate) fn cosine(element: Element, a: Vector<'_>, b: Vector<'_>) -> f64 {
    if a.norm == 0.0 || b.norm == 0.0 {
        return 1.0;
    }
    let distance = 1.0 - dot(element, a, b) / (a.norm * b.norm);
    if distance >= NEARLY_PARALLEL {
        return distance.min(2.0);
    }
    // For unit vectors, 1 - cosine is half the squared distance.
    let distance = sum(element, Term::SquaredDifference(1.0 / a.norm, 1.0 / b.norm), a, b) / 2.0;
    if distance < PARALLEL && element != Element::F64 { 0.0 } else { distance }
}

/// The distance that clients see. It is never NaN. As in Redis it has single precision, unless the
/// components are doubles.
pub(crate) fn distance(element: Element, metric: Metric, a: Vector<'_>, b: Vector<'_>) -> f64 {
    let distance = match metric {
        Metric::L2 => squared_l2(element, a, b),
        Metric::Ip => 1.0 - dot(element, a, b),
        Metric::Cosine => cosine(element, a, b),
    };
    if distance.is_nan() {
        f64::INFINITY
    } else if element != Element::F64 && (distance as f32).is_normal() {
        f64::from(distance as f32)
    } else {
        distance
    }
}
