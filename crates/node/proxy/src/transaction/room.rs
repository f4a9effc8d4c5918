//! The memory for the replies of transactions. They wait for it between attempts, without any key.

use super::Transaction;
use crate::LinkId;
use crate::room::{COPIES, Room};
use crate::task::Failure;
use tessera_peer::wire::LARGE_REPLY;

/// About the bytes that an attempt takes for each argument, in its tables and requests.
const ARGUMENT_BYTES: usize = 256;
/// The responses of the other participants may be larger by this part.
const MARGIN: usize = 8;

impl Transaction<'_> {
    fn attempt_bytes(&self) -> usize {
        self.calls.iter().map(|call| call.args().len() * ARGUMENT_BYTES).sum()
    }

    /// Comes before the first attempt. A read of very many keys is large whatever its reply.
    pub(super) async fn admit(&mut self, room: &mut Room) -> Result<(), Failure> {
        self.lacks_room = !room.is_reserved();
        if self.lacks_room && !self.writes && self.attempt_bytes() > LARGE_REPLY {
            Box::pin(room.wait_for_total(self.task, self.within_budget(self.attempt_bytes())))
                .await?;
        }
        Ok(())
    }

    /// Whether the participant at this link is to drop a large response, if it can.
    pub(super) fn refuses_large_response(&self, link: LinkId) -> bool {
        self.lacks_room && !self.task.hub().risks_large_reply(link)
    }

    /// Waits for room after a participant has dropped a response of so many bytes. The others are
    /// taken to have as much.
    pub(super) async fn await_room(
        &mut self,
        room: &mut Room,
        bytes: usize,
    ) -> Result<(), Failure> {
        room.release(self.task);
        self.lacks_room = false;
        let all = bytes.saturating_add(bytes / MARGIN).saturating_mul(self.width * COPIES);
        let guess = self.within_budget(all.saturating_add(self.attempt_bytes()));
        Box::pin(room.wait_for_total(self.task, guess.max(bytes.saturating_mul(COPIES)))).await
    }

    /// Limits a guess, which must not fail a read that the machine has memory for.
    fn within_budget(&self, guess: usize) -> usize {
        guess.min(self.task.shared.engine.budget.size() as usize)
    }
}
