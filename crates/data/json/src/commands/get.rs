//! Commands that reply with values.

use super::reply::{Format, Room, each, null};
use super::{BY_SIZE, NO_PATH, limits_for, memory_limits, path_at, read, select};
use crate::{Document, Error, Limits, Matches, Path, Style, Writer};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use tessera_datatype::KeyUse::Read;
use tessera_datatype::{Call, Command, Done, Error as Fail, Keys};
use tessera_resp::Reply;

pub(super) const GET: Command = Command::new("json.get", -2, Read, get).doc(
    BY_SIZE,
    "Returns the values at the given paths as JSON text.",
    "key [INDENT indent] [NEWLINE newline] [SPACE space] [NOESCAPE] [FORMAT format] [path ...]",
);
pub(super) const MGET: Command = Command::new("json.mget", -3, Read, mget)
    .keys(Keys::AllButLast)
    .doc(BY_SIZE, "Returns the values at a path in several documents.", "key [key ...] path");
pub(super) const RESP: Command = Command::new("json.resp", -2, Read, resp).doc(
    BY_SIZE,
    "Returns JSON values as nested RESP arrays.",
    "key [path]",
);

/// The arguments of JSON.GET.
struct Request<'a> {
    paths: SmallVec<&'a [u8], 2>,
    style: Style<'a>,
    format: Format,
}

impl<'a> Request<'a> {
    fn parse(args: &[&'a [u8]], reply: &Reply) -> Result<Request<'a>, Fail> {
        let mut request =
            Request { paths: SmallVec::new(), style: Style::default(), format: Format::Text };
        let mut words = args[2..].iter().copied();
        while let Some(word) = words.next() {
            let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
            let mut value = || words.next().ok_or(Fail::Arity);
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

fn get(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let request = Request::parse(args, call.cx().reply())?;
    let found = read(call, args[1], |document, cx| match (&request.paths[..], request.format) {
        ([path], Format::Text) => {
            let path = Path::parse(path)?;
            let limits =
                &if request.style.is_compact() { limits_for(cx, &path) } else { memory_limits(cx) };
            let matches = select(&path, document, limits)?;
            if path.is_legacy() && matches.is_empty() {
                return Err(NO_PATH);
            }
            let room = Room::of(cx.reply()).beside(&matches, limits.memory(document));
            reply_text(cx.reply(), room, &request.style, &path, &matches)
        }
        (_, format) => {
            let limits = &memory_limits(cx);
            match format {
                Format::Text => reply_by_path(cx.reply(), &request, document, limits),
                _ => reply_expanded(cx.reply(), &request, document, limits),
            }
        }
    })?;
    found.map_or_else(|| null(call.cx().reply()), Ok)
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

fn mget(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let last = args.len() - 1;
    let limits = &memory_limits(call.cx()).shared_by(args.len() - 2);
    let room = Room::of(call.cx().reply());
    let mut memory = 0;
    // As in Redis, a malformed path finds nothing, and a key of another type counts as missing.
    let path = path_at(args, last).ok();
    call.cx().reply().array(last - 1);
    for key in &args[1..last] {
        let found = call.read(key, |document: &Document, cx| {
            let Some(path) = &path else { return null(cx.reply()) };
            let matches = select(path, document, limits)?;
            if path.is_legacy() && matches.is_empty() {
                return null(cx.reply());
            }
            memory = limits.memory(document).max(memory);
            reply_text(cx.reply(), room.beside(&matches, memory), &Style::default(), path, &matches)
        });
        match found {
            Ok(Some(())) => {}
            Ok(None) | Err(Fail::WrongType) => call.cx().reply().null(),
            Err(fail) => return Err(fail),
        }
    }
    Ok(())
}

fn resp(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = read(call, args[1], |document, cx| {
        let path = path_at(args, 2)?;
        let (limits, reply) = (&limits_for(cx, &path), cx.reply());
        let matches = select(&path, document, limits)?;
        let room = Room::of(reply).beside(&matches, limits.memory(document));
        if path.is_legacy() {
            return room.resp(reply, matches.first().ok_or(NO_PATH)?.node);
        }
        room.expect(reply, &matches, &Style::default(), 0)?;
        each(reply, matches.iter().map(Some), |reply, it| room.resp(reply, it.node))
    })?;
    found.map_or_else(|| null(call.cx().reply()), Ok)
}
