//! Clients that wait: how they come to wait, what is looked at meanwhile, and how they go on.
//!
//! A client that waits for replicas has a closed gate (`gates.rs`). Results from other threads (an
//! element, the reply to a command run elsewhere) arrive in the mailbox. All other conditions are
//! checked each iteration.
//!
//! Not here: blocking commands' keys (`tessera-engine`), commands that run for long (`long.rs`).

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::gates::Gates;
use super::thread::IoThread;
use super::timers::PARKED_WAIT;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_commands::{WITHOUT_AOF, reply_to_wait};
use tessera_engine::{AckWait, DelayedReply, Level, Mode, Park, SlotCall, UNBLOCKED};
use tessera_slot::{Millis, Offset};
use tessera_store::{Busy, WaitBudget};

/// After how long a command tries again whose slot somebody had locked, milliseconds.
pub(super) const RETRY: u64 = 1;
/// The retry interval of a command that needs the exclusive global lock, which stops all threads.
const RETRY_GLOBAL: u64 = 20;
/// The same for a command behind an intent, in case it is not woken.
const RETRY_QUEUED: u64 = 1000;
/// The error that clients in WAIT get when their node becomes a replica.
const DEMOTED: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// Connections that wait for something.
pub(super) struct Waiting {
    /// For something that the thread looks at, or for another thread.
    pub(super) parked: Vec<ConnId>,
    /// For their turn behind an intent, which the mailbox announces.
    queued: BTreeSet<ConnId>,
    /// When those renew their tickets.
    renew_at: Millis,
    /// The clients that wait for replicas.
    gates: Gates,
    /// Not for ever, only until their timeout.
    deadlines: BTreeSet<(Millis, ConnId)>,
    /// When commands that need the exclusive global lock try again.
    retry_global_at: Millis,
    /// How long this thread still waits, in this iteration, for what others have locked.
    pub(super) wait_budget: WaitBudget,
}

impl Default for Waiting {
    fn default() -> Waiting {
        Waiting {
            parked: Vec::new(),
            queued: BTreeSet::new(),
            renew_at: Millis(0),
            gates: Gates::default(),
            deadlines: BTreeSet::new(),
            retry_global_at: Millis(0),
            wait_budget: WaitBudget::for_iteration(),
        }
    }
}

impl Waiting {
    /// How many wait for something else than keys.
    pub(super) fn count(&self) -> usize {
        self.parked.len() + self.queued.len() + self.gates.len()
    }

    /// When the first one is answered at the latest.
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }
}

/// When a client gets its reply at the latest.
fn deadline(park: Park) -> Option<Millis> {
    match park {
        Park::Blocked { deadline } | Park::Acknowledged { deadline, .. } => deadline,
        Park::WritesPaused
        | Park::Backlog
        | Park::Crowded
        | Park::Memory { .. }
        | Park::Locked(_)
        | Park::Elsewhere
        | Park::Early
        | Park::Proxy { .. } => None,
    }
}

impl IoThread {
    /// Has a connection wait. The time until which it does is told by the Unix clock, and kept by
    /// the other.
    pub(super) fn park(&mut self, mut park: Park, index: ConnId) {
        if let Park::Blocked { deadline: Some(deadline) }
        | Park::Acknowledged { deadline: Some(deadline), .. } = &mut park
        {
            *deadline = self.clock.steady.plus(deadline.since(self.clock.now));
        }
        let Some(conn) = self.conns.get_mut(index) else { return };
        conn.state = State::Waiting(park);
        if park == Park::WritesPaused {
            conn.info().wait.blocked.store(true, Relaxed);
        }
        if let Park::Memory { .. } = park {
            conn.begin_memory_wait(self.clock.steady);
        }
        if let Some(deadline) = deadline(park) {
            self.waiting.deadlines.insert((deadline, index));
        }
        let is_queued = std::mem::take(&mut conn.session.is_queued);
        match park {
            Park::Locked(_) if is_queued => _ = self.waiting.queued.insert(index),
            Park::Blocked { .. } => {}
            Park::Proxy { .. } => self.submit_job(index, park),
            Park::Acknowledged { promise, .. } => {
                conn.info().wait.begin_ack_wait();
                conn.output.close_gate();
                self.waiting.gates.close(promise, index);
            }
            Park::WritesPaused
            | Park::Backlog
            | Park::Crowded
            | Park::Memory { .. }
            | Park::Locked(_)
            | Park::Elsewhere
            | Park::Early => {
                self.waiting.parked.push(index);
            }
        }
    }

    /// A connection does not wait any more.
    pub(super) fn unpark(&mut self, park: Park, index: ConnId) {
        if let Some(deadline) = deadline(park) {
            self.waiting.deadlines.remove(&(deadline, index));
        }
        match park {
            Park::Blocked { .. } | Park::Proxy { .. } => {}
            Park::Acknowledged { promise, .. } => {
                self.waiting.gates.forget(promise, index);
            }
            Park::WritesPaused
            | Park::Backlog
            | Park::Crowded
            | Park::Memory { .. }
            | Park::Locked(_)
            | Park::Elsewhere
            | Park::Early => {
                if !self.waiting.queued.remove(&index) {
                    self.waiting.parked.retain(|&parked| parked != index);
                }
            }
        }
    }

    /// Replies to a client that waited, and lets it go on.
    pub(super) fn complete(&mut self, index: ConnId, write_reply: impl FnOnce(&mut Conn)) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        let State::Waiting(park) = conn.state else { return };
        conn.go_on();
        if let Park::Acknowledged { .. } = park {
            conn.output.open_gate();
        }
        conn.info().wait.end_ack_wait();
        IoThread::end_job(&self.server, conn);
        conn.output.take_buffer(&mut self.spare);
        let start = conn.output.reply.buf.len();
        write_reply(conn);
        let written = conn.output.reply.buf.len().saturating_sub(start);
        if !park.runs_again()
            && let Some(call) = conn.session.metered.waiting.take()
        {
            let stats = self.server.engine.stats.thread(self.index);
            stats.slots.add(&SlotCall { reply: written, ..call });
        }
        if let Some(pending_call) = conn.pending_call.take() {
            self.log_pending_call(index, pending_call, written);
        }
        let Some(conn) = self.conns.get_mut(index) else { return };
        if !park.runs_again() {
            conn.session.settle_reply(&mut conn.output.reply, start);
            conn.info().activity.commands.fetch_add(1, Relaxed);
            conn.hold_replies(start, 1, &mut self.spare);
        }
        let ignored_input = std::mem::take(&mut conn.ignores_input);
        self.unpark(park, index);
        self.lists.ready.push(index);
        self.lists.touched.push(index);
        if ignored_input {
            self.watch(index);
        }
    }

    /// Gives a client that waited in a blocking command its reply.
    pub(super) fn send_reply(&mut self, index: ConnId, reply: DelayedReply) {
        let waits_for_commit = !self.is_admin();
        let is_early =
            self.conns.get_mut(index).is_some_and(|it| it.state == State::Waiting(Park::Early));
        self.complete(index, |conn| {
            if is_early {
                return conn.session.finish_early(reply.bytes);
            }
            match &mut conn.output.reply.buf {
                buf if buf.is_empty() && buf.capacity() < reply.bytes.len() => *buf = reply.bytes,
                buf => buf.extend_from_slice(&reply.bytes),
            }
            conn.session.last_write = reply.offset;
            if waits_for_commit {
                conn.session.depends = conn.session.depends.max(reply.depends);
                conn.session.has_popped = reply.has_popped && reply.depends.is_some();
            }
            if reply.close {
                conn.state = State::Closing;
            }
        });
        self.write_kept(index);
    }

    /// Writes the messages that have waited for a client's reply.
    pub(super) fn write_kept(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        for message in std::mem::take(&mut conn.kept) {
            conn.write_messages(&self.server.engine, &mut self.spare, |to, reply| {
                message.write(to, reply)
            });
        }
    }

    /// Replies to a client in WAIT that does not wait any longer.
    fn end_wait(&mut self, index: ConnId) {
        self.end_wait_if(index, |_, _| true);
    }

    /// Replies to a client in WAIT, if its promise is kept or its wait was cut. `is_kept` is told
    /// at how many replicas its writes are, and whether they are on this node's disk.
    fn end_wait_if(&mut self, index: ConnId, is_kept: impl Fn(usize, bool) -> bool) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        let State::Waiting(Park::Acknowledged { promise, runs_again, .. }) = conn.state else {
            return;
        };
        let reached = self.server.reached(promise);
        let synced = self.server.persistence.aof.synced();
        let is_here = synced.is_some_and(|synced| synced >= promise.offset);
        if !is_kept(reached, is_here) && conn.info().wait.ack_wait() == AckWait::Waiting {
            return;
        }
        let end = conn.info().wait.end_ack_wait();
        if runs_again {
            let is_confirmed = reached >= promise.replicas;
            return self
                .complete(index, |conn| conn.session.replicas_confirmed = Some(is_confirmed));
        }
        let is_off = synced.is_none() && promise.level == Level::OnDiskHereToo;
        self.complete(index, |conn| match end {
            AckWait::Fail => conn.output.reply.error(UNBLOCKED),
            _ if is_off => conn.output.reply.error(WITHOUT_AOF),
            _ => reply_to_wait(&mut conn.output.reply, promise, reached, is_here),
        });
    }

    /// Replies to a client whose wait for replicas was cut. If it was answered since then and waits
    /// again, it goes on waiting. A command that waits behind an intent runs again.
    pub(super) fn end_cut_wait(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        let (client, end) = (conn.info().id, conn.info().wait.ack_wait());
        if self.waiting.queued.contains(&index) {
            self.complete(index, |_| {});
        } else if conn.job.is_blocked {
            self.unblock_job(client, end);
        } else if end != AckWait::Waiting {
            self.end_wait(index);
        }
    }

    /// How long the thread may sleep for the sake of the clients that wait, in milliseconds.
    pub(super) fn wait_for_waiting(&mut self, now: Millis) -> Option<u64> {
        let deadline = self.waiting.next_deadline().map(|deadline| deadline.since(now));
        let mut waits = [deadline, (self.parked_count() > 0).then_some(PARKED_WAIT), None, None];
        if !self.waiting.parked.is_empty() {
            let unix = crate::system::time::unix();
            waits[2] = self.server.engine.pause_end(unix).map(|end| end.since(unix));
        }
        let is_crowded = || self.server.engine.push.pubsub.is_crowded();
        let conns = &mut self.conns;
        let retries =
            self.waiting.parked.iter().filter_map(|&index| match conns.get_mut(index)?.state {
                State::Waiting(Park::Crowded) => Some(if is_crowded() { RETRY } else { 0 }),
                State::Waiting(Park::Locked(Busy::GLOBAL)) => {
                    Some(self.waiting.retry_global_at.since(now).max(RETRY))
                }
                State::Waiting(Park::Locked(_) | Park::Memory { .. }) => Some(RETRY),
                _ => None,
            });
        waits[3] = retries.min();
        waits.into_iter().flatten().min()
    }

    /// The clients that wait for something else than keys.
    pub(super) fn parked_count(&self) -> usize {
        self.waiting.count() + self.spare.holding.count()
    }

    /// Lets clients go on whose condition has come true.
    pub(super) fn look_at_waiting(&mut self) {
        self.look_at_parked();
        self.look_at_queued();
        self.look_at_gates();
        self.look_at_deadlines();
        if !self.lists.ready.is_empty() {
            self.run_ready();
        }
    }

    /// Commands that wait behind intents run again now and then, to keep their tickets.
    fn look_at_queued(&mut self) {
        if self.waiting.queued.is_empty() || self.clock.steady < self.waiting.renew_at {
            return;
        }
        self.waiting.renew_at = self.clock.steady.plus(RETRY_QUEUED);
        for index in self.waiting.queued.clone() {
            self.complete(index, |_| {});
        }
    }

    /// Clients whose commands run again.
    fn look_at_parked(&mut self) {
        let may_retry_global = self.clock.steady >= self.waiting.retry_global_at;
        for index in self.waiting.parked.clone() {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            let State::Waiting(park) = conn.state else { continue };
            let engine = &self.server.engine;
            let goes_on = match park {
                Park::WritesPaused => {
                    !engine.mode().awaits_failover()
                        && !engine.mode().intersects(Mode::AWAITS_DISK)
                        && engine.pause_end(self.clock.now).is_none()
                }
                Park::Memory { since } => {
                    since != self.clock.now && conn.ends_memory_wait(self.clock.steady)
                }
                Park::Backlog => !engine.mode().awaits_commit(),
                Park::Crowded => !engine.push.pubsub.is_crowded(),
                // A client that waits behind a slow script goes on, to get a BUSY error.
                Park::Locked(busy) if tessera_engine::is_busy(engine, busy) => true,
                Park::Locked(busy) => match busy.as_slot() {
                    Some(slot) => engine.keyspace.is_free(slot),
                    None => {
                        if may_retry_global {
                            self.waiting.retry_global_at = self.clock.steady.plus(RETRY_GLOBAL);
                        }
                        may_retry_global
                    }
                },
                Park::Elsewhere
                | Park::Early
                | Park::Blocked { .. }
                | Park::Acknowledged { .. }
                | Park::Proxy { .. } => false,
            };
            if goes_on {
                // The command itself is still in the input, and runs now.
                self.complete(index, |_| {});
            }
        }
    }

    /// Clients in WAIT.
    fn look_at_gates(&mut self) {
        let Some(highest) = self.waiting.gates.highest() else { return };
        if self.server.engine.mode().intersects(Mode::REPLICA) {
            for index in self.waiting.gates.all() {
                self.complete(index, |conn| {
                    conn.output.reply.error(DEMOTED);
                    conn.state = State::Closing;
                });
            }
            return;
        }
        if self.server.commits.awaits_nobody() {
            self.server.change_commit(self.index, |_, _| {});
        }
        let synced = self.server.persistence.aof.synced();
        let replicas = &self.server.replicas;
        let kept = self.waiting.gates.kept(|level, count| {
            let reached = || replicas.reached_by(level, count);
            match level {
                Level::Committed => {
                    self.server.note_waiting();
                    self.server.commits.gate.get().offset
                }
                Level::Received | Level::OnDisk => reached(),
                // Where the file was turned off they wait in vain.
                Level::OnDiskHereToo => {
                    reached().map(|reached| synced.map_or(Offset(u64::MAX), |at| at.min(reached)))
                }
            }
        });
        for (promise, index) in kept {
            // A replica may be gone since.
            self.end_wait_if(index, |reached, is_here| {
                let is_local = promise.level != Level::OnDiskHereToo || is_here || synced.is_none();
                reached >= promise.replicas && is_local
            });
        }
        if self.waiting.gates.len() > 0 {
            let global = self.server.engine.keyspace.enter(self.index);
            self.server.ask_acknowledgements(highest);
            drop(global);
        }
    }

    /// Clients whose time is up.
    fn look_at_deadlines(&mut self) {
        while let Some(&(deadline, index)) = self.waiting.deadlines.first()
            && deadline <= self.clock.steady
        {
            self.waiting.deadlines.pop_first();
            let Some(conn) = self.conns.get_mut(index) else { continue };
            if let State::Waiting(Park::Acknowledged { .. }) = conn.state {
                self.end_wait(index);
                continue;
            }
            let info = Arc::clone(conn.info());
            // No reply: it is being served just now, and that answer is on its way.
            if let Some(reply) = self.server.engine.time_out(self.index, &info) {
                self.send_reply(index, reply);
            }
        }
    }
}
