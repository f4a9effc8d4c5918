//! The way of a payload from the snapshot thread to one replica's connection.
//!
//! A pipe holds a limited number of bytes in memory. If the rest cannot spill, the walk waits for
//! its replica, but not for ever while others wait. Of a replica that must know the payload's
//! length first it holds nothing but the finished file.

use super::sink::StallLimit;
use super::spool::Spooled;
use crate::server::mailbox::Mailbox;
use crossbeam_utils::sync::{Parker, Unparker};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use tessera_config::Config;
use tessera_config::table::persistence::RdbSaveVersion;
use tessera_dataset::Versions;
use tessera_engine::Engine;
use tessera_rdb::Version;
use tessera_replication::{Contents, Payload, PayloadPiece, PayloadQueue, PayloadStart, Software};

/// Bytes that a pipe holds in memory.
pub(super) const PIPE_BYTES: usize = 8 << 20;

/// The way of a payload from the snapshot thread to one replica's connection.
pub(crate) struct Pipe {
    pub(super) queue: PayloadQueue,
    /// The whole payload, for a replica that must know its length first.
    spooled: Mutex<Option<Spooled>>,
    /// The walk waits here for room.
    parker: Mutex<Parker>,
    room: Unparker,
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
        engine: &Engine,
        whole: bool,
        contents: Contents,
        versions: Versions,
        mailbox: Arc<Mailbox>,
    ) -> Pipe {
        let parker = Parker::new();
        let (walk, connection) = (parker.unparker().clone(), Arc::clone(&mailbox));
        let bytes = engine.spill.queue(PIPE_BYTES as u64, move || {
            walk.unpark();
            connection.wake();
        });
        Pipe {
            queue: PayloadQueue::new(bytes, contents.has_stream),
            spooled: Mutex::default(),
            room: parker.unparker().clone(),
            parker: Mutex::new(parker),
            mailbox,
            whole,
            versions,
            with_keys: contents.data,
            for_commands: false,
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.queue.has_failed()
    }

    /// The snapshot stands at this moment. The caller has the exclusive global lock.
    pub(super) fn start(&self, engine: &Engine) {
        self.queue.begin(&engine.log);
        self.mailbox.wake();
    }

    /// Adds bytes, waiting for room. A replica that has taken nothing for the stall limit is given
    /// up if somebody else waits. False if the replica is gone, or is given up.
    pub(super) fn add(&self, mut bytes: &[u8], stall_limit: &StallLimit<'_>) -> bool {
        let mut full_since = None;
        loop {
            let Some(count) = self.queue.push(bytes) else { return false };
            bytes = &bytes[count..];
            if count > 0 {
                full_since = None;
                self.mailbox.wake();
            }
            if bytes.is_empty() {
                return true;
            }
            let waited = full_since.get_or_insert_with(Instant::now).elapsed();
            if let Some(left) = stall_limit.stall.checked_sub(waited) {
                self.parker.lock().park_timeout(left);
            } else if (stall_limit.others_wait)() {
                tracing::warn!("A replica takes nothing of its payload: it must ask for another");
                self.finish(false, None);
                return false;
            } else {
                full_since = None;
            }
        }
    }

    /// Nothing more comes. `spooled`: the payload of those who wait for its length.
    pub(super) fn finish(&self, complete: bool, spooled: Option<&Spooled>) {
        let complete = complete && !self.is_closed() && (spooled.is_some() || !self.whole);
        if complete {
            *self.spooled.lock() = spooled.cloned();
        }
        self.queue.finish(complete);
        self.mailbox.wake();
    }

    /// The next piece of the finished file. Reading may block.
    fn next_spooled(spooled: &mut Spooled) -> PayloadPiece {
        match spooled.next() {
            Ok(None) => PayloadPiece::End,
            Ok(Some(piece)) => PayloadPiece::Chunk(Arc::new(piece)),
            Err(error) => {
                tracing::error!("The payload for a replica cannot be read back: {error}");
                PayloadPiece::Failed
            }
        }
    }
}

impl Payload for Pipe {
    fn take_start(&self) -> Option<Result<PayloadStart, ()>> {
        if self.whole && !self.queue.is_complete() && !self.is_closed() {
            return None;
        }
        let start = self.queue.take_start()?;
        let length = self.spooled.lock().as_ref().map(|spooled| spooled.length);
        Some(start.map(|start| PayloadStart { length, ..start }))
    }

    fn lag(&self) -> u64 {
        self.queue.lag()
    }

    fn next(&self) -> PayloadPiece {
        // Only this replica's connection locks the file once it is there.
        if let Some(spooled) = &mut *self.spooled.lock() {
            return Pipe::next_spooled(spooled);
        }
        let piece = self.queue.next();
        if matches!(piece, PayloadPiece::Chunk(_)) {
            self.room.unpark();
        }
        piece
    }

    fn has_failed(&self) -> bool {
        self.queue.has_failed()
    }

    fn done(&self) -> f64 {
        self.spooled.lock().as_ref().map_or_else(|| self.queue.done(), Spooled::done)
    }

    fn close(&self) {
        self.queue.close();
        *self.spooled.lock() = None;
        self.room.unpark();
    }
}

/// The versions of the format that a replica reads for sure. Version 11 has the times at which
/// consumers of streams were active. A replica drops its data before it finds that it cannot read a
/// snapshot, so it gets none rather than a doubtful one.
pub(crate) fn versions_for(replica: Software, engine: &Engine, config: &Config) -> Versions {
    let of_files = tessera_types::modules::rdb_versions(engine, config).aging;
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
