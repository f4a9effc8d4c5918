//! A node's append-only file: a snapshot, and the log's bytes from there on.
//!
//! The file is written a moment after the log has grown, as the server's thread does it, and synced
//! as `appendfsync` says. kill -9 keeps what is written, and a power cut what is synced. A restart
//! loads the snapshot and applies the bytes.
//!
//! Deliberately not here: the files' format, torn writes and rewrites. The tests of `persist` take
//! its own code through those.

use super::Ctx;
use super::link::{Seen, primary_session};
use super::node::Node;
use crate::net::HostId;
use crate::simulation::{Happening, Simulation};
use std::sync::Arc;
use tessera_cluster::Event;
use tessera_config::table::persistence::AppendFsync;
use tessera_dataset::{Expired, LoadOptions, Target};
use tessera_engine::Mode;
use tessera_log::{Identity, Reader};
use tessera_replication::FileProgress;
use tessera_slot::{Millis, Offset, Stored};
use tessera_transfer::Applier;

/// A moment of the log, up to which a file holds it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Mark {
    identity: Identity,
    offset: Offset,
}

/// The file on a host's disk.
#[derive(Clone, Debug)]
pub(crate) struct DataFile {
    /// The snapshot as RDB; `None`: it has no keys.
    base: Option<Vec<u8>>,
    start: Offset,
    bytes: Vec<u8>,
    /// The bytes after the last placeholder begin here. They are the backlog after a restart.
    backlog_from: usize,
    written: Mark,
    synced: Mark,
}

impl DataFile {
    /// The system writes its cache back.
    pub(crate) fn write_back(&mut self) {
        self.synced = self.written;
    }

    /// The power fails.
    pub(crate) fn lose_unsynced(&mut self) {
        self.written = self.synced;
        self.bytes.truncate((self.synced.offset.0 - self.start.0) as usize);
        self.backlog_from = self.backlog_from.min(self.bytes.len());
    }

    /// Takes what the log has beyond the file, with placeholders for what only replicas need.
    /// `None`: the log was replaced.
    fn write(&mut self, reader: &mut Reader, identity: Identity) -> Option<()> {
        while reader.lag() > 0 {
            let (at, omission) = (reader.offset().0, reader.next_omission().ok()?);
            let until = omission.as_ref().map_or(u64::MAX, |omission| omission.range.end);
            let bytes = reader.peek().ok()?;
            let len = bytes.len().min((until - at) as usize);
            self.bytes.extend_from_slice(&bytes[..len]);
            reader.advance(len);
            if let Some(omission) = omission.filter(|_| reader.offset().0 == until) {
                let command = &mut self.bytes[(omission.range.start - self.start.0) as usize..];
                // The server's placeholder stands for the end of an import, which runs at a start.
                if !command.windows(6).any(|word| word == b"FINISH") {
                    command.copy_from_slice(&omission.placeholder()?);
                }
                self.backlog_from = self.bytes.len();
            }
        }
        self.written = Mark { identity, offset: reader.offset() };
        Some(())
    }
}

/// The thread that writes the file.
pub(crate) struct Appender {
    reader: Reader,
    /// The moment that is being synced, and when the last sync began.
    syncing: Option<Mark>,
    synced_at: Millis,
}

impl Node {
    fn mark(&self) -> Mark {
        Mark { identity: self.engine.log.identity(), offset: self.engine.log.offset() }
    }

    fn begin_appending(&mut self, ctx: &Ctx<'_>) {
        let reader = self.engine.log.start_full_sync().1;
        self.appender = Some(Appender { reader, syncing: None, synced_at: ctx.now.mono });
    }

    /// The data is this snapshot's from now on, or none. The file is replaced in one step.
    pub(crate) fn replace_file(&mut self, base: Option<Vec<u8>>, ctx: &mut Ctx<'_>) {
        if self.options.append_fsync.is_some() {
            self.engine.log.activate(ctx.random_id());
            let (written, bytes) = (self.mark(), Vec::new());
            let (start, synced) = (written.offset, written);
            *ctx.file = Some(DataFile { base, start, bytes, backlog_from: 0, written, synced });
            self.begin_appending(ctx);
        }
    }

    /// How far the file is; `None`: there is none.
    pub(crate) fn file_progress(&self, ctx: &Ctx<'_>) -> Option<FileProgress> {
        let file = self.appender.as_ref().and(ctx.file.as_ref())?;
        let (written, synced) = (file.written.offset, file.synced.offset);
        Some(FileProgress { written, synced, durable: synced })
    }

    /// Loads the file of an earlier process, or begins one.
    pub(crate) fn load_file(&mut self, ctx: &mut Ctx<'_>) {
        let Some(file) = ctx.file.as_mut() else { return self.replace_file(None, ctx) };
        let engine = Arc::clone(&self.engine);
        engine.set_mode(Mode::LOADING, true);
        if let Some(base) = &file.base {
            let options =
                LoadOptions::of(&engine.config(), tessera_types::modules::loaders(), ctx.now.unix);
            let options = LoadOptions { expired: Expired::Keep, ..options };
            let mut target = Target::Shared { keyspace: &engine.keyspace, thread: 0 };
            let loaded = tessera_dataset::load(&base[..], &mut target, &options, &mut ());
            let origin = loaded.expect("it was loaded before").origin;
            engine.adopt_imports(origin.slot_imports.as_deref().unwrap_or_default());
            engine.replace_transactions(origin.transactions.as_deref());
            engine.adopt_indexes(&origin);
        }
        let (mut applier, mut session) = (Applier::default(), primary_session());
        applier.receive(&file.bytes);
        let applied = applier.apply(&engine, &mut session, (0, ctx.now.unix), &mut Seen::default());
        assert!(applied.halt.is_none() && applier.waiting() == 0, "the file cannot be loaded");
        // The server passes over the notes in a file.
        engine.migration.doubts.forget();
        // The server syncs what it goes on from.
        file.synced = file.written;
        let Mark { identity, offset } = file.written;
        engine.log.resume(identity, offset, 0, &file.bytes[file.backlog_from..]);
        self.digest.compute(&engine);
        if ctx.may_lose_data {
            engine.set_mode(Mode::REPLICA.union(Mode::STALE).union(Mode::READ_ONLY), true);
        } else {
            engine.log.shift_after_restart(ctx.random_id());
            ctx.oracle.logs.continued(engine.log.identity().id, identity.id, offset);
        }
        engine.set_mode(Mode::LOADING, false);
        self.host.with_core(|core, now| core.handle(now, Event::Replayed));
        self.note_moment(ctx);
        self.begin_appending(ctx);
    }

    /// Whether what is written is to be synced now.
    fn wants_sync(&self, file: &DataFile, now: Millis) -> bool {
        let period = match self.options.append_fsync {
            _ if self.commit.level() == Stored::Synced => 0,
            Some(AppendFsync::Always) => 0,
            Some(AppendFsync::Everysec) => 1000,
            // The system writes its cache back after half a minute.
            Some(AppendFsync::No) | None => 30_000,
        };
        let is_due = |appender: &Appender| now.since(appender.synced_at) >= period;
        file.written != file.synced && self.appender.as_ref().is_some_and(is_due)
    }

    /// How long the file's next step takes, if it has one.
    pub(crate) fn next_file_step(&self, sync_time: u64, ctx: &mut Ctx<'_>) -> Option<u64> {
        let (appender, file) = (self.appender.as_ref()?, ctx.file.as_ref()?);
        if appender.syncing.is_some() {
            return Some(sync_time);
        }
        (file.written != self.mark() || self.wants_sync(file, ctx.now.mono))
            .then(|| ctx.rng.below(3))
    }

    /// Ends the sync that is under way, or writes and perhaps begins one.
    fn file_step(&mut self, ctx: &mut Ctx<'_>) {
        let identity = self.engine.log.identity();
        let (Some(appender), Some(file)) = (&mut self.appender, &mut *ctx.file) else { return };
        if let Some(mark) = appender.syncing.take() {
            file.synced = mark;
            return self.acknowledge(ctx);
        }
        file.write(&mut appender.reader, identity).expect("a replaced log has no appender");
        if self.wants_sync(file, ctx.now.mono)
            && let Some(appender) = &mut self.appender
        {
            (appender.syncing, appender.synced_at) = (Some(file.written), ctx.now.mono);
        }
    }

    /// Writes and syncs all of the log, and tells the core that the process ends.
    fn shut_down(&mut self, ctx: &mut Ctx<'_>) {
        let end = self.engine.log.offset();
        self.change_commit(ctx, |commit, _| commit.set_limit(Some(end)));
        if let (Some(appender), Some(file)) = (&mut self.appender, &mut *ctx.file) {
            file.write(&mut appender.reader, self.engine.log.identity());
            file.synced = file.written;
            self.host.with_core(|core, now| core.handle(now, Event::ShuttingDown(end)));
        }
    }
}

impl Simulation {
    /// The thread that writes a node's file has its turn.
    pub(crate) fn file_step(&mut self, host: HostId) {
        if self.hosts[host].paused {
            let generation = self.hosts[host].generation;
            return self.schedule(self.now + 50, host, generation, Happening::FileStep);
        }
        self.with_node(host, |node, ctx| {
            node.has_file_step = false;
            node.file_step(ctx);
        });
    }

    /// SIGTERM: the node tells its shard that it is about to shut down.
    pub fn announce_stop(&mut self, host: HostId) {
        self.note(host, "The operator sends SIGTERM");
        self.with_node(host, |node, ctx| {
            node.change_commit(ctx, |commit, _| commit.set_stopping(true));
        });
        self.deliver(host, Event::Stopping(true));
    }

    /// SHUTDOWN: the process ends with all of its data on disk, if it has a file.
    pub fn shut_down(&mut self, host: HostId) {
        if !self.is_running(host) || self.is_busy(host) {
            return;
        }
        let machine = &mut self.hosts[host];
        let has_crashed = machine.has_crashed || machine.disk.data.is_none();
        // The process waits for its last nodes.conf.
        let delay = std::mem::take(&mut machine.disk_delay);
        machine.save_fault = None;
        self.note(host, "The operator sends SHUTDOWN");
        let stalls_batches = std::mem::take(&mut self.stalls_batches);
        self.with_node(host, Node::shut_down);
        self.carry_out(host);
        self.stalls_batches = stalls_batches;
        self.kill(host);
        (self.hosts[host].has_crashed, self.hosts[host].disk_delay) = (has_crashed, delay);
    }

    /// A stopped host's file gives no backlog, as just after a rewrite.
    pub fn lose_backlog(&mut self, host: HostId) {
        self.hosts[host].disk.data.iter_mut().for_each(|it| it.backlog_from = it.bytes.len());
    }

    /// The process dies, and its data files are lost. Its nodes.conf is kept.
    pub fn lose_disk(&mut self, host: HostId) {
        self.kill(host);
        self.note(host, "Fault: the data files are lost");
        self.hosts[host].disk.data = None;
    }
}
