//! The bytes that a primary sends one replica, in their order: replies, a payload, the stream.
//!
//! A [`Sender`] drives a [`ReplicaSession`]. The payload of a full synchronisation comes from a
//! [`Payload`]. The stream comes from the log, whose reader stands at the snapshot's moment from
//! the start. Bytes leave through a closure, which says how many of them its socket has taken.
//!
//! Not here: snapshots, and who may synchronise. The driver gets those effects of the session.

use crate::{Framing, LogStream, Notice, Progress, ReplicaSession, SendError, Sent};
use crate::{SessionEffect, SessionEvent};
use std::sync::Arc;
use tessera_log::{CannotServe, Log, Reader, ReplId};
use tessera_slot::{Millis, Offset};

/// The beginning of a payload.
#[derive(Debug)]
pub struct PayloadStart {
    /// The name of the replication log.
    pub id: ReplId,
    /// A reader at the moment of the snapshot.
    pub reader: Reader,
    /// The payload's length, where the replica must know it first.
    pub length: Option<u64>,
}

/// The next item of a payload.
#[derive(Debug)]
pub enum PayloadPiece {
    /// Nothing yet.
    Empty,
    /// Some bytes.
    Chunk(Arc<Vec<u8>>),
    /// The payload is complete.
    End,
    /// The payload will never be complete.
    Failed,
}

/// The source of one replica's payload, which a snapshot fills.
pub trait Payload {
    /// The payload's start, once it is known; an error if there will be none.
    fn take_start(&self) -> Option<Result<PayloadStart, ()>>;

    /// Bytes of the log that are kept for the replica while its start has not been taken.
    fn lag(&self) -> u64;

    /// The next piece.
    fn next(&self) -> PayloadPiece;

    /// The replica is gone.
    fn close(&self);
}

/// The data that is sent to the replica next.
enum Stage<P> {
    /// Nothing but replies. So it is again once the driver has taken the stream.
    Talk,
    /// The snapshot has been asked for.
    Wanted(Arc<P>),
    /// The payload is being sent.
    Payload { source: Arc<P>, chunk: Arc<Vec<u8>>, sent: usize, reader: Reader },
    /// The payload is out and its acknowledgement is awaited, or the replica resumes here.
    Loaded(Reader),
    /// The stream.
    Stream(LogStream),
}

/// The sender of one replica's snapshot and stream.
pub struct Sender<P: Payload> {
    /// The state of the protocol. Its events go through [`Sender::handle`].
    pub session: ReplicaSession,
    stage: Stage<P>,
    /// The session's messages, which go before anything of the stage.
    outbox: Vec<u8>,
    outbox_sent: usize,
    sent: Sent,
}

impl<P: Payload> std::fmt::Debug for Sender<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sender").field("session", &self.session).finish_non_exhaustive()
    }
}

impl<P: Payload> Sender<P> {
    /// The sender of a connection that has said nothing yet.
    pub fn new(session: ReplicaSession) -> Sender<P> {
        let (outbox, sent) = (Vec::new(), Sent::default());
        Sender { session, stage: Stage::Talk, outbox, outbox_sent: 0, sent }
    }

    /// Hands an event to the session, and appends its effects to `effects`. `Send` is carried out
    /// here and left out. `StartStream` is carried out too, and stays as a notice.
    pub fn handle(
        &mut self,
        now: Millis,
        event: SessionEvent<'_>,
        effects: &mut Vec<SessionEffect>,
    ) {
        let from = effects.len();
        self.session.handle(now, event, effects);
        let is_send = |effect: &mut SessionEffect| matches!(effect, SessionEffect::Send(_));
        for effect in effects.extract_if(from.., is_send) {
            if let SessionEffect::Send(bytes) = effect {
                self.outbox.extend_from_slice(&bytes);
            }
        }
        if effects[from..].contains(&SessionEffect::StartStream) {
            self.stage = match std::mem::replace(&mut self.stage, Stage::Talk) {
                Stage::Loaded(reader) => Stage::Stream(LogStream::new(reader)),
                stage => stage,
            };
        }
    }

    /// Carries out `TryResume`. Gives the bytes of backlog that the replica lacks.
    ///
    /// # Errors
    /// Why the log cannot go on from there. The session asks for a full synchronisation then.
    pub fn resume(
        &mut self,
        now: Millis,
        log: &Log,
        (id, offset): (ReplId, Offset),
        effects: &mut Vec<SessionEffect>,
    ) -> Result<u64, CannotServe> {
        let opened = log.open_reader(&id, offset);
        let reader =
            opened.inspect_err(|_| self.handle(now, SessionEvent::NotResumable, effects))?;
        let lag = reader.lag();
        self.stage = Stage::Loaded(reader);
        self.handle(now, SessionEvent::Resumed(log.identity().id), effects);
        Ok(lag)
    }

    /// Carries out `StartFullSync`: the payload will come from this source.
    pub fn await_payload(&mut self, source: Arc<P>) {
        self.stage = Stage::Wanted(source);
    }

    /// Begins the payload if its snapshot has begun, and lets the session see the time. `mark`
    /// gives 40 random bytes.
    pub fn tick(
        &mut self,
        now: Millis,
        mark: impl FnOnce() -> [u8; 40],
        effects: &mut Vec<SessionEffect>,
    ) {
        if let Stage::Wanted(source) = &self.stage {
            let source = Arc::clone(source);
            match source.take_start() {
                None => {}
                Some(Err(())) => self.handle(now, SessionEvent::SnapshotFailed, effects),
                Some(Ok(PayloadStart { id, reader, length })) => {
                    let offset = reader.offset();
                    self.handle(now, SessionEvent::SnapshotStarted { id, offset }, effects);
                    let framing = length.map_or_else(|| Framing::Mark(mark()), Framing::Length);
                    self.handle(now, SessionEvent::PayloadReady(framing), effects);
                    self.stage = Stage::Payload { source, chunk: Arc::default(), sent: 0, reader };
                }
            }
        }
        self.handle(now, SessionEvent::Tick, effects);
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
    /// log that is kept for this replica.
    pub fn pending(&self) -> u64 {
        let kept = match &self.stage {
            Stage::Payload { reader, .. } | Stage::Loaded(reader) => reader.lag(),
            Stage::Stream(stream) => stream.lag(),
            // The log is kept from the moment of the snapshot on, however long the payload takes.
            Stage::Wanted(source) => source.lag(),
            Stage::Talk => 0,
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
                (*chunk, *sent) = (next, 0);
                SessionEvent::PayloadProgress
            }
            PayloadPiece::End => {
                self.stage = match std::mem::replace(&mut self.stage, Stage::Talk) {
                    Stage::Payload { reader, .. } => Stage::Loaded(reader),
                    stage => stage,
                };
                SessionEvent::PayloadSent
            }
        };
        let mut effects = Vec::new();
        self.handle(now, event, &mut effects);
        match effects.pop() {
            Some(SessionEffect::Close(fault)) => Err(fault.into()),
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
