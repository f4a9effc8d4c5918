//! `math.random`: the generator of POSIX' `lrand48`, so that a seed gives the same numbers on every
//! machine, and the same as in Redis.

use crate::lua::{Frame, Outcome, Raise};

/// A state of 48 bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Generator(u64);

impl Generator {
    pub(crate) fn new(seed: i32) -> Generator {
        Generator(u64::from(seed as u32) << 16 | 0x330E)
    }

    /// The next number of 31 bits.
    fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) & ((1 << 48) - 1);
        (self.0 >> 17) as u32
    }

    /// The next number of at least 0 and below 1.
    fn fraction(&mut self) -> f64 {
        const MAX: u32 = 0x7FFF_FFFF;
        f64::from(self.next() % MAX) / f64::from(MAX)
    }
}

/// `math.random([first,] [last])`.
pub(crate) fn random(frame: &mut Frame<'_>) -> Outcome {
    let fraction = frame.with_generator(Generator::fraction);
    let limit = |at: i32| frame.expect_number(at).map(|number| f64::from(number as i32));
    let number = match frame.top() {
        0 => fraction,
        1 => {
            let last = limit(1)?;
            if last < 1.0 {
                return Err(Raise::Argument(1, "interval is empty".into()));
            }
            (fraction * last).floor() + 1.0
        }
        2 => {
            let (first, last) = (limit(1)?, limit(2)?);
            if first > last {
                return Err(Raise::Argument(2, "interval is empty".into()));
            }
            (fraction * (last - first + 1.0)).floor() + first
        }
        _ => return Err(Raise::text("wrong number of arguments")),
    };
    frame.push_number(number)?;
    Ok(1)
}

/// `math.randomseed(seed)`.
pub(crate) fn seed(frame: &mut Frame<'_>) -> Outcome {
    let seed = frame.expect_number(1)? as i64 as i32;
    frame.with_generator(|generator| *generator = Generator::new(seed));
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_numbers_of_lrand48() {
        let mut generator = Generator::new(0);
        let numbers: Vec<u32> = (0..3).map(|_| generator.next()).collect();
        assert_eq!(numbers, [366_850_414, 1_610_402_240, 206_956_554]);
    }
}
