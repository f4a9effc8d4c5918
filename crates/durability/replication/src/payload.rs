//! The way of a snapshot from its walk to one receiver.

use parking_lot::Mutex;
use std::sync::Arc;
use tessera_log::{Log, Reader, ReplId, SpillQueue};
use tessera_slot::Offset;

/// The beginning of a payload.
#[derive(Debug)]
pub struct PayloadStart {
    /// The name of the replication log.
    pub id: ReplId,
    /// The moment of the snapshot.
    pub offset: Offset,
    /// A reader at that moment, if a stream follows the payload.
    pub reader: Option<Reader>,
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

    /// Bytes of the log that must stay in memory while its start has not been taken.
    fn lag(&self) -> u64;

    /// The next piece.
    fn next(&self) -> PayloadPiece;

    /// Whether it will never be complete, although the receiver may still be busy with a piece.
    fn has_failed(&self) -> bool;

    /// The part of the payload that was taken, from 0 to 1. It is an estimate during the walk.
    fn done(&self) -> f64;

    /// The replica is gone.
    fn close(&self);
}

/// A payload that is read while the walk writes it. What the receiver has not taken may spill.
#[derive(Debug)]
pub struct PayloadQueue {
    bytes: Arc<SpillQueue>,
    has_stream: bool,
    /// Only the log's mutex is locked under this one.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    start: Option<PayloadStart>,
    /// The part of the keys that the walk has written.
    walked: f64,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    Open,
    Complete,
    Failed,
}

impl PayloadQueue {
    /// A payload that has not begun. Without a stream, no log is kept for it.
    pub fn new(bytes: Arc<SpillQueue>, has_stream: bool) -> PayloadQueue {
        PayloadQueue { bytes, has_stream, state: Mutex::default() }
    }

    /// The snapshot stands at the end of this log. The caller has the exclusive global lock.
    pub fn begin(&self, log: &Log) {
        let (id, reader) = log.start_transfer();
        let offset = reader.offset();
        let reader = self.has_stream.then_some(reader);
        let mut state = self.state.lock();
        if state.stage == Stage::Open {
            state.start = Some(PayloadStart { id, offset, reader, length: None });
        }
    }

    /// Appends as much as there is room for, and returns how much that was. `None`: the payload is
    /// no longer wanted.
    pub fn push(&self, bytes: &[u8]) -> Option<usize> {
        self.bytes.push(bytes).ok()
    }

    /// Notes the part of the keys that the walk has written, from 0 to 1.
    pub fn note_walked(&self, part: f64) {
        self.state.lock().walked = part;
    }

    /// Whether the walk has written everything.
    pub fn is_complete(&self) -> bool {
        self.state.lock().stage == Stage::Complete
    }

    /// Nothing more comes.
    pub fn finish(&self, is_complete: bool) {
        if !is_complete {
            return self.close();
        }
        let mut state = self.state.lock();
        if state.stage == Stage::Open {
            state.stage = Stage::Complete;
            state.walked = 1.0;
        }
    }
}

impl Payload for PayloadQueue {
    fn take_start(&self) -> Option<Result<PayloadStart, ()>> {
        let mut state = self.state.lock();
        if state.stage == Stage::Failed {
            return Some(Err(()));
        }
        state.start.take().map(Ok)
    }

    fn lag(&self) -> u64 {
        let state = self.state.lock();
        let reader = state.start.as_ref().and_then(|start| start.reader.as_ref());
        reader.map_or(0, Reader::buffered_lag)
    }

    fn next(&self) -> PayloadPiece {
        // The end is read first: bytes that are pushed after the pop must not be missed.
        let is_complete = self.is_complete();
        match self.bytes.pop() {
            Err(_) => PayloadPiece::Failed,
            Ok(bytes) if !bytes.is_empty() => PayloadPiece::Chunk(Arc::new(bytes)),
            Ok(_) if is_complete && self.bytes.waiting() == 0 => PayloadPiece::End,
            Ok(_) => PayloadPiece::Empty,
        }
    }

    fn has_failed(&self) -> bool {
        self.bytes.check().is_err()
    }

    fn done(&self) -> f64 {
        let waiting = self.bytes.waiting();
        let pushed = self.bytes.pushed();
        let taken = (pushed - waiting) as f64 / pushed.max(1) as f64;
        self.state.lock().walked * taken
    }

    fn close(&self) {
        self.bytes.close();
        let mut state = self.state.lock();
        state.stage = Stage::Failed;
        state.start = None;
    }
}
