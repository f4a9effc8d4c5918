//! AROP, which computes with the 80-bit numbers that Redis has on x86-64.

use super::{answer, index, is, reply_unsigned};
use crate::Array;
use crate::tree::Visitor;
use crate::value::Value;
use std::cmp::Ordering;
use tessera_collections::LongDouble;
use tessera_datatype::{Call, Done, Error};
use tessera_resp::Reply;

#[derive(Clone, Copy)]
enum Operation<'a> {
    Sum,
    /// The number that compares so with all others.
    Extreme(Ordering),
    Bitwise(fn(i64, i64) -> i64),
    Match(Value<'a>),
    Used,
}

/// A number. Integers are exact in either form, and faster in their own.
#[derive(Clone, Copy)]
enum Number {
    Integer(i64),
    Long(LongDouble),
}

impl Number {
    #[inline]
    fn of(value: Value<'_>) -> Option<Number> {
        match value {
            Value::Integer(number) => Some(Number::Integer(number)),
            Value::Double(number) => Some(Number::Long(LongDouble::of_double(number))),
            Value::Text(text) => LongDouble::parse(text).map(Number::Long),
        }
    }

    fn long(self) -> LongDouble {
        match self {
            Number::Integer(number) => LongDouble::of_integer(number),
            Number::Long(number) => number,
        }
    }

    /// The sum; `None` for opposite infinities.
    #[inline]
    fn plus(self, other: Number) -> Option<Number> {
        if let (Number::Integer(a), Number::Integer(b)) = (self, other)
            && let Some(sum) = a.checked_add(b)
        {
            return Some(Number::Integer(sum));
        }
        let [a, b] = [self.long(), other.long()];
        match (a.is_finite(), b.is_finite()) {
            (true, true) => Some(Number::Long(a.plus(b))),
            (true, false) => Some(other),
            (false, true) => Some(self),
            (false, false) => (a == b).then_some(self),
        }
    }

    #[inline]
    fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(a), Number::Integer(b)) => Some(a.cmp(&b)),
            _ => self.long().partial_cmp(&other.long()),
        }
    }

    /// Its integer part, if it lies within 64 bits.
    #[inline]
    fn truncated(self) -> Option<i64> {
        match self {
            Number::Integer(number) => Some(number),
            Number::Long(number) => number.truncated(),
        }
    }
}

fn operation<'a>(name: &[u8], rest: &[&'a [u8]]) -> Result<Operation<'a>, Error> {
    if is(name, "MATCH") {
        let [text] = rest else { return Err(Error::new("ERR MATCH requires a value argument")) };
        return Ok(Operation::Match(Value::of(text)));
    }
    let operations = [
        ("SUM", Operation::Sum),
        ("MIN", Operation::Extreme(Ordering::Less)),
        ("MAX", Operation::Extreme(Ordering::Greater)),
        ("AND", Operation::Bitwise(|a, b| a & b)),
        ("OR", Operation::Bitwise(|a, b| a | b)),
        ("XOR", Operation::Bitwise(|a, b| a ^ b)),
        ("USED", Operation::Used),
    ];
    let found = operations.iter().find(|(word, _)| is(name, word));
    let (_, operation) = found.ok_or(Error::new("ERR unknown operation"))?;
    if rest.is_empty() { Ok(*operation) } else { Err(Error::Arity) }
}

pub(super) fn arop(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let start = index(args[2])?;
    let end = index(args[3])?;
    let operation = operation(args[4], &args[5..])?;
    answer(call, args[1], &mut |array, reply| {
        let visit = |see: Visitor| {
            if let Some(array) = array {
                array.elements.visit(start, end, see);
            }
        };
        match operation {
            Operation::Sum => sum(&visit, reply),
            Operation::Extreme(order) => extreme(&visit, order, reply),
            Operation::Bitwise(combine) => bitwise(&visit, combine, reply),
            Operation::Match(wanted) => {
                let mut count = 0;
                visit(&mut |_, value| {
                    count += i64::from(value.is_same(wanted));
                    true
                });
                reply.integer(count);
            }
            Operation::Used => {
                let count = |array: &Array| array.elements.count(start.min(end), start.max(end));
                reply_unsigned(reply, array.map_or(0, count));
            }
        }
        Ok(())
    })
}

fn sum(visit: &dyn Fn(Visitor), reply: &mut Reply) {
    let mut sum: Option<Number> = None;
    let mut is_undefined = false;
    visit(&mut |_, value| {
        if let Some(number) = Number::of(value) {
            sum = sum.map_or(Some(number), |sum| sum.plus(number));
            is_undefined = sum.is_none();
        }
        !is_undefined
    });
    if is_undefined { reply.bulk(b"nan") } else { reply_number(sum, reply) }
}

fn extreme(visit: &dyn Fn(Visitor), order: Ordering, reply: &mut Reply) {
    let mut best = None;
    visit(&mut |_, value| {
        if let Some(number) = Number::of(value)
            && best.is_none_or(|best| number.compare(best) == Some(order))
        {
            best = Some(number);
        }
        true
    });
    reply_number(best, reply);
}

fn bitwise(visit: &dyn Fn(Visitor), combine: fn(i64, i64) -> i64, reply: &mut Reply) {
    let mut bits = None;
    visit(&mut |_, value| {
        if let Some(number) = Number::of(value).and_then(Number::truncated) {
            bits = Some(bits.map_or(number, |bits| combine(bits, number)));
        }
        true
    });
    match bits {
        Some(bits) => reply.integer(bits),
        None => reply.null(),
    }
}

/// Replies with 17 significant digits.
fn reply_number(number: Option<Number>, reply: &mut Reply) {
    match number {
        Some(Number::Integer(number)) if number.unsigned_abs() < 10u64.pow(17) => {
            reply.bulk_integer(number);
        }
        Some(number) => reply.bulk(number.long().significant_text().as_bytes()),
        None => reply.null(),
    }
}
