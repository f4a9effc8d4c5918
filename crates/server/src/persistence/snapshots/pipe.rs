//! The way of a payload from the snapshot thread to one replica's connection.
//!
//! A pipe is bounded: the walk waits for its replica, but not for ever while others wait. Of a
//! replica that must know the payload's length first it holds nothing but the finished file.

use super::sink::StallLimit;
use super::spool::Spooled;
use crate::io::Mailbox;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use tessera_config::Config;
use tessera_config::table::persistence::RdbSaveVersion;
use tessera_dataset::Versions;
use tessera_engine::Engine;
use tessera_log::{Reader, ReplId};
use tessera_rdb::Version;
use tessera_replication::{Payload, PayloadPiece, PayloadStart, Software};

/// Bytes that a pipe holds at most before the walk waits for its replica.
pub(super) const PIPE_BYTES: usize = 8 << 20;

#[derive(Default)]
pub(super) struct PipeState {
    start: Option<(ReplId, Reader)>,
    pub(super) chunks: VecDeque<Arc<Vec<u8>>>,
    bytes: usize,
    /// The whole payload, for a replica that must know its length first.
    spooled: Option<Spooled>,
    ended: bool,
    failed: bool,
    closed: bool,
}

/// The way of a payload from the snapshot thread to one replica's connection.
pub(crate) struct Pipe {
    pub(super) state: Mutex<PipeState>,
    room: Condvar,
    /// The connection's thread.
    mailbox: Arc<Mailbox>,
    /// The replica must know the length first: it gets the payload once that is complete.
    pub(super) whole: bool,
    /// The versions of the format that the replica reads for sure.
    pub(super) versions: Versions,
    /// Whether the payload has keys. Without them there is nothing in it, since there are no
    /// functions.
    pub(super) with_keys: bool,
    /// The payload is translated into commands.
    pub(super) for_commands: bool,
}

impl Pipe {
    /// An empty pipe. `whole`: the replica must know the length first.
    pub(super) fn new(
        whole: bool,
        with_keys: bool,
        versions: Versions,
        mailbox: Arc<Mailbox>,
    ) -> Pipe {
        let (state, room) = (Mutex::default(), Condvar::new());
        Pipe { state, room, mailbox, whole, versions, with_keys, for_commands: false }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    pub(super) fn start_at(&self, id: ReplId, reader: Reader) {
        self.state.lock().start = Some((id, reader));
        self.mailbox.wake();
    }

    /// Adds a chunk, waiting for room. A replica that has taken nothing for the stall limit is
    /// given up if somebody else waits. False if the replica is gone, or is given up.
    pub(super) fn add(&self, chunk: &Arc<Vec<u8>>, stall_limit: &StallLimit<'_>) -> bool {
        let mut state = self.state.lock();
        while !state.closed && state.bytes >= PIPE_BYTES {
            let is_late = self.room.wait_for(&mut state, stall_limit.stall).timed_out();
            if is_late && state.bytes >= PIPE_BYTES && (stall_limit.others_wait)() {
                state.failed = true;
                state.closed = true;
                state.chunks.clear();
                drop(state);
                self.mailbox.wake();
                tracing::warn!("A replica takes nothing of its payload: it must ask for another");
                return false;
            }
        }
        if state.closed {
            return false;
        }
        state.bytes += chunk.len();
        state.chunks.push_back(Arc::clone(chunk));
        drop(state);
        self.mailbox.wake();
        true
    }

    /// Nothing more comes. `spooled`: the payload of those who wait for its length.
    pub(super) fn finish(&self, complete: bool, spooled: Option<&Spooled>) {
        let mut state = self.state.lock();
        if self.whole {
            state.spooled = spooled.filter(|_| complete && !state.closed).cloned();
            state.failed |= state.spooled.is_none();
        }
        state.failed |= !complete;
        state.ended = !state.failed;
        drop(state);
        self.mailbox.wake();
    }
}

impl Payload for Pipe {
    fn take_start(&self) -> Option<Result<PayloadStart, ()>> {
        let mut state = self.state.lock();
        if state.failed {
            return Some(Err(()));
        }
        if self.whole && !state.ended {
            return None;
        }
        let length = state.spooled.as_ref().map(|spooled| spooled.length);
        state.start.take().map(|(id, reader)| Ok(PayloadStart { id, reader, length }))
    }

    fn lag(&self) -> u64 {
        self.state.lock().start.as_ref().map_or(0, |(_, reader)| reader.lag())
    }

    fn next(&self) -> PayloadPiece {
        let mut state = self.state.lock();
        if let Some(chunk) = state.chunks.pop_front() {
            state.bytes -= chunk.len();
            self.room.notify_one();
            return PayloadPiece::Chunk(chunk);
        }
        let is_over = match (state.failed, state.ended) {
            (true, _) => PayloadPiece::Failed,
            (false, true) => PayloadPiece::End,
            (false, false) => PayloadPiece::Empty,
        };
        let Some(mut spooled) = state.spooled.take() else { return is_over };
        // Reading may block. Only this replica's connection reads, and only it closes the pipe.
        drop(state);
        match spooled.next() {
            Ok(None) => is_over,
            Ok(Some(piece)) => {
                self.state.lock().spooled = Some(spooled);
                PayloadPiece::Chunk(Arc::new(piece))
            }
            Err(error) => {
                tracing::error!("The payload for a replica cannot be read back: {error}");
                PayloadPiece::Failed
            }
        }
    }

    fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.chunks.clear();
        state.spooled = None;
        self.room.notify_one();
    }
}

/// The versions of the format that a replica reads for sure. Version 11 has the times at which
/// consumers of streams were active. A replica drops its data before it finds that it cannot read a
/// snapshot, so it gets none rather than a doubtful one.
pub(crate) fn versions_for(replica: Software, engine: &Engine, config: &Config) -> Versions {
    let of_files = engine.rdb_versions(config).aging;
    let is_chosen = config.persistence.rdb_save_version != RdbSaveVersion::Auto;
    let (plain, aging) = match replica {
        Software::Valkey(version) if version >= [9, 0, 0] => (Version::V11, Some(Version::V80)),
        Software::Valkey(version) if version >= [7, 2, 0] => (Version::V11, None),
        Software::Valkey(_) => (Version::V10, None),
        Software::Redis8 => (Version::V11, Some(Version::V12)),
        Software::Unknown => (Version::V10, of_files.filter(|&it| is_chosen || it == Version::V12)),
        Software::Tool => (Version::V10, of_files.or(Some(Version::V80))),
    };
    Versions { plain, aging }
}
