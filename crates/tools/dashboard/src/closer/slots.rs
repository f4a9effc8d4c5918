//! The keys and the load of each slot.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tessera_admin::usage::NodeUsage;
use tessera_client::Reply;
use tessera_slot::SLOT_COUNT;

use super::gather;
use crate::failure::Failure;
use crate::link::Link;
use crate::monitor::{Member, Monitor};

/// How long a result is used. A page that asks every five seconds gets a new one each time.
const FRESH_FOR: Duration = Duration::from_millis(4500);

/// The same where each slot takes a command of its own.
const COUNTED_FRESH_FOR: Duration = Duration::from_secs(15);

/// Older totals say nothing about the present load.
const COMPARABLE_FOR: Duration = Duration::from_secs(60);

/// How many hot slots are listed.
const HOT_MAX: usize = 20;

/// The last result, and the totals that it was made of.
#[derive(Default)]
pub(crate) struct SlotCache {
    /// The reply, and until when it is used.
    reply: Option<(Instant, Value)>,
    taken: Option<Instant>,
    /// Microseconds of processor time by node id and slot.
    times: BTreeMap<String, BTreeMap<usize, u64>>,
}

/// A primary's numbers, by slot.
#[derive(Default)]
struct Counts {
    keys: Vec<(usize, u64)>,
    times: BTreeMap<usize, u64>,
    /// Key accesses in a second, from a node that counts them but no times.
    accesses: Option<Vec<(usize, u64)>>,
    /// The node has no CLUSTER SLOT-STATS.
    were_counted: bool,
}

pub(crate) fn all(monitor: &Monitor) -> Result<Value, Failure> {
    let snapshot = monitor.watched()?;
    let mut cache = monitor.slots.lock();
    let now = Instant::now();
    if let Some((_, reply)) = cache.reply.as_ref().filter(|(until, _)| now < *until) {
        return Ok(reply.clone());
    }
    let primaries = if snapshot.is_standalone { Vec::new() } else { snapshot.primaries() };
    let gathered = gather(monitor, &primaries, count);
    let elapsed = cache.taken.replace(now).map(|then| now - then);
    let seconds = elapsed.filter(|time| *time < COMPARABLE_FOR).map(|time| time.as_secs_f64());
    let before = std::mem::take(&mut cache.times);
    let (mut keys, mut load, mut hot) = (vec![0; SLOT_COUNT], vec![0.0; SLOT_COUNT], Vec::new());
    let has_keys = !gathered.replies.is_empty();
    let has_times = gathered.replies.iter().any(|(_, counts)| !counts.times.is_empty());
    let has_load = has_times || gathered.replies.iter().any(|it| it.1.accesses.is_some());
    let is_costly = gathered.replies.iter().any(|(_, counts)| counts.were_counted);
    for (member, counts) in gathered.replies {
        counts.keys.iter().for_each(|(slot, count)| keys[*slot] = *count);
        for (slot, time) in &counts.times {
            let then = before.get(&member.id).and_then(|times| times.get(slot));
            if let Some((then, seconds)) = then.zip(seconds).filter(|(then, _)| time > *then) {
                load[*slot] = ((time - then) as f64 / seconds * 100.0).round() / 100.0;
                hot.push((*slot, member));
            }
        }
        for &(slot, accesses) in counts.accesses.iter().flatten() {
            if !has_times && accesses > 0 {
                load[slot] = accesses as f64;
                hot.push((slot, member));
            }
        }
        cache.times.insert(member.id.clone(), counts.times);
    }
    hot.sort_by(|(one, _), (other, _)| f64::total_cmp(&load[*other], &load[*one]));
    let total = load.iter().sum::<f64>().max(f64::MIN_POSITIVE);
    let hot = hot.iter().take(HOT_MAX).map(|&(slot, member)| {
        let (node, share) = (member.place.to_string(), 100.0 * load[slot] / total);
        json!({ "slot": slot, "node": node, "keys": keys[slot], "load": load[slot], "share": share })
    });
    let reply = json!({
        "hot": hot.collect::<Value>(),
        "keys": has_keys.then_some(keys),
        "load": has_load.then_some(load),
        "load_unit": if has_times { "usec" } else { "accesses" },
        "gaps": gathered.gaps,
    });
    cache.reply =
        Some((now + if is_costly { COUNTED_FRESH_FOR } else { FRESH_FOR }, reply.clone()));
    Ok(reply)
}

fn count(link: &mut Link, member: &Member) -> Result<Counts, Failure> {
    let reply = link.ask(&["CLUSTER", "SLOT-STATS", "SLOTSRANGE", "0", "16383"])?;
    let Some(entries) = reply.array() else { return count_one_by_one(link, member) };
    let mut counts = Counts::default();
    let number = |reply: &Reply| u64::try_from(reply.integer()?).ok();
    for entry in entries {
        let Some([slot, figures]) = entry.array() else { continue };
        let Some(slot) = number(slot).filter(|slot| *slot < SLOT_COUNT as u64) else { continue };
        let figure = |name| Some((slot as usize, number(figures.field(name)?)?));
        counts.keys.extend(figure("key-count"));
        counts.times.extend(figure("cpu-usec"));
    }
    if counts.times.is_empty() {
        let slots = NodeUsage::ask(link, None)?.map(|usage| usage.slots);
        counts.accesses =
            slots.map(|all| all.iter().map(|it| (it.slot.index(), it.usage.load)).collect());
    }
    Ok(counts)
}

fn count_one_by_one(link: &mut Link, member: &Member) -> Result<Counts, Failure> {
    let command =
        |slot: usize| ["CLUSTER".to_owned(), "COUNTKEYSINSLOT".to_owned(), slot.to_string()];
    // A refusal comes once, not for each slot.
    link.call(&command(0))?;
    let slots: Vec<usize> = member.slots.iter().map(|slot| slot.index()).collect();
    let replies = link.ask_all(&slots.iter().copied().map(command).collect::<Vec<_>>())?;
    let counts = replies.iter().map(|reply| reply.integer().unwrap_or(0) as u64);
    Ok(Counts {
        keys: slots.into_iter().zip(counts).collect(),
        were_counted: true,
        ..Counts::default()
    })
}
