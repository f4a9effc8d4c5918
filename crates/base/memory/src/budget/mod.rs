//! The budget of working memory, which all of a node's consumers share.
//!
//! Its size is what the data leaves free below `maxmemory`, and some headroom above that. Working
//! memory that nobody has reserved, such as the backlog, makes it smaller.
//!
//! One [`Owner`] at a time may have reservations *beyond* the budget, as far as the machine has
//! free memory. They leave the whole budget to the others. Those who find no room in it queue up to
//! be next, and ask again from time to time. The owner that is beyond never has to wait, so waiting
//! for memory alone cannot deadlock.
//!
//! A change takes a mutex, which is a leaf. Consumers therefore reserve in steps, and take a little
//! without asking where the number of threads limits the sum.

mod machine;

use crate::{Scope, Usage};
use machine::Machine;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The headroom is this part of `maxmemory`, and so many bytes more. The sizing rule leaves a
/// quarter and 32 MiB. Half of the headroom may be [overrun](Pressure::Overrun), and the rest is
/// for fragmentation and the program itself.
const HEADROOM_PART: u64 = 10;
const LEAST_HEADROOM: u64 = 6 << 20;

/// The bytes that can be reserved even if the machine seems to have none, as it may when it swaps.
const LEAST_SIZE: u64 = 4 << 20;

/// The bytes that are set aside for small buffers always count as used. A quiet node's
/// `used_memory` then stays below `maxmemory`, as monitoring expects, and they still cost no key.
const SET_ASIDE: u64 = 512 << 10;

/// A reservation of so many bytes belongs to work that has begun.
const BEGUN: u64 = 64 << 10;

/// The longest wait for room in milliseconds, after which a command fails with [`Shortage::Busy`].
pub const LONGEST_WAIT_MS: u64 = 10_000;

/// A kind of work that reserves memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consumer {
    /// Large requests, pipelines that have not run, and queued transactions.
    Requests,
    /// Replies and messages that have not left.
    Replies,
    /// The jobs and links of the proxy port.
    Forwarding,
    /// Search and label queries.
    Queries,
    /// The rows of open cursors.
    Cursors,
    /// Lua interpreters and cached scripts.
    Scripts,
    /// The temporary values of other commands.
    Commands,
}

impl Consumer {
    /// All of them.
    pub const ALL: [Consumer; 7] = {
        use Consumer::*;
        [Requests, Replies, Forwarding, Queries, Cursors, Scripts, Commands]
    };
}

/// The client for which memory is reserved, by its id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Owner(pub u64);

/// The reason why a reservation cannot grow. The text follows `ERR` in a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Shortage {
    /// There may be room later.
    #[error("not enough working memory: other clients are using it, try again later")]
    Busy,
    /// Waiting does not help.
    #[error("not enough working memory: the request needs more than the machine has free")]
    Machine,
}

/// How urgently the memory that is merely being held is needed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Pressure {
    /// At most half of the budget is reserved.
    #[default]
    Low,
    /// More than that.
    Tight,
    /// Much more than the budget is reserved, by force or because the data has grown since.
    Overrun,
    /// The process has more than the machine can give it.
    Critical,
}

#[derive(Debug, Default)]
struct State {
    /// The bytes of all reservations, by consumer.
    reserved: [u64; Consumer::ALL.len()],
    /// The owner of the reservations beyond the budget, and their bytes, while there are any.
    beyond: Option<(Owner, u64)>,
    /// The bytes of requests among them.
    requests_beyond: u64,
    /// The tickets of the reservations that wait: of requests, and of all others.
    queues: [BTreeSet<u64>; 2],
    /// The queue that goes next. They alternate, since requests wait without a limit in time.
    next_queue: usize,
    next_ticket: u64,
    /// See [`Budget::turns`].
    turns: u64,
}

impl State {
    fn total(&self) -> u64 {
        self.reserved.iter().sum()
    }

    fn waiting(&self) -> usize {
        self.queues.iter().map(BTreeSet::len).sum()
    }

    /// The bytes of the reservations within the budget.
    fn within(&self) -> u64 {
        self.total() - self.beyond.map_or(0, |(_, bytes)| bytes)
    }
}

/// The limits at one moment, in bytes.
#[derive(Clone, Copy)]
struct Limits {
    /// For all reservations within the budget.
    capacity: u64,
    /// The excess over that which is tolerated.
    tolerance: u64,
    /// For all reservations, by the memory that the machine has.
    of_machine: u64,
}

type Gauge = Box<dyn Fn() -> Usage + Send + Sync>;

/// A node's budget.
#[derive(Default)]
pub struct Budget {
    state: Mutex<State>,
    maxmemory: AtomicU64,
    machine: Machine,
    /// [`State::total`], for those who take no lock.
    total: AtomicU64,
    base: AtomicU64,
    was_overrun: AtomicBool,
    gauge: OnceLock<Gauge>,
}

impl std::fmt::Debug for Budget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Budget").field("state", &self.state).finish_non_exhaustive()
    }
}

impl Budget {
    /// Reads the accounts from here instead of the process's counters, where nodes share a process.
    ///
    /// # Panics
    /// If it is called twice.
    pub fn measure_with(&self, gauge: impl Fn() -> Usage + Send + Sync + 'static) {
        assert!(self.gauge.set(Box::new(gauge)).is_ok(), "the gauge is set once");
    }

    /// The node's accounts.
    pub fn usage(&self) -> Usage {
        if let Some(gauge) = self.gauge.get() {
            return gauge();
        }
        let Usage { data, working } = Usage::of_process();
        let base = self.base.load(Relaxed).min(working);
        let base = base + if base == 0 { 0 } else { SET_ASIDE };
        Usage { data: data + base, working: working.saturating_sub(base) }
    }

    /// Sets the bytes of an empty node, mostly the tables of its slots. They count as data, so that
    /// a `maxmemory` below them refuses all writes, as in Redis.
    pub fn set_base(&self, bytes: u64) {
        self.base.store(bytes, Relaxed);
    }

    /// The bytes that the data account has on an empty node.
    pub fn base(&self) -> u64 {
        match self.base.load(Relaxed) {
            bytes @ 1.. if self.gauge.get().is_none() => bytes + SET_ASIDE,
            _ => 0,
        }
    }

    /// Sets `maxmemory`; 0: there is none.
    pub fn set_maxmemory(&self, bytes: u64) {
        self.maxmemory.store(bytes, Relaxed);
    }

    /// An empty reservation.
    pub fn reservation(self: &Arc<Budget>, consumer: Consumer, owner: Owner) -> Reservation {
        let budget = Arc::clone(self);
        let (is_beyond, has_begun) = (false, false);
        Reservation { budget, consumer, owner, bytes: 0, is_beyond, has_begun, ticket: None }
    }

    /// The bytes that all working memory may take. No consumer has an influence on this.
    pub fn size(&self) -> u64 {
        self.size_beside(self.usage().data)
    }

    /// The bytes that a consumer has reserved.
    pub fn reserved(&self, consumer: Consumer) -> u64 {
        self.state.lock().reserved[consumer as usize]
    }

    /// The number of reservations that wait.
    pub fn waiting(&self) -> usize {
        self.state.lock().waiting()
    }

    /// As [`Budget::waiting`], but at least 1 if any has begun to wait since the last call with
    /// this `seen`. Scripts and forwarded commands keep no place in the queue between their tries.
    pub fn demand(&self, seen: &mut u64) -> usize {
        let state = self.state.lock();
        let is_new = std::mem::replace(seen, state.next_ticket) != state.next_ticket;
        state.waiting().max(is_new.into())
    }

    /// How often an owner has gone beyond the budget. It grows as long as the queue moves.
    pub fn turns(&self) -> u64 {
        self.state.lock().turns
    }

    /// The current pressure.
    pub fn pressure(&self) -> Pressure {
        let (usage, state) = (self.usage(), self.state.lock());
        self.note_pressure(&state, self.limits(&state, usage))
    }

    /// Whether the pressure is at least [`Pressure::Overrun`]. This takes no lock unless it was so
    /// at the last change of a reservation, or when it was last asked for.
    #[inline]
    pub fn is_overrun(&self) -> bool {
        self.was_overrun.load(Relaxed) && self.pressure() >= Pressure::Overrun
    }

    fn size_beside(&self, data: u64) -> u64 {
        let of_machine = (self.ceiling().saturating_sub(data) / 2).max(LEAST_SIZE);
        match self.maxmemory.load(Relaxed) {
            0 => of_machine,
            limit => of_machine.min(limit.saturating_sub(data).saturating_add(headroom(limit))),
        }
    }

    fn limits(&self, state: &State, Usage { data, working }: Usage) -> Limits {
        let (size, reserved) = (self.size_beside(data), state.total());
        let half_headroom = size.min(headroom(self.maxmemory.load(Relaxed))) / 2;
        let unreserved = working.saturating_sub(reserved);
        Limits {
            capacity: size.saturating_sub(unreserved).max(half_headroom),
            tolerance: half_headroom,
            of_machine: self.ceiling().saturating_sub(data + unreserved).max(LEAST_SIZE),
        }
    }

    fn note_pressure(&self, state: &State, limits: Limits) -> Pressure {
        let pressure = match state.within() {
            _ if state.total() > limits.of_machine => Pressure::Critical,
            within if within > limits.capacity + limits.tolerance => Pressure::Overrun,
            within if within > limits.capacity / 2 => Pressure::Tight,
            _ => Pressure::Low,
        };
        if self.was_overrun.load(Relaxed) != (pressure >= Pressure::Overrun) {
            self.was_overrun.store(pressure >= Pressure::Overrun, Relaxed);
        }
        pressure
    }
}

fn headroom(maxmemory: u64) -> u64 {
    maxmemory / HEADROOM_PART + LEAST_HEADROOM
}

/// The reaction of a reservation for which the budget has no room.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manner {
    /// It goes beyond the budget, or queues up for that.
    Queues,
    /// It fails.
    StaysWithin,
    /// It goes beyond the budget if it can, and overruns it otherwise.
    Forces,
    /// The same, as long as the machine has the memory.
    Insists,
}

/// Bytes of the budget, which return when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Budget>,
    consumer: Consumer,
    owner: Owner,
    bytes: u64,
    is_beyond: bool,
    /// See [`Reservation::mark_begun`].
    has_begun: bool,
    /// Its place in the queue.
    ticket: Option<u64>,
}

impl Reservation {
    /// Its bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Its budget.
    pub fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    /// Its work holds other memory until it ends, so it must not wait for the end of an overrun.
    pub fn mark_begun(&mut self) {
        self.has_begun = true;
    }

    /// Changes its size, beyond the budget if necessary. Shrinking never fails.
    ///
    /// # Errors
    /// The size stays as it is. After [`Shortage::Busy`] it has a place in the queue, and holds up
    /// those behind it: ask again soon, or [stop waiting](Reservation::stop_waiting). Hold no lock
    /// meanwhile that another consumer may need.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.change(bytes as u64, Manner::Queues)
    }

    /// Changes its size if there is room within the budget.
    ///
    /// # Errors
    /// The size stays as it is, and it does not queue up.
    pub fn resize_within(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.change(bytes as u64, Manner::StaysWithin)
    }

    /// Changes its size whatever the budget has left: the memory is in use already, or its work
    /// must never wait. A place in the queue is kept.
    #[inline]
    pub fn force(&mut self, bytes: usize) {
        if bytes as u64 != self.bytes {
            self.change(bytes as u64, Manner::Forces).expect("force never fails");
        }
    }

    /// As [`Reservation::force`], for memory that is not in use yet.
    ///
    /// # Errors
    /// [`Shortage::Machine`]. The size stays as it is.
    pub fn insist(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.change(bytes as u64, Manner::Insists)
    }

    /// Leaves the queue.
    #[inline]
    pub fn stop_waiting(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.budget.state.lock().queues[self.queue()].remove(&ticket);
        }
    }

    /// Whether it has a place in the queue.
    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.ticket.is_some()
    }

    /// Whether it is beyond the budget.
    #[inline]
    pub fn is_beyond(&self) -> bool {
        self.is_beyond
    }

    /// Has its bytes count for another consumer, and belong to another owner unless it is beyond.
    /// Neither consumer is [`Consumer::Requests`].
    pub fn pass_to(&mut self, consumer: Consumer, owner: Owner) {
        assert!(![self.consumer, consumer].contains(&Consumer::Requests), "they have a share");
        let reserved = &mut self.budget.state.lock().reserved;
        reserved[self.consumer as usize] -= self.bytes;
        reserved[consumer as usize] += self.bytes;
        self.consumer = consumer;
        if !self.is_beyond {
            self.owner = owner;
        }
    }

    fn queue(&self) -> usize {
        usize::from(self.consumer != Consumer::Requests)
    }

    fn change(&mut self, bytes: u64, manner: Manner) -> Result<(), Shortage> {
        let budget = Arc::clone(&self.budget);
        let (usage, mut state) = (budget.usage(), budget.state.lock());
        let limits = budget.limits(&state, usage);
        let placed = match self.place(&state, limits, bytes, manner) {
            Err(Shortage::Machine) if manner == Manner::Queues && self.may_wait(bytes) => {
                // It goes to the end of the queue, since it may wait for those behind it.
                self.ticket.take().map(|ticket| state.queues[self.queue()].remove(&ticket));
                Err(Shortage::Busy)
            }
            placed => placed,
        };
        match (placed, manner) {
            (Err(Shortage::Busy), Manner::Queues) if self.ticket.is_none() => {
                let (_scope, ticket) = (Scope::working(), state.next_ticket);
                state.next_ticket += 1;
                state.queues[self.queue()].insert(ticket);
                self.ticket = Some(ticket);
            }
            (Err(Shortage::Busy), _) | (_, Manner::Forces) => {}
            _ => drop(self.ticket.take().map(|ticket| state.queues[self.queue()].remove(&ticket))),
        }
        let is_beyond = placed?;
        let beyond = state.beyond.map_or(0, |(_, bytes)| bytes);
        if is_beyond && beyond == 0 {
            state.next_queue = 1 - self.queue();
            state.turns += 1;
        }
        if self.is_beyond || is_beyond {
            let (old, new) = (self.bytes * u64::from(self.is_beyond), bytes * u64::from(is_beyond));
            state.beyond = Some((self.owner, beyond - old + new)).filter(|&(_, bytes)| bytes > 0);
            if self.consumer == Consumer::Requests {
                state.requests_beyond = state.requests_beyond - old + new;
            }
        }
        let reserved = &mut state.reserved[self.consumer as usize];
        *reserved = *reserved - self.bytes + bytes;
        budget.total.store(state.total(), Relaxed);
        (self.bytes, self.is_beyond) = (bytes, is_beyond);
        budget.note_pressure(&state, limits);
        Ok(())
    }

    /// Whether it waits although the machine has no room now. Defragmentation may make some. So do
    /// other consumers for a modest request, which holds nothing that they need.
    fn may_wait(&self, bytes: u64) -> bool {
        self.budget.awaits_defrag()
            || self.consumer == Consumer::Requests && self.bytes == 0 && bytes <= LEAST_SIZE
    }

    /// Requests get half of the budget. They keep their memory while they wait for more, so many
    /// unfinished ones would otherwise leave nothing to anybody for a long time.
    fn leaves_room(&self, state: &State, limits: Limits, bytes: u64) -> bool {
        self.consumer != Consumer::Requests || {
            let within = state.reserved[Consumer::Requests as usize] - state.requests_beyond;
            within - if self.is_beyond { 0 } else { self.bytes } + bytes <= limits.capacity / 2
        }
    }

    /// Decides whether it is beyond the budget with this size.
    fn place(
        &self,
        state: &State,
        limits: Limits,
        bytes: u64,
        manner: Manner,
    ) -> Result<bool, Shortage> {
        let others = state.within() - if self.is_beyond { 0 } else { self.bytes };
        let fits = bytes == 0
            || others.saturating_add(bytes) <= limits.capacity
                && self.leaves_room(state, limits, bytes);
        if bytes <= self.bytes {
            return Ok(self.is_beyond && !fits);
        }
        // Memory that is in use already goes first. An overrun must end before new work may add to
        // it, but work that has begun must be able to finish.
        let own = self.queue();
        let is_first = state.queues[own].first().is_none_or(|&first| self.ticket == Some(first))
            && (state.next_queue == own || state.queues[1 - own].is_empty());
        let is_overrun = state.within() > limits.capacity + limits.tolerance;
        let is_next = matches!(manner, Manner::Forces | Manner::Insists)
            || if is_overrun { self.has_begun || self.bytes >= BEGUN } else { is_first };
        let may_exceed = state.beyond.map_or(is_next, |(owner, _)| owner == self.owner);
        let machine_has = (state.total() - self.bytes).saturating_add(bytes) <= limits.of_machine;
        // Requests wait without a limit in time, and the owner that is beyond must never wait.
        let may_outwait_others = bytes <= limits.of_machine
            && state.beyond.is_none()
            && self.consumer != Consumer::Requests;
        match manner {
            Manner::Insists if !machine_has => Err(Shortage::Machine),
            Manner::Forces | Manner::Insists => Ok(!fits && may_exceed),
            _ if fits && machine_has => Ok(false),
            Manner::Queues if may_exceed && machine_has => Ok(true),
            Manner::Queues if may_exceed && !may_outwait_others => Err(Shortage::Machine),
            _ if bytes > self.budget.ceiling().max(LEAST_SIZE) => Err(Shortage::Machine),
            _ => Err(Shortage::Busy),
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.stop_waiting();
        self.force(0);
    }
}

#[cfg(test)]
mod tests;
