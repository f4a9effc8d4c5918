//! The buffers of clients in the budget of working memory.
//!
//! - Input beyond a small buffer is reserved before it is read, and otherwise stays in its socket.
//! - The large reply of a read is reserved while it is written (`tessera_resp::Room`). All other
//!   output is reserved by force when the socket does not take it.
//! - The commands of a client that does not read wait, if the budget is tight or the client has
//!   much of it. Its requests are still read, since it may send all of them before it reads.
//! - A client that holds memory and does nothing is disconnected if that memory is needed.

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::output::MUCH_OUTPUT;
use super::reading::query_limit;
use super::spare::KEEP_BUFFER;
use super::thread::IoThread;
use super::timers::PARKED_WAIT;
use super::waiting::RETRY;
use crate::system::logging::limited;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::{ClientKind, Park};
use tessera_memory::{Budget, Consumer, LONGEST_WAIT_MS, Owner, Pressure, Reservation, Shortage};
use tessera_slot::Millis;

/// One client's unread replies may always take this part of a budget that is not tight.
const UNREAD_PART: u64 = 8;
/// In a tight budget, replies are sent after so many bytes. Each client that turns out not to read
/// then leaves little behind.
const TIGHT_OUTPUT: usize = 16 << 10;
/// The milliseconds for which a client may do nothing while the budget is overrun. One that reads
/// on a busy machine may pause for nearly a second.
const IDLE_IN_OVERRUN: u64 = 2000;
/// The same while others wait. They must get their turn before [`LONGEST_WAIT_MS`] is over.
const IDLE_IN_THE_WAY: u64 = LONGEST_WAIT_MS / 2;
/// More waiters than so many shorten that too, since each of them may hold up the rest as long.
const LONG_QUEUE: usize = 16;
/// A wait of less than so many milliseconds disconnects nobody.
const SHORT_WAIT: u64 = 1000;
/// A client with fewer bytes is not in anybody's way.
const IN_THE_WAY: usize = 1 << 20;
/// Clients keep so many bytes together, and so many each, even if the machine has no memory left.
const KEPT: (usize, usize) = (8 << 20, 4 << 10);

/// A connection's part in the budget, beside that of its replies.
pub(super) struct Claim {
    /// Its input, and the commands that it has queued after MULTI.
    input: Reservation,
    /// The wait of its current command for memory.
    wait: Option<Wait>,
}

struct Wait {
    since: Millis,
    /// When the command last ran again.
    resumed: Millis,
    /// The end of the output, which tells this command from the next.
    position: u64,
    /// The time is up, also for the rest of its pipeline.
    is_over: bool,
}

impl Claim {
    pub(super) fn new(budget: &Arc<Budget>, owner: Owner) -> Claim {
        Claim { input: budget.reservation(Consumer::Requests, owner), wait: None }
    }

    /// Whether its input stays in the socket for now.
    pub(super) fn postpones_input(&self) -> bool {
        self.input.is_waiting()
    }
}

/// The connections of a thread that hold memory of the budget, or wait for it.
#[derive(Default)]
pub(super) struct Holders {
    conns: BTreeSet<ConnId>,
    has_waiters: bool,
    reviewed_at: Millis,
    next_shedding: Millis,
    /// Since when some consumer of the node has been waiting.
    wanted_since: Option<Millis>,
    /// For [`Budget::demand`].
    seen: u64,
}

impl Holders {
    /// How long the thread may sleep, in milliseconds.
    pub(super) fn longest_sleep(&self) -> Option<u64> {
        (!self.conns.is_empty()).then_some(if self.has_waiters { RETRY } else { PARKED_WAIT })
    }
}

impl Conn {
    fn reservations(&self) -> impl Iterator<Item = &Reservation> {
        [&self.claim.input].into_iter().chain(self.output.reply.room.reservation())
    }

    fn reserved(&self) -> usize {
        self.reservations().map(Reservation::bytes).sum()
    }

    fn awaits_room(&self) -> bool {
        self.reservations().any(Reservation::is_waiting)
    }

    /// Whether it has anything to do with the budget.
    #[inline]
    pub(super) fn is_holder(&self) -> bool {
        self.reserved() > 0 || self.awaits_room() || self.state == State::Unread
    }

    /// Whether it may have to wait or to go. Other nodes and administrators may not.
    fn gives_way(&self) -> bool {
        matches!(self.info().kind(), ClientKind::Normal | ClientKind::PubSub)
            && !(self.info().socket.admin || self.session.is_node())
    }

    /// The bytes to reserve for its input, with those of the next read. There are eight sizes for
    /// each doubling, so that a growing input rarely asks.
    #[inline]
    fn wanted_for_input(&self) -> usize {
        match self.expected_input() + self.session.queued_bytes() {
            0..=KEEP_BUFFER => 0,
            bytes => bytes.next_multiple_of(1 << (bytes.ilog2() - 3)),
        }
    }

    /// Reserves what the next read needs.
    #[inline]
    fn reserve_input(&mut self) -> Result<(), Shortage> {
        let wanted = self.wanted_for_input();
        if wanted <= self.claim.input.bytes() {
            self.claim.input.stop_waiting();
        } else if self.gives_way() {
            self.claim.input.resize(wanted)?;
        } else {
            self.claim.input.force(wanted);
        }
        Ok(())
    }

    /// Returns the reservation of input that has run.
    #[inline]
    pub(super) fn release_input(&mut self) {
        if self.claim.input.bytes() > 0 {
            self.claim.input.force(self.wanted_for_input().min(self.claim.input.bytes()));
        }
    }

    /// Notes that its command has to wait for memory.
    pub(super) fn begin_memory_wait(&mut self, now: Millis) {
        let position = self.output.end();
        let is_same = |it: &Wait| it.position == position || it.is_over;
        let goes_on = |it: &Wait| is_same(it) && now.since(it.resumed) < SHORT_WAIT;
        let since = self.claim.wait.take().filter(goes_on).map_or(now, |wait| wait.since);
        self.claim.wait = Some(Wait { since, resumed: now, position, is_over: false });
    }

    /// Whether a command that waits for memory is to run again.
    pub(super) fn ends_memory_wait(&mut self, now: Millis) -> bool {
        let room = &mut self.output.reply.room;
        if let Some(wait) = &mut self.claim.wait {
            (wait.resumed, wait.is_over) = (now, now.since(wait.since) >= LONGEST_WAIT_MS);
            if wait.is_over {
                room.lose_patience();
            }
        }
        room.try_again()
    }

    /// Whether it is the client's own doing that it still holds its memory.
    fn may_be_shed(&self, pressure: Pressure) -> bool {
        let is_stuck = self.output.is_stuck();
        let is_idle = match self.state {
            State::Open | State::Unread | State::Closing => self.output.held.is_empty(),
            State::Waiting(Park::Blocked { .. }) => self.info().wait.is_waiting(),
            State::Waiting(Park::Proxy { .. }) => self.job.is_blocked,
            State::Waiting(_) | State::Resting | State::Throttled | State::Held => false,
        };
        let is_to_blame = match self.awaits_room() {
            // Messages go on piling up while it waits.
            true => is_stuck && pressure >= Pressure::Overrun && self.session.takes_pushes(),
            false => is_stuck || is_idle,
        };
        is_to_blame && self.gives_way() && !self.info().options.no_evict.load(Relaxed)
    }
}

impl IoThread {
    /// Whether a client's input may be read now.
    #[inline]
    pub(super) fn admits_input(&mut self, index: ConnId) -> bool {
        let Some(conn) = self.conns.get_mut(index) else { return false };
        if conn.session.is_proxied()
            && conn.large_request().is_some()
            && self.postpones_request(index)
        {
            return false;
        }
        self.reserve_input(index)
    }

    #[inline]
    fn reserve_input(&mut self, index: ConnId) -> bool {
        let Some(conn) = self.conns.get_mut(index) else { return false };
        let was_postponed = conn.claim.postpones_input();
        let reserved = conn.reserve_input();
        if reserved.is_err() || was_postponed {
            self.follow_reservation(index, reserved, was_postponed);
        }
        reserved.is_ok()
    }

    #[cold]
    fn follow_reservation(
        &mut self,
        index: ConnId,
        reserved: Result<(), Shortage>,
        was_postponed: bool,
    ) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        match reserved {
            Err(Shortage::Busy) if was_postponed => {}
            Err(Shortage::Busy) => {
                self.holders.conns.insert(index);
                self.holders.has_waiters = true;
                self.watch(index);
            }
            Err(shortage @ Shortage::Machine) => {
                // Behind a command that has yet to reply, the error would be taken for that reply.
                if matches!(conn.state, State::Open | State::Unread) {
                    conn.output.reply.error(format!("ERR {shortage}"));
                }
                let _ = conn.send_replies(&mut self.spare);
                self.shed(index);
            }
            Ok(()) => {
                // The wait was not the client's idleness.
                conn.active_at = self.clock.steady;
                self.watch(index);
            }
        }
    }

    /// After output was sent: lets the client's commands wait while it has too many unread replies,
    /// and go on afterward.
    #[cold]
    pub(super) fn pace_reader(&mut self, index: ConnId) {
        self.holders.conns.insert(index);
        let Some(conn) = self.conns.get_mut(index) else { return };
        if !matches!(conn.state, State::Open | State::Unread) {
            return;
        }
        let must_wait = conn.output.piles_up() && conn.gives_way() && !self.admits_replies(index);
        let Some(conn) = self.conns.get_mut(index) else { return };
        if !must_wait {
            conn.output.reply.room.stop_waiting();
        }
        match (conn.state, must_wait) {
            (State::Open, true) => {
                conn.hold_up(State::Unread);
                conn.output.fit();
            }
            (State::Unread, false) => {
                conn.state = State::Resting;
                self.budget.resting.push(index);
                if std::mem::take(&mut conn.ignores_input) {
                    self.watch(index);
                }
            }
            _ => {}
        }
    }

    /// Whether a client whose output piles up may get further replies.
    fn admits_replies(&mut self, index: ConnId) -> bool {
        let pressure = self.note_pressure();
        let Some(conn) = self.conns.get_mut(index) else { return false };
        let (engine, unread) = (&self.server.engine, conn.output.pending() as u64);
        if pressure == Pressure::Low && unread <= engine.budget.size() / UNREAD_PART {
            return true;
        }
        // Requests that wait must not take more memory than their replies, nor reach their limit.
        // A writer may never read, and its writes must still happen.
        let most_input = unread.min(query_limit(conn, &self.settings.config) / 2);
        let is_urgent = conn.input_bytes() as u64 > most_input
            || conn.has_more_input() && conn.session.has_just_written();
        let room = &mut conn.output.reply.room;
        if !is_urgent {
            room.stop_waiting();
        }
        is_urgent && room.reserve_more(MUCH_OUTPUT).is_ok()
    }

    fn note_pressure(&mut self) -> Pressure {
        let pressure = self.server.engine.budget.pressure();
        self.spare.much_output = if pressure == Pressure::Low { MUCH_OUTPUT } else { TIGHT_OUTPUT };
        pressure
    }

    /// Asks again for the clients that wait, and disconnects those that are in the way.
    #[inline]
    pub(super) fn review_holders(&mut self) {
        if !self.holders.conns.is_empty() && self.holders.reviewed_at != self.clock.steady {
            self.holders.reviewed_at = self.clock.steady;
            self.review_all_holders();
        }
    }

    fn review_all_holders(&mut self) {
        let is_shedding_due = self.clock.steady >= self.holders.next_shedding;
        self.holders.has_waiters = false;
        for index in self.holders.conns.clone() {
            let Some(conn) = self.conns.get_mut(index).filter(|conn| conn.is_holder()) else {
                self.holders.conns.remove(&index);
                continue;
            };
            let (awaits_room, state) = (conn.awaits_room(), conn.state);
            self.holders.has_waiters |= awaits_room;
            if conn.claim.postpones_input() {
                self.reserve_input(index);
            }
            if state == State::Unread && (awaits_room || is_shedding_due) {
                self.pace_reader(index);
            }
        }
        if self.holders.conns.is_empty() {
            (self.spare.much_output, self.holders.wanted_since) = (MUCH_OUTPUT, None);
        } else if is_shedding_due {
            self.holders.next_shedding = self.clock.steady.plus(PARKED_WAIT);
            self.shed_idle();
        }
    }

    /// Disconnects idle clients, the largest first: as many as overrun the budget, and one for each
    /// consumer that has been waiting.
    fn shed_idle(&mut self) {
        let (pressure, now) = (self.note_pressure(), self.clock.steady);
        let waiting = self.server.engine.budget.demand(&mut self.holders.seen);
        let since = self.holders.wanted_since.unwrap_or(now);
        self.holders.wanted_since = (waiting > 0).then_some(since);
        let mut waiting = if now.since(since) >= SHORT_WAIT { waiting } else { 0 };
        if pressure < Pressure::Overrun && waiting == 0 {
            return;
        }
        let candidate = |&index: &ConnId| {
            let conn = self.conns.get_mut(index).filter(|conn| conn.may_be_shed(pressure))?;
            Some((conn.reservations().any(Reservation::is_beyond), conn.reserved(), index))
        };
        let mut candidates = Vec::from_iter(self.holders.conns.iter().filter_map(candidate));
        candidates.sort_unstable();
        for (is_beyond, bytes, index) in candidates.into_iter().rev() {
            let is_in_the_way = waiting > 0 && (is_beyond || bytes >= IN_THE_WAY);
            // Memory beyond the budget is no part of an overrun.
            let overruns = !is_beyond && bytes > 0 && self.server.engine.budget.is_overrun();
            let patience = match (overruns, is_in_the_way) {
                (true, _) => IDLE_IN_OVERRUN,
                (false, true) if waiting > LONG_QUEUE => IDLE_IN_OVERRUN,
                (false, true) => IDLE_IN_THE_WAY,
                (false, false) => continue,
            };
            if self.conns.get_mut(index).is_some_and(|it| now.since(it.active_at) >= patience) {
                self.shed(index);
                waiting = waiting.saturating_sub(1);
            }
        }
    }

    fn shed(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        let client = conn.info().line(self.clock.now.0);
        limited!(warn, "Closing a client for lack of working memory: {client}");
        self.server.engine.stats.thread(self.index).bump(|stats| &stats.evicted_clients, 1);
        self.close_in_order(index);
    }

    /// The most bytes that all clients can keep before the machine runs out of memory.
    #[inline]
    pub(super) fn machine_limit_of_clients(&self) -> usize {
        let engine = &self.server.engine;
        let bytes = engine.clients.memory();
        if bytes <= KEPT.0 {
            return usize::MAX;
        }
        match engine.budget.usage().total().saturating_sub(engine.budget.ceiling()) {
            0 => usize::MAX,
            lack => bytes.saturating_sub(lack as usize).max(KEPT.0 + KEPT.1 * engine.clients.len()),
        }
    }
}
