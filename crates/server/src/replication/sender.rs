//! The primary's side of a replica's connection: the driver of [`Sender`].
//!
//! It lives on the connection's own I/O thread. A full synchronisation's payload comes from the
//! snapshot thread through a [`Pipe`]; the stream comes from the log, whose reader stands at the
//! snapshot's moment from the start. Once it has begun, other threads send it too (`stream.rs`).

use crate::io::Conn;
use crate::net::socket::ClientSocket;
use crate::persistence::snapshots::{Pipe, versions_for};
use crate::replication::modules::{MissingTypes, lacks};
use crate::replication::stream::{Stream, StreamState};
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use rustix::io::Errno;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use tessera_config::Config;
use tessera_engine::{ClientInfo, ClientKind, Engine, Mode};
use tessera_log::{CannotServe, ReplId};
use tessera_replication::{
    Progress, ReplicaSession, SendError, Sender, Sent, SessionEffect, SessionEvent, SessionState,
    SyncPermission, TakeOverError,
};
use tessera_slot::{Millis, NodeId, Offset};

/// Bytes sent to one replica in one iteration, so that its stream does not keep clients waiting.
const ITERATION_BYTES: usize = 4 << 20;

/// The sender of one replica's snapshot and stream.
pub(crate) struct ReplicaSender {
    inner: Sender<Pipe>,
    /// The stream, once other threads may send it.
    stream: Option<Arc<Stream>>,
    signs: bool,
    /// This node is taking over from the other side; set when it has.
    takes_over: Option<Arc<AtomicBool>>,
    /// The module types that the replica may lack.
    missing: MissingTypes,
}

impl ReplicaSender {
    /// Lets others send the stream of this sender, if it has one by now. Whether they could not
    /// before, and can.
    ///
    /// # Errors
    /// If the process has no descriptor for it. The connection is to be closed then, since nobody
    /// would tell its thread of what is written by others; the replica comes again and resumes.
    pub(crate) fn share_stream(
        &mut self,
        server: &Server,
        client: Arc<ClientInfo>,
        thread: usize,
        socket: &ClientSocket,
    ) -> Result<bool, Errno> {
        let Some(log) = self.inner.take_stream() else { return Ok(false) };
        self.stream = Some(server.streams.add(client, thread, socket, log)?);
        Ok(true)
    }

    fn new(now: Millis, timeout_ms: u64, own_id: Option<NodeId>) -> ReplicaSender {
        let inner = Sender::new(ReplicaSession::new(now, timeout_ms).with_own_id(own_id));
        ReplicaSender {
            inner,
            stream: None,
            signs: false,
            takes_over: None,
            missing: MissingTypes::default(),
        }
    }

    /// Whether this node is taking over from the other side, which is no replica yet.
    pub(crate) fn is_taking_over(&self) -> bool {
        self.takes_over.is_some()
    }

    /// An empty line came: the replica is alive.
    pub(crate) fn sign_of_life(&mut self) {
        self.signs = true;
    }

    /// Bytes that wait to be sent, as far as `client-output-buffer-limit replica` counts them: the
    /// log that is kept for this replica.
    pub(crate) fn pending(&self) -> u64 {
        self.inner.pending() + self.stream.as_ref().map_or(0, |stream| stream.lag())
    }

    /// The traffic that any thread has sent to the replica since the last call.
    pub(crate) fn take_sent(&mut self) -> Sent {
        let of_stream = self.stream.as_ref().map(|stream| stream.take_sent());
        self.inner.take_sent().and(of_stream.unwrap_or_default())
    }

    /// The stream that other threads may send too.
    pub(crate) fn stream(&self) -> Option<Arc<Stream>> {
        self.stream.clone()
    }

    /// Sends what there is. False if the socket takes no more for now. `held`: the stream, if
    /// others may send it.
    ///
    /// # Errors
    /// Why the connection is to be closed.
    pub(crate) fn send(
        &mut self,
        socket: &mut ClientSocket,
        held: Option<&mut StreamState>,
        now: Millis,
    ) -> Result<bool, SendError<Errno>> {
        if self.inner.send(now, |bytes| socket.send(bytes), ITERATION_BYTES)? != Progress::All {
            return Ok(false);
        }
        let Some(held) = held else { return Ok(true) };
        held.is_open = true;
        Ok(held.log.send(|bytes| socket.send(bytes), ITERATION_BYTES)? == Progress::All)
    }
}

/// Carries out REPLCONF, PSYNC or SYNC of a connection.
pub(crate) fn command(
    server: &Arc<Server>,
    conn: &mut Conn,
    thread: usize,
    now: Millis,
    command: &[Vec<u8>],
) {
    let timeout = timeout_ms(&server.engine.config());
    let own_id = || server.cluster.as_ref().map(|cluster| cluster.id());
    let sender =
        conn.sender.get_or_insert_with(|| Box::new(ReplicaSender::new(now, timeout, own_id())));
    if sender.missing.used().is_some() {
        // Its acknowledgement may cover a command that it has passed over. `pump` disconnects it.
        return;
    }
    let args: Vec<&[u8]> = command[1..].iter().map(Vec::as_slice).collect();
    let event = match command[0].to_ascii_lowercase().as_slice() {
        b"replconf" => SessionEvent::Replconf(&args),
        b"psync" => SessionEvent::Psync(&args, permission(server, sender)),
        _ => SessionEvent::Sync(permission(server, sender)),
    };
    let mut effects = Vec::new();
    sender.inner.handle(now, event, &mut effects);
    if carry_out(server, conn, thread, now, effects) == Next::Close {
        conn.state = crate::io::State::Closing;
    }
}

fn permission(server: &Server, sender: &mut ReplicaSender) -> SyncPermission {
    let replica = sender.inner.session.node_id();
    if server.failover.is_in_progress() {
        return SyncPermission::FailingOver;
    }
    if server.cluster.is_some() && server.engine.config().cluster.arbiter {
        return SyncPermission::Arbiter;
    }
    let named = server.cluster.as_ref().zip(replica);
    if named.is_some_and(|(cluster, replica)| cluster.may_be_mistaken_by(replica)) {
        return SyncPermission::Mistaken;
    }
    let withholds = server.cluster.as_ref().is_some_and(|cluster| cluster.withholds_data());
    if !server.receiver.is_link_usable() || withholds {
        return SyncPermission::OwnLinkDown;
    }
    if let Err(name) = sender.missing.admit(&server.engine, &sender.inner.session) {
        limited!(warn, "A replica gets no resync: {}", lacks(name));
        return SyncPermission::LacksType(name);
    }
    SyncPermission::Granted
}

/// `repl-timeout` in milliseconds.
fn timeout_ms(config: &Config) -> u64 {
    u64::from(config.replication.repl_timeout) * 1000
}

/// Whether a replica's connection stays open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Next {
    /// The connection stays open.
    Stay,
    /// It is to be closed.
    Close,
}

/// Moves a synchronisation on: called every iteration. The connection may be in any state, since a
/// replica sends commands too; whoever closes it has to know in which.
pub(crate) fn pump(
    server: &Arc<Server>,
    conn: &mut Conn,
    thread: usize,
    now: Millis,
    config: &Config,
) -> Next {
    let Some(sender) = &mut conn.sender else { return Next::Stay };
    sender.missing.reconfigure(config);
    if let Some(name) = sender.missing.used() {
        limited!(warn, "Disconnecting replica {}: {}", conn.info().socket.addr, lacks(name));
        return Next::Close;
    }
    sender.inner.session.set_timeout(timeout_ms(config));
    let mut effects = Vec::new();
    if std::mem::take(&mut sender.signs) {
        sender.inner.handle(now, SessionEvent::Newline, &mut effects);
    }
    if sender.takes_over.as_ref().is_some_and(|done| done.load(Acquire)) {
        sender.takes_over = None;
        sender.inner.handle(now, SessionEvent::TookOver(Ok(())), &mut effects);
    }
    sender.inner.tick(now, crate::server::random_mark, &mut effects);
    if server.engine.mode().intersects(Mode::IN_SYNC)
        && let Some(stream) = &sender.stream
        && let Some(notice) =
            server.commits.with(|it| it.notice(conn.session.info.id, time::boot()))
    {
        stream.notify(notice);
    }
    carry_out(server, conn, thread, now, effects)
}

fn carry_out(
    server: &Arc<Server>,
    conn: &mut Conn,
    thread: usize,
    now: Millis,
    effects: Vec<SessionEffect>,
) -> Next {
    let mut next = Next::Stay;
    let mut effects = std::collections::VecDeque::from(effects);
    while let Some(effect) = effects.pop_front() {
        if let SessionEffect::Acknowledged(node, ack) = effect {
            let link = conn.info().id;
            server
                .change_commit(thread, |commit, local| commit.acknowledged(link, node, ack, local));
            continue;
        }
        let addr = conn.info().socket.addr.clone();
        let Some(sender) = &mut conn.sender else { return next };
        let mut more = Vec::new();
        match effect {
            SessionEffect::Send(_) => unreachable!("the sender keeps what it is to send"),
            SessionEffect::Acknowledged(..) => unreachable!("it is carried out above"),
            SessionEffect::AckRequested => server.receiver.request_ack(),
            SessionEffect::TryResume { offset, .. } if !sender.missing.may_resume(offset) => {
                sender.inner.handle(now, SessionEvent::NotResumable, &mut more);
            }
            SessionEffect::TryResume { id, offset } => {
                let resumed = sender.inner.resume(now, &server.engine.log, (id, offset), &mut more);
                note_resumed(&server.engine, thread, resumed, offset, &addr);
                become_replica(server, conn, thread);
            }
            SessionEffect::TakeOver { id } => match take_over(server, thread, id, &addr) {
                Ok(done) => sender.takes_over = Some(done),
                Err(reason) => {
                    sender.inner.handle(now, SessionEvent::TookOver(Err(reason)), &mut more);
                }
            },
            SessionEffect::StartFullSync { eof_capable, contents } => {
                server.engine.stats.thread(thread).bump(|stats| &stats.full_syncs, 1);
                limited!(info, "Full resync requested by replica {addr}");
                if let Some(node) = sender.inner.session.node_id() {
                    server.change_commit(thread, |commit, _| commit.needs_resync(node));
                }
                let mailbox = Arc::clone(&server.mailboxes[thread]);
                // Without a mark at its end the payload goes through a file.
                let config = server.engine.config();
                let is_direct =
                    eof_capable && (config.replication.repl_diskless_sync || contents.is_cut);
                let versions =
                    versions_for(sender.inner.session.software(), &server.engine, &config);
                let pipe = server.snapshots.request(is_direct, contents, versions, mailbox);
                sender.inner.await_payload(pipe);
                become_replica(server, conn, thread);
            }
            SessionEffect::StartStream => {
                limited!(info, "Synchronization with replica {addr} succeeded");
                server.forget_asking();
            }
            SessionEffect::Close(fault) => {
                limited!(warn, "Disconnecting replica {addr}: {fault}");
                next = Next::Close;
            }
        }
        effects.extend(more);
    }
    note_status(server, conn, thread, now);
    next
}

/// Counts and logs a request to resume at `offset`. `resumed`: the bytes that the replica lacks.
fn note_resumed(
    engine: &Engine,
    thread: usize,
    resumed: Result<u64, CannotServe>,
    offset: Offset,
    addr: &str,
) {
    let stats = engine.stats.thread(thread);
    match resumed {
        Ok(lag) => {
            stats.bump(|stats| &stats.partial_syncs, 1);
            limited!(
                info,
                "Partial resynchronization request from {addr} accepted. Sending {lag} bytes of backlog starting \
                 from offset {}.",
                offset.0 + 1
            );
        }
        Err(reason) => {
            stats.bump(|stats| &stats.refused_partial_syncs, 1);
            limited!(info, "Partial resynchronization not accepted: {reason}");
            warn_of_loss(engine, reason, offset, addr);
        }
    }
}

/// Warns if the full synchronisation of a replica at `offset` drops writes that this node lacks.
fn warn_of_loss(engine: &Engine, reason: CannotServe, offset: Offset, addr: &str) {
    let mine = match reason {
        CannotServe::BeyondSecondId { until } => until,
        _ => engine.log.offset(),
    };
    if offset > mine {
        limited!(
            warn,
            "DATA LOSS: replica {addr} has {} bytes of writes that this server lacks (offset \
             {offset} against {mine}). The full synchronisation replaces all of its data. If this \
             server has restarted without its data, run REPLICAOF NO ONE on the replica at once.",
            offset.0 - mine.0
        );
    }
}

/// This node becomes the primary, since its own hands over to it. What is given is set when that is
/// done.
fn take_over(
    server: &Arc<Server>,
    thread: usize,
    id: ReplId,
    from: &str,
) -> Result<Arc<AtomicBool>, TakeOverError> {
    tracing::info!("Failover request received for replid {id}.");
    if server.cluster.is_some() {
        return Err(TakeOverError::ClusterMode);
    }
    let identity = server.engine.log.identity();
    if server.receiver.shown().is_none() {
        // It has taken over already, and the reply was lost with the connection.
        let has_taken = identity.second.is_some_and(|second| second.id == id);
        let done = Arc::new(AtomicBool::new(true));
        return has_taken.then_some(done).ok_or(TakeOverError::IsPrimary);
    }
    if identity.id != id {
        return Err(TakeOverError::OtherLog);
    }
    let done = Arc::new(AtomicBool::new(false));
    let (taking, has_taken, from) = (Arc::clone(server), Arc::clone(&done), from.to_owned());
    // It waits until no command is under way, of which this is one.
    let started = std::thread::Builder::new().name("takeover".to_owned()).spawn(move || {
        crate::replication::role::set_primary(&taking, None);
        tracing::info!("PRIMARY MODE enabled (failover request from '{from}')");
        has_taken.store(true, Release);
        taking.mailboxes[thread].wake();
    });
    started.map(|_| done).map_err(|_| TakeOverError::NoThread)
}

/// From now on the connection is a replica's.
fn become_replica(server: &Server, conn: &mut Conn, thread: usize) {
    if conn.info().kind() != ClientKind::Replica {
        conn.info().set_kind(ClientKind::Replica);
        server.note_sender_thread(thread, true);
        server.engine.log.set_replicated(true);
    }
}

/// Tells WAIT, INFO and min-replicas-to-write how far the replica is.
fn note_status(server: &Server, conn: &Conn, thread: usize, now: Millis) {
    let Some(sender) = &conn.sender else { return };
    if let Some(status) = sender.inner.session.status(now) {
        let online = sender.inner.session.state() == SessionState::Online;
        if server.replicas.update(conn.info(), status, online) {
            if server.engine.mode().intersects(Mode::FEW_REPLICAS) {
                server.count_good_replicas(&server.engine.config());
            }
            // Somebody may be waiting for this very acknowledgement. This thread looks by itself.
            server.wake_threads(thread, |_| false);
        }
    }
}
