//! RENAME and RENAMENX.

use super::{GENERIC, WRITE, WRITE_FAST};
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_store::{Lookup, NewValue};
use tessera_table::{Args, Done, Fail, Flags, KeyUse, Rights};
use tessera_types::modules::series;

pub(super) const RENAME: CommandEntry = CommandEntry::new("rename", 3, rename)
    .flags(WRITE.union(Flags::FOLLOWS_LINKS))
    .rights(Rights::Others(KeyUse::RW_UPDATE))
    .keys(1, 2, 1)
    .uses(&[KeyUse::RW_ACCESS_DELETE, KeyUse::OW_UPDATE])
    .doc(
        GENERIC,
        "1.0.0",
        "O(1)",
        "Renames a key, replacing any key with the new name.",
        "key newkey",
    );
pub(super) const RENAMENX: CommandEntry = CommandEntry::new("renamenx", 3, renamenx)
    .flags(WRITE_FAST.union(Flags::FOLLOWS_LINKS))
    .rights(Rights::Others(KeyUse::RW_UPDATE))
    .keys(1, 2, 1)
    .uses(&[KeyUse::RW_ACCESS_DELETE, KeyUse::OW_INSERT])
    .doc(GENERIC, "1.0.0", "O(1)", "Renames a key if the new name is free.", "key newkey");

/// Renames the command's first key to its second. Gives whether the second was free.
fn move_entry(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    replace: bool,
) -> Result<bool, Fail> {
    let (from, to) = (db.key(args.at(1), 0), db.key(args.at(2), 1));
    let is_series = series::is_series(&db.find(from).ok_or(Fail::NoSuchKey)?.entry());
    if from.bytes == to.bytes {
        return Ok(false);
    }
    let old = db.find(to).map(|found| found.kind());
    if old.is_none() || replace {
        if is_series {
            series::prepare_rename(db, cx, args, from, to)?;
        }
        let found = db.find(from).expect("it was there, and its slot is locked");
        let (access, kind) = (found.entry().access(), found.kind());
        let (value, expiry) = found.remove();
        let vacant = match db.lookup(to) {
            Lookup::Vacant(vacant) => vacant,
            Lookup::Found(found) => found.vacate(to.bytes),
        };
        vacant.insert(NewValue::Owned(value), expiry, access);
        if is_series {
            series::finish_rename(db, cx, args)?;
        }
        cx.changed(1);
        // The old value of the new name was deleted: to observers it is a new key either way.
        cx.notify_new(to.bytes);
        cx.notify(EventClass::Generic, "rename_from", from.bytes);
        cx.notify(EventClass::Generic, "rename_to", to.bytes);
        cx.notify_replaced(db.index, to.bytes, old, kind);
    }
    Ok(old.is_none())
}

fn rename(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    move_entry(db, cx, args, true)?;
    cx.reply.ok();
    Ok(())
}

fn renamenx(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let renamed = move_entry(db, cx, args, false)?;
    cx.reply.integer(i64::from(renamed));
    Ok(())
}
