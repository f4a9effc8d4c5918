//! The kernels in plain Rust.
//!
//! Sums of floats keep a fixed number of partial sums, which the compiler maps to the registers of
//! whichever instruction set it inlines them for. The order of additions is the same for all, and
//! so is the result.

use std::ops::{Add, Mul, Sub};

use super::{Line, Sum, Term};
use crate::options::Element;

const LANES: usize = 32;

trait Float: Copy + Default + Add<Output = Self> + Sub<Output = Self> + Mul<Output = Self> {
    fn narrow(number: f64) -> Self;
}

impl Float for f32 {
    fn narrow(number: f64) -> f32 {
        number as f32
    }
}

impl Float for f64 {
    fn narrow(number: f64) -> f64 {
        number
    }
}

#[inline(always)]
fn from_half(bytes: [u8; 2]) -> f32 {
    let bits = u32::from(u16::from_le_bytes(bytes));
    // The factor, 2 to the power of 112, corrects the exponent's bias, also for subnormals.
    f32::from_bits((bits & 0x8000) << 16 | (bits & 0x7fff) << 13) * f32::from_bits(0x7780_0000)
}

#[inline(always)]
fn from_bfloat(bytes: [u8; 2]) -> f32 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16)
}

/// The components of a vector, each multiplied by `factor`.
pub(crate) fn decode(element: Element, bytes: &[u8], factor: f64) -> Vec<f32> {
    fn all<const N: usize>(bytes: &[u8], factor: f64, read: impl Fn([u8; N]) -> f64) -> Vec<f32> {
        bytes.as_chunks().0.iter().map(|&c| (read(c) * factor) as f32).collect()
    }
    match element {
        Element::F64 => all(bytes, factor, f64::from_le_bytes),
        Element::F32 => all(bytes, factor, |c| f32::from_le_bytes(c).into()),
        Element::F16 => all(bytes, factor, |c| from_half(c).into()),
        Element::BF16 => all(bytes, factor, |c| from_bfloat(c).into()),
        Element::I8 => all(bytes, factor, |c| i8::from_le_bytes(c).into()),
        Element::U8 => all(bytes, factor, |[c]| c.into()),
    }
}

#[inline(always)]
pub(super) fn sum(sum: Sum, a: &[u8], b: &[u8]) -> f64 {
    let Sum { element, term, double } = sum;
    match element {
        Element::F64 => terms(term, a, b, f64::from_le_bytes),
        Element::F32 if double => terms(term, a, b, |c| f64::from(f32::from_le_bytes(c))),
        Element::BF16 if double => terms(term, a, b, |c| f64::from(from_bfloat(c))),
        Element::F32 => terms(term, a, b, f32::from_le_bytes).into(),
        Element::BF16 => terms(term, a, b, from_bfloat).into(),
        Element::F16 => terms(term, a, b, from_half).into(),
        Element::I8 => terms(term, a, b, |c| f32::from(i8::from_le_bytes(c))).into(),
        Element::U8 => terms(term, a, b, |[c]| f32::from(c)).into(),
    }
}

#[inline(always)]
fn terms<T: Float, const N: usize>(
    term: Term,
    a: &[u8],
    b: &[u8],
    read: impl Fn([u8; N]) -> T,
) -> T {
    match term {
        Term::Product => add_up(a, b, |x, y| read(x) * read(y)),
        Term::SquaredDifference(of_a, of_b) => add_up(a, b, |x, y| {
            let difference = read(x) * T::narrow(of_a) - read(y) * T::narrow(of_b);
            difference * difference
        }),
    }
}

#[inline(always)]
fn add_up<T: Float, const N: usize>(a: &[u8], b: &[u8], term: impl Fn([u8; N], [u8; N]) -> T) -> T {
    let (a_blocks, a_rest) = a.as_chunks::<N>().0.as_chunks::<LANES>();
    let (b_blocks, b_rest) = b.as_chunks::<N>().0.as_chunks::<LANES>();
    let mut lanes = [T::default(); LANES];
    for (x, y) in a_blocks.iter().zip(b_blocks) {
        for lane in 0..LANES {
            lanes[lane] = lanes[lane] + term(x[lane], y[lane]);
        }
    }
    let mut total = T::default();
    for (&x, &y) in a_rest.iter().zip(b_rest) {
        total = total + term(x, y);
    }
    if a_blocks.is_empty() { total } else { total + add_lanes(&lanes) }
}

/// Inlined, this would make the compiler split the lanes of the loop above into narrow registers.
#[inline(never)]
fn add_lanes<T: Float>(lanes: &[T; LANES]) -> T {
    let mut sums = [T::default(); 4];
    for four in lanes.as_chunks::<4>().0 {
        for lane in 0..4 {
            sums[lane] = sums[lane] + four[lane];
        }
    }
    (sums[0] + sums[2]) + (sums[1] + sums[3])
}

pub(super) fn dot_codes(a: &[Line], b: &[Line]) -> i32 {
    let line = |(a, b): (&Line, &Line)| -> i32 {
        a.0.iter().zip(&b.0).map(|(&x, &y)| i32::from(x) * i32::from(y)).sum()
    };
    a.iter().zip(b).map(line).sum()
}

#[inline(always)]
pub(super) fn differing_bits(a: &[Line], b: &[Line]) -> u32 {
    let mut count = 0;
    for (a, b) in a.iter().zip(b) {
        let [a, b] = [a, b].map(|line| Line::bytes(std::slice::from_ref(line)).as_chunks().0);
        for (&x, &y) in a.iter().zip(b) {
            count += (u64::from_ne_bytes(x) ^ u64::from_ne_bytes(y)).count_ones();
        }
    }
    count
}
