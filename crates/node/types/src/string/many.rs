//! Several strings at once.

use super::expiry_options::ExpiryOption;
use super::{READ_FAST, STRING, WRITE, reply_string};
use tessera_collections::Kind;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_slot::Millis;
use tessera_store::{Lookup, NewValue};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyPlace, KeyUse, Keys};

pub(super) const MGET: CommandEntry = CommandEntry::new("mget", -2, mget)
    .flags(READ_FAST)
    .keys(1, -1, 1)
    .tips(&["request_policy:multi_shard"])
    .doc(STRING, "1.0.0", "O(N) for N keys", "Returns several strings.", "key [key ...]");
pub(super) const MSET: CommandEntry = CommandEntry::new("mset", -3, mset)
    .flags(WRITE)
    .keys(1, -1, 2)
    .uses(super::OVERWRITE)
    .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
    .doc(STRING, "1.0.1", "O(N) for N keys", "Sets several strings atomically.", "<key value>...");
pub(super) const MSETNX: CommandEntry = CommandEntry::new("msetnx", -3, msetnx)
    .flags(WRITE)
    .keys(1, -1, 2)
    .uses(&[KeyUse::OW_INSERT])
    .doc(
        STRING,
        "1.0.1",
        "O(N) for N keys",
        "Sets several strings if none of the keys exist.",
        "<key value>...",
    );
pub(super) const MSETEX: CommandEntry = CommandEntry::new("msetex", -4, msetex)
        .flags(WRITE)
        .uses(super::OVERWRITE)
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .doc(
            STRING,
            "9.1.0",
            "O(N) for N keys",
            "Sets several strings atomically with the same expiry.",
            "numkeys <key value>... [NX|XX] \
             [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]",
        ).finds_keys(Keys::Search {
        find: counted_keys,
        specs: &[(KeyPlace::CountedPairs(1), KeyUse::OW_UPDATE)],
    });

fn mget(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    cx.reply.array(args.len() - 1);
    for (ordinal, key) in args.from(1).enumerate() {
        // A key of another type counts as missing.
        match db.read(db.key(key, ordinal)).filter(|found| found.kind() == Kind::String) {
            Some(found) => reply_string(cx, &found.entry())?,
            None => cx.reply.null(),
        }
    }
    Ok(())
}

/// The number of pairs.
fn pairs(args: Args<'_>, name: &'static str) -> Result<usize, Fail> {
    if args.len() % 2 == 1 { Ok(args.len() / 2) } else { Err(Fail::Arity(name.into())) }
}

fn store_pairs(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, pairs: usize) {
    let access = db.access();
    for ordinal in 0..pairs {
        let (key, value) = (args.at(1 + 2 * ordinal), args.string(2 + 2 * ordinal));
        let lookup = db.lookup(db.key(key, ordinal));
        let old = tessera_engine::keys::db::store(lookup, value, None, access);
        super::notify_set(cx, old, key);
    }
    cx.changed(pairs as u64);
}

fn mset(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let pairs = pairs(args, "mset")?;
    store_pairs(db, cx, args, pairs);
    cx.reply.ok();
    Ok(())
}

fn msetnx(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let pairs = pairs(args, "msetnx")?;
    for ordinal in 0..pairs {
        if db.find(db.key(args.at(1 + 2 * ordinal), ordinal)).is_some() {
            cx.reply.integer(0);
            return Ok(());
        }
    }
    store_pairs(db, cx, args, pairs);
    cx.reply.integer(1);
    Ok(())
}

/// The number of pairs that MSETEX announces, if its arguments have that many.
fn counted_pairs(args: Args<'_>) -> Result<usize, Fail> {
    let count = integer(args.at(1)).ok().filter(|count| (1..=i32::MAX.into()).contains(count));
    let count = count.ok_or(Fail::text("ERR invalid numkeys value or out of range"))? as usize;
    if count <= (args.len() - 2) / 2 { Ok(count) } else { Err(Fail::Syntax) }
}

/// The positions of the keys of MSETEX. The command itself reports a bad count.
fn counted_keys(args: Args<'_>) -> Result<Vec<usize>, Fail> {
    Ok((0..counted_pairs(args).unwrap_or(0)).map(|ordinal| 2 + 2 * ordinal).collect())
}

/// The options of MSETEX from `at` on: whether all keys must exist (XX) or none (NX), and the
/// expiry.
fn options(args: Args<'_>, mut at: usize) -> Result<(Option<bool>, ExpiryOption<'_>), Fail> {
    let (mut must_exist, mut expiry) = (None, ExpiryOption::Unsaid);
    while at < args.len() {
        if args.is(at, "nx") || args.is(at, "xx") {
            let said = args.is(at, "xx");
            if must_exist.replace(said) == Some(!said) {
                return Err(Fail::Syntax);
            }
            at += 1;
        } else {
            at += expiry.take(args, at, "keepttl").ok_or(Fail::Syntax)?;
        }
    }
    Ok((must_exist, expiry))
}

fn msetex(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let count = counted_pairs(args)?;
    let (must_exist, expiry) = options(args, 2 + 2 * count)?;
    let moment = expiry.moment(db.now, "msetex")?;
    let pairs = (0..count).map(|ordinal| (args.at(2 + 2 * ordinal), args.at(3 + 2 * ordinal)));
    let is_met = must_exist.is_none_or(|must_exist| {
        let mut keys = pairs.clone().enumerate();
        keys.all(|(ordinal, (key, _))| db.find(db.key(key, ordinal)).is_some() == must_exist)
    });
    cx.reply.integer(i64::from(is_met));
    if !is_met {
        return Ok(());
    }
    if moment.is_some_and(|at| db.is_past(at)) {
        delete_all(db, cx, pairs.map(|(key, _)| key));
        return Ok(());
    }
    let (access, keeps) = (db.access(), expiry == ExpiryOption::Word);
    for (ordinal, (key, value)) in pairs.clone().enumerate() {
        let lookup = db.lookup(db.key(key, ordinal));
        let until = match &lookup {
            Lookup::Found(found) if keeps => found.entry().expiry(),
            _ => moment,
        };
        let old = tessera_engine::keys::db::store(lookup, NewValue::String(value), until, access);
        super::notify_set(cx, old, key);
        if moment.is_some() {
            cx.notify(EventClass::Generic, "expire", key);
        }
    }
    cx.changed(count as u64);
    // Replicas that do not know MSETEX understand SET.
    cx.propagate_many(|| pairs.map(|pair| as_set(pair, moment, keeps)).collect());
    Ok(())
}

/// Deletes the keys of an MSETEX whose moment has passed already.
fn delete_all<'a>(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, keys: impl Iterator<Item = &'a [u8]>) {
    let mut deleted = Vec::new();
    for (ordinal, key) in keys.enumerate() {
        if let Some(found) = db.find(db.key(key, ordinal)) {
            found.delete();
            cx.changed(1);
            cx.notify(EventClass::Generic, "del", key);
            deleted.push(key);
        }
    }
    let verb = tessera_engine::deletion(cx.config.memory.lazyfree_lazy_expire);
    cx.propagate_instead(|| [verb].into_iter().chain(deleted).map(<[u8]>::to_vec).collect());
}

/// The SET that does to one key what MSETEX has done.
fn as_set((key, value): (&[u8], &[u8]), moment: Option<Millis>, keeps: bool) -> Vec<Vec<u8>> {
    let mut set = vec![b"SET".to_vec(), key.to_vec(), value.to_vec()];
    match moment {
        Some(at) => set.extend([b"PXAT".to_vec(), at.to_string().into_bytes()]),
        None if keeps => set.push(b"KEEPTTL".to_vec()),
        None => {}
    }
    set
}
