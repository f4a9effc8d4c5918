//! The memory of the parts that a coordinator holds until they are merged.
//!
//! Their size is known only as they arrive. One query at a time may keep parts for which the budget
//! has no room. The others drop theirs, and ask for them again in their turn. No query goes beyond
//! the budget while it waits for shards, since another coordinator's part may need to.

use super::Query;
use crate::LinkId;
use crate::hub::Hub;
use crate::task::{Failure, Task};
use std::sync::Arc;
use tessera_engine::indexes::job::SearchKind;
use tessera_engine::{GatherTurn, Handover, UNRESERVED_BYTES};
use tessera_indexer::RESULT_TOO_LARGE;
use tessera_memory::{Consumer, LONGEST_WAIT_MS, Owner, Reservation, Shortage};
use tessera_peer::wire::ByteBuf;
use tessera_search::Catalog;
use tessera_slot::Millis;

/// A query asks for its turn again after so many milliseconds.
const NEXT_LOOK: u64 = 2;

fn bytes_of(parts: &[ByteBuf]) -> usize {
    parts.iter().map(|part| part.len()).sum()
}

/// A query's room for its parts.
pub(super) struct PartsRoom<'t> {
    task: &'t Task,
    reservation: Option<Reservation>,
    turn: Option<GatherTurn<'t>>,
    /// The bytes of the responses that it has taken.
    pub(super) taken: usize,
    /// The links on which it has last asked for parts.
    pub(super) links: Vec<LinkId>,
    /// It must drop its parts, and wait for its turn.
    is_refused: bool,
}

impl<'t> PartsRoom<'t> {
    fn new(task: &'t Task, turn: Option<GatherTurn<'t>>) -> PartsRoom<'t> {
        PartsRoom { task, reservation: None, turn, taken: 0, links: Vec::new(), is_refused: false }
    }

    fn reservation(&mut self) -> &mut Reservation {
        let (budget, owner) = (&self.task.shared.engine.budget, Owner(self.task.caller.client));
        self.reservation.get_or_insert_with(|| budget.reservation(Consumer::Queries, owner))
    }

    /// Whether the query may keep its responses, including those that are still arriving.
    pub(super) fn admits(&mut self, hub: &Hub) -> bool {
        let incoming = self.links.iter().map(|&link| hub.incoming_bytes(link));
        let bytes = incoming.fold(self.taken + hub.arrived_bytes(), usize::saturating_add);
        let is_decided = self.turn.is_some() || self.is_refused;
        if bytes > UNRESERVED_BYTES
            && !is_decided
            && self.reservation().resize_within(bytes).is_err()
        {
            self.turn = self.task.shared.engine.search.take_turn_to_gather();
            self.is_refused = self.turn.is_none();
        }
        !self.is_refused
    }
}

impl<'t> Query<'t> {
    /// Gets the parts of all shards, and has this node merge them into the reply.
    pub(super) async fn merge(&mut self) -> Result<Vec<u8>, Failure> {
        let task = self.task;
        let engine = &task.shared.engine;
        self.room = Some(PartsRoom::new(task, None));
        let mut gathered = self.parts().await;
        if self.room.as_mut().is_some_and(|room| !room.admits(&task.hub())) {
            drop((gathered, self.room.take()));
            self.room = Some(PartsRoom::new(task, Some(self.await_turn().await?)));
            gathered = self.parts().await;
        }
        let (catalog, parts) = gathered?;
        if bytes_of(&parts) <= UNRESERVED_BYTES {
            return self.finish(self.own_node()?, catalog, parts).await;
        }
        self.room.iter_mut().for_each(|room| room.reservation().force(bytes_of(&parts)));
        let handover = Arc::new(Handover { parts, ..Handover::default() });
        self.command.extras.handover = Some(engine.offer_parts(&handover));
        self.finish(self.own_node()?, catalog, Vec::new()).await?;
        Ok(std::mem::take(&mut *handover.reply.lock()))
    }

    async fn await_turn(&self) -> Result<GatherTurn<'t>, Failure> {
        let task = self.task;
        let end = task.now().plus(LONGEST_WAIT_MS).min(self.deadline.unwrap_or(Millis(u64::MAX)));
        while task.now() < end {
            task.nap(NEXT_LOOK).await;
            task.check_wanted()?;
            if let Some(turn) = task.shared.engine.search.take_turn_to_gather() {
                return Ok(turn);
            }
        }
        Err(Shortage::Busy.into())
    }

    /// The parts, and the entries of the catalog that their merge needs.
    async fn parts(&mut self) -> Result<(Catalog, Vec<ByteBuf>), Failure> {
        let (mut catalog, parts) = self.rows().await?;
        let args = self.command.call.args();
        let most = self.task.shared.engine.config().network.proto_max_bulk_len.0;
        if SearchKind::of(args) == Some(SearchKind::Series) && bytes_of(&parts) as u64 > most {
            return Err(Failure::refused(RESULT_TOO_LARGE));
        }
        if args.is(0, "ft.spellcheck") && args.len() > 3 {
            catalog.apply(self.current_catalog(true).await?.only_dictionaries());
        }
        Ok((catalog, parts))
    }
}
