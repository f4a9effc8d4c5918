//! CLUSTER subcommands of a transaction that change who owns slots.
//!
//! A run of such subcommands is one change for the other nodes, and for nodes.conf. The cluster
//! core is reserved meanwhile. Any other command ends the run, since it may take long or ask for
//! the result.

use crate::Host;
use tessera_table::{Command, Group};

const EDITS: [&str; 7] = [
    "addslots",
    "addslotsrange",
    "bumpepoch",
    "delslots",
    "delslotsrange",
    "flushslots",
    "setslot",
];

/// The core's reservation for a transaction that has the exclusive global lock. It ends when it is
/// dropped.
pub(super) struct SlotEdits<'h>(&'h dyn Host);

impl<'h> SlotEdits<'h> {
    /// Begins, continues or ends the reservation before `command` runs.
    #[inline]
    pub(super) fn before(edits: &mut Option<Self>, host: &'h dyn Host, command: &Command) {
        if command.group != Group::Cluster || !EDITS.contains(&command.name) {
            *edits = None;
        } else if edits.is_none() {
            host.begin_slot_edits();
            *edits = Some(SlotEdits(host));
        }
    }
}

impl Drop for SlotEdits<'_> {
    fn drop(&mut self) {
        self.0.end_slot_edits();
    }
}
