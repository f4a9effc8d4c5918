//! Transactions: MULTI, EXEC, DISCARD, WATCH, UNWATCH. Between MULTI and EXEC commands do not come
//! here (see `transaction/`).

use tessera_engine::exec::transaction::Transaction;
use tessera_engine::exec::transaction::conditions::condition_keys;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::{Args, Done, Fail, Flags, Group, KeyPlace, KeyUse, Keys, Role};

const TRANSACTIONS: Group = Group::Transactions;
const ALWAYS: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const FAST: Flags = ALWAYS.union(Flags::FAST).union(Flags::ALLOW_BUSY);

pub(super) const COMMANDS: &[CommandEntry] = &[
    CommandEntry::new("multi", 1, multi).flags(FAST.union(Flags::NO_MULTI)).doc(
        TRANSACTIONS,
        "1.2.0",
        "O(1)",
        "Starts queuing commands for EXEC.",
        "",
    ),
    CommandEntry::new("exec", -1, exec)
        .finds_keys(Keys::Search {
            find: condition_keys,
            specs: &[(KeyPlace::Unknown, KeyUse::RO_ACCESS)],
        })
        .role(Role::Exec)
        .flags(ALWAYS.union(Flags::SKIP_SLOWLOG).union(Flags::NO_MANDATORY_KEYS))
        .doc(
            TRANSACTIONS,
            "1.2.0",
            "Depends on the queued commands",
            "Runs the queued commands atomically, if all conditions hold.",
            "[IFEQ key value|IFNE key value|NX key|XX key]...",
        ),
    CommandEntry::new("discard", 1, discard).role(Role::Discard).flags(FAST).doc(
        TRANSACTIONS,
        "2.0.0",
        "O(N) for N queued commands",
        "Cancels the transaction.",
        "",
    ),
    CommandEntry::new("watch", -2, watch)
        .flags(FAST.union(Flags::NO_MULTI))
        .keys(1, -1, 1)
        .uses(&[KeyUse::RO])
        .doc(
            TRANSACTIONS,
            "2.2.0",
            "O(1) per key",
            "Aborts the next EXEC if any of these keys changes.",
            "key [key ...]",
        ),
    CommandEntry::new("unwatch", 1, unwatch).flags(FAST).doc(
        TRANSACTIONS,
        "2.2.0",
        "O(1)",
        "Stops watching all keys.",
        "",
    ),
];

fn multi(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.session.set_transaction(Some(Box::<Transaction>::default()));
    cx.reply.ok();
    Ok(())
}

fn exec(_: &mut Db<'_, '_>, _: &mut Cx<'_>, _: Args<'_>) -> Done {
    Err(Fail::text("ERR EXEC without MULTI"))
}

fn discard(_: &mut Db<'_, '_>, _: &mut Cx<'_>, _: Args<'_>) -> Done {
    Err(Fail::text("ERR DISCARD without MULTI"))
}

fn watch(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    for (ordinal, key) in args.from(1).enumerate() {
        let key = db.key(key, ordinal);
        db.watch(cx.session, key);
    }
    cx.reply.ok();
    Ok(())
}

fn unwatch(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    // In a transaction EXEC has done so already, and more than the global lock may be held.
    if !cx.session.watched.is_empty() {
        cx.engine.unwatch_all(db.global(), cx.session);
    }
    cx.reply.ok();
    Ok(())
}
