//! Commands that change numbers, booleans and strings.

use super::reply::{self, Room, count, each, results};
use super::{BY_PATH, BY_SIZE, GROW, JSON, NOT_A_STRING, error, limits, path_at, update};
use super::{NO_KEY, commit, find, limits_for, note_change};
use std::borrow::Cow;
use tessera_engine::{CommandEntry, Cx, Db, Handler};
use tessera_json::{Change, Document, Operation, Path, Scalars, Shape, Style, replace_scalars};
use tessera_resp::Protocol;
use tessera_table::{Args, Done, Fail, Flags};

const fn arithmetic(name: &'static str, handler: Handler, summary: &'static str) -> CommandEntry {
    let command = CommandEntry::new(name, 4, handler).flags(Flags::WRITE).keys(1, 1, 1);
    command.doc(JSON, "1.0.0", BY_PATH, summary, "key path value")
}

pub(super) const NUMINCRBY: CommandEntry = arithmetic(
    "json.numincrby",
    |db, cx, args| calculate(db, cx, args, "json.numincrby", Operation::Add),
    "Adds to JSON numbers.",
);
pub(super) const NUMMULTBY: CommandEntry = arithmetic(
    "json.nummultby",
    |db, cx, args| calculate(db, cx, args, "json.nummultby", Operation::Multiply),
    "Multiplies JSON numbers.",
);
pub(super) const NUMPOWBY: CommandEntry = arithmetic(
    "json.numpowby",
    |db, cx, args| calculate(db, cx, args, "json.numpowby", Operation::Power),
    "Raises JSON numbers to a power.",
);
pub(super) const TOGGLE: CommandEntry = CommandEntry::new("json.toggle", 3, toggle)
    .flags(Flags::WRITE)
    .keys(1, 1, 1)
    .doc(JSON, "2.0.0", BY_PATH, "Negates JSON booleans.", "key path");
pub(super) const STRAPPEND: CommandEntry = CommandEntry::new("json.strappend", -3, strappend)
    .flags(GROW)
    .keys(1, 1, 1)
    .doc(JSON, "1.0.0", BY_SIZE, "Appends to JSON strings.", "key [path] value");

/// Replaces the numbers or booleans that a path selects in the first key, and returns the new ones.
fn replace(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    (key, path): (&[u8], &Path<'_>),
    event: &'static str,
    plan: impl Fn(Shape<'_>) -> Result<Option<Shape<'static>>, Fail>,
) -> Result<Scalars, Fail> {
    let limits = &limits_for(cx, path);
    let mut held = find(db, db.key(key, 0))?.ok_or(NO_KEY)?;
    let (pending, results) = held.with(|document| replace_scalars(document, path, limits, plan))?;
    if commit(&mut held, pending) {
        note_change(cx, event, key);
    }
    Ok(results)
}

fn calculate(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    event: &'static str,
    operation: Operation,
) -> Done {
    let path = path_at(args, 2)?;
    // As in Redis, a bad operand is an error only once a number is found.
    let operand = Document::parse(args.at(3), limits(cx), None);
    let new = replace(db, cx, (args.at(1), &path), event, |shape| {
        let Shape::Number(old) = shape else { return Ok(None) };
        let Shape::Number(operand) = operand.as_ref().map_err(Clone::clone)?.node().shape() else {
            return Err(error("ERR bad input number"));
        };
        Ok(Some(Shape::Number(old.apply(operation, operand)?)))
    })?;
    let numbers = || {
        new.iter().map(|shape| if let Shape::Number(number) = shape { Some(number) } else { None })
    };
    if cx.reply.protocol == Protocol::Resp3 {
        return each(cx.reply, numbers(), |reply, number| {
            reply::number(reply, number);
            Ok(())
        });
    }
    let last = if path.is_legacy() { numbers().flatten().last() } else { None };
    if path.is_legacy() && last.is_none() {
        return Err(error("ERR Path does not exist or does not contains a number"));
    }
    Room::of(cx.reply).text(cx.reply, &Style::default(), |writer| match path.is_legacy() {
        true => writer.number(last),
        false => writer.array(numbers(), |writer, number| writer.number(number)),
    })
}

fn toggle(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let path = path_at(args, 2)?;
    let new = replace(db, cx, (args.at(1), &path), "json.toggle", |shape| match shape {
        Shape::Bool(old) => Ok(Some(Shape::Bool(!old))),
        _ => Ok(None),
    })?;
    let values = new.iter().map(|shape| if let Shape::Bool(it) = shape { Some(it) } else { None });
    let none = error("ERR Path does not exist or not a bool");
    results(cx.reply, &path, values, none, |reply, value| {
        match path.is_legacy() {
            true => reply.bulk(if value { b"true" } else { b"false" }),
            false => reply.integer(value.into()),
        }
        Ok(())
    })
}

fn strappend(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (path, suffix) = match args.get(3) {
        Some(suffix) => (path_at(args, 2)?, suffix),
        None => (Path::parse(b".")?, args.at(2)),
    };
    let suffix = Document::parse(suffix, limits(cx), None);
    let lengths = update(db, cx, (args.at(1), &path), "json.strappend", |node| {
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
    results(cx.reply, &path, lengths, error("ERR Path does not exist or not a string"), count)
}
