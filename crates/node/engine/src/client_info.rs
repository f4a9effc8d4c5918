//! The parts of a client's public state ([`ClientInfo`](crate::ClientInfo)), by subject.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, AtomicU64, AtomicUsize, Ordering::Relaxed,
};
use tessera_cluster::ClientWay;

/// How the client is connected.
#[derive(Debug)]
pub struct ClientSocket {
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
}

impl ClientSocket {
    /// How it is connected: it gets addresses of the same kind.
    pub fn way(&self) -> ClientWay {
        let ipv6 = self.addr.starts_with('[') && !self.addr.starts_with("[::ffff:");
        ClientWay { tls: self.tls, ipv6 }
    }
}

/// The times and totals of the client's activity.
#[derive(Debug, Default)]
pub struct ClientActivity {
    /// When it connected, Unix ms.
    pub created: u64,
    /// When it last sent or took something, Unix ms.
    pub last_active: AtomicU64,
    /// Its last command: an index into the command table plus 1, 0 if none.
    pub last_command: AtomicUsize,
    /// Bytes received.
    pub total_in: AtomicU64,
    /// Bytes sent.
    pub total_out: AtomicU64,
    /// Commands run.
    pub commands: AtomicU64,
}

/// The sizes of the client's buffers.
#[derive(Debug, Default)]
pub struct ClientBuffers {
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
    /// Bytes of the fieldsets of HIMPORT.
    pub(crate) fieldset_bytes: AtomicUsize,
}

/// The options that the client has chosen.
#[derive(Debug, Default)]
pub struct ClientOptions {
    /// The selected database.
    pub db: AtomicUsize,
    /// The protocol version: 2 or 3.
    pub resp: AtomicUsize,
    /// CLIENT NO-EVICT.
    pub no_evict: AtomicBool,
    /// CLIENT NO-TOUCH.
    pub no_touch: AtomicBool,
    /// CLIENT IMPORT-SOURCE.
    pub import_source: AtomicBool,
    /// It is the source of a slot migration.
    pub(crate) brings_slots: AtomicBool,
    /// CLIENT CAPA redirect.
    pub takes_redirects: AtomicBool,
    /// READONLY.
    pub readonly: AtomicBool,
    /// MONITOR.
    pub monitors: AtomicBool,
    /// It is connected to the proxy port.
    pub(crate) is_proxied: AtomicBool,
    /// The peer has shown with PEER that it is a node of the cluster.
    pub is_node: AtomicBool,
}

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

/// The client's wait for keys, for replicas or for the end of a pause.
#[derive(Debug, Default)]
pub struct ClientWait {
    /// Waiting in a blocking command, for replicas, or for the end of a pause.
    pub blocked: AtomicBool,
    /// How far waiting for replicas (WAIT) has come, as a number of [`AckWait`].
    ack_wait: AtomicU8,
    /// The client's waiter in a blocking command.
    pub waiter: Mutex<Option<Arc<crate::Waiter>>>,
}

impl ClientWait {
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

    /// Whether the client waits for keys, and nobody has taken it upon himself to answer it.
    pub fn is_waiting(&self) -> bool {
        self.waiter.lock().is_some()
    }
}

/// The size of the client's transaction.
#[derive(Debug, Default)]
pub struct ClientTransaction {
    /// Commands queued since MULTI; -1 outside a transaction.
    pub queued: AtomicI64,
    /// Bytes that these take.
    pub queued_bytes: AtomicUsize,
    /// Keys of WATCH.
    pub watching: AtomicUsize,
    /// Bytes that these take.
    pub watching_bytes: AtomicUsize,
}

/// The size of the client's subscriptions.
#[derive(Debug, Default)]
pub(crate) struct ClientSubscriptions {
    /// The client's subscription counts: channels, patterns, shard channels.
    pub(crate) counts: [AtomicUsize; 3],
    /// Bytes that these names, and the prefixes of CLIENT TRACKING, take.
    pub(crate) bytes: AtomicUsize,
}

/// It has tracking, its redirection is broken, it is in BCAST mode.
pub(crate) const TRACKING_LETTERS: [char; 3] = ['t', 'R', 'B'];
const BROKEN: u8 = 2;

/// The client's CLIENT TRACKING, as other clients see it.
#[derive(Debug)]
pub struct ClientTracking {
    /// The client to which messages of client-side caching go, 0 for itself; -1: there are none.
    pub(crate) redirect: AtomicI64,
    /// The letters that CLIENT LIST shows for client-side caching, as bits.
    pub(crate) letters: AtomicU8,
}

impl ClientTracking {
    /// Lets others see what the client has asked for with CLIENT TRACKING.
    pub(crate) fn note(&self, mode: Option<&crate::push::tracking::TrackingMode>) {
        self.redirect.store(mode.map_or(-1, |mode| mode.redirect as i64), Relaxed);
        let letters = mode.map_or(0, |mode| 1 | u8::from(mode.prefixes.is_some()) << 2);
        self.letters.store(letters, Relaxed);
    }

    /// The client to which its messages are redirected is gone.
    pub(crate) fn note_broken_redirect(&self) {
        self.letters.fetch_or(BROKEN, Relaxed);
    }

    /// Whether that was noted.
    pub fn has_broken_redirect(&self) -> bool {
        self.letters.load(Relaxed) & BROKEN != 0
    }
}
