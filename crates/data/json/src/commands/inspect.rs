//! Commands that tell something about values.

use super::reply::{Room, count, each};
use super::{BY_PATH, BY_SIZE, NO_ARRAY, NO_KEY, NO_OBJECT, NO_PATH, NOT_A_STRING};
use super::{integer, limits, limits_for, nearest, path_at, read, select};
use crate::{Document, Node, Number, Shape};
use tessera_datatype::KeyUse::{Inspect, Read};
use tessera_datatype::{Call, Command, Done, Error as Fail, Handler, Keys};
use tessera_resp::Reply;

const fn command(name: &'static str, handler: Handler, summary: &'static str) -> Command {
    Command::new(name, -2, Read, handler).doc(BY_PATH, summary, "key [path]")
}

pub(super) const TYPE: Command = command("json.type", type_, "Returns the types of JSON values.");
pub(super) const STRLEN: Command =
    command("json.strlen", strlen, "Returns the lengths of JSON strings, in bytes.");
pub(super) const ARRLEN: Command =
    command("json.arrlen", arrlen, "Returns the lengths of JSON arrays.");
pub(super) const OBJLEN: Command =
    command("json.objlen", objlen, "Counts the members of JSON objects.");
pub(super) const OBJKEYS: Command = Command::new("json.objkeys", -2, Read, objkeys).doc(
    BY_SIZE,
    "Returns the member names of JSON objects.",
    "key [path]",
);
pub(super) const ARRINDEX: Command = Command::new("json.arrindex", -4, Read, arrindex).doc(
    BY_SIZE,
    "Returns the first position of a value in JSON arrays.",
    "key path value [start [stop]]",
);
pub(super) const DEBUG: Command = Command::container("json.debug", &[HELP, MEMORY]).doc(
    "Depends on subcommand.",
    "Inspects JSON documents.",
    "",
);
const HELP: Command = Command::new("help", 2, Inspect, help).keys(Keys::None).doc(
    "O(1)",
    "Shows the subcommands.",
    "",
);
const MEMORY: Command = Command::new("memory", -3, Inspect, memory).keys(Keys::Second).doc(
    BY_PATH,
    "Returns the size of JSON values in bytes.",
    "key [path]",
);

/// The errors of a command. Where one is `None`, the reply is a null.
struct Misses {
    /// A JSONPath has no key.
    key: Option<Fail>,
    /// A legacy path has no key.
    legacy_key: Option<Fail>,
    /// A legacy path has no match.
    path: Option<Fail>,
    /// The first match of a legacy path has the wrong type.
    shape: Option<Fail>,
}

/// Replies with what `look` finds in each match. A legacy path looks at the first only.
fn inspect(
    call: &mut Call<'_>,
    args: &[&[u8]],
    misses: Misses,
    fits: fn(Shape<'_>) -> bool,
    mut look: impl FnMut(&mut Reply, Node<'_>) -> Done,
) -> Done {
    let path = path_at(args, 2)?;
    let limits = &limits_for(call.cx(), &path);
    let miss = |reply: &mut Reply, fail: Option<Fail>| {
        reply.null();
        fail.map_or(Ok(()), Err)
    };
    let found = read(call, args[1], |document, cx| {
        let matches = select(&path, document, limits)?;
        let mut fitting = matches.iter().map(|it| fits(it.node.shape()).then_some(it.node));
        if !path.is_legacy() {
            let room = Room::of(cx.reply()).beside(&matches, limits.memory(document));
            return each(cx.reply(), fitting, |reply, node| {
                look(reply, node)?;
                Ok(room.check(reply)?)
            });
        }
        match fitting.next() {
            Some(Some(node)) => look(cx.reply(), node),
            Some(None) => miss(cx.reply(), misses.shape),
            None => miss(cx.reply(), misses.path),
        }
    })?;
    match found {
        Some(()) => Ok(()),
        None if path.is_legacy() => miss(call.cx().reply(), misses.legacy_key),
        None => miss(call.cx().reply(), misses.key),
    }
}

fn type_(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if call.cx().is_resp3() {
        call.cx().reply().array(1);
    }
    let misses = Misses { key: None, legacy_key: None, path: None, shape: None };
    let name = |reply: &mut Reply, node: Node<'_>| {
        reply.bulk(match node.shape() {
            Shape::Null => b"null",
            Shape::Bool(_) => b"boolean",
            Shape::Number(Number::Float(_)) => b"number",
            Shape::Number(_) => b"integer",
            Shape::String(_) => b"string",
            Shape::Array => b"array",
            Shape::Object => b"object",
        });
        Ok(())
    };
    inspect(call, args, misses, |_| true, name)
}

fn is_array(shape: Shape<'_>) -> bool {
    shape == Shape::Array
}

fn is_object(shape: Shape<'_>) -> bool {
    shape == Shape::Object
}

fn length(reply: &mut Reply, node: Node<'_>) -> Done {
    count(reply, if let Shape::String(text) = node.shape() { text.len() } else { node.len() })
}

fn strlen(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (path, shape) = (Some(NO_PATH), Some(NOT_A_STRING));
    let misses = Misses { key: Some(NO_KEY), legacy_key: None, path, shape };
    inspect(call, args, misses, |shape| matches!(shape, Shape::String(_)), length)
}

fn arrlen(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (path, shape) = (Some(NO_PATH), Some(NO_ARRAY));
    let misses = Misses { key: Some(NO_KEY), legacy_key: None, path, shape };
    inspect(call, args, misses, is_array, length)
}

fn objlen(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let shape = Some(Fail::new("WRONGTYPE wrong type of path value - expected object"));
    let misses = Misses { key: Some(NO_OBJECT), legacy_key: None, path: None, shape };
    inspect(call, args, misses, is_object, length)
}

fn objkeys(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let misses = Misses { key: Some(NO_KEY), legacy_key: None, path: None, shape: Some(NO_OBJECT) };
    let room = Room::of(call.cx().reply());
    inspect(call, args, misses, is_object, |reply, object| {
        reply.array(object.len());
        object.entries().for_each(|(name, _)| reply.bulk(name));
        Ok(room.check(reply)?)
    })
}

fn arrindex(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 6 {
        return Err(Fail::Arity);
    }
    let index_at = |at: usize| args.get(at).copied().map_or(Ok(0), integer);
    let (start, stop, limits) = (index_at(4)?, index_at(5)?, limits(call.cx()));
    let wanted = Document::parse(args[3], limits, None)?;
    let shape = Some(Fail::new("WRONGTYPE wrong type of path value - expected array"));
    let misses =
        Misses { key: Some(NO_PATH), legacy_key: Some(NO_PATH), path: Some(NO_PATH), shape };
    // One array is searched at any size. The limit is for a path that selects it many times.
    let (mut work, mut owed) = (limits.work(&wanted), 0);
    // A comparison counts the entries of a small container.
    let each = 1 + wanted.node().text_len().min(2048) / 16;
    inspect(call, args, misses, is_array, |reply, array| {
        let len = array.len();
        let first = nearest(start, len.max(1));
        let end = if stop > 0 { stop } else { len as i64 + stop }.clamp(0, len as i64) as usize;
        work.spend(std::mem::replace(&mut owed, array.text_bound() / 64 + len * each))?;
        let mut candidates = (first..end).zip(array.entries_from(first));
        let found = candidates.find(|(_, (_, value))| value.is_same(wanted.node()));
        reply.integer(found.map_or(-1, |(position, _)| position as i64));
        Ok(())
    })
}

fn help(call: &mut Call<'_>, _: &[&[u8]]) -> Done {
    let reply = call.cx().reply();
    reply.array(2);
    reply.bulk(b"MEMORY <key> [path] - reports memory usage");
    reply.bulk(b"HELP                - this message");
    Ok(())
}

fn memory(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let path = path_at(args, 3)?;
    let limits = &limits_for(call.cx(), &path);
    let sizes: Option<Vec<_>> = read(call, args[2], |document, _| {
        Ok(select(&path, document, limits)?.iter().map(|it| it.node.memory()).collect())
    })?;
    let cx = call.cx();
    match (sizes, path.is_legacy()) {
        (None, true) => count(cx.reply(), 0),
        (Some(sizes), true) => count(cx.reply(), *sizes.first().ok_or(NO_PATH)?),
        (sizes, false) => each(cx.reply(), sizes.unwrap_or_default().into_iter().map(Some), count),
    }
}
