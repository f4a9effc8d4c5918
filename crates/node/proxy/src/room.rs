//! Room for the large replies of reads, in the budget of working memory.
//!
//! The size of a reply is not known before its command runs. So while memory is scarce, or many
//! requests are under way, the owner drops a large reply and tells its size. The read waits here
//! for that much room, without holding any key, and runs again. A large reply that arrives without
//! room is dropped here instead. The reply of a write is dropped only by an owner that undoes it.
//!
//! A transaction does the same with the response of each participant, until it is decided.

use crate::cancellation::Wait;
use crate::task::{Failure, Task};
use tessera_memory::{Consumer, LONGEST_WAIT_MS, Owner, Reservation, Shortage};
use tessera_peer::wire::LARGE_REPLY;
use tessera_slot::Millis;

/// The pause between two tries grows by a millisecond with so many waiters, up to the longest.
const WAITERS_PER_MILLISECOND: u64 = 32;
const LONGEST_PAUSE: u64 = 50;

/// A reply takes about so many times its size on its way from a link to the client's buffer.
pub(crate) const COPIES: usize = 3;

/// The room of one job.
#[derive(Default)]
pub(crate) struct Room {
    reservation: Option<Reservation>,
    /// The bytes of the replies that have arrived.
    taken: usize,
    /// When the current read gives up, if it has had to wait.
    pub(crate) deadline: Option<Millis>,
}

impl From<Shortage> for Failure {
    fn from(shortage: Shortage) -> Failure {
        Failure::Refused(format!("ERR {shortage}"))
    }
}

impl Room {
    fn reservation(&mut self, task: &Task) -> &mut Reservation {
        let (budget, owner) = (&task.shared.engine.budget, Owner(task.caller.client));
        self.reservation.get_or_insert_with(|| budget.reservation(Consumer::Forwarding, owner))
    }

    /// Whether a large reply is expected.
    pub(crate) fn is_reserved(&self) -> bool {
        self.reservation.is_some()
    }

    /// Whether a read's reply of so many bytes can be kept.
    #[inline]
    pub(crate) fn take(&mut self, task: &Task, bytes: usize) -> bool {
        bytes <= LARGE_REPLY || self.take_large(task, bytes)
    }

    #[cold]
    fn take_large(&mut self, task: &Task, bytes: usize) -> bool {
        let total = self.taken + bytes;
        let reservation = self.reservation(task);
        let fits = total <= reservation.bytes() || reservation.resize(total).is_ok();
        reservation.stop_waiting();
        if fits {
            self.taken = total;
        }
        fits
    }

    /// Gives the room up. That of replies lasts until the driver has reserved them for the client,
    /// or another read could go beyond the budget in between.
    #[inline]
    pub(crate) fn release(&mut self, task: &Task) {
        if let Some(reservation) = self.reservation.take()
            && std::mem::take(&mut self.taken) > 0
        {
            task.hub().handed_over.push(reservation);
        }
    }

    /// Fails if the current command has lacked memory for too long, here or at its owner.
    pub(crate) fn check_time(&mut self, task: &Task) -> Result<(), Failure> {
        let now = task.now();
        let deadline = *self.deadline.get_or_insert(now.plus(LONGEST_WAIT_MS));
        if now < deadline { Ok(()) } else { Err(Shortage::Busy.into()) }
    }

    /// Waits until there is room for a reply of so many bytes.
    pub(crate) async fn wait(&mut self, task: &Task, bytes: usize) -> Result<(), Failure> {
        self.wait_for_total(task, bytes.saturating_mul(COPIES)).await
    }

    /// Waits until it has so many bytes.
    pub(crate) async fn wait_for_total(
        &mut self,
        task: &Task,
        bytes: usize,
    ) -> Result<(), Failure> {
        let failure = loop {
            if let Err(failure) = task.check_wanted().and_then(|()| self.check_time(task)) {
                break failure;
            }
            match self.reservation(task).resize(bytes) {
                Ok(()) => return Ok(()),
                Err(Shortage::Busy) => task.note_wait(Wait::Keys),
                Err(shortage) => break shortage.into(),
            }
            let waiters = task.shared.engine.budget.waiting() as u64;
            task.nap(LONGEST_PAUSE.min(1 + waiters / WAITERS_PER_MILLISECOND)).await;
        };
        *self = Room::default();
        Err(failure)
    }
}
