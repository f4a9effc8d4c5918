//! The client that runs the commands of an append-only file, at the start and for `check-aof`.

use super::replay::explain;
use crate::server::Server;
use crate::system::time;
use std::sync::Arc;
use tessera_config::Config;
use tessera_engine::{
    Cause, ClientInfo, ClientKind, Engine, Iteration, NotApplied, Outcome, Prepared, Session,
};
use tessera_log::{encode_command, ends_import, import_end_in, is_for_nodes};
use tessera_persist::Command;
use tessera_resp::{Limits, Reply, RequestParser};
use tessera_slot::{Millis, Slot};
use tessera_store::{KeyHash, SharedGuard, WaitBudget};
use tessera_table::{Args, Flags, Keys};

/// The memory that the keys of a trial may take before they are dropped, in bytes.
const TRIAL_MEMORY: usize = 64 << 20;
/// The commands of a trial between two looks at its memory.
const TRIAL_LOOKS_EVERY: u64 = 1024;

/// Runs commands as a primary's are run.
pub(super) struct FileClient {
    pub(super) session: Session,
    thread: usize,
    config: Arc<Config>,
    reply: Reply,
    hashes: Vec<KeyHash>,
    slots: Vec<Slot>,
    /// Where the commands that wait for EXEC begin in the file.
    queued: Vec<u64>,
    /// The arguments of the PINGs among them, with their positions.
    notes: Vec<(u64, Vec<u8>)>,
}

impl FileClient {
    /// `thread` is a shard of the global lock.
    pub(super) fn new(engine: &Engine, thread: usize) -> FileClient {
        let (id, now) = (engine.clients.next_id(), time::unix().0);
        let info = ClientInfo::new(id, String::new(), String::new(), -1, usize::MAX, now);
        info.set_kind(ClientKind::Primary);
        let mut session = Session::new(Arc::new(info), true);
        session.is_primary = true;
        let (reply, hashes, slots, queued, notes) = Default::default();
        FileClient { session, thread, config: engine.config(), reply, hashes, slots, queued, notes }
    }

    /// Runs a command. Appends the commands that fail, each with its position in the file.
    pub(super) fn run<'k>(
        &mut self,
        engine: &'k Engine,
        global: &mut Option<SharedGuard<'k>>,
        now: Millis,
        (command, prepared): (Command<'_>, Prepared),
        failures: &mut Vec<(u64, NotApplied)>,
    ) {
        let args = Args::new(command.bytes, command.spans);
        if ["ping", "exists", "replconf", "cluster"].iter().any(|name| args.is(0, name)) {
            let words = args.to_vec();
            if args.is(0, "ping")
                && let [_, note] = words[..]
            {
                self.notes.push((command.at, note.to_vec()));
                self.take_notes(engine, failures);
            }
            if let Some(words) = import_end_in(&words) {
                let (mut bytes, mut spans) = (Vec::new(), Vec::new());
                encode_command(&mut bytes, &words);
                let limits = Limits { max_bulk: u32::MAX.into(), authenticated: true };
                let parsed = RequestParser::new().next(&mut bytes, limits, &mut spans);
                debug_assert!(parsed.is_ok(), "it was just encoded");
                let prepared = engine.prepare_replicated(Args::new(&bytes, &spans));
                let command = Command { bytes: &bytes, spans: &spans, at: command.at };
                return self.run(engine, global, now, (command, prepared), failures);
            }
            // These are said to replicas. What this node knew of slots is in nodes.conf.
            if !args.is(0, "cluster") || is_for_nodes(&words) && !ends_import(&words) {
                return;
            }
        }
        let (wait_budget, queued_before) = (WaitBudget::unlimited(), self.session.queued_bytes());
        let (hashes, slots) = (&mut self.hashes, &mut self.slots);
        let mut iteration =
            Iteration::apart(self.thread, now, &self.config, &wait_budget, hashes, slots);
        self.reply.buf.clear();
        let (session, reply) = (&mut self.session, &mut self.reply);
        let outcome = engine.execute(global, &mut iteration, session, prepared, args, reply);
        debug_assert!(matches!(outcome, Outcome::Next), "nothing waits while it loads");
        failures.extend(NotApplied::of(args, &reply.buf).map(|failure| (command.at, failure)));
        if session.queued_bytes() > queued_before {
            self.queued.push(command.at);
        } else if !self.queued.is_empty() && !session.is_in_transaction() {
            let placed = |(position, failure)| (self.queued[position], failure);
            failures.extend(session.take_failed_in_exec().into_iter().map(placed));
            self.queued.clear();
        }
        self.take_notes(engine, failures);
    }

    /// Gives the engine the notes so far. In a transaction they count only at EXEC.
    fn take_notes(&mut self, engine: &Engine, failures: &mut Vec<(u64, NotApplied)>) {
        if self.session.is_in_transaction() {
            return;
        }
        for (at, note) in self.notes.drain(..) {
            engine.take_search_note(&note);
            if let Err(error) = engine.take_transaction_note(&note) {
                failures.push((at, error.into()));
            }
        }
    }
}

/// Finds the commands and options of an append-only file that this server does not know, without
/// the memory for its data. It runs them on a keyspace that is emptied now and then.
pub struct CommandTrial {
    server: Arc<Server>,
    client: FileClient,
    commands: u64,
}

impl Default for CommandTrial {
    fn default() -> CommandTrial {
        let server = Server::with_mailboxes(Config::default(), None, Vec::new());
        CommandTrial { client: FileClient::new(&server.engine, 0), server, commands: 0 }
    }
}

impl CommandTrial {
    /// Why the server would not start with this command in its file, as a message for users.
    pub fn objection(&mut self, command: Command<'_>) -> Option<String> {
        let engine = &self.server.engine;
        let prepared = engine.prepare_replicated(Args::new(command.bytes, command.spans));
        // Only writes to keys are run: other commands may never end, or reach beyond the keyspace.
        if prepared.command.is_some_and(|known| {
            let writes_keys =
                known.flags.contains(Flags::WRITE) && !matches!(known.keys, Keys::None);
            // A PING may have transaction records.
            let is_tried = writes_keys && known.name != "migrate" || known.name == "ping";
            known.takes(command.spans.len()) && !is_tried
        }) {
            return None;
        }
        let mut failures = Vec::new();
        self.client.run(engine, &mut None, time::unix(), (command, prepared), &mut failures);
        self.commands += 1;
        if self.commands.is_multiple_of(TRIAL_LOOKS_EVERY)
            && tessera_store::used_memory() > TRIAL_MEMORY
        {
            drop(engine.enter_exclusive().flush(None));
        }
        let (at, failure) = failures.into_iter().find(|(_, it)| it.cause == Cause::Unknown)?;
        Some(explain(at, &failure))
    }
}
