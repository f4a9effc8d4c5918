//! The state of the three kinds of sessions that the proxy port needs.
//!
//! A client of the proxy port has its session at the node that it speaks to ([`Proxied`]). That
//! node's link has a session at each participant ([`Link`]). The link owns a session for each
//! client that it acts for ([`Remote`]).

use crate::session::Session;
use std::collections::{BTreeMap, BTreeSet};
use tessera_peer::transactions::Decision;
use tessera_peer::wire::{
    Anchor, ByteBuf, Call, Caller, Conditions, Detour, Interest, KeyEvent, Name, Space,
    TransactionId,
};
use tessera_slot::{Millis, Slot};
use tessera_store::Busy;
use tessera_table::{Args, Command, Fail, Flags};

/// The part of a connection that is no ordinary client.
#[derive(Debug)]
pub enum Side {
    /// A client of the proxy port.
    Proxied(Proxied),
    /// A link from a coordinator.
    Link(Link),
}

/// A client of the proxy port.
#[derive(Debug, Default)]
pub struct Proxied {
    /// The work that its last command has left for the coordinator.
    pub(crate) work: Option<Work>,
    /// The changes of its interests that the coordinator has not got yet.
    pub(crate) changes: Vec<Interest>,
    /// It has said WATCH since its last EXEC, DISCARD, UNWATCH or RESET.
    pub(crate) is_watching: bool,
}

/// The work that the coordinator does for a client.
#[derive(Debug)]
pub enum Work {
    /// Commands, in their order. Only commands of [`Route::Keys`](crate::Route::Keys) come in
    /// numbers.
    Calls(Vec<Call>),
    /// A transaction. `None` stands for a command that this node runs afterward. The last call is
    /// EXEC itself if that has conditions.
    Exec(Vec<Option<Call>>),
    /// All shards are to know of these changes before the client gets this reply.
    Listen(Vec<Interest>, Vec<u8>),
    /// This reply to INFO is to get the sums over all shards.
    Info(Vec<u8>),
}

impl Work {
    /// About how much memory its calls take, in bytes.
    pub fn memory(&self) -> usize {
        match self {
            Work::Calls(calls) => calls.iter().map(Call::memory).sum(),
            Work::Exec(calls) => calls.iter().flatten().map(Call::memory).sum(),
            Work::Listen(..) | Work::Info(_) => 0,
        }
    }
}

/// Work with the state of its client.
#[derive(Debug)]
pub struct Job {
    /// The client.
    pub caller: Caller,
    /// Its user lacks some rights.
    pub is_restricted: bool,
    /// Its earlier WATCH commands still count.
    pub is_watching: bool,
    /// The client is on a normal port, so the coordinator forgets it after this job.
    pub is_single: bool,
    /// The work.
    pub work: Work,
}

/// A link from a coordinator.
#[derive(Debug, Default)]
pub struct Link {
    /// The sessions of clients that watch, wait or listen here, by their ids at the coordinator.
    pub kept: BTreeMap<u64, Box<Session>>,
    /// The session for all other clients.
    pub shared: Option<Box<Session>>,
}

/// A session that acts for a client of another node's proxy port.
#[derive(Debug, Default)]
pub struct Remote {
    /// Where the client is woken; its `client` changes with each request of a shared session.
    pub(crate) client: u64,
    /// The id of the connection here for which the present request reserves memory.
    pub(crate) owner: u64,
    /// The importing slots that the present request may use.
    pub asking: Vec<Slot>,
    /// The conditions of the present request.
    pub(crate) conditions: Conditions,
    /// The channels to which its scripts have published without knowing all subscribers.
    pub(crate) uncounted: BTreeSet<ByteBuf>,
    /// Why the last command has not run.
    pub(crate) detour: Option<Detour>,
    /// The last read whose large reply was dropped.
    pub(crate) dropped: Option<Box<DroppedReply>>,
    /// The commands run under their transaction's intent, and were admitted before.
    pub has_intent: bool,
    /// The end of the part that is running.
    pub ending: Option<Ending>,
    /// The commands run tentatively.
    pub(crate) stepping: Option<Stepping>,
    /// The transaction whose step is running.
    pub step_of: Option<TransactionId>,
    /// The commands run on copies.
    pub(crate) workspace: Option<Workspace>,
    /// The subscriptions that are relayed.
    pub(crate) relayed: BTreeSet<(Space, ByteBuf)>,
}

/// A read for whose reply the coordinator had no room.
#[derive(Debug)]
pub(crate) struct DroppedReply {
    pub(crate) call: Call,
    pub(crate) bytes: u64,
    pub(crate) at: Millis,
}

/// The keys that a step of a transaction uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stepping {
    OnOwnKeys,
    /// Some are copies of other nodes' keys.
    WithRemoteKeys,
}

impl Remote {
    /// The command has changed nothing, and the coordinator is told why.
    pub fn leave(&mut self, detour: Detour) -> Fail {
        self.detour = Some(detour);
        Busy::slot(Slot::MIN).into()
    }

    /// Whether the coordinator takes [`Detour::NeedsRoom`] instead of a large reply.
    pub(crate) fn lacks_room(&self) -> bool {
        self.workspace.is_none() && self.conditions.lacks_memory
    }
}

/// The step that follows the calls of a part, under the locks of their slots.
#[derive(Debug)]
pub struct Ending {
    pub(crate) id: TransactionId,
    pub(crate) anchor: Anchor,
    /// The part is the decider's. Without prepared parts nothing is logged.
    pub(crate) decision: Option<Decision>,
    pub(crate) events: Vec<KeyEvent>,
}

/// The keys of a run on copies.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    /// The keys and the patterns that have copies.
    pub(crate) keys: BTreeSet<Name>,
    pub(crate) patterns: Vec<Name>,
    pub(crate) is_wide: bool,
    /// The keys that the run has missed. It goes on as if those keys did not exist, to find
    /// more of them, and its results are dropped.
    pub(crate) missing_keys: BTreeSet<Name>,
    pub(crate) missing_patterns: BTreeSet<Name>,
    pub(crate) needs_wide: bool,
    /// When the run began, by the monotonic clock in microseconds.
    pub(crate) begun: u64,
    /// The seed from which each script's random numbers come.
    pub(crate) seed: u64,
    /// A script was ended, since it took too long.
    pub(crate) is_late: bool,
}

impl Workspace {
    /// Whether the run has reached for more than the copies.
    pub(crate) fn lacks_something(&self) -> bool {
        self.needs_wide || !self.missing_keys.is_empty() || !self.missing_patterns.is_empty()
    }

    /// Notes what a call needs that has no copy.
    pub(crate) fn note_call(&mut self, command: &Command, args: Args<'_>, db: usize) {
        for (db, key, _) in tessera_peer::keys_of(command, args, db) {
            let name = Name::new(db as u32, key);
            if !self.keys.contains(&name) {
                self.missing_keys.insert(name);
            }
        }
        self.needs_wide |= !self.is_wide && command.uses_all_keys(args);
        for pattern in patterns_of(command, args) {
            let pattern = Name::new(db as u32, &pattern);
            if !self.patterns.contains(&pattern) {
                self.missing_patterns.insert(pattern);
            }
        }
    }
}

/// Patterns of the keys that a call reads beside those that it names.
fn patterns_of(command: &Command, args: Args<'_>) -> Vec<Vec<u8>> {
    let behind = |word: &'static str| {
        (2..args.len()).filter(move |&at| args.is(at - 1, word)).map(move |at| args.at(at))
    };
    match command.name {
        _ if !command.uses_all_keys(args) || command.flags.contains(Flags::EXCLUSIVE) => Vec::new(),
        "keys" => vec![args.at(1).to_vec()],
        "scan" => vec![behind("match").next_back().unwrap_or(b"*").to_vec()],
        "sort" | "sort_ro" => behind("by").chain(behind("get")).filter_map(prefix_of).collect(),
        _ => vec![b"*".to_vec()],
    }
}

/// The glob of all keys that begin as those of a pattern of SORT do.
fn prefix_of(pattern: &[u8]) -> Option<Vec<u8>> {
    let prefix = &pattern[..pattern.iter().position(|&byte| byte == b'*')?];
    Some(prefix.iter().flat_map(|&byte| [b'\\', byte]).chain(*b"*").collect())
}

impl Session {
    /// Makes it the session of a client of the proxy port.
    pub fn be_proxied(&mut self) {
        self.side = Some(Box::new(Side::Proxied(Proxied::default())));
        self.info.options.is_proxied.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Whether the client is connected to the proxy port of a cluster's node.
    #[inline]
    pub fn is_proxied(&self) -> bool {
        matches!(self.side.as_deref(), Some(Side::Proxied(_)))
    }

    /// Whether the connection is a link from a coordinator.
    #[inline]
    pub fn is_link(&self) -> bool {
        matches!(self.side.as_deref(), Some(Side::Link(_)))
    }

    /// Whether the peer is a node of the cluster, or reads the replication stream as one does.
    #[inline]
    pub fn is_node(&self) -> bool {
        self.info.options.is_node.load(std::sync::atomic::Ordering::Relaxed)
            || self.info.kind() == crate::ClientKind::Replica
            || self.brings_slots()
    }

    pub(crate) fn proxied(&mut self) -> Option<&mut Proxied> {
        match self.side.as_deref_mut()? {
            Side::Proxied(proxied) => Some(proxied),
            Side::Link(_) => None,
        }
    }

    /// The id under which its commands reserve working memory.
    #[inline]
    pub(crate) fn memory_owner(&self) -> u64 {
        self.remote.as_ref().map_or(self.info.id, |remote| remote.owner)
    }

    /// Whether its commands run on copies of their keys.
    #[inline]
    pub fn is_on_copies(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.workspace.is_some())
    }

    /// Whether its writes go to a coordinator instead of the log.
    #[inline]
    pub(crate) fn returns_effects(&self) -> bool {
        self.remote.as_ref().is_some_and(|it| it.workspace.is_some() || it.stepping.is_some())
    }

    /// Whether some of its keys may belong to other nodes.
    pub fn has_foreign_keys(&self) -> bool {
        let is_dry_run = |remote: &Remote| remote.stepping == Some(Stepping::WithRemoteKeys);
        self.is_on_copies() || self.remote.as_deref().is_some_and(is_dry_run)
    }

    /// The seed for the next script that runs on copies.
    #[inline]
    pub(crate) fn next_seed(&mut self) -> Option<u64> {
        let workspace = self.remote.as_mut()?.workspace.as_mut()?;
        workspace.seed = xxhash_rust::xxh3::xxh3_64(&workspace.seed.to_le_bytes());
        Some(workspace.seed)
    }

    /// Notes a change of what a client of the proxy port wants from all shards.
    pub(crate) fn note_interest(&mut self, interest: impl FnOnce() -> Interest) {
        if let Some(proxied) = self.proxied() {
            proxied.changes.push(interest());
        }
    }
}

impl crate::ClientInfo {
    /// The bytes of the commands that it has queued after MULTI.
    #[inline]
    pub fn queued_bytes(&self) -> usize {
        self.transaction.queued_bytes.load(std::sync::atomic::Ordering::Relaxed)
    }
}
