//! Commands that tell something about values.

use super::reply::{Room, count, each};
use super::{BY_PATH, BY_SIZE, JSON, NO_ARRAY, NO_KEY, NO_OBJECT, NO_PATH, NOT_A_STRING, READ};
use super::{error, integer, limits, limits_for, nearest, path_at, read, select, wrong_arity};
use crate::modules::memory::with_scratch;
use tessera_engine::handlers::container::container;
use tessera_engine::{CommandEntry, Cx, Db, Handler};
use tessera_json::{Document, Node, Number, Shape};
use tessera_resp::{Protocol, Reply};
use tessera_table::{Args, Done, Fail, KeyUse};

const fn command(name: &'static str, handler: Handler, summary: &'static str) -> CommandEntry {
    let command = CommandEntry::new(name, -2, handler).flags(READ).keys(1, 1, 1);
    command.doc(JSON, "1.0.0", BY_PATH, summary, "key [path]")
}

pub(super) const TYPE: CommandEntry =
    command("json.type", type_, "Returns the types of JSON values.");
pub(super) const STRLEN: CommandEntry =
    command("json.strlen", strlen, "Returns the lengths of JSON strings, in bytes.");
pub(super) const ARRLEN: CommandEntry =
    command("json.arrlen", arrlen, "Returns the lengths of JSON arrays.");
pub(super) const OBJLEN: CommandEntry =
    command("json.objlen", objlen, "Counts the members of JSON objects.");
pub(super) const OBJKEYS: CommandEntry =
    command("json.objkeys", objkeys, "Returns the member names of JSON objects.").costs(BY_SIZE);
pub(super) const ARRINDEX: CommandEntry =
    CommandEntry::new("json.arrindex", -4, arrindex).flags(READ).keys(1, 1, 1).doc(
        JSON,
        "1.0.0",
        BY_SIZE,
        "Returns the first position of a value in JSON arrays.",
        "key path value [start [stop]]",
    );
pub(super) const DEBUG: CommandEntry = CommandEntry::new("json.debug", -2, container)
    .doc(JSON, "1.0.0", "Depends on subcommand.", "Inspects JSON documents.", "")
    .subcommands(&[
        CommandEntry::new("help", 2, help).doc(JSON, "1.0.0", "O(1)", "Shows the subcommands.", ""),
        CommandEntry::new("memory", -3, memory).flags(READ).keys(2, 2, 1).uses(&[KeyUse::RO]).doc(
            JSON,
            "1.0.0",
            BY_PATH,
            "Returns the size of JSON values in bytes.",
            "key [path]",
        ),
    ]);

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
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    misses: Misses,
    fits: fn(Shape<'_>) -> bool,
    mut look: impl FnMut(&mut Reply, Node<'_>) -> Done,
) -> Done {
    let path = path_at(args, 2)?;
    let limits = &limits_for(cx, &path);
    let miss = |reply: &mut Reply, fail: Option<Fail>| {
        reply.null();
        fail.map_or(Ok(()), Err)
    };
    let Some(held) = read(db, db.key(args.at(1), 0))? else {
        return miss(cx.reply, if path.is_legacy() { misses.legacy_key } else { misses.key });
    };
    held.with(|document| {
        let matches = select(&path, document, limits)?;
        let mut fitting = matches.iter().map(|it| fits(it.node.shape()).then_some(it.node));
        if !path.is_legacy() {
            let room = Room::of(cx.reply).beside(&matches, limits.memory(document));
            return each(cx.reply, fitting, |reply, node| {
                look(reply, node)?;
                Ok(room.check(reply)?)
            });
        }
        match fitting.next() {
            Some(Some(node)) => look(cx.reply, node),
            Some(None) => miss(cx.reply, misses.shape),
            None => miss(cx.reply, misses.path),
        }
    })
}

fn type_(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if cx.reply.protocol == Protocol::Resp3 {
        cx.reply.array(1);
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
    inspect(db, cx, args, misses, |_| true, name)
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

fn strlen(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (path, shape) = (Some(NO_PATH), Some(NOT_A_STRING));
    let misses = Misses { key: Some(NO_KEY), legacy_key: None, path, shape };
    inspect(db, cx, args, misses, |shape| matches!(shape, Shape::String(_)), length)
}

fn arrlen(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (path, shape) = (Some(NO_PATH), Some(NO_ARRAY));
    let misses = Misses { key: Some(NO_KEY), legacy_key: None, path, shape };
    inspect(db, cx, args, misses, is_array, length)
}

fn objlen(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let shape = Some(error("WRONGTYPE wrong type of path value - expected object"));
    let misses = Misses { key: Some(NO_OBJECT), legacy_key: None, path: None, shape };
    inspect(db, cx, args, misses, is_object, length)
}

fn objkeys(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let misses = Misses { key: Some(NO_KEY), legacy_key: None, path: None, shape: Some(NO_OBJECT) };
    let room = Room::of(cx.reply);
    inspect(db, cx, args, misses, is_object, |reply, object| {
        reply.array(object.len());
        object.entries().for_each(|(name, _)| reply.bulk(name));
        Ok(room.check(reply)?)
    })
}

fn arrindex(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() > 6 {
        return Err(wrong_arity("json.arrindex"));
    }
    let index_at = |at| args.get(at).map_or(Ok(0), integer);
    let (start, stop, limits) = (index_at(4)?, index_at(5)?, limits(cx));
    let wanted = Document::parse(args.at(3), limits, None)?;
    let shape = Some(error("WRONGTYPE wrong type of path value - expected array"));
    let misses =
        Misses { key: Some(NO_PATH), legacy_key: Some(NO_PATH), path: Some(NO_PATH), shape };
    // One array is searched at any size. The limit is for a path that selects it many times.
    let (mut work, mut owed) = (limits.work(&wanted), 0);
    // A comparison counts the entries of a small container.
    let each = 1 + wanted.node().text_len().min(2048) / 16;
    inspect(db, cx, args, misses, is_array, |reply, array| {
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

fn help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.array(2);
    cx.reply.bulk(b"MEMORY <key> [path] - reports memory usage");
    cx.reply.bulk(b"HELP                - this message");
    Ok(())
}

fn memory(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    with_scratch(reply_sizes, db, cx, args)
}

fn reply_sizes(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let path = path_at(args, 3)?;
    let limits = &limits_for(cx, &path);
    let sizes = |document: &Document| {
        let matches = select(&path, document, limits)?;
        Ok::<Vec<_>, Fail>(matches.iter().map(|it| it.node.memory()).collect())
    };
    let sizes = read(db, db.key(args.at(2), 0))?.map(|held| held.with(sizes)).transpose()?;
    match (sizes, path.is_legacy()) {
        (None, true) => count(cx.reply, 0),
        (Some(sizes), true) => count(cx.reply, *sizes.first().ok_or(NO_PATH)?),
        (sizes, false) => each(cx.reply, sizes.unwrap_or_default().into_iter().map(Some), count),
    }
}
