//! The working memory of a running script.
//!
//! A script that outgrows its allowance reserves until its end. It never waits while it runs, since
//! it holds locks. It is rolled back and waits without them, or else it overruns the budget.
//!
//! An idle interpreter has no reservation, which would keep its last client beyond the budget.

use crate::Engine;
use tessera_memory::{Consumer, Owner, Reservation, Shortage};

/// The reservation of a script, from its first request on.
pub(super) struct ScriptMemory {
    owner: Owner,
    reservation: Option<Reservation>,
}

impl ScriptMemory {
    /// For a script of the client with this id.
    #[inline]
    pub(super) fn new(client: u64) -> ScriptMemory {
        ScriptMemory { owner: Owner(client), reservation: None }
    }

    fn reservation(&mut self, engine: &Engine) -> &mut Reservation {
        let owner = self.owner;
        self.reservation.get_or_insert_with(|| engine.budget.reservation(Consumer::Scripts, owner))
    }

    /// Grows to at least so many bytes. A script that has garbage does not leave the budget.
    pub(super) fn grow(
        &mut self,
        engine: &Engine,
        bytes: usize,
        has_garbage: bool,
    ) -> Result<(), Shortage> {
        let reservation = self.reservation(engine);
        if bytes <= reservation.bytes() {
            return Ok(());
        }
        if has_garbage && !reservation.is_beyond() {
            return reservation.resize_within(bytes);
        }
        let grown = reservation.resize(bytes);
        reservation.stop_waiting();
        grown
    }

    /// Whether the machine has the memory for a growth to so many bytes.
    pub(super) fn fits_machine(&self, engine: &Engine, bytes: usize) -> bool {
        let reserved = self.reservation.as_ref().map_or(0, Reservation::bytes);
        machine_has(engine, bytes.saturating_sub(reserved) as u64)
    }

    /// Grows whatever the budget has left.
    pub(super) fn force(&mut self, engine: &Engine, bytes: usize) {
        self.reservation(engine).force(bytes);
    }
}

/// Whether the machine has so many bytes free.
pub(super) fn machine_has(engine: &Engine, bytes: u64) -> bool {
    engine.budget.usage().total().saturating_add(bytes) <= engine.budget.ceiling()
}
