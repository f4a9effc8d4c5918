//! Shards that have much more data or load than the others, and the slots that cause it.

use super::Find;
use crate::plan::shape::{Pressure, ShardUse, pressures};
use crate::size::human;
use crate::survey::{NodeStatus, Survey};
use crate::usage::{LargeKey, NodeUsage, SlotFigures};

/// A shard is short of memory from this part of its limit on.
const TIGHT: f64 = 0.7;
/// It is full from this part on.
const FULL: f64 = 0.9;
/// A slot is the cause if it has this part of its shard's bytes, or this part of its load.
const MOST_BYTES: f64 = 0.45;
const MOST_LOAD: f64 = 2.0 / 3.0;

/// Returns the nodes whose lack of memory it has explained.
pub(super) fn examine<'a>(survey: &'a Survey, find: &mut Find<'_>) -> Vec<&'a str> {
    let shards: Vec<(&NodeStatus, &NodeUsage)> =
        survey.nodes.iter().filter_map(|node| Some((node, node.usage.as_ref()?))).collect();
    let totals: Vec<ShardUse> = shards.iter().map(|(_, usage)| usage.total).collect();
    let uneven = pressures(&totals, Pressure::Memory);
    let mut explained = Vec::new();
    for (at, (node, usage)) in shards.iter().enumerate() {
        let memory = usage.total.memory;
        if memory.limit == 0 || (memory.used as f64) < memory.limit as f64 * TIGHT {
            continue;
        }
        let is_urgent = !memory.evicts && memory.used as f64 > memory.limit as f64 * FULL;
        let used = format!("{} uses {} of {}", node.place, size(memory.used), size(memory.limit));
        if let Some(slot) = immovable_slot(usage, &totals) {
            find(
                is_urgent,
                format!(
                    "{used}, and {} has {}. Moving slots cannot help{}",
                    name(slot),
                    size(slot.usage.bytes),
                    keys(slot)
                ),
                "A slot cannot be split. Use more hash tags, delete keys, or raise maxmemory.",
            );
        } else if uneven.contains(&at) && would_moves_help(usage, &totals) {
            let remedy = if usage.balances {
                "Autopilot moves slots unless it is waiting. `tessera cluster status` says for what."
            } else {
                "`tessera cluster apply rebalance --cluster-by bytes` evens that out. With \
                 autopilot, set cluster-balance yes."
            };
            find(is_urgent, format!("{used}, while other shards have room"), remedy);
        } else {
            continue;
        }
        explained.push(node.id.as_str());
    }
    examine_load(&shards, &totals, find);
    explained
}

fn examine_load(shards: &[(&NodeStatus, &NodeUsage)], totals: &[ShardUse], find: &mut Find<'_>) {
    for (node, usage) in pressures(totals, Pressure::Load).into_iter().map(|at| shards[at]) {
        let Some(slot) = usage.slots.iter().max_by_key(|it| it.usage.load) else { continue };
        if !usage.balances {
            continue;
        }
        let has_room = |other: &ShardUse| {
            let memory = other.memory;
            let fits = ((memory.used + slot.usage.bytes) as f64) < memory.limit as f64 * TIGHT;
            other.load < usage.total.load && (fits || memory.limit == 0 || memory.evicts)
        };
        if slot.usage.load as f64 >= usage.total.load as f64 * MOST_LOAD {
            find(
                false,
                format!(
                    "{} has most of the load, and {} has {} key accesses a second. Moving slots \
                     cannot help{}",
                    node.place,
                    name(slot),
                    slot.usage.load,
                    keys(slot)
                ),
                "HOTKEYS finds the busy keys. Spread them over more slots, or read from replicas.",
            );
        } else if totals.iter().all(|other| other.memory.fill() < TIGHT)
            && !totals.iter().any(has_room)
        {
            find(
                false,
                format!(
                    "{} has most of the load, but no other shard has the memory for {} ({})",
                    node.place,
                    name(slot),
                    size(slot.usage.bytes)
                ),
                "Raise maxmemory, or add a shard.",
            );
        }
    }
}

/// Whether keys rather than buffers fill a shard, and another one has room for some.
fn would_moves_help(usage: &NodeUsage, totals: &[ShardUse]) -> bool {
    let memory = usage.total.memory;
    memory.data > memory.used / 2 && totals.iter().any(|other| other.memory.fill() < FULL)
}

/// The slot that has most of a shard's bytes, if any other shard would be as full with it.
fn immovable_slot<'a>(usage: &'a NodeUsage, totals: &[ShardUse]) -> Option<&'a SlotFigures> {
    let slot = usage.slots.iter().max_by_key(|figures| figures.usage.bytes)?;
    let bytes = slot.usage.bytes as f64;
    let own = usage.total.memory;
    let others = usage.bytes.saturating_sub(slot.usage.bytes);
    let best_here = own.used.saturating_sub(others) as f64 / own.limit as f64;
    let fits_better = |other: &ShardUse| {
        let memory = other.memory;
        memory.limit == 0
            || (memory.used as f64 + bytes) / (memory.limit as f64) < best_here.max(TIGHT) * 0.95
    };
    let is_cause = bytes >= usage.bytes as f64 * MOST_BYTES && bytes >= own.limit as f64 / 4.0;
    // Its neighbors could leave, unless no shard has room for them.
    let is_stuck = best_here >= TIGHT
        || totals
            .iter()
            .all(|it| (it.memory.used + others) as f64 >= it.memory.limit as f64 * TIGHT);
    (is_cause && is_stuck && !totals.iter().any(fits_better)).then_some(slot)
}

fn size(bytes: u64) -> String {
    human(i64::try_from(bytes).unwrap_or(i64::MAX))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).escape_debug().to_string()
}

/// Such as `slot 7 with the tag {acme}`.
fn name(slot: &SlotFigures) -> String {
    let tag = slot.largest.iter().find_map(|key| {
        let rest = &key.name[key.name.iter().position(|&byte| byte == b'{')? + 1..];
        Some(&rest[..rest.iter().position(|&byte| byte == b'}')?]).filter(|tag| !tag.is_empty())
    });
    match tag {
        Some(tag) => format!("slot {} with the tag {{{}}}", slot.slot, text(tag)),
        None => format!("slot {}", slot.slot),
    }
}

fn keys(slot: &SlotFigures) -> String {
    if slot.largest.is_empty() {
        return String::new();
    }
    let describe = |key: &LargeKey| match key.db {
        0 => format!("\"{}\" ({})", text(&key.name), size(key.bytes)),
        db => format!("\"{}\" ({}, database {db})", text(&key.name), size(key.bytes)),
    };
    let list = slot.largest.iter().map(describe).collect::<Vec<_>>().join(", ");
    format!(". The largest of its {} key(s) are {list}", slot.keys)
}
