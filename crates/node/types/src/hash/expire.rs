//! HEXPIRE and its relatives: when fields of a hash expire.

use super::delete::removed;
use super::field_args::{Fields, fields_word, moment, options_first};
use super::{HASH, WRITE_FAST, propagate};
use tessera_collections::Hash;
use tessera_engine::keys::time_form::{ExpiryConditions, TimeForm};
use tessera_engine::{CommandEntry, Cx, Db, Handler};
use tessera_slot::Millis;
use tessera_table::{Args, Done, KeyUse, Touches};

const fn command(
    name: &'static str,
    handler: Handler,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, -6, handler)
        .flags(WRITE_FAST)
        .keys(1, 1, 1)
        .uses(&[KeyUse::RW_UPDATE])
        .doc(HASH, "7.4.0", "O(N) for N fields", summary, syntax)
        .touches(Touches::Value)
}

pub(super) const HEXPIRE: CommandEntry = command(
    "hexpire",
    hexpire,
    "Sets the TTL of hash fields in seconds.",
    "key seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
);
pub(super) const HPEXPIRE: CommandEntry = command(
    "hpexpire",
    hpexpire,
    "Sets the TTL of hash fields in milliseconds.",
    "key milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
);
pub(super) const HEXPIREAT: CommandEntry = command(
    "hexpireat",
    hexpireat,
    "Sets the expiry of hash fields in Unix seconds.",
    "key unix-time-seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
);
pub(super) const HPEXPIREAT: CommandEntry = command(
    "hpexpireat",
    hpexpireat,
    "Sets the expiry of hash fields in Unix milliseconds.",
    "key unix-time-milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
);

/// The replies about a field.
const MISSING: i64 = -2;
const REFUSED: i64 = 0;
const SET: i64 = 1;
const DELETED: i64 = 2;

fn set_expiry(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    form: TimeForm,
    name: &'static str,
) -> Done {
    let word = fields_word(args, 3)?;
    let conditions = ExpiryConditions::parse(args, 3..word)?;
    let fields = Fields::at(args, word + 1)?;
    let at = moment(form, args.at(2), db.now, name)?;
    let (key, as_of, is_past) = (args.at(1), db.field_time(), db.is_past(at));
    let found = db.find_as::<Hash>(db.key(key, 0))?;
    cx.reply.array(fields.len());
    let Some(mut found) = found else {
        fields.iter().for_each(|_| cx.reply.integer(MISSING));
        return Ok(());
    };
    let mut changed: Vec<&[u8]> = Vec::new();
    for field in fields.iter() {
        let present = found.get().expiry(field, as_of);
        let reply = match present {
            None => MISSING,
            Some(present) if !conditions.allow(present.map(Millis), at) => REFUSED,
            Some(_) if is_past => {
                found.edit().remove(field, as_of);
                DELETED
            }
            Some(_) => {
                found.edit().set_expiry(field, at.0, as_of, |_| true);
                SET
            }
        };
        if reply > REFUSED {
            changed.push(field);
        }
        cx.reply.integer(reply);
    }
    match changed.len() {
        0 => {}
        count if is_past => {
            cx.stats.bump(|stats| &stats.expired_fields, count as u64);
            removed(cx, found, key, "hexpired", &changed);
            propagate(cx, &[b"HDEL", key], &changed);
        }
        count => {
            cx.notify_fields("hexpire", key, changed.iter().copied());
            cx.changed(count as u64);
            // Replicas get the moment, not the distance to it, and no condition.
            propagate_expiry(cx, key, at, &changed);
        }
    }
    Ok(())
}

/// Propagates the expiry time of fields.
pub(super) fn propagate_expiry(cx: &mut Cx<'_>, key: &[u8], at: Millis, fields: &[&[u8]]) {
    let (at, count) = (at.0.to_string(), fields.len().to_string());
    let head = [b"HPEXPIREAT", key, at.as_bytes(), b"FIELDS", count.as_bytes()];
    propagate(cx, &head, fields);
}

fn hexpire(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    options_first(args, 3, 1, |args| set_expiry(db, cx, args, TimeForm::Ex, "hexpire"))
}

fn hpexpire(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    options_first(args, 3, 1, |args| set_expiry(db, cx, args, TimeForm::Px, "hpexpire"))
}

fn hexpireat(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    options_first(args, 3, 1, |args| set_expiry(db, cx, args, TimeForm::ExAt, "hexpireat"))
}

fn hpexpireat(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    options_first(args, 3, 1, |args| set_expiry(db, cx, args, TimeForm::PxAt, "hpexpireat"))
}
