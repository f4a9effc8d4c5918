//! Numbers: their order, arithmetic, text, and narrow floating point types.

use crate::Error;
use std::cmp::Ordering;

/// A number. Integers stay apart from floats, so `1.0` is not written as `1`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Number {
    /// An integer.
    Integer(i64),
    /// An integer above `i64::MAX`.
    Unsigned(u64),
    /// A finite float.
    Float(f64),
}

/// An operation on two numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The sum.
    Add,
    /// The product.
    Multiply,
    /// The first to the power of the second.
    Power,
}

impl Number {
    /// The integer, if it fits 64 bits with or without a sign.
    pub(crate) fn of_integer(integer: i128) -> Option<Number> {
        let signed = i64::try_from(integer).map(Number::Integer);
        signed.or_else(|_| u64::try_from(integer).map(Number::Unsigned)).ok()
    }

    fn integer(self) -> Option<i128> {
        match self {
            Number::Integer(integer) => Some(integer.into()),
            Number::Unsigned(integer) => Some(integer.into()),
            Number::Float(_) => None,
        }
    }

    /// The nearest float.
    pub fn float(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Unsigned(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    /// The order of the exact values.
    pub(crate) fn compare(self, other: Number) -> Ordering {
        let rounded = self.float().partial_cmp(&other.float()).unwrap_or(Ordering::Equal);
        // A float that equals a rounded integer has no fraction that would tell them apart.
        let exact = |number: Number| number.integer().unwrap_or(number.float() as i128);
        rounded.then_with(|| exact(self).cmp(&exact(other)))
    }

    /// The result of an operation. It is an integer if both numbers are.
    ///
    /// # Errors
    /// If it is out of range. As in Redis, signed integers do not grow into unsigned ones.
    pub fn apply(self, operation: Operation, other: Number) -> Result<Number, Error> {
        let (Some(left), Some(right)) = (self.integer(), other.integer()) else {
            let result = match operation {
                Operation::Add => self.float() + other.float(),
                Operation::Multiply => self.float() * other.float(),
                Operation::Power => self.float().powf(other.float()),
            };
            return result.is_finite().then_some(Number::Float(result)).ok_or(Error::NotANumber);
        };
        let result = match operation {
            Operation::Add => left.checked_add(right),
            Operation::Multiply => left.checked_mul(right),
            Operation::Power => u32::try_from(right).ok().and_then(|it| left.checked_pow(it)),
        };
        match (self, other, result.and_then(Number::of_integer)) {
            (Number::Integer(_), Number::Integer(_), Some(Number::Unsigned(_))) | (_, _, None) => {
                Err(Error::Overflow)
            }
            (_, _, Some(result)) => Ok(result),
        }
    }

    /// Shows its text, in one part or two.
    #[inline]
    pub(crate) fn write(self, mut put: impl FnMut(&[u8])) {
        match self {
            Number::Integer(integer) => put(itoa::Buffer::new().format(integer).as_bytes()),
            Number::Unsigned(integer) => put(itoa::Buffer::new().format(integer).as_bytes()),
            // Redis writes a positive exponent without its sign.
            Number::Float(float) => {
                let mut buffer = zmij::Buffer::new();
                buffer.format_finite(float).as_bytes().split(|&byte| byte == b'+').for_each(put);
            }
        }
    }
}

/// A floating point type in which Redis can keep an array of numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// IEEE 754 binary16.
    F16,
    /// bfloat16.
    BF16,
    /// IEEE 754 binary32.
    F32,
    /// IEEE 754 binary64.
    F64,
}

/// Which decimal stands for a 16-bit float.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Digits {
    /// A whole number stays exact. Any other gets the fewest digits that identify it.
    AsRedis,
    /// Whole numbers get the fewest digits too, so 8192 becomes 8190. The commands in the
    /// replication log of Tessera 0.2.0 have this meaning.
    Fewest,
}

impl Precision {
    /// The nearest value of the type, or an infinity.
    fn round(self, float: f64) -> f64 {
        let (fraction_bits, exponent_max) = match self {
            Precision::F16 => (10, 15),
            Precision::BF16 => (7, 127),
            Precision::F32 => return f64::from(float as f32),
            Precision::F64 => return float,
        };
        let exponent = ((float.to_bits() >> 52) & 0x7ff) as i32 - 1023;
        let unit = power_of_two(exponent.max(1 - exponent_max) - fraction_bits);
        let rounded = (float / unit).round_ties_even() * unit;
        if rounded.abs() < power_of_two(exponent_max + 1) { rounded } else { f64::INFINITY }
    }

    /// The decimal that stands for the nearest value of this type.
    pub(crate) fn narrow(self, float: f64, digits: Digits) -> Option<f64> {
        let rounded = Some(self.round(float)).filter(|it| it.is_finite())?;
        match self {
            Precision::F64 => Some(rounded),
            Precision::F32 => zmij::Buffer::new().format_finite(rounded as f32).parse().ok(),
            Precision::F16 | Precision::BF16 => match digits {
                Digits::Fewest => self.shortest(rounded),
                Digits::AsRedis if rounded.fract() == 0.0 => Some(rounded),
                // Redis rounds a tie between two decimals away from zero.
                Digits::AsRedis => self.shortest(rounded.abs().next_up().copysign(rounded)),
            },
        }
    }

    /// The shortest decimal that has the same value in a 16-bit type.
    fn shortest(self, float: f64) -> Option<f64> {
        (0..5)
            .filter_map(|digits| format!("{float:.digits$e}").parse().ok())
            .find(|&decimal| self.round(decimal) == self.round(float))
    }
}

/// The exponent must be that of a normal float.
pub(crate) fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((exponent + 1023) as u64) << 52)
}
