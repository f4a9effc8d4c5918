//! The commands with which Redis 8.12 makes Roaring bitmaps on its replicas. Every bitmap is a
//! string here, so they have the same effect as their counterparts for strings.

use super::combine::{BITOP, bitop};
use super::{BITMAP, WRITE};
use crate::string::string_of;
use tessera_engine::context::Propagate;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_store::{Lookup, NewValue, Value};
use tessera_table::{Args, Done, KeyUse};

pub(super) const BITCONVERT: CommandEntry = CommandEntry::new("bitconvert", 2, bitconvert)
    .flags(WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(BITMAP, "8.12.0", "O(1)", "Creates an empty bitmap unless the key has one.", "key");
pub(super) const BITROAROP: CommandEntry = {
    let mut entry = BITOP.named("bitroarop").since("8.12.0");
    (entry.handler, entry.command.summary) = (bitroarop, "Does the same as BITOP.");
    entry
};

fn bitconvert(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (key, access) = (db.key(args.at(1), 0), db.access());
    match db.lookup(key) {
        Lookup::Found(found) => _ = string_of(&found.entry())?,
        Lookup::Vacant(vacant) => {
            vacant.insert(NewValue::Owned(Value::Boxed(Vec::new().into())), None, access);
            cx.changed(1);
            cx.notify_new(key.bytes);
            cx.propagate_instead(|| vec![b"SET".to_vec(), key.bytes.to_vec(), Vec::new()]);
        }
    }
    cx.reply.ok();
    Ok(())
}

fn bitroarop(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    bitop(db, cx, args)?;
    if cx.propagate == Propagate::AsIs {
        let words = [&b"BITOP"[..]].into_iter().chain(args.from(1));
        cx.propagate_instead(|| words.map(<[u8]>::to_vec).collect());
    }
    Ok(())
}
