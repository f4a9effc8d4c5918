//! The budget for requests and replies on their way through the proxy port.
//!
//! `maxmemory` does not count them (`tessera_engine::Forwarding`), so their senders are slowed down
//! instead:
//!
//! - A link's next requests wait while many of its responses are unsent.
//! - Large requests are read a few at a time for each shard, and count until they have their reply.
//!   So a stalled shard takes only its share, and delays no other.
//! - While the node is over the budget, each client gets smaller buffers ([`Allowance`]).

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::drain::DrainStage;
use super::large_writes::{fits, is_slow};
use super::spare::Spare;
use super::thread::IoThread;
use crate::net::socket::Received;
use tessera_config::Config;
use tessera_engine::{Engine, Park};
use tessera_log::MemoryUse;
use tessera_slot::{Millis, NodeId};

/// One link's responses, or the large requests for one shard, may take this part of the budget.
const PART: usize = 4;
/// A link may always have so many bytes unsent.
const LEAST_WINDOW: usize = 256 << 10;
/// A transaction counts as a large request from so many bytes.
const LARGE_TRANSACTION: usize = 64 << 10;
/// A postponed request counts as waiting for its shard after so many milliseconds.
const WAITING_AFTER: u64 = 250;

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
    admitted: Vec<LargeRequest>,
    /// The requests that stay in their sockets, oldest first.
    postponed: Vec<LargeRequest>,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle {
            allowance: Allowance::FULL,
            share: LEAST_WINDOW,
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

fn budget(config: &Config) -> usize {
    MemoryUse::budget(config.memory.maxmemory.0) as usize
}

impl Conn {
    /// Whether its buffers belong to the budget.
    #[inline]
    pub(super) fn forwards(&self) -> bool {
        self.session.is_proxied() || self.session.is_link()
    }

    /// Reads into buffers that belong to the budget.
    pub(super) fn read_forwarded(
        &mut self,
        engine: &Engine,
        thread: usize,
        spare: &mut Spare,
    ) -> Received {
        let _work = engine.forwarding.begin_work(thread);
        let received = self.read(spare);
        self.report_buffers(engine, spare);
        received
    }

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
    pub(super) fn is_backed_up(&self, engine: &Engine, config: &Config) -> bool {
        let pending = self.output.pending();
        pending > LEAST_WINDOW
            && self.session.is_link()
            && (pending > budget(config) / PART || engine.forwarding.bytes() > budget(config))
    }
}

impl IoThread {
    /// Adapts the thread's limits to the bytes that all threads hold.
    pub(super) fn review_budget(&mut self) {
        let used = self.server.engine.forwarding.bytes();
        let budget = budget(&self.settings.config);
        let share = budget / PART / self.server.io_threads;
        (self.throttle.allowance, self.throttle.share) = if used > budget {
            (Allowance::OVER_BUDGET, share / PART)
        } else if used > budget / 2 {
            (Allowance::HALF_USED, share)
        } else {
            (Allowance::FULL, share)
        };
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
        // A request that has doubled, as a transaction does, is admitted anew.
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
