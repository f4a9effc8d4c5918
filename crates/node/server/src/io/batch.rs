//! Batches: requests of all ready connections are parsed and looked up, what they will touch is
//! prefetched, and only then they are run.

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::input::Parsed;
use super::output::Sending;
use super::thread::{IoThread, Lists};
use super::timing::{charge, finish};
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::ticks::Row;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::{
    Engine, FinishedCall, Hooks, Iteration, KeyRange, Lookahead, Outcome, Park, Prepared,
};
use tessera_resp::{ArgRange, Span};
use tessera_slot::Slot;
use tessera_store::{KeyHash, SharedGuard};
use tessera_table::Args;

/// Arguments kept from batch to batch; a larger list is given back.
const KEEP_SPANS: usize = 4096;
/// The arguments that slot migrations may run in one iteration. Their sources always have more, and
/// the thread's clients wait meanwhile (`tessera-bench moving`).
const IMPORTED_PER_ITERATION: usize = 256;

/// A request that has been parsed and looked up.
pub(super) struct Request {
    /// Its connection.
    pub(super) conn: ConnId,
    /// Its beginning in the connection's input.
    pub(super) start: usize,
    /// Its length.
    pub(super) len: usize,
    /// Its arguments, in `Batch::spans`.
    pub(super) args: ArgRange,
    pub(super) prepared: Prepared,
    /// Its keys in `Batch::lookahead`, if it can run in a pipeline.
    pub(super) keys: Option<KeyRange>,
}

impl Request {
    /// Where it ends in the connection's input.
    pub(super) fn end(&self) -> usize {
        self.start + self.len
    }

    /// The call for the command logs, without its duration. `reply` is the length of its reply.
    pub(super) fn finished<'a>(&self, args: Args<'a>, reply: usize) -> FinishedCall<'a> {
        let index = self.prepared.index;
        FinishedCall { index, args, nanos: 0, request: self.len, reply, is_nested: false }
    }

    /// Leaves the request for the server to carry out after the batch.
    pub(super) fn leave_to_replication(&self, conn: &mut Conn) {
        conn.executed(self.end());
        // The following bytes are not for the command table, or must wait.
        conn.hold_up(State::Held);
    }

    /// The client waits, with all that it has sent after this.
    pub(super) fn wait(&self, conn: &mut Conn, park: Park) {
        if !park.runs_again() {
            conn.executed(self.end());
        }
        conn.hold_up(State::Waiting(park));
    }

    /// The connection ends after what has been answered.
    #[cold]
    pub(super) fn end_connection(&self, conn: &mut Conn, outcome: Outcome) {
        if outcome == Outcome::Foreign {
            limited!(
                warn,
                "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands \
                 to this server, as a web page can have a browser do. Connection from {} is closed.",
                conn.info().socket.addr
            );
        }
        conn.executed(self.end());
        conn.state = State::Closing;
    }
}

/// A thread's batch, and what executing it needs room for.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) requests: Vec<Request>,
    pub(super) spans: Vec<Span>,
    pub(super) hashes: Vec<KeyHash>,
    pub(super) slots: Vec<Slot>,
    pub(super) lookahead: Lookahead,
    /// The first keys of requests whose clients have tracking on.
    tracked: Vec<KeyHash>,
    /// A client of the batch gets messages or invalidations among its replies.
    has_listeners: bool,
    /// The commands that are being timed.
    pub(super) row: Row,
}

impl Batch {
    /// Forgets the requests, and with them their arguments.
    fn clear(&mut self) {
        self.requests.clear();
        self.tracked.clear();
        self.has_listeners = false;
        self.lookahead.clear();
        if self.spans.capacity() > KEEP_SPANS {
            self.spans = Vec::new();
        }
        self.spans.clear();
    }

    /// Parses requests of one connection until the batch is full. False: the connection has no more
    /// whole request.
    fn fill(&mut self, index: ConnId, conn: &mut Conn, engine: &Engine, max_bulk: u64) -> bool {
        let most_spans = if conn.session.brings_slots() {
            self.spans.len() + IMPORTED_PER_ITERATION
        } else {
            usize::MAX
        };
        let is_screened = conn.place.is_reserved();
        self.has_listeners |= conn.session.takes_pushes();
        while !self.lookahead.is_full() && self.spans.len() < most_spans {
            if !conn.may_parse() {
                return false;
            }
            match conn.parse(max_bulk, &mut self.spans) {
                Ok(Parsed::Nothing) => return false,
                Ok(Parsed::Command { start, len, args }) => {
                    if args.is_empty() {
                        conn.pass_over(start, len);
                        continue;
                    }
                    let (bytes, _, _) = conn.parts(start, len);
                    let words = Args::new(bytes, args.of(&self.spans));
                    let prepared = engine.prepare(words);
                    let keys = self.lookahead.add(engine, &prepared, words);
                    self.requests.push(Request { conn: index, start, len, args, prepared, keys });
                    if conn.session.has_tracking() {
                        self.tracked.extend(prepared.first);
                    }
                    if !conn.session.authenticated || conn.shares_input() || is_screened {
                        // Requests after AUTH have other limits, and a shared buffer is not parsed.
                        return true;
                    }
                }
                Err(error) => {
                    conn.protocol_error(error);
                    return false;
                }
            }
        }
        true
    }

    #[inline]
    fn prefetch(&mut self, engine: &Engine) {
        self.lookahead.prefetch(engine);
        if self.tracked.len() > 1 {
            engine.keyspace.prefetch_tracked(&self.tracked);
        }
    }
}

impl Lists {
    /// Acts on the outcome of a command. `spans`: the arguments of its batch.
    #[cold]
    pub(super) fn follow_up(
        &mut self,
        request: &Request,
        conn: &mut Conn,
        outcome: Outcome,
        spans: &[Span],
    ) {
        match outcome {
            Outcome::Next => conn.executed(request.end()),
            Outcome::Replication => {
                let (bytes, _, _) = conn.parts(request.start, request.len);
                let words = Args::new(bytes, request.args.of(spans)).from(0).map(<[u8]>::to_vec);
                self.replication_commands.push((request.conn, words.collect()));
                request.leave_to_replication(conn);
            }
            Outcome::Wait(park) => {
                request.wait(conn, park);
                self.parks.push((park, request.conn));
            }
            Outcome::Close | Outcome::Foreign => request.end_connection(conn, outcome),
        }
    }
}

/// Whether a client's next request of the batch runs. CLIENT KILL earlier in the batch counts.
#[inline]
pub(super) fn may_run(conn: &&mut Conn) -> bool {
    conn.may_run() && (!conn.info().killed.load(Relaxed) || conn.session.must_finish_exec())
}

impl IoThread {
    /// Runs all whole requests of the connections in `self.lists.ready`, and empties it.
    pub(super) fn run_ready(&mut self) {
        let max_bulk = self.settings.config.network.proto_max_bulk_len.0;
        while !self.lists.ready.is_empty() {
            self.batch.clear();
            let mut more = std::mem::take(&mut self.lists.more);
            let mut taken = 0;
            while taken < self.lists.ready.len() && !self.batch.lookahead.is_full() {
                let index = self.lists.ready[taken];
                taken += 1;
                let is_screened =
                    self.conns.get_mut(index).is_some_and(|it| it.place.is_reserved());
                // Its last request must have run, and it may be listed twice.
                if is_screened && (more.contains(&index) || !self.screen(index)) {
                    continue;
                }
                let Some(conn) = self.conns.get_mut(index) else { continue };
                let (is_import, spans) = (conn.session.brings_slots(), self.batch.spans.len());
                // The source of a slot migration, or a coordinator, may have a higher limit.
                let has_other_limit = is_import || conn.session.is_link();
                let max_bulk = if has_other_limit { u32::MAX.into() } else { max_bulk };
                let has_no_budget = match is_import {
                    true => self.budget.imported >= IMPORTED_PER_ITERATION,
                    false => self.budget.shares == 0 && conn.is_behind(),
                };
                if has_no_budget && conn.may_parse() {
                    conn.hold_up(State::Resting);
                    self.budget.passed_over.push(index);
                } else if self.batch.fill(index, conn, &self.server.engine, max_bulk) {
                    more.push(index);
                }
                if is_import {
                    self.budget.imported += self.batch.spans.len().saturating_sub(spans);
                }
            }
            // A client with more requests goes first in the next round: its input is in the cache.
            self.lists.ready.splice(..taken, more.drain(..));
            self.lists.more = more;
            if self.is_admin() {
                self.batch.keep_administration();
            }
            self.batch.prefetch(&self.server.engine);
            self.execute_batch();
        }
        self.batch.clear();
    }

    fn execute_batch(&mut self) {
        if self.batch.requests.is_empty() {
            return;
        }
        // Another thread may have counted too much memory, and not yet evicted its client.
        self.limit_client_memory();
        self.make_room();
        if self.batch.has_listeners {
            // Each of them searches the queue before its commands, so the queue must be short.
            self.deliver();
        }
        // Apart from the thread's own: a long command has others use that meanwhile.
        let server = self.long.server.take().unwrap_or_else(|| Arc::clone(&self.server));
        let run = self.run_requests(&server);
        self.long.server = Some(server);
        let stats = self.server.engine.stats.thread(self.index);
        stats.bump(|stats| &stats.commands, run);
        self.settle_batch();
    }

    /// Parks the clients whose commands wait, and runs the commands that are left to the server.
    pub(super) fn settle_batch(&mut self) {
        for (park, index) in std::mem::take(&mut self.lists.parks) {
            self.park(park, index);
        }
        self.run_replication_commands();
    }

    /// Runs the requests of the batch; gives how many have run.
    fn run_requests(&mut self, server: &Arc<Server>) -> u64 {
        let engine = &*server.engine;
        let mut global = Some(engine.keyspace.enter(self.index));
        let stopwatch = self.stopwatch();
        let hooks = Hooks { others: None, stopwatch: &stopwatch };
        let (mut run, mut at, mut last) = (0, 0, 0);
        while at < self.batch.requests.len() {
            self.advance_row(&stopwatch, last, at);
            if self.batch.requests[at].keys.is_some()
                && let count @ 1.. = self.run_pipeline(engine, &mut global, &hooks, at)
            {
                (run, at, last) = (run + count as u64, at + count, at + count - 1);
                continue;
            }
            let Batch { requests, spans, hashes, slots, row, .. } = &mut self.batch;
            let request = &requests[at];
            at += 1;
            let Some(conn) = self.conns.get_mut(request.conn).filter(may_run) else { continue };
            conn.begin_reply(engine, &mut self.spare);
            run += 1;
            if request.prepared.yields() && conn.session.runs_now(&request.prepared) {
                if !self.run_long(server, &mut global, at - 1, &stopwatch) {
                    // Others have run meanwhile, and this batch is no more.
                    return run;
                }
                self.pace_link(self.batch.requests[at - 1].conn, &mut global);
                continue;
            }
            last = at - 1;
            let (args, session, reply) = conn.call(request, spans);
            let mut iteration = Iteration {
                thread: self.index,
                now: self.clock.now,
                config: &self.settings.config,
                wait_budget: &self.waiting.wait_budget,
                hooks: &hooks,
                hashes,
                slots,
            };
            let before = reply.buf.len();
            let outcome =
                engine.execute(&mut global, &mut iteration, session, request.prepared, args, reply);
            // The difference wraps if replies are off.
            let written = reply.buf.len().wrapping_sub(before) + session.shared.bytes();
            charge(engine, &iteration, session, (request.len, written), outcome);
            let is_single = row.times(request.len) || written >= stopwatch.limits.reply;
            if is_single || !matches!(outcome, Outcome::Next) {
                let call = request.finished(args, written);
                conn.pending_call = finish(engine, &iteration, row, session, outcome, call);
            }
            conn.take_shared();
            conn.mark_dirty(request.conn, &mut self.lists.dirty);
            if !matches!(outcome, Outcome::Next) {
                // Nothing is locked while the end of a connection is logged.
                global.take_if(|_| matches!(outcome, Outcome::Close | Outcome::Foreign));
                self.lists.follow_up(request, conn, outcome, spans);
                conn.hold_replies(before, 1, &mut self.spare);
                continue;
            }
            conn.hold_replies(before, 1, &mut self.spare);
            conn.executed(request.end());
            if conn.output.is_much() {
                row.stop();
                self.send_much(self.batch.requests[last].conn, &mut global);
            }
        }
        self.end_row(&stopwatch, last);
        run
    }

    /// After a request of a link: sends its responses if they are many, and stops it if they stay.
    fn pace_link(&mut self, index: ConnId, global: &mut Option<SharedGuard<'_>>) {
        let is_link = |conn: &&mut Conn| conn.session.is_link() && conn.may_run();
        let Some(conn) = self.conns.get_mut(index).filter(is_link) else { return };
        if conn.output.is_much() {
            self.send_much(index, global);
            self.note_held(index);
        }
    }

    /// Sends what a client has been answered so far, with nothing locked. A client that has had its
    /// share of the iteration rests; one that is over its limit is closed at the end of the
    /// iteration.
    #[cold]
    pub(super) fn send_much(&mut self, index: ConnId, global: &mut Option<SharedGuard<'_>>) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        let is_over =
            conn.is_over_limit(&self.server.engine, &self.settings.config, self.clock.steady);
        if !is_over {
            *global = None;
            // As at the end of the iteration: replicas first.
            self.server.wake_senders(usize::MAX);
            // A broken connection is found again at the end of the iteration: what it has asked for
            // is run.
            if conn.send_replies(&mut self.spare) == Ok(Sending::Failed) {
                conn.output.discard();
                conn.hold_up(State::Closing);
                return;
            }
            self.server.engine.clients.account(conn.info());
            if conn.output.piles_up() {
                self.pace_reader(index);
            }
        }
        let Some(conn) = self.conns.get_mut(index).filter(|it| it.state != State::Unread) else {
            return;
        };
        self.budget.shares = self.budget.shares.saturating_sub(1);
        if is_over || conn.has_had_its_share() || self.budget.shares == 0 {
            conn.hold_up(State::Resting);
            self.budget.resting.push(index);
        }
    }

    /// Carries out the commands that the engine left to the server.
    fn run_replication_commands(&mut self) {
        for (index, command) in std::mem::take(&mut self.lists.replication_commands) {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            conn.go_on();
            let was_sending = conn.is_sending();
            crate::io::sender::command(&self.server, conn, self.index, self.clock.steady, &command);
            if conn.is_sending() && !was_sending {
                self.lists.senders.push(index);
            }
            if conn.may_parse() {
                self.lists.ready.push(index);
            }
        }
    }
}
