//! Data that a node keeps before it drops it: damaged files, or a snapshot of keys that no other
//! node is known to have. Each copy is a folder in `set-aside`, named after its time, with the
//! reason in a text file. Only a person deletes it, unless it is a *precaution*. Those are made on
//! a mere suspicion, so their number is limited and they give way when the disk is full.
//!
//! Not here: when that is needed (`damage.rs`, `load.rs`, the receiver, and `only_copy.rs` of the
//! cluster core).

use super::disk::OsDisk;
use super::snapshots::{FileOwner, Moment, SaveError, SnapshotFile};
use super::temporary_name;
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Acquire, Ordering::Release};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tessera_cluster::Event;
use tessera_config::Config;
use tessera_dataset::Versions;
use tessera_engine::SetAsideStatus;
use tessera_persist::DataFile;
use tessera_platform::file::sync_directory;
use tessera_slot::{Millis, SlotSet};

const DIRECTORY: &str = "set-aside";
const SNAPSHOT: &str = "dump.rdb";
const NO_FILES: &str = "DATA LOSS: a node without data files cannot set its data aside.";
const REASON: &str = "reason.txt";
/// The end of the name of a precaution's folder.
const PRECAUTION: &str = "-precaution";
/// The most precautions that are kept: the largest, and the newest.
const MOST_PRECAUTIONS: usize = 3;
/// How often the copies are counted, and a failed snapshot is tried again, in milliseconds.
const LOOK_EVERY: u64 = 5000;

/// The copies that this node has set aside.
#[derive(Default)]
pub(crate) struct SetAside {
    /// A leaf in the lock order.
    state: Mutex<State>,
    /// nodes.conf or the file of the shared settings is damaged and still in place, so this
    /// process must write neither.
    has_damaged_identity: AtomicBool,
    /// Why the append-only file in the directory must be set aside before another replaces it.
    /// Held while it is moved.
    displaced: Mutex<Option<&'static str>>,
}

#[derive(Default)]
struct State {
    copies: u64,
    /// The last snapshot has failed, and the node keeps its data meanwhile.
    is_failing: bool,
    is_retry_due: bool,
    look_at: Millis,
}

impl SetAside {
    pub(crate) fn has_damaged_identity(&self) -> bool {
        self.has_damaged_identity.load(Acquire)
    }

    /// This process runs under a new name, since it cannot read its promises.
    pub(crate) fn note_damaged_identity(&self) {
        self.has_damaged_identity.store(true, Release);
    }

    /// The append-only file in the directory, if there is one, holds other data than this server.
    pub(super) fn displace(&self, reason: &'static str) {
        *self.displaced.lock() = Some(reason);
    }

    /// Moves a displaced append-only file into a new precaution.
    ///
    /// # Errors
    /// The file system's. No other append-only file may be written then.
    pub(super) fn move_displaced(&self, server: &Server) -> Result<()> {
        let mut displaced = self.displaced.lock();
        let Some(reason) = *displaced else { return Ok(()) };
        move_append_only_file(server, reason).map_err(|error| {
            let text = format!("the old one cannot be moved into the folder {DIRECTORY}: {error}");
            Error::new(error.kind(), text)
        })?;
        *displaced = None;
        Ok(())
    }

    pub(super) fn status(&self) -> SetAsideStatus {
        let state = self.state.lock();
        SetAsideStatus { copies: state.copies, is_failing: state.is_failing }
    }

    /// Once a second or so: notices copies that were deleted, and repeats a failed snapshot.
    pub(super) fn tick(&self, server: &Arc<Server>) {
        let now = time::monotonic();
        let mut state = self.state.lock();
        if now < state.look_at {
            return;
        }
        state.look_at = now.plus(LOOK_EVERY);
        let is_retry_due = std::mem::take(&mut state.is_retry_due);
        drop(state);
        self.count(&server.engine.config());
        if is_retry_due {
            begin_snapshot(server);
        }
    }

    fn count(&self, config: &Config) {
        let copies = fs::read_dir(directory(config)).map_or(0, Iterator::count);
        self.state.lock().copies = copies as u64;
    }
}

/// Writes a snapshot if any of these slots has keys, and then tells the cluster core.
pub(crate) fn keep_slots(server: &Arc<Server>, slots: &SlotSet) {
    let config = server.engine.config();
    if slots.iter().all(|slot| server.engine.keyspace.peek_len(slot) == 0) {
        tell_core(server);
    } else if config.has_data_files() {
        begin_snapshot(server);
    } else {
        tracing::warn!("{NO_FILES}");
        tell_core(server);
    }
}

fn begin_snapshot(server: &Arc<Server>) {
    server.snapshots.request_file(Box::new(Snapshot::of(server, None)), Arc::default());
}

/// A snapshot before a full resync. Dropping it cancels it.
pub(crate) struct Precaution {
    ended: Receiver<()>,
    cancelled: Arc<AtomicBool>,
}

impl Precaution {
    /// `None`: this node has no data files.
    pub(crate) fn begin(server: &Arc<Server>) -> Option<Precaution> {
        if !server.engine.config().has_data_files() {
            tracing::warn!("{NO_FILES}");
            return None;
        }
        let ((waiter, ended), cancelled) = (channel(), Arc::default());
        let owner = Snapshot::of(server, Some(waiter));
        server.snapshots.request_file(Box::new(owner), Arc::clone(&cancelled));
        Some(Precaution { ended, cancelled })
    }

    /// Whether it has been written or has failed, after waiting up to this long.
    pub(crate) fn ends_within(&self, time: Duration) -> bool {
        self.ended.recv_timeout(time) != Err(RecvTimeoutError::Timeout)
    }
}

impl Drop for Precaution {
    fn drop(&mut self) {
        self.cancelled.store(true, Release);
    }
}

/// The disk is too full for replication, so one precaution goes. False if none has.
pub(crate) fn make_room(config: &Config) -> bool {
    remove_precautions(config, |count| count.saturating_sub(1)) > 0
}

/// Removes precautions down to a number, which is derived from the current one. The largest goes
/// last, since a primary that restarts empty again and again leaves only small ones after it.
/// Returns how many are gone.
fn remove_precautions(config: &Config, most: impl FnOnce(usize) -> usize) -> usize {
    let folders = fs::read_dir(directory(config)).into_iter().flatten().flatten();
    let is_precaution = |path: &PathBuf| path.to_string_lossy().ends_with(PRECAUTION);
    let mut folders: Vec<_> = folders.map(|it| it.path()).filter(is_precaution).collect();
    folders.sort();
    let largest = folders.iter().rev().max_by_key(|folder| size_of(folder)).cloned();
    folders.sort_by_key(|folder| Some(folder) == largest.as_ref());
    folders.truncate(folders.len().saturating_sub(most(folders.len())));
    for folder in &folders {
        match fs::remove_dir_all(folder) {
            Ok(()) => tracing::warn!("The copy in {} was removed to make room.", folder.display()),
            Err(error) => tracing::warn!("{} cannot be removed: {error}", folder.display()),
        }
    }
    folders.iter().filter(|folder| !folder.exists()).count()
}

/// The bytes of a file, or of all files below a folder.
fn size_of(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_of(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

fn move_append_only_file(server: &Server, reason: &str) -> Result<()> {
    let config = server.engine.config();
    let (data, files) = (Path::new(&config.general.dir), &config.persistence);
    let manifest =
        Path::new(&files.appenddirname).join(format!("{}.manifest", files.appendfilename));
    if !data.join(manifest).exists() && !data.join(&files.appendfilename).exists() {
        return Ok(());
    }
    let folder = new_folder(&config, PRECAUTION, reason)?;
    let names = [&files.appendfilename, &files.appenddirname];
    move_into(&folder, data, &names).inspect_err(|_| {
        // Each attempt would leave a folder.
        if !names.iter().any(|name| folder.join(name).exists()) {
            drop(fs::remove_dir_all(&folder));
        }
    })?;
    tracing::warn!("{reason} The append-only file was set aside in {}.", folder.display());
    remove_precautions(&config, |_| MOST_PRECAUTIONS);
    Ok(())
}

fn move_into(folder: &Path, data: &Path, names: &[&String]) -> Result<()> {
    for name in names {
        match fs::rename(data.join(name), folder.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => sync_directory(data)?,
        }
    }
    sync_directory(folder)
}

fn tell_core(server: &Server) {
    if let Some(cluster) = &server.cluster {
        cluster.event(Event::SetAside);
    }
}

/// Moves the data files into a new copy, and the files of a damaged identity after them.
///
/// # Errors
/// The file system's. Every file is in one of the two places.
pub(super) fn move_files(server: &Server, reason: &str) -> Result<()> {
    let config = server.engine.config();
    let (set_aside, files) = (&server.persistence.set_aside, &config.persistence);
    let data = Path::new(&config.general.dir);
    let folder = new_folder(&config, "", reason)?;
    // A start without the append-only file would load an older snapshot, so that goes first.
    move_into(&folder, data, &[&files.dbfilename, &files.appendfilename, &files.appenddirname])?;
    if set_aside.has_damaged_identity() {
        // They may be on another file system. The next saves replace them.
        let own = &config.cluster.config_file;
        for suffix in ["", ".settings"] {
            let copy = folder.join(format!("nodes.conf{suffix}"));
            match fs::copy(data.join(format!("{own}{suffix}")), &copy) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                copied => copied.and_then(|_| File::open(&copy)?.sync_all())?,
            }
        }
    }
    sync_directory(&folder)?;
    set_aside.has_damaged_identity.store(false, Release);
    set_aside.count(&config);
    tracing::warn!("The files of this node were set aside in {}.", folder.display());
    Ok(())
}

fn directory(config: &Config) -> PathBuf {
    Path::new(&config.general.dir).join(DIRECTORY)
}

/// Makes the folder of a copy, whose name has this suffix.
fn new_folder(config: &Config, suffix: &str, reason: &str) -> Result<PathBuf> {
    let parent = directory(config);
    fs::create_dir_all(&parent)?;
    let time = chrono::Utc::now().format("%Y-%m-%dT%H-%M-%S%.3fZ");
    let folder = parent.join(format!("{time}{suffix}"));
    fs::create_dir(&folder)?;
    let written = fs::write(folder.join(REASON), format!("{reason}\n"));
    written.inspect_err(|_| drop(fs::remove_dir_all(&folder)))?;
    sync_directory(&parent)?;
    sync_directory(Path::new(&config.general.dir))?;
    Ok(folder)
}

/// The snapshot of a copy.
struct Snapshot {
    server: Weak<Server>,
    config: Arc<Config>,
    versions: Versions,
    /// The [`Precaution`] waits until this is dropped; `None`: the cluster core wants the copy.
    waiter: Option<Sender<()>>,
}

impl Snapshot {
    fn of(server: &Arc<Server>, waiter: Option<Sender<()>>) -> Snapshot {
        let config = server.engine.config();
        let versions = tessera_types::modules::rdb_versions(&server.engine, &config);
        Snapshot { server: Arc::downgrade(server), config, versions, waiter }
    }

    fn temporary_name(&self) -> String {
        temporary_name(if self.waiter.is_some() { "precaution.rdb" } else { "set-aside.rdb" })
    }
}

impl FileOwner for Snapshot {
    fn open(&mut self) -> Result<SnapshotFile> {
        DataFile::create(OsDisk::at(&self.config.general.dir), &self.temporary_name(), true)
    }

    fn needs_log(&self) -> bool {
        false
    }

    fn versions(&self) -> Versions {
        self.versions
    }

    fn begun(&mut self, _: &Moment) {}

    fn complete(&mut self, file: SnapshotFile) -> Result<()> {
        file.keep()?;
        let (suffix, reason) = match self.waiter {
            Some(_) => (PRECAUTION, "The primary has returned, and may lack some of these writes."),
            None => ("", "These keys may have acknowledged writes that no other node has."),
        };
        let temporary = Path::new(&self.config.general.dir).join(self.temporary_name());
        let folder = new_folder(&self.config, suffix, reason);
        let folder = folder.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        fs::rename(temporary, folder.join(SNAPSHOT))?;
        sync_directory(&folder)?;
        tracing::warn!("The data of this node was set aside in {}.", folder.display());
        Ok(())
    }

    fn ended(&mut self, outcome: std::result::Result<(), SaveError>) {
        let Some(server) = self.server.upgrade() else { return };
        let set_aside = &server.persistence.set_aside;
        remove_precautions(&self.config, |_| MOST_PRECAUTIONS);
        set_aside.count(&self.config);
        if self.waiter.take().is_some() {
            if let Err(error) = outcome {
                tracing::warn!("DATA LOSS: the data of this node cannot be set aside: {error}");
            }
            return;
        }
        let mut state = set_aside.state.lock();
        state.is_failing = outcome.is_err();
        state.is_retry_due = outcome.is_err();
        drop(state);
        match outcome {
            Ok(()) => tell_core(&server),
            Err(error) => limited!(
                error,
                "The data of this node cannot be set aside: {error}. The node keeps it, and waits."
            ),
        }
    }
}
