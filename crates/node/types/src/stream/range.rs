//! XLEN, XRANGE and XREVRANGE.

use super::{READ, READ_FAST, ReadBudget, STREAM, ids, limit, reply_entries};
use tessera_collections::Stream;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const XLEN: CommandEntry = CommandEntry::new("xlen", 2, xlen)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO])
    .doc(STREAM, "5.0.0", "O(1)", "Counts a stream's entries.", "key");
pub(super) const XRANGE: CommandEntry =
    CommandEntry::new("xrange", -4, xrange).flags(READ).keys(1, 1, 1).doc(
        STREAM,
        "5.0.0",
        "O(N) for N entries returned",
        "Returns the entries in an ID range.",
        "key start end [COUNT count]",
    );
pub(super) const XREVRANGE: CommandEntry =
    CommandEntry::new("xrevrange", -4, xrevrange).flags(READ).keys(1, 1, 1).doc(
        STREAM,
        "5.0.0",
        "O(N) for N entries returned",
        "Like XRANGE, in reverse order.",
        "key end start [COUNT count]",
    );

fn xlen(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = db.read_as::<Stream>(db.key(args.at(1), 0))?;
    cx.reply.integer(found.map_or(0, |found| found.get().entries.len() as i64));
    Ok(())
}

fn xrange(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    range(db, cx, args, false)
}

fn xrevrange(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    range(db, cx, args, true)
}

fn range(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, back: bool) -> Done {
    let (start, end) = if back { (3, 2) } else { (2, 3) };
    let (start, end) = (ids::start(args.at(start))?, ids::end(args.at(end))?);
    let (mut count, mut at) = (usize::MAX, 4);
    while at < args.len() {
        if !args.is(at, "count") || at + 1 == args.len() {
            return Err(Fail::Syntax);
        }
        count = limit(integer(args.at(at + 1))?);
        at += 2;
    }
    let Some(found) = db.read_as::<Stream>(db.key(args.at(1), 0))? else {
        cx.reply.array(0);
        return Ok(());
    };
    if count == 0 {
        cx.reply.null_array();
        return Ok(());
    }
    let stream = found.get();
    if back {
        let entries = stream.entries.range_back(start, end);
        reply_entries(cx.reply, entries, count, &mut ReadBudget::default());
    } else {
        reply_entries(
            cx.reply,
            stream.entries.range(start, end),
            count,
            &mut ReadBudget::default(),
        );
    }
    Ok(())
}
