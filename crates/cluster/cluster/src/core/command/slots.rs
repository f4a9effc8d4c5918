//! ADDSLOTS, DELSLOTS and their ranges, FLUSHSLOTS.

use super::context::{CommandContext, CommandResult, ok, refuse_arbiter, slot};
use super::error::CommandError;
use crate::context::Step;
use crate::core::Cluster;
use tessera_slot::{Slot, SlotSet};

/// The change that a command makes to the slots that it lists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Edit {
    Add,
    Delete,
}

pub(super) fn add(cluster: &mut Cluster, _: &CommandContext<'_>, argv: &[&[u8]]) -> CommandResult {
    edit(cluster, Edit::Add, single(argv)?)
}

pub(super) fn delete(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    edit(cluster, Edit::Delete, single(argv)?)
}

pub(super) fn add_ranges(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    edit(cluster, Edit::Add, ranges(argv, "addslotsrange")?)
}

pub(super) fn delete_ranges(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    edit(cluster, Edit::Delete, ranges(argv, "delslotsrange")?)
}

fn single(argv: &[&[u8]]) -> Result<Vec<(Slot, Slot)>, CommandError> {
    argv.iter().map(|argument| slot(argument).map(|slot| (slot, slot))).collect()
}

fn ranges(argv: &[&[u8]], name: &'static str) -> Result<Vec<(Slot, Slot)>, CommandError> {
    if !argv.len().is_multiple_of(2) {
        return Err(CommandError::Arity(name));
    }
    let range = |pair: &[&[u8]; 2]| {
        let (start, end) = (slot(pair[0])?, slot(pair[1])?);
        if start > end {
            return Err(CommandError::ReversedRange { start, end });
        }
        Ok((start, end))
    };
    argv.as_chunks::<2>().0.iter().map(range).collect()
}

fn edit(cluster: &mut Cluster, edit: Edit, ranges: Vec<(Slot, Slot)>) -> CommandResult {
    let assigned = cluster.nodes.assigned();
    let stranded = cluster.stranded_slots();
    let mut listed = SlotSet::EMPTY;
    for (start, end) in ranges {
        for number in start.number()..=end.number() {
            let slot = Slot::from_low_bits(number);
            match (edit, assigned.contains(slot)) {
                (Edit::Delete, false) => {
                    return Err(CommandError::SlotUnassigned(slot));
                }
                (Edit::Add, true) if !stranded.contains(slot) => {
                    return Err(CommandError::SlotBusy(slot));
                }
                _ => {}
            }
            if !listed.insert(slot) {
                return Err(CommandError::SlotRepeated(slot));
            }
        }
    }
    if edit == Edit::Add && !cluster.nodes.me().is_primary() {
        return Err(CommandError::SlotsOnReplica);
    }
    if edit == Edit::Add {
        refuse_arbiter(cluster, cluster.id())?;
    }
    match edit {
        Edit::Add => {
            cluster.override_owner(&listed);
            cluster.ownership().add_slots(&listed);
        }
        Edit::Delete => {
            cluster.leave_to_epochs(&listed);
            cluster.ownership().delete_slots(&listed);
        }
    }
    // Nodes that follow this one, or redirect to it, must not wait for the next ping.
    cluster.context.want(Step::Announce);
    ok()
}

pub(super) fn flush(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    if !context.keyspace.is_empty() {
        return Err(CommandError::FlushWithKeys);
    }
    let own = cluster.nodes.me().slots.set().clone();
    cluster.leave_to_epochs(&own);
    cluster.ownership().flush_slots();
    cluster.context.want(Step::Announce);
    ok()
}
