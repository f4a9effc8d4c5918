//! Commands that may run for long and let their thread's other clients run meanwhile: scripts above
//! all.
//!
//! Such a command runs in its batch, as any other. Its connection is taken out of the thread's list
//! as long as it runs. When it lets others run for the first time, the rest of the batch is given
//! back to its connections; nearly every command is through before that. Then the thread makes an
//! iteration as it would without the command, but for two things: it does not wait for events, and
//! only a few commands of this kind run within each other.
//!
//! The running command keeps its locks. A client that needs one of them is parked, as if another
//! thread held it (`Park::Locked`).
//!
//! Not here: what such a command does, and how often it lets others run.

use super::batch::{Batch, Request};
use super::conn::{Conn, State};
use super::thread::IoThread;
use super::timing::{charge, finish};
use crate::server::Server;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use tessera_engine::{
    Delivery, FinishedCall, Hooks, Iteration, Kept, Outcome, Park, Stopwatch, Subscriber,
};
use tessera_platform::poll::Events;
use tessera_store::{Busy, SharedGuard, WaitBudget};
use tessera_table::Args;

/// The number of long commands that may nest on a thread's stack. Further ones wait.
const DEEPEST: u32 = 8;

/// The long commands of a thread.
#[derive(Default)]
pub(super) struct LongCommands {
    /// How many are running, each in the middle of the one before.
    pub(super) depth: u32,
    /// The server, for the commands of a batch. A long one lends the thread's own handle to others.
    pub(super) server: Option<Arc<Server>>,
    /// The clients of these, each with the messages that it was sent meanwhile.
    away: Vec<Away>,
}

/// A client whose long command is running.
#[derive(Default)]
struct Away {
    client: u64,
    kept: Vec<Kept>,
    /// The memory of the messages, in bytes.
    bytes: u64,
    /// There were too many messages. The client is disconnected after its command.
    is_over_limit: bool,
}

impl LongCommands {
    /// A message has come for a client that is not there: if its command is running, it gets the
    /// message after that. `limit`: the most bytes that are kept for a client; 0: any number.
    #[cold]
    pub(super) fn keep_message(&mut self, delivery: &Delivery<'_>, to: Subscriber, limit: u64) {
        let is_receiver = |away: &&mut Away| away.client == to.client && !away.is_over_limit;
        let Some(away) = self.away.iter_mut().find(is_receiver) else { return };
        let message = delivery.keep();
        away.bytes += message.memory() as u64;
        away.kept.push(message);
        if limit != 0 && away.bytes > limit {
            (away.kept, away.is_over_limit) = (Vec::new(), true);
        }
    }
}

impl IoThread {
    /// Runs request number `at` of the batch, which may take long. False: others have run
    /// meanwhile, and the rest of the batch was given back.
    pub(super) fn run_long<'k>(
        &mut self,
        server: &'k Arc<Server>,
        global: &mut Option<SharedGuard<'k>>,
        at: usize,
        stopwatch: &Stopwatch,
    ) -> bool {
        let mut batch = std::mem::take(&mut self.batch);
        let index = batch.requests[at].conn;
        let Some(mut conn) = self.conns.take(index) else {
            self.batch = batch;
            return true;
        };
        if self.long.depth == DEEPEST {
            let park = Park::Locked(Busy::GLOBAL);
            batch.requests[at].wait(&mut conn, park);
            self.lists.parks.push((park, index));
            self.conns.put_back(index, conn);
            self.batch = batch;
            return true;
        }
        conn.output.take_buffer(&mut self.spare);
        self.long.away.push(Away { client: conn.info().id, ..Away::default() });
        let (start, generation) = (conn.output.reply.buf.len(), self.spare.holding.generation);
        let (outcome, was_interrupted) =
            self.run_one_long(server, global, &mut conn, &mut batch, at, stopwatch);
        self.lists.follow_up(&batch.requests[at], &mut conn, outcome, &batch.spans);
        // The iterations for others may have seen a later one.
        let later = std::mem::replace(&mut self.spare.holding.generation, generation);
        conn.hold_replies(start, 1, &mut self.spare);
        let away = self.long.away.pop().expect("it was pushed above");
        for message in away.kept {
            conn.write_messages(&server.engine, &mut self.spare, |to, reply| {
                message.write(to, reply)
            });
        }
        self.spare.holding.generation = later;
        let is_killed = conn.info().is_killed();
        if was_interrupted {
            batch.row.stop();
            if conn.may_run() {
                // The requests after this command are parsed again.
                conn.hold_up(State::Open);
                self.lists.ready.push(index);
            }
            // A loop iteration that others were given did not find the connection.
            conn.dirty = false;
            if std::mem::take(&mut conn.is_listed_held) {
                self.forget_held(index);
            }
            self.lists.touched.push(index);
            batch.requests.clear();
        }
        conn.mark_dirty(index, &mut self.lists.dirty);
        let has_much_output = conn.output.is_much() && conn.may_run() && !conn.session.is_link();
        self.conns.put_back(index, conn);
        self.batch = batch;
        if away.is_over_limit {
            *global = None;
            self.close_over_limit(index);
        } else if is_killed {
            *global = None;
            self.disconnect_killed();
        } else if has_much_output {
            self.batch.row.stop();
            self.send_much(index, global);
        }
        !was_interrupted
    }

    /// Runs the command itself. Gives whether others have run meanwhile.
    fn run_one_long<'k>(
        &mut self,
        server: &'k Arc<Server>,
        global: &mut Option<SharedGuard<'k>>,
        conn: &mut Conn,
        batch: &mut Batch,
        at: usize,
        stopwatch: &Stopwatch,
    ) -> (Outcome, bool) {
        let engine = &*server.engine;
        let (thread, now, config) = (self.index, self.clock.now, self.settings.lend());
        let wait_budget =
            std::mem::replace(&mut self.waiting.wait_budget, WaitBudget::for_iteration());
        let Batch { requests, spans, hashes, slots, row, .. } = batch;
        let (request, rest) = (&requests[at], &requests[at + 1..]);
        let was_interrupted = Cell::new(false);
        self.long.depth += 1;
        let this = RefCell::new(&mut *self);
        let others = || {
            let _interrupted = engine.keyspace.interrupt(thread);
            let mut this = this.borrow_mut();
            if !was_interrupted.replace(true) {
                this.give_back(rest);
            }
            this.serve_others();
        };
        let mut iteration = Iteration {
            thread,
            now,
            config: &config,
            wait_budget: &wait_budget,
            hooks: &Hooks { others: Some(&others), stopwatch },
            hashes,
            slots,
        };
        let (bytes, session, reply) = conn.parts(request.start, request.len);
        let args = Args::new(bytes, request.args.of(spans));
        let before = reply.buf.len();
        let outcome =
            engine.execute(global, &mut iteration, session, request.prepared, args, reply);
        let written = reply.buf.len().wrapping_sub(before);
        charge(engine, &iteration, session, (request.len, written), outcome);
        let call = FinishedCall {
            index: request.prepared.index,
            args,
            nanos: 0,
            request: request.len,
            reply: written,
            is_nested: false,
        };
        conn.pending_call = finish(engine, &iteration, row, session, outcome, call);
        self.long.depth -= 1;
        self.waiting.wait_budget = wait_budget;
        self.settings.take_back(config);
        (outcome, was_interrupted.get())
    }

    /// Gives requests that have not run back to their connections, and finishes those that have.
    #[cold]
    fn give_back(&mut self, rest: &[Request]) {
        for request in rest {
            let Some(conn) = self.conns.get_mut(request.conn) else { continue };
            if !conn.may_run() {
                continue;
            }
            conn.hold_up(State::Open);
            // A connection that has filled the batch is ready already.
            if !self.lists.ready.contains(&request.conn) {
                self.lists.ready.push(request.conn);
                self.lists.touched.push(request.conn);
            }
        }
        self.settle_batch();
    }

    /// Makes an iteration for the other clients, without waiting.
    fn serve_others(&mut self) {
        let mut events = Events::with_capacity(super::thread::EVENTS);
        if let Err(error) = self.step(&mut events) {
            tracing::error!("The event loop cannot wait: {error}");
        }
    }
}
