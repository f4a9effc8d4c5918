//! The thread: connects, feeds what it receives to the state machine, and carries its effects out.

use super::gauge::Gauge;
use super::heartbeat::Heartbeat;
use super::{Primary, ReceiverHandle, ReceiverStatus};
use crate::net::outgoing::Route;
use crate::net::tls::Link;
use crate::server::Server;
use crate::system::logging::{Limit, limited};
use crate::system::ticks::Rate;
use crate::system::time;
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags};
use rustix::io::Errno;
use rustix::time::Timespec;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tessera_engine::{ClientInfo, ClientKind, Session};
use tessera_log::ReplId;
use tessera_platform::poll::Waker;
use tessera_replication::{
    CoreState, FollowEffect, FollowEvent, Follower, LinkConfig, LinkEffect, LinkFault,
};
use tessera_slot::{Millis, NodeId};
use tessera_transfer::Applier;

/// How long a read waits, so that timers and orders are seen.
const READ_WAIT: Duration = Duration::from_millis(250);
/// The same while what has come waits for the end of CLIENT PAUSE.
const HELD_WAIT: Duration = Duration::from_millis(50);
/// The same while an acknowledgement waits for the cluster core.
const CORE_WAIT: Duration = Duration::from_millis(1);
/// How long a connection may take to be made, or a write to be taken.
const TIMEOUT: Duration = Duration::from_secs(5);
const READ_BUFFER: usize = 256 << 10;
/// How often it is looked whether this replica keeps up, milliseconds.
const LOOK_AT_LEVEL: u64 = 1000;
/// Bytes that are read ahead while nothing is applied. Beyond that the primary keeps them.
const MOST_HELD: usize = 64 << 20;

/// A connection to the primary.
struct Connection {
    /// The heartbeat's thread writes to it too.
    link: Arc<Mutex<Link>>,
    /// Another descriptor of its socket, to watch it without the lock.
    socket: Arc<TcpStream>,
    /// Shows clients' threads how far its stream is applied.
    gauge: Arc<Gauge>,
}

/// The thread that follows a primary.
pub(crate) struct Receiver {
    pub(super) server: Arc<Server>,
    /// Its shard of the global lock and its counters.
    pub(super) thread: usize,
    /// The primary as a client of this node.
    pub(super) session: Session,
    /// The bytes of the stream that are not applied yet.
    pub(super) applier: Applier,
    /// Limits the lines about connections that fail: the first, then one in half a minute.
    failed_connections: Limit,
    pub(super) follower: Follower,
    pub(super) version: u64,
    primary: Primary,
    connection: Option<Connection>,
    pub(super) heartbeat: Arc<Heartbeat>,
    buffer: Vec<u8>,
    /// The payload of a full synchronization, as far as it has come and was not loaded.
    pub(super) payload: VecDeque<u8>,
    pub(super) payload_ended: bool,
    /// A command of the primary has failed: no connection is made (`halt.rs`).
    pub(super) is_halted: bool,
    /// It can go on behind that command without a full resync.
    pub(super) can_skip: bool,
    /// No connection is made before this time, and the wait after the next load that fails.
    pub(super) retry_at: Millis,
    pub(super) retry_delay_ms: u64,
    /// The disk had no room for the last payload, and none could be made.
    pub(super) lacks_disk: bool,
    /// The append-only file was on when the last payload began, so it should have a copy.
    pub(super) owes_base: bool,
    /// The last round of giving memory back that this thread took part in.
    purged: u64,
    /// When nearly all was applied that had come.
    level_at: Millis,
    /// The rate of the counter that times commands.
    pub(super) rate: Rate,
}

impl Receiver {
    /// The thread's function: follows whoever is wanted until it is asked to quit.
    pub(crate) fn run(server: Arc<Server>, thread: usize) {
        let mut purged = 0;
        let receiver = Arc::clone(&server.receiver);
        loop {
            let (primary, version) = {
                let mut state = receiver.state.lock();
                while state.taken == state.version && !state.quit {
                    receiver.changed.wait_for(&mut state, std::time::Duration::from_secs(1));
                    // After a promotion, the large values are still in this thread's heap.
                    parking_lot::MutexGuard::unlocked(&mut state, || {
                        server.purge.take_part(&mut purged)
                    });
                }
                if state.quit {
                    return;
                }
                state.taken = state.version;
                receiver.changed.notify_all();
                (state.wanted.clone(), state.version)
            };
            if let Some(primary) = primary {
                let receiver = Receiver::new(Arc::clone(&server), thread, primary, version);
                Arc::clone(&receiver.heartbeat).during(&server, || receiver.replicate());
            }
        }
    }

    pub(super) fn new(
        server: Arc<Server>,
        thread: usize,
        primary: Primary,
        version: u64,
    ) -> Receiver {
        let name = format!("{}:{}", primary.host, primary.port);
        let id = server.engine.clients.next_id();
        let info =
            Arc::new(ClientInfo::new(id, name, String::new(), -1, usize::MAX, time::unix().0));
        info.set_kind(ClientKind::Primary);
        server.engine.clients.add(Arc::clone(&info));
        let mut session = Session::new(info, true);
        session.is_primary = true;
        let log = &server.engine.log;
        let position = server.receiver.data().position(log);
        // A primary that grants to continue from there does not select again.
        session.db = log.stream_db() as usize;
        let node_id = server.cluster.as_ref().map(|cluster| cluster.id());
        let config = link_config(&server, node_id, primary.id);
        let follower = Follower::new(config, position, time::monotonic());
        Receiver {
            server,
            thread,
            session,
            applier: Applier::default(),
            failed_connections: Limit::new(1, 30_000),
            follower,
            version,
            primary,
            connection: None,
            heartbeat: Arc::default(),
            buffer: vec![0; READ_BUFFER],
            payload: VecDeque::new(),
            payload_ended: false,
            is_halted: false,
            can_skip: false,
            retry_at: Millis(0),
            retry_delay_ms: 0,
            lacks_disk: false,
            owes_base: false,
            purged: 0,
            rate: Rate::default(),
            level_at: time::monotonic(),
        }
    }

    /// Whether this primary is still the one to follow.
    pub(super) fn is_wanted(&self) -> bool {
        self.handle().is_current(self.version)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// Applies what came behind the payload while it was being loaded.
    pub(super) fn apply_received(&mut self) {
        if self.handle().begin_applying(self.version) {
            self.apply();
            self.server.receiver.end_applying();
        }
    }

    fn handle(&self) -> &ReceiverHandle {
        &self.server.receiver
    }

    fn replicate(mut self) {
        tracing::info!("Connecting to PRIMARY {}:{}", self.primary.host, self.primary.port);
        if self.handle().waker.get().is_none()
            && let Ok(waker) = Waker::new()
        {
            self.handle().waker.get_or_init(|| waker);
        }
        while self.is_wanted() {
            self.step();
            if self.follower.grant().is_some() {
                self.synchronise();
            }
        }
        self.handle().state.lock().socket = None;
        self.handle().gauges.end();
        self.server.engine.clients.remove(&self.session.info);
    }

    /// Does what is due, and reads once.
    pub(super) fn step(&mut self) {
        self.server.halt.wait();
        let config = self.follower.config_mut();
        *config = link_config(&self.server, config.node_id, config.primary_id);
        self.server.purge.take_part(&mut self.purged);
        self.acknowledge();
        let is_backing_off = !self.is_connected() && time::monotonic() < self.retry_at;
        if self.is_halted {
            self.resume_if_asked();
        } else if !is_backing_off {
            // Before the tick, which may make the next connection.
            if self.session.info.killed.swap(false, Relaxed) && self.is_connected() {
                self.lost("closed by CLIENT KILL");
            }
            self.event(FollowEvent::Tick, &[]);
        }
        if std::mem::take(&mut self.handle().state.lock().ack_requested) {
            self.event(FollowEvent::AckRequested, &[]);
        }
        if self.applier.is_held_back() {
            self.apply_received();
        }
        self.publish();
        if self.is_connected() && self.has_read_enough_ahead() {
            std::thread::sleep(HELD_WAIT);
            self.event(FollowEvent::Busy, &[]);
            return;
        }
        let Some(connection) = &self.connection else {
            let deadline =
                self.follower.link().deadline().filter(|_| !self.is_halted && !is_backing_off);
            let wait = deadline.map_or(50, |at| at.since(time::monotonic())).min(50);
            let mut state = self.server.receiver.state.lock();
            if state.version == self.version && !state.quit {
                let wait = Duration::from_millis(wait.max(1));
                self.server.receiver.changed.wait_for(&mut state, wait);
            }
            return;
        };
        // Woken, or late: the read itself does not wait then.
        let wait = match (self.follower.awaits_core(), self.applier.is_held_back()) {
            (true, _) => CORE_WAIT,
            (false, true) => HELD_WAIT,
            (false, false) => READ_WAIT,
        };
        if is_readable(connection, self.server.receiver.waker.get(), wait) {
            self.read();
        }
        self.note_level();
    }

    /// Reads once, and handles what has come.
    fn read(&mut self) {
        let Some(connection) = &self.connection else { return };
        let gauge = Arc::clone(&connection.gauge);
        gauge.begin();
        let mut buffer = std::mem::take(&mut self.buffer);
        let read = connection.link.lock().read_once(&mut buffer);
        match read {
            Ok(0) if self.session.info.is_killed() => {}
            Ok(0) => self.lost("closed by the primary"),
            Ok(count) => {
                let stats = self.server.engine.stats.thread(self.thread);
                stats.bump(|stats| &stats.net_repl_in, count as u64);
                self.session.info.activity.total_in.fetch_add(count as u64, Relaxed);
                self.received(&buffer[..count]);
            }
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted
                ) => {}
            Err(error) => self.lost(&error.to_string()),
        }
        self.buffer = buffer;
        gauge.end();
    }

    /// Whether nothing is being applied, and the primary is to keep the rest of its stream.
    fn has_read_enough_ahead(&self) -> bool {
        let bytes = self.applier.waiting();
        self.applier.is_held_back()
            && (bytes >= MOST_HELD || self.server.engine.lacks_room_for_lag(bytes as u64))
    }

    /// Notes, once a second, that this replica keeps up: less than one read waits in the socket. A
    /// busy primary sends so much between two looks that hardly ever nothing waits.
    fn note_level(&mut self) {
        let now = time::monotonic();
        if now.since(self.level_at) < LOOK_AT_LEVEL || self.applier.is_held_back() {
            return;
        }
        let Some(Connection { socket, .. }) = &self.connection else { return };
        if rustix::io::ioctl_fionread(socket).is_ok_and(|bytes| bytes < READ_BUFFER as u64) {
            self.level_at = now;
        }
    }

    /// Bytes came: handled only while this primary is still the one to follow.
    fn received(&mut self, bytes: &[u8]) {
        if self.handle().begin_applying(self.version) {
            self.event(FollowEvent::Received(bytes), bytes);
            self.apply();
            self.server.receiver.end_applying();
        }
    }

    pub(super) fn lost(&mut self, why: &str) {
        tracing::warn!("Connection with primary lost: {why}");
        self.drop_connection();
        self.event(FollowEvent::Closed, &[]);
        self.publish();
    }

    fn drop_connection(&mut self) {
        self.connection = None;
        self.handle().gauges.end();
        self.handle().state.lock().socket = None;
        // A command, or transaction, that was cut off is sent again.
        self.applier = Applier::default();
    }

    /// Hands an event to the state machine and carries out what it wants. `received` is what ranges
    /// are of. Returns its decision about the data, which is for `load.rs` to carry out.
    pub(super) fn event(
        &mut self,
        event: FollowEvent<'_>,
        received: &[u8],
    ) -> Option<FollowEffect> {
        let (mut effects, mut decision) = (VecDeque::from(self.effects_of(event)), None);
        while let Some(effect) = effects.pop_front() {
            let reply = match effect {
                FollowEffect::Link(effect) => self.carry_out(effect, received),
                FollowEffect::AskCore { gives_up } => Some(self.ask_core(gives_up)),
                FollowEffect::ReplaceData(_) | FollowEffect::KeepData | FollowEffect::DropData => {
                    decision = Some(effect);
                    None
                }
            };
            if let Some(event) = reply {
                effects.extend(self.effects_of(event));
            }
        }
        decision
    }

    pub(super) fn effects_of(&mut self, event: FollowEvent<'_>) -> Vec<FollowEffect> {
        let (now, mut effects) = (time::monotonic(), Vec::new());
        self.follower.handle(now, event, &mut self.server.receiver.state.lock().data, &mut effects);
        effects
    }

    fn ask_core(&self, gives_up: bool) -> FollowEvent<'static> {
        FollowEvent::Core(self.server.cluster.as_ref().map_or(CoreState::ABSENT, |cluster| {
            let has_given_up = gives_up && cluster.give_up_copy();
            let is_saving = self.is_core_saving();
            CoreState { has_given_up, is_replica: cluster.is_replica(), is_saving }
        }))
    }

    fn carry_out(&mut self, effect: LinkEffect, received: &[u8]) -> Option<FollowEvent<'static>> {
        match effect {
            LinkEffect::Connect => return Some(self.connect()),
            LinkEffect::Send(bytes) => {
                // A failed write shows in the next read.
                let send = |connection: &Connection| connection.link.lock().write_all(&bytes);
                if self.connection.as_ref().is_some_and(|connection| send(connection).is_ok()) {
                    self.session.info.activity.total_out.fetch_add(bytes.len() as u64, Relaxed);
                }
            }
            LinkEffect::BeginFullSync { id, offset, .. } => {
                self.server.failover.note_reply(true);
                tracing::info!("Full resync from primary: {id}:{offset}");
                self.payload.clear();
                self.payload_ended = false;
            }
            LinkEffect::Payload(range) => self.payload.extend(&received[range]),
            LinkEffect::PayloadHeld(bytes) => self.payload.extend(bytes),
            LinkEffect::EndPayload => self.payload_ended = true,
            LinkEffect::Resume { id } => {
                self.resume(id);
                self.server.failover.note_reply(true);
            }
            LinkEffect::Stream(range) => self.applier.receive(&received[range]),
            LinkEffect::Close(fault) => {
                match &fault {
                    // Tools look for this line.
                    LinkFault::Auth(reply) => {
                        tracing::warn!("Unable to AUTH to PRIMARY: {reply}")
                    }
                    _ => {
                        tracing::warn!("Link with primary {} given up: {fault}", self.primary.host)
                    }
                }
                if matches!(fault, LinkFault::Psync(_) | LinkFault::Protocol(_)) {
                    self.server.failover.note_reply(false);
                }
                self.drop_connection();
            }
        }
        None
    }

    fn connect(&mut self) -> FollowEvent<'static> {
        match self.open() {
            Ok((socket, link)) => {
                tracing::info!("PRIMARY <-> REPLICA sync started");
                let gauge = self.server.receiver.gauges.begin(Arc::clone(&socket));
                let link = Arc::new(Mutex::new(link));
                self.connection = Some(Connection { link, socket, gauge });
                FollowEvent::Connected
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => FollowEvent::Closed,
            Err(error) => {
                if let Some(left_out) =
                    self.failed_connections.admit(crate::system::time::monotonic())
                {
                    let Primary { host, port, .. } = &self.primary;
                    tracing::warn!(
                        "Error condition on socket for SYNC with {host}:{port}: {error}{left_out}"
                    );
                }
                FollowEvent::Closed
            }
        }
    }

    /// Opens a connection to the primary. An order to follow another node shuts its socket down.
    fn open(&self) -> io::Result<(Arc<TcpStream>, Link)> {
        let Primary { host, port, .. } = &self.primary;
        if host.is_empty() {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        let mut found = (host.as_str(), *port).to_socket_addrs()?;
        let addr = found.next().ok_or(ErrorKind::NotFound)?;
        // A primary that drops packets must not keep this node from following its successor.
        let is_wanted = || self.server.receiver.state.lock().version == self.version;
        let route = Route::to(addr, &self.server.engine.config());
        let socket = route.connect_while(TIMEOUT, is_wanted)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(READ_WAIT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let shared = Arc::new(socket.try_clone()?);
        match &mut *self.handle().state.lock() {
            state if state.version == self.version => state.socket = Some(Arc::clone(&shared)),
            _ => return Err(ErrorKind::Interrupted.into()),
        }
        if !self.server.engine.config().tls.replication {
            return Ok((shared, Link::plain(socket)));
        }
        let link = Link::encrypted(socket, &self.server.tls, TIMEOUT).map_err(|error| {
            self.handle().state.lock().socket = None;
            if !is_wanted() {
                return ErrorKind::Interrupted.into();
            }
            limited!(warn, "No TLS connection with primary {host}:{port}: {error}");
            error
        })?;
        Ok((shared, link))
    }

    fn resume(&mut self, id: ReplId) {
        tracing::info!("Successful partial resynchronization with primary.");
        // The link may have asked under the name from before a restart.
        if id != self.server.engine.log.identity().id {
            let mut global = self.server.engine.enter_exclusive();
            self.server.engine.log.shift_replication_id(id);
            self.server.persistence.aof.note_renamed(&self.server, &mut global);
            drop(global);
            self.server.disconnect_replicas();
        }
    }

    /// Shows how the link is.
    pub(super) fn publish(&self) {
        let now = time::monotonic();
        let link = self.follower.link().status(now);
        let mut state = self.handle().state.lock();
        if state.version == self.version {
            self.follower.note_link(now, &mut state.data);
            let last_io = state.data.last_io;
            let is_new = state.status.as_ref().map(|status| status.link.phase) != Some(link.phase);
            state.status = Some(ReceiverStatus {
                link,
                loading: self.follower.is_loading(),
                last_io,
                level_at: Some(self.level_at),
            });
            let is_streaming = state.status.as_ref().is_some_and(ReceiverStatus::is_up);
            if is_streaming && state.source != state.wanted {
                state.source = state.wanted.clone();
            }
            self.handle().note_stale(&state);
            drop(state);
            self.handle().gauges.set_streaming(is_streaming && !self.applier.is_held_back());
            let streaming = self.connection.as_ref().filter(|_| is_streaming);
            self.heartbeat.set_link(streaming.map(|connection| &connection.link));
            if is_new && let Some(cluster) = &self.server.cluster {
                cluster.look();
            }
        }
    }
}

impl ReceiverHandle {
    /// From now on this primary's bytes are applied, unless another one is wanted already.
    pub(super) fn begin_applying(&self, version: u64) -> bool {
        let mut state = self.state.lock();
        state.applying = state.version == version && !state.quit;
        state.applying
    }

    pub(super) fn end_applying(&self) {
        self.state.lock().applying = false;
        self.changed.notify_all();
    }

    /// As [`ReceiverHandle::begin_applying`], for a payload that replaces all data.
    pub(super) fn begin_loading(&self, version: u64) -> bool {
        let mut state = self.state.lock();
        state.loading = state.version == version && !state.quit;
        state.loading
    }

    pub(super) fn end_loading(&self) {
        self.state.lock().loading = false;
        self.changed.notify_all();
    }
}

/// Waits until there is something to read, the thread is woken, or the time is up.
fn is_readable(connection: &Connection, waker: Option<&Waker>, wait: Duration) -> bool {
    let Connection { link, socket, .. } = connection;
    if link.lock().has_read_ahead() {
        return true;
    }
    let watch = |fd| PollFd::from_borrowed_fd(fd, PollFlags::IN);
    let wake_ups = waker.map_or(socket.as_fd(), |waker| waker.descriptor().as_fd());
    let mut polled = [watch(socket.as_fd()), watch(wake_ups)];
    let wait = Timespec { tv_sec: 0, tv_nsec: wait.subsec_nanos().into() };
    let outcome = rustix::event::poll(&mut polled, Some(&wait));
    if let Some(waker) = waker
        && !polled[1].revents().is_empty()
    {
        waker.reset();
    }
    // An error shows in the read.
    !polled[0].revents().is_empty() || outcome.is_err_and(|error| error != Errno::INTR)
}

fn link_config(server: &Server, node_id: Option<NodeId>, primary_id: Option<NodeId>) -> LinkConfig {
    let config = server.engine.config();
    let replication = &config.replication;
    let (own_port, cluster_port) = match (config.tls.replication, config.tls.port) {
        (false, _) | (true, 0) => (config.network.port, config.cluster.announce_port),
        (true, port) => (port, config.cluster.announce_tls_port),
    };
    let listening_port = match (replication.replica_announce_port, cluster_port) {
        (0, 0) => own_port,
        (0, port) => port,
        (port, _) => port,
    };
    let some = |text: &String| (!text.is_empty()).then(|| text.clone());
    LinkConfig {
        listening_port,
        announce_ip: some(&replication.replica_announce_ip),
        node_id,
        primary_id,
        user: some(&replication.masteruser),
        password: replication.masterauth.reveal().map(<[u8]>::to_vec),
        version: crate::server::REPLICA_VERSION.to_owned(),
        types: tessera_types::modules::type_names().collect(),
        timeout_ms: u64::from(replication.repl_timeout) * 1000,
        fails_over: server.failover.is_in_progress(),
    }
}
