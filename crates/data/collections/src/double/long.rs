//! Numbers as INCRBYFLOAT and AROP count with them: the 80-bit format of the x87, which Redis uses
//! where it has it.
//!
//! A number is read correctly rounded, added correctly rounded to a mantissa of 64 bits, and
//! written with 17 digits behind the point, trailing zeros removed: each digit as Redis on x86-64
//! writes it. Hexadecimal numbers are not read.

use super::natural::Natural;
use std::cmp::Ordering;

/// A number: `mantissa` · 2^`exponent`. The mantissa's highest bit is set, except of zero and at
/// the smallest exponent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Finite {
    negative: bool,
    mantissa: u64,
    exponent: i32,
}

/// A number as it was read, or the result of an addition.
#[derive(Clone, Copy, Debug)]
pub struct LongDouble(Value);

impl PartialEq for LongDouble {
    fn eq(&self, other: &LongDouble) -> bool {
        self.rank() == other.rank()
    }
}

impl PartialOrd for LongDouble {
    fn partial_cmp(&self, other: &LongDouble) -> Option<Ordering> {
        Some(self.rank().cmp(&other.rank()))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Value {
    Finite(Finite),
    /// An infinity, or a sum that is no number at all: neither can be stored.
    NotFinite {
        negative: bool,
    },
}

/// The exponent of the last bit of the smallest number.
const EXPONENT_MIN: i32 = -16_445;
/// The exponent of the last bit of the largest number.
const EXPONENT_MAX: i32 = 16_320;
/// Texts from this length on are refused.
const TEXT_MAX: usize = 5 * 1024;
/// Powers of ten above which every number is too large, and (negated) below which it is too small.
const POWER_MAX: i64 = 4_990;
/// Digits behind the point.
const DIGITS: u32 = 17;

impl LongDouble {
    /// Positive zero.
    pub const ZERO: LongDouble =
        LongDouble(Value::Finite(Finite { negative: false, mantissa: 0, exponent: EXPONENT_MIN }));

    /// The largest finite number.
    pub const MAX: LongDouble = LongDouble(Value::Finite(Finite {
        negative: false,
        mantissa: u64::MAX,
        exponent: EXPONENT_MAX,
    }));

    /// The same number as an integer.
    pub fn of_integer(number: i64) -> LongDouble {
        LongDouble::exact(number < 0, number.unsigned_abs(), 0)
    }

    /// The same number as a finite double.
    pub fn of_double(number: f64) -> LongDouble {
        let fraction = number.to_bits() & ((1 << 52) - 1);
        let (bits, exponent) = match (number.to_bits() >> 52 & 0x7ff) as i32 {
            0 => (fraction, -1074),
            biased => (fraction | 1 << 52, biased - 1075),
        };
        LongDouble::exact(number.is_sign_negative(), bits, exponent)
    }

    /// The number `bits` · 2^`exponent`, which lies well within the format.
    fn exact(negative: bool, bits: u64, exponent: i32) -> LongDouble {
        let shift = bits.leading_zeros();
        let exponent = if bits == 0 { EXPONENT_MIN } else { exponent - shift as i32 };
        LongDouble(Value::Finite(Finite { negative, mantissa: bits << (shift % 64), exponent }))
    }

    /// Its integer part, if the number lies within the range of 64 bits.
    pub fn truncated(self) -> Option<i64> {
        let Value::Finite(Finite { negative, mantissa, exponent }) = self.0 else { return None };
        let range = LongDouble::of_integer(i64::MIN)..=LongDouble::of_integer(i64::MAX);
        let size = mantissa.checked_shr(exponent.unsigned_abs()).unwrap_or(0).cast_signed();
        range.contains(&self).then(|| if negative { size.wrapping_neg() } else { size })
    }

    /// The number with the other sign.
    pub const fn negated(self) -> LongDouble {
        LongDouble(match self.0 {
            Value::Finite(finite) => Value::Finite(Finite { negative: !finite.negative, ..finite }),
            Value::NotFinite { negative } => Value::NotFinite { negative: !negative },
        })
    }

    /// An integer that is ordered as the number is. Both zeros have the same.
    fn rank(self) -> i128 {
        let (negative, size) = match self.0 {
            Value::Finite(Finite { negative, mantissa, exponent }) => {
                (negative, i128::from(exponent - EXPONENT_MIN) << 64 | i128::from(mantissa))
            }
            Value::NotFinite { negative } => (negative, i128::MAX),
        };
        if negative { -size } else { size }
    }

    /// Reads a decimal number or an infinity. `None`: it is none, or is beyond the format.
    pub fn parse(text: &[u8]) -> Option<LongDouble> {
        if text.len() >= TEXT_MAX {
            return None;
        }
        let (negative, unsigned) = match text {
            [b'-', rest @ ..] => (true, rest),
            [b'+', rest @ ..] => (false, rest),
            _ => (false, text),
        };
        if unsigned.eq_ignore_ascii_case(b"inf") || unsigned.eq_ignore_ascii_case(b"infinity") {
            return Some(LongDouble(Value::NotFinite { negative }));
        }
        if let Some(finite) = from_short_decimal(negative, unsigned) {
            return Some(LongDouble(Value::Finite(finite)));
        }
        let (digits, power) = decimal(unsigned)?;
        let finite = from_decimal(negative, &digits, power)?;
        Some(LongDouble(Value::Finite(finite)))
    }

    /// Whether it is a number, not an infinity.
    pub fn is_finite(self) -> bool {
        matches!(self.0, Value::Finite(_))
    }

    /// The sum; not finite if one of both is not, or if it is too large.
    pub fn plus(self, other: LongDouble) -> LongDouble {
        let (Value::Finite(a), Value::Finite(b)) = (self.0, other.0) else {
            return LongDouble(Value::NotFinite { negative: false });
        };
        LongDouble(sum(a, b).map_or(Value::NotFinite { negative: a.negative }, Value::Finite))
    }

    /// The text, without trailing zeros. `None`: not finite.
    pub fn text(self) -> Option<String> {
        let Value::Finite(finite) = self.0 else { return None };
        let mut text = digits(finite);
        text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
        if finite.negative && text != "0" {
            text.insert(0, '-');
        }
        Some(text)
    }

    /// The text that `printf` writes for `%.17Lg`.
    pub fn significant_text(self) -> String {
        let (negative, size) = match self.0 {
            Value::NotFinite { negative } => (negative, "inf".to_owned()),
            Value::Finite(Finite { negative, mantissa: 0, .. }) => (negative, "0".to_owned()),
            Value::Finite(finite) => (finite.negative, general_notation(finite)),
        };
        if negative { format!("-{size}") } else { size }
    }
}

/// Reads a number of at most 18 digits without an exponent, which takes only one division.
fn from_short_decimal(negative: bool, text: &[u8]) -> Option<Finite> {
    if text.len() > 18 {
        return None;
    }
    let mut number = 0u64;
    let mut divisor = None;
    for &byte in text {
        match byte {
            b'0'..=b'9' => {
                number = number * 10 + u64::from(byte - b'0');
                divisor = divisor.map(|divisor: u64| divisor * 10);
            }
            b'.' if divisor.is_none() => divisor = Some(1),
            _ => return None,
        }
    }
    let divisor = u128::from(divisor.unwrap_or(1));
    // The quotient has at least 70 bits, which are enough to round it by.
    let shift = 64 + number.checked_ilog2().map(|highest| 63 - highest)?;
    let scaled = u128::from(number) << shift;
    let quotient = scaled / divisor;
    rounded(negative, quotient, -(shift as i32), quotient * divisor != scaled)
}

/// The size of a number other than zero with [`DIGITS`] significant digits, rounded to even.
fn general_notation(finite: Finite) -> String {
    let highest_bit = finite.exponent + finite.mantissa.ilog2() as i32;
    // The quotient gets about 20 digits.
    let scale = 20 - (f64::from(highest_bit) * std::f64::consts::LOG10_2) as i32;
    let mut above = Natural::from(finite.mantissa);
    let mut below = Natural::from(1);
    if scale >= 0 { &mut above } else { &mut below }.times_power_of_ten(scale.unsigned_abs());
    if finite.exponent >= 0 { &mut above } else { &mut below }
        .shift_left(finite.exponent.unsigned_abs());
    let (quotient, inexact) = above.divide(&below);
    let dropped = quotient.ilog10() + 1 - DIGITS;
    let unit = 10u128.pow(dropped);
    let kept = quotient / unit;
    let lost = quotient % unit;
    let is_up = lost > unit / 2 || lost == unit / 2 && (inexact || kept & 1 == 1);
    let digits = (kept + u128::from(is_up)).to_string();
    let power = (digits.len() as u32 + dropped) as i32 - 1 - scale;
    let with_point = |digits: &str, whole: usize| {
        let fraction = digits[whole..].trim_end_matches('0');
        let point = if fraction.is_empty() { "" } else { "." };
        format!("{}{point}{fraction}", &digits[..whole])
    };
    match power {
        0..17 => with_point(&digits, power as usize + 1),
        -4..0 => with_point(&("0".repeat(-power as usize) + &digits), 1),
        _ => format!("{}e{power:+03}", with_point(&digits, 1)),
    }
}

/// The digits of a decimal number without its sign, without leading zeros, and the power of ten of
/// the last.
fn decimal(text: &[u8]) -> Option<(Vec<u8>, i64)> {
    let mark = text.iter().position(|byte| byte.eq_ignore_ascii_case(&b'e'));
    let (number, exponent) = match mark {
        Some(at) => (&text[..at], exponent(&text[at + 1..])?),
        None => (text, 0),
    };
    let point = number.iter().position(|&byte| byte == b'.').unwrap_or(number.len());
    let fraction = number.get(point + 1..).unwrap_or_default();
    let digits = || number[..point].iter().chain(fraction);
    if digits().next().is_none() || !digits().all(u8::is_ascii_digit) {
        return None;
    }
    let significant: Vec<u8> =
        digits().skip_while(|&&digit| digit == b'0').map(|digit| digit - b'0').collect();
    Some((significant, exponent - fraction.len() as i64))
}

fn exponent(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, text),
    };
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // A number that is far too large stays so, and does not overflow.
    let size =
        digits.iter().fold(0i64, |size, digit| (size * 10 + i64::from(digit - b'0')).min(1 << 40));
    Some(if negative { -size } else { size })
}

/// The number nearest to `digits` · 10^`power`.
fn from_decimal(negative: bool, digits: &[u8], power: i64) -> Option<Finite> {
    if digits.is_empty() {
        return Some(Finite { negative, mantissa: 0, exponent: EXPONENT_MIN });
    }
    let size = digits.len() as i64 + power;
    if !(-POWER_MAX..=POWER_MAX).contains(&size) {
        return None;
    }
    let mut above = Natural::from_digits(digits);
    let mut below = Natural::from(1);
    if power >= 0 {
        above.times_power_of_ten(power as u32)
    } else {
        below.times_power_of_ten(-power as u32)
    }
    // The quotient gets 66 or 67 bits: the mantissa, and enough to round it by.
    let shift = 66 - (above.bits() as i32 - below.bits() as i32);
    if shift >= 0 {
        above.shift_left(shift as u32)
    } else {
        below.shift_left(-shift as u32)
    }
    let (quotient, inexact) = above.divide(&below);
    let finite = rounded(negative, quotient, -shift, inexact)?;
    (finite.mantissa != 0).then_some(finite)
}

/// The number nearest to `bits` · 2^`exponent`, or a little more if `inexact`; of two the even one.
/// `None`: too large.
fn rounded(negative: bool, bits: u128, exponent: i32, inexact: bool) -> Option<Finite> {
    let length = 128 - bits.leading_zeros() as i32;
    let target = (exponent + length - 64).max(EXPONENT_MIN);
    let drop = target - exponent;
    if drop <= 0 {
        // Fewer bits than the mantissa has: nothing is lost.
        let mantissa = (bits as u64) << -drop;
        return Some(Finite { negative, mantissa, exponent: target });
    }
    let (kept, lost) =
        if drop < 128 { (bits >> drop, bits & ((1 << drop) - 1)) } else { (0, bits) };
    let half = if drop <= 128 { 1u128 << (drop - 1) } else { u128::MAX };
    let up = match lost.cmp(&half) {
        Ordering::Greater => true,
        Ordering::Equal => inexact || kept & 1 == 1,
        Ordering::Less => false,
    };
    let kept = kept + u128::from(up);
    let (mantissa, exponent) =
        if kept >> 64 == 0 { (kept as u64, target) } else { (1 << 63, target + 1) };
    (exponent <= EXPONENT_MAX).then_some(Finite { negative, mantissa, exponent })
}

/// The sum of two numbers, rounded once. `None`: too large.
fn sum(a: Finite, b: Finite) -> Option<Finite> {
    let (large, small) =
        if (a.exponent, a.mantissa) >= (b.exponent, b.mantissa) { (a, b) } else { (b, a) };
    // Both in units of the larger one's last bit / 2^62; what the smaller one loses by that only
    // tells which way to round.
    const ROOM: u32 = 62;
    let distance = (large.exponent - small.exponent) as u32;
    let wide = u128::from(small.mantissa) << ROOM;
    let (shifted, lost) = if distance < 128 {
        (wide >> distance, wide & ((1u128 << distance) - 1) != 0)
    } else {
        (0, small.mantissa != 0)
    };
    let whole = u128::from(large.mantissa) << ROOM;
    let bits = if large.negative == small.negative {
        whole + shifted
    } else {
        whole - shifted - u128::from(lost)
    };
    let negative = large.negative && (bits != 0 || small.negative);
    if bits == 0 {
        return Some(Finite { negative, mantissa: 0, exponent: EXPONENT_MIN });
    }
    rounded(negative, bits, large.exponent - ROOM as i32, lost)
}

/// The digits of a number's size, with [`DIGITS`] behind the point, rounded to even.
fn digits(finite: Finite) -> String {
    if finite.exponent >= 0 {
        let mut whole = Natural::from(finite.mantissa);
        whole.shift_left(finite.exponent as u32);
        return format!("{}.0", whole.to_text());
    }
    let drop = finite.exponent.unsigned_abs();
    let scaled = u128::from(finite.mantissa) * 10u128.pow(DIGITS); // below 2^121
    let rounded = if drop >= 128 {
        0
    } else {
        let (kept, lost, half) =
            (scaled >> drop, scaled & ((1u128 << drop) - 1), 1u128 << (drop - 1));
        kept + u128::from(lost > half || lost == half && kept & 1 == 1)
    };
    let (whole, fraction) = (rounded / 10u128.pow(DIGITS), rounded % 10u128.pow(DIGITS));
    format!("{whole}.{fraction:017}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(a: &str, b: &str) -> Option<String> {
        LongDouble::parse(a.as_bytes())?.plus(LongDouble::parse(b.as_bytes())?).text()
    }

    #[test]
    fn sums_are_those_of_redis() {
        // Replies of Redis 7.0.15 on x86-64.
        for (a, b, expected) in [
            ("10.5", "0.1", "10.6"),
            ("5.0e3", "200", "5200"),
            ("10.6", "-5", "5.6"),
            ("0.1", "0.2", "0.3"),
            ("128", "0.1", "128.10000000000000001"),
            ("3.0", "1.000000000000000005", "4.00000000000000001"),
            ("1", "-1", "0"),
            ("-0.0", "-0.0", "0"),
            ("1e-20", "0", "0"),
            ("17179869184", "1.5", "17179869185.5"),
            ("9223372036854775807", "1", "9223372036854775808"),
            ("1e30", "1", "1000000000000000000024696061952"),
        ] {
            assert_eq!(add(a, b).as_deref(), Some(expected), "{a} + {b}");
        }
    }

    #[test]
    fn significant_digits_reach_beyond_doubles() {
        for (text, expected) in [
            ("0.1", "0.1"),
            ("-1e400", "-1e+400"),
            ("0.99999999999999999999", "1"),
            ("99999999999999999.6", "1e+17"),
            ("3.6e-4951", "3.6451995318824746e-4951"),
            ("-0.0", "-0"),
            ("-inf", "-inf"),
        ] {
            let number = LongDouble::parse(text.as_bytes()).expect("a number");
            assert_eq!(number.significant_text(), expected);
        }
    }

    proptest::proptest! {
        #[test]
        fn doubles_and_integers_convert_exactly(double: f64, integer: i64, shift in 0..64) {
            for double in [double, (integer >> shift) as f64 / 65_536.0] {
                let long = LongDouble::of_double(double);
                assert_eq!(long.significant_text(), crate::all_digits(double));
                assert_eq!(long.truncated(), (double.abs() < 2f64.powi(63)).then_some(double as i64));
            }
            assert_eq!(LongDouble::of_integer(integer).truncated(), Some(integer));
        }

        #[test]
        fn short_numbers_are_read_like_long_ones(text in "-?[0-9]{1,9}\\.[0-9]{0,8}") {
            let with_exponent = format!("{text}e0");
            assert_eq!(LongDouble::parse(text.as_bytes()), LongDouble::parse(with_exponent.as_bytes()));
        }
    }

    #[test]
    fn the_ends_of_the_format() {
        assert!(LongDouble::parse(b"1.18973149535723176502e4932").is_some());
        assert_eq!(LongDouble::parse(b"1.18973149535723176509e4932"), None);
        assert!(LongDouble::parse(b"3.6e-4951").is_some());
        assert_eq!(LongDouble::parse(b"1e-4951"), None);
        assert_eq!(add("1.18973149535723176502e4932", "1e4930"), None);
        assert_eq!(add("inf", "-inf"), None);
        assert_eq!(add("1e4900", "0").map(|text| text.len()), Some(4901));
    }

    #[test]
    fn what_is_no_number() {
        for bad in [
            "",
            "-",
            ".",
            "e5",
            "1e",
            "1e+",
            "1.2.3",
            " 1",
            "1 ",
            "nan",
            "0x10",
            "abc",
            "1e99999999999999999999",
        ] {
            assert_eq!(LongDouble::parse(bad.as_bytes()), None, "{bad}");
        }
        for good in ["1.", ".5", "+1", "1E5", "0e99999999999999999999", "00012"] {
            assert!(LongDouble::parse(good.as_bytes()).is_some(), "{good}");
        }
    }
}
