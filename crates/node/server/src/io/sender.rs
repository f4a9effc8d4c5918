//! The primary's side of a replica's connection: the driver of [`Sender`].
//!
//! It lives on the connection's own I/O thread. A full synchronization's payload comes from the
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
use tessera_engine::{ClientInfo, ClientKind, Engine, Mode, Transfer, TransferId};
use tessera_log::{CannotServe, ReplId};
use tessera_replication::{
    Contents, Progress, ReplicaSession, SendError, Sender, SenderEffect, Sent, SessionEvent,
    SessionState, SyncConditions, SyncPermission, TakeOverError,
};
use tessera_slot::{Millis, Offset};

/// Bytes sent to one replica in one iteration, so that its stream does not keep clients waiting.
const ITERATION_BYTES: usize = 4 << 20;
/// The time between two measurements of a replica's progress, in milliseconds.
const MEASURE_EVERY: u64 = 50;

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
    measured_at: Millis,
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
        socket: &ClientSocket,
    ) -> Result<bool, Errno> {
        let Some(log) = self.inner.take_stream() else { return Ok(false) };
        self.stream = Some(server.streams.add(client, socket, log)?);
        Ok(true)
    }

    fn new(server: &Server, now: Millis) -> ReplicaSender {
        let own_id = server.cluster.as_ref().map(|cluster| cluster.id());
        let session = ReplicaSession::new(now, timeout_ms(&server.engine.config()));
        ReplicaSender {
            inner: Sender::new(session.with_own_id(own_id), (*server.engine.log).clone()),
            measured_at: now,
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

    /// Whether its stream has begun, and goes to a node of a cluster.
    pub(crate) fn streams_to_node(&self) -> bool {
        self.stream.is_some() && self.inner.session.node_id().is_some()
    }

    /// An empty line came: the replica is alive.
    pub(crate) fn sign_of_life(&mut self) {
        self.signs = true;
    }

    /// Bytes that wait to be sent, as far as `client-output-buffer-limit replica` counts them: the
    /// log that is kept in memory for this replica.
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
    let sender = conn.sender.get_or_insert_with(|| Box::new(ReplicaSender::new(server, now)));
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
    let cluster = server.cluster.as_ref();
    let named = cluster.zip(sender.inner.session.node_id());
    let conditions = SyncConditions {
        is_failing_over: server.failover.is_in_progress(),
        is_arbiter: cluster.is_some() && server.engine.config().cluster.arbiter,
        may_be_mistaken: named
            .is_some_and(|(cluster, replica)| cluster.may_be_mistaken_by(replica)),
        lends_log: named.is_some_and(|(cluster, replica)| cluster.may_lend_log_to(replica)),
        is_own_link_down: !server.receiver.is_link_usable(),
        withholds_data: cluster.is_some_and(|cluster| cluster.withholds_data()),
    };
    if !matches!(conditions.permission(), SyncPermission::Granted | SyncPermission::ResumeOnly) {
        return conditions.permission();
    }
    if let Err(name) = sender.missing.admit(&server.engine, &sender.inner.session) {
        limited!(warn, "A replica gets no resync: {}", lacks(name));
        return SyncPermission::LacksType(name);
    }
    sender.inner.resumable_from = sender.missing.resumable_from();
    conditions.permission()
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

/// Moves a synchronization on: called every iteration. The connection may be in any state, since a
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
    if now.since(sender.measured_at) >= MEASURE_EVERY {
        sender.measured_at = now;
        note_transfer(server, sender, &conn.session.info, now);
    }
    carry_out(server, conn, thread, now, effects)
}

/// Shows the progress of a resync or a backup in INFO, and logs it if it cannot finish.
fn note_transfer(server: &Server, sender: &mut ReplicaSender, client: &ClientInfo, now: Millis) {
    let measured = match &sender.stream {
        Some(stream) => stream.inspect(|stream| sender.inner.measure(now, Some(stream))),
        None => sender.inner.measure(now, None),
    };
    let id = TransferId::Client(client.id);
    let Some((kind, report)) = measured else { return server.engine.transfers.remove(id) };
    let peer = match server.replicas.get(client.id).map(|replica| replica.endpoint()) {
        Some((ip, port @ 1..)) if ip.contains(':') => format!("[{ip}]:{port}"),
        Some((ip, port @ 1..)) => format!("{ip}:{port}"),
        _ => client.socket.addr.clone(),
    };
    let transfer = Transfer { kind, peer, node: sender.inner.session.node_id(), report };
    if let Some(warning) = server.engine.transfers.set(id, transfer) {
        tracing::warn!("{warning}");
    }
}

fn carry_out(
    server: &Arc<Server>,
    conn: &mut Conn,
    thread: usize,
    now: Millis,
    effects: Vec<SenderEffect>,
) -> Next {
    let mut next = Next::Stay;
    let mut effects = std::collections::VecDeque::from(effects);
    while let Some(effect) = effects.pop_front() {
        let Some(sender) = &mut conn.sender else { return next };
        let (client, stats) = (&conn.session.info, server.engine.stats.thread(thread));
        let addr = &client.socket.addr;
        match effect {
            SenderEffect::Acknowledged(node, ack) => {
                server.change_commit(thread, |commit, local| {
                    commit.acknowledged(client.id, node, ack, local);
                })
            }
            SenderEffect::Busy => server.commits.with(|it| it.note_busy(client.id, time::boot())),
            SenderEffect::AckRequested => server.receiver.request_ack(),
            SenderEffect::Resumed(offset, lag) => {
                stats.bump(|stats| &stats.partial_syncs, 1);
                limited!(
                    info,
                    "Partial resynchronization request from {addr} accepted. Sending {lag} bytes \
                     of backlog starting from offset {}.",
                    offset.0 + 1
                );
                become_replica(server, client, thread, true);
            }
            SenderEffect::NotResumed(offset, reason) => {
                stats.bump(|stats| &stats.refused_partial_syncs, 1);
                limited!(info, "Partial resynchronization not accepted: {reason}");
                warn_of_loss(&server.engine, reason, offset, addr);
            }
            SenderEffect::TakeOver(id) => match take_over(server, thread, id, addr) {
                Ok(done) => sender.takes_over = Some(done),
                Err(reason) => {
                    let mut more = Vec::new();
                    sender.inner.handle(now, SessionEvent::TookOver(Err(reason)), &mut more);
                    effects.extend(more);
                }
            },
            SenderEffect::NeedsResync(node) => {
                server.change_commit(thread, |commit, local| commit.needs_resync(node, local.now));
            }
            SenderEffect::StartSnapshot { eof_capable, contents } => {
                stats.bump(|stats| &stats.full_syncs, 1);
                limited!(info, "Full resync requested by replica {addr}");
                request_snapshot(server, sender, thread, eof_capable, contents);
                become_replica(server, client, thread, contents.has_stream);
            }
            SenderEffect::Streaming => {
                limited!(info, "Synchronization with replica {addr} succeeded");
                server.forget_asking();
            }
            SenderEffect::Close(fault) => {
                limited!(warn, "Disconnecting replica {addr}: {fault}");
                next = Next::Close;
            }
        }
    }
    note_status(server, conn, thread, now);
    next
}

fn request_snapshot(
    server: &Server,
    sender: &mut ReplicaSender,
    thread: usize,
    eof_capable: bool,
    contents: Contents,
) {
    let (engine, mailbox) = (&server.engine, Arc::clone(&server.mailboxes[thread]));
    let config = engine.config();
    // Without a mark at its end the payload goes through a file.
    let is_direct = eof_capable && (config.replication.repl_diskless_sync || contents.is_cut);
    let versions = versions_for(sender.inner.session.software(), engine, &config);
    let pipe = server.snapshots.request(engine, is_direct, contents, versions, mailbox);
    sender.inner.await_payload(pipe);
}

/// Warns if the full synchronization of a replica at `offset` drops writes that this node lacks.
fn warn_of_loss(engine: &Engine, reason: CannotServe, offset: Offset, addr: &str) {
    let mine = match reason {
        CannotServe::BeyondSecondId { until } => until,
        // The replica comes from another shard, whose offsets mean nothing here. The cluster core
        // looks after the replicas of a primary that has restarted with less data.
        CannotServe::OtherLog | CannotServe::Inactive
            if engine.mode().intersects(Mode::CLUSTER) =>
        {
            return;
        }
        _ => engine.log.offset(),
    };
    if offset > mine {
        limited!(
            warn,
            "DATA LOSS: replica {addr} has {} bytes of writes that this server lacks (offset \
             {offset} against {mine}). The full synchronization replaces all of its data. If this \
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
fn become_replica(server: &Server, client: &ClientInfo, thread: usize, has_stream: bool) {
    if client.kind() != ClientKind::Replica {
        client.set_kind(ClientKind::Replica);
        server.note_sender_thread(thread, true);
    }
    if has_stream {
        server.engine.log.set_replicated(true);
    }
}

/// Tells WAIT, INFO and min-replicas-to-write how far the replica is.
fn note_status(server: &Server, conn: &Conn, thread: usize, now: Millis) {
    let Some(sender) = &conn.sender else { return };
    if let Some(status) = sender.inner.status(now) {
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
