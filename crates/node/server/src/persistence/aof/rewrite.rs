//! Rewrites of the append-only file: a snapshot takes the place of all that was written before.

use super::{Order, directory};
use crate::persistence::disk::OsDisk;
use crate::persistence::snapshots::{FileOwner, Moment, SaveError, SnapshotFile};
use crate::persistence::{NOT_WHOLE, temporary_name};
use crate::server::Server;
use crate::system::time;
use parking_lot::Mutex;
use std::io::{BufReader, Result};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tessera_config::table::persistence::RdbSaveVersion;
use tessera_dataset::{
    Destination, LoadOptions, Observer, Progress, Versions, split_aging, translate,
};
use tessera_engine::{AofStatus, Engine, Health};
use tessera_persist::{BaseKind, Checksum, DataFile, Disk, LogMark, OWN_CHANGES};
use tessera_slot::Millis;
use tessera_table::Fail;

/// After so many failures in a row there are pauses between rewrites that begin by themselves.
const BACK_OFF_AFTER: u64 = 3;
/// The longest such pause, in milliseconds.
const LONGEST_PAUSE: u64 = 60 * 60 * 1000;
/// The shortest such pause, in milliseconds.
const SHORTEST_PAUSE: u64 = 60 * 1000;

/// Rewrites, and what is known of them.
#[derive(Default)]
pub(crate) struct Rewrites {
    /// A leaf in the lock order: nothing else is locked while it is held.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: Option<Running>,
    /// One more is wanted when that under way has ended.
    is_wanted: bool,
    health: Health,
    took: Option<u64>,
    count: u64,
    failed: u64,
    /// When the last one failed, by the monotonic clock.
    failed_at: Millis,
    /// Bytes of all files after the last one, or at the start.
    base_size: Option<u64>,
}

struct Running {
    since: Millis,
    /// It began behind a snapshot that was under way, and has not come to its turn.
    is_scheduled: bool,
    cancelled: Arc<AtomicBool>,
    /// Why it was canceled, if a fault is the reason.
    fault: Option<SaveError>,
}

impl Rewrites {
    /// Asks for a rewrite, in place of one that is under way.
    pub(crate) fn ask(&self, server: &Arc<Server>) {
        let is_scheduled = server.persistence.saves.is_under_way();
        let mut state = self.state.lock();
        if let Some(running) = &state.running {
            running.cancelled.store(true, Relaxed);
            state.is_wanted = true;
            return;
        }
        state.is_wanted = false;
        let cancelled = Arc::new(AtomicBool::new(false));
        let since = time::monotonic();
        let flag = Arc::clone(&cancelled);
        state.running = Some(Running { since, is_scheduled, cancelled: flag, fault: None });
        drop(state);
        let owner = BaseFile::of(server, Arc::clone(&cancelled));
        server.snapshots.request_file(Box::new(owner), cancelled);
    }

    /// BGREWRITEAOF; gives the status that is the reply.
    ///
    /// # Errors
    /// Why nothing is done.
    pub(crate) fn in_background(
        &self,
        server: &Arc<Server>,
        in_transaction: bool,
    ) -> std::result::Result<&'static str, Fail> {
        if server.receiver.is_incomplete() {
            return Err(Fail::text(NOT_WHOLE));
        }
        if self.state.lock().running.is_some() {
            return Err(Fail::text(
                "ERR Background append only file rewriting already in progress",
            ));
        }
        self.ask(server);
        Ok(match in_transaction || self.status().scheduled {
            true => "Background append only file rewriting scheduled",
            false => "Background append only file rewriting started",
        })
    }

    /// Whether a rewrite is under way.
    pub(crate) fn is_under_way(&self) -> bool {
        self.state.lock().running.is_some()
    }

    /// Gives up the rewrite under way; false if there is none.
    pub(super) fn cancel(&self) -> bool {
        let mut state = self.state.lock();
        state.is_wanted = false;
        let Some(running) = &state.running else { return false };
        running.cancelled.store(true, Relaxed);
        true
    }

    /// Gives up the rewrite under way, which counts as a failure.
    pub(super) fn fail(&self, fault: SaveError) {
        if let Some(running) = &mut self.state.lock().running {
            running.fault = Some(fault);
            running.cancelled.store(true, Relaxed);
        }
    }

    /// The rewrite's turn has come.
    fn note_begun(&self) {
        if let Some(running) = &mut self.state.lock().running {
            running.is_scheduled = false;
        }
    }

    /// The state of rewrites, for INFO.
    pub(super) fn status(&self) -> AofStatus {
        let state = self.state.lock();
        let is_scheduled = state.running.as_ref().is_some_and(|running| running.is_scheduled);
        let begun = state.running.as_ref().filter(|running| !running.is_scheduled);
        let since = begun.map(|running| running.since);
        AofStatus {
            rewriting: since.map(|since| time::monotonic().since(since) / 1000),
            scheduled: state.is_wanted || is_scheduled,
            rewrite_health: state.health,
            rewrite_took: state.took,
            rewrites: state.count,
            failed_rewrites: state.failed,
            base_size: state.base_size.unwrap_or(0),
            ..AofStatus::default()
        }
    }

    /// Begins a rewrite if the files, which have `size` bytes, have grown as much as the
    /// configuration allows.
    pub(super) fn tick(&self, server: &Arc<Server>, size: u64) {
        let config = server.engine.config();
        let limits = &config.persistence;
        let mut state = self.state.lock();
        let base = *state.base_size.get_or_insert(size);
        let percent = u64::from(limits.auto_aof_rewrite_percentage);
        if state.running.is_some()
            || percent == 0
            || size <= limits.auto_aof_rewrite_min_size.0
            || state.is_pausing()
            || server.engine.waits.cut.is_announced(crate::system::time::unix())
        {
            return;
        }
        let growth = (size.saturating_mul(100) / base.max(1)).saturating_sub(100);
        drop(state);
        if growth >= percent && !server.receiver.is_incomplete() {
            tracing::info!("Starting automatic rewriting of AOF on {growth}% growth");
            self.ask(server);
        }
    }

    /// The rewrite is through, and the files have so many bytes now; or it has failed.
    pub(super) fn end(&self, server: &Arc<Server>, size: std::result::Result<u64, SaveError>) {
        let mut state = self.state.lock();
        let Some(running) = state.running.take() else { return };
        let is_cancelled = running.cancelled.load(Relaxed) && running.fault.is_none();
        let size = running.fault.map_or(size, Err);
        state.took = Some(time::monotonic().since(running.since) / 1000);
        match &size {
            Ok(size) => {
                state.health = Health::Good;
                state.base_size = Some(*size);
                (state.count, state.failed) = (state.count + 1, 0);
            }
            Err(_) if is_cancelled => {}
            Err(_) => {
                state.health = Health::Bad;
                state.failed += 1;
                state.failed_at = time::monotonic();
            }
        }
        let is_wanted = state.is_wanted;
        drop(state);
        match size {
            Ok(_) => {
                tracing::info!("Background AOF rewrite terminated with success");
                tracing::info!("Background AOF rewrite finished successfully");
            }
            Err(_) if is_cancelled => {
                tracing::warn!("Background AOF rewrite terminated by request")
            }
            Err(reason) => tracing::warn!("Background AOF rewrite terminated with error: {reason}"),
        }
        if is_wanted {
            self.ask(server);
        }
    }

    /// The files have a new base without a rewrite, and so many bytes.
    pub(super) fn note_base(&self, size: u64) {
        self.state.lock().base_size = Some(size);
    }

    /// The first base is still missing, since the rewrite has failed: another one is wanted.
    pub(super) fn ask_again(&self, server: &Arc<Server>) {
        let state = self.state.lock();
        let is_due = state.running.is_none() && time::monotonic().since(state.failed_at) >= 1000;
        drop(state);
        if is_due && !server.receiver.is_incomplete() {
            self.ask(server);
        }
    }
}

impl State {
    fn is_pausing(&self) -> bool {
        let Some(beyond) = self.failed.checked_sub(BACK_OFF_AFTER) else { return false };
        let pause = SHORTEST_PAUSE.saturating_mul(1 << beyond.min(10)).min(LONGEST_PAUSE);
        time::monotonic().since(self.failed_at) < pause
    }
}

/// The base that a rewrite writes.
struct BaseFile {
    base: Base,
    in_portions: bool,
}

/// A new base file that is being written.
#[derive(Clone)]
struct Base {
    server: Weak<Server>,
    disk: OsDisk,
    temporary: String,
    kind: BaseKind,
    cancelled: Arc<AtomicBool>,
    /// The thread knows of the snapshot, and must hear what becomes of it.
    has_begun: bool,
    /// The append-only file is off: the base is all that there will be.
    is_alone: bool,
    /// The data holds changes that the replication log lacks.
    has_own_changes: bool,
    /// Fields of some hashes expire. Redis and Valkey both read these only as commands.
    has_aging: bool,
}

impl BaseFile {
    fn of(server: &Arc<Server>, cancelled: Arc<AtomicBool>) -> BaseFile {
        let config = server.engine.config();
        let persistence = &config.persistence;
        let base = Base {
            server: Arc::downgrade(server),
            disk: OsDisk::at(&config.general.dir),
            temporary: temporary_name("base.aof"),
            kind: if persistence.aof_use_rdb_preamble { BaseKind::Rdb } else { BaseKind::Aof },
            cancelled,
            has_begun: false,
            is_alone: !server.persistence.aof.is_on(),
            has_own_changes: false,
            has_aging: false,
        };
        BaseFile { base, in_portions: persistence.aof_rewrite_incremental_fsync }
    }
}

impl Base {
    /// The base is on disk under its temporary name, or there is none, for this reason.
    fn conclude(&self, written: std::result::Result<(), SaveError>) {
        let Some(server) = self.server.upgrade() else { return };
        let aof = &server.persistence.aof;
        if self.is_alone {
            let placed = written.and_then(|()| self.put_in_place(&server));
            return aof.rewrites.end(&server, placed);
        }
        match written {
            // The thread puts it in place, and says how that went.
            Ok(()) => aof.order(Order::Base(self.temporary.clone(), self.kind)),
            Err(reason) => {
                if self.has_begun {
                    aof.order(Order::NoBase);
                }
                aof.rewrites.end(&server, Err(reason));
            }
        }
    }

    /// Makes the base all that there is; gives its bytes.
    fn put_in_place(&self, server: &Server) -> std::result::Result<u64, SaveError> {
        let size = self.disk.len(&self.temporary)?;
        let moved = server.persistence.set_aside.move_displaced(server);
        moved.inspect_err(|_| drop(self.disk.remove(&self.temporary)))?;
        let mut dir = directory(&server.engine.config())?;
        dir.replace_by(&self.temporary, self.kind)?;
        Ok(size)
    }

    /// Writes the base again: as commands, or as RDB with commands behind it.
    fn translate(&mut self) -> std::result::Result<(), SaveError> {
        let Some(server) = self.server.upgrade() else { return Ok(()) };
        let parts = [temporary_name("base.rdb"), temporary_name("hashes.rdb")];
        let written = self.write_commands(&server.engine, &parts);
        // A leftover file is removed at the next start.
        parts.iter().for_each(|name| drop(self.disk.remove(name)));
        self.kind = BaseKind::Aof;
        written.map_err(SaveError::Translation)
    }

    fn write_commands(&self, engine: &Engine, [whole, hashes]: &[String; 2]) -> anyhow::Result<()> {
        let config = engine.config();
        self.disk.rename(&self.temporary, whole)?;
        let in_portions = config.persistence.aof_rewrite_incremental_fsync;
        let mut file = DataFile::create(self.disk.clone(), &self.temporary, in_portions)?;
        let mut wanted = WhileWanted { cancelled: &self.cancelled };
        let mut input = self.disk.read(whole, 0)?;
        let mut head = Vec::new();
        if self.kind == BaseKind::Rdb {
            let mut aging = DataFile::create(self.disk.clone(), hashes, false)?;
            let twice = (input, BufReader::new(self.disk.read(whole, 0)?));
            let mut write = |bytes: &[u8]| file.write(bytes);
            split_aging(twice, &mut write, &mut |bytes| aging.write(bytes), &mut wanted)?;
            input = self.disk.read(hashes, 0)?;
        } else {
            if config.persistence.aof_timestamp_enabled {
                head.extend(format!("#TS:{}\r\n", time::unix().0 / 1000).as_bytes());
            }
            if self.has_own_changes {
                head.extend(OWN_CHANGES);
            }
        }
        let options = LoadOptions::of(&config, tessera_types::modules::loaders(), time::unix());
        let mut checksum = Checksum::default();
        let mut write = |bytes: &[u8]| {
            checksum.update(bytes);
            file.write(bytes)
        };
        write(&head)?;
        translate(input, &mut write, &options, Destination::File, &mut wanted)?;
        if checksum != Checksum::default() {
            file.write(&checksum.to_line())?;
        }
        Ok(file.keep()?)
    }
}

/// A base is written as commands until nobody wants it any more.
struct WhileWanted<'a> {
    cancelled: &'a AtomicBool,
}

impl Observer for WhileWanted<'_> {
    fn progress(&mut self, _: Progress) -> ControlFlow<()> {
        if self.cancelled.load(Relaxed) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

impl FileOwner for BaseFile {
    fn is_command_file(&self) -> bool {
        self.base.kind == BaseKind::Aof
    }

    fn open(&mut self) -> Result<SnapshotFile> {
        tracing::info!("Background append only file rewriting started");
        let base = &self.base;
        if let Some(server) = base.server.upgrade() {
            server.persistence.claim_append_only_file(&server.engine.config())?;
            server.persistence.aof.await_manifest(&base.cancelled);
        }
        DataFile::create(base.disk.clone(), &base.temporary, self.in_portions)
    }

    fn needs_log(&self) -> bool {
        !self.base.is_alone
    }

    fn versions(&self) -> Versions {
        Versions::of(RdbSaveVersion::Auto, false)
    }

    fn begun(&mut self, moment: &Moment) {
        let base = &mut self.base;
        (base.has_own_changes, base.has_aging) = (moment.has_own_changes, moment.has_aging);
        let Some(server) = base.server.upgrade() else { return };
        let aof = &server.persistence.aof;
        aof.rewrites.note_begun();
        // A full synchronization may have begun while this rewrite waited for its turn.
        if server.receiver.is_incomplete() {
            base.cancelled.store(true, Relaxed);
        }
        if base.is_alone {
            return;
        }
        if let Some((identity, offset)) = moment.place
            && aof.is_on()
            && !base.cancelled.load(Relaxed)
        {
            // Whoever reads the new increment does not know which database was selected before.
            server.engine.log.select_next();
            aof.order(Order::Snapshot(LogMark { identity, offset, db: moment.stream_db }));
            base.has_begun = true;
        } else {
            base.cancelled.store(true, Relaxed);
        }
    }

    fn restarted(&mut self) {
        if std::mem::take(&mut self.base.has_begun)
            && let Some(server) = self.base.server.upgrade()
        {
            server.persistence.aof.order(Order::NoBase);
        }
    }

    fn complete(&mut self, file: SnapshotFile) -> Result<()> {
        file.keep()?;
        let mut base = self.base.clone();
        if base.kind == BaseKind::Rdb && !base.has_aging {
            base.conclude(Ok(()));
            return Ok(());
        }
        // Others that share the walk do not wait for this.
        let translating = std::thread::Builder::new().name("aof-base".to_owned());
        let translate = move || {
            let written = base.translate();
            base.conclude(written);
        };
        translating.spawn(translate).map(drop)
    }

    fn ended(&mut self, outcome: std::result::Result<(), SaveError>) {
        if let Err(reason) = outcome {
            self.base.conclude(Err(reason));
        }
    }
}
