//! The temporary values of a command, in the budget of working memory.

use crate::Cx;
use tessera_memory::{Consumer, Owner, Reservation, Shortage};
use tessera_table::{Done, Fail};

/// The scratch bytes that a command takes without asking. The number of threads limits the sum.
pub const UNRESERVED_SCRATCH: usize = 4 << 20;

/// The scratch memory of a command that has changed nothing yet.
pub struct Scratch {
    consumer: Consumer,
    reservation: Option<Reservation>,
}

impl Scratch {
    /// Reserves nothing yet. Reservations are charged to this consumer.
    pub fn new(consumer: Consumer) -> Scratch {
        Scratch { consumer, reservation: None }
    }

    /// Reserves so many bytes, until it is dropped.
    #[inline]
    pub fn of(cx: &mut Cx<'_>, bytes: usize) -> Result<Scratch, Fail> {
        let mut scratch = Scratch::new(Consumer::Commands);
        scratch.reserve(cx, bytes).map(|()| scratch)
    }

    /// Makes sure that the command may take so many bytes.
    pub fn reserve(&mut self, cx: &mut Cx<'_>, bytes: usize) -> Done {
        if bytes <= self.reservation.as_ref().map_or(UNRESERVED_SCRATCH, Reservation::bytes) {
            return Ok(());
        }
        let new = || cx.engine.budget.reservation(self.consumer, Owner(cx.session.memory_owner()));
        let reservation = self.reservation.get_or_insert_with(new);
        let is_prepared = cx.session.remote.as_ref().is_some_and(|remote| remote.has_intent);
        let must_go_on = !cx.may_block || is_prepared || cx.session.follows();
        let resized = reservation.resize(bytes).or_else(|_| {
            cx.reply.release_awaited();
            reservation.resize(bytes)
        });
        match resized {
            Ok(()) => {}
            Err(Shortage::Busy) if !must_go_on => {
                // The client keeps the place in the queue, since this reservation ends here.
                self.reservation = None;
                cx.reply.wait_for(bytes);
                return Err(Fail::AwaitsMemory);
            }
            Err(Shortage::Machine) if !is_prepared && !cx.session.follows() => {
                return Err(Shortage::Machine.into());
            }
            Err(_) => {
                reservation.stop_waiting();
                reservation.force(bytes);
            }
        }
        Ok(())
    }
}
