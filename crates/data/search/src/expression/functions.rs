//! The functions of expressions.

use super::time::{self, Time};
use super::{Context, Evaluated, Expression};
use crate::Error;
use crate::args::is;
use crate::error::shown;
use crate::value::Value;
use std::borrow::Cow;
use tessera_collections::parse_double;
use tessera_index::Point;

/// The bytes of a text that `format` makes, at most. Repeated calls could double it without end.
const FORMATTED_MAX: usize = 4 << 20;
/// The elements that `split` returns at most, as in Redis.
const PIECES_MAX: usize = 1024;

/// A function, and how many arguments it takes.
#[derive(Debug)]
pub(crate) struct Function {
    name: &'static str,
    min: usize,
    max: usize,
    body: Body,
}

#[derive(Debug)]
enum Body {
    /// A function of a number. Anything else gives NaN.
    Math(fn(f64) -> f64),
    /// A function of a Unix time in seconds. Anything else gives null.
    Calendar(fn(&Time) -> i64),
    General(fn(&Call<'_>) -> Result<Value, Error>),
}

const fn math(name: &'static str, body: fn(f64) -> f64) -> Function {
    Function { name, min: 1, max: 1, body: Body::Math(body) }
}

const fn calendar(name: &'static str, body: fn(&Time) -> i64) -> Function {
    Function { name, min: 1, max: 1, body: Body::Calendar(body) }
}

const fn general(
    name: &'static str,
    min: usize,
    max: usize,
    body: fn(&Call<'_>) -> Result<Value, Error>,
) -> Function {
    Function { name, min, max, body: Body::General(body) }
}

static FUNCTIONS: [Function; 31] = [
    math("abs", f64::abs),
    math("ceil", f64::ceil),
    math("exp", f64::exp),
    math("floor", f64::floor),
    math("log", f64::ln),
    math("log2", f64::log2),
    math("sqrt", f64::sqrt),
    calendar("minute", |time| time.unix - time.unix % 60),
    calendar("hour", |time| time.unix - time.unix % 3600),
    calendar("day", |time| time.unix - time.unix % time::DAY),
    calendar("month", |time| time::days_since_epoch(time.year, time.month, 1) * time::DAY),
    calendar("year", |time| time.year),
    calendar("monthofyear", |time| time.month - 1),
    calendar("dayofmonth", |time| time.day),
    calendar("dayofweek", Time::weekday),
    calendar("dayofyear", Time::day_of_year),
    general("timefmt", 1, 2, timefmt),
    general("parsetime", 2, 2, parsetime),
    general("lower", 1, 1, |call| call.map_text(<[u8]>::to_ascii_lowercase)),
    general("upper", 1, 1, |call| call.map_text(<[u8]>::to_ascii_uppercase)),
    general("strlen", 1, 1, |call| Ok(Value::Number(call.text(0)?.len() as f64))),
    general("startswith", 2, 2, startswith),
    general("contains", 2, 2, contains),
    general("substr", 3, 3, substr),
    general("format", 1, 65_535, format),
    general("split", 1, 3, split),
    general("to_number", 1, 1, to_number),
    general("to_str", 1, 1, |call| Ok(Value::Text(call.value(0)?.to_text().into_owned()))),
    general("exists", 1, 1, exists),
    general("case", 3, 3, case),
    general("geodistance", 2, 4, geodistance),
];

impl Function {
    /// The function with this name, if it takes `count` arguments.
    pub(super) fn find(name: &[u8], count: usize) -> Result<&'static Function, Error> {
        if is(name, "matched_terms") {
            return Err(Error::unsupported("matched_terms"));
        }
        let Some(function) = FUNCTIONS.iter().find(|function| is(name, function.name)) else {
            return Err(Error::new(format!("Unknown function name '{}'", shown(name))));
        };
        let Function { name, min, max, .. } = function;
        if (*min..=*max).contains(&count) {
            return Ok(function);
        }
        let range = if min == max { min.to_string() } else { format!("between {min} and {max}") };
        Err(Error::new(format!("Function '{name}' expects {range} arguments, but got {count}")))
    }

    pub(super) fn call(&self, args: &[Expression], context: &Context<'_>) -> Result<Value, Error> {
        let call = Call { name: self.name, args, context };
        match self.body {
            Body::Math(body) => Ok(Value::Number(call.value(0)?.number().map_or(f64::NAN, body))),
            Body::Calendar(body) => {
                let time = call.value(0)?.number().filter(|unix| *unix >= 0.0).and_then(Time::of);
                Ok(time.map_or(Value::Null, |time| Value::Number(body(&time) as f64)))
            }
            Body::General(body) => body(&call),
        }
    }
}

/// The arguments of a call. Each is evaluated when the function asks for it.
struct Call<'a> {
    name: &'static str,
    args: &'a [Expression],
    context: &'a Context<'a>,
}

impl<'a> Call<'a> {
    fn value(&self, position: usize) -> Evaluated<'a> {
        self.args[position].evaluate(self.context)
    }

    fn text(&self, position: usize) -> Result<Cow<'a, [u8]>, Error> {
        match self.value(position)? {
            Cow::Borrowed(Value::Text(text)) => Ok(Cow::Borrowed(text)),
            Cow::Owned(Value::Text(text)) => Ok(Cow::Owned(text)),
            _ => Err(self.wrong_type(position, "a string")),
        }
    }

    fn text_or(&self, position: usize, default: &'static [u8]) -> Result<Cow<'a, [u8]>, Error> {
        if position < self.args.len() { self.text(position) } else { Ok(Cow::Borrowed(default)) }
    }

    fn integer(&self, position: usize) -> Result<i64, Error> {
        match *self.value(position)? {
            Value::Number(number) => Ok(i64::from(number as i32)),
            _ => Err(self.wrong_type(position, "a number")),
        }
    }

    fn map_text(&self, map: fn(&[u8]) -> Vec<u8>) -> Result<Value, Error> {
        Ok(self.value(0)?.text().map_or(Value::Null, |text| Value::Text(map(text))))
    }

    fn wrong_type(&self, position: usize, expected: &str) -> Error {
        let name = self.name;
        Error::new(format!(
            "Invalid type for argument {position} in function '{name}'. Expected {expected}"
        ))
    }
}

fn exists(call: &Call<'_>) -> Result<Value, Error> {
    Ok(Value::of_bool(match &call.args[0] {
        Expression::Property(column, _) => !call.context.row.get(*column).is_missing(),
        _ => *call.value(0)? != Value::Null,
    }))
}

fn case(call: &Call<'_>) -> Result<Value, Error> {
    let branch = if call.value(0)?.is_true() { 1 } else { 2 };
    Ok(call.value(branch)?.into_owned())
}

fn to_number(call: &Call<'_>) -> Result<Value, Error> {
    let value = call.value(0)?;
    value.number().map(Value::Number).ok_or_else(|| {
        Error::new(format!("to_number: cannot convert string '{}'", shown(&value.to_text())))
    })
}

fn startswith(call: &Call<'_>) -> Result<Value, Error> {
    Ok(Value::of_bool(call.text(0)?.starts_with(&call.text(1)?)))
}

/// The number of occurrences, which may overlap.
fn contains(call: &Call<'_>) -> Result<Value, Error> {
    let text = call.text(0)?;
    let part = call.text(1)?;
    if part.is_empty() {
        return Ok(Value::Number(text.len() as f64 + 1.0));
    }
    let mut count = 0.0;
    for window in text.windows(part.len()).filter(|window| window[0] == part[0]) {
        call.context.meter.pass(part.len())?;
        count += f64::from(u8::from(*window == *part));
    }
    Ok(Value::Number(count))
}

/// A negative offset counts from the end. A negative length leaves so many bytes at the end.
fn substr(call: &Call<'_>) -> Result<Value, Error> {
    let within = |position: i64, text: &[u8]| {
        let len = text.len() as i64;
        usize::try_from(if position < 0 { position + len } else { position.min(len) })
    };
    let text = call.text(0)?;
    // As in Redis, an offset before the beginning gives an empty text.
    let tail = &text[within(call.integer(1)?, &text).unwrap_or(text.len())..];
    Ok(Value::Text(tail[..within(call.integer(2)?, tail).unwrap_or(0)].to_vec()))
}

fn format(call: &Call<'_>) -> Result<Value, Error> {
    let pattern = call.text(0)?;
    let mut pattern = pattern.iter();
    let mut positions = 1..call.args.len();
    let mut text = Vec::new();
    while let Some(&byte) = pattern.next() {
        if byte != b'%' {
            text.push(byte);
            continue;
        }
        match pattern.next() {
            None => return Err(Error::new("Bad format string!")),
            Some(b'%') => text.push(b'%'),
            Some(b's') => {
                let too_few = || Error::new("Not enough arguments for format");
                match &*call.value(positions.next().ok_or_else(too_few)?)? {
                    Value::Null => text.extend_from_slice(b"(null)"),
                    value => text.extend_from_slice(&value.to_text()),
                }
            }
            Some(_) => return Err(Error::new("Unknown format specifier passed")),
        }
        if text.len() > FORMATTED_MAX {
            return Err(Error::new(format!("The result of format exceeds {FORMATTED_MAX} bytes")));
        }
    }
    Ok(Value::Text(text))
}

/// Splits at any of the separators, trims the pieces, and drops those that are empty.
fn split(call: &Call<'_>) -> Result<Value, Error> {
    let set_of = |bytes: &[u8]| {
        let mut set = [false; 256];
        bytes.iter().for_each(|&byte| set[usize::from(byte)] = true);
        set
    };
    let text = call.text(0)?;
    let separators = set_of(&call.text_or(1, b",")?);
    let padding = set_of(&call.text_or(2, b" ")?);
    let is_kept = |byte: &u8| !padding[usize::from(*byte)];
    let pieces = text.split(|&byte| separators[usize::from(byte)]).filter_map(|piece| {
        let kept = piece.iter().position(is_kept)?..=piece.iter().rposition(is_kept)?;
        Some(Value::Text(piece[kept].to_vec()))
    });
    Ok(Value::List(pieces.take(PIECES_MAX).collect()))
}

fn timefmt(call: &Call<'_>) -> Result<Value, Error> {
    let pattern = call.text_or(1, b"%FT%TZ")?;
    let time = call.value(0)?.number().and_then(Time::of);
    Ok(time.and_then(|time| time.format(&pattern)).map_or(Value::Null, Value::Text))
}

fn parsetime(call: &Call<'_>) -> Result<Value, Error> {
    let unix = time::parse(&call.text(0)?, &call.text(1)?);
    Ok(unix.map_or(Value::Null, |unix| Value::Number(unix as f64)))
}

/// The meters between two points. Each is a text `longitude,latitude` or two numbers.
fn geodistance(call: &Call<'_>) -> Result<Value, Error> {
    let mut degrees = Vec::with_capacity(4);
    for position in 0..call.args.len() {
        let value = call.value(position)?;
        match (value.number(), value.text()) {
            (None, Some(text)) if degrees.len() % 2 == 0 => {
                let halves = text.splitn(2, |byte| matches!(byte, b',' | b' '));
                degrees.extend(halves.map(|half| parse_double(half.trim_ascii())));
            }
            (number, _) => degrees.push(number),
        }
    }
    let [Some(from_x), Some(from_y), Some(to_x), Some(to_y)] = degrees[..] else {
        return Ok(Value::Number(f64::NAN));
    };
    let from = Point { longitude: from_x, latitude: from_y };
    let meters = from.meters_to(Point { longitude: to_x, latitude: to_y });
    Ok(Value::Number((meters * 100.0).round() / 100.0))
}
