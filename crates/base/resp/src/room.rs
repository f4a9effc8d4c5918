//! The memory of large replies.
//!
//! A reply may have a reservation in the budget of working memory. A command that can run again, or
//! fail, then asks before its reply grows large. If that is refused, the rest of the reply is only
//! counted, and the caller drops all of it.

use crate::Reply;
use tessera_memory::{Reservation, Shortage};

/// No reply of up to so many bytes is refused, so small commands never wait for greedy clients.
const SMALL: usize = 64 << 10;
/// A buffer of so many bytes grows by a quarter, because it grows without being copied.
const HUGE: usize = 8 << 20;

/// The size to which a buffer grows. A smaller one than [`HUGE`] is copied, and the old block is
/// not reserved meanwhile. Powers of two keep the last such copy to one and a half times `HUGE`.
fn next_capacity(capacity: usize) -> usize {
    if capacity < HUGE { (capacity + 1).next_power_of_two() } else { capacity + capacity / 4 }
}

/// The room that a refused reply leaves for its error.
const ERROR: usize = 256;

/// The part of a [`Reply`] that limits its growth.
#[derive(Debug)]
pub struct Room {
    reservation: Option<Reservation>,
    /// The bytes of the reservation that are not for the buffer.
    elsewhere: usize,
    /// The length of the buffer beyond which growth may be refused.
    refusable_from: usize,
    /// Why growth was refused, and the length that the buffer would have reached.
    refused: Option<(Shortage, usize)>,
    /// The length for which the reservation waits.
    awaited: usize,
    is_impatient: bool,
    is_forced: bool,
}

impl Default for Room {
    fn default() -> Room {
        Room {
            reservation: None,
            elsewhere: 0,
            refusable_from: usize::MAX,
            refused: None,
            awaited: 0,
            is_impatient: false,
            is_forced: false,
        }
    }
}

/// The consequence of a reply that has found no room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The command runs again after [`Room::try_again`] has succeeded.
    Waits,
    /// The command fails.
    Fails(Shortage),
}

impl Room {
    /// Has large replies reserved in this reservation.
    pub fn set_reservation(&mut self, reservation: Reservation) {
        self.reservation = Some(reservation);
    }

    /// The reservation, if there is one.
    #[inline]
    pub fn reservation(&self) -> Option<&Reservation> {
        self.reservation.as_ref()
    }

    /// Reserves exactly the bytes that are in use, in the buffer and elsewhere.
    #[inline]
    pub fn settle(&mut self, buffer: usize, elsewhere: usize) {
        self.elsewhere = elsewhere;
        if let Some(reservation) = &mut self.reservation {
            reservation.force(buffer + elsewhere);
        }
    }

    /// Asks again for a command that waits. False: it goes on waiting.
    pub fn try_again(&mut self) -> bool {
        let Some(reservation) = self.reservation.as_mut().filter(|it| it.is_waiting()) else {
            return true;
        };
        reservation.resize(self.elsewhere + self.awaited) != Err(Shortage::Busy)
    }

    /// Ends the wait of a command, which fails if its reply is refused again.
    pub fn lose_patience(&mut self) {
        self.is_impatient = true;
        self.stop_waiting();
    }

    /// Whether the command that has just run may wait for memory.
    #[inline(always)]
    pub fn take_patience(&mut self) -> bool {
        !std::mem::take(&mut self.is_impatient)
    }

    /// Has replies refused only if the machine lacks the memory, or no longer.
    #[inline]
    pub fn set_forced(&mut self, is_forced: bool) {
        self.is_forced = is_forced;
    }

    /// The bytes that the last refused reply would have had, once.
    #[inline]
    pub fn take_lack(&mut self) -> usize {
        std::mem::take(&mut self.awaited)
    }

    /// Gives up its place among those that wait.
    pub fn stop_waiting(&mut self) {
        self.reservation.iter_mut().for_each(Reservation::stop_waiting);
    }

    /// Reserves so many more bytes, until it is next settled.
    ///
    /// # Errors
    /// As [`Reservation::resize`].
    pub fn reserve_more(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.reservation.as_mut().map_or(Ok(()), |it| it.resize(it.bytes() + bytes))
    }
}

impl Reply {
    /// Lets the reply that begins now be refused, until [`Reply::end_refusable`].
    #[inline(always)]
    pub fn begin_refusable(&mut self) {
        // Only a transaction has so much before a command, and may have millions of small ones.
        self.room.refusable_from = (self.buf.len() + SMALL).min(HUGE);
    }

    /// Ends a reply that began at `start`. If it was refused, it is dropped.
    #[inline(always)]
    pub fn end_refusable(&mut self, start: usize, may_wait: bool) -> Option<Refusal> {
        self.room.refusable_from = usize::MAX;
        self.room.refused.is_some().then(|| self.drop_refused(start, may_wait))
    }

    /// Queues up for so many bytes beside the buffer, for a command that lacks other memory and
    /// runs again after [`Room::try_again`] has succeeded.
    pub fn wait_for(&mut self, bytes: usize) {
        let room = &mut self.room;
        room.awaited = self.buf.capacity().saturating_add(bytes);
        if let Some(reservation) = room.reservation.as_mut().filter(|_| !room.is_impatient) {
            let _ = reservation.resize(room.elsewhere.saturating_add(room.awaited));
        }
    }

    /// Returns the bytes that [`Reply::wait_for`] has got, so that the command can reserve them.
    pub fn release_awaited(&mut self) {
        self.room.settle(self.buf.capacity(), self.room.elsewhere);
    }

    /// Whether the reply has been refused, so that writing more of it is of no use.
    #[inline]
    pub fn is_refused(&self) -> bool {
        self.room.refused.is_some()
    }

    #[cold]
    fn drop_refused(&mut self, start: usize, may_wait: bool) -> Refusal {
        let (shortage, len) = self.room.refused.take().expect("the caller has looked");
        self.room.awaited = len + self.buf.len() + SMALL;
        self.buf.truncate(start);
        self.buf.shrink_to(start + ERROR);
        self.buf.reserve_exact(ERROR);
        self.room.settle(self.buf.capacity(), self.room.elsewhere);
        if shortage == Shortage::Busy && may_wait {
            return Refusal::Waits;
        }
        self.room.stop_waiting();
        Refusal::Fails(shortage)
    }

    /// Makes room for so many more bytes. False: they are not to be written.
    #[inline(always)]
    pub fn has_room_for(&mut self, bytes: usize) -> bool {
        self.buf.capacity() - self.buf.len() >= bytes || self.grow(bytes)
    }

    #[cold]
    #[inline(never)]
    fn grow(&mut self, bytes: usize) -> bool {
        let (len, room) = (self.buf.len(), &mut self.room);
        if let Some((_, skipped)) = &mut room.refused {
            *skipped += bytes;
            return false;
        }
        let needed = len + bytes;
        let Some(reservation) = room.reservation.as_mut().filter(|_| needed > room.refusable_from)
        else {
            self.buf.reserve(bytes);
            return true;
        };
        let mut wanted = reservation.bytes().saturating_sub(room.elsewhere);
        if wanted < needed {
            wanted = needed.max(next_capacity(self.buf.capacity()));
            let resize = if room.is_forced { Reservation::insist } else { Reservation::resize };
            if let Err(shortage) = resize(reservation, room.elsewhere + wanted) {
                room.refused = Some((shortage, bytes));
                return false;
            }
        }
        self.buf.reserve_exact(wanted - len);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tessera_memory::{Budget, Consumer, Owner, Usage};

    const MIB: usize = 1 << 20;

    /// A budget of 12 MiB on a machine with 100 MiB free, and a reply in it.
    fn budget_and_reply() -> (Arc<Budget>, Reply) {
        let budget = Arc::<Budget>::default();
        budget.measure_with(|| Usage { data: 60 << 20, working: 0 });
        budget.set_maxmemory(60 << 20);
        budget.set_ceiling(160 << 20);
        let mut reply = Reply::default();
        reply.room.set_reservation(budget.reservation(Consumer::Replies, Owner(1)));
        reply.ok();
        (budget, reply)
    }

    fn write(reply: &mut Reply, kib: usize, may_wait: bool) -> Option<Refusal> {
        let start = reply.buf.len();
        reply.begin_refusable();
        (0..kib).for_each(|_| reply.bulk(&[b'x'; 1024]));
        let may_wait = reply.room.take_patience() && may_wait;
        reply.end_refusable(start, may_wait)
    }

    #[test]
    fn a_reply_alone_grows_as_far_as_the_machine_allows() {
        let (budget, mut reply) = budget_and_reply();
        assert_eq!(write(&mut reply, 200 << 10, true), Some(Refusal::Fails(Shortage::Machine)));
        assert_eq!(reply.buf, b"+OK\r\n");
        assert!(budget.reserved(Consumer::Replies) < 1000);
        assert_eq!(write(&mut reply, 60 << 10, true), None);
        assert_eq!(reply.buf.len(), 5 + (60 << 10) * 1033);
    }

    #[test]
    fn a_growing_reply_and_its_copy_take_little_more_than_its_bytes() {
        for element in [10, 1000, 31_457, 60_000, 500_000] {
            let (_budget, mut reply) = budget_and_reply();
            let (element, mut peak) = (vec![b'x'; element], 0);
            reply.begin_refusable();
            while reply.buf.len() < 12 * MIB {
                let old = reply.buf.capacity();
                reply.bulk(&element);
                let new = reply.buf.capacity();
                peak = peak.max(if new > old && old < HUGE { old + new } else { new });
            }
            assert!(peak < 16 * MIB, "{peak} with elements of {}", element.len());
        }
    }

    #[test]
    fn a_large_reply_waits_for_others_and_a_small_one_does_not() {
        let (budget, mut reply) = budget_and_reply();
        let [mut beyond, mut within] =
            [2, 3].map(|owner| budget.reservation(Consumer::Queries, Owner(owner)));
        beyond.force(30 * MIB);
        within.force(12 * MIB);
        assert_eq!(write(&mut reply, 50, true), None);
        let before = reply.buf.clone();
        assert_eq!(write(&mut reply, 900, false), Some(Refusal::Fails(Shortage::Busy)));
        assert_eq!(budget.waiting(), 0);
        assert_eq!(write(&mut reply, 900, true), Some(Refusal::Waits));
        reply.room.lose_patience();
        assert_eq!(write(&mut reply, 900, true), Some(Refusal::Fails(Shortage::Busy)));
        assert_eq!(write(&mut reply, 900, true), Some(Refusal::Waits));
        assert!(reply.buf == before && !reply.room.try_again());

        within.force(11 * MIB - 100_000);
        assert!(reply.room.try_again());
        assert_eq!(write(&mut reply, 900, true), None);
    }
}
