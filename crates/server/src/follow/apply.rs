//! Applying the primary's stream.

use super::Follower;
use crate::io::ticks::{self, Last, Rate, Row};
use crate::time;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_engine::{
    Args, Beside, Engine, FinishedCall, Mode, Prepared, Session, SlotCall, Stopwatch, ThreadStats,
    Turn,
};
use tessera_replication::LinkEvent;
use tessera_resp::{ArgRange, Limits, ProtocolError, Reply, RequestParser, Span, Step};
use tessera_slot::{Millis, Slot};
use tessera_store::{KeyHash, Patience, World};

/// A primary is trusted with any length that fits the parser.
const LIMITS: Limits = Limits { max_bulk: u32::MAX as u64, authenticated: true };

/// Commands that are looked up and prefetched together.
const BATCH: usize = 32;

/// After so many bytes of commands the world is left for a moment, for those who want it alone.
const WORLD_BYTES: usize = 64 << 10;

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
    /// The messages to log after the world lock is released.
    complaints: Vec<String>,
}

impl Applying {
    fn new(engine: &Engine, rate: &Rate) -> Applying {
        let config = engine.config();
        Applying {
            stopwatch: rate.stopwatch(engine.limits(&config), &config),
            config,
            now: time::unix(),
            reply: Reply::default(),
            hashes: Vec::new(),
            slots: Vec::new(),
            ack_requested: false,
            row: Row::default(),
            row_goes_on: false,
            complaints: Vec::new(),
        }
    }

    /// Counts the time of the commands in the row. Gives its nanoseconds, if any command has run.
    fn end_row(&mut self, stats: &ThreadStats) -> Option<u64> {
        let nanos = self.row.end(&self.stopwatch, stats, Last::Through);
        self.row.stop();
        nanos
    }

    /// Logs what has gone wrong. Called when the world is left.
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
    /// More commands, perhaps.
    More,
    /// The beginning of one, or nothing.
    Incomplete,
    /// No commands.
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

impl Follower {
    /// Runs the whole commands that have come, appends them to the log as they are, and reports how
    /// far the history is applied. A transaction is run only when its EXEC is here, and as one.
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
        let (mut done, mut world_since, mut ahead) = (0, 0, Ahead::default());
        let mut world = Some(server.engine.keyspace.enter(self.thread));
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
                self.take(&server.engine, &mut world, &mut applying, raw, args, planned.prepared);
                done += planned.len;
                if done - world_since >= WORLD_BYTES && self.transaction.is_none() {
                    applying.end_row(stats);
                    drop(world.take());
                    applying.log_complaints();
                    world = Some(server.engine.keyspace.enter(self.thread));
                    world_since = done;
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
                    server.follow.state.lock().hang_up();
                    break;
                }
            }
        }
        drop(world);
        applying.log_complaints();
        input.drain(..done);
        self.unparsed = input;
        let offset = server.engine.log.offset();
        let fsynced = server.persistence.aof.synced();
        self.event(LinkEvent::Applied { offset, fsynced }, &[]);
        if applying.ack_requested {
            self.event(LinkEvent::AckRequested, &[]);
        }
        server.feed_replicas(usize::MAX);
    }

    /// Whether this command, and what follows, waits for the end of CLIENT PAUSE, or for the disk.
    /// Then every step tries again.
    fn is_held_back(&mut self, args: Args<'_>, now: Millis) -> bool {
        let engine = &self.server.engine;
        self.held_back = !args.is_empty()
            && (engine.mode().any(Mode::DISK_BEHIND) || engine.holds_primary_back(args, now));
        self.held_back
    }

    /// Takes one command: runs it, or keeps it until its transaction is complete.
    fn take<'k>(
        &mut self,
        engine: &'k Engine,
        world: &mut Option<World<'k>>,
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
                // Without leaving the world in between.
                self.execute(engine, world, applying, args, prepared, raw.len());
                engine.log.append_raw(self.session.db as u32, raw);
            }
            return;
        };
        commands.push(raw.to_vec());
        if !args.is(0, "exec") {
            return;
        }
        // The world stays entered from MULTI to EXEC, so no snapshot stands in between; the engine
        // runs what lies between as one.
        let commands = self.transaction.take().unwrap_or_default();
        applying.row_goes_on = false;
        for mut command in commands.clone() {
            let mut spans = Vec::new();
            if RequestParser::new().next(&mut command, LIMITS, &mut spans).is_ok() {
                let args = Args::new(&command, &spans);
                let prepared = engine.prepare_replicated(args);
                self.execute(engine, world, applying, args, prepared, command.len());
            }
        }
        engine.log.append_raw(self.session.db as u32, &commands.concat());
    }

    /// Runs one command, which came in `len` bytes; between MULTI and EXEC the engine keeps it.
    fn execute<'k>(
        &mut self,
        engine: &'k Engine,
        world: &mut Option<World<'k>>,
        applying: &mut Applying,
        args: Args<'_>,
        prepared: Prepared,
        len: usize,
    ) {
        if args.is(0, "replconf") {
            applying.ack_requested |= args.is(1, "getack");
        } else if !args.is(0, "ping") {
            let stats = engine.stats.thread(self.thread);
            let errors = stats.errors.load(Relaxed);
            let (patience, config) = (Patience::unlimited(), &applying.config);
            let (hashes, slots) = (&mut applying.hashes, &mut applying.slots);
            let beside = Beside { others: None, stopwatch: &applying.stopwatch };
            let mut turn = Turn::apart(self.thread, applying.now, config, &patience, hashes, slots);
            turn.beside = &beside;
            applying.reply.buf.clear();
            let (session, reply) = (&mut self.session, &mut applying.reply);
            // EXEC times the commands that were queued for it.
            let is_timed = !session.is_in_transaction() || args.is(0, "exec");
            if is_timed && applying.row.ends_before(&prepared) {
                applying.row.begin(&prepared, &applying.stopwatch.limits, stats);
            }
            let began = config.cluster.slot_stats_enabled.is_on().then(ticks::now);
            engine.execute(world, &mut turn, session, prepared, args, reply);
            if let Some(began) = began {
                charge(session, stats, len, applying.stopwatch.nanos(began, ticks::now()));
            }
            if stats.errors.load(Relaxed) != errors {
                stats.bump(|stats| &stats.unexpected_errors, 1);
                applying.complaints.push(format!(
                    "== CRITICAL == This replica is sending an error to its primary: '{}' after \
                     processing the command '{}'",
                    String::from_utf8_lossy(&reply.buf).trim_end(),
                    String::from_utf8_lossy(args.at(0))
                ));
            }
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
    }
}
