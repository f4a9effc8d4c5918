//! Values, and the rows that hold them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::Write;
use tessera_collections::{parse_double, significant_digits};
use tessera_resp::Reply;

/// The value of a property.
///
/// Values have a total order, for sorting and grouping: null, numbers, texts, lists, and missing
/// values. Comparisons in expressions convert texts to numbers first.
#[derive(Debug, Clone, Default)]
pub(crate) enum Value {
    Null,
    Number(f64),
    Text(Vec<u8>),
    List(Vec<Value>),
    /// The document does not have the property. Replies leave it out.
    #[default]
    Missing,
}

impl Value {
    pub(crate) fn of_bool(value: bool) -> Value {
        Value::Number(f64::from(u8::from(value)))
    }

    /// The number that it is, or that its text spells.
    pub(crate) fn number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) => parse_double(text),
            _ => None,
        }
    }

    pub(crate) fn text(&self) -> Option<&[u8]> {
        if let Value::Text(text) = self { Some(text) } else { None }
    }

    /// Its text in a reply. It is empty for anything but a number or a text.
    pub(crate) fn to_text(&self) -> Cow<'_, [u8]> {
        match self {
            Value::Number(number) => Cow::Owned(number_text(*number).into_bytes()),
            _ => Cow::Borrowed(self.text().unwrap_or_default()),
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(items) => !items.is_empty(),
            Value::Null | Value::Missing => false,
        }
    }

    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Value::Missing)
    }

    /// The elements of a list, or else the value itself unless it is missing.
    pub(crate) fn items(&self) -> &[Value] {
        match self {
            Value::List(items) => items,
            Value::Missing => &[],
            _ => std::slice::from_ref(self),
        }
    }

    /// Its bytes in memory.
    pub(crate) fn memory(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Text(text) => text.len(),
                Value::List(items) => memory_of(items),
                _ => 0,
            }
    }

    pub(crate) fn write(&self, reply: &mut Reply) {
        match self {
            Value::Null | Value::Missing => reply.null(),
            Value::Number(_) | Value::Text(_) => reply.bulk(&self.to_text()),
            Value::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Null => 0,
            Value::Number(_) => 1,
            Value::Text(_) => 2,
            Value::List(_) => 3,
            Value::Missing => 4,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            // NaN follows all other numbers.
            (Value::Number(left), Value::Number(right)) => {
                left.partial_cmp(right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
            }
            (Value::Text(left), Value::Text(right)) => left.cmp(right),
            (Value::List(left), Value::List(right)) => left.cmp(right),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

pub(crate) fn memory_of(values: &[Value]) -> usize {
    values.iter().map(Value::memory).sum()
}

/// A number as Redis' search writes it: an integer in full, anything else with 12 digits.
fn number_text(number: f64) -> String {
    let integer = number as i64;
    if integer as f64 == number && integer != i64::MAX {
        return integer.to_string();
    }
    if (1e-4..1e11).contains(&number.abs()) {
        return fraction_text(number);
    }
    significant_digits(number, 12)
}

/// The 12 digits of a number that needs no exponent. Nearly every distance in a reply is one, and
/// integer arithmetic rounds it exactly with far less work than a general formatter.
fn fraction_text(number: f64) -> String {
    let bits = number.abs().to_bits();
    // The magnitude is `scaled / 2^shift / 10^decimals`, where `scaled` stays below 2^107.
    let shift = 1075 - (bits >> 52);
    let mut scaled = u128::from(bits & ((1 << 52) - 1) | 1 << 52);
    let mut decimals = 0;
    while scaled >> shift < 100_000_000_000 {
        scaled *= 10;
        decimals += 1;
    }
    // A tie rounds to the even digit, as in C.
    let mut digits = ((scaled + (1 << (shift - 1)) - 1 + (scaled >> shift & 1)) >> shift) as u64;
    while decimals > 0 && digits.is_multiple_of(10) {
        digits /= 10;
        decimals -= 1;
    }
    let sign = if number < 0.0 { "-" } else { "" };
    let mut text = String::with_capacity(20);
    write!(text, "{sign}{digits:0width$}", width = decimals + 1).expect("a string grows");
    if decimals > 0 {
        text.insert(text.len() - decimals, '.');
    }
    text
}

/// A document or a group on its way through a pipeline.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Row {
    /// The document's key. A group has none.
    pub(crate) key: Vec<u8>,
    /// A value for each column. Missing values at the end may be left out.
    pub(crate) values: Vec<Value>,
}

impl Row {
    pub(crate) fn get(&self, column: usize) -> &Value {
        self.values.get(column).unwrap_or(&Value::Missing)
    }

    pub(crate) fn set(&mut self, column: usize, value: Value) {
        if self.values.len() <= column {
            self.values.resize(column + 1, Value::Missing);
        }
        self.values[column] = value;
    }

    /// Its bytes in memory.
    pub(crate) fn memory(&self) -> usize {
        size_of::<Row>() + self.key.len() + memory_of(&self.values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        /// Numbers with few bits often end in a tie, and those near a power of ten carry.
        #[test]
        fn fractions_have_the_digits_of_printf(
            number in prop_oneof![
                (-1.0..1.0f64, -5..12).prop_map(|(it, power)| it * 10f64.powi(power)),
                (1..1 << 20, 0..24).prop_map(|(it, power)| f64::from(it) / 2f64.powi(power)),
                (-1e-11..1e-11f64, -4..12).prop_map(|(it, power)| (1.0 + it) * 10f64.powi(power)),
            ],
        ) {
            prop_assert_eq!(number_text(number), significant_digits(number, 12));
        }
    }
}
