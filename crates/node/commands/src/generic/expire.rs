//! EXPIRE and its relatives: when a key's time comes.

use super::{GENERIC, WRITE_FAST};
use tessera_engine::keys::time_form::{ExpiryConditions, TimeForm};
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const EXPIRE: CommandEntry = CommandEntry::new("expire", -3, expire)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        GENERIC,
        "1.0.0",
        "O(1)",
        "Sets a key's time to live in seconds.",
        "key seconds [NX|XX|GT|LT]",
    );
pub(super) const PEXPIRE: CommandEntry = CommandEntry::new("pexpire", -3, pexpire)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        GENERIC,
        "2.6.0",
        "O(1)",
        "Sets a key's time to live in milliseconds.",
        "key milliseconds [NX|XX|GT|LT]",
    );
pub(super) const EXPIREAT: CommandEntry = CommandEntry::new("expireat", -3, expireat)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        GENERIC,
        "1.2.0",
        "O(1)",
        "Sets a key's expiry in Unix seconds.",
        "key unix-time-seconds [NX|XX|GT|LT]",
    );
pub(super) const PEXPIREAT: CommandEntry = CommandEntry::new("pexpireat", -3, pexpireat)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        GENERIC,
        "2.6.0",
        "O(1)",
        "Sets a key's expiry in Unix milliseconds.",
        "key unix-time-milliseconds [NX|XX|GT|LT]",
    );

fn set_expiry(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    form: TimeForm,
    name: &'static str,
) -> Done {
    let conditions = ExpiryConditions::parse(args, 3..args.len())?;
    let number = integer(args.at(2))?;
    let at = form.at(number, db.now).ok_or(Fail::InvalidExpire(name))?;
    let past = db.is_past(at);
    let key = args.at(1);
    let allowed = db.find(db.key(key, 0)).filter(|found| conditions.allow(found.expiry(), at));
    let Some(mut found) = allowed else {
        cx.reply.integer(0);
        return Ok(());
    };
    if past {
        found.delete();
        cx.notify(EventClass::Generic, "del", key);
        cx.propagate_expired(key);
    } else {
        found.set_expiry(Some(at));
        cx.notify(EventClass::Generic, "expire", key);
        // Replicas get the moment, not the distance to it, and no condition.
        cx.propagate_expiry(at);
    }
    cx.changed(1);
    cx.reply.integer(1);
    Ok(())
}

fn expire(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    set_expiry(db, cx, args, TimeForm::Ex, "expire")
}

fn pexpire(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    set_expiry(db, cx, args, TimeForm::Px, "pexpire")
}

fn expireat(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    set_expiry(db, cx, args, TimeForm::ExAt, "expireat")
}

fn pexpireat(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    set_expiry(db, cx, args, TimeForm::PxAt, "pexpireat")
}
