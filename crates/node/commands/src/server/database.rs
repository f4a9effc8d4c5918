//! Whole databases.

use super::SERVER;
use tessera_engine::{CommandEntry, Cx, Db, Mode, Outcome, Park};
use tessera_store::Busy;
use tessera_table::values::integer;
use tessera_table::{Args, Categories, Done, Fail, Flags, Rights};

const ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const DANGEROUS: Categories = Categories::KEYSPACE.union(Categories::DANGEROUS);

pub(super) const DBSIZE: CommandEntry = CommandEntry::new("dbsize", 1, dbsize)
    .flags(Flags::READONLY.union(Flags::FAST).union(Flags::WALKS))
    .rights(Rights::Names)
    .categories(Categories::KEYSPACE)
    .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
    .doc(SERVER, "1.0.0", "O(1)", "Returns the number of keys in the database.", "");
pub(super) const FLUSHDB: CommandEntry = CommandEntry::new("flushdb", -1, flushdb)
    .flags(Flags::WRITE.union(Flags::EXCLUSIVE))
    .rights(Rights::Administers)
    .categories(DANGEROUS)
    .tips(ALL_SHARDS)
    .doc(
        SERVER,
        "1.0.0",
        "O(1); memory is freed in the background",
        "Empties the current database.",
        "[ASYNC|SYNC]",
    );
pub(super) const FLUSHALL: CommandEntry = CommandEntry::new("flushall", -1, flushall)
    .flags(Flags::WRITE.union(Flags::EXCLUSIVE))
    .rights(Rights::Administers)
    .categories(DANGEROUS)
    .tips(ALL_SHARDS)
    .doc(
        SERVER,
        "1.0.0",
        "O(1); memory is freed in the background",
        "Empties all databases.",
        "[ASYNC|SYNC]",
    );
pub(super) const SWAPDB: CommandEntry = CommandEntry::new("swapdb", 3, swapdb)
    .flags(Flags::WRITE.union(Flags::FAST).union(Flags::EXCLUSIVE))
    .rights(Rights::Administers)
    .categories(DANGEROUS)
    .doc(SERVER, "4.0.0", "O(1)", "Exchanges two databases.", "index1 index2");

fn dbsize(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let (index, wait_budget) = (db.index, db.wait_budget);
    let counted = db.global().count(index..index + 1, wait_budget);
    cx.reply.integer(counted[0].keys as i64);
    Ok(())
}

/// Empties one database or all. The old data is freed in the background, with SYNC too: the global
/// lock is not held for it.
fn flush(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, index: Option<usize>) -> Done {
    match args.len() {
        1 => {}
        2 if args.is(1, "async") || args.is(1, "sync") => {}
        _ => return Err(Fail::Syntax),
    }
    let flushed = db.exclusive().flush(index);
    cx.engine.invalidate_all(db.exclusive());
    cx.engine.fail_flushed_imports(&tessera_slot::SlotSet::FULL);
    if index.is_none_or(|index| index == 0) {
        cx.engine.note_flush_for_indexes(cx.session, cx.now);
    }
    // Replicas get it even if there was nothing here.
    cx.changed((flushed.keys() as u64).max(1));
    cx.engine.log_flush(cx.session, index, flushed.keys());
    cx.engine.host().free_later(flushed);
    Ok(())
}

fn flushdb(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let index = db.index;
    flush(db, cx, args, Some(index))?;
    cx.reply.ok();
    Ok(())
}

/// With save points the client waits until the snapshot on disk is empty, too. Without the wait a
/// crash could bring back data whose deletion was acknowledged.
fn flushall(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    flush(db, cx, args, None)?;
    match cx.engine.host().flushed(cx.may_block.then_some(&cx.session.info)) {
        true => cx.outcome = Outcome::Wait(Park::Elsewhere),
        false => cx.reply.ok(),
    }
    Ok(())
}

fn swapdb(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if cx.config.cluster.enabled {
        return Err(Fail::text("ERR SWAPDB is not allowed in cluster mode"));
    }
    if cx.engine.mode().intersects(Mode::HOLDS_KEYS) {
        // A key that is on its way to another server is deleted in its database.
        return Err(Busy::GLOBAL.into());
    }
    let index = |at: usize, text: &'static str| {
        integer(args.at(at))
            .ok()
            .and_then(|index| i32::try_from(index).ok())
            .ok_or(Fail::text(text))
    };
    let (a, b) =
        (index(1, "ERR invalid first DB index")?, index(2, "ERR invalid second DB index")?);
    let databases = cx.engine.keyspace.databases();
    let valid = |index: i32| usize::try_from(index).ok().filter(|&index| index < databases);
    let (Some(a), Some(b)) = (valid(a), valid(b)) else {
        return Err(Fail::text("ERR DB index is out of range"));
    };
    let now = db.now;
    db.exclusive().swap(a, b, now);
    if a != b {
        cx.engine.invalidate_all(db.exclusive());
    }
    cx.changed(1);
    cx.reply.ok();
    Ok(())
}
