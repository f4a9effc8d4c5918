//! The pace of requests and replies on their way through the proxy port.
//!
//! Their memory cannot be refused once they are under way, so their senders are slowed down by the
//! size of the budget of working memory and the pressure on it:
//!
//! - A link's next requests wait while many of its responses are unsent.
//! - Large requests are read a few at a time for each shard, and count until they have their reply.
//!   So a stalled shard takes only its share, and delays no other.
//! - While the node is over the budget, each client gets smaller buffers ([`Allowance`]).

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::drain::DrainStage;
use super::thread::IoThread;
use tessera_engine::Park;
use tessera_memory::Pressure;
use tessera_slot::{Millis, NodeId};

/// One link's responses, or the large requests for one shard, may take this part of the budget.
/// With its copies, a request takes about four times its size.
const PART: usize = 16;
/// More bytes under way would only add delay.
const LARGEST_PART: usize = 64 << 20;
/// A link carries one more request whose reply may be large for so many bytes of the budget, if the
/// machine has them free.
const UNKNOWN_REPLY: usize = 128 << 20;
/// A link may always have so many bytes unsent.
const LEAST_WINDOW: usize = 256 << 10;
/// A transaction counts as a large request from so many bytes.
const LARGE_TRANSACTION: usize = 64 << 10;
/// A postponed request counts as waiting for its shard after so many milliseconds.
const WAITING_AFTER: u64 = 250;
/// A request that arrives more slowly no longer holds up others, in bytes per millisecond.
const SLOW_RATE: usize = 20_000;
/// The time that a request gets beyond that rate, and at most, in milliseconds.
const LEAST_PATIENCE: u64 = 100;
const MOST_PATIENCE: u64 = 1000;
/// A request does not wait for those of so many times its size.
const MUCH_LARGER: usize = 4;

/// The sizes of a client's buffers, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowance {
    /// The further commands of a job.
    pub(super) job: usize,
    /// The commands that are read while the client has a job.
    pub(super) input: usize,
    /// The same while the job waits for a shard. A hang-up shows only after the bytes before it.
    pub(super) delayed_input: usize,
    /// The unread replies at which the job pauses.
    output: usize,
}

impl Allowance {
    pub(super) const FULL: Allowance =
        Allowance { job: 256 << 10, input: 128 << 10, delayed_input: 16 << 20, output: 1 << 20 };
    const HALF_USED: Allowance = Allowance { delayed_input: 128 << 10, ..Allowance::FULL };
    const OVER_BUDGET: Allowance =
        Allowance { job: 16 << 10, input: 8 << 10, delayed_input: 8 << 10, output: 64 << 10 };

    /// Whether a client's job may add replies.
    pub(super) fn has_room(&self, conn: &Conn) -> bool {
        // The input of a paused job is read without a limit, and must not outgrow the replies.
        let limit = conn.input_bytes().clamp(self.output, Allowance::FULL.output);
        conn.output.pending() <= limit
    }
}

/// A client's large request.
struct LargeRequest {
    conn: ConnId,
    bytes: usize,
    /// The owner of its key; `None`: it has several keys, or none.
    shard: Option<NodeId>,
    since: Millis,
}

/// A thread's share in the budget.
pub(super) struct Throttle {
    pub(super) allowance: Allowance,
    /// The bytes of large requests for one shard.
    share: usize,
    /// The unsent bytes at which a link's next requests wait.
    window: usize,
    /// When these limits were set.
    reviewed: Option<Millis>,
    admitted: Vec<LargeRequest>,
    /// The requests that stay in their sockets, oldest first.
    postponed: Vec<LargeRequest>,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle {
            allowance: Allowance::FULL,
            share: LEAST_WINDOW,
            window: LEAST_WINDOW,
            reviewed: None,
            admitted: Vec::new(),
            postponed: Vec::new(),
        }
    }
}

impl Throttle {
    fn has_room_for(&self, request: &LargeRequest) -> bool {
        let same_shard = self.admitted.iter().filter(|other| other.shard == request.shard);
        fits(request.bytes, same_shard.map(|other| other.bytes), self.share)
    }

    /// A client's job is done.
    #[inline]
    pub(super) fn end_job(&mut self, conn: ConnId) {
        self.admitted.retain(|request| request.conn != conn);
    }

    /// A client is gone.
    pub(super) fn forget(&mut self, conn: ConnId) {
        self.end_job(conn);
        self.postponed.retain(|request| request.conn != conn);
    }

    #[inline]
    pub(super) fn has_large_requests(&self) -> bool {
        !self.admitted.is_empty() || self.has_postponed()
    }

    pub(super) fn has_postponed(&self) -> bool {
        !self.postponed.is_empty()
    }
}

/// Whether a request arrives too slowly to keep its place, after so many milliseconds.
fn is_slow(conn: &Conn, elapsed: u64) -> bool {
    let arrived = conn.input_bytes() + conn.info().queued_bytes();
    elapsed >= MOST_PATIENCE.min(LEAST_PATIENCE + (arrived / SLOW_RATE) as u64)
}

/// Whether a request of so many bytes may join the `others`. None counts as larger than itself, and
/// much larger ones do not count.
fn fits(bytes: usize, others: impl Iterator<Item = usize>, share: usize) -> bool {
    let comparable = others.filter(|other| other / MUCH_LARGER <= bytes);
    comparable.map(|other| other.min(bytes)).sum::<usize>() < share.max(1)
}

impl Conn {
    /// The bytes of its unfinished request or transaction, if they are many.
    #[inline]
    pub(super) fn large_request(&self) -> Option<usize> {
        let queued = self.info().queued_bytes();
        match self.large_input() {
            Some(bytes) => Some(bytes + queued),
            None => Some(queued).filter(|&bytes| bytes >= LARGE_TRANSACTION),
        }
    }

    /// Whether it is a link whose responses must leave before it gets more.
    pub(super) fn is_backed_up(&self, throttle: &Throttle) -> bool {
        self.output.pending() > throttle.window && self.session.is_link()
    }
}

impl IoThread {
    /// Adapts the thread's limits to the budget, once in a millisecond because that takes a lock.
    #[inline]
    pub(super) fn review_budget(&mut self) {
        if self.throttle.reviewed.replace(self.clock.steady) != Some(self.clock.steady) {
            self.follow_pressure();
        }
    }

    fn follow_pressure(&mut self) {
        let engine = &self.server.engine;
        let (size, forwarded) = (engine.budget.size() as usize, engine.forwarding.bytes());
        let pressure = engine.budget.pressure().max(match forwarded {
            _ if forwarded > size => Pressure::Overrun,
            _ if forwarded > size / 2 => Pressure::Tight,
            _ => Pressure::Low,
        });
        let part = (size / PART).clamp(LEAST_WINDOW, LARGEST_PART);
        let (share, throttle) = (part / self.server.io_threads, &mut self.throttle);
        (throttle.allowance, throttle.share, throttle.window) = match pressure {
            Pressure::Low => (Allowance::FULL, share, part),
            Pressure::Tight => (Allowance::HALF_USED, share, LEAST_WINDOW),
            _ => (Allowance::OVER_BUDGET, share / 4, LEAST_WINDOW),
        };
        if let Some(coordinator) = &mut self.coordinator {
            let free = engine.budget.ceiling().saturating_sub(engine.budget.usage().total());
            let most = (1 + size / UNKNOWN_REPLY).min(free as usize / UNKNOWN_REPLY);
            let count = if pressure == Pressure::Low { most } else { 0 };
            coordinator.proxy.limit_unreserved_requests(count);
        }
    }

    /// Whether the large request of a proxy port's client stays in its socket for now.
    pub(super) fn postpones_request(&mut self, index: ConnId) -> bool {
        self.review_budget();
        let Some(conn) = self.conns.get_mut(index).filter(|it| it.may_run()) else { return false };
        let Some(bytes) = conn.large_request() else { return false };
        let own = self.throttle.admitted.iter().find(|it| it.conn == index);
        if own.is_some_and(|own| bytes <= 2 * own.bytes) {
            return false;
        }
        // A request that has doubled, as a transaction does, is admitted again.
        self.throttle.end_job(index);
        let engine = &self.server.engine;
        let slot = engine.slot_of_unfinished(&conn.session, conn.unfinished());
        let shard = slot.and_then(|slot| Some(engine.host().routing()?.owner(slot)?.id));
        let request = LargeRequest { conn: index, bytes, shard, since: self.clock.steady };
        if self.throttle.has_room_for(&request) {
            self.throttle.admitted.push(request);
            return false;
        }
        self.throttle.postponed.push(request);
        conn.is_postponed = true;
        conn.hold_up(State::Throttled);
        self.watch(index);
        true
    }

    /// Admits the postponed requests for which there is room now.
    pub(super) fn review_large_requests(&mut self) {
        let now = self.clock.steady;
        self.throttle.admitted.retain(|request| {
            self.conns.get_mut(request.conn).is_some_and(|conn| match conn.state {
                State::Waiting(Park::Proxy { .. }) => !conn.job.is_blocked,
                State::Resting => true,
                _ => conn.large_request().is_some() && !is_slow(conn, now.since(request.since)),
            })
        });
        let mut full_shards: Vec<(Option<NodeId>, usize)> = Vec::new();
        for request in std::mem::take(&mut self.throttle.postponed) {
            let Some(conn) = self.conns.get_mut(request.conn) else { continue };
            let is_known =
                |&(shard, bytes): &(_, _)| shard == request.shard && bytes <= request.bytes;
            let is_known_full = full_shards.iter().any(is_known);
            if self.drain.stage != DrainStage::Off
                || !is_known_full && self.throttle.has_room_for(&request)
            {
                let index = request.conn;
                conn.is_postponed = false;
                self.throttle.admitted.push(LargeRequest { since: now, ..request });
                self.note_held(index);
                continue;
            }
            if !is_known_full {
                full_shards.push((request.shard, request.bytes));
            }
            conn.has_delayed_input |= now.since(request.since) > WAITING_AFTER;
            self.throttle.postponed.push(request);
        }
    }
}
