//! Where the bytes of a snapshot go.
//!
//! A snapshot has any number of sinks, which share its walk. One that is slow holds the others back
//! for a bounded time; one that is gone leaves them alone. Here are those of full synchronizations:
//! a pipe to each replica that reads as the walk goes on, and one file for all replicas that must
//! know the length first. Files that stay are in `file.rs`.

use super::pipe::Pipe;
use super::spool::Spool;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tessera_config::table::persistence::RdbSaveVersion;
use tessera_dataset::Versions;
use tessera_engine::Engine;
use tessera_transfer::Moment;

/// How long a sink may hold a snapshot back.
pub(super) struct StallLimit<'a> {
    /// How long it may take nothing while others wait.
    pub(super) stall: Duration,
    /// Whether others wait: other sinks, or other snapshots.
    pub(super) others_wait: &'a dyn Fn() -> bool,
}

/// Where the bytes of a snapshot go.
pub(super) trait Sink {
    /// The versions of the format that it takes. An older plain one serves too.
    fn versions(&self) -> Versions;

    /// There will be no snapshot, for this reason.
    fn refuse(&mut self, _reason: &str) {
        self.end(false);
    }

    /// Drops what it has got, to take a later snapshot instead. False: it cannot.
    fn restart(&mut self) -> bool {
        false
    }

    /// Whether the replication log must be kept from the moment of the snapshot on.
    fn needs_log(&self) -> bool;

    /// The snapshot stands at this moment. The caller has the exclusive global lock.
    fn begin(&mut self, engine: &Engine, moment: &Moment);

    /// Whether a node waits for the payload, for which the replication log is kept meanwhile.
    fn is_awaited(&self) -> bool {
        false
    }

    /// Whether the payload is that of a full synchronization.
    fn is_for_replicas(&self) -> bool {
        false
    }

    /// Whether the payload is only translated into commands.
    fn is_for_commands(&self) -> bool {
        false
    }

    /// Whether the snapshot is only read to write an append-only file without an RDB preamble.
    fn is_command_file(&self) -> bool {
        false
    }

    /// Whether it still wants to have the snapshot.
    fn is_wanted(&self) -> bool;

    /// The walk has written this part of the keys, from 0 to 1.
    fn note_walked(&mut self, _part: f64) {}

    /// Takes the next bytes. False: it takes no more.
    fn push(&mut self, chunk: &[u8], stall_limit: &StallLimit<'_>) -> bool;

    /// Nothing more comes. `complete`: all has come, and was taken.
    fn end(&mut self, complete: bool);
}

/// A replica that reads as the walk goes on.
impl Sink for Arc<Pipe> {
    fn is_for_replicas(&self) -> bool {
        !self.for_commands
    }

    fn is_for_commands(&self) -> bool {
        self.for_commands
    }

    fn versions(&self) -> Versions {
        self.versions
    }

    fn needs_log(&self) -> bool {
        true
    }

    fn is_awaited(&self) -> bool {
        true
    }

    fn begin(&mut self, engine: &Engine, _: &Moment) {
        self.start(engine);
    }

    fn note_walked(&mut self, part: f64) {
        self.queue.note_walked(part);
    }

    fn is_wanted(&self) -> bool {
        !self.is_closed()
    }

    fn push(&mut self, chunk: &[u8], stall_limit: &StallLimit<'_>) -> bool {
        self.add(chunk, stall_limit)
    }

    fn end(&mut self, complete: bool) {
        self.finish(complete, None);
    }
}

/// The walk alone matters.
pub(super) struct Nobody;

impl Sink for Nobody {
    fn versions(&self) -> Versions {
        Versions::of(RdbSaveVersion::Auto, false)
    }

    fn needs_log(&self) -> bool {
        false
    }

    fn is_awaited(&self) -> bool {
        true
    }

    fn begin(&mut self, _: &Engine, _: &Moment) {}

    fn is_wanted(&self) -> bool {
        true
    }

    fn push(&mut self, _: &[u8], _: &StallLimit<'_>) -> bool {
        true
    }

    fn end(&mut self, _: bool) {}
}

/// Replicas that must know the length first. They share one file.
pub(super) struct SpoolSink {
    /// The pipes that are still open.
    pipes: Vec<Arc<Pipe>>,
    /// `None`: it could not be written.
    spool: Option<Spool>,
}

impl SpoolSink {
    /// For one or more replicas that read the same form of fields that expire. The file is in the
    /// directory `dir`.
    pub(super) fn new(pipes: Vec<Arc<Pipe>>, dir: &Path) -> SpoolSink {
        let spool = Spool::create(dir).inspect_err(complain).ok();
        SpoolSink { pipes, spool }
    }
}

impl Sink for SpoolSink {
    fn is_for_replicas(&self) -> bool {
        true
    }

    fn versions(&self) -> Versions {
        let all = self.pipes.iter().map(|pipe| pipe.versions);
        all.min_by_key(|versions| versions.plain).expect("there is a replica")
    }

    fn needs_log(&self) -> bool {
        true
    }

    fn is_awaited(&self) -> bool {
        true
    }

    fn begin(&mut self, engine: &Engine, moment: &Moment) {
        self.pipes.iter_mut().for_each(|pipe| pipe.begin(engine, moment));
    }

    fn is_wanted(&self) -> bool {
        self.pipes.iter().any(|pipe| !pipe.is_closed())
    }

    fn push(&mut self, chunk: &[u8], _: &StallLimit<'_>) -> bool {
        self.pipes.retain(|pipe| !pipe.is_closed());
        let Some(spool) = &mut self.spool else { return false };
        if let Err(error) = spool.write(chunk) {
            complain(&error);
            self.spool = None;
        }
        !self.pipes.is_empty() && self.spool.is_some()
    }

    fn end(&mut self, complete: bool) {
        let spooled = self.spool.take().filter(|_| complete).map(Spool::finish);
        self.pipes.iter().for_each(|pipe| pipe.finish(complete, spooled.as_ref()));
    }
}

fn complain(error: &std::io::Error) {
    tracing::error!("The payload for a replica cannot be written to a file: {error}");
}
