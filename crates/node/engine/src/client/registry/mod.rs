//! The clients of the server, as CLIENT LIST and CLIENT KILL see them.

mod filter;

pub use crate::client_info::{
    AckWait, ClientActivity, ClientBuffers, ClientOptions, ClientSocket, ClientTransaction,
    ClientWait,
};
use crate::client_info::{ClientSubscriptions, ClientTracking, TRACKING_LETTERS};
pub use filter::ClientFilter;
pub use filter::Condition;

use crate::RecentPeak;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, AtomicU64, AtomicUsize,
    Ordering::{AcqRel, Acquire, Relaxed, Release},
};

/// The kind of client that a connection is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientKind {
    /// A client that sends commands.
    Normal,
    /// A replica of this node.
    Replica,
    /// The link to this node's primary.
    Primary,
    /// A client with subscriptions.
    PubSub,
    /// A link from the coordinator of a proxy port.
    Link,
}

/// The reply to a client that another one has unblocked.
pub const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// Names a client has given itself.
#[derive(Clone, Debug, Default)]
pub struct ClientNames {
    /// CLIENT SETNAME.
    pub name: Vec<u8>,
    /// CLIENT SETINFO lib-name.
    pub library: Vec<u8>,
    /// CLIENT SETINFO lib-ver.
    pub library_version: Vec<u8>,
    /// The user for whom the client acts; empty: the default one.
    pub(crate) user: Vec<u8>,
}

impl ClientNames {
    /// The user for whom the client acts.
    pub(crate) fn user_name(&self) -> &[u8] {
        if self.user.is_empty() { tessera_acl::DEFAULT } else { &self.user }
    }
}

/// The public state of a client. The connection's thread stores; any thread reads.
#[derive(Debug)]
pub struct ClientInfo {
    /// CLIENT ID.
    pub id: u64,
    /// How the client is connected.
    pub socket: ClientSocket,
    /// It has no connection of its own, and is reached over this link.
    pub(crate) via: Option<tessera_peer::intents::Address>,
    /// The slow calls that the link's next response reports.
    pub(crate) timings: Mutex<Vec<tessera_peer::wire::Timing>>,
    /// The I/O thread that owns the connection.
    thread: AtomicUsize,
    /// Whether it may change: [`FREE`], [`MOVING`] or [`PINNED`].
    mobility: AtomicU8,
    /// The number that this thread has given the connection.
    pub place: AtomicUsize,
    /// The times and totals of the client's activity.
    pub activity: ClientActivity,
    /// The options that the client has chosen.
    pub options: ClientOptions,
    /// The sizes of the client's buffers.
    pub buffers: ClientBuffers,
    /// The client's wait for keys, for replicas or for the end of a pause.
    pub wait: ClientWait,
    /// The size of the client's transaction.
    pub transaction: ClientTransaction,
    pub(crate) subscriptions: ClientSubscriptions,
    /// Its state of client-side caching.
    pub tracking: ClientTracking,
    /// The client's share in [`Clients::memory`].
    pub(crate) accounted: AtomicUsize,
    /// To be disconnected by its thread; set by [`Clients::kill`].
    pub killed: AtomicBool,
    /// It has closed its side of the connection, and may still read.
    pub has_hung_up: AtomicBool,
    /// Its connection has ended.
    pub is_closed: AtomicBool,
    /// The kind, as a number of [`ClientKind`].
    kind: AtomicUsize,
    /// Names; changed rarely.
    pub names: Mutex<ClientNames>,
}

const FREE: u8 = 0;
const MOVING: u8 = 1;
const PINNED: u8 = 2;

const KINDS: [ClientKind; 5] = [
    ClientKind::Normal,
    ClientKind::Replica,
    ClientKind::Primary,
    ClientKind::PubSub,
    ClientKind::Link,
];

impl ClientInfo {
    /// The I/O thread that owns the connection.
    pub fn thread(&self) -> usize {
        self.thread.load(Relaxed)
    }

    /// Notes that another thread owns the connection ([`crate::Session::may_change_thread`]).
    pub fn set_thread(&self, thread: usize) {
        self.thread.store(thread, Relaxed);
    }

    /// The connection is about to change its thread. False: it must not.
    pub fn begin_move(&self) -> bool {
        self.mobility.compare_exchange(FREE, MOVING, AcqRel, Acquire).is_ok()
    }

    /// The connection has a thread and a place again.
    pub fn end_move(&self) {
        let _ = self.mobility.compare_exchange(MOVING, FREE, AcqRel, Acquire);
    }

    /// Keeps the connection on its thread, where another client's invalidations find it. False: it
    /// is moving just now.
    pub fn pin(&self) -> bool {
        self.mobility.compare_exchange(FREE, PINNED, AcqRel, Acquire) != Err(MOVING)
    }

    /// A client which connects at `now` (Unix ms).
    pub fn new(id: u64, addr: String, laddr: String, fd: i32, thread: usize, now: u64) -> Self {
        ClientInfo {
            id,
            socket: ClientSocket {
                addr,
                laddr,
                fd,
                local: false,
                unix: false,
                tls: false,
                admin: false,
            },
            via: None,
            timings: Mutex::default(),
            thread: thread.into(),
            mobility: AtomicU8::new(FREE),
            place: AtomicUsize::new(0),
            activity: ClientActivity {
                created: now,
                last_active: AtomicU64::new(now),
                ..Default::default()
            },
            options: ClientOptions { resp: AtomicUsize::new(2), ..Default::default() },
            buffers: ClientBuffers::default(),
            wait: ClientWait::default(),
            transaction: ClientTransaction { queued: AtomicI64::new(-1), ..Default::default() },
            subscriptions: ClientSubscriptions::default(),
            tracking: ClientTracking { redirect: AtomicI64::new(-1), letters: AtomicU8::new(0) },
            accounted: AtomicUsize::new(0),
            has_hung_up: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            kind: AtomicUsize::new(0),
            names: Mutex::default(),
        }
    }

    /// The kind of client.
    pub fn kind(&self) -> ClientKind {
        KINDS[self.kind.load(Relaxed)]
    }

    /// Changes the kind of client.
    pub fn set_kind(&self, kind: ClientKind) {
        self.kind.store(kind as usize, Relaxed);
        if kind == ClientKind::Primary {
            // A primary acts for no account, so CLIENT KILL USER must not find it.
            self.names.lock().user = b"(superuser)".to_vec();
        }
    }

    /// Whether the client was ended by [`Clients::kill`].
    #[inline]
    pub fn is_killed(&self) -> bool {
        self.killed.load(Acquire)
    }

    /// The line of CLIENT LIST, without line break.
    pub fn line(&self, now: u64) -> String {
        let names = self.names.lock().clone();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (query, stream) =
            (self.buffers.query_bytes.load(Relaxed), self.buffers.stream_bytes.load(Relaxed));
        let reply = self.buffers.reply_bytes.load(Relaxed) + stream;
        // Other clients' lines stay those of Redis 7.2, which has no such field.
        let capabilities = if self.options.takes_redirects.load(Relaxed) { " capa=r" } else { "" };
        let parsed = self.buffers.parsed_bytes.load(Relaxed);
        let query_free = self.buffers.query_room.load(Relaxed).saturating_sub(query + parsed);
        let reply_room = self.buffers.reply_room.load(Relaxed);
        let multi_bytes = self.transaction.queued_bytes.load(Relaxed);
        let [sub, psub, ssub] =
            self.subscriptions.counts.each_ref().map(|count| count.load(Relaxed));
        let command = tessera_table::index::name_of(self.activity.last_command.load(Relaxed));
        format!(
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={}{capabilities} db={} sub={sub} psub={psub} ssub={ssub} multi={} watch={} \
             qbuf={query} qbuf-free={query_free} argv-mem={parsed} multi-mem={multi_bytes} rbs={reply_room} rbp={reply_room} obl=0 oll=0 omem={reply} \
             tot-mem={} events=r cmd={command} user={} redir={} resp={} lib-name={} lib-ver={} tot-net-in={} \
             tot-net-out={} tot-cmds={}",
            self.id,
            self.socket.addr,
            self.socket.laddr,
            self.socket.fd,
            text(&names.name),
            now.saturating_sub(self.activity.created) / 1000,
            now.saturating_sub(self.activity.last_active.load(Relaxed)) / 1000,
            self.flags(),
            self.options.db.load(Relaxed),
            self.transaction.queued.load(Relaxed),
            self.transaction.watching.load(Relaxed),
            self.memory() + stream,
            text(names.user_name()),
            self.tracking.redirect.load(Relaxed),
            self.options.resp.load(Relaxed),
            text(&names.library),
            text(&names.library_version),
            self.activity.total_in.load(Relaxed),
            self.activity.total_out.load(Relaxed),
            self.activity.commands.load(Relaxed),
        )
    }

    /// The letters of CLIENT LIST.
    fn flags(&self) -> String {
        let mut flags = String::new();
        if self.options.monitors.load(Relaxed) {
            flags.push('O');
        }
        match self.kind() {
            ClientKind::Replica => flags.push('S'),
            ClientKind::Primary => flags.push('M'),
            ClientKind::PubSub => flags.push('P'),
            ClientKind::Link => flags.push('L'),
            ClientKind::Normal => {}
        }
        if self.transaction.queued.load(Relaxed) >= 0 {
            flags.push('x');
        }
        if self.wait.blocked.load(Relaxed) {
            flags.push('b');
        }
        let tracking = self.tracking.letters.load(Relaxed);
        for (at, letter) in TRACKING_LETTERS.into_iter().enumerate() {
            if tracking & 1 << at != 0 {
                flags.push(letter);
            }
        }
        for (set, letter) in [
            (&self.killed, 'c'),
            (&self.options.readonly, 'r'),
            (&self.options.no_evict, 'e'),
            (&self.options.no_touch, 'T'),
            (&self.options.import_source, 'I'),
            (&self.options.brings_slots, 'i'),
        ] {
            if set.load(Relaxed) {
                flags.push(letter);
            }
        }
        if self.socket.unix {
            flags.push('U');
        }
        if flags.is_empty() { "N".to_owned() } else { flags }
    }
}

/// All connected clients, guarded by one mutex that only connecting, disconnecting and CLIENT take.
#[derive(Default)]
pub struct Clients {
    pub(crate) by_id: Mutex<BTreeMap<u64, Arc<ClientInfo>>>,
    next_id: AtomicU64,
    /// Bytes that all take.
    pub(crate) memory: AtomicUsize,
    /// The largest recent input buffer. Small ones are not noted.
    pub input_peak: RecentPeak,
    /// The largest recent output buffer. Small ones are not noted.
    pub output_peak: RecentPeak,
}

impl Clients {
    /// The id of a new client: 1, 2, …
    pub fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Relaxed) + 1
    }

    /// Adds a client.
    pub fn add(&self, client: Arc<ClientInfo>) {
        self.by_id.lock().insert(client.id, client);
    }

    /// Removes a client, and what it took.
    pub fn remove(&self, client: &ClientInfo) {
        self.by_id.lock().remove(&client.id);
        self.account_as(client, 0);
    }

    /// Ends a client: from now on it is in no list, runs no command and is given nothing that it
    /// waits for. Its thread still has to close the connection. False: somebody else has ended it
    /// before.
    ///
    /// The link to this node's primary stays in the list, since it connects again.
    pub fn kill(&self, client: &ClientInfo) -> bool {
        self.kill_listed(&mut self.by_id.lock(), client)
    }

    /// As [`Clients::kill`], with the list at hand.
    pub(crate) fn kill_listed(
        &self,
        by_id: &mut BTreeMap<u64, Arc<ClientInfo>>,
        client: &ClientInfo,
    ) -> bool {
        if client.kind() == ClientKind::Primary {
            return !client.killed.swap(true, AcqRel);
        }
        client.killed.store(true, Release);
        self.account_as(client, 0);
        by_id.remove(&client.id).is_some()
    }

    /// A client by its id.
    pub fn get(&self, id: u64) -> Option<Arc<ClientInfo>> {
        self.by_id.lock().get(&id).cloned()
    }

    /// The number of clients.
    pub fn len(&self) -> usize {
        self.by_id.lock().len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The clients that a filter means, by id.
    pub fn matching(&self, filter: &ClientFilter, now: u64) -> Vec<Arc<ClientInfo>> {
        self.by_id.lock().values().filter(|client| filter.matches(client, now)).cloned().collect()
    }

    /// The clients that have authenticated as one of these, by id.
    pub(crate) fn of_users(&self, names: &[&[u8]]) -> BTreeMap<u64, Arc<ClientInfo>> {
        let names: BTreeSet<&[u8]> = names.iter().copied().collect();
        let is_of = |client: &ClientInfo| names.contains(client.names.lock().user_name());
        let clients = self.by_id.lock();
        clients.iter().filter(|(_, client)| is_of(client)).map(|(id, c)| (*id, c.clone())).collect()
    }

    /// The names of the users that have clients.
    pub(super) fn connected_users(&self) -> BTreeSet<Vec<u8>> {
        let clients = self.by_id.lock();
        clients.values().map(|client| client.names.lock().user_name().to_vec()).collect()
    }
}
