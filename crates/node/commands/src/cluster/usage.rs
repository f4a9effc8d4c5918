//! CLUSTER SLOT-USAGE: the figures by which autopilot and the tools divide slots.

use super::{check_enabled, integer};
use std::cmp::Reverse;
use tessera_engine::migration::planned;
use tessera_engine::{Cx, Db};
use tessera_slot::{Slot, SlotSet};
use tessera_table::{Args, Done, Fail};

/// The values of MAXAGE and LIMIT.
fn options(args: Args<'_>) -> Result<(Option<u64>, Option<usize>), Fail> {
    let mut max_age = None;
    let mut limit = None;
    for at in (2..args.len()).step_by(2) {
        let value = integer(args.get(at + 1).ok_or(Fail::Syntax)?)?;
        let value =
            u64::try_from(value).map_err(|_| Fail::text("ERR value must not be negative"))?;
        if args.is(at, "maxage") {
            max_age = Some(value);
        } else if args.is(at, "limit") {
            limit = Some(value as usize);
        } else {
            return Err(Fail::Syntax);
        }
    }
    Ok((max_age, limit))
}

pub(super) fn slot_usage(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    let (max_age, limit) = options(args)?;
    let figures = &cx.engine.observed.slots;
    if max_age.is_some_and(|age| !figures.request(age, cx.engine.host().now())) {
        return Err(Fail::text("TRYAGAIN The slots are being measured"));
    }
    let mut slots = figures.all();
    let routing = cx.engine.host().routing();
    let is_own = |slot| routing.as_ref().is_some_and(|view| view.is_of_my_shard(slot));
    slots.retain(|it| is_own(it.0));
    let is_stray = |slot: &Slot| !is_own(*slot) && cx.engine.keyspace.peek_len(*slot) > 0;
    let foreign: Vec<Slot> = Slot::all().filter(is_stray).collect();
    let bytes = slots.iter().map(|it| it.2.bytes).sum();
    if let Some(limit) = limit {
        slots.sort_by_key(|it| Reverse(it.2.bytes));
        let mut kept: SlotSet = slots.iter().take(limit).map(|it| it.0).collect();
        slots.sort_by_key(|it| Reverse(it.2.load));
        kept = kept.iter().chain(slots.iter().take(limit).map(|it| it.0)).collect();
        slots.retain(|it| kept.contains(it.0));
    }
    let memory = planned::memory(cx.engine);
    let totals = [
        ("bytes", bytes),
        ("load", figures.load()),
        ("used-memory", memory.used),
        ("data-memory", memory.data),
        ("maxmemory", memory.limit),
        ("evicts", memory.evicts.into()),
    ];
    let reply = &mut *cx.reply;
    reply.map(totals.len() + 2);
    for (name, figure) in totals {
        reply.bulk(name.as_bytes());
        reply.integer(figure as i64);
    }
    reply.bulk(b"foreign-slots");
    reply.array(foreign.len());
    for slot in foreign {
        reply.integer(slot.number().into());
    }
    reply.bulk(b"slots");
    reply.array(slots.len());
    for (slot, keys, usage) in slots {
        reply.array(5);
        for figure in [slot.number().into(), keys, usage.bytes, usage.load] {
            reply.integer(figure as i64);
        }
        let largest = if limit.is_some() { figures.largest_keys(slot) } else { Vec::new() };
        reply.array(largest.len());
        for key in largest {
            reply.array(3);
            reply.bulk(&key.name);
            reply.integer(key.db as i64);
            reply.integer(key.bytes as i64);
        }
    }
    Ok(())
}
