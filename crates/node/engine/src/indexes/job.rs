//! A search command on its way to a search thread.

use super::backlog::Position;
use super::memory::QueryMemory;
use crate::{Engine, Session};
use tessera_memory::Owner;
use tessera_peer::search::{self as wire, Command};
use tessera_peer::wire::{Call, TransactionId};
use tessera_resp::{Protocol, Reply};
use tessera_slot::Offset;
use tessera_table::Args;

/// The thread that runs a job.
pub trait Driver {
    /// Called often during long work, with nothing locked. It may pause the job.
    fn interruption(&self) -> Option<Interruption> {
        None
    }

    /// Whether the job's client has left.
    fn is_abandoned(&self) -> bool {
        false
    }

    /// Waits for a moment. False: this thread cannot, and the job starts again later.
    fn wait(&self) -> bool {
        false
    }

    /// Whether other threads go on while the job waits to start again.
    fn has_other_threads(&self) -> bool {
        true
    }

    /// Returns the memory that this thread has freed to the system.
    fn give_back_freed(&self) {}

    /// The job times out at this time, by the monotonic clock in microseconds.
    fn note_deadline(&self, _deadline: u64) {}

    /// The job is not [abandoned](Interruption::Abandoned) from now on, since it would be left half
    /// done.
    fn outlive_client(&self) {}
}

/// A thread that never waits.
impl Driver for () {
    fn has_other_threads(&self) -> bool {
        false
    }
}

/// Why a job must stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interruption {
    /// Its client has left.
    Abandoned,
    /// Shorter jobs need its thread. It starts again later.
    Preempted,
}

/// The kinds of search commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SearchKind {
    /// It changes the catalog.
    Change,
    /// It deletes an index's documents, and then changes the catalog.
    Delete,
    /// It reads the catalog.
    Describe,
    /// It reads the indexes of all shards.
    Query,
    /// It reads a cursor.
    Cursor,
    /// It reads the time series of all shards that have some labels.
    Series,
}

impl SearchKind {
    /// The purpose of a search command, under its name in the command table. `None`: it has
    /// arguments that say none.
    pub fn of(args: Args<'_>) -> Option<SearchKind> {
        let has_only = |word: &str| args.len() == 3 && args.is(2, word);
        Some(match &args.at(0).to_ascii_lowercase()[..] {
            b"ft.dropindex" if has_only("dd") => SearchKind::Delete,
            b"ft.drop" if has_only("keepdocs") => SearchKind::Change,
            // Clients send an empty word in the place of an option.
            b"ft.dropindex" | b"ft.drop" if args.len() > 2 && !has_only("") => return None,
            b"ft.drop" => SearchKind::Delete,
            b"ft.config" if args.is(1, "set") => SearchKind::Change,
            b"ft.config" | b"ft._list" | b"ft.explain" | b"ft.explaincli" => SearchKind::Describe,
            b"ft.aliaslist" | b"ft._aliaslist" | b"ft.syndump" | b"ft.dictdump" => {
                SearchKind::Describe
            }
            b"ft.profile" | b"ft.spellcheck" => SearchKind::Query,
            b"ft.cursor" => SearchKind::Cursor,
            b"ft.search" | b"ft.aggregate" | b"ft.hybrid" | b"ft.info" | b"ft.tagvals" => {
                SearchKind::Query
            }
            b"ts.mrange" | b"ts.mrevrange" | b"ts.mget" | b"ts.queryindex" | b"ts.querylabels" => {
                SearchKind::Series
            }
            _ => SearchKind::Change,
        })
    }
}

/// The work of a job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    /// The command of a client, outside a cluster.
    Client(Command),
    /// The argument of PEER SEARCH.
    Coordinator(Vec<u8>),
}

/// A search command that waits for its reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SearchJob {
    /// Its work.
    pub source: Source,
    /// The connection that has sent it.
    pub owner: Owner,
    /// When it arrived, by the monotonic clock in microseconds.
    pub begun: u64,
    /// `None` until its query has begun.
    pub progress: Option<Box<Progress>>,
}

/// The writes that a query waits for. They are fixed when it begins, so later ones do not delay it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The end of the feed at that moment.
    pub position: Position,
    /// The time then, in Unix milliseconds.
    pub now: u64,
    /// Their clients may have been told that they have committed.
    pub prepared: Vec<TransactionId>,
    /// The version of the slots' states for which this holds.
    pub states: u32,
}

/// Runs a job on the thread with this number. It appends the reply, and returns the offset that the
/// reply depends on. `None`: the job has to wait.
pub type RunJob = fn(
    &mut SearchJob,
    &Engine,
    (usize, &dyn Driver),
    &QueryMemory,
    &mut Reply,
) -> Option<Option<Offset>>;

impl SearchJob {
    /// The job of a client's command outside a cluster.
    pub fn of_client(
        engine: &Engine,
        session: &Session,
        call: Call,
        protocol: Protocol,
    ) -> SearchJob {
        let user = session.account.as_ref().map(|it| it.name.to_vec()).unwrap_or_default().into();
        let library = session.library;
        let is_resp3 = protocol == Protocol::Resp3 && !library.needs_resp2(call.args().at(0));
        let defaults = engine.config().search.options();
        let extras = wire::Extras { library, defaults, ..wire::Extras::default() };
        let source = Source::Client(Command { call, user, is_resp3, extras });
        SearchJob {
            source,
            owner: Owner(session.info.id),
            begun: engine.host().clock_us(),
            progress: None,
        }
    }

    /// Runs the job on the calling thread, however long it has to wait.
    pub(crate) fn run_to_end(mut self, engine: &Engine, thread: usize, reply: &mut Reply) {
        let memory = QueryMemory::default();
        while (engine.handlers.search)(&mut self, engine, (thread, &()), &memory, reply).is_none() {
        }
    }
}
