//! The wear of a bucket by items that do not own it.
//!
//! Each occurrence takes 1 off the bucket's count with probability `rate ^ count`. The random
//! numbers are hashes of the item and of the number of earlier draws, which is saved with the
//! sketch. So replicas draw the same numbers, and a repeated command draws new ones.

use libm::log as ln;

/// Draws have 53 bits, so a smaller chance never comes true.
const CHANCE_MIN: f64 = f64::EPSILON;
/// The relative change of the chance that one bulk step may ignore.
const BULK_ERROR: f64 = 0.01;
/// The fewest decrements that are worth a bulk step.
const BULK_MIN: u32 = 2;
/// The fewest expected decrements for which their mean stands in for random numbers.
const BULK_EXPECTED_MIN: f64 = 64.0;

#[derive(Clone, Debug)]
pub(super) struct Decay {
    pub(super) rate: f64,
    /// The random numbers so far. It wraps around.
    pub(super) draws: u32,
    /// The highest count whose chance is at least [`CHANCE_MIN`].
    count_max: u32,
}

/// The count of a bucket after an attack on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// The owner stays.
    Kept(u32),
    /// The new item owns it.
    Taken(u32),
}

impl Decay {
    /// The rate is above 0 and at most 1.
    pub(super) fn new(rate: f64) -> Decay {
        let count_max = match rate {
            ..CHANCE_MIN => 0,
            1.0 => u32::MAX,
            _ => (ln(CHANCE_MIN) / ln(rate)) as u32,
        };
        Decay { rate, draws: 0, count_max }
    }

    /// Applies `tries` occurrences of an item to a bucket with a positive count.
    ///
    /// It skips the occurrences that fail, so it takes at most a few thousand steps.
    #[inline]
    pub(super) fn wear(&mut self, mut count: u32, mut tries: u32, fingerprint: u32) -> Outcome {
        while tries > 0 && count <= self.count_max {
            let chance = power(self.rate, count);
            let expected = chance * f64::from(tries);
            if expected >= BULK_EXPECTED_MIN {
                let stride = BULK_ERROR / (1.0 - self.rate);
                let steps = (stride.min(expected / 2.0) as u32).min(count - 1);
                if steps >= BULK_MIN {
                    count -= steps;
                    tries -= (f64::from(steps) / chance).round() as u32;
                    continue;
                }
            }
            let draw = self.draw(fingerprint);
            if draw >= expected {
                // Even the sum of the chances of all tries is lower.
                break;
            }
            // The failures before the next success have a geometric distribution.
            let failures =
                if draw < chance { 0 } else { (ln(1.0 - draw) / ln(1.0 - chance)) as u32 };
            tries = tries.saturating_sub(failures);
            if tries == 0 {
                break;
            }
            if count == 1 {
                return Outcome::Taken(tries);
            }
            count -= 1;
            tries -= 1;
        }
        Outcome::Kept(count)
    }

    /// A number in [0, 1), by the output function of SplitMix64.
    #[inline]
    fn draw(&mut self, fingerprint: u32) -> f64 {
        self.draws = self.draws.wrapping_add(1);
        let seed = u64::from(fingerprint) << 32 | u64::from(self.draws);
        let mut bits = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ bits >> 31) >> 11) as f64 / (1_u64 << 53) as f64
    }
}

/// Unlike `f64::powi`, it rounds in the same way on every platform.
#[inline]
fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        result *= if exponent % 2 == 1 { base } else { 1.0 };
        base *= base;
        exponent /= 2;
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The new owner's count, or the old owner's as a negative number.
    fn balance(outcome: Outcome) -> f64 {
        match outcome {
            Outcome::Kept(count) => -f64::from(count),
            Outcome::Taken(count) => f64::from(count),
        }
    }

    /// The definition, with one random number for each try.
    fn one_by_one(decay: &mut Decay, mut count: u32, tries: u32) -> Outcome {
        let mut chance = decay.rate.powf(count.into());
        for left in (1..=tries).rev() {
            if decay.draw(7) < chance {
                count -= 1;
                chance /= decay.rate;
            }
            if count == 0 {
                return Outcome::Taken(left);
            }
        }
        Outcome::Kept(count)
    }

    #[test]
    fn skipping_gives_the_mean_of_the_definition() {
        let cases = [
            (0.9, 1, 1, 20_000),
            (0.9, 10, 1, 20_000),
            (0.9, 10, 20, 5000),
            (0.9, 50, 300, 2000),
            (0.5, 4, 40, 5000),
            (0.999, 2000, 3000, 100),
            (0.9999, 3000, 5000, 100),
            (1.0, 700, 500, 1),
            (1.0, 700, 900, 1),
        ];
        for (rate, count, tries, runs) in cases {
            let mut decay = Decay::new(rate);
            let mut difference = 0.0;
            for _ in 0..runs {
                difference += balance(decay.wear(count, tries, 1));
                difference -= balance(one_by_one(&mut decay, count, tries));
            }
            let difference = difference.abs() / f64::from(runs);
            let tolerance = if rate == 1.0 { 0.0 } else { 0.02 + 0.005 * f64::from(tries) };
            assert!(difference <= tolerance, "{rate} {count} {tries}: {difference}");
        }
    }

    #[test]
    fn the_largest_increment_takes_few_draws() {
        for rate in [1e-300, 0.1, 0.9, 0.99, 0.995, 0.999, 0.99999, 1.0 - f64::EPSILON, 1.0] {
            for count in [1, 100, 1000, 2000, 10_000, 100_000, u32::MAX] {
                let mut decay = Decay::new(rate);
                decay.wear(count, 100_000, 1);
                assert!(decay.draws < 2500, "{rate} {count}: {}", decay.draws);
            }
        }
    }
}
