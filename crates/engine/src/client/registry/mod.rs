//! The clients of the server, as CLIENT LIST and CLIENT KILL see them.

mod filter;

pub use filter::ClientFilter;
pub(crate) use filter::Condition;

use crate::RecentPeak;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, AtomicU64, AtomicUsize,
    Ordering::{AcqRel, Acquire, Relaxed, Release},
};
use tessera_cluster::ClientWay;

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
}

/// The reply to a client that another one has unblocked.
pub const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// A client's waiting for replicas (WAIT). Its own thread begins and ends it; CLIENT UNBLOCK, on
/// any thread, asks for the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AckWait {
    /// It does not wait.
    None,
    /// The client waits.
    Waiting,
    /// It is to be answered as if its time were up.
    TimeOut,
    /// It is to be answered with an error.
    Fail,
}

const ACK_WAITS: [AckWait; 4] = [AckWait::None, AckWait::Waiting, AckWait::TimeOut, AckWait::Fail];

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
        if self.user.is_empty() { crate::client::acl::DEFAULT } else { &self.user }
    }
}

/// The public state of a client. The connection's thread stores; any thread reads.
#[derive(Debug)]
pub struct ClientInfo {
    /// CLIENT ID.
    pub id: u64,
    /// The peer's address, `ip:port` or `path:0`.
    pub addr: String,
    /// The local address.
    pub laddr: String,
    /// The file descriptor.
    pub fd: i32,
    /// Whether the client connected over the unix socket or loopback.
    pub local: bool,
    /// Whether it is a unix socket.
    pub unix: bool,
    /// Whether it is connected over TLS: it then gets TLS ports.
    pub tls: bool,
    /// Whether it is connected to the admin port.
    pub admin: bool,
    /// The I/O thread that owns the connection.
    thread: AtomicUsize,
    /// The number that this thread has given the connection.
    pub place: AtomicUsize,
    /// When it connected, Unix ms.
    pub created: u64,
    /// When it last sent or took something, Unix ms.
    pub last_active: AtomicU64,
    /// Its last command: an index into the command table plus 1, 0 if none.
    pub last_command: AtomicUsize,
    /// The selected database.
    pub db: AtomicUsize,
    /// The protocol version: 2 or 3.
    pub resp: AtomicUsize,
    /// Bytes waiting to be parsed.
    pub query_bytes: AtomicUsize,
    /// Bytes of an unfinished command that are parsed.
    pub parsed_bytes: AtomicUsize,
    /// Bytes that the buffer with both takes.
    pub query_room: AtomicUsize,
    /// Bytes waiting to be sent.
    pub reply_bytes: AtomicUsize,
    /// Bytes that the buffer with these takes.
    pub reply_room: AtomicUsize,
    /// Bytes of the log that a replica was not sent yet. All replicas share that memory.
    pub stream_bytes: AtomicUsize,
    /// Bytes received.
    pub total_in: AtomicU64,
    /// Bytes sent.
    pub total_out: AtomicU64,
    /// Commands run.
    pub commands: AtomicU64,
    /// CLIENT NO-EVICT.
    pub no_evict: AtomicBool,
    /// CLIENT NO-TOUCH.
    pub no_touch: AtomicBool,
    /// CLIENT IMPORT-SOURCE.
    pub(crate) import_source: AtomicBool,
    /// It is the source of a slot migration.
    pub(crate) brings_slots: AtomicBool,
    /// CLIENT CAPA redirect.
    pub(crate) takes_redirects: AtomicBool,
    /// READONLY.
    pub readonly: AtomicBool,
    /// MONITOR.
    pub monitors: AtomicBool,
    /// Waiting in a blocking command, for replicas, or for the end of a pause.
    pub blocked: AtomicBool,
    /// How far waiting for replicas (WAIT) has come, as a number of [`AckWait`].
    ack_wait: AtomicU8,
    /// Commands queued since MULTI; -1 outside a transaction.
    pub multi: AtomicI64,
    /// Bytes that these take.
    pub multi_bytes: AtomicUsize,
    /// Keys of WATCH.
    pub watching: AtomicUsize,
    /// Bytes that these take.
    pub watching_bytes: AtomicUsize,
    /// The client's subscription counts: channels, patterns, shard channels.
    pub(crate) subscribed: [AtomicUsize; 3],
    /// Bytes that these names, and the prefixes of CLIENT TRACKING, take.
    pub(crate) subscribed_bytes: AtomicUsize,
    /// The client to which messages of client-side caching go, 0 for itself; -1: there are none.
    redirect: AtomicI64,
    /// The letters that CLIENT LIST shows for client-side caching, as bits.
    tracking: AtomicU8,
    /// The client's share in [`Clients::memory`].
    pub(crate) accounted: AtomicUsize,
    /// To be disconnected by its thread; set by [`Clients::kill`].
    pub killed: AtomicBool,
    /// The kind, as a number of [`ClientKind`].
    kind: AtomicUsize,
    /// The client's waiter in a blocking command.
    pub(crate) waiter: Mutex<Option<Arc<crate::Waiter>>>,
    /// Names; changed rarely.
    pub names: Mutex<ClientNames>,
}

const KINDS: [ClientKind; 4] =
    [ClientKind::Normal, ClientKind::Replica, ClientKind::Primary, ClientKind::PubSub];

/// It has tracking, its redirection is broken, it is in BCAST mode.
const TRACKING_LETTERS: [char; 3] = ['t', 'R', 'B'];
const BROKEN: u8 = 2;

impl ClientInfo {
    /// How it is connected: it gets addresses of the same kind.
    pub fn way(&self) -> ClientWay {
        let ipv6 = self.addr.starts_with('[') && !self.addr.starts_with("[::ffff:");
        ClientWay { tls: self.tls, ipv6 }
    }

    /// Lets others see what the client has asked for with CLIENT TRACKING.
    pub(crate) fn note_tracking(&self, mode: Option<&crate::push::tracking::Mode>) {
        self.redirect.store(mode.map_or(-1, |mode| mode.redirect as i64), Relaxed);
        let letters = mode.map_or(0, |mode| 1 | u8::from(mode.prefixes.is_some()) << 2);
        self.tracking.store(letters, Relaxed);
    }

    /// The client to which its messages are redirected is gone.
    pub(crate) fn note_broken_redirect(&self) {
        self.tracking.fetch_or(BROKEN, Relaxed);
    }

    /// Whether that was noted.
    pub(crate) fn has_broken_redirect(&self) -> bool {
        self.tracking.load(Relaxed) & BROKEN != 0
    }

    /// The I/O thread that owns the connection.
    pub fn thread(&self) -> usize {
        self.thread.load(Relaxed)
    }

    /// Notes that another thread owns the connection ([`crate::Session::may_change_thread`]).
    pub fn set_thread(&self, thread: usize) {
        self.thread.store(thread, Relaxed);
    }

    /// A client which connects at `now` (Unix ms).
    pub fn new(id: u64, addr: String, laddr: String, fd: i32, thread: usize, now: u64) -> Self {
        ClientInfo {
            id,
            addr,
            laddr,
            fd,
            local: false,
            unix: false,
            tls: false,
            admin: false,
            thread: thread.into(),
            place: AtomicUsize::new(0),
            created: now,
            last_active: AtomicU64::new(now),
            last_command: AtomicUsize::new(0),
            db: AtomicUsize::new(0),
            resp: AtomicUsize::new(2),
            query_bytes: AtomicUsize::new(0),
            parsed_bytes: AtomicUsize::new(0),
            query_room: AtomicUsize::new(0),
            reply_bytes: AtomicUsize::new(0),
            stream_bytes: AtomicUsize::new(0),
            reply_room: AtomicUsize::new(0),
            total_in: AtomicU64::new(0),
            total_out: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            no_evict: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            import_source: AtomicBool::new(false),
            brings_slots: AtomicBool::new(false),
            takes_redirects: AtomicBool::new(false),
            readonly: AtomicBool::new(false),
            monitors: AtomicBool::new(false),
            blocked: AtomicBool::new(false),
            ack_wait: AtomicU8::new(AckWait::None as u8),
            multi: AtomicI64::new(-1),
            multi_bytes: AtomicUsize::new(0),
            watching: AtomicUsize::new(0),
            watching_bytes: AtomicUsize::new(0),
            subscribed: Default::default(),
            subscribed_bytes: AtomicUsize::new(0),
            redirect: AtomicI64::new(-1),
            tracking: AtomicU8::new(0),
            accounted: AtomicUsize::new(0),
            killed: AtomicBool::new(false),
            kind: AtomicUsize::new(0),
            waiter: Mutex::default(),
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

    /// How far waiting for replicas has come.
    pub fn ack_wait(&self) -> AckWait {
        ACK_WAITS[usize::from(self.ack_wait.load(Relaxed))]
    }

    /// The client begins to wait for replicas.
    pub fn begin_ack_wait(&self) {
        self.blocked.store(true, Relaxed);
        self.ack_wait.store(AckWait::Waiting as u8, Relaxed);
    }

    /// The client does not wait any more; how far it had come.
    pub fn end_ack_wait(&self) -> AckWait {
        self.blocked.store(false, Relaxed);
        ACK_WAITS[usize::from(self.ack_wait.swap(AckWait::None as u8, Relaxed))]
    }

    /// Asks that a client does not wait for replicas any longer; false if it does not wait, or
    /// somebody has asked already.
    pub fn cut_ack_wait(&self, end: AckWait) -> bool {
        let waiting = AckWait::Waiting as u8;
        self.ack_wait.compare_exchange(waiting, end as u8, Relaxed, Relaxed).is_ok()
    }

    /// Whether the client was ended by [`Clients::kill`].
    #[inline]
    pub fn is_killed(&self) -> bool {
        self.killed.load(Acquire)
    }

    /// Whether the client waits for keys, and nobody has taken it upon himself to answer it.
    pub fn is_waiting(&self) -> bool {
        self.waiter.lock().is_some()
    }

    /// The line of CLIENT LIST, without line break.
    pub fn line(&self, now: u64) -> String {
        let names = self.names.lock().clone();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (query, stream) = (self.query_bytes.load(Relaxed), self.stream_bytes.load(Relaxed));
        let reply = self.reply_bytes.load(Relaxed) + stream;
        // Other clients' lines stay those of Redis 7.2, which has no such field.
        let capabilities = if self.takes_redirects.load(Relaxed) { " capa=r" } else { "" };
        let parsed = self.parsed_bytes.load(Relaxed);
        let query_free = self.query_room.load(Relaxed).saturating_sub(query + parsed);
        let reply_room = self.reply_room.load(Relaxed);
        let multi_bytes = self.multi_bytes.load(Relaxed);
        let [sub, psub, ssub] = self.subscribed.each_ref().map(|count| count.load(Relaxed));
        let command = crate::commands::name_of(self.last_command.load(Relaxed));
        format!(
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={}{capabilities} db={} sub={sub} psub={psub} ssub={ssub} multi={} watch={} \
             qbuf={query} qbuf-free={query_free} argv-mem={parsed} multi-mem={multi_bytes} rbs={reply_room} rbp={reply_room} obl=0 oll=0 omem={reply} \
             tot-mem={} events=r cmd={command} user={} redir={} resp={} lib-name={} lib-ver={} tot-net-in={} \
             tot-net-out={} tot-cmds={}",
            self.id,
            self.addr,
            self.laddr,
            self.fd,
            text(&names.name),
            now.saturating_sub(self.created) / 1000,
            now.saturating_sub(self.last_active.load(Relaxed)) / 1000,
            self.flags(),
            self.db.load(Relaxed),
            self.multi.load(Relaxed),
            self.watching.load(Relaxed),
            self.memory() + stream,
            text(names.user_name()),
            self.redirect.load(Relaxed),
            self.resp.load(Relaxed),
            text(&names.library),
            text(&names.library_version),
            self.total_in.load(Relaxed),
            self.total_out.load(Relaxed),
            self.commands.load(Relaxed),
        )
    }

    /// The letters of CLIENT LIST.
    fn flags(&self) -> String {
        let mut flags = String::new();
        if self.monitors.load(Relaxed) {
            flags.push('O');
        }
        match self.kind() {
            ClientKind::Replica => flags.push('S'),
            ClientKind::Primary => flags.push('M'),
            ClientKind::PubSub => flags.push('P'),
            ClientKind::Normal => {}
        }
        if self.multi.load(Relaxed) >= 0 {
            flags.push('x');
        }
        if self.blocked.load(Relaxed) {
            flags.push('b');
        }
        let tracking = self.tracking.load(Relaxed);
        for (at, letter) in TRACKING_LETTERS.into_iter().enumerate() {
            if tracking & 1 << at != 0 {
                flags.push(letter);
            }
        }
        for (set, letter) in [
            (&self.killed, 'c'),
            (&self.readonly, 'r'),
            (&self.no_evict, 'e'),
            (&self.no_touch, 'T'),
            (&self.import_source, 'I'),
            (&self.brings_slots, 'i'),
        ] {
            if set.load(Relaxed) {
                flags.push(letter);
            }
        }
        if self.unix {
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
    /// The link to this node's primary stays in the list, since it connects anew.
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
}
