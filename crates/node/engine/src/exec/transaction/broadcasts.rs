//! The messages that a transaction publishes to the other nodes of a cluster.
//!
//! They leave together when the transaction ends. They leave earlier if another client publishes,
//! or if the transaction takes long. This node's own subscribers get each message at once.

use crate::{Engine, Host, Mode};
use tessera_table::{Command, Group};

/// The hold on a transaction's messages. It ends when it is dropped.
pub(super) struct Broadcasts<'h>(&'h dyn Host);

impl<'h> Broadcasts<'h> {
    /// Begins the hold before the first `command` that may publish.
    #[inline]
    pub(super) fn before(hold: &mut Option<Self>, engine: &'h Engine, command: &Command) {
        if command.group == Group::PubSub
            && hold.is_none()
            && engine.mode().intersects(Mode::CLUSTER)
        {
            engine.host().hold_broadcasts();
            *hold = Some(Broadcasts(engine.host()));
        }
    }
}

impl Drop for Broadcasts<'_> {
    fn drop(&mut self) {
        self.0.release_broadcasts();
    }
}
