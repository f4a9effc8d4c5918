//! Commands that change arrays.

use super::reply::{Format, Room, count, null, results};
use super::{BY_SIZE, NO_ARRAY, integer, limits, nearest, path_at, update};
use crate::{Change, Document, Style};
use smallvec::SmallVec;
use tessera_datatype::KeyUse::{Delete, Insert, ReadDelete};
use tessera_datatype::{Call, Command, Done, Error as Fail};

pub(super) const ARRAPPEND: Command = Command::new("json.arrappend", -4, Insert, arrappend).doc(
    BY_SIZE,
    "Appends values to JSON arrays.",
    "key path value [value ...]",
);
pub(super) const ARRINSERT: Command = Command::new("json.arrinsert", -5, Insert, arrinsert).doc(
    BY_SIZE,
    "Inserts values into JSON arrays, before a position.",
    "key path index value [value ...]",
);
pub(super) const ARRPOP: Command = Command::new("json.arrpop", -2, ReadDelete, arrpop).doc(
    BY_SIZE,
    "Pops a value from JSON arrays, by default the last.",
    "key [FORMAT format] [path [index]]",
);
pub(super) const ARRTRIM: Command = Command::new("json.arrtrim", 5, Delete, arrtrim).doc(
    BY_SIZE,
    "Trims JSON arrays to a range.",
    "key path start stop",
);

fn arrappend(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    insert(call, args, None)
}

fn arrinsert(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    insert(call, args, Some(integer(args[3])?))
}

/// Inserts the values before an index, or without one at the end.
fn insert(call: &mut Call<'_>, args: &[&[u8]], index: Option<i64>) -> Done {
    let (first, event) =
        if index.is_some() { (4, "json.arrinsert") } else { (3, "json.arrappend") };
    let (path, limits) = (path_at(args, 2)?, limits(call.cx()));
    let values = args[first..].iter().map(|text| Document::parse(text, limits, None));
    let values: SmallVec<Document, 1> = values.collect::<Result<_, _>>()?;
    let lengths = update(call, (args[1], &path), event, |node| {
        if !node.is_array() {
            return Ok((None, None));
        }
        let len = node.len();
        let index = index.unwrap_or(len as i64);
        match usize::try_from(if index < 0 { len as i64 + index } else { index }) {
            Ok(at) if at <= len => {
                Ok((Some(Change::Insert(at, &values)), Some(len + values.len())))
            }
            _ => Err(Fail::new("ERR index out of bounds")),
        }
    })?;
    results(call.cx().reply(), &path, lengths, NO_ARRAY, count)
}

fn arrpop(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (format, at) = match args.get(3) {
        // Redis sends FORMAT to its replicas, which have no use for the reply.
        Some(_) if args[2].eq_ignore_ascii_case(b"format") && call.cx().is_from_primary() => {
            (Format::Text, 4)
        }
        Some(word) if args[2].eq_ignore_ascii_case(b"format") => {
            (Format::parse(word, b"STRINGS")?.checked(call.cx().reply())?, 4)
        }
        _ => (Format::Text, 2),
    };
    let path = path_at(args, at)?;
    if path.is_legacy() && format != Format::Text {
        return Err(Fail::new("ERR Legacy paths are supported only with FORMAT STRINGS"));
    }
    // As in Redis, an index that is no integer names the last value.
    let index = args.get(at + 1).and_then(|arg| integer(arg).ok()).unwrap_or(-1);
    let popped = update(call, (args[1], &path), "json.arrpop", |node| {
        if !node.is_array() || node.is_empty() {
            return Ok((None, node.is_array().then_some(None)));
        }
        let position = nearest(index, node.len());
        let value = node.entries_from(position).next().map(|(_, value)| value.to_document());
        Ok((Some(Change::Remove(position)), Some(value)))
    })?;
    if at > 2 && popped.iter().flatten().any(Option::is_some) {
        // FORMAT needs RESP3, which those who replay the log do not speak.
        call.cx().propagate_instead(&|| {
            let mut words: Vec<_> =
                args[..2].iter().chain(&args[at..]).map(|it| it.to_vec()).collect();
            if let Some(path) = words.get_mut(2).filter(|it| it.eq_ignore_ascii_case(b"format")) {
                path.insert(0, b'.');
            }
            vec![words]
        });
    }
    results(call.cx().reply(), &path, popped, NO_ARRAY, |reply, value| match value {
        // The values were parts of one document, so the reply cannot be too long.
        Some(value) => Room::of(reply).value(reply, value.node(), format, &Style::default()),
        None => null(reply),
    })
}

fn arrtrim(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (path, start, stop) = (path_at(args, 2)?, integer(args[3])?, integer(args[4])?);
    let lengths = update(call, (args[1], &path), "json.arrtrim", |node| {
        if !node.is_array() || node.is_empty() {
            return Ok((None, node.is_array().then_some(0)));
        }
        let len = node.len();
        let range = nearest(start, len)..nearest(stop, len) + 1;
        let range = if start >= len as i64 || range.is_empty() { 0..0 } else { range };
        let kept = range.len();
        Ok(((kept < len).then_some(Change::Keep(range)), Some(kept)))
    })?;
    results(call.cx().reply(), &path, lengths, NO_ARRAY, count)
}
