//! Commands that reply with values.

use super::reply::{Format, Room, each};
use super::{BY_SIZE, JSON, NO_PATH, READ, path_at, read, select, wrong_arity};
use super::{limits_for, memory_limits};
use crate::modules::keys;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_json::{Document, Error, Limits, Matches, Path, Style, Writer};
use tessera_resp::Reply;
use tessera_table::{Args, Done, Fail};

pub(super) const GET: CommandEntry =
    CommandEntry::new("json.get", -2, get).flags(READ).keys(1, 1, 1).doc(
        JSON,
        "1.0.0",
        BY_SIZE,
        "Returns the values at the given paths as JSON text.",
        "key [INDENT indent] [NEWLINE newline] [SPACE space] [NOESCAPE] [FORMAT format] [path ...]",
    );
pub(super) const MGET: CommandEntry =
    CommandEntry::new("json.mget", -3, mget).flags(READ).keys(1, -2, 1).doc(
        JSON,
        "1.0.0",
        BY_SIZE,
        "Returns the values at a path in several documents.",
        "key [key ...] path",
    );
pub(super) const RESP: CommandEntry = CommandEntry::new("json.resp", -2, resp)
    .flags(READ)
    .keys(1, 1, 1)
    .doc(JSON, "1.0.0", BY_SIZE, "Returns JSON values as nested RESP arrays.", "key [path]");

/// The arguments of JSON.GET.
struct Request<'a> {
    paths: SmallVec<&'a [u8], 2>,
    style: Style<'a>,
    format: Format,
}

impl<'a> Request<'a> {
    fn parse(args: Args<'a>, reply: &Reply) -> Result<Request<'a>, Fail> {
        let mut request =
            Request { paths: SmallVec::new(), style: Style::default(), format: Format::Text };
        let mut words = args.from(2);
        while let Some(word) = words.next() {
            let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
            let mut value = || words.next().ok_or_else(|| wrong_arity("json.get"));
            if is("indent") {
                request.style.indent = value()?;
            } else if is("newline") {
                request.style.newline = value()?;
            } else if is("space") {
                request.style.space = value()?;
            } else if is("format") {
                request.format = match Format::parse(value()?, b"STRING")?.checked(reply) {
                    // In RESP2, Redis ignores the option behind a path.
                    Err(_) if !request.paths.is_empty() => Format::Text,
                    format => format?,
                };
            } else if !is("noescape") {
                request.paths.push(word);
            }
        }
        if request.paths.is_empty() {
            request.paths.push(b".");
        }
        Ok(request)
    }
}

fn get(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let request = Request::parse(args, cx.reply)?;
    let Some(held) = read(db, db.key(args.at(1), 0))? else {
        cx.reply.null();
        return Ok(());
    };
    held.with(|document| match (&request.paths[..], request.format) {
        ([path], Format::Text) => {
            let path = Path::parse(path)?;
            let limits =
                &if request.style.is_compact() { limits_for(cx, &path) } else { memory_limits(cx) };
            let matches = select(&path, document, limits)?;
            if path.is_legacy() && matches.is_empty() {
                return Err(NO_PATH);
            }
            let room = Room::of(cx.reply).beside(&matches, limits.memory(document));
            reply_text(cx.reply, room, &request.style, &path, &matches)
        }
        (_, format) => {
            let limits = &memory_limits(cx);
            match format {
                Format::Text => reply_by_path(cx.reply, &request, document, limits),
                _ => reply_expanded(cx.reply, &request, document, limits),
            }
        }
    })
}

/// Writes the first match for a legacy path, and otherwise an array of all.
#[inline]
fn write(writer: &mut Writer<'_>, is_legacy: bool, matches: &Matches<'_>) -> Result<(), Error> {
    match is_legacy {
        true => writer.node(matches[0].node),
        false => writer.array(matches.iter(), |writer, it| writer.node(it.node)),
    }
}

#[inline]
fn reply_text(
    reply: &mut Reply,
    room: Room,
    style: &Style<'_>,
    path: &Path<'_>,
    matches: &Matches<'_>,
) -> Done {
    match path.is_legacy() {
        true => room.expect(reply, &matches[..1], style, 0)?,
        false => room.expect(reply, matches, style, 1)?,
    }
    room.text(reply, style, |writer| write(writer, path.is_legacy(), matches))
}

/// Replies with an object that has a member for each path. One JSONPath makes all count as such.
fn reply_by_path(
    reply: &mut Reply,
    request: &Request<'_>,
    whole: &Document,
    limits: &Limits,
) -> Done {
    let (mut work, mut seen) = (limits.work(whole), BTreeSet::new());
    let (mut members, mut is_legacy) = (Vec::new(), true);
    for &text in request.paths.iter().filter(|text| seen.insert(**text)) {
        let path = Path::parse(text)?;
        is_legacy &= path.is_legacy();
        members.push((text, path.select(whole, &mut work)?));
    }
    if is_legacy && members.iter().any(|(_, matches)| matches.is_empty()) {
        return Err(NO_PATH);
    }
    let room = Room::of(reply).within(work.bytes_left());
    let texts = members.iter().flat_map(|(_, all)| &all[..if is_legacy { 1 } else { all.len() }]);
    room.expect_bytes(reply, texts.map(|it| it.node.text_len()).sum())?;
    room.text(reply, &request.style, |writer| {
        writer.object(members.into_iter(), |writer, matches| write(writer, is_legacy, &matches))
    })
}

/// Replies with an array of matches for each path.
fn reply_expanded(
    reply: &mut Reply,
    request: &Request<'_>,
    whole: &Document,
    limits: &Limits,
) -> Done {
    let (mut work, room) = (limits.work(whole), Room::of(reply));
    reply.array(request.paths.len());
    for text in &request.paths {
        let matches = Path::parse(text)?.select(whole, &mut work)?;
        let room = room.within(work.bytes_left());
        room.expect(reply, &matches, &Style::default(), 0)?;
        each(reply, matches.iter().map(Some), |reply, it| {
            room.value(reply, it.node, request.format, &request.style)
        })?;
    }
    Ok(())
}

fn mget(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let last = args.len() - 1;
    let limits = &memory_limits(cx).shared_by(args.len() - 2);
    let room = Room::of(cx.reply);
    let mut memory = 0;
    // As in Redis, a malformed path finds nothing, and a key of another type counts as missing.
    let path = path_at(args, last).ok();
    cx.reply.array(last - 1);
    for (ordinal, key) in args.range(1, last).enumerate() {
        let (Some(path), Ok(Some(held))) = (&path, keys::read(db, db.key(key, ordinal))) else {
            cx.reply.null();
            continue;
        };
        held.with(|document| {
            let matches = select(path, document, limits)?;
            if path.is_legacy() && matches.is_empty() {
                cx.reply.null();
                return Ok(());
            }
            memory = limits.memory(document).max(memory);
            reply_text(cx.reply, room.beside(&matches, memory), &Style::default(), path, &matches)
        })?;
    }
    Ok(())
}

fn resp(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let Some(held) = read(db, db.key(args.at(1), 0))? else {
        cx.reply.null();
        return Ok(());
    };
    let path = path_at(args, 2)?;
    let limits = &limits_for(cx, &path);
    held.with(|document| {
        let matches = select(&path, document, limits)?;
        let room = Room::of(cx.reply).beside(&matches, limits.memory(document));
        if path.is_legacy() {
            return room.resp(cx.reply, matches.first().ok_or(NO_PATH)?.node);
        }
        room.expect(cx.reply, &matches, &Style::default(), 0)?;
        each(cx.reply, matches.iter().map(Some), |reply, it| room.resp(reply, it.node))
    })
}
