//! Connections whose replies wait for a commit.
//!
//! The holds stand in each connection's output (`output.rs`). A thread keeps a list of the
//! connections that have some, and flushes them when the gate has moved. It does not read from a
//! client that has too much waiting.
//!
//! Not here: the gate itself (`server/commit.rs`).

use super::conn::State;
use super::conns::ConnId;
use super::thread::IoThread;
use crate::server::commit::SharedGate;
use crate::system::time;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::Mode;
use tessera_replication::Gate;

/// Held replies are looked at this often though the gate stalls, in milliseconds.
const LOOK_EVERY: u64 = 50;

/// A thread's view of the gate, and its connections that wait there.
#[derive(Default)]
pub(crate) struct Holding {
    pub(super) shared: Arc<SharedGate>,
    /// The gate's generation from before the present commands, and their replies from elsewhere.
    pub(super) generation: u64,
    /// The gate, and a time after the last hold was made, in microseconds.
    seen: Option<(Gate, u64)>,
    /// The connections with holds, and the gate and time at which all were last looked at.
    conns: Vec<ConnId>,
    looked: Option<(Gate, u64)>,
    /// The waits that have ended in this iteration, their microseconds, and the failed replies.
    pub(super) waits: (u64, u64),
    pub(super) failed: u64,
}

impl Holding {
    pub(super) fn at(shared: Arc<SharedGate>) -> Holding {
        Holding { generation: shared.get().generation, shared, ..Holding::default() }
    }

    /// A hold has been made: it needs a later time.
    #[inline]
    pub(super) fn forget_time(&mut self) {
        self.seen = None;
    }

    /// The gate and the time.
    #[inline]
    pub(super) fn look(&mut self) -> (Gate, u64) {
        *self.seen.get_or_insert_with(|| (self.shared.get(), time::boot_us()))
    }

    /// The number of connections that wait.
    pub(super) fn count(&self) -> usize {
        self.conns.len()
    }
}

impl IoThread {
    /// Learns of a new generation. What other threads have sent before it counts for the old one.
    pub(super) fn note_generation(&mut self) {
        let generation = self.spare.holding.shared.get().generation;
        if generation != self.spare.holding.generation {
            self.on_mail();
            self.deliver();
            self.spare.holding.generation = generation;
        }
        self.spare.holding.forget_time();
    }

    /// Has the append-only file written, so that replies need not wait for another thread.
    pub(super) fn write_for_replies(&mut self) {
        let server = &self.server;
        server.persistence.aof.write_for_replies(server, self.index, &self.settings.config);
        self.spare.holding.forget_time();
    }

    /// Lists a connection that has holds after a flush, and slows its client down or lets it go on.
    #[cold]
    pub(super) fn note_held(&mut self, index: ConnId) {
        self.review_budget();
        let Some(conn) = self.conns.get_mut(index) else { return };
        let holding = &mut self.spare.holding;
        if !conn.output.held.is_empty() && !std::mem::replace(&mut conn.is_listed_held, true) {
            holding.conns.push(index);
        }
        let must_wait = conn.output.held.is_full(&holding.look().0)
            || conn.is_postponed
            || conn.is_backed_up(&self.throttle);
        match (conn.state, must_wait) {
            (State::Open, true) => conn.hold_up(State::Throttled),
            (State::Throttled, false) => {
                conn.state = State::Resting;
                self.budget.resting.push(index);
            }
            _ => return,
        }
        self.watch(index);
    }

    /// Releases the replies that the gate admits by now.
    pub(super) fn look_at_held(&mut self) {
        let holding = &mut self.spare.holding;
        if holding.conns.is_empty() && holding.looked.is_none() {
            return;
        }
        holding.forget_time();
        let (gate, now) = holding.look();
        let is_due = |(before, at)| before != gate || now >= at + LOOK_EVERY * 1000;
        let mut conns = std::mem::take(&mut holding.conns);
        // A connection that was listed since the last look may have seen an older gate than that.
        let is_due = holding.looked.is_none_or(is_due);
        let mut held = 0;
        if is_due {
            holding.looked = Some((gate, now));
        }
        conns.retain(|&index| {
            let Some(conn) = self.conns.get_mut(index).filter(|conn| conn.is_listed_held) else {
                return false;
            };
            if is_due && conn.output.is_moved_by(&mut self.spare.holding) {
                self.flush(index);
            }
            let Some(conn) = self.conns.get_mut(index) else { return false };
            held += conn.output.held.count();
            conn.is_listed_held = !conn.output.held.is_empty();
            conn.is_listed_held
        });
        let holding = &mut self.spare.holding;
        conns.append(&mut holding.conns);
        holding.looked.take_if(|_| conns.is_empty());
        holding.conns = conns;
        self.count_held(held);
    }

    /// Shows this thread's figures, and asks a replica's primary for prompt notices.
    fn count_held(&mut self, held: u64) {
        let (holding, server) = (&mut self.spare.holding, &self.server);
        let (figures, (waits, waited)) =
            (&server.commits.figures[self.index], take(&mut holding.waits));
        figures.held.store(held, Relaxed);
        // The counts outlive this thread: each import has a new one.
        let add = |count: &AtomicU64, more| count.store(count.load(Relaxed) + more, Relaxed);
        add(&figures.failed, take(&mut holding.failed));
        add(&figures.waits, waits);
        add(&figures.waited, waited);
        if held > 0 {
            server.note_waiting();
        }
        if held > 0
            && server.engine.mode().contains(Mode::REPLICA.union(Mode::IN_SYNC))
            && server.commits.with(|commit| commit.note_readers(time::boot()))
        {
            server.receiver.wake();
        }
    }

    /// Forgets a connection that is closed.
    pub(super) fn forget_held(&mut self, index: ConnId) {
        self.spare.holding.conns.retain(|&held| held != index);
    }
}
