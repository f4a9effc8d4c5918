//! The order in which the parts of a stream are defragmented.
//!
//! A capture refers to parts by id or name, so it need not know that they move.

use super::group::GroupCursor;
use super::idempotence::IdempotenceCursor;
use super::map::{KeyWalk, Rebuild};
use super::{Idempotence, StreamBody};
use crate::defrag::{Countdown, Defrag};

/// The position of a walk within a stream.
#[derive(Debug, Default, Clone)]
pub(crate) struct StreamCursor {
    phase: Countdown,
    chunk: Countdown,
    node: Countdown,
    groups: KeyWalk<Box<[u8]>>,
    group: GroupCursor,
    group_nodes: Rebuild<Box<[u8]>>,
    idempotence: IdempotenceCursor,
}

#[derive(Clone, Copy)]
enum Phase {
    Entries,
    Groups,
    GroupNodes,
    Idempotence,
}

impl StreamBody {
    /// Moves the allocations that the body owns. Returns whether more is left.
    pub(super) fn defrag_parts(&mut self, cursor: &mut StreamCursor, defrag: &mut Defrag) -> bool {
        let phases = [Phase::Entries, Phase::Groups, Phase::GroupNodes, Phase::Idempotence];
        cursor.phase.run_phases(&phases, defrag, |phase, defrag| match phase {
            Phase::Entries => {
                self.entries.nodes.defrag(&mut cursor.chunk, &mut cursor.node, defrag)
            }
            Phase::Groups => self.groups.defrag_each(&mut cursor.groups, &mut cursor.group, defrag),
            Phase::GroupNodes => self.groups.defrag_map(&mut cursor.group_nodes, defrag),
            Phase::Idempotence => {
                let Some(records) = &mut self.idempotence else { return false };
                Idempotence::defrag(records, &mut cursor.idempotence, defrag)
            }
        })
    }
}
