//! The clients of the proxy port: their jobs go to the thread's coordinator, and its replies come
//! back.
//!
//! A client has one job at a time. It is not read from while it has much input waiting, and its job
//! pauses while it has much output (`forwarding.rs`). So neither a slow client nor a slow shard
//! takes much memory.
//!
//! Not here: what a job does (`tessera-proxy`), and the coordinator's sockets (`links.rs`).

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::drain::DrainStage;
use super::forwarding::Allowance;
use super::input::Parsed;
use super::links::Links;
use super::thread::IoThread;
use crate::system::logging::limited;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::{AckWait, Iteration, Mode, Park, Work};
use tessera_peer::ForwardedBytes;
use tessera_proxy::{Effect, JobResult, Proxy};
use tessera_resp::Span;
use tessera_table::Args;

/// The most further commands of a job.
const JOINED: usize = 1023;

/// A thread's coordinator.
pub(super) struct Coordinator {
    pub(super) proxy: Proxy,
    pub(super) links: Links,
    effects: Vec<Effect>,
    spans: Vec<Span>,
    claim: ForwardedBytes,
}

impl Coordinator {
    /// Reports its memory to the node's budget.
    pub(super) fn report(&mut self) {
        self.claim.set(self.proxy.memory() + self.links.memory);
    }
}

/// The things that a client's job waits for, beside the shards.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct JobState {
    /// A key or a replica, in a blocking command.
    pub(super) is_blocked: bool,
    /// The client, which has to read.
    lacks_room: bool,
    /// The job has the confirmation of a subscription, which no message may overtake.
    pub(super) keeps_messages: bool,
}

impl Conn {
    /// Whether the client waits for the coordinator. On a normal port that is for a search command.
    pub(super) fn has_job(&self) -> bool {
        matches!(self.state, State::Waiting(Park::Proxy { .. }))
    }

    /// Whether the client's further commands can stay in the socket for now.
    pub(super) fn has_enough_for_job(&self, allowance: &Allowance) -> bool {
        let limit = if self.has_delayed_input { allowance.delayed_input } else { allowance.input };
        // A client may send all its commands before it reads, and a blocked one may leave.
        self.has_job()
            && !(self.job.is_blocked || self.job.lacks_room || self.ignores_input)
            && self.input_bytes() > limit
    }
}

impl IoThread {
    fn coordinator(&mut self) -> &mut Coordinator {
        self.coordinator.get_or_insert_with(|| {
            let seed = u64::from_le_bytes(crate::server::random_bytes());
            let mut proxy = Proxy::new(Arc::clone(&self.server.engine), self.index, seed);
            proxy.advance(self.clock.steady, self.clock.now);
            Box::new(Coordinator {
                proxy,
                links: Links::default(),
                effects: Vec::new(),
                spans: Vec::new(),
                claim: self.server.engine.forwarding.claim(),
            })
        })
    }

    /// Tells the coordinator the time. The first thread's has work without any client.
    #[inline]
    pub(super) fn advance_coordinator(&mut self) {
        let has_upkeep = |thread: &IoThread| {
            let (mode, ports) = (thread.server.engine.mode(), &thread.settings.config.proxy);
            let has_news =
                (ports.port | ports.tls_port) != 0 || thread.server.engine.search.is_used();
            mode.intersects(Mode::INTENTS) || has_news && mode.intersects(Mode::CLUSTER)
        };
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.proxy.advance(self.clock.steady, self.clock.now);
            self.review_budget();
        } else if self.index == 0 && has_upkeep(self) {
            self.coordinator();
        }
    }

    /// Gives the coordinator the job of a client that has been parked for it.
    pub(super) fn submit_job(&mut self, index: ConnId, park: Park) {
        self.coordinator();
        if !park.runs_again() {
            self.join_pipeline(index, park);
        }
        let Some(conn) = self.conns.get_mut(index) else { return };
        let Some(job) = self.server.engine.take_job(&mut conn.session) else { return };
        if IoThread::refuses_job(self.drain.stage, conn, &job) {
            return self.withdraw(index);
        }
        let lacks_room = !self.throttle.allowance.has_room(conn);
        let keeps_messages = matches!(job.work, Work::Listen(..));
        conn.job = JobState { is_blocked: false, lacks_room, keeps_messages };
        let coordinator = self.coordinator.as_mut().expect("it was made above");
        coordinator.proxy.submit(job, !lacks_room);
        coordinator.report();
    }

    /// Adds the client's next commands to its job, as far as they can travel with it.
    fn join_pipeline(&mut self, index: ConnId, park: Park) {
        let mut spans = std::mem::take(&mut self.coordinator().spans);
        let Some(conn) = self.conns.get_mut(index) else { return };
        let (config, batch) = (&self.settings.config, &mut self.batch);
        let (hashes, slots, budget) =
            (&mut batch.hashes, &mut batch.slots, &self.waiting.wait_budget);
        let iteration = Iteration::apart(self.index, self.clock.now, config, budget, hashes, slots);
        let (mut joined, mut bytes) = (0, 0);
        while joined < JOINED
            && bytes < self.throttle.allowance.job
            && conn.has_more_input()
            && !conn.shares_input()
        {
            spans.clear();
            let parsed = conn.parse(config.network.proto_max_bulk_len.0, &mut spans);
            let Ok(Parsed::Command { start, len, args }) = parsed else { break };
            let (command, session, _) = conn.parts(start, len);
            if !self.server.engine.join_job(
                &iteration,
                session,
                Args::new(command, args.of(&spans)),
            ) {
                break;
            }
            conn.executed(start + len);
            (joined, bytes) = (joined + 1, bytes + len);
        }
        conn.hold_up(State::Waiting(park));
        conn.info().activity.commands.fetch_add(joined as u64, Relaxed);
        spans.clear();
        spans.shrink_to(Allowance::FULL.job / size_of::<Span>());
        self.coordinator().spans = spans;
    }

    /// Lets the coordinator go on, and with it the clients whose jobs are done.
    #[inline]
    pub(super) fn run_coordinator(&mut self) {
        if self.coordinator.is_none() {
            return;
        }
        loop {
            let mut effects = std::mem::take(&mut self.coordinator().effects);
            self.coordinator().proxy.poll(&mut effects);
            let is_idle = effects.is_empty();
            effects.drain(..).for_each(|effect| self.carry_out(effect));
            self.coordinator().effects = effects;
            if is_idle {
                self.flush_links();
            }
            self.coordinator().report();
            if is_idle {
                break;
            }
            self.run_ready();
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { link, node } => self.connect_link(link, node),
            Effect::Send { link, bytes } => self.coordinator().links.queue(link, bytes),
            Effect::Close(link) => self.coordinator().links.close(link),
            Effect::Reset(link) => self.coordinator().links.reset(link),
            Effect::Output { client, bytes } => self.change_job(client, |thread, conn| {
                conn.output.take_buffer(thread);
                conn.output.reply.buf.extend_from_slice(&bytes);
                conn.job.lacks_room = true;
            }),
            Effect::Blocked(client) => {
                let server = Arc::clone(&self.server);
                self.change_job(client, |_, conn| {
                    if !std::mem::replace(&mut conn.job.is_blocked, true) {
                        conn.info().wait.begin_ack_wait();
                        server.blocked_at_proxy.fetch_add(1, Relaxed);
                    }
                });
            }
            Effect::Delayed(client) => {
                self.change_job(client, |_, conn| {
                    conn.has_delayed_input = conn.input_bytes() > Allowance::FULL.input
                });
            }
            Effect::Done { client, result } => {
                let Some(index) = self.conns.of_client(client) else { return };
                if self.drain.stage != DrainStage::Off && result.is_withdrawn() {
                    return self.withdraw(index);
                }
                self.complete(index, |conn| match result {
                    JobResult::Replies(bytes) => conn.output.reply.buf.extend_from_slice(&bytes),
                    JobResult::Exec(result) => conn.session.finish_exec(result),
                });
                self.write_kept(index);
                self.throttle.end_job(index);
            }
            Effect::Recovery(text) => limited!(info, "{text}"),
            Effect::Warn(text) => limited!(warn, "{text}"),
        }
    }

    /// A job waits, perhaps for long. Its client is read from meanwhile.
    fn change_job(
        &mut self,
        client: u64,
        change: impl FnOnce(&mut super::spare::Spare, &mut Conn),
    ) {
        let Some(index) = self.conns.of_client(client) else { return };
        let Some(conn) = self.conns.get_mut(index) else { return };
        change(&mut self.spare, conn);
        if std::mem::take(&mut conn.ignores_input) {
            self.watch(index);
        }
        self.mark_dirty(index);
    }

    /// A client has closed its side, or its connection is broken.
    #[cold]
    pub(super) fn note_hang_up(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        conn.info().has_hung_up.store(true, Relaxed);
        if !(conn.session.is_proxied() || conn.has_job()) || conn.has_hung_up {
            return;
        }
        conn.has_hung_up = true;
        let client = conn.info().id;
        let has_waited = conn.has_delayed_input;
        self.coordinator().proxy.hang_up(client, has_waited);
        self.watch(index);
    }

    /// A client's job is done, or the client is gone.
    pub(super) fn end_job(server: &crate::server::Server, conn: &mut Conn) {
        // The coordinator forgets the client of a normal port, and is told again with its next job.
        conn.has_hung_up &= conn.session.is_proxied();
        conn.has_delayed_input &= conn.input_bytes() > Allowance::FULL.input;
        if std::mem::take(&mut conn.job).is_blocked {
            server.blocked_at_proxy.fetch_sub(1, Relaxed);
        }
    }

    /// Lets a job go on whose client has taken its replies.
    #[inline]
    pub(super) fn resume_job(
        coordinator: &mut Option<Box<Coordinator>>,
        conn: &mut Conn,
        allowance: &Allowance,
    ) {
        if conn.job.lacks_room
            && allowance.has_room(conn)
            && let Some(coordinator) = coordinator
        {
            conn.job.lacks_room = false;
            coordinator.proxy.resume(conn.info().id);
        }
    }

    /// CLIENT UNBLOCK has cut the wait of a client with a job.
    pub(super) fn unblock_job(&mut self, client: u64, end: AckWait) {
        if matches!(end, AckWait::TimeOut | AckWait::Fail) {
            self.coordinator().proxy.unblock(client, end == AckWait::Fail);
        }
    }
}
