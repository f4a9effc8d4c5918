//! Loading the data when the server starts.
//!
//! The server listens already: clients learn that it is loading, and other nodes of a cluster that
//! it is alive. It serves no data, follows nobody and is followed by nobody until all is here.

use super::aof::directory;
use super::choice::{Choice, await_predecessor};
use super::damage;
use super::fill::{Into, Watch, fill};
use super::pairing::Pairing;
use super::replay::{Replayed, replay};
use super::temporary::{note_removed, remove_leftovers};
use crate::persistence::disk::OsDisk;
use crate::server::{Server, random_id};
use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tessera_cluster::Event;
use tessera_dataset::{Existing, Expired, LoadOptions, Loaded, ModuleDialect, Progress};
use tessera_engine::{ExpireCursor, Mode, StagedLibraries};
use tessera_log::{Identity, ReplId};
use tessera_persist::{AofWriter, Disk, LogMark};
use tessera_store::WaitBudget;
use tessera_table::Fail;

/// How long DEBUG LOADAOF waits for the disk.
const FLUSH_TIME: Duration = Duration::from_secs(10);

/// Loads what there is, and lets the server serve it. `thread` is a shard of the global lock that
/// nobody else uses meanwhile.
///
/// # Errors
/// Why the data cannot be loaded. Nothing of it is served then, and the server must end.
pub(crate) fn load(server: &Arc<Server>, choice: &Choice, thread: usize) -> Result<()> {
    let engine = &server.engine;
    if choice.has_predecessor {
        await_predecessor(server)?;
    }
    let config = engine.config();
    let disk = OsDisk::at(&config.general.dir);
    remove_leftovers(&disk, &config.persistence.dbfilename);
    let replayed = match load_files(server, choice, thread) {
        Ok(replayed) if !server.persistence.set_aside.has_damaged_identity() => replayed,
        outcome => {
            damage::start_empty(server, outcome.err())?;
            None
        }
    };
    let is_replayed = replayed.is_some();
    let writer = replayed.map(|replayed| go_on(server, replayed)).transpose()?.flatten();
    if !is_replica(server) {
        *engine.module_dialect.lock() = ModuleDialect::Tessera;
    }
    match writer {
        Some(writer) => {
            let _pairing = server.persistence.pair_with_snapshot(&config).inspect_err(|error| {
                tracing::warn!("The snapshot's fingerprint cannot be saved: {error}");
            });
            server.persistence.aof.resume(server, writer, &mut engine.enter_exclusive());
        }
        None if engine.config().persistence.appendonly => begin_append_only_file(server)?,
        None => {}
    }
    if let Some(cluster) = &server.cluster {
        if is_replayed {
            cluster.event(Event::Replayed);
        }
        cluster.event(Event::Loaded { offset: engine.log.offset() });
    }
    // The order to follow is carried out only after the load. No command may come before it.
    let follows = match &server.cluster {
        Some(cluster) => cluster.has_primary(),
        None => is_replica(server),
    };
    if follows {
        engine.set_mode(Mode::REPLICA.union(Mode::STALE), true);
        engine.set_mode(Mode::READ_ONLY, engine.config().replication.replica_read_only);
    }
    end_loading(server);
    Ok(())
}

/// Loads the append-only file, or else the snapshot. The files of a node without a name are not
/// loaded.
fn load_files(server: &Arc<Server>, choice: &Choice, thread: usize) -> Result<Option<Replayed>> {
    let config = server.engine.config();
    if server.persistence.set_aside.has_damaged_identity() {
        return Ok(None);
    }
    let gives_way = config.has_default_files
        && Pairing::of(&config).has_other_snapshot().context("Can't read the snapshot")?;
    if choice.loads_append_only && !gives_way {
        let replayed = replay(server, thread)
            .context("Fatal error loading the DB from the append only file")?;
        if replayed.is_some() {
            return Ok(replayed);
        }
    }
    let (disk, own) = (OsDisk::at(&config.general.dir), &config.persistence.dbfilename);
    let name = if disk.path(own).exists() { own } else { &choice.first_snapshot };
    load_snapshot(server, &disk, name, thread).with_context(|| {
        format!("Fatal error loading the DB from {}", disk.path(name).display())
    })?;
    // Only now, so that a damaged snapshot leaves the append-only file in its place.
    if gives_way {
        let reason = "A snapshot from elsewhere was loaded instead of the append-only file.";
        server.persistence.set_aside.displace(reason);
    }
    if !choice.loads_append_only && Pairing::of(&config).is_superseded() {
        tracing::warn!(
            "WARNING: {} may have later writes than the snapshot, but this configuration has no \
             append-only file. To load them, stop without a save, and start with 'appendonly yes'.",
            config.persistence.appenddirname
        );
    }
    Ok(None)
}

/// Writes the first base. Clients wait for that, since a write before it would not survive a kill.
/// If it fails, the server serves reads and goes on trying.
fn begin_append_only_file(server: &Arc<Server>) -> Result<()> {
    let (aof, config) = (&server.persistence.aof, server.engine.config());
    // The file's thread reports a failure, and tries again.
    if server.persistence.set_aside.move_displaced(server).is_ok() {
        directory(&config)?.remove_leftovers()?.iter().for_each(|name| note_removed(name));
    }
    aof.begin(server, &mut server.engine.enter_exclusive());
    if !aof.rewrites.is_under_way() {
        aof.rewrites.ask(server);
    }
    while aof.is_without_base() {
        ensure!(!server.stop.is_asked(), "the server was told to stop");
        if aof.fault().is_some() || aof.status(server).failed_rewrites > 0 {
            tracing::warn!(
                "Writes are refused until the first snapshot of the append-only file is written. \
                 Free some room, or run CONFIG SET appendonly no."
            );
            aof.refuse_writes_until_base(server);
            break;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// Commands are served from now on.
pub(crate) fn end_loading(server: &Arc<Server>) {
    crate::system::machine::renew_automatic_limit(&server.engine);
    server.persistence.saves.note_loaded(server);
    server.look_at_commit();
    server.engine.set_mode(Mode::LOADING, false);
    server.persistence.loading.end();
    server.wake_waiting();
}

/// The number of keys. `thread` is a shard of the global lock that nobody else uses.
pub(crate) fn count_keys(server: &Server, thread: usize) -> usize {
    let keyspace = &server.engine.keyspace;
    let dbs = 0..keyspace.databases();
    let counted = keyspace.enter(thread).count(dbs, &WaitBudget::none());
    counted.iter().map(|db| db.keys).sum()
}

/// DEBUG LOADAOF: drops all data, and loads it from the append-only file.
///
/// # Errors
/// Why it cannot be loaded. The data is incomplete then.
pub(crate) fn reload(server: &Arc<Server>, thread: usize) -> Result<()> {
    let engine = &server.engine;
    let aof = &server.persistence.aof;
    anyhow::ensure!(aof.flush(server, FLUSH_TIME), "the append-only file cannot be written");
    engine.set_mode(Mode::LOADING, true);
    let flushed = engine.enter_exclusive().flush(None);
    engine.keyspace.discards().flushed(flushed);
    let replayed = replay(server, thread);
    engine.set_mode(Mode::LOADING, false);
    replayed.map(drop)
}

/// DEBUG RELOAD NOSAVE: loads the snapshot's file. `flush`: all data is dropped before; without it
/// a key, or a library, that is there makes it fail, unless `merge` wants it to be replaced.
///
/// # Errors
/// Why it cannot be loaded. The data is incomplete then.
pub(crate) fn reload_snapshot(
    server: &Arc<Server>,
    thread: usize,
    flush: bool,
    merge: bool,
) -> Result<()> {
    let engine = &server.engine;
    let config = engine.config();
    let file = OsDisk::at(&config.general.dir).read(&config.persistence.dbfilename, 0)?;
    engine.set_mode(Mode::LOADING, true);
    if flush {
        let flushed = engine.enter_exclusive().flush(None);
        engine.keyspace.discards().flushed(flushed);
        engine.scripting.functions.flush_libraries();
    }
    let existing = if merge { Existing::Replace } else { Existing::Refuse };
    let options = LoadOptions { existing, ..options(server) };
    let mut reloading = Reloading { server, merge };
    let loaded = fill(file, Into { keyspace: &engine.keyspace, thread }, &options, &mut reloading);
    let mut global = engine.enter_exclusive();
    if engine.log.is_active() {
        // The replication log does not tell of this.
        engine.log.adopt(random_id(), engine.log.offset(), 0);
    }
    let aof = &server.persistence.aof;
    let needs_base = aof.note_replaced(server, &mut global, None);
    drop(global);
    if needs_base {
        aof.rewrites.ask(server);
    }
    server.disconnect_replicas();
    engine.set_mode(Mode::LOADING, false);
    loaded?;
    Ok(())
}

/// Loading for DEBUG RELOAD NOSAVE.
struct Reloading<'a> {
    server: &'a Server,
    merge: bool,
}

impl Watch for Reloading<'_> {
    fn look(&mut self, _: Progress) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn function(&mut self, code: &[u8]) -> Result<(), Fail> {
        tessera_engine::load_library(&self.server.engine, code, self.merge).map(drop)
    }
}

/// The replication log goes on where the append-only file ends, and so does that, if it is on.
fn go_on(server: &Arc<Server>, replayed: Replayed) -> Result<Option<AofWriter<OsDisk>>> {
    let Replayed { mut dir, tail, log_end } = replayed;
    match tail.position {
        Some((identity, offset)) => {
            let end = LogMark { identity, offset, db: tail.db };
            resume_log(server, end, &log_end.until(offset), true);
        }
        None => {
            // It was written by another server, which does not say.
            let global = server.engine.enter_exclusive();
            server.engine.log.activate(random_id());
            drop(global);
        }
    }
    if !server.engine.config().persistence.appendonly {
        return Ok(None);
    }
    dir.remove_leftovers()?.iter().for_each(|name| note_removed(name));
    let log = &server.engine.log;
    let now = LogMark { identity: log.identity(), offset: log.offset(), db: log.stream_db() };
    AofWriter::resume(dir, &tail, now).map(Some).context("the append only file cannot be continued")
}

/// The replication log goes on from what was loaded. On a primary it has another name from here on:
/// others may have seen more of it than was saved. Nobody goes on from a log that does not tell all
/// that this node has, since it was a replica with changes of its own. `is_exact`: no expired key
/// was left out, so the node can resume as a replica if it has been replaced.
fn resume_log(server: &Server, end: LogMark, backlog: &[u8], is_exact: bool) {
    let LogMark { identity, offset, db } = end;
    let log = &server.engine.log;
    let is_replica = is_replica(server);
    let global = server.engine.enter_exclusive();
    log.resume(identity, offset, db, backlog);
    if !is_replica && server.engine.keys.replica.take_own_changes() {
        log.adopt(random_id(), offset, db);
    } else if !is_replica && is_exact {
        log.shift_after_restart(random_id());
    } else if !is_replica {
        log.shift_replication_id(random_id());
    }
    drop(global);
}

/// Whether this node is a replica, as far as the configuration or nodes.conf says.
fn is_replica(server: &Server) -> bool {
    match &server.cluster {
        Some(cluster) => cluster.is_replica(),
        None => server.engine.config().replication.replicaof.0.is_some(),
    }
}

/// How keys of a snapshot are taken in when the server starts. A primary leaves out what has
/// expired, unless its shard keeps the log for it: its successor may have extended those keys.
pub(super) fn options(server: &Server) -> LoadOptions {
    let may_resume = server.cluster.is_some() && server.engine.spills(&server.engine.config());
    let expired = if is_replica(server) || may_resume { Expired::Keep } else { Expired::Drop };
    LoadOptions {
        expired,
        ..LoadOptions::of(
            &server.engine.config(),
            tessera_types::modules::loaders(),
            crate::system::time::unix(),
        )
    }
}

/// Loading goes on until the server is asked to stop.
pub(super) struct AtStart<'a> {
    server: &'a Server,
    /// Keys for which `key-load-delay` has been waited.
    keys: u64,
    libraries: StagedLibraries,
}

impl<'a> AtStart<'a> {
    pub(super) fn of(server: &'a Server) -> AtStart<'a> {
        AtStart { server, keys: 0, libraries: StagedLibraries::default() }
    }

    /// Loads a snapshot with its libraries of functions.
    pub(super) fn load(
        mut self,
        file: File,
        into: Into<'_>,
        options: &LoadOptions,
    ) -> Result<Loaded> {
        let loaded = fill(file, into, options, &mut self)?;
        if let Err(error) =
            self.server.engine.check_transactions(loaded.origin.transactions.as_deref())
        {
            anyhow::bail!(
                "{error}. Start the release that has written the file. Or start with \
                 'propagation-error-behavior ignore', which loses this shard's parts of the \
                 transactions that were open"
            );
        }
        self.server.engine.scripting.functions.replace_libraries(self.libraries);
        note_loaded(self.server, &loaded);
        Ok(loaded)
    }

    /// Applies `key-load-delay` for this many loaded keys or commands.
    pub(super) fn wait_for(&self, keys: u64) -> ControlFlow<()> {
        let micros = || self.server.engine.config().persistence.key_load_delay;
        let goes_on =
            crate::persistence::delay::delay(keys, micros, || !self.server.stop.is_asked());
        match goes_on && !self.server.stop.is_asked() {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    }
}

impl Watch for AtStart<'_> {
    fn memory_when_saved(&mut self, bytes: u64) {
        self.server.persistence.loading.set_memory_when_saved(bytes);
    }

    fn look(&mut self, progress: Progress) -> ControlFlow<()> {
        let loading = &self.server.persistence.loading;
        loading.set_keys(progress.keys, progress.expired);
        loading.note(progress.bytes);
        let new = progress.keys.saturating_sub(self.keys);
        self.keys = progress.keys;
        self.wait_for(new)
    }

    fn function(&mut self, code: &[u8]) -> Result<(), Fail> {
        tessera_engine::stage_library(&self.server.engine, &mut self.libraries, code)
    }
}

/// Loads a snapshot, if there is one.
fn load_snapshot(server: &Arc<Server>, disk: &OsDisk, name: &str, thread: usize) -> Result<()> {
    let file = match disk.read(name, 0) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    server.persistence.loading.set_total(disk.len(name)?);
    let started = Instant::now();
    let into = Into { keyspace: &server.engine.keyspace, thread };
    let options = options(server);
    let loaded = AtStart::of(server).load(file, into, &options)?;
    if let Some((id, offset)) = loaded.origin.repl_id.zip(loaded.origin.repl_offset)
        && let Ok(id) = ReplId::parse(&id)
    {
        let is_exact = options.expired == Expired::Keep || loaded.expired == 0;
        let end = LogMark { identity: Identity::new(id), offset, db: loaded.stream_db as u32 };
        resume_log(server, end, &[], is_exact);
        if loaded.expired > 0 && !is_replica(server) {
            // Before replicas go on: so they see all of it deleted, or synchronize in full.
            // A node of a cluster deletes nothing yet: a replica may have more data.
            let now = crate::system::time::unix();
            tessera_engine::expire_cycle(
                &server.engine,
                thread,
                now,
                &mut ExpireCursor::default(),
                || true,
            );
        }
    }
    tracing::info!("DB loaded from disk: {:.3} seconds", started.elapsed().as_secs_f64());
    Ok(())
}

/// A snapshot is loaded: says what it was.
fn note_loaded(server: &Server, loaded: &Loaded) {
    let origin = &loaded.origin;
    let valkey = origin.valkey_version.as_ref().map(|version| format!("Valkey {version}"));
    let redis = || origin.redis_version.as_ref().map(|version| format!("Redis {version}"));
    if let Some(writer) = valkey.or_else(redis) {
        tracing::info!("Loading RDB produced by a server that is compatible with {writer}");
    }
    if let Some(created) = origin.created {
        let age = crate::system::time::unix().since(created) / 1000;
        tracing::info!("RDB age {age} seconds");
    }
    if let Some(imports) = origin.slot_imports.as_ref().filter(|_| server.cluster.is_some()) {
        server.engine.adopt_imports(imports);
    }
    server.engine.replace_transactions(origin.transactions.as_deref());
    server.engine.adopt_indexes(origin);
    server.engine.is_of_redis.store(origin.is_of_redis(), Relaxed);
    *server.engine.module_dialect.lock() = origin.module_dialect();
    if origin.own_changes {
        server.engine.keys.replica.note_change();
    }
    if let Some(memory) = origin.used_memory {
        tracing::info!(
            "RDB memory usage when created {:.2} Mb",
            memory as f64 / f64::from(1 << 20)
        );
    }
    tracing::info!(
        "Done loading RDB, keys loaded: {}, keys expired: {}.",
        loaded.keys,
        loaded.expired
    );
}
