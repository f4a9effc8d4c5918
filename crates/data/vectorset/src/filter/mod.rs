//! The expressions of FILTER, such as `.year >= 1980 and .genre in ["action", "drama"]`.
//!
//! An expression is parsed once for a query. For each element, `json` then finds the fields that it
//! names in the text of the attributes. An element does not match if any of them is missing or is
//! an object, even on a side of `or` that would not matter. Values convert as in Redis.

mod json;
mod parse;
mod token;

use std::borrow::Cow;
use tessera_collections::parse_double_lossy;

pub(crate) use parse::parse;

/// A longer text counts as 0 where a number is needed.
const NUMBER_BYTES_MAX: usize = 255;

/// A parsed expression, which borrows from its text.
pub(crate) enum Expression<'a> {
    Constant(Value<'a>),
    List(Vec<Value<'a>>),
    Field(&'a [u8]),
    Not(Box<Expression<'a>>),
    /// Operations that are applied from left to right. A long series of them is not a deep tree.
    Series(Box<Expression<'a>>, Vec<(Operator, Expression<'a>)>),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// A value. Booleans are the numbers 0 and 1.
pub(crate) enum Value<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    /// A list in the expression.
    List(&'a [Value<'a>]),
    /// The text of a valid array in the attributes.
    Array(&'a [u8]),
}

impl Expression<'_> {
    /// Whether an element with these attributes matches.
    pub(crate) fn matches(&self, attributes: &[u8]) -> bool {
        self.evaluate(attributes).is_some_and(|value| value.is_true())
    }

    fn evaluate<'a>(&'a self, attributes: &'a [u8]) -> Option<Value<'a>> {
        Some(match self {
            Expression::Constant(Value::Text(text)) => Value::Text(Cow::Borrowed(text)),
            Expression::Constant(Value::Number(number)) => Value::Number(*number),
            Expression::Constant(_) => Value::Null,
            Expression::List(values) => Value::List(values),
            Expression::Field(name) => json::field(attributes, name)?,
            Expression::Not(operand) => Value::of_bool(!operand.evaluate(attributes)?.is_true()),
            Expression::Series(first, operations) => {
                let mut value = first.evaluate(attributes)?;
                for (operator, operand) in operations {
                    value = operator.apply(&value, &operand.evaluate(attributes)?);
                }
                value
            }
        })
    }
}

impl Operator {
    fn apply(self, a: &Value<'_>, b: &Value<'_>) -> Value<'static> {
        match self {
            Operator::Or => Value::of_bool(a.is_true() || b.is_true()),
            Operator::And => Value::of_bool(a.is_true() && b.is_true()),
            Operator::Equal => Value::of_bool(a.equals(b)),
            Operator::NotEqual => Value::of_bool(!a.equals(b)),
            Operator::Less => Value::of_bool(a.number() < b.number()),
            Operator::LessOrEqual => Value::of_bool(a.number() <= b.number()),
            Operator::Greater => Value::of_bool(a.number() > b.number()),
            Operator::GreaterOrEqual => Value::of_bool(a.number() >= b.number()),
            Operator::In => Value::of_bool(b.contains(a)),
            Operator::Add => Value::Number(a.number() + b.number()),
            Operator::Subtract => Value::Number(a.number() - b.number()),
            Operator::Multiply => Value::Number(a.number() * b.number()),
            Operator::Divide => Value::Number(a.number() / b.number()),
            Operator::Remainder => Value::Number(a.number() % b.number()),
            Operator::Power => Value::Number(a.number().powf(b.number())),
        }
    }
}

impl Value<'_> {
    fn of_bool(is_true: bool) -> Value<'static> {
        Value::Number(u8::from(is_true).into())
    }

    fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(_) | Value::Array(_) => true,
        }
    }

    /// The value as a number. It is 0 unless it is a number, or the text of one.
    fn number(&self) -> f64 {
        match self {
            Value::Number(number) => *number,
            Value::Text(text) if text.eq_ignore_ascii_case(b"nan") => f64::NAN,
            Value::Text(text) if text.len() <= NUMBER_BYTES_MAX => {
                parse_double_lossy(text.trim_ascii_start()).unwrap_or(0.0)
            }
            _ => 0.0,
        }
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Value::Text(a), Value::Text(b)) => a == b,
            (Value::Null, Value::Null) => true,
            (Value::Null, _) | (_, Value::Null) => false,
            _ => self.number() == other.number(),
        }
    }

    fn contains(&self, part: &Value<'_>) -> bool {
        match (self, part) {
            (Value::List(values), _) => values.iter().any(|value| value.equals(part)),
            (Value::Array(text), _) => json::array_contains(text, part),
            (Value::Text(text), Value::Text(part)) => memchr::memmem::find(text, part).is_some(),
            _ => false,
        }
    }
}

/// Takes the longest start of `rest` whose bytes are all accepted.
fn take_while<'a>(rest: &mut &'a [u8], accepts: fn(&u8) -> bool) -> &'a [u8] {
    let (taken, behind) = rest.split_at(rest.iter().take_while(|byte| accepts(byte)).count());
    *rest = behind;
    taken
}

/// Skips spaces, and takes `byte` if it comes next.
fn take_byte(rest: &mut &[u8], byte: u8) -> bool {
    *rest = rest.trim_ascii_start();
    rest.first() == Some(&byte) && rest.split_off_first().is_some()
}

/// Takes a text that ends with the same quote as it begins. Returns it without the quotes, and with
/// its backslashes.
fn take_quoted<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (&quote, text) = rest.split_first()?;
    let mut end = 0;
    while *text.get(end)? != quote {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    *rest = &text[end + 1..];
    Some(&text[..end])
}
