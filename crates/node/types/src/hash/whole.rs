//! All fields of a hash.

use super::{HASH, READ, bulk};
use tessera_collections::Hash;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::{Args, Done};

const COST: &str = "O(N) for N fields";
const TIPS: &[&str] = &["nondeterministic_output_order"];

pub(super) const HGETALL: CommandEntry = CommandEntry::new("hgetall", 2, hgetall)
    .flags(READ)
    .keys(1, 1, 1)
    .tips(TIPS)
    .doc(HASH, "2.0.0", COST, "Returns a hash's fields and values.", "key");
pub(super) const HKEYS: CommandEntry = CommandEntry::new("hkeys", 2, hkeys)
    .flags(READ)
    .keys(1, 1, 1)
    .tips(TIPS)
    .doc(HASH, "2.0.0", COST, "Returns a hash's field names.", "key");
pub(super) const HVALS: CommandEntry = CommandEntry::new("hvals", 2, hvals)
    .flags(READ)
    .keys(1, 1, 1)
    .tips(TIPS)
    .doc(HASH, "2.0.0", COST, "Returns a hash's values.", "key");

/// The parts of a field that are answered.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parts {
    Names,
    Values,
    Both,
}

fn send_reply(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, parts: Parts) -> Done {
    let as_of = db.field_time();
    let found = db.read_as::<Hash>(db.key(args.at(1), 0))?;
    let len = found.as_ref().map_or(0, |found| found.get().live_len(as_of));
    match parts {
        Parts::Both => cx.reply.map(len),
        Parts::Names | Parts::Values => cx.reply.array(len),
    }
    let Some(found) = found else { return Ok(()) };
    let reply = &mut *cx.reply;
    found.get().for_each(as_of, |field| {
        if parts != Parts::Values {
            bulk(reply, field.name);
        }
        if parts != Parts::Names {
            bulk(reply, field.value);
        }
    });
    Ok(())
}

fn hgetall(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    send_reply(db, cx, args, Parts::Both)
}

fn hkeys(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    send_reply(db, cx, args, Parts::Names)
}

fn hvals(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    send_reply(db, cx, args, Parts::Values)
}
