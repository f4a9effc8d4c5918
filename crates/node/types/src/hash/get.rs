//! Values of single fields, and questions about them.

use super::{HASH, READ_FAST, bulk_or_null};
use tessera_collections::{Collection, Hash};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::{Args, Done, KeyUse};

pub(super) const HGET: CommandEntry = CommandEntry::new("hget", 3, hget)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .doc(HASH, "2.0.0", "O(1)", "Returns a hash field's value.", "key field");
pub(super) const HMGET: CommandEntry =
    CommandEntry::new("hmget", -3, hmget).flags(READ_FAST).keys(1, 1, 1).doc(
        HASH,
        "2.0.0",
        "O(N) for N fields requested",
        "Returns the values of several hash fields.",
        "key field [field ...]",
    );
pub(super) const HLEN: CommandEntry =
    CommandEntry::new("hlen", 2, hlen).flags(READ_FAST).keys(1, 1, 1).uses(&[KeyUse::RO]).doc(
        HASH,
        "2.0.0",
        "O(1)",
        "Counts a hash's fields, including expired ones not yet removed.",
        "key",
    );
pub(super) const HSTRLEN: CommandEntry = CommandEntry::new("hstrlen", 3, hstrlen)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO])
    .doc(HASH, "3.2.0", "O(1)", "Returns the length of a hash field's value.", "key field");
pub(super) const HEXISTS: CommandEntry = CommandEntry::new("hexists", 3, hexists)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO])
    .doc(HASH, "2.0.0", "O(1)", "Checks whether a hash field exists.", "key field");

fn hget(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let as_of = db.field_time();
    match db.read_as::<Hash>(db.key(args.at(1), 0))? {
        Some(found) => bulk_or_null(cx.reply, found.get().get(args.at(2), as_of)),
        None => cx.reply.null(),
    }
    Ok(())
}

fn hmget(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let as_of = db.field_time();
    let found = db.read_as::<Hash>(db.key(args.at(1), 0))?;
    let hash = found.as_ref().map(|found| found.get());
    cx.reply.array(args.len() - 2);
    for field in args.from(2) {
        bulk_or_null(cx.reply, hash.as_ref().and_then(|hash| hash.get(field, as_of)));
    }
    Ok(())
}

fn hlen(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = db.read_as::<Hash>(db.key(args.at(1), 0))?;
    cx.reply.integer(found.map_or(0, |found| found.get().len() as i64));
    Ok(())
}

fn hstrlen(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let as_of = db.field_time();
    let found = db.read_as::<Hash>(db.key(args.at(1), 0))?;
    let len = found
        .and_then(|found| found.get().get(args.at(2), as_of).map(|value| value.text_len() as i64));
    cx.reply.integer(len.unwrap_or(0));
    Ok(())
}

fn hexists(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let as_of = db.field_time();
    let found = db.read_as::<Hash>(db.key(args.at(1), 0))?;
    let exists = found.is_some_and(|found| found.get().get(args.at(2), as_of).is_some());
    cx.reply.integer(i64::from(exists));
    Ok(())
}
