//! Commands that change numbers, booleans and strings.

use super::reply::{self, Room, count, each, results};
use super::{BY_PATH, BY_SIZE, NO_KEY, NOT_A_STRING};
use super::{commit, hold, limits, limits_for, note_change, path_at, update};
use crate::{Change, Document, Operation, Path, Scalars, Shape, Style, replace_scalars};
use std::borrow::Cow;
use tessera_datatype::KeyUse::ReadUpdate;
use tessera_datatype::{Call, Command, Done, Error as Fail, Handler};

const fn arithmetic(name: &'static str, handler: Handler, summary: &'static str) -> Command {
    let command = Command::new(name, 4, ReadUpdate, handler).needs_no_memory();
    command.doc(BY_PATH, summary, "key path value")
}

pub(super) const NUMINCRBY: Command = arithmetic(
    "json.numincrby",
    |call, args| calculate(call, args, "json.numincrby", Operation::Add),
    "Adds to JSON numbers.",
);
pub(super) const NUMMULTBY: Command = arithmetic(
    "json.nummultby",
    |call, args| calculate(call, args, "json.nummultby", Operation::Multiply),
    "Multiplies JSON numbers.",
);
pub(super) const NUMPOWBY: Command = arithmetic(
    "json.numpowby",
    |call, args| calculate(call, args, "json.numpowby", Operation::Power),
    "Raises JSON numbers to a power.",
);
pub(super) const TOGGLE: Command = Command::new("json.toggle", 3, ReadUpdate, toggle)
    .needs_no_memory()
    .since("2.0.0")
    .doc(BY_PATH, "Negates JSON booleans.", "key path");
pub(super) const STRAPPEND: Command = Command::new("json.strappend", -3, ReadUpdate, strappend)
    .doc(BY_SIZE, "Appends to JSON strings.", "key [path] value");

/// Replaces the numbers or booleans that a path selects in the first key, and returns the new ones.
fn replace(
    call: &mut Call<'_>,
    (key, path): (&[u8], &Path<'_>),
    event: &'static str,
    plan: impl Fn(Shape<'_>) -> Result<Option<Shape<'static>>, Fail>,
) -> Result<Scalars, Fail> {
    let limits = &limits_for(call.cx(), path);
    let found = hold(call, key, |mut held, cx| {
        let (pending, results) =
            held.with(|document| replace_scalars(document, path, limits, plan))?;
        if commit(&mut held, pending) {
            note_change(cx, event, key);
        }
        Ok(results)
    });
    found?.ok_or(NO_KEY)
}

fn calculate(
    call: &mut Call<'_>,
    args: &[&[u8]],
    event: &'static str,
    operation: Operation,
) -> Done {
    let path = path_at(args, 2)?;
    // As in Redis, a bad operand is an error only once a number is found.
    let operand = Document::parse(args[3], limits(call.cx()), None);
    let new = replace(call, (args[1], &path), event, |shape| {
        let Shape::Number(old) = shape else { return Ok(None) };
        let Shape::Number(operand) = operand.as_ref().map_err(Clone::clone)?.node().shape() else {
            return Err(Fail::new("ERR bad input number"));
        };
        Ok(Some(Shape::Number(old.apply(operation, operand)?)))
    })?;
    let numbers = || {
        new.iter().map(|shape| if let Shape::Number(number) = shape { Some(number) } else { None })
    };
    let cx = call.cx();
    if cx.is_resp3() {
        return each(cx.reply(), numbers(), |reply, number| {
            reply::number(reply, number);
            Ok(())
        });
    }
    let last = if path.is_legacy() { numbers().flatten().last() } else { None };
    if path.is_legacy() && last.is_none() {
        return Err(Fail::new("ERR Path does not exist or does not contains a number"));
    }
    Room::of(cx.reply()).text(cx.reply(), &Style::default(), |writer| match path.is_legacy() {
        true => writer.number(last),
        false => writer.array(numbers(), |writer, number| writer.number(number)),
    })
}

fn toggle(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let path = path_at(args, 2)?;
    let new = replace(call, (args[1], &path), "json.toggle", |shape| match shape {
        Shape::Bool(old) => Ok(Some(Shape::Bool(!old))),
        _ => Ok(None),
    })?;
    let values = new.iter().map(|shape| if let Shape::Bool(it) = shape { Some(it) } else { None });
    let none = Fail::new("ERR Path does not exist or not a bool");
    results(call.cx().reply(), &path, values, none, |reply, value| {
        match path.is_legacy() {
            true => reply.bulk(if value { b"true" } else { b"false" }),
            false => reply.integer(value.into()),
        }
        Ok(())
    })
}

fn strappend(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (path, suffix) = match args.get(3) {
        Some(&suffix) => (path_at(args, 2)?, suffix),
        None => (Path::parse(b".")?, args[2]),
    };
    let suffix = Document::parse(suffix, limits(call.cx()), None);
    let lengths = update(call, (args[1], &path), "json.strappend", |node| {
        let Shape::String(old) = node.shape() else { return Ok((None, None)) };
        match suffix.as_ref().map_err(Clone::clone)?.node().shape() {
            Shape::String([]) => Ok((None, Some(old.len()))),
            Shape::String(suffix) => {
                let new = Cow::Owned(Document::of_strings(old, suffix));
                Ok((Some(Change::Replace(new)), Some(old.len() + suffix.len())))
            }
            _ => Err(NOT_A_STRING),
        }
    })?;
    results(
        call.cx().reply(),
        &path,
        lengths,
        Fail::new("ERR Path does not exist or not a string"),
        count,
    )
}
