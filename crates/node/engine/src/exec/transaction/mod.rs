//! Transactions: MULTI keeps commands back, EXEC runs them as one, WATCH makes EXEC depend on keys
//! that nobody else has changed.
//!
//! Between MULTI and EXEC a session has a [`Transaction`]: [`queue`] checks what can be checked and
//! keeps the command. EXEC ([`exec`]) locks the slots of all keys of all its commands, and of the
//! watched keys, at once (the exclusive global lock, where one command needs more than its keys),
//! runs them one after another under these locks, and appends what they have written as one atomic
//! batch to the log. Clients that wait for keys are served after the whole transaction. Scripts
//! among the commands may need further slots ([`scripts`]). Search commands run before or after
//! the others ([`order`]).
//!
//! Watched keys are marked in the store, which counts their changes; a session remembers the count
//! that it has seen ([`watch`]). No list of watching clients is kept, and nobody else's session is
//! touched.

mod broadcasts;
pub mod conditions;
mod early;
pub(super) mod exec;
mod forwarded;
pub mod order;
pub(crate) mod queue;
mod room;
mod scripts;
mod slot_edits;
mod watch;

pub(crate) use watch::Watched;

use crate::Engine;
use crate::exec::execute::Prepared;
use tessera_acl::Selected;
use tessera_store::KeyHash;
use tessera_table::{Args, Command, Fail, Flags, Group, OwnedArgs, Role};

/// A queue has room for so many commands from the start.
const USUAL_LENGTH: usize = 12;

/// A call that is kept: it waits for EXEC.
pub(crate) struct Queued {
    command: &'static Command,
    /// The entry's index, for counters.
    pub(crate) index: u32,
    args: OwnedArgs,
    /// The place of its first key, if that was found when the call was queued.
    first: Option<KeyHash>,
    source: Source,
}

/// Where a queued call has come from.
enum Source {
    /// A client of this node.
    Client,
    /// A coordinator, for this database.
    Forwarded(usize, tessera_peer::wire::Origin),
    /// It has run on other nodes or before the atomic part, with this reply.
    Replied(Box<[u8]>),
}

impl Queued {
    pub(crate) fn new(command: &'static Command, index: u32, args: Args<'_>) -> Queued {
        Queued { command, index, args: OwnedArgs::new(args), first: None, source: Source::Client }
    }

    pub(crate) fn args(&self) -> Args<'_> {
        self.args.args()
    }

    /// The database that it selects, if it is such a SELECT.
    fn selects(&self, engine: &Engine) -> Option<usize> {
        let selected = Selected { index: 0, count: engine.keyspace.databases() };
        (self.command.role == Role::Select).then(|| selected.named(self.args().at(1))).flatten()
    }

    /// Bytes that it takes.
    fn memory(&self) -> usize {
        size_of::<Queued>() + self.args.memory()
    }
}

/// The commands that a client has queued since MULTI.
pub struct Transaction {
    queue: Vec<Queued>,
    /// EXEC itself, if it has conditions that this node checks.
    conditions: Option<Box<Queued>>,
    /// Bytes of the queue.
    memory: usize,
    /// A command could not be queued: EXEC refuses.
    is_broken: bool,
    /// The coordinator's result for the transaction of a proxy port's client.
    forwarded: forwarded::Stage,
    /// The commands that run before the atomic part.
    early: early::Early,
    /// The database of the last SELECT among the commands.
    pub(crate) selected: Option<usize>,
    /// Properties that some of the commands have, and those that all have.
    some: Flags,
    all: Flags,
}

impl Default for Transaction {
    fn default() -> Transaction {
        Transaction {
            queue: Vec::with_capacity(USUAL_LENGTH),
            conditions: None,
            memory: 0,
            is_broken: false,
            forwarded: forwarded::Stage::Queued,
            early: early::Early::default(),
            selected: None,
            some: Flags::empty(),
            all: Flags::LOADING.union(Flags::STALE),
        }
    }
}

impl Transaction {
    /// The calls whose keys EXEC locks: its conditions, and then the queue.
    fn calls(&self) -> impl Iterator<Item = &Queued> {
        self.conditions.as_deref().into_iter().chain(&self.queue)
    }

    /// The commands, each with its arguments.
    pub(crate) fn commands(&self) -> impl Iterator<Item = (&Command, Args<'_>)> {
        self.calls().map(|queued| (queued.command, queued.args()))
    }

    /// EXEC will refuse.
    pub(crate) fn spoil(&mut self) {
        self.is_broken = true;
    }

    /// Keeps a call with these properties.
    #[inline]
    fn push(
        &mut self,
        command: &'static Command,
        prepared: Prepared,
        args: Args<'_>,
        flags: Flags,
    ) {
        let Prepared { index, first, .. } = prepared;
        // The arguments are copied in place: moving them right after the copy stalls the processor.
        let queued = self.queue.push_mut(Queued {
            command,
            index,
            args: OwnedArgs::default(),
            first,
            source: Source::Client,
        });
        queued.args.append(args);
        self.memory += queued.memory();
        self.some |= flags;
        self.all &= flags;
    }

    /// Whether some of the commands may run for long, and let others run meanwhile.
    pub(crate) fn yields(&self) -> bool {
        self.queue.iter().any(|queued| {
            queued.command.role.is_script() || queued.command.flags.contains(Flags::YIELDS)
        })
    }

    /// Whether some of the commands ask, or change, the cluster: EXEC is answered when the node has
    /// done what they want.
    fn concerns_cluster(&self) -> bool {
        self.queue.iter().any(|queued| queued.command.group == Group::Cluster)
    }

    /// The properties of EXEC: it writes, or may be propagated to replicas, if one of its commands
    /// does, and is allowed during a load if all of them are.
    pub(crate) fn flags(&self) -> Flags {
        self.some
            .intersection(Flags::WRITE.union(Flags::DENYOOM).union(Flags::MAY_REPLICATE))
            .union(self.all)
    }
}

/// The error of an EXEC that runs nothing because of `cause`.
pub(crate) fn discarded(cause: &Fail) -> Fail {
    Fail::text(format!("EXECABORT Transaction discarded because of: {cause}"))
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<_> = self.queue.iter().map(|queued| queued.command.name).collect();
        f.debug_struct("Transaction")
            .field("queue", &names)
            .field("is_broken", &self.is_broken)
            .finish()
    }
}
