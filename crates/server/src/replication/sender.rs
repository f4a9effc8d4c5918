//! The primary's side of a replica's connection: the driver of [`ReplicaSession`].
//!
//! It lives on the connection's own I/O thread. A full synchronisation's payload comes from the
//! snapshot thread through a [`Pipe`]; the stream comes from the log, whose reader stands at the
//! snapshot's moment from the start. Once it has begun, other threads send it too (`stream.rs`).

use crate::io::Conn;
use crate::net::socket::ClientSocket;
use crate::persistence::snapshots::{Pipe, PipeContent, versions_for};
use crate::replication::stream::{Progress, SendError, Sent, Stream, StreamState};
use crate::server::Server;
use crate::system::logging::limited;
use rustix::io::Errno;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use tessera_config::Config;
use tessera_engine::{ClientInfo, ClientKind, Engine};
use tessera_log::{CannotServe, Reader, ReplId};
use tessera_replication::{
    Framing, ReplicaSession, SessionEffect, SessionEvent, SessionState, SyncPermission,
    TakeOverError,
};
use tessera_slot::{Millis, NodeId, Offset};

/// Bytes sent to one replica in one iteration, so that its stream does not keep clients waiting.
const ITERATION_BYTES: usize = 4 << 20;

/// The data that is sent to the replica next.
enum Stage {
    /// Nothing but replies.
    Talk,
    /// The snapshot has been asked for.
    Wanted(Arc<Pipe>),
    /// The payload is being sent.
    Payload { pipe: Arc<Pipe>, chunk: Arc<Vec<u8>>, sent: usize, reader: Reader },
    /// The payload is out, its acknowledgement is awaited.
    Loaded(Reader),
    /// The stream, before others may send it.
    Stream(Reader),
    /// The stream.
    Shared(Arc<Stream>),
}

/// The sender of one replica's snapshot and stream.
pub(crate) struct ReplicaSender {
    session: ReplicaSession,
    stage: Stage,
    /// The session's messages, which go before anything of the stage.
    outbox: Vec<u8>,
    outbox_sent: usize,
    signs: bool,
    /// Bytes sent to the replica which the thread's counters do not have yet, and in how many
    /// writes.
    sent: Sent,
    /// This node is taking over from the other side; set when it has.
    takes_over: Option<Arc<AtomicBool>>,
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
        match std::mem::replace(&mut self.stage, Stage::Talk) {
            Stage::Stream(reader) => {
                self.stage = Stage::Shared(server.streams.add(client, thread, socket, reader)?);
                Ok(true)
            }
            stage => {
                self.stage = stage;
                Ok(false)
            }
        }
    }

    fn new(now: Millis, timeout_ms: u64, own_id: Option<NodeId>) -> ReplicaSender {
        ReplicaSender {
            session: ReplicaSession::new(now, timeout_ms).with_own_id(own_id),
            stage: Stage::Talk,
            outbox: Vec::new(),
            outbox_sent: 0,
            signs: false,
            sent: Sent::default(),
            takes_over: None,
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
        let kept = match &self.stage {
            Stage::Payload { reader, .. } | Stage::Loaded(reader) | Stage::Stream(reader) => {
                reader.lag()
            }
            Stage::Shared(stream) => stream.lag(),
            // The log is kept from the moment of the snapshot on, however long the payload takes.
            Stage::Wanted(pipe) => pipe.lag(),
            Stage::Talk => 0,
        };
        kept + (self.outbox.len() - self.outbox_sent) as u64
    }

    /// The traffic that any thread has sent to the replica since the last call.
    pub(crate) fn take_sent(&mut self) -> Sent {
        let of_stream = match &self.stage {
            Stage::Shared(stream) => stream.take_sent(),
            _ => Sent::default(),
        };
        std::mem::take(&mut self.sent).and(of_stream)
    }

    /// The stream that other threads may send too.
    pub(crate) fn stream(&self) -> Option<Arc<Stream>> {
        match &self.stage {
            Stage::Shared(stream) => Some(Arc::clone(stream)),
            _ => None,
        }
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
    ) -> Result<bool, SendError> {
        if !self.send_own(socket, now)? {
            return Ok(false);
        }
        let Some(held) = held else { return Ok(true) };
        held.is_open = true;
        Ok(held.send(|bytes| socket.send(bytes), ITERATION_BYTES)? == Progress::All)
    }

    /// As [`ReplicaSender::send`], but for a stream that others may send.
    fn send_own(&mut self, socket: &mut ClientSocket, now: Millis) -> Result<bool, SendError> {
        let mut budget = ITERATION_BYTES;
        loop {
            let bytes = if self.outbox_sent < self.outbox.len() {
                &self.outbox[self.outbox_sent..]
            } else {
                match &mut self.stage {
                    Stage::Talk | Stage::Wanted(_) | Stage::Loaded(_) | Stage::Shared(_) => {
                        return Ok(true);
                    }
                    Stage::Payload { chunk, sent, .. } if *sent < chunk.len() => &chunk[*sent..],
                    Stage::Payload { .. } => {
                        if self.next_chunk(now)? {
                            continue;
                        }
                        return Ok(true);
                    }
                    Stage::Stream(reader) => {
                        let bytes = reader.peek()?;
                        if bytes.is_empty() {
                            return Ok(true);
                        }
                        bytes
                    }
                }
            };
            if budget == 0 {
                return Ok(false);
            }
            let bytes = &bytes[..bytes.len().min(budget)];
            let sent = socket.send(bytes)?;
            let Some(count) = sent else { return Ok(false) };
            budget -= count;
            self.sent.add(count);
            self.advance(count);
        }
    }

    fn advance(&mut self, count: usize) {
        if self.outbox_sent < self.outbox.len() {
            self.outbox_sent += count;
            if self.outbox_sent == self.outbox.len() {
                self.outbox.clear();
                self.outbox_sent = 0;
            }
            return;
        }
        match &mut self.stage {
            Stage::Payload { sent, .. } => *sent += count,
            Stage::Stream(reader) => reader.advance(count),
            _ => unreachable!("only these stages send"),
        }
    }

    /// Gets the payload's next chunk. False: it is not there yet.
    fn next_chunk(&mut self, now: Millis) -> Result<bool, SendError> {
        let Stage::Payload { pipe, chunk, sent, .. } = &mut self.stage else { return Ok(false) };
        match pipe.next() {
            PipeContent::Empty => Ok(false),
            PipeContent::Failed => Err(SendError::Snapshot),
            PipeContent::Chunk(next) => {
                (*chunk, *sent) = (next, 0);
                let mut effects = Vec::new();
                self.session.handle(now, SessionEvent::PayloadProgress, &mut effects);
                Ok(true)
            }
            PipeContent::End => {
                let Stage::Payload { reader, .. } = std::mem::replace(&mut self.stage, Stage::Talk)
                else {
                    unreachable!("just matched")
                };
                self.stage = Stage::Loaded(reader);
                let mut effects = Vec::new();
                self.session.handle(now, SessionEvent::PayloadSent, &mut effects);
                self.carry_out_simple(effects)?;
                Ok(true)
            }
        }
    }

    /// Carries out effects that need nothing but the sender.
    fn carry_out_simple(&mut self, effects: Vec<SessionEffect>) -> Result<(), SendError> {
        for effect in effects {
            match effect {
                SessionEffect::Send(bytes) => self.outbox.extend_from_slice(&bytes),
                SessionEffect::StartStream => self.start_stream(),
                SessionEffect::Close(fault) => return Err(fault.into()),
                other => unreachable!("no answer to the end of a payload: {other:?}"),
            }
        }
        Ok(())
    }

    fn start_stream(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Talk) {
            Stage::Loaded(reader) | Stage::Stream(reader) => Stage::Stream(reader),
            stage => stage,
        };
    }
}

impl Drop for ReplicaSender {
    fn drop(&mut self) {
        if let Stage::Wanted(pipe) | Stage::Payload { pipe, .. } = &self.stage {
            pipe.close();
        }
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
    let args: Vec<&[u8]> = command[1..].iter().map(Vec::as_slice).collect();
    let event = match command[0].to_ascii_lowercase().as_slice() {
        b"replconf" => SessionEvent::Replconf(&args),
        b"psync" => SessionEvent::Psync(&args, permission(server, sender.session.node_id())),
        _ => SessionEvent::Sync(permission(server, sender.session.node_id())),
    };
    let mut effects = Vec::new();
    sender.session.handle(now, event, &mut effects);
    if carry_out(server, conn, thread, now, effects) == Next::Close {
        conn.state = crate::io::State::Closing;
    }
}

/// `replica`: the replica's name in its cluster, if it has announced one.
fn permission(server: &Server, replica: Option<NodeId>) -> SyncPermission {
    if server.failover.is_in_progress() {
        return SyncPermission::FailingOver;
    }
    let named = server.cluster.as_ref().zip(replica);
    if named.is_some_and(|(cluster, replica)| cluster.may_be_mistaken_by(replica)) {
        return SyncPermission::Mistaken;
    }
    let withholds = server.cluster.as_ref().is_some_and(|cluster| cluster.withholds_data());
    if server.receiver.is_link_usable() && !withholds {
        SyncPermission::Granted
    } else {
        SyncPermission::OwnLinkDown
    }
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
    sender.session.set_timeout(timeout_ms(config));
    let mut effects = Vec::new();
    if std::mem::take(&mut sender.signs) {
        sender.session.handle(now, SessionEvent::Newline, &mut effects);
    }
    if sender.takes_over.as_ref().is_some_and(|done| done.load(Acquire)) {
        sender.takes_over = None;
        sender.session.handle(now, SessionEvent::TookOver(Ok(())), &mut effects);
    }
    if let Stage::Wanted(pipe) = &sender.stage {
        let pipe = Arc::clone(pipe);
        match pipe.take_start() {
            None => {}
            Some(Err(())) => {
                sender.session.handle(now, SessionEvent::SnapshotFailed, &mut effects);
            }
            Some(Ok(start)) => {
                let offset = start.reader.offset();
                let event = SessionEvent::SnapshotStarted { id: start.id, offset };
                sender.session.handle(now, event, &mut effects);
                let framing = match start.length {
                    Some(length) => Framing::Length(length),
                    None => Framing::Mark(crate::server::random_mark()),
                };
                sender.session.handle(now, SessionEvent::PayloadReady(framing), &mut effects);
                let chunk = Arc::new(Vec::new());
                sender.stage = Stage::Payload { pipe, chunk, sent: 0, reader: start.reader };
            }
        }
    }
    sender.session.handle(now, SessionEvent::Tick, &mut effects);
    let next = carry_out(server, conn, thread, now, effects);
    note_status(server, conn, now);
    next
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
        let addr = conn.info().socket.addr.clone();
        let Some(sender) = &mut conn.sender else { return next };
        let mut more = Vec::new();
        match effect {
            SessionEffect::Send(bytes) => sender.outbox.extend_from_slice(&bytes),
            SessionEffect::AckRequested => server.receiver.request_ack(),
            SessionEffect::TryResume { id, offset } => {
                let event = resume(&server.engine, sender, thread, (id, offset), &addr);
                become_replica(server, conn, thread);
                let sender = conn.sender.as_mut().expect("the connection has a feed");
                sender.session.handle(now, event, &mut more);
            }
            SessionEffect::TakeOver { id } => match take_over(server, thread, id, &addr) {
                Ok(done) => sender.takes_over = Some(done),
                Err(reason) => {
                    sender.session.handle(now, SessionEvent::TookOver(Err(reason)), &mut more);
                }
            },
            SessionEffect::StartFullSync { eof_capable, contents } => {
                server.engine.stats.thread(thread).bump(|stats| &stats.full_syncs, 1);
                limited!(info, "Full resync requested by replica {addr}");
                let mailbox = Arc::clone(&server.mailboxes[thread]);
                // Without a mark at its end the payload goes through a file.
                let config = server.engine.config();
                let is_direct = eof_capable && config.replication.repl_diskless_sync;
                let versions = versions_for(sender.session.software(), &server.engine, &config);
                let pipe = server.snapshots.request(is_direct, contents, versions, mailbox);
                sender.stage = Stage::Wanted(pipe);
                become_replica(server, conn, thread);
            }
            SessionEffect::StartStream => {
                sender.start_stream();
                limited!(info, "Synchronization with replica {addr} succeeded");
            }
            SessionEffect::Close(fault) => {
                limited!(warn, "Disconnecting replica {addr}: {fault}");
                next = Next::Close;
            }
        }
        effects.extend(more);
    }
    note_status(server, conn, now);
    next
}

/// Goes on with a replica where it is, if the log still has what follows.
fn resume(
    engine: &Engine,
    sender: &mut ReplicaSender,
    thread: usize,
    (id, offset): (ReplId, Offset),
    addr: &str,
) -> SessionEvent<'static> {
    let stats = engine.stats.thread(thread);
    match engine.log.open_reader(&id, offset) {
        Ok(reader) => {
            stats.bump(|stats| &stats.partial_syncs, 1);
            limited!(
                info,
                "Partial resynchronization request from {addr} accepted. Sending {} bytes of backlog starting \
                 from offset {}.",
                reader.lag(),
                offset.0 + 1
            );
            sender.stage = Stage::Loaded(reader);
            SessionEvent::Resumed(engine.log.identity().id)
        }
        Err(reason) => {
            stats.bump(|stats| &stats.refused_partial_syncs, 1);
            limited!(info, "Partial resynchronization not accepted: {reason}");
            warn_of_loss(engine, reason, offset, addr);
            SessionEvent::NotResumable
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
fn note_status(server: &Server, conn: &Conn, now: Millis) {
    let Some(sender) = &conn.sender else { return };
    if let Some(status) = sender.session.status(now) {
        let online = sender.session.state() == SessionState::Online;
        if server.replicas.update(conn.info(), status, online) {
            if server.engine.mode().intersects(tessera_engine::Mode::FEW_REPLICAS) {
                server.count_good_replicas(&server.engine.config());
            }
            // Somebody may be waiting for this very acknowledgement.
            server.wake_waiting();
        }
    }
}
