//! A natural logarithm with the same result on every platform.
//!
//! `f64::ln` comes from the C library, whose last bit varies. This one uses only the four basic
//! operations, which IEEE 754 defines exactly.

use std::f64::consts::{LN_2, SQRT_2};

const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;
const EXPONENT_BIAS: u64 = 1023;

/// The logarithm of a positive normal number, within a few units in the last place.
pub(crate) fn ln(number: f64) -> f64 {
    let bits = number.to_bits();
    let mut exponent = (bits >> FRACTION_BITS) as f64 - EXPONENT_BIAS as f64;
    let mut near_one =
        f64::from_bits((bits % (1 << FRACTION_BITS)) | (EXPONENT_BIAS << FRACTION_BITS));
    if near_one > SQRT_2 {
        near_one /= 2.0;
        exponent += 1.0;
    }
    // ln x = 2 (r + r^3 / 3 + r^5 / 5 + ...), where r = (x - 1) / (x + 1) is at most 0.172.
    let ratio = (near_one - 1.0) / (near_one + 1.0);
    let mut series = 0.0;
    for term in (0..11).rev() {
        series = series * (ratio * ratio) + 1.0 / f64::from(2 * term + 1);
    }
    exponent * LN_2 + 2.0 * ratio * series
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_agrees_with_the_platform(power in -16.0..19.0_f64) {
            let scale = 10_f64.powf(power);
            for number in [scale, 1.0 + scale, 1.0 / (1.0 + scale)] {
                let expected = number.ln();
                prop_assert!((super::ln(number) - expected).abs() <= expected.abs() * 1e-15);
            }
        }
    }
}
