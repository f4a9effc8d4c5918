//! COPY, and MOVE to another database.

use super::{GENERIC, WRITE, WRITE_FAST};
use tessera_collections::AnyCollection;
use tessera_engine::context::Propagate;
use tessera_engine::handlers::database;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_log::WriteBatch;
use tessera_store::{Lookup, NewValue, Value};
use tessera_table::{Args, Done, Fail, Flags, KeyUse};
use tessera_types::modules;

pub(super) const COPY: CommandEntry = CommandEntry::new("copy", -3, copy)
    .flags(WRITE.union(Flags::DENYOOM).union(Flags::OTHER_DATABASE))
    .keys(1, 2, 1)
    .uses(&[KeyUse::RO_ACCESS, KeyUse::OW_UPDATE])
    .doc(
        GENERIC,
        "6.2.0",
        "O(N) in the value's size",
        "Copies a key's value and expiry to another key.",
        "source destination [DB destination-db] [REPLACE]",
    );
pub(super) const MOVE: CommandEntry = CommandEntry::new("move", -3, move_key)
    .flags(WRITE_FAST.union(Flags::OTHER_DATABASE))
    .keys(1, 1, 1)
    .doc(GENERIC, "1.0.0", "O(1)", "Moves a key to another database.", "key db [REPLACE]");

fn copy(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (mut to_db, mut replace, mut at) = (db.index, false, 3);
    while at < args.len() {
        if args.is(at, "replace") {
            replace = true;
        } else if args.is(at, "db") && args.len() > at + 1 {
            at += 1;
            to_db = database(cx, args.at(at))?;
        } else {
            return Err(Fail::Syntax);
        }
        at += 1;
    }
    let (from, to) = (db.key(args.at(1), 0), db.key(args.at(2), 1));
    if db.index == to_db && from.bytes == to.bytes {
        return Err(same_object());
    }
    let access = db.access();
    let is_refused = !replace && matches!(db.lookup_in(to_db, to), Lookup::Found(_));
    let mut source = match db.read(from) {
        Some(found) if !is_refused => {
            Some((found.entry().clone_value(), found.expiry(), found.kind()))
        }
        _ => None,
    };
    if let Some((Value::Collection(AnyCollection::Module(module)), ..)) = &mut source {
        modules::allocate_copy(cx, module)?;
        module.store_as(to.bytes);
    }
    let copied = source.map(|(value, expiry, kind)| {
        let lookup = db.lookup_in(to_db, to);
        (tessera_engine::keys::db::store(lookup, NewValue::Owned(value), expiry, access), kind)
    });
    if let Some((old, kind)) = copied {
        cx.changed(1);
        cx.notify_in(to_db, EventClass::New, "new", to.bytes);
        cx.notify_in(to_db, EventClass::Generic, "copy_to", to.bytes);
        cx.notify_replaced(to_db, to.bytes, old, kind);
    }
    cx.reply.integer(i64::from(copied.is_some()));
    Ok(())
}

fn move_key(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let replace = args.len() == 4 && args.is(3, "replace");
    if args.len() > 3 && !replace {
        return Err(Fail::Arity("move".into()));
    }
    let to_db = database(cx, args.at(2))?;
    if to_db == db.index {
        return Err(same_object());
    }
    let (from_db, key) = (db.index, db.key(args.at(1), 0));
    let has_source = matches!(db.lookup_in(from_db, key), Lookup::Found(_));
    let old = match db.lookup_in(to_db, key) {
        Lookup::Vacant(_) if has_source => None,
        // An undo log follows the moved value only into a new key.
        Lookup::Found(found) if has_source && replace => {
            let old = found.kind();
            found.delete();
            Some(old)
        }
        _ => {
            cx.reply.integer(0);
            return Ok(());
        }
    };
    let Lookup::Found(found) = db.lookup_in(from_db, key) else { return Err(Fail::NoSuchKey) };
    let (access, kind) = (found.entry().access(), found.kind());
    let (value, expiry) = found.remove();
    tessera_engine::keys::db::store(
        db.lookup_in(to_db, key),
        NewValue::Owned(value),
        expiry,
        access,
    );
    if replace && cx.is_recorded() {
        // Older servers know no REPLACE.
        let mut batch = WriteBatch::default();
        batch.push(to_db, &[b"UNLINK", key.bytes]);
        batch.push(from_db, &[b"MOVE", key.bytes, args.at(2)]);
        cx.propagate = Propagate::InDatabases(batch);
    }
    cx.changed(1);
    if old.is_none() {
        cx.notify_in(to_db, EventClass::New, "new", key.bytes);
    }
    cx.notify_in(from_db, EventClass::Generic, "move_from", key.bytes);
    cx.notify_in(to_db, EventClass::Generic, "move_to", key.bytes);
    cx.notify_replaced(to_db, key.bytes, old, kind);
    cx.reply.integer(1);
    Ok(())
}

fn same_object() -> Fail {
    Fail::text("ERR source and destination objects are the same")
}
