//! Sums without rounding errors.
//!
//! A floating point sum depends on the order of its terms, and so on how documents are spread over
//! shards. This one keeps the exact sum as a few numbers that do not overlap, and rounds once
//! (Shewchuk, "Adaptive Precision Floating-Point Arithmetic", 1997).

/// An exact sum.
#[derive(Debug, Clone, Default)]
pub(super) struct Sum {
    /// In ascending order of magnitude. An infinite or undefined sum has only one part.
    parts: Vec<f64>,
}

/// A rounded sum, and its error.
fn two_sum(left: f64, right: f64) -> (f64, f64) {
    let sum = left + right;
    let of_right = sum - left;
    (sum, (left - (sum - of_right)) + (right - of_right))
}

impl Sum {
    /// Numbers whose sum it is.
    pub(super) fn parts(&self) -> &[f64] {
        &self.parts
    }

    pub(super) fn add(&mut self, term: f64) {
        let mut carried = term;
        self.parts.retain_mut(|part| {
            (carried, *part) = two_sum(carried, *part);
            *part != 0.0
        });
        if !carried.is_finite() {
            self.parts.clear();
        }
        self.parts.push(carried);
    }

    pub(super) fn add_product(&mut self, left: f64, right: f64) {
        let product = left * right;
        self.add(product);
        if product.is_finite() {
            self.add(left.mul_add(right, -product));
        }
    }

    /// The number that is nearest to it.
    pub(super) fn rounded(&self) -> f64 {
        let mut parts = self.parts.iter().rev().filter(|part| **part != 0.0);
        let mut total = 0.0;
        while let Some(&part) = parts.next() {
            let (sum, error) = two_sum(total, part);
            total = sum;
            if error == 0.0 || !sum.is_finite() {
                continue;
            }
            // If the error is exactly half a unit, the smaller parts decide the direction.
            let leans_further = parts.next().is_some_and(|next| (*next < 0.0) == (error < 0.0));
            let further = sum + 2.0 * error;
            return if leans_further && further - sum == 2.0 * error { further } else { sum };
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sum(terms: &[f64]) -> f64 {
        let mut sum = Sum::default();
        terms.iter().for_each(|&term| sum.add(term));
        sum.rounded()
    }

    #[test]
    fn cancellation_ties_and_infinities() {
        assert_eq!(sum(&[1e100, 1.0, -1e100]), 1.0);
        assert_eq!(sum(&[1e16, 1.0, 1e-16]), 1e16 + 2.0);
        assert_eq!(sum(&[1e16, 1.0, -1e-16]), 1e16);
        assert_eq!(sum(&[0.1, f64::INFINITY, 0.2]), f64::INFINITY);
        assert!(sum(&[f64::NEG_INFINITY, 0.1, f64::INFINITY, 1.0]).is_nan());
    }

    proptest! {
        #[test]
        fn a_sum_is_the_exact_one_rounded_once(
            terms in prop::collection::vec((any::<i32>(), 0..80u32), 0..40),
        ) {
            let terms: Vec<_> = terms.iter().map(|&(it, shift)| i128::from(it) << shift).collect();
            let floats: Vec<f64> = terms.iter().map(|&term| term as f64).collect();
            prop_assert_eq!(sum(&floats), terms.iter().sum::<i128>() as f64);
        }
    }
}
