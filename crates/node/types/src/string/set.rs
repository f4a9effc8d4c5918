//! SET with all its options, and its older forms.

use super::compare::Comparison;
use super::expiry_options::ExpiryOption;
use super::{OVERWRITE, STRING, WRITE, WRITE_FAST, reply_string, string_of};
use tessera_engine::context::PlainSet;
use tessera_engine::keys::time_form::TimeForm;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_slot::Millis;
use tessera_store::Lookup;
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const SET: CommandEntry = CommandEntry::new("set", -3, set)
    .flags(WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_ACCESS_UPDATE_VARIABLE_FLAGS])
    .uses_by(set_use)
    .doc(
        STRING,
        "1.0.0",
        "O(1)",
        "Sets a key to a string, replacing any existing value.",
        "key value [NX|XX|IFEQ comparison-value|IFNE comparison-value|IFDEQ digest|IFDNE digest] [GET] \
     [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]",
    );
pub(super) const SETNX: CommandEntry = CommandEntry::new("setnx", 3, setnx)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::OW_INSERT])
    .doc(STRING, "1.0.0", "O(1)", "Sets a string unless the key exists.", "key value");
pub(super) const SETEX: CommandEntry = CommandEntry::new("setex", 4, setex)
    .flags(WRITE)
    .keys(1, 1, 1)
    .uses(OVERWRITE)
    .doc(STRING, "2.0.0", "O(1)", "Sets a string and its TTL in seconds.", "key seconds value");
pub(super) const PSETEX: CommandEntry =
    CommandEntry::new("psetex", 4, psetex).flags(WRITE).keys(1, 1, 1).uses(OVERWRITE).doc(
        STRING,
        "2.6.0",
        "O(1)",
        "Sets a string and its TTL in milliseconds.",
        "key milliseconds value",
    );
pub(super) const GETSET: CommandEntry = CommandEntry::new("getset", 3, getset)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .doc(STRING, "1.0.0", "O(1)", "Sets a string and returns its old value.", "key value");

/// How SET uses its key: GET makes it read what was there.
fn set_use(args: Args<'_>) -> KeyUse {
    match (3..args.len()).any(|at| args.is(at, "get")) {
        true => KeyUse::RW_ACCESS_UPDATE,
        false => KeyUse::OW_UPDATE,
    }
}

/// When SET sets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition<'a> {
    Always,
    IfMissing,
    IfThere,
    If(Comparison, &'a [u8]),
}

struct Options<'a> {
    condition: Condition<'a>,
    get: bool,
    expiry: ExpiryOption<'a>,
}

fn options(args: Args<'_>) -> Result<Options<'_>, Fail> {
    let mut options =
        Options { condition: Condition::Always, get: false, expiry: ExpiryOption::Unsaid };
    let mut at = 3;
    while at < args.len() {
        let condition = options.condition;
        if args.is(at, "nx") && matches!(condition, Condition::Always | Condition::IfMissing) {
            options.condition = Condition::IfMissing;
        } else if args.is(at, "xx") && matches!(condition, Condition::Always | Condition::IfThere) {
            options.condition = Condition::IfThere;
        } else if let (Some(new), Some(with)) = (Comparison::at(args, at), args.get(at + 1))
            && (condition == Condition::Always
                || matches!(condition, Condition::If(said, _) if said == new))
        {
            at += 1;
            options.condition = Condition::If(new, with);
        } else if args.is(at, "get") {
            options.get = true;
        } else {
            at += options.expiry.take(args, at, "keepttl").ok_or(Fail::Syntax)? - 1;
        }
        at += 1;
    }
    Ok(options)
}

fn set(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let key = db.key(args.at(1), 0);
    if args.len() == 3 {
        let access = db.access();
        let old = tessera_engine::keys::db::store(db.lookup(key), args.string(2), None, access);
        cx.changed(1);
        super::notify_set(cx, old, args.at(1));
        cx.reply.ok();
        return Ok(());
    }
    let options = options(args)?;
    let moment = options.expiry.moment(db.now, "set")?;
    let found = if options.get { db.look(key) } else { db.find(key) };
    let there = found.as_ref().map(|found| found.entry());
    if options.get {
        match &there {
            Some(entry) => reply_string(cx, entry)?,
            None => cx.reply.null(),
        }
    }
    let meets = match options.condition {
        Condition::Always => true,
        Condition::IfMissing => there.is_none(),
        Condition::IfThere => there.is_some(),
        Condition::If(comparison, with) => {
            comparison.holds(there.as_ref().map(|entry| string_of(entry)).transpose()?, with)?
        }
    };
    if !meets {
        if !options.get {
            cx.reply.null();
        }
        return Ok(());
    }
    if !options.get {
        cx.reply.ok();
    }
    let kept = there.and_then(|entry| entry.expiry());
    if let Some(at) = moment {
        let is_plain = options.condition == Condition::Always && !options.get;
        let says_moment = matches!(options.expiry, ExpiryOption::Time(TimeForm::PxAt, _));
        put_until(db, cx, args, 2, at, is_plain && says_moment);
        return Ok(());
    }
    let keep = options.expiry == ExpiryOption::Word;
    let access = db.access();
    let expiry = if keep { kept } else { None };
    let old = tessera_engine::keys::db::store(db.lookup(key), args.string(2), expiry, access);
    cx.changed(1);
    super::notify_set(cx, old, args.at(1));
    if options.condition != Condition::Always || options.get {
        // Replicas get what was done, without the question whether to.
        cx.propagate_set(PlainSet { value: 2, until: None, keeps_expiry: keep });
    }
    Ok(())
}

/// Sets the string of the command's only key until a moment. If that has passed already, the key is
/// deleted. `value` is the position of the string. `as_is`: replicas get the command as it came.
fn put_until(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    value: usize,
    at: Millis,
    as_is: bool,
) {
    let (key, access, past) = (args.at(1), db.access(), db.is_past(at));
    match (db.lookup(db.key(key, 0)), past) {
        (lookup, false) => {
            let old = tessera_engine::keys::db::store(lookup, args.string(value), Some(at), access);
            cx.changed(1);
            super::notify_set(cx, old, key);
            cx.notify(EventClass::Generic, "expire", key);
            // Replicas get the moment, not the distance to it.
            if !as_is {
                cx.propagate_set(PlainSet { value, until: Some(at), keeps_expiry: false });
            }
        }
        (Lookup::Found(found), true) => {
            found.delete();
            cx.changed(1);
            cx.notify(EventClass::Generic, "del", key);
            cx.propagate_expired(key);
        }
        (Lookup::Vacant(_), true) => {}
    }
}

fn setnx(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (key, access) = (db.key(args.at(1), 0), db.access());
    match db.lookup(key) {
        Lookup::Found(_) => cx.reply.integer(0),
        Lookup::Vacant(vacant) => {
            vacant.insert(args.string(2), None, access);
            cx.changed(1);
            super::notify_set(cx, None, args.at(1));
            cx.reply.integer(1);
        }
    }
    Ok(())
}

fn setex(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let at = TimeForm::Ex.moment(args.at(2), db.now, "setex")?;
    cx.reply.ok();
    put_until(db, cx, args, 3, at, false);
    Ok(())
}

fn psetex(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let at = TimeForm::Px.moment(args.at(2), db.now, "psetex")?;
    cx.reply.ok();
    put_until(db, cx, args, 3, at, false);
    Ok(())
}

fn getset(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (key, access) = (db.key(args.at(1), 0), db.access());
    match db.look(key) {
        Some(found) => reply_string(cx, &found.entry())?,
        None => cx.reply.null(),
    }
    let old = tessera_engine::keys::db::store(db.lookup(key), args.string(2), None, access);
    cx.changed(1);
    super::notify_set(cx, old, args.at(1));
    cx.propagate_set(PlainSet { value: 2, until: None, keeps_expiry: false });
    Ok(())
}
