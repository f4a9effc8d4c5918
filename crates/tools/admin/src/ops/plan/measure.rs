//! Collects the size and the load of each slot. Nodes that do not measure them are sampled.

use std::thread::sleep;
use std::time::Duration;

use tessera_client::Reply;
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::super::nodes::{LiveCluster, Node};
use crate::concurrent;
use crate::ops::Error;
use crate::plan::Member;
use crate::size::{Size, slot_times};
use crate::usage::NodeUsage;

/// How many keys of a slot are asked for their size. The others are taken for as large.
const SAMPLE: usize = 4;

/// How long the load is measured.
const MEASURED: Duration = Duration::from_secs(3);

fn request(words: &[&str]) -> Vec<Vec<u8>> {
    words.iter().map(|word| word.as_bytes().to_vec()).collect()
}

/// The size of each slot. Only those in `wanted` are measured.
pub(crate) fn sizes(cluster: &mut LiveCluster, wanted: &SlotSet) -> Result<Vec<Size>, Error> {
    let mut sizes = vec![Size { slots: 1, ..Size::default() }; SLOT_COUNT];
    let owners =
        cluster.nodes.iter_mut().filter(|node| node.slots.iter().any(|it| wanted.contains(it)));
    for found in concurrent::each(owners, |node| sizes_on(node, wanted)) {
        for (slot, keys, bytes) in found? {
            sizes[slot.index()] = Size { slots: 1, keys, bytes };
        }
    }
    Ok(sizes)
}

/// Notes the memory of the members that reply.
pub(super) fn memory(cluster: &mut LiveCluster, members: &mut [Member]) -> Result<(), Error> {
    let found = cluster.ask_nodes(|node| Ok(NodeUsage::ask(node.link(), Some(0))?))?;
    for (member, usage) in members.iter_mut().zip(found) {
        member.memory = usage.unwrap_or_default().total.memory;
    }
    Ok(())
}

/// The keys and the bytes of a node's wanted slots that are not empty.
fn sizes_on(node: &mut Node, wanted: &SlotSet) -> Result<Vec<(Slot, u64, u64)>, Error> {
    let own = node.slots.combined(wanted, |own, wanted| own & wanted);
    if let Some(usage) = NodeUsage::measure(node.link())? {
        let slots = usage.slots.iter().filter(|figures| own.contains(figures.slot));
        return Ok(slots.map(|it| (it.slot, it.keys, it.usage.bytes)).collect());
    }
    let count = |slot: Slot| request(&["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()]);
    let counts = node.ask_all(&own.iter().map(count).collect::<Vec<_>>())?;
    let counts = counts.iter().map(|count| count.integer().unwrap_or(0).max(0) as u64);
    let filled: Vec<(Slot, u64)> = own.iter().zip(counts).filter(|(_, keys)| *keys > 0).collect();
    let sizes = filled.iter().zip(key_sizes(node, &filled)?);
    Ok(sizes.map(|(&(slot, keys), size)| (slot, keys, (size * keys as f64) as u64)).collect())
}

/// About how many bytes a key of each of these slots takes.
fn key_sizes(node: &mut Node, slots: &[(Slot, u64)]) -> Result<Vec<f64>, Error> {
    let some = SAMPLE.to_string();
    let list =
        |(slot, _): &(Slot, u64)| request(&["CLUSTER", "GETKEYSINSLOT", &slot.to_string(), &some]);
    let lists = node.ask_all(&slots.iter().map(list).collect::<Vec<_>>())?;
    let keys: Vec<&[Reply]> = lists.iter().map(|list| list.array().unwrap_or_default()).collect();
    let ask = |key: &Reply| {
        vec![b"MEMORY".to_vec(), b"USAGE".to_vec(), key.bytes().unwrap_or_default().to_vec()]
    };
    let asked: Vec<Vec<Vec<u8>>> = keys.iter().copied().flatten().map(ask).collect();
    let mut sizes = node.ask_all(&asked)?.into_iter();
    let mean = |keys: &[Reply]| {
        // A key may have gone meanwhile.
        let own: Vec<i64> =
            sizes.by_ref().take(keys.len()).filter_map(|size| size.integer()).collect();
        own.iter().sum::<i64>() as f64 / own.len().max(1) as f64
    };
    Ok(keys.into_iter().map(mean).collect())
}

/// The current load of each slot: its key accesses in a second, or its processor time if some
/// primary does not count those.
pub(super) fn load(cluster: &mut LiveCluster) -> Result<Vec<f64>, Error> {
    let ask_all = |cluster: &mut LiveCluster, limit| -> Result<Option<Vec<NodeUsage>>, Error> {
        let owners = cluster.nodes.iter_mut().filter(|node| !node.slots.is_empty());
        let replies = concurrent::each(owners, |node| NodeUsage::ask(node.link(), limit));
        Ok(replies.into_iter().collect::<Result<_, _>>()?)
    };
    if ask_all(cluster, Some(0))?.is_none() {
        return processor_time(cluster);
    }
    // The load may have begun just now.
    sleep(MEASURED);
    let mut load = vec![0.0; SLOT_COUNT];
    for figures in ask_all(cluster, None)?.iter().flatten().flat_map(|usage| &usage.slots) {
        load[figures.slot.index()] += figures.usage.load as f64;
    }
    Ok(load)
}

/// The microseconds that the commands of each slot take in [`MEASURED`].
fn processor_time(cluster: &mut LiveCluster) -> Result<Vec<f64>, Error> {
    let mut load = vec![0.0; SLOT_COUNT];
    for sign in [-1.0, 1.0] {
        for at in cluster.primaries() {
            let node = &mut cluster.nodes[at];
            let Some(times) = slot_times(node.link(), SLOT_COUNT)? else {
                let place = node.place();
                return Err(Error::NoSlotStats { place });
            };
            times.iter().for_each(|(slot, time)| load[slot.index()] += sign * *time as f64);
        }
        if sign < 0.0 {
            sleep(MEASURED);
        }
    }
    // Figures that somebody has reset meanwhile say nothing.
    load.iter_mut().for_each(|one| *one = one.max(0.0));
    Ok(load)
}
