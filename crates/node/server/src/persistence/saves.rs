//! Snapshots in files: when one is written, and what is known of those that were.

use super::pairing::Pairing;
use super::sharing::Claimed;
use super::temporary::snapshot_name;
use crate::persistence::disk::OsDisk;
use crate::persistence::snapshots::{FileOwner, Moment, SaveError, SnapshotFile};
use crate::server::Server;
use crate::system::time;
use parking_lot::{Condvar, Mutex};
use std::io::Result;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tessera_config::Config;
use tessera_config::special::SavePoint;
use tessera_dataset::Versions;
use tessera_engine::{BackgroundSave, ClientInfo, Health, Mode, SaveStatus};
use tessera_persist::DataFile;
use tessera_resp::Value;
use tessera_slot::Millis;
use tessera_table::Fail;

/// How long a snapshot that has failed is not tried again by itself, in milliseconds.
const RETRY: u64 = 5000;

/// The reply to writes while snapshots fail.
pub(super) const DISK_ERROR: &str = "MISCONF Redis is configured to save RDB snapshots, but it's \
    currently unable to persist to disk. Commands that may modify the data set are disabled, \
    because this instance is configured to report errors during writes if RDB snapshotting fails \
    (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB \
    error.";

/// The reply to a request for a file while the data is not whole.
pub(crate) const NOT_WHOLE: &str =
    "ERR The data is incomplete until a full synchronization succeeds: the files stay as they are";

/// How a snapshot ended that somebody has waited for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Saved {
    /// It is on disk.
    Yes,
    /// It is not; the log says why.
    No,
}

/// Snapshots in files.
pub(crate) struct Saves {
    /// A leaf in the lock order: nothing else is locked while it is held.
    state: Mutex<State>,
    ended: Condvar,
}

struct State {
    running: Option<Running>,
    /// The clients whose FLUSHALL waits for the next snapshot that begins.
    flushers: Vec<Arc<ClientInfo>>,
    /// When the data was saved last, Unix seconds. The data that a server starts with counts as
    /// saved then.
    saved_at: u64,
    /// Changes of the data up to what was saved last.
    saved_dirty: u64,
    /// A full synchronization or autopilot has brought data that no snapshot holds yet.
    is_outdated: bool,
    /// When a snapshot was begun last, by the monotonic clock.
    tried_at: Option<Millis>,
    health: Health,
    took: Option<u64>,
    count: u64,
}

/// A snapshot under way.
struct Running {
    since: Millis,
    /// Nobody waits for it: if it fails, writes are refused.
    is_background: bool,
    /// It began behind a rewrite that was under way, and has not come to its turn.
    is_scheduled: bool,
    /// Another one is wanted when this one has ended.
    is_followed: bool,
    cancelled: Arc<AtomicBool>,
    /// Changes of the data up to the moment of the snapshot, once that has come.
    dirty: Option<u64>,
    /// The client that waits for it.
    client: Option<Arc<ClientInfo>>,
    /// The clients whose FLUSHALL waits for it.
    flushers: Vec<Arc<ClientInfo>>,
}

impl Saves {
    pub(super) fn new() -> Saves {
        let state = State {
            running: None,
            flushers: Vec::new(),
            saved_at: time::unix().0 / 1000,
            saved_dirty: 0,
            is_outdated: false,
            tried_at: None,
            health: Health::Good,
            took: None,
            count: 0,
        };
        Saves { state: Mutex::new(state), ended: Condvar::new() }
    }

    /// Begins a snapshot; false if one is under way. `client` is answered when it has ended.
    pub(crate) fn begin(&self, server: &Arc<Server>, client: Option<Arc<ClientInfo>>) -> bool {
        let is_background = client.is_none();
        self.begin_as(server, client, is_background)
    }

    fn begin_as(
        &self,
        server: &Arc<Server>,
        client: Option<Arc<ClientInfo>>,
        is_background: bool,
    ) -> bool {
        let is_scheduled = server.persistence.aof.rewrites.is_under_way();
        let cancelled = Arc::new(AtomicBool::new(false));
        let mut state = self.state.lock();
        if state.running.is_some() {
            return false;
        }
        let since = time::monotonic();
        state.tried_at = Some(since);
        state.running = Some(Running {
            flushers: std::mem::take(&mut state.flushers),
            since,
            is_background,
            is_scheduled,
            is_followed: false,
            cancelled: Arc::clone(&cancelled),
            dirty: None,
            client,
        });
        drop(state);
        let owner = RdbFile::of(server);
        server.snapshots.request_file(Box::new(owner), cancelled);
        true
    }

    /// BGSAVE; gives the status that is the reply.
    ///
    /// # Errors
    /// Why nothing is done.
    pub(crate) fn in_background(
        &self,
        server: &Arc<Server>,
        how: BackgroundSave,
    ) -> std::result::Result<&'static str, Fail> {
        if how == BackgroundSave::Cancel {
            let is_scheduled = self.is_scheduled();
            return match self.cancel() {
                true if is_scheduled => Ok("Scheduled background saving cancelled"),
                true => Ok("Background saving cancelled"),
                false => Err(Fail::text(
                    "ERR Background saving is currently not in progress or scheduled",
                )),
            };
        }
        if server.receiver.is_incomplete() {
            return Err(Fail::text(NOT_WHOLE));
        }
        if !self.begin(server, None) {
            return Err(Fail::text("ERR Background save already in progress"));
        }
        Ok(match self.is_scheduled() {
            true => "Background saving scheduled",
            false => "Background saving started",
        })
    }

    /// Whether a snapshot is under way, or waits for its turn.
    pub(crate) fn is_under_way(&self) -> bool {
        self.state.lock().running.is_some()
    }

    fn is_scheduled(&self) -> bool {
        self.state.lock().running.as_ref().is_some_and(|running| running.is_scheduled)
    }

    /// All data was deleted. A snapshot under way would bring it back; where snapshots are written
    /// by themselves, one without it is to be there soon. Called with locks held.
    ///
    /// True: the `waiting` client gets its reply when that snapshot has ended. It does not wait
    /// behind a rewrite or a full synchronization, which can take minutes.
    pub(crate) fn note_flushed(
        &self,
        server: &Arc<Server>,
        waiting: Option<&Arc<ClientInfo>>,
    ) -> bool {
        let has_rules = !server.engine.config().persistence.save.0.is_empty();
        let is_behind = server.persistence.aof.rewrites.is_under_way()
            || server.snapshots.progress.is_for_replicas();
        let waiting = waiting.filter(|_| has_rules && !is_behind);
        let mut state = self.state.lock();
        state.flushers.extend(waiting.cloned());
        if let Some(running) = &mut state.running {
            // Otherwise a stream of flushes could keep earlier clients waiting for ever.
            running.cancelled.fetch_or(running.flushers.is_empty() || !has_rules, Relaxed);
            running.is_followed = has_rules;
        } else if has_rules {
            drop(state);
            self.begin(server, None);
        }
        waiting.is_some()
    }

    /// A full synchronization has replaced all data. Save points count no changes for that, so a
    /// snapshot begins now if there are any.
    pub(crate) fn note_replaced(&self, server: &Arc<Server>) {
        if server.engine.config().persistence.save.0.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        state.is_outdated = true;
        if let Some(running) = &mut state.running {
            running.cancelled.fetch_or(running.is_background, Relaxed);
            running.is_followed = true;
        } else {
            drop(state);
            self.begin(server, None);
        }
    }

    /// Slots have come that may have been in their source's snapshot. The next one is due now.
    pub(crate) fn note_imported(&self, config: &Config) {
        if config.persistence.appendonly || config.persistence.save.0.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        state.is_outdated = true;
        if let Some(running) = &mut state.running {
            running.is_followed = true;
        }
    }

    /// Gives up the snapshot under way; false if there is none.
    pub(crate) fn cancel(&self) -> bool {
        let state = self.state.lock();
        let Some(running) = &state.running else { return false };
        running.cancelled.store(true, Relaxed);
        true
    }

    /// Writes a snapshot of the present data, in place of one that is under way, and waits for it.
    /// Called with nothing locked.
    pub(crate) fn save_and_wait(&self, server: &Arc<Server>) -> Saved {
        tessera_store::assert_unlocked("a snapshot");
        self.cancel();
        let before = self.state.lock().count;
        while !self.begin_as(server, None, false) {
            self.wait();
        }
        self.wait();
        if self.state.lock().count > before { Saved::Yes } else { Saved::No }
    }

    /// Waits until no snapshot is under way.
    pub(crate) fn wait(&self) {
        let mut state = self.state.lock();
        while state.running.is_some() {
            self.ended.wait(&mut state);
        }
    }

    /// Once a second or so: begins a snapshot if the configuration wants one by now.
    pub(crate) fn tick(&self, server: &Arc<Server>) {
        if server.receiver.is_incomplete() || server.engine.mode().intersects(Mode::LOADING) {
            return;
        }
        let config = server.engine.config();
        let Some(reason) = self.due(server, &config) else { return };
        tracing::info!("{reason}. Saving...");
        self.begin(server, None);
    }

    /// The reason why a snapshot is due.
    fn due(&self, server: &Server, config: &Config) -> Option<String> {
        let state = self.state.lock();
        let has_rested = state.health == Health::Good
            || state.tried_at.is_none_or(|at| time::monotonic().since(at) >= RETRY);
        let is_deferred = server.engine.waits.cut.is_announced(time::unix());
        if state.running.is_some() || !has_rested || is_deferred {
            return None;
        }
        let rules = &config.persistence.save.0;
        if state.is_outdated && !rules.is_empty() {
            return Some(
                "The data of the last full synchronization or import is not on disk".to_owned(),
            );
        }
        let changes = dirty(server).saturating_sub(state.saved_dirty);
        let seconds = (time::unix().0 / 1000).saturating_sub(state.saved_at);
        let is_due = |rule: &&SavePoint| changes >= rule.changes && seconds > rule.seconds;
        let rule = rules.iter().find(is_due)?;
        Some(format!("{} changes in {} seconds", rule.changes, rule.seconds))
    }

    /// All data was loaded just now: it counts as saved.
    pub(crate) fn note_loaded(&self, server: &Server) {
        let mut state = self.state.lock();
        state.saved_dirty = dirty(server);
        state.saved_at = time::unix().0 / 1000;
    }

    /// When the data was saved last, Unix seconds.
    pub(crate) fn last(&self) -> u64 {
        self.state.lock().saved_at
    }

    /// Whether writes are refused since snapshots fail.
    pub(super) fn refuses_writes(&self, config: &Config) -> bool {
        let persistence = &config.persistence;
        persistence.stop_writes_on_bgsave_error
            && !persistence.save.0.is_empty()
            && self.state.lock().health == Health::Bad
    }

    pub(super) fn status(&self, server: &Server) -> SaveStatus {
        let progress = &server.snapshots.progress;
        let (walk, seconds_left) = (progress.keys(), progress.seconds_left());
        let state = self.state.lock();
        // A save that waits for its turn counts: backup scripts copy the file when none runs.
        let since = state.running.as_ref().map(|running| running.since);
        let running = since.map(|since| time::monotonic().since(since) / 1000);
        SaveStatus {
            changes: dirty(server).saturating_sub(state.saved_dirty),
            running: running.or(progress.is_for_replicas().then_some(0)),
            keys: walk.unwrap_or_default(),
            bytes: progress.bytes(),
            seconds_left,
            last: state.saved_at,
            health: state.health,
            took: state.took,
            count: state.count,
        }
    }

    /// The snapshot under way stands at this moment.
    fn note_moment(&self, moment: &Moment) {
        if let Some(running) = &mut self.state.lock().running {
            running.dirty = Some(moment.dirty);
            running.is_scheduled = false;
        }
    }

    /// The snapshot under way has ended.
    fn end(&self, server: &Arc<Server>, outcome: std::result::Result<(), SaveError>) {
        let mut state = self.state.lock();
        let Some(mut running) = state.running.take() else { return };
        let is_cancelled = running.cancelled.load(Relaxed);
        match &outcome {
            Ok(()) => {
                state.health = Health::Good;
                state.saved_at = time::unix().0 / 1000;
                state.saved_dirty = running.dirty.unwrap_or_default();
                state.is_outdated &= running.is_followed;
                state.count += 1;
            }
            // Whoever cancels it does not hear of a failure.
            Err(_) if is_cancelled || !running.is_background => {}
            Err(_) => state.health = Health::Bad,
        }
        state.took = Some(time::monotonic().since(running.since) / 1000);
        let mut flushers = std::mem::take(&mut running.flushers);
        if !running.is_followed {
            flushers.append(&mut state.flushers);
        }
        self.ended.notify_all();
        drop(state);
        match outcome {
            Ok(()) => {
                tracing::info!("DB saved on disk");
                tracing::info!("Background saving terminated with success");
            }
            Err(_) if is_cancelled => tracing::warn!("Background saving terminated by request"),
            Err(ref reason) => tracing::warn!("Background saving error: {reason}"),
        }
        if running.is_followed {
            self.begin(server, None);
        }
        server.persistence.note_disk(server);
        // Their data is deleted, even if the snapshot has failed or was canceled.
        flushers.iter().for_each(|client| server.complete(client, Value::ok()));
        if let Some(client) = running.client {
            let reply = match outcome {
                Ok(()) => Value::ok(),
                Err(reason) => Value::Error(format!("ERR the snapshot was not written: {reason}")),
            };
            server.complete(&client, reply);
        }
    }
}

/// Whether the keyspace holds only a part of a primary's data, or of the files that it starts with.
fn has_partial_data(server: &Server) -> bool {
    let is_starting =
        server.persistence.loading.is_under_way() && server.engine.mode().intersects(Mode::LOADING);
    is_starting || server.receiver.is_incomplete()
}

/// Changes of the data since the server started.
fn dirty(server: &Server) -> u64 {
    server.engine.stats.sum(|thread| &thread.dirty)
}

/// The file of snapshots (`dbfilename`).
struct RdbFile {
    server: Weak<Server>,
    disk: OsDisk,
    config: Arc<Config>,
    versions: Versions,
}

impl RdbFile {
    fn of(server: &Arc<Server>) -> RdbFile {
        let config = server.engine.config();
        RdbFile {
            server: Arc::downgrade(server),
            disk: OsDisk::at(&config.general.dir),
            versions: tessera_types::modules::rdb_versions(&server.engine, &config),
            config,
        }
    }
}

impl FileOwner for RdbFile {
    fn open(&mut self) -> Result<SnapshotFile> {
        tracing::info!("Background saving started");
        if let Some(server) = self.server.upgrade() {
            server.persistence.claims.lock().take(Claimed::Snapshot, &self.config)?;
        }
        let (temporary, files) = (snapshot_name(), &self.config.persistence);
        DataFile::create(self.disk.clone(), &temporary, files.rdb_save_incremental_fsync).inspect_err(|error| {
            tracing::warn!(
                "Failed opening the temp RDB file {temporary} (in server root dir {}) for saving: {error}",
                self.disk.path("").display()
            );
        })
    }

    fn needs_log(&self) -> bool {
        false
    }

    fn versions(&self) -> Versions {
        self.versions
    }

    fn begun(&mut self, moment: &Moment) {
        if let Some(server) = self.server.upgrade() {
            server.persistence.saves.note_moment(moment);
            // A load may have begun while this snapshot waited for its turn.
            if has_partial_data(&server) {
                server.persistence.saves.cancel();
            }
        }
    }

    fn complete(&mut self, file: SnapshotFile) -> Result<()> {
        let name = &self.config.persistence.dbfilename;
        let Some(server) = self.server.upgrade() else { return file.finish(name) };
        let persistence = &server.persistence;
        let _pairing = persistence.pairing.lock();
        if persistence.aof.progress().is_none() {
            return file.finish(name);
        }
        // A crash must not leave a snapshot to which the append-only file would give way.
        let pairing = Pairing::of(&self.config);
        pairing.note(Some(&snapshot_name()))?;
        file.finish(name)?;
        // At worst, the snapshot before this one would not be recognized as a backup.
        let _ = pairing.note(None);
        Ok(())
    }

    fn ended(&mut self, outcome: std::result::Result<(), SaveError>) {
        if let Some(server) = self.server.upgrade() {
            server.persistence.saves.end(&server, outcome);
        }
    }
}
