//! The values of the `ts-*` directives, which the commands of time series share.

use crate::args::quote;
use crate::value::{Kind, Refused, Setting, choices, single};

/// The smallest and the largest chunk of a time series, in bytes.
pub const CHUNK_SIZES: std::ops::RangeInclusive<u32> = 48..=1 << 20;

/// The units of a compaction policy in ms, from the largest. `m` really is the millisecond.
const UNITS: [(char, u64); 5] =
    [('d', 86_400_000), ('h', 3_600_000), ('M', 60_000), ('s', 1000), ('m', 1)];

choices! {
    /// The fate of a sample whose time is taken. Files number them in this order, from 1.
    DuplicatePolicy {
        /// It is refused.
        Block = "block",
        /// It replaces the old one.
        Last = "last",
        /// It is ignored.
        First = "first",
        /// The smaller value stays.
        Min = "min",
        /// The larger value stays.
        Max = "max",
        /// The values are added.
        Sum = "sum",
    }
}

choices! {
    /// The form of the samples in a chunk.
    ChunkEncoding {
        /// Gorilla compression.
        Compressed = "compressed",
        /// Sixteen bytes for each sample.
        Uncompressed = "uncompressed",
    }
}

choices! {
    /// A function of the samples in a bucket. Files number them in this order, from 1.
    Aggregator {
        /// The smallest value.
        Min = "min",
        /// The largest value.
        Max = "max",
        /// The sum.
        Sum = "sum",
        /// The mean.
        Avg = "avg",
        /// The number of values other than NaN.
        Count = "count",
        /// The first value.
        First = "first",
        /// The last value.
        Last = "last",
        /// The largest value minus the smallest.
        Range = "range",
        /// The standard deviation of a population.
        StdP = "std.p",
        /// The standard deviation of a sample.
        StdS = "std.s",
        /// The variance of a population.
        VarP = "var.p",
        /// The variance of a sample.
        VarS = "var.s",
        /// The time-weighted average.
        Twa = "twa",
        /// The number of NaN values.
        CountNan = "countnan",
        /// The number of all values.
        CountAll = "countall",
    }
}

/// The size of a chunk in bytes: a multiple of 8 within [`CHUNK_SIZES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkSize(pub u32);

impl Setting for ChunkSize {
    fn parse(previous: &Self, args: &[Vec<u8>], kind: &Kind) -> Result<Self, Refused> {
        let size = <u32 as Setting>::parse(&previous.0, args, kind)?;
        size.is_multiple_of(8).then_some(ChunkSize(size)).ok_or(Refused::ChunkSize)
    }

    fn show(&self) -> Vec<u8> {
        self.0.show()
    }
}

/// A finite difference between two values, at least 0.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Tolerance(pub f64);

impl Setting for Tolerance {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let number = str::from_utf8(single(args)?).ok().and_then(|text| text.parse().ok());
        number.filter(|it| (0.0..=f64::MAX).contains(it)).map(Tolerance).ok_or(Refused::Tolerance)
    }

    /// Six decimals as in Redis, unless that would change the number.
    fn show(&self) -> Vec<u8> {
        let fixed = format!("{:.6}", self.0);
        if fixed.parse() == Ok(self.0) { fixed } else { self.0.to_string() }.into_bytes()
    }
}

/// The rules for new series: `aggregator:duration:retention[:alignment]`, separated by `;`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionPolicy(pub Vec<Compaction>);

/// A rule of a [`CompactionPolicy`]. Its times are in ms, and fit an `i64`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// The function of each bucket.
    pub aggregator: Aggregator,
    /// The duration of a bucket; positive.
    pub duration: u64,
    /// The retention of the destination; 0: forever.
    pub retention: u64,
    /// A time at which a bucket starts.
    pub alignment: u64,
}

impl Compaction {
    fn parse(text: &str) -> Option<Compaction> {
        let mut fields = text.split(':').filter(|field| !field.is_empty());
        let rule = Compaction {
            aggregator: Aggregator::of(fields.next()?.as_bytes())?,
            duration: parse_time(fields.next()?)?,
            retention: parse_time(fields.next()?)?,
            alignment: fields.next().map_or(Some(0), parse_time)?,
        };
        (rule.duration > 0 && fields.next().is_none()).then_some(rule)
    }

    fn text(&self) -> String {
        let times = [self.duration, self.retention, self.alignment];
        let mut text = self.aggregator.word().to_owned();
        for time in &times[..if self.alignment > 0 { 3 } else { 2 }] {
            let unit = UNITS.iter().find(|unit| time.is_multiple_of(unit.1));
            let (letter, size) = unit.expect("the last unit is 1");
            text += &format!(":{}{letter}", time / size);
        }
        text
    }
}

/// Digits and a unit. Zero needs no unit.
fn parse_time(text: &str) -> Option<u64> {
    let unit = UNITS.iter().find_map(|&(letter, size)| Some((text.strip_suffix(letter)?, size)));
    let (digits, size) = unit.unwrap_or((text, 0));
    let number: u64 = digits.parse().ok()?;
    let is_valid = !digits.starts_with('+') && (size > 0 || number == 0);
    number.checked_mul(size).filter(|&time| is_valid && i64::try_from(time).is_ok())
}

impl Setting for CompactionPolicy {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let text = str::from_utf8(single(args)?).map_err(|_| Refused::NotUtf8)?;
        let rules = text.split(';').filter(|rule| !rule.is_empty()).map(Compaction::parse);
        let rules = rules.collect::<Option<_>>();
        rules.map(CompactionPolicy).ok_or_else(|| Refused::CompactionPolicy(text.to_owned()))
    }

    fn show(&self) -> Vec<u8> {
        self.0.iter().map(Compaction::text).collect::<Vec<_>>().join(";").into_bytes()
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        vec![quote(&self.show())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown<T: Setting>(previous: T, text: &str) -> Option<String> {
        let value = T::parse(&previous, &[text.into()], &Kind::Integer(48, 4096)).ok()?;
        String::from_utf8(value.show()).ok()
    }

    #[test]
    fn a_compaction_policy_is_shown_in_its_largest_units() {
        for (text, expected) in [
            ("", Some("")),
            ("MAX:60s:0;twa:1500m:24h:1M;", Some("max:1M:0d;twa:1500m:1d:1M")),
            ("avg:1h:1d:0", Some("avg:1h:1d")),
            ("avg:0s:1d", None),
            ("avg:10:1d", None),
            ("avg:1s", None),
            ("avg:+1s:1s", None),
            ("avg:1s:1s:1s:1s", None),
            ("median:1s:1s", None),
            ("avg:999999999999d:0", None),
        ] {
            assert_eq!(shown(CompactionPolicy::default(), text).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn tolerances_and_chunk_sizes_are_checked() {
        assert_eq!(shown(Tolerance(0.0), "10").as_deref(), Some("10.000000"));
        assert_eq!(shown(Tolerance(0.0), "1e-7").as_deref(), Some("0.0000001"));
        for text in ["-1", "nan", "inf", "x"] {
            assert_eq!(shown(Tolerance(0.0), text), None, "{text}");
        }
        assert_eq!(shown(ChunkSize(48), "56").as_deref(), Some("56"));
        assert_eq!(shown(ChunkSize(48), "50"), None);
        assert_eq!(shown(ChunkSize(48), "40"), None);
    }
}
