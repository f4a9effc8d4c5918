//! Commands on the contents of one node's slots: FLUSHSLOT, TRIMSLOTS, SLOT-STATS.

use super::{check_enabled, integer};
use std::cmp::Reverse;
use tessera_engine::context::Propagate;
use tessera_engine::observe::slot_use;
use tessera_engine::{Cx, Db, EventClass, Mode, deletion};
use tessera_log::WriteBatch;
use tessera_slot::{SLOT_COUNT, Slot, SlotRange, SlotSet, SlotState};
use tessera_store::{Busy, ExclusiveGuard, Flushed, Lookup};
use tessera_table::values::slot;
use tessera_table::{Args, Done, Fail};

/// Keys that replicas are asked to delete with one command.
const KEYS_AT_ONCE: usize = 1000;

/// Outside a cluster only a copy of a node's data gets these commands, from its primary or file.
fn check_may_flush(cx: &Cx<'_>) -> Done {
    if cx.session.is_primary { Ok(()) } else { check_enabled(cx) }
}

pub(super) fn flushslot(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_may_flush(cx)?;
    match args.len() {
        3 => {}
        4 if args.is(3, "async") || args.is(3, "sync") => {}
        _ => return Err(Fail::Syntax),
    }
    flush_slots(db, cx, &[slot(args.at(2))?].into_iter().collect())
}

/// `RANGES count start end [start end ...]`, of slots that this node does not serve.
pub(super) fn trimslots(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_may_flush(cx)?;
    if !args.is(1, "ranges") {
        return Err(Fail::text("ERR missing ranges argument"));
    }
    if integer(args.at(2))?.checked_mul(2) != Some(args.len() as i64 - 3) {
        return Err(Fail::text("ERR invalid number of ranges"));
    }
    let mut slots = SlotSet::EMPTY;
    for at in (3..args.len()).step_by(2) {
        let (start, end) = (slot(args.at(at))?, slot(args.at(at + 1))?);
        if start > end {
            return Err(Fail::text(format!(
                "ERR start slot number {start} is greater than end slot number {end}"
            )));
        }
        if let Some(twice) = (SlotRange { start, end }).slots().find(|&slot| !slots.insert(slot)) {
            return Err(Fail::text(format!("ERR Slot {twice} specified multiple times")));
        }
    }
    let routing = cx.engine.host().routing().filter(|_| !cx.session.is_primary);
    if let Some(served) = routing.and_then(|view| slots.iter().find(|&slot| view.is_mine(slot))) {
        return Err(Fail::text(format!("ERR the slot {served} is served by this node")));
    }
    flush_slots(db, cx, &slots)
}

/// Deletes the keys of slots. Replicas are told so key by key: old ones know neither command.
fn flush_slots(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, slots: &SlotSet) -> Done {
    if let Some(slot) = slots.iter().find(|&slot| cx.engine.migration.slots.held.has(slot)) {
        // The target would not hear of it any more.
        return Err(Busy::slot(slot).into());
    }
    let verb = deletion(cx.config.memory.lazyfree_lazy_user_flush);
    let (mut flushed, mut batch, mut count) = (Flushed::default(), WriteBatch::default(), 0);
    let is_cluster = cx.engine.mode().intersects(Mode::CLUSTER);
    let global = db.exclusive();
    // Outside a cluster the keys of a hash slot may be anywhere.
    for place in if is_cluster { slots.iter() } else { SlotSet::FULL.iter() } {
        let databases = global.lock(place).databases();
        for db in 0..databases {
            let mut keys = Vec::new();
            global.lock(place).keys(db, usize::MAX, |key| {
                keys.extend(
                    (is_cluster || slots.contains(Slot::of_key(key))).then(|| key.to_vec()),
                );
            });
            cx.session.migrates_keys =
                matches!(global.lock(place).state(), SlotState::Remote { .. });
            keys.iter().for_each(|key| cx.notify_in(db, EventClass::Generic, "del", key));
            cx.session.migrates_keys = false;
            count += keys.len() as u64;
            for keys in keys.chunks(KEYS_AT_ONCE) {
                batch.push(db, &[&[verb.to_vec()], keys].concat());
            }
            if !is_cluster {
                keys.iter().for_each(|key| delete(global, cx, db, key));
            }
        }
        if is_cluster {
            global.flush_slot(place, None, &mut flushed);
        }
    }
    cx.engine.invalidate_all(global);
    // A source may flush its own slots, and go on with the migration.
    if cx.session.import.is_none() {
        cx.engine.fail_flushed_imports(slots);
    }
    cx.engine.host().free_later(flushed);
    cx.changed(count);
    cx.propagate = Propagate::InDatabases(batch);
    cx.reply.ok();
    Ok(())
}

fn delete(global: &mut ExclusiveGuard<'_>, cx: &Cx<'_>, db: usize, key: &[u8]) {
    let hash = cx.engine.keyspace.locate(key);
    if let Lookup::Found(found) = global.lock(hash.slot()).lookup(db, key, hash) {
        found.delete();
    }
}

/// The metrics of a slot, in the order shown. Only the first is available without
/// `cluster-slot-stats-enabled`.
const METRICS: [&str; 4] = ["key-count", "cpu-usec", "network-bytes-in", "network-bytes-out"];

/// A slot with its figures.
type Figures = (Slot, [u64; METRICS.len()]);

/// The slots of this node's shard, with their figures.
fn counted(cx: &Cx<'_>, slots: impl Iterator<Item = Slot>) -> Vec<Figures> {
    let Some(routing) = cx.engine.host().routing() else { return Vec::new() };
    let keyspace = &cx.engine.keyspace;
    let figures = |slot: Slot| {
        let [nanos, received, sent] = slot_use::slot_usage(cx.engine, slot);
        (slot, [keyspace.peek_len(slot) as u64, nanos / 1000, received, sent])
    };
    slots.filter(|&slot| routing.is_of_my_shard(slot)).map(figures).collect()
}

/// The metrics that count.
fn metrics(cx: &Cx<'_>) -> &'static [&'static str] {
    if cx.config.cluster.slot_stats_enabled.is_on() { &METRICS } else { &METRICS[..1] }
}

pub(super) fn slot_stats(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    let stats = if args.len() == 5 && args.is(2, "slotsrange") {
        let (start, end) = (slot(args.at(3))?, slot(args.at(4))?);
        if start > end {
            return Err(Fail::text(format!(
                "ERR Start slot number {start} is greater than end slot number {end}"
            )));
        }
        counted(cx, Slot::all().filter(|slot| (start..=end).contains(slot)))
    } else if args.len() >= 4 && args.is(2, "orderby") {
        ordered(cx, args)?
    } else {
        return Err(Fail::Syntax);
    };
    let metrics = metrics(cx);
    cx.reply.array(stats.len());
    for (slot, figures) in stats {
        cx.reply.array(2);
        cx.reply.integer(i64::from(slot.number()));
        cx.reply.map(metrics.len());
        for (name, figure) in metrics.iter().zip(figures) {
            cx.reply.bulk(name.as_bytes());
            cx.reply.integer(figure as i64);
        }
    }
    Ok(())
}

/// `ORDERBY metric [LIMIT limit] [ASC|DESC]`: of slots with equal figures the lowest is the first.
fn ordered(cx: &Cx<'_>, args: Args<'_>) -> Result<Vec<Figures>, Fail> {
    let by = metrics(cx).iter().position(|metric| args.is(3, metric));
    let by = by.ok_or(Fail::text("ERR Unrecognized sort metric for ORDERBY."))?;
    let (mut limit, mut ascending, mut at) = (None, None, 4);
    while at < args.len() {
        match args.get(at + 1) {
            Some(value) if args.is(at, "limit") && limit.is_none() => {
                let wanted = usize::try_from(integer(value)?).ok();
                let wanted = wanted.filter(|wanted| (1..=SLOT_COUNT).contains(wanted));
                limit = Some(wanted.ok_or(Fail::text(
                    "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).",
                ))?);
                at += 2;
            }
            _ if ascending.is_none() && (args.is(at, "asc") || args.is(at, "desc")) => {
                ascending = Some(args.is(at, "asc"));
                at += 1;
            }
            _ => return Err(Fail::Syntax),
        }
    }
    let mut stats = counted(cx, Slot::all());
    match ascending {
        Some(true) => stats.sort_by_key(|&(slot, figures)| (figures[by], slot)),
        _ => stats.sort_by_key(|&(slot, figures)| (Reverse(figures[by]), slot)),
    }
    stats.truncate(limit.unwrap_or(SLOT_COUNT));
    Ok(stats)
}
