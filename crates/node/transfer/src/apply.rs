//! Applying a primary's stream: its commands run here, and its bytes are appended to the log.
//!
//! A transaction runs only when its EXEC has come, and as one. A command that fails is kept, left
//! out of the append-only file, or halts the replica (`propagation-error-behavior`).
//!
//! Not here: the connection and the acknowledgements (`tessera_replication::ReplicaLink`), and the
//! timing of commands, which the driver does in its [`ApplyHooks`].

use std::sync::Arc;
use tessera_config::Config;
use tessera_config::table::general::PropagationErrorBehavior as Behavior;
use tessera_engine::{
    Cause, Engine, Hooks, Iteration, KeyRange, Lookahead, Mode, NotApplied, Prepared, Session,
    Stopwatch,
};
use tessera_log::{Omission, is_for_nodes};
use tessera_replication::Notice;
use tessera_resp::{ArgRange, Limits, ProtocolError, Reply, RequestParser, Span, Step};
use tessera_slot::{Millis, Offset, Slot};
use tessera_store::{KeyHash, SharedGuard, WaitBudget};
use tessera_table::Args;

/// A primary is trusted with any length that fits the parser.
const LIMITS: Limits = Limits { max_bulk: u32::MAX as u64, authenticated: true };

/// After so many bytes of commands the global lock is released for a moment, for threads that want
/// it exclusively.
const GLOBAL_HOLD_BYTES: usize = 64 << 10;

/// The driver's part in applying: it times the commands, and logs what goes wrong.
pub trait ApplyHooks {
    /// The stopwatch for the commands that EXEC and scripts call.
    fn stopwatch(&self) -> Stopwatch {
        Stopwatch::STOPPED
    }

    /// A command is about to run, or to be queued for EXEC.
    fn before(&mut self, session: &Session, command: &StreamCommand<'_>);

    /// The command has run, or is queued. The global lock is still held.
    fn after(&mut self, session: &mut Session, command: &StreamCommand<'_>);

    /// Whether this call has taken so long that the primary must hear of its progress.
    fn must_report(&self) -> bool {
        false
    }

    /// No command follows at once.
    fn pause(&mut self);

    /// Something has gone wrong. The global lock is not held.
    fn complain(&mut self, complaint: &str);
}

/// A command of the primary's stream.
#[derive(Clone, Copy)]
pub struct StreamCommand<'a> {
    /// Its words.
    pub args: Args<'a>,
    /// Its entry in the command table.
    pub prepared: &'a Prepared,
    /// Its bytes in the stream.
    pub raw: &'a [u8],
    /// The next command has the same name, so the two may be timed together.
    pub is_repeated: bool,
}

/// The findings of [`Applier::apply`], on which the driver must act.
#[derive(Debug, Default)]
pub struct Applied {
    /// The primary has asked for an acknowledgement.
    pub ack_requested: bool,
    /// The primary's last notice, for [`tessera_replication::Commit::noticed`].
    pub notice: Option<Notice>,
    /// A CLUSTER command has run. It counts as stored only when its effects are carried out.
    pub concerns_cluster: bool,
    /// The bytes were no commands. The driver must reconnect, and resynchronize from here.
    pub is_broken: bool,
    /// It has stopped for [`ApplyHooks::must_report`]. The driver must call it again at once.
    pub has_more: bool,
    /// The command before which this replica stops.
    pub halt: Option<Halt>,
}

/// The fate of a command that has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    /// It stays in the replication log and in the append-only file.
    Keep,
    /// It stays in the replication log, and the append-only file leaves it out.
    Skip,
    /// The replica stops before it.
    Halt,
}

/// The command before which a replica stops.
#[derive(Debug)]
pub struct Halt {
    /// The command and its error.
    pub failure: NotApplied,
    /// The other commands of its transaction have run.
    pub is_partial: bool,
}

impl Verdict {
    fn of(failure: &NotApplied, engine: &Engine, config: &Config) -> Verdict {
        match failure.cause {
            Cause::Harmless => Verdict::Keep,
            _ if !failure.can_be_skipped() => Verdict::Halt,
            // Clients have written to this replica. The file lacks their writes, and so the cause.
            Cause::State if engine.keys.replica.has_own_changes() => Verdict::Keep,
            _ if config.general.propagation_error_behavior == Behavior::Ignore => Verdict::Skip,
            _ => Verdict::Halt,
        }
    }
}

/// The bytes of a connection's stream that have come and are not applied yet.
#[derive(Debug, Default)]
pub struct Applier {
    /// Bytes that are no whole command yet or are held back, and the parser's place in them.
    unparsed: Vec<u8>,
    parser: RequestParser,
    /// The commands of a transaction of which EXEC has not come yet: raw bytes each.
    transaction: Option<Vec<Vec<u8>>>,
    is_held_back: bool,
}

/// The next commands of the stream, whose keys are on their way into the cache.
#[derive(Default)]
struct Ahead {
    commands: Vec<Planned>,
    spans: Vec<Span>,
    lookahead: Lookahead,
}

/// A command that is to be run.
struct Planned {
    /// Where it begins, and how many bytes it has.
    at: usize,
    len: usize,
    args: ArgRange,
    prepared: Prepared,
    /// Its keys, if it can run in a pipeline.
    keys: Option<KeyRange>,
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
        self.lookahead.clear();
        let mut at = from;
        let rest = loop {
            if self.lookahead.is_full() {
                break Rest::More;
            }
            match parser.next(&mut input[at..], LIMITS, &mut self.spans) {
                Ok(Step::Command { len, args }) => {
                    let words = Args::new(&input[at..at + len], args.of(&self.spans));
                    let prepared = engine.prepare_replicated(words);
                    let keys = self.lookahead.add(engine, &prepared, words);
                    self.commands.push(Planned { at, len, args, prepared, keys });
                    at += len;
                }
                Ok(Step::Incomplete { .. }) => break Rest::Incomplete,
                Err(error) => break Rest::Broken(error),
            }
        };
        self.lookahead.prefetch(engine);
        rest
    }

    /// The command at this position.
    #[inline]
    fn command<'a>(&'a self, input: &'a [u8], position: usize) -> StreamCommand<'a> {
        let Planned { at, len, args, ref prepared, .. } = self.commands[position];
        let raw = &input[at..at + len];
        let next = self.commands.get(position + 1).map(|next| next.prepared.index);
        let is_repeated = next == Some(prepared.index);
        StreamCommand { args: Args::new(raw, args.of(&self.spans)), prepared, raw, is_repeated }
    }
}

impl Applier {
    /// Takes bytes of the stream.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.unparsed.extend_from_slice(bytes);
    }

    /// The number of bytes that wait to be parsed.
    pub fn waiting(&self) -> usize {
        self.unparsed.len()
    }

    /// Whether commands wait for the end of CLIENT PAUSE, or for the disk. The driver must call
    /// [`Applier::apply`] again then, though nothing more has come.
    pub fn is_held_back(&self) -> bool {
        self.is_held_back
    }

    /// Runs the whole commands that have come, and appends them to the log as they are. `session`
    /// is the primary as a client, and `now` is Unix time.
    pub fn apply(
        &mut self,
        engine: &Engine,
        session: &mut Session,
        (thread, now): (usize, Millis),
        hooks: &mut impl ApplyHooks,
    ) -> Applied {
        let mut run = Run::new(engine, session, (thread, now), hooks);
        self.is_held_back = false;
        let mut input = std::mem::take(&mut self.unparsed);
        let (mut done, mut global_since, mut ahead) = (0, 0, Ahead::default());
        'all: loop {
            let rest = ahead.look(&mut self.parser, &mut input, done, engine);
            let mut next = 0;
            while next < ahead.commands.len() {
                let command = ahead.command(&input, next);
                if run.must_wait(command.args) {
                    (self.is_held_back, self.parser) = (true, RequestParser::new());
                    break 'all;
                }
                let count = match self.transaction {
                    None => run.pipeline(&ahead, &input, next),
                    Some(_) => 0,
                };
                if count == 0 {
                    self.take(&mut run, &command);
                }
                next += count.max(1);
                let last = &ahead.commands[next - 1];
                if run.applied.halt.is_some() {
                    done = last.at;
                    break 'all;
                }
                done = last.at + last.len;
                if run.hooks.must_report() {
                    (run.applied.has_more, self.parser) = (true, RequestParser::new());
                    break 'all;
                }
                if done - global_since >= GLOBAL_HOLD_BYTES && self.transaction.is_none() {
                    run.release();
                    run.global = Some(engine.keyspace.enter_to_wait(thread));
                    global_since = done;
                }
            }
            match rest {
                Rest::More => {}
                Rest::Incomplete => break,
                Rest::Broken(error) => {
                    // Nothing after this can be trusted.
                    run.complaints.push(format!("The primary's stream is broken: {error}"));
                    (done, self.parser) = (input.len(), RequestParser::new());
                    run.applied.is_broken = true;
                    break;
                }
            }
        }
        run.release();
        input.drain(..done);
        self.unparsed = input;
        run.applied
    }

    /// Takes one command: runs it, or keeps it until its transaction is complete.
    fn take(&mut self, run: &mut Run<'_, impl ApplyHooks>, command: &StreamCommand<'_>) {
        let StreamCommand { args, raw, .. } = *command;
        if args.is_empty() {
            run.engine.log.append_raw(run.session.db as u32, raw);
        } else if let Some(commands) = &mut self.transaction {
            commands.push(raw.to_vec());
            if args.is(0, "exec") {
                run.transaction(self.transaction.take().unwrap_or_default());
            }
        } else if args.is(0, "multi") {
            self.transaction = Some(vec![raw.to_vec()]);
        } else if args.is(0, "replconf")
            && let Some(notice) = Notice::parse(&args.to_vec()[1..])
        {
            run.applied.notice = Some(notice);
        } else {
            begin(run.engine, raw.len());
            // Without releasing the global lock in between.
            let failure = run.execute(command);
            run.settle(command, failure);
        }
    }
}

/// One call of [`Applier::apply`]: its lock, its buffers and its findings.
struct Run<'a, H> {
    engine: &'a Engine,
    session: &'a mut Session,
    hooks: &'a mut H,
    global: Option<SharedGuard<'a>>,
    thread: usize,
    now: Millis,
    config: Arc<Config>,
    stopwatch: Stopwatch,
    reply: Reply,
    hashes: Vec<KeyHash>,
    slots: Vec<Slot>,
    /// The messages to log after the global lock is released.
    complaints: Vec<String>,
    applied: Applied,
}

impl<'a, H: ApplyHooks> Run<'a, H> {
    fn new(
        engine: &'a Engine,
        session: &'a mut Session,
        (thread, now): (usize, Millis),
        hooks: &'a mut H,
    ) -> Run<'a, H> {
        Run {
            engine,
            session,
            stopwatch: hooks.stopwatch(),
            hooks,
            config: engine.config(),
            global: Some(engine.keyspace.enter_to_wait(thread)),
            thread,
            now,
            reply: Reply::default(),
            hashes: Vec::new(),
            slots: Vec::new(),
            complaints: Vec::new(),
            applied: Applied::default(),
        }
    }

    /// Releases the global lock, and logs what has gone wrong.
    fn release(&mut self) {
        self.hooks.pause();
        self.engine.waits.slot_offsets.note_applying(Offset(0));
        self.global = None;
        self.complaints.drain(..).for_each(|complaint| self.hooks.complain(&complaint));
    }

    /// Runs commands from the position `first` on as a pipeline, and appends them to the log. A
    /// command that fails is the last. Returns how many have run.
    fn pipeline(&mut self, ahead: &Ahead, input: &[u8], first: usize) -> usize {
        let (Some(global), Some(_)) = (&self.global, ahead.commands[first].keys) else { return 0 };
        let wait_budget = WaitBudget::unlimited();
        let hooks = Hooks { others: None, stopwatch: &self.stopwatch };
        let (hashes, slots) = (&mut self.hashes, &mut self.slots);
        let mut iteration =
            Iteration::apart(self.thread, self.now, &self.config, &wait_budget, hashes, slots);
        iteration.hooks = &hooks;
        let start = ahead.commands[first].at;
        let (mut end, mut count, mut failure) = (start, 0, None);
        self.engine.pipeline(global, &iteration, self.session, |pipeline| {
            while let Some(keys) = ahead.commands.get(first + count).and_then(|next| next.keys) {
                let command = ahead.command(input, first + count);
                let keys = ahead.lookahead.keys(keys);
                begin(self.engine, end + command.raw.len() - start);
                self.reply.buf.clear();
                self.hooks.before(pipeline.session, &command);
                if !pipeline.run(command.prepared, keys, command.args, &mut self.reply) {
                    break;
                }
                self.hooks.after(pipeline.session, &command);
                count += 1;
                failure = NotApplied::of(command.args, &self.reply.buf);
                if failure.is_some() {
                    break;
                }
                end += command.raw.len();
            }
        });
        if end > start {
            self.append(&input[start..end], None);
        }
        if failure.is_some() {
            self.settle(&ahead.command(input, first + count - 1), failure);
        }
        count
    }

    /// Appends a command that has run to the log, unless its failure halts the replica.
    fn settle(&mut self, command: &StreamCommand<'_>, failure: Option<NotApplied>) {
        let StreamCommand { args, raw, .. } = *command;
        let verdict = failure.map(|failure| self.judge(failure, false));
        if self.applied.halt.is_none() {
            self.append(raw, omission(args, 0, raw.len(), verdict == Some(Verdict::Skip)));
        }
    }

    /// Whether this command, and what follows, waits for the end of CLIENT PAUSE, for the disk, or
    /// for defragmentation.
    fn must_wait(&self, args: Args<'_>) -> bool {
        !args.is_empty()
            && (self.engine.mode().intersects(Mode::AWAITS_DISK)
                || self.engine.budget.awaits_defrag()
                || self.engine.holds_primary_back(args, self.now))
    }

    /// Counts and judges a command that has failed. `is_partial`: the other commands of its
    /// transaction have run.
    #[cold]
    fn judge(&mut self, failure: NotApplied, is_partial: bool) -> Verdict {
        self.engine.stats.thread(self.thread).bump(|stats| &stats.unexpected_errors, 1);
        self.complaints.push(format!(
            "== CRITICAL == This replica is sending an error to its primary: '-{}' after \
             processing the command '{}'",
            failure.error, failure.command
        ));
        let verdict = Verdict::of(&failure, self.engine, &self.config);
        if verdict == Verdict::Halt {
            self.applied.halt.get_or_insert(Halt { failure, is_partial });
        }
        verdict
    }

    /// Runs the commands from MULTI to EXEC. The global lock stays held meanwhile, so no snapshot
    /// stands in between, and the engine runs them as one.
    fn transaction(&mut self, mut commands: Vec<Vec<u8>>) {
        let (bytes, last) = (commands.concat(), commands.len() - 1);
        begin(self.engine, bytes.len());
        let (mut spans, mut start) = (Vec::new(), 0);
        let (mut queued, mut omissions) = (Vec::new(), Vec::new());
        for (at, command) in commands.iter_mut().enumerate() {
            spans.clear();
            let parsed = RequestParser::new().next(command, LIMITS, &mut spans);
            debug_assert!(parsed.is_ok(), "it was parsed before");
            let (args, len) = (Args::new(command, &spans), command.len());
            let prepared = &self.engine.prepare_replicated(args);
            let before = self.session.queued_bytes();
            let failure =
                self.execute(&StreamCommand { args, prepared, raw: command, is_repeated: false });
            let verdict = failure.map(|it| self.judge(it, false));
            if self.applied.halt.is_some() {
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
            if self.judge(failure, true) == Verdict::Skip {
                omissions.extend(queued.get(position).map(|&(start, len)| skipped(start, len)));
            }
        }
        if self.applied.halt.is_none() {
            omissions.sort_by_key(|omission| omission.range.start);
            self.append(&bytes, omissions);
        }
    }

    /// Appends commands of the primary to the log, with those of them that the file leaves out.
    #[inline]
    fn append(&self, raw: &[u8], omissions: impl IntoIterator<Item = Omission>) {
        self.engine.log.append(|to| {
            omissions.into_iter().for_each(|omission| to.omit(omission));
            to.raw(self.session.db as u32, raw);
        });
    }

    /// Runs one command. Between MULTI and EXEC the engine keeps it.
    fn execute(&mut self, command: &StreamCommand<'_>) -> Option<NotApplied> {
        let StreamCommand { args, prepared, .. } = *command;
        if args.is(0, "replconf") {
            self.applied.ack_requested |= args.is(1, "getack");
            return None;
        }
        if args.is(0, "ping") {
            let note = args.get(1)?;
            self.engine.migration.doubts.take_note(note);
            self.engine.take_search_note(note);
            return self.engine.take_transaction_note(note).err().map(NotApplied::from);
        }
        let (wait_budget, hashes, slots) =
            (WaitBudget::unlimited(), &mut self.hashes, &mut self.slots);
        let hooks = Hooks { others: None, stopwatch: &self.stopwatch };
        let mut iteration =
            Iteration::apart(self.thread, self.now, &self.config, &wait_budget, hashes, slots);
        iteration.hooks = &hooks;
        self.applied.concerns_cluster |= args.is(0, "cluster");
        self.reply.buf.clear();
        self.hooks.before(self.session, command);
        let (global, reply) = (&mut self.global, &mut self.reply);
        self.engine.execute(global, &mut iteration, self.session, *prepared, args, reply);
        self.hooks.after(self.session, command);
        NotApplied::of(args, &self.reply.buf)
    }
}

/// Notes that `len` bytes after the end of the log are about to run. Readers of their keys wait
/// until they are committed.
#[inline]
fn begin(engine: &Engine, len: usize) {
    if engine.mode().intersects(Mode::IN_SYNC) {
        engine.waits.slot_offsets.note_applying(engine.log.offset().plus(len as u64));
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

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_engine::{ClientInfo, EngineOptions};
    use tessera_log::ReplId;
    use tessera_slot::Offset;

    #[derive(Default)]
    struct Untimed {
        complaints: usize,
    }

    impl ApplyHooks for Untimed {
        fn before(&mut self, _: &Session, _: &StreamCommand<'_>) {}
        fn after(&mut self, _: &mut Session, _: &StreamCommand<'_>) {}
        fn pause(&mut self) {}
        fn complain(&mut self, _: &str) {
            self.complaints += 1;
        }
    }

    /// Applies a stream to an empty replica. Returns the findings, and the end of its log.
    fn apply(stream: &[u8], hooks: &mut Untimed) -> (Applied, Offset) {
        let (config, replication_id) = (Config::default(), ReplId::from_random([1; 20]));
        let options = EngineOptions {
            handlers: tessera_commands::install(),
            config,
            threads: 1,
            seed: 0,
            replication_id,
            now: Millis(0),
        };
        let engine = Engine::new(options);
        engine.log.activate(replication_id);
        let info = ClientInfo::new(1, String::new(), String::new(), -1, 0, 0);
        let (mut applier, mut session) = (Applier::default(), Session::new(Arc::new(info), true));
        applier.receive(stream);
        let applied = applier.apply(&engine, &mut session, (0, Millis(0)), hooks);
        (applied, engine.log.offset())
    }

    #[test]
    fn an_empty_line_of_the_stream_counts_for_the_offset_and_does_nothing() {
        let mut hooks = Untimed::default();
        let (applied, end) = apply(b"\r\n*1\r\n$4\r\nPING\r\n", &mut hooks);
        assert!(applied.halt.is_none() && !applied.is_broken);
        assert_eq!((end, hooks.complaints), (Offset(16), 0));
    }

    #[test]
    fn a_replica_halts_before_a_transaction_record_that_it_cannot_read() {
        let record = "*2\r\n$4\r\nPING\r\n$16\r\ntransactions-1 x\r\n";
        let in_multi = format!("*1\r\n$5\r\nMULTI\r\n{record}*1\r\n$4\r\nEXEC\r\n");
        for stream in [record, &in_multi] {
            let (applied, end) = apply(stream.as_bytes(), &mut Untimed::default());
            assert!(applied.halt.is_some_and(|halt| !halt.is_partial), "{stream}");
            assert_eq!(end, Offset(0));
        }
    }
}
