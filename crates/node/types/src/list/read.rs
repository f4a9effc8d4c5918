//! Looking at elements by their number.

use super::{LIST, READ, READ_FAST, range, reply_element};
use std::ops::ControlFlow;
use tessera_collections::{Collection, Direction, List};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_resp::Reply;
use tessera_table::values::integer;
use tessera_table::{Args, Done, KeyUse};

pub(super) const LLEN: CommandEntry = CommandEntry::new("llen", 2, llen)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO])
    .doc(LIST, "1.0.0", "O(1)", "Returns a list's length.", "key");
pub(super) const LINDEX: CommandEntry =
    CommandEntry::new("lindex", 3, lindex).flags(READ).keys(1, 1, 1).doc(
        LIST,
        "1.0.0",
        "O(N) for N nodes from the nearer end",
        "Returns the element at an index; -1 is the last.",
        "key index",
    );
pub(super) const LRANGE: CommandEntry =
    CommandEntry::new("lrange", 4, lrange).flags(READ).keys(1, 1, 1).doc(
        LIST,
        "1.0.0",
        "O(S+N) for N elements, starting S nodes from the nearer end",
        "Returns the list elements between two indexes.",
        "key start stop",
    );

fn llen(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = db.read_as::<List>(db.key(args.at(1), 0))?;
    cx.reply.integer(found.map_or(0, |found| found.get().len() as i64));
    Ok(())
}

fn lindex(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let Some(found) = db.read_as::<List>(db.key(args.at(1), 0))? else {
        cx.reply.null();
        return Ok(());
    };
    let index = integer(args.at(2))?;
    if found.get().with(index, |element| reply_element(cx.reply, element)).is_none() {
        cx.reply.null();
    }
    Ok(())
}

fn lrange(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (start, stop) = (integer(args.at(2))?, integer(args.at(3))?);
    let Some(found) = db.read_as::<List>(db.key(args.at(1), 0))? else {
        cx.reply.array(0);
        return Ok(());
    };
    let list = found.get();
    match range(list.len(), start, stop) {
        Some((start, count)) => reply_elements(cx.reply, &list, start, count, Direction::Forward),
        None => cx.reply.array(0),
    }
    Ok(())
}

/// Replies with `count` elements, which are there, from number `start` on in this direction.
pub(super) fn reply_elements(
    reply: &mut Reply,
    list: &List,
    start: usize,
    count: usize,
    direction: Direction,
) {
    reply.array(count);
    let mut left = count;
    list.visit(start, direction, |element| {
        reply_element(reply, element);
        left -= 1;
        if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
}
