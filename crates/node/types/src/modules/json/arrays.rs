//! Commands that change arrays.

use super::reply::{Format, Room, count, results};
use super::{BY_SIZE, GROW, JSON, NO_ARRAY, error, integer, limits, nearest, path_at, update};
use smallvec::SmallVec;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_json::{Change, Document, Style};
use tessera_table::{Args, Done, Flags, KeyUse};

pub(super) const ARRAPPEND: CommandEntry = CommandEntry::new("json.arrappend", -4, arrappend)
    .flags(GROW)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_INSERT])
    .doc(JSON, "1.0.0", BY_SIZE, "Appends values to JSON arrays.", "key path value [value ...]");
pub(super) const ARRINSERT: CommandEntry = CommandEntry::new("json.arrinsert", -5, arrinsert)
    .flags(GROW)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_INSERT])
    .doc(
        JSON,
        "1.0.0",
        BY_SIZE,
        "Inserts values into JSON arrays, before a position.",
        "key path index value [value ...]",
    );
pub(super) const ARRPOP: CommandEntry = CommandEntry::new("json.arrpop", -2, arrpop)
    .flags(Flags::WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_ACCESS_DELETE])
    .doc(
        JSON,
        "1.0.0",
        BY_SIZE,
        "Pops a value from JSON arrays, by default the last.",
        "key [FORMAT format] [path [index]]",
    );
pub(super) const ARRTRIM: CommandEntry = CommandEntry::new("json.arrtrim", 5, arrtrim)
    .flags(Flags::WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_DELETE])
    .doc(JSON, "1.0.0", BY_SIZE, "Trims JSON arrays to a range.", "key path start stop");

fn arrappend(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    insert(db, cx, args, None)
}

fn arrinsert(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    insert(db, cx, args, Some(integer(args.at(3))?))
}

/// Inserts the values before an index, or without one at the end.
fn insert(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, index: Option<i64>) -> Done {
    let (first, event) =
        if index.is_some() { (4, "json.arrinsert") } else { (3, "json.arrappend") };
    let (path, limits) = (path_at(args, 2)?, limits(cx));
    let values = args.from(first).map(|text| Document::parse(text, limits, None));
    let values: SmallVec<Document, 1> = values.collect::<Result<_, _>>()?;
    let lengths = update(db, cx, (args.at(1), &path), event, |node| {
        if !node.is_array() {
            return Ok((None, None));
        }
        let len = node.len();
        let index = index.unwrap_or(len as i64);
        match usize::try_from(if index < 0 { len as i64 + index } else { index }) {
            Ok(at) if at <= len => {
                Ok((Some(Change::Insert(at, &values)), Some(len + values.len())))
            }
            _ => Err(error("ERR index out of bounds")),
        }
    })?;
    results(cx.reply, &path, lengths, NO_ARRAY, count)
}

fn arrpop(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (format, at) = match args.get(3) {
        // Redis sends FORMAT to its replicas, which have no use for the reply.
        Some(_) if args.is(2, "format") && cx.session.is_primary => (Format::Text, 4),
        Some(word) if args.is(2, "format") => {
            (Format::parse(word, b"STRINGS")?.checked(cx.reply)?, 4)
        }
        _ => (Format::Text, 2),
    };
    let path = path_at(args, at)?;
    if path.is_legacy() && format != Format::Text {
        return Err(error("ERR Legacy paths are supported only with FORMAT STRINGS"));
    }
    // As in Redis, an index that is no integer names the last value.
    let index = args.get(at + 1).and_then(|arg| integer(arg).ok()).unwrap_or(-1);
    let popped = update(db, cx, (args.at(1), &path), "json.arrpop", |node| {
        if !node.is_array() || node.is_empty() {
            return Ok((None, node.is_array().then_some(None)));
        }
        let position = nearest(index, node.len());
        let value = node.entries_from(position).next().map(|(_, value)| value.to_document());
        Ok((Some(Change::Remove(position)), Some(value)))
    })?;
    if at > 2 && popped.iter().flatten().any(Option::is_some) {
        // FORMAT needs RESP3, which those who replay the log do not speak.
        cx.propagate_instead(|| {
            let mut words: Vec<_> = args.range(0, 2).chain(args.from(at)).map(Vec::from).collect();
            if let Some(path) = words.get_mut(2).filter(|it| it.eq_ignore_ascii_case(b"format")) {
                path.insert(0, b'.');
            }
            words
        });
    }
    results(cx.reply, &path, popped, NO_ARRAY, |reply, value| match value {
        // The values were parts of one document, so the reply cannot be too long.
        Some(value) => Room::of(reply).value(reply, value.node(), format, &Style::default()),
        None => {
            reply.null();
            Ok(())
        }
    })
}

fn arrtrim(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (path, start, stop) = (path_at(args, 2)?, integer(args.at(3))?, integer(args.at(4))?);
    let lengths = update(db, cx, (args.at(1), &path), "json.arrtrim", |node| {
        if !node.is_array() || node.is_empty() {
            return Ok((None, node.is_array().then_some(0)));
        }
        let len = node.len();
        let range = nearest(start, len)..nearest(stop, len) + 1;
        let range = if start >= len as i64 || range.is_empty() { 0..0 } else { range };
        let kept = range.len();
        Ok(((kept < len).then_some(Change::Keep(range)), Some(kept)))
    })?;
    results(cx.reply, &path, lengths, NO_ARRAY, count)
}
