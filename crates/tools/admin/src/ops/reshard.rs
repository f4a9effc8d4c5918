//! `reshard`: moves a number of slots from some nodes to another.

use tessera_client::cluster::LinkError;
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::evictions::Evictions;
use super::moving::{MoveMode, move_slot};
use super::nodes::LiveCluster;
use super::plan::measure;
use super::progress::Tracker;
use super::whole::move_slots;
use super::{Context, Error, downgrade, unreachable};
use crate::size::{Size, sum};

/// Warns or fails if keys would be at risk. `moves` has each slot with its source.
pub fn check(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    moves: &[(Slot, usize)],
    target: usize,
) -> Result<(), Error> {
    downgrade::check(cx, cluster, moves.iter().map(|&(_, source)| (source, target)))?;
    let mut emptied = cluster.primaries();
    emptied.retain(|&at| {
        let given = moves.iter().filter(|(_, source)| *source == at).count();
        given > 0 && given >= cluster.nodes[at].slots.len()
    });
    unreachable::protect(cx, cluster, &emptied)?;
    Ok(())
}

/// Moves the slots. `lists_slots`: each one is reported too.
pub fn run(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    moves: &[(Slot, usize)],
    target: usize,
    lists_slots: bool,
) -> Result<(), Error> {
    let evictions = Evictions::of(cluster)?;
    let slots: SlotSet = moves.iter().map(|(slot, _)| *slot).collect();
    let sizes = match measure::sizes(cluster, &slots) {
        // The user may lack the right to measure keys.
        Err(Error::Link(LinkError::Refused(_))) => {
            vec![Size { slots: 1, ..Size::default() }; SLOT_COUNT]
        }
        sizes => sizes?,
    };
    let mut progress = Tracker::new(sum(&slots, &sizes));
    progress.begin();
    if cx.options.moves_whole {
        move_slots(cx, cluster, moves, target, &mut |slots, percent| match percent {
            Some(percent) => progress.show(cx, sum(slots, &sizes), percent),
            None => progress.add(cx, sum(slots, &sizes)),
        })?;
    } else {
        let mode = if lists_slots { MoveMode::Shown } else { MoveMode::Quiet };
        for &(slot, source) in moves {
            cx.check_stop()?;
            move_slot(cx, cluster, (source, target), slot, mode)?;
            progress.add(cx, sizes[slot.index()]);
        }
    }
    evictions.warn(cx, cluster, &[target])
}

/// Chooses slots of the nodes at these places: of each in proportion to what it has.
pub fn choose(cluster: &LiveCluster, sources: &[usize], count: usize) -> Vec<(Slot, usize)> {
    let mut sources = sources.to_vec();
    sources.sort_by_key(|&at| std::cmp::Reverse(cluster.nodes[at].slots.len()));
    let all: usize = sources.iter().map(|&at| cluster.nodes[at].slots.len()).sum();
    let mut chosen = Vec::new();
    for (number, &source) in sources.iter().enumerate() {
        let slots = &cluster.nodes[source].slots;
        let share = count as f64 * slots.len() as f64 / all.max(1) as f64;
        // The largest gives what rounding leaves over.
        let share = if number == 0 { share.ceil() } else { share.floor() };
        let left = count - chosen.len();
        chosen.extend(slots.iter().take((share as usize).min(left)).map(|slot| (slot, source)));
    }
    chosen
}
