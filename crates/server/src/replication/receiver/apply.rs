//! Applying the primary's stream.

use super::Receiver;
use super::halt::{Halt, Verdict};
use crate::system::ticks::{self, Last, Rate, Row};
use crate::system::time;
use std::sync::Arc;
use tessera_config::Config;
use tessera_engine::{
    Args, Engine, FinishedCall, Hooks, Iteration, Mode, NotApplied, Prepared, Session, SlotCall,
    Stopwatch, ThreadStats,
};
use tessera_log::{Omission, is_for_nodes};
use tessera_replication::LinkEvent;
use tessera_resp::{ArgRange, Limits, ProtocolError, Reply, RequestParser, Span, Step};
use tessera_slot::{Millis, Slot};
use tessera_store::{KeyHash, SharedGuard, WaitBudget};

/// A primary is trusted with any length that fits the parser.
const LIMITS: Limits = Limits { max_bulk: u32::MAX as u64, authenticated: true };

/// Commands that are looked up and prefetched together.
const BATCH: usize = 32;

/// After so many bytes of commands the global lock is released for a moment, for threads that want
/// it exclusively.
const GLOBAL_HOLD_BYTES: usize = 64 << 10;

/// The buffers of applying, and its findings.
struct Applying {
    config: Arc<Config>,
    now: Millis,
    reply: Reply,
    hashes: Vec<KeyHash>,
    slots: Vec<Slot>,
    ack_requested: bool,
    stopwatch: Stopwatch,
    /// The commands that are being timed together.
    row: Row,
    /// The next command has the same name as the present one, so it may join the row.
    row_goes_on: bool,
    /// The messages to log after the global lock is released.
    complaints: Vec<String>,
    /// The command before which this replica stops.
    halt: Option<Halt>,
}

impl Applying {
    fn new(engine: &Engine, rate: &Rate) -> Applying {
        let config = engine.config();
        Applying {
            stopwatch: rate.stopwatch(engine.observed.limits(&config), &config),
            config,
            now: time::unix(),
            reply: Reply::default(),
            hashes: Vec::new(),
            slots: Vec::new(),
            ack_requested: false,
            row: Row::default(),
            row_goes_on: false,
            complaints: Vec::new(),
            halt: None,
        }
    }

    /// Counts the time of the commands in the row. Gives its nanoseconds, if any command has run.
    fn end_row(&mut self, stats: &ThreadStats) -> Option<u64> {
        let nanos = self.row.end(&self.stopwatch, stats, Last::Through);
        self.row.stop();
        nanos
    }

    /// Counts and judges a command that has failed. `is_partial`: the other commands of its
    /// transaction have run.
    #[cold]
    fn judge(
        &mut self,
        engine: &Engine,
        thread: usize,
        failure: NotApplied,
        is_partial: bool,
    ) -> Verdict {
        engine.stats.thread(thread).bump(|stats| &stats.unexpected_errors, 1);
        self.complaints.push(format!(
            "== CRITICAL == This replica is sending an error to its primary: '-{}' after \
             processing the command '{}'",
            failure.error, failure.command
        ));
        let verdict = Verdict::of(&failure, engine, &self.config);
        if verdict == Verdict::Halt {
            self.halt.get_or_insert(Halt { failure, is_partial });
        }
        verdict
    }

    /// Logs what has gone wrong. Called when the global lock is released.
    fn log_complaints(&mut self) {
        self.complaints.drain(..).for_each(|complaint| tracing::error!("{complaint}"));
    }
}

/// The next commands of the stream, whose keys are on their way into the cache.
#[derive(Default)]
struct Ahead {
    commands: Vec<Planned>,
    spans: Vec<Span>,
}

/// A command that is to be run.
struct Planned {
    /// Where it begins, and how many bytes it has.
    at: usize,
    len: usize,
    args: ArgRange,
    prepared: Prepared,
}

/// The state of the input after the parsed commands.
enum Rest {
    /// More commands may follow.
    More,
    /// The beginning of one, or nothing.
    Incomplete,
    /// The bytes are not commands.
    Broken(ProtocolError),
}

impl Ahead {
    /// Finds the next commands, which begin at `from`, and prefetches what their keys need.
    fn look(
        &mut self,
        parser: &mut RequestParser,
        input: &mut [u8],
        from: usize,
        engine: &Engine,
    ) -> Rest {
        self.commands.clear();
        self.spans.clear();
        let mut at = from;
        let rest = loop {
            if self.commands.len() == BATCH {
                break Rest::More;
            }
            match parser.next(&mut input[at..], LIMITS, &mut self.spans) {
                Ok(Step::Command { len, args }) => {
                    let words = Args::new(&input[at..at + len], args.of(&self.spans));
                    let prepared = engine.prepare_replicated(words);
                    self.commands.push(Planned { at, len, args, prepared });
                    at += len;
                }
                Ok(Step::Incomplete { .. }) => break Rest::Incomplete,
                Err(error) => break Rest::Broken(error),
            }
        };
        let firsts = self.commands.iter().filter_map(|command| command.prepared.first);
        engine.keyspace.prefetch_entries(firsts);
        rest
    }
}

/// Charges a slot for a command of the primary; for those of a transaction with its EXEC.
fn charge(session: &mut Session, stats: &ThreadStats, len: usize, nanos: u64) {
    let is_queued = session.is_in_transaction();
    let metered = &mut session.metered;
    let request = len + std::mem::take(&mut metered.queued);
    match metered.slot.take() {
        Some(slot) => stats.slots.add(&SlotCall { slot, nanos, request, reply: 0 }),
        None => metered.queued = if is_queued { request } else { 0 },
    }
}

impl Receiver {
    /// Runs the whole commands that have come, appends them to the log as they are, and reports how
    /// far the replication log is applied. A transaction is run only when its EXEC is here, and as
    /// one.
    pub(super) fn apply(&mut self) {
        let is_synchronising = self.full_sync.is_some() || self.is_receiving || self.is_loading;
        if is_synchronising || self.unparsed.is_empty() {
            return;
        }
        let server = Arc::clone(&self.server);
        self.rate.learn();
        let mut applying = Applying::new(&server.engine, &self.rate);
        let stats = server.engine.stats.thread(self.thread);
        self.held_back = false;
        let mut input = std::mem::take(&mut self.unparsed);
        let (mut done, mut global_since, mut ahead) = (0, 0, Ahead::default());
        let mut global = Some(server.engine.keyspace.enter(self.thread));
        'all: loop {
            let rest = ahead.look(&mut self.parser, &mut input, done, &server.engine);
            for (at, planned) in ahead.commands.iter().enumerate() {
                let raw = &input[planned.at..planned.at + planned.len];
                let args = Args::new(raw, planned.args.of(&ahead.spans));
                if self.is_held_back(args, applying.now) {
                    self.parser = RequestParser::new();
                    applying.end_row(stats);
                    break 'all;
                }
                let next = ahead.commands.get(at + 1).map(|next| next.prepared.index);
                applying.row_goes_on = next == Some(planned.prepared.index);
                self.take(&server.engine, &mut global, &mut applying, raw, args, planned.prepared);
                if applying.halt.is_some() {
                    applying.end_row(stats);
                    break 'all;
                }
                done += planned.len;
                if done - global_since >= GLOBAL_HOLD_BYTES && self.transaction.is_none() {
                    applying.end_row(stats);
                    drop(global.take());
                    applying.log_complaints();
                    global = Some(server.engine.keyspace.enter(self.thread));
                    global_since = done;
                }
            }
            match rest {
                Rest::More => {}
                Rest::Incomplete => break,
                Rest::Broken(error) => {
                    // Nothing after this can be trusted: reconnect, and resynchronise from here.
                    let complaint = format!("The primary's stream is broken: {error}");
                    applying.complaints.push(complaint);
                    done = input.len();
                    self.parser = RequestParser::new();
                    server.receiver.state.lock().hang_up();
                    break;
                }
            }
        }
        drop(global);
        input.drain(..done);
        self.unparsed = input;
        self.report(applying);
    }

    /// Tells the link how far the replication log is applied. Called when the global lock is
    /// released.
    fn report(&mut self, mut applying: Applying) {
        applying.log_complaints();
        let offset = self.server.engine.log.offset();
        let fsynced = self.server.persistence.aof.synced();
        self.event(LinkEvent::Applied { offset, fsynced }, &[]);
        if applying.ack_requested {
            self.event(LinkEvent::AckRequested, &[]);
        }
        self.server.wake_senders(usize::MAX);
        if let Some(halt) = applying.halt {
            self.halt(halt);
        }
    }

    /// Whether this command, and what follows, waits for the end of CLIENT PAUSE, or for the disk.
    /// Then every step tries again.
    fn is_held_back(&mut self, args: Args<'_>, now: Millis) -> bool {
        let engine = &self.server.engine;
        self.held_back = !args.is_empty()
            && (engine.mode().intersects(Mode::DISK_BEHIND)
                || engine.holds_primary_back(args, now));
        self.held_back
    }

    /// Takes one command: runs it, or keeps it until its transaction is complete.
    fn take<'k>(
        &mut self,
        engine: &'k Engine,
        global: &mut Option<SharedGuard<'k>>,
        applying: &mut Applying,
        raw: &[u8],
        args: Args<'_>,
        prepared: Prepared,
    ) {
        if args.is_empty() {
            engine.log.append_raw(self.session.db as u32, raw);
            return;
        }
        let Some(commands) = &mut self.transaction else {
            if args.is(0, "multi") {
                self.transaction = Some(vec![raw.to_vec()]);
            } else {
                // Without releasing the global lock in between.
                let failure = self.execute(engine, global, applying, args, prepared, raw.len());
                let verdict = failure.map(|it| applying.judge(engine, self.thread, it, false));
                let omission = omission(args, 0, raw.len(), verdict == Some(Verdict::Skip));
                if applying.halt.is_none() {
                    self.append(engine, raw, omission);
                }
            }
            return;
        };
        commands.push(raw.to_vec());
        if args.is(0, "exec") {
            let commands = self.transaction.take().unwrap_or_default();
            self.take_transaction(engine, global, applying, commands);
        }
    }

    /// Runs the commands from MULTI to EXEC. The global lock stays held meanwhile, so no snapshot
    /// stands in between, and the engine runs them as one.
    fn take_transaction<'k>(
        &mut self,
        engine: &'k Engine,
        global: &mut Option<SharedGuard<'k>>,
        applying: &mut Applying,
        mut commands: Vec<Vec<u8>>,
    ) {
        applying.row_goes_on = false;
        let (bytes, last) = (commands.concat(), commands.len() - 1);
        let (mut spans, mut start) = (Vec::new(), 0);
        let (mut queued, mut omissions) = (Vec::new(), Vec::new());
        for (at, command) in commands.iter_mut().enumerate() {
            spans.clear();
            let parsed = RequestParser::new().next(command, LIMITS, &mut spans);
            debug_assert!(parsed.is_ok(), "it was parsed before");
            let (args, len) = (Args::new(command, &spans), command.len());
            let (prepared, before) = (engine.prepare_replicated(args), self.session.queued_bytes());
            let failure = self.execute(engine, global, applying, args, prepared, len);
            let verdict = failure.map(|it| applying.judge(engine, self.thread, it, false));
            if applying.halt.is_some() {
                return self.session.discard_transaction();
            }
            if self.session.queued_bytes() > before {
                queued.push((start, len));
            }
            match verdict == Some(Verdict::Skip) {
                // A failed EXEC has run nothing.
                true if at == last => omissions = vec![skipped(0, bytes.len())],
                is_skipped => omissions.extend(omission(args, start, len, is_skipped)),
            }
            start += len;
        }
        for (position, failure) in self.session.take_failed_in_exec() {
            if applying.judge(engine, self.thread, failure, true) == Verdict::Skip {
                omissions.extend(queued.get(position).map(|&(start, len)| skipped(start, len)));
            }
        }
        if applying.halt.is_none() {
            omissions.sort_by_key(|omission| omission.range.start);
            self.append(engine, &bytes, omissions);
        }
    }

    /// Appends commands of the primary to the log, with those of them that the file leaves out.
    #[inline]
    fn append(&self, engine: &Engine, raw: &[u8], omissions: impl IntoIterator<Item = Omission>) {
        engine.log.append(|to| {
            omissions.into_iter().for_each(|omission| to.omit(omission));
            to.raw(self.session.db as u32, raw);
        });
    }

    /// Runs one command, which came in `len` bytes; between MULTI and EXEC the engine keeps it.
    fn execute<'k>(
        &mut self,
        engine: &'k Engine,
        global: &mut Option<SharedGuard<'k>>,
        applying: &mut Applying,
        args: Args<'_>,
        prepared: Prepared,
        len: usize,
    ) -> Option<NotApplied> {
        let mut failure = None;
        if args.is(0, "replconf") {
            applying.ack_requested |= args.is(1, "getack");
        } else if !args.is(0, "ping") {
            let stats = engine.stats.thread(self.thread);
            let (wait_budget, config) = (WaitBudget::unlimited(), &applying.config);
            let (hashes, slots) = (&mut applying.hashes, &mut applying.slots);
            let hooks = Hooks { others: None, stopwatch: &applying.stopwatch };
            let mut iteration =
                Iteration::apart(self.thread, applying.now, config, &wait_budget, hashes, slots);
            iteration.hooks = &hooks;
            applying.reply.buf.clear();
            let (session, reply) = (&mut self.session, &mut applying.reply);
            // EXEC times the commands that were queued for it.
            let is_timed = !session.is_in_transaction() || args.is(0, "exec");
            if is_timed && applying.row.ends_before(&prepared) {
                applying.row.begin(&prepared, &applying.stopwatch.limits, stats);
            }
            let began = config.cluster.slot_stats_enabled.is_on().then(ticks::now);
            engine.execute(global, &mut iteration, session, prepared, args, reply);
            if let Some(began) = began {
                charge(session, stats, len, applying.stopwatch.nanos(began, ticks::now()));
            }
            failure = NotApplied::of(args, &reply.buf);
            if (!applying.row_goes_on || applying.row.times(len))
                && let Some(nanos) = applying.end_row(stats)
            {
                // The last command of a slow row stands for all of them, as on an I/O thread.
                let (index, request) = (prepared.index, len);
                let call = FinishedCall { index, args, nanos, request, reply: 0, is_nested: false };
                if applying.stopwatch.limits.stands_out(&call) {
                    engine.log_call(&self.session.info, &applying.config, applying.now, &call);
                }
            }
        }
        failure
    }
}

/// The omission of a command that begins at `start`, if the append-only file leaves it out.
#[inline]
fn omission(args: Args<'_>, start: usize, len: usize, is_skipped: bool) -> Option<Omission> {
    let words = (is_skipped || args.is(0, "cluster")).then(|| args.to_vec())?;
    let range = start as u64..(start + len) as u64;
    (is_skipped || is_for_nodes(&words)).then(|| Omission::of(&words, range))
}

/// The omission of bytes that had no effect.
fn skipped(start: usize, len: usize) -> Omission {
    Omission::of::<&[u8]>(&[], start as u64..(start + len) as u64)
}
