//! Data that a node keeps before it drops it: damaged files, or a snapshot of keys that no other
//! node is known to have. Each copy is a folder in `set-aside`, named after its time, with the
//! reason in a text file. Only a person deletes it.
//!
//! Not here: when that is needed (`damage.rs`, and `only_copy.rs` of the cluster core).

use super::disk::OsDisk;
use super::snapshots::{FileOwner, Moment, SaveError, SnapshotFile};
use super::temporary_name;
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Acquire, Ordering::Release};
use std::sync::{Arc, Weak};
use tessera_cluster::Event;
use tessera_config::Config;
use tessera_dataset::Versions;
use tessera_engine::SetAsideStatus;
use tessera_persist::DataFile;
use tessera_platform::file::sync_directory;
use tessera_slot::{Millis, SlotSet};

const DIRECTORY: &str = "set-aside";
const SNAPSHOT: &str = "dump.rdb";
const REASON: &str = "reason.txt";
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

    pub(super) fn status(&self) -> SetAsideStatus {
        let state = self.state.lock();
        SetAsideStatus { copies: state.copies, is_failing: state.is_failing }
    }

    /// Once a second or so: notices copies that were deleted, and repeats a failed snapshot.
    pub(super) fn tick(&self, server: &Arc<Server>) {
        let now = time::monotonic();
        let mut state = self.state.lock();
        if server.cluster.is_none() || now < state.look_at {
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
    let has_files = config.persistence.appendonly || !config.persistence.save.0.is_empty();
    if slots.iter().all(|slot| server.engine.keyspace.peek_len(slot) == 0) {
        tell_core(server);
    } else if has_files {
        begin_snapshot(server);
    } else {
        tracing::warn!("DATA LOSS: a node without data files cannot set its data aside.");
        tell_core(server);
    }
}

fn begin_snapshot(server: &Arc<Server>) {
    let config = server.engine.config();
    let versions = server.engine.rdb_versions(&config);
    let owner = Snapshot { server: Arc::downgrade(server), config, versions };
    server.snapshots.request_file(Box::new(owner), Arc::default());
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
    let folder = new_folder(&config, reason)?;
    // A start without the append-only file would load an older snapshot, so that goes first.
    for name in [&files.dbfilename, &files.appendfilename, &files.appenddirname] {
        match fs::rename(data.join(name), folder.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => sync_directory(data)?,
        }
    }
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

/// Makes the folder of a copy.
fn new_folder(config: &Config, reason: &str) -> Result<PathBuf> {
    let parent = directory(config);
    fs::create_dir_all(&parent)?;
    let folder = parent.join(chrono::Utc::now().format("%Y-%m-%dT%H-%M-%S%.3fZ").to_string());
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
}

impl Snapshot {
    fn temporary_name() -> String {
        temporary_name("set-aside.rdb")
    }
}

impl FileOwner for Snapshot {
    fn open(&mut self) -> Result<SnapshotFile> {
        DataFile::create(OsDisk::at(&self.config.general.dir), &Snapshot::temporary_name(), true)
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
        let reason = "These keys may have acknowledged writes that no other node has.";
        let temporary = Path::new(&self.config.general.dir).join(Snapshot::temporary_name());
        let folder = new_folder(&self.config, reason)?;
        fs::rename(temporary, folder.join(SNAPSHOT))?;
        sync_directory(&folder)?;
        tracing::warn!("The data of this node was set aside in {}.", folder.display());
        Ok(())
    }

    fn ended(&mut self, outcome: std::result::Result<(), SaveError>) {
        let Some(server) = self.server.upgrade() else { return };
        let set_aside = &server.persistence.set_aside;
        set_aside.count(&self.config);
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
