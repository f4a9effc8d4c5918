//! The bytes that a primary sends one replica, in their order: replies, a payload, the stream.
//!
//! A [`Sender`] drives a [`ReplicaSession`]. It decides between a partial and a full resync, and
//! measures the progress of both. The payload of a full resync comes from a [`Payload`]. The stream
//! comes from the log, whose reader stands at the snapshot's moment from the start. Bytes leave
//! through a closure, which says how many of them its socket has taken.
//!
//! Not here: sockets, and the walk of a snapshot.

mod permission;
mod progress;
#[cfg(test)]
mod tests;

pub use permission::SyncConditions;

use crate::{Acknowledgement, Contents, Framing, LogStream, Notice, Progress, SendError, Sent};
use crate::{Payload, PayloadPiece, PayloadStart, ReplicaSession};
use crate::{SessionEffect, SessionEvent, SessionStatus};
use progress::Tracker;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use tessera_log::{CannotServe, Log, Reader, ReplId};
use tessera_slot::{Millis, NodeId, Offset, TransferKind, TransferReport};

/// A sender's requests and notices to its driver, in order.
#[derive(PartialEq, Eq, Debug)]
pub enum SenderEffect {
    /// As [`SessionEffect::AckRequested`].
    AckRequested,
    /// As [`SessionEffect::Acknowledged`].
    Acknowledged(NodeId, Acknowledgement),
    /// As [`SessionEffect::Busy`].
    Busy,
    /// As [`SessionEffect::TakeOver`].
    TakeOver(ReplId),
    /// The replica resumes at this offset, and lacks so many bytes.
    Resumed(Offset, u64),
    /// The replica cannot resume at this offset. A full resync follows.
    NotResumed(Offset, CannotServe),
    /// This node's data will be replaced, so the commit must not count on it.
    NeedsResync(NodeId),
    /// Request a snapshot, and pass its payload to [`Sender::await_payload`].
    StartSnapshot {
        /// Whether the payload may end with a mark.
        eof_capable: bool,
        /// The contents.
        contents: Contents,
    },
    /// The stream has begun.
    Streaming,
    /// Close the connection, after what is to be sent.
    Close(SendError<Infallible>),
}

/// The data that is sent to the replica next.
enum Stage<P> {
    /// Nothing but replies. So it is again once the driver has taken the stream.
    Talk,
    /// The snapshot has been asked for.
    Wanted(Arc<P>),
    /// The payload is being sent. There is no reader if no stream follows.
    Payload { source: Arc<P>, chunk: Arc<Vec<u8>>, sent: usize, reader: Option<Reader> },
    /// The payload is out and its acknowledgement is awaited, or the replica resumes here.
    Loaded(Reader),
    /// The stream.
    Stream(LogStream),
}

/// The sender of one replica's snapshot and stream.
pub struct Sender<P: Payload> {
    /// The state of the protocol. Its events go through [`Sender::handle`].
    pub session: ReplicaSession,
    /// The replica may not resume before this offset, since it could not apply that part.
    pub resumable_from: Offset,
    log: Log,
    stage: Stage<P>,
    /// The session's messages, which go before anything of the stage.
    outbox: Vec<u8>,
    outbox_sent: usize,
    sent: Sent,
    tracker: Tracker,
}

impl<P: Payload> std::fmt::Debug for Sender<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sender").field("session", &self.session).finish_non_exhaustive()
    }
}

impl<P: Payload> Sender<P> {
    /// The sender of a connection that has said nothing yet.
    pub fn new(session: ReplicaSession, log: Log) -> Sender<P> {
        Sender {
            session,
            resumable_from: Offset(0),
            log,
            stage: Stage::Talk,
            outbox: Vec::new(),
            outbox_sent: 0,
            sent: Sent::default(),
            tracker: Tracker::default(),
        }
    }

    /// Hands an event to the session, and appends what the driver must do to `effects`.
    pub fn handle(
        &mut self,
        now: Millis,
        event: SessionEvent<'_>,
        effects: &mut Vec<SenderEffect>,
    ) {
        let mut wanted = Vec::new();
        self.session.handle(now, event, &mut wanted);
        let mut wanted = VecDeque::from(wanted);
        while let Some(effect) = wanted.pop_front() {
            if let Some(event) = self.carry_out(effect, effects) {
                let mut more = Vec::new();
                self.session.handle(now, event, &mut more);
                wanted.extend(more);
            }
        }
    }

    /// Carries out an effect of the session, or passes it on. Returns the event that answers it.
    fn carry_out(
        &mut self,
        effect: SessionEffect,
        effects: &mut Vec<SenderEffect>,
    ) -> Option<SessionEvent<'static>> {
        match effect {
            SessionEffect::Send(bytes) => self.outbox.extend_from_slice(&bytes),
            SessionEffect::AckRequested => effects.push(SenderEffect::AckRequested),
            SessionEffect::Acknowledged(node, ack) => {
                effects.push(SenderEffect::Acknowledged(node, ack));
            }
            SessionEffect::Busy => effects.push(SenderEffect::Busy),
            SessionEffect::TakeOver { id } => effects.push(SenderEffect::TakeOver(id)),
            SessionEffect::TryResume { id, offset } => {
                return Some(self.resume(id, offset, effects));
            }
            SessionEffect::StartFullSync { eof_capable, contents } => {
                let kind = match contents.has_stream {
                    true => TransferKind::FullResync,
                    false => TransferKind::Backup,
                };
                self.tracker.begin(kind);
                effects.extend(self.session.node_id().map(SenderEffect::NeedsResync));
                effects.push(SenderEffect::StartSnapshot { eof_capable, contents });
            }
            SessionEffect::StartStream => {
                let Stage::Loaded(reader) = std::mem::replace(&mut self.stage, Stage::Talk) else {
                    // The client has asked for the stream after it had declined it.
                    effects.push(SenderEffect::Close(SendError::Snapshot));
                    return None;
                };
                self.stage = Stage::Stream(LogStream::new(reader));
                effects.push(SenderEffect::Streaming);
            }
            SessionEffect::Close(fault) => effects.push(SenderEffect::Close(fault.into())),
        }
        None
    }

    fn resume(
        &mut self,
        id: ReplId,
        offset: Offset,
        effects: &mut Vec<SenderEffect>,
    ) -> SessionEvent<'static> {
        if offset < self.resumable_from {
            return SessionEvent::NotResumable;
        }
        match self.log.open_reader(&id, offset) {
            Ok(reader) => {
                effects.push(SenderEffect::Resumed(offset, reader.lag()));
                self.tracker.start_at(offset);
                self.stage = Stage::Loaded(reader);
                SessionEvent::Resumed(self.log.identity().id)
            }
            Err(reason) => {
                effects.push(SenderEffect::NotResumed(offset, reason));
                SessionEvent::NotResumable
            }
        }
    }

    /// Answers [`SenderEffect::StartSnapshot`]: the payload will come from this source.
    pub fn await_payload(&mut self, source: Arc<P>) {
        self.stage = Stage::Wanted(source);
    }

    /// Begins the payload if its snapshot has begun, and lets the session see the time. `mark`
    /// gives 40 random bytes.
    pub fn tick(
        &mut self,
        now: Millis,
        mark: impl FnOnce() -> [u8; 40],
        effects: &mut Vec<SenderEffect>,
    ) {
        if let Stage::Wanted(source) = &self.stage {
            let source = Arc::clone(source);
            match source.take_start() {
                None => {}
                Some(Err(())) => self.handle(now, SessionEvent::SnapshotFailed, effects),
                Some(Ok(PayloadStart { id, offset, reader, length })) => {
                    self.handle(now, SessionEvent::SnapshotStarted { id, offset }, effects);
                    let framing = length.map_or_else(|| Framing::Mark(mark()), Framing::Length);
                    self.handle(now, SessionEvent::PayloadReady(framing), effects);
                    self.tracker.start_at(offset);
                    self.stage = Stage::Payload { source, chunk: Arc::default(), sent: 0, reader };
                }
            }
        }
        // A stalled replica would not notice, and the log would still be kept for it.
        if matches!(&self.stage, Stage::Payload { source, .. } if source.has_failed()) {
            return effects.push(SenderEffect::Close(SendError::Snapshot));
        }
        // The rest of the payload is useless without the log that follows it.
        if let Some(Err(lost)) = self.reader().map(Reader::check) {
            return effects.push(SenderEffect::Close(lost.into()));
        }
        self.handle(now, SessionEvent::Tick, effects);
    }

    /// The replica's place in the log, unless the stream was given away.
    fn reader(&self) -> Option<&Reader> {
        match &self.stage {
            Stage::Payload { reader, .. } => reader.as_ref(),
            Stage::Loaded(reader) => Some(reader),
            Stage::Stream(stream) => Some(stream.reader()),
            Stage::Talk | Stage::Wanted(_) => None,
        }
    }

    /// Measures the transfer, if the replica gets a snapshot or is catching up. It is meant to be
    /// called several times a second. `stream` is the one that was given away.
    pub fn measure(
        &mut self,
        now: Millis,
        stream: Option<&LogStream>,
    ) -> Option<(TransferKind, TransferReport)> {
        let position = stream.map(LogStream::reader).or(self.reader()).map(Reader::offset);
        let snapshot = match &self.stage {
            Stage::Wanted(_) => progress::Snapshot::Awaited,
            Stage::Payload { source, .. } => progress::Snapshot::Sending(source.done()),
            _ if self.session.is_online() => progress::Snapshot::Loaded,
            _ => progress::Snapshot::Loading,
        };
        self.tracker.measure(now, &self.log, snapshot, position)
    }

    /// The replica as INFO shows it; `None` while the connection is no replica.
    pub fn status(&self, now: Millis) -> Option<SessionStatus> {
        let resumes_at = self.tracker.resumes_at(self.session.acked());
        self.session.status(now).map(|status| SessionStatus { resumes_at, ..status })
    }

    /// As [`LogStream::notify`], if the stream has begun and was not given away.
    pub fn notify(&mut self, notice: Notice) {
        if let Stage::Stream(stream) = &mut self.stage {
            stream.notify(notice);
        }
    }

    /// Gives the stream away if it has begun, so that several threads can send it.
    pub fn take_stream(&mut self) -> Option<LogStream> {
        if !matches!(self.stage, Stage::Stream(_)) {
            return None;
        }
        match std::mem::replace(&mut self.stage, Stage::Talk) {
            Stage::Stream(stream) => Some(stream),
            _ => None,
        }
    }

    /// Bytes that wait to be sent, as far as `client-output-buffer-limit replica` counts them: the
    /// log that is kept in memory for this replica.
    pub fn pending(&self) -> u64 {
        let kept = match &self.stage {
            // The log is kept from the moment of the snapshot on, however long the payload takes.
            Stage::Wanted(source) => source.lag(),
            _ => self.reader().map_or(0, Reader::buffered_lag),
        };
        kept + (self.outbox.len() - self.outbox_sent) as u64
    }

    /// The traffic since the last call.
    pub fn take_sent(&mut self) -> Sent {
        let of_stream = match &mut self.stage {
            Stage::Stream(stream) => stream.take_sent(),
            _ => Sent::default(),
        };
        std::mem::take(&mut self.sent).and(of_stream)
    }

    /// Sends what there is, up to `budget` bytes. `send` is as in [`LogStream::send`].
    ///
    /// # Errors
    /// Why the connection is to be closed.
    pub fn send<E>(
        &mut self,
        now: Millis,
        mut send: impl FnMut(&[u8]) -> Result<Option<usize>, E>,
        mut budget: usize,
    ) -> Result<Progress, SendError<E>> {
        loop {
            let (bytes, sent) = match &mut self.stage {
                _ if !self.outbox.is_empty() => (&self.outbox[..], &mut self.outbox_sent),
                Stage::Talk | Stage::Wanted(_) | Stage::Loaded(_) => return Ok(Progress::All),
                Stage::Stream(stream) => return stream.send(send, budget),
                Stage::Payload { chunk, sent, .. } if *sent < chunk.len() => (&chunk[..], sent),
                Stage::Payload { .. } => match self.next_chunk(now)? {
                    true => continue,
                    false => return Ok(Progress::All),
                },
            };
            if budget == 0 {
                return Ok(Progress::Enough);
            }
            let rest = &bytes[*sent..];
            let taken = send(&rest[..rest.len().min(budget)]).map_err(SendError::Socket)?;
            let Some(count) = taken else { return Ok(Progress::Full) };
            budget -= count;
            *sent += count;
            self.sent.add(count);
            if self.outbox_sent == self.outbox.len() {
                self.outbox.clear();
                self.outbox_sent = 0;
            }
        }
    }

    /// Gets the payload's next chunk. False: it is not there yet.
    fn next_chunk<E>(&mut self, now: Millis) -> Result<bool, SendError<E>> {
        let Stage::Payload { source, chunk, sent, .. } = &mut self.stage else { return Ok(false) };
        let event = match source.next() {
            PayloadPiece::Empty => return Ok(false),
            PayloadPiece::Failed => return Err(SendError::Snapshot),
            PayloadPiece::Chunk(next) => {
                self.tracker.note_payload(next.len());
                (*chunk, *sent) = (next, 0);
                SessionEvent::PayloadProgress
            }
            PayloadPiece::End => {
                self.stage = match std::mem::replace(&mut self.stage, Stage::Talk) {
                    Stage::Payload { reader: Some(reader), .. } => Stage::Loaded(reader),
                    _ => Stage::Talk,
                };
                SessionEvent::PayloadSent
            }
        };
        let mut effects = Vec::new();
        self.handle(now, event, &mut effects);
        match effects.pop() {
            Some(SenderEffect::Close(SendError::Session(fault))) => Err(fault.into()),
            Some(SenderEffect::Close(_)) => Err(SendError::Snapshot),
            _ => Ok(true),
        }
    }
}

impl<P: Payload> Drop for Sender<P> {
    fn drop(&mut self) {
        if let Stage::Wanted(source) | Stage::Payload { source, .. } = &self.stage {
            source.close();
        }
    }
}
