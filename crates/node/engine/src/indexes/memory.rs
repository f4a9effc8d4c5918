//! The working memory of a query.
//!
//! A query runs on one thread, so the allocator's count for that thread is its exact size, with
//! every heap, memo and row. The query compares it with its reservation whenever it looks at the
//! clock. Without room it gives up its work and its thread, and starts again when it has got a
//! larger reservation. A waiting query therefore holds nothing that another one needs.

use parking_lot::Mutex;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use tessera_memory::{Budget, Consumer, LONGEST_WAIT_MS, Owner, Pressure, Reservation, Shortage};
use tessera_memory::{data_taken_by_thread, taken_by_thread};
use tessera_peer::wire::ByteBuf;

/// A query takes so many bytes without asking, so a small one takes no lock and never waits. The
/// number of search threads limits the sum.
pub const UNRESERVED_BYTES: usize = 256 << 10;
/// A reservation grows by this part more than is needed, which keeps the number of steps small.
const STEP_PART: usize = 8;
/// Returning fewer freed bytes to the system is not worth the page faults of the next query.
const BURDEN_BYTES: usize = 1 << 20;

/// The large parts of a query and then its reply, between a coordinator and its own node's search
/// thread. On the link they would be copied several times, and count for another client.
#[derive(Debug, Default)]
pub struct Handover {
    /// The shards' parts.
    pub parts: Vec<ByteBuf>,
    /// The client's reply. A leaf.
    pub reply: Mutex<Vec<u8>>,
}

/// The reservation of a client's search commands, over all of their attempts.
#[derive(Debug, Default)]
pub struct QueryMemory {
    reservation: RefCell<Option<Reservation>>,
    /// The client, and the thread's working memory without the query. `None`: no query runs.
    meter: Cell<Option<(Owner, i64)>>,
    /// The bytes of the replies that are finished.
    replies: Cell<usize>,
    /// The reason why this attempt must end, and the bytes that it has asked for.
    shortage: Cell<Option<(Shortage, usize)>>,
    wait: Cell<Option<Wait>>,
}

/// A query's wait for room. Times are microseconds of the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Wait {
    since: u64,
    /// The query's own time limit.
    deadline: u64,
    /// [`Budget::turns`] at the time `since`.
    turns: u64,
}

fn working_memory_of_thread() -> i64 {
    taken_by_thread() - data_taken_by_thread()
}

impl QueryMemory {
    /// The calling thread's further working memory belongs to a query of this client.
    pub fn begin(&self, owner: Owner) {
        self.meter.set(Some((owner, working_memory_of_thread())));
    }

    /// The bytes that the query has now.
    pub fn taken(&self) -> usize {
        let Some((owner, base)) = self.meter.get() else { return 0 };
        // While it helps to index, a query frees keys that other threads have put into the feed.
        let now = working_memory_of_thread();
        self.meter.set(Some((owner, base.min(now))));
        (now - base).max(0) as usize
    }

    /// Reserves the bytes that the query has, and `more`. False: the attempt must end.
    pub fn has_room_for(&self, budget: &Arc<Budget>, more: usize) -> bool {
        let needed = self.taken().saturating_add(more);
        self.shortage.get().is_none() && (needed <= UNRESERVED_BYTES || self.grow(budget, needed))
    }

    /// As [`QueryMemory::has_room_for`], however few bytes they are.
    pub fn reserve_all(&self, budget: &Arc<Budget>, more: usize) -> bool {
        self.grow(budget, self.taken().saturating_add(more))
    }

    fn grow(&self, budget: &Arc<Budget>, needed: usize) -> bool {
        let Some((owner, _)) = self.meter.get() else { return true };
        let needed = needed.saturating_add(self.replies.get());
        let mut reservation = self.reservation.borrow_mut();
        let reservation =
            reservation.get_or_insert_with(|| budget.reservation(Consumer::Queries, owner));
        if needed <= reservation.bytes() {
            return true;
        }
        let grown = match reservation.resize(needed.saturating_add(needed / STEP_PART)) {
            Err(Shortage::Machine) => reservation.resize(needed),
            grown => grown,
        };
        self.shortage.set(grown.err().map(|shortage| (shortage, needed)));
        grown.is_ok()
    }

    /// The reason why the attempt has had to end, if that is memory.
    pub fn shortage(&self) -> Option<Shortage> {
        self.shortage.get().map(|(shortage, _)| shortage)
    }

    /// Whether it may go on waiting. Both times are microseconds.
    ///
    /// Work for a coordinator waits as long as the queue moves. Its failure would waste the work of
    /// the other shards, and queries that keep failing each other that way never finish.
    pub fn may_wait(&self, now: u64, deadline: u64, is_for_coordinator: bool) -> bool {
        let turns = self.reservation.borrow().as_ref().map_or(0, |it| it.budget().turns());
        let wait = match self.wait.get() {
            None => Wait { since: now, deadline, turns },
            Some(wait) if is_for_coordinator && wait.turns != turns => {
                Wait { since: now, turns, ..wait }
            }
            Some(wait) => wait,
        };
        self.wait.set(Some(wait));
        now < wait.deadline.min(wait.since.saturating_add(LONGEST_WAIT_MS * 1000))
    }

    /// Whether the next attempt may begin. After a shortage it gets twice the bytes first, so that
    /// it starts again only a few times.
    pub fn is_ready(&self, is_for_coordinator: bool) -> bool {
        let mut reservation = self.reservation.borrow_mut();
        let (Some((_, needed)), Some(reservation)) = (self.shortage.get(), &mut *reservation)
        else {
            return true;
        };
        // Finished replies must leave before further ones are made. A coordinator is not kept
        // waiting, since it frees the parts that it has only when it gets the rest.
        if is_for_coordinator {
            reservation.mark_begun();
        } else if reservation.budget().pressure() >= Pressure::Overrun {
            reservation.stop_waiting();
            return false;
        }
        let is_ready = reservation.resize(needed.saturating_mul(2)) != Err(Shortage::Busy);
        if is_ready {
            self.shortage.set(None);
        }
        is_ready
    }

    /// Whether it has much of a budget that is in demand.
    pub fn is_burden(&self) -> bool {
        self.reservation.borrow().as_ref().is_some_and(|it| {
            it.bytes() >= BURDEN_BYTES
                && (it.is_beyond() || it.is_waiting() || it.budget().pressure() > Pressure::Low)
        })
    }

    /// The attempt has ended without a result. A place in the budget's queue is kept.
    pub fn suspend(&self) {
        self.meter.set(None);
        self.reservation.borrow_mut().iter_mut().for_each(|it| it.force(self.replies.get()));
    }

    /// The command has ended, and only so many bytes of replies are left.
    pub fn finish(&self, budget: &Arc<Budget>, owner: Owner, replies: usize) {
        let owner = self.meter.take().map_or(owner, |(owner, _)| owner);
        self.shortage.set(None);
        self.wait.set(None);
        let mut reservation = self.reservation.borrow_mut();
        if replies <= UNRESERVED_BYTES {
            *reservation = None;
            return;
        }
        self.replies.set(replies);
        let reservation =
            reservation.get_or_insert_with(|| budget.reservation(Consumer::Queries, owner));
        reservation.stop_waiting();
        reservation.force(replies);
    }

    /// Gives the reservation to the query's cursor.
    pub fn for_cursor(&self, budget: &Arc<Budget>, owner: Owner) -> Reservation {
        let reservation = self.reservation.borrow_mut().take();
        reservation.unwrap_or_else(|| budget.reservation(Consumer::Cursors, owner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_memory::Usage;

    const MIB: usize = 1 << 20;

    /// A budget of 12 MiB on a machine with 100 MiB free.
    fn budget() -> Arc<Budget> {
        let budget = Arc::<Budget>::default();
        budget.measure_with(|| Usage { data: 60 << 20, working: 0 });
        budget.set_maxmemory(60 << 20);
        budget.set_ceiling(160 << 20);
        budget
    }

    fn query(client: u64) -> QueryMemory {
        let memory = QueryMemory::default();
        memory.begin(Owner(client));
        memory
    }

    #[test]
    fn a_query_alone_takes_what_the_machine_has() {
        let (budget, memory) = (budget(), query(1));
        assert!(memory.has_room_for(&budget, 99 * MIB));
        assert!(!memory.has_room_for(&budget, 101 * MIB));
        assert_eq!(memory.shortage(), Some(Shortage::Machine));
        memory.finish(&budget, Owner(1), 5 * MIB);
        assert_eq!(budget.reserved(Consumer::Queries), 5 * MIB as u64);
    }

    #[test]
    fn a_merge_does_not_wait_for_an_overrun_that_its_own_parts_cause() {
        let (budget, other, merge, new) = (budget(), query(1), query(2), query(3));
        let mut parts = budget.reservation(Consumer::Queries, Owner(2));
        assert!(other.has_room_for(&budget, 20 * MIB));
        parts.force(24 * MIB);
        for waiting in [&new, &merge] {
            assert!(!waiting.has_room_for(&budget, 10 * MIB));
            waiting.suspend();
        }
        assert!(!merge.is_ready(true));

        drop(other);
        assert!(!new.is_ready(false) && merge.is_ready(true));
    }

    #[test]
    fn a_part_waits_while_the_queue_moves_but_not_beyond_its_deadline() {
        const SECOND: u64 = 1_000_000;
        let (budget, part, whole) = (budget(), query(1), query(2));
        let take_turn = |client| {
            let mut reservation = budget.reservation(Consumer::Queries, Owner(client));
            reservation.force(20 * MIB);
            reservation
        };
        let may_wait = |seconds| {
            [(&part, true), (&whole, false)]
                .map(|(query, is_part)| query.may_wait(seconds * SECOND, 25 * SECOND, is_part))
        };
        let first = take_turn(3);
        assert!(!part.has_room_for(&budget, 20 * MIB) && !whole.has_room_for(&budget, 20 * MIB));
        assert_eq!(may_wait(0), [true, true]);
        drop(first);
        let second = take_turn(4);
        assert_eq!([9, 18, 19].map(may_wait), [[true, true], [true, false], [false, false]]);
        drop(second);
        let _third = take_turn(5);
        assert_eq!([20, 25].map(may_wait), [[true, false], [false, false]]);
    }

    #[test]
    fn a_waiting_query_holds_nothing_and_delays_no_small_one() {
        let (budget, first, second) = (budget(), query(1), query(2));
        assert!(first.has_room_for(&budget, 40 * MIB) && second.has_room_for(&budget, 8 * MIB));
        let of_first = 45 * MIB as u64;
        assert!(!second.has_room_for(&budget, 20 * MIB));
        second.suspend();
        assert!(!second.is_ready(false) && query(3).has_room_for(&budget, MIB));
        assert_eq!(budget.reserved(Consumer::Queries) >> 20, of_first >> 20);
        assert!(second.may_wait(0, u64::MAX, false));
        assert!(!second.may_wait(10_000_000, u64::MAX, false));

        drop(first);
        assert!(second.is_ready(false) && second.shortage().is_none());
        assert_eq!((budget.reserved(Consumer::Queries) >> 20, budget.waiting()), (40, 0));
    }
}
