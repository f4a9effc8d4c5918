//! Changing a list elsewhere than at its ends.

use super::{LIST, TAKE, WRITE, drained, limits, range, symmetric};
use tessera_collections::{Collection, Direction, List, Side};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const LSET: CommandEntry =
    CommandEntry::new("lset", 4, lset).flags(WRITE).keys(1, 1, 1).uses(&[KeyUse::RW_UPDATE]).doc(
        LIST,
        "1.0.0",
        "O(N) for N nodes from the nearer end",
        "Replaces the list element at an index.",
        "key index element",
    );
pub(super) const LINSERT: CommandEntry = CommandEntry::new("linsert", 5, linsert)
    .flags(WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_INSERT])
    .doc(
        LIST,
        "2.2.0",
        "O(N) for N elements before the pivot",
        "Inserts an element before or after the first match of a pivot.",
        "key <BEFORE|AFTER> pivot element",
    );
pub(super) const LREM: CommandEntry =
    CommandEntry::new("lrem", 4, lrem).flags(TAKE).keys(1, 1, 1).uses(&[KeyUse::RW_DELETE]).doc(
        LIST,
        "1.0.0",
        "O(N+M) to remove M of N elements",
        "Removes the first, last (negative count) or all (0) matches of a value.",
        "key count element",
    );
pub(super) const LTRIM: CommandEntry =
    CommandEntry::new("ltrim", 4, ltrim).flags(TAKE).keys(1, 1, 1).uses(&[KeyUse::RW_DELETE]).doc(
        LIST,
        "1.0.0",
        "O(N) for N elements removed",
        "Trims a list to an index range.",
        "key start stop",
    );

fn lset(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (key, limits) = (db.key(args.at(1), 0), limits(cx));
    let mut found = db.find_as::<List>(key)?.ok_or(Fail::NoSuchKey)?;
    let index = found.get().number(integer(args.at(2))?).ok_or(Fail::IndexOutOfRange)?;
    found.edit().set(index, args.at(3), limits);
    cx.changed(1);
    super::notify_changed(cx, "lset", key);
    cx.reply.ok();
    Ok(())
}

fn linsert(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let side = if args.is(2, "after") {
        Side::After
    } else if args.is(2, "before") {
        Side::Before
    } else {
        return Err(Fail::Syntax);
    };
    let (key, limits) = (db.key(args.at(1), 0), limits(cx));
    let Some(mut found) = db.find_as::<List>(key)? else {
        cx.reply.integer(0);
        return Ok(());
    };
    let Some(pivot) = found.get().find(args.at(3), Direction::Forward) else {
        cx.reply.integer(-1);
        return Ok(());
    };
    let mut list = found.edit();
    list.insert(pivot, side, args.at(4), limits);
    let len = list.len();
    drop(list);
    cx.changed(1);
    // BLMOVEM may be waiting for one more element.
    cx.ready(key);
    super::notify_changed(cx, "linsert", key);
    cx.reply.integer(len as i64);
    Ok(())
}

fn lrem(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let count = symmetric(args.at(2))?;
    let direction = if count < 0 { Direction::Backward } else { Direction::Forward };
    let most = match count.unsigned_abs() {
        0 => usize::MAX,
        most => most as usize,
    };
    let (key, limits, text) = (db.key(args.at(1), 0), limits(cx), args.at(3));
    let found = db.find_as::<List>(key)?;
    // Most often nothing is there to be removed: that must not count as a change.
    let Some(mut found) = found.filter(|found| found.get().find(text, direction).is_some()) else {
        cx.reply.integer(0);
        return Ok(());
    };
    let removed = found.edit().remove_equal(text, direction, most, limits);
    let deleted = found.delete_if_empty();
    cx.changed(removed as u64);
    drained(cx, "lrem", key, deleted);
    cx.reply.integer(removed as i64);
    Ok(())
}

fn ltrim(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (start, stop) = (integer(args.at(2))?, integer(args.at(3))?);
    let (key, limits) = (db.key(args.at(1), 0), limits(cx));
    let Some(mut found) = db.find_as::<List>(key)? else {
        cx.reply.ok();
        return Ok(());
    };
    let len = found.get().len();
    let kept = range(len, start, stop);
    let deleted = kept.is_none();
    let removed = match kept {
        None => {
            found.delete();
            len
        }
        Some((_, count)) if count == len => 0,
        Some((start, count)) => {
            let mut list = found.edit();
            list.remove_range(start + count, len, limits);
            list.remove_range(0, start, limits);
            len - count
        }
    };
    cx.changed(removed as u64);
    drained(cx, "ltrim", key, deleted);
    cx.reply.ok();
    Ok(())
}
