//! Snapshots, the append-only file, and loading.

use crate::ClientInfo;
use std::sync::Arc;
use tessera_slot::Offset;
use tessera_table::Fail;

/// The action that BGSAVE asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackgroundSave {
    /// A snapshot.
    Now,
    /// A snapshot, when what is under way lets it begin.
    Schedule,
    /// Cancel the save that is running or scheduled.
    Cancel,
}

/// The outcome of something that was tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Health {
    /// It went well, or was not tried yet.
    #[default]
    Good,
    /// The attempt failed.
    Bad,
}

impl Health {
    /// The word of INFO.
    pub fn word(self) -> &'static str {
        match self {
            Health::Good => "ok",
            Health::Bad => "err",
        }
    }
}

/// Snapshots in files, as INFO shows them. Times are in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SaveStatus {
    /// Changes of the data since it was last saved.
    pub changes: u64,
    /// How long the snapshot under way has taken so far; for replicas, too.
    pub running: Option<u64>,
    /// Keys seen by the walk under way, and keys in all.
    pub keys: (u64, u64),
    /// Bytes that the walk under way has written.
    pub bytes: u64,
    /// An estimate of the seconds that it still needs.
    pub seconds_left: u64,
    /// When the data was saved last, Unix time.
    pub last: u64,
    /// Whether the last snapshot went well.
    pub health: Health,
    /// How long the last snapshot took.
    pub took: Option<u64>,
    /// Snapshots that went well.
    pub count: u64,
}

/// The append-only file, as INFO shows it. Times are in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AofStatus {
    /// Whether the append-only file is on.
    pub enabled: bool,
    /// How long the rewrite under way has taken so far.
    pub rewriting: Option<u64>,
    /// A rewrite is wanted and has not begun.
    pub scheduled: bool,
    /// Whether the last rewrite went well.
    pub rewrite_health: Health,
    /// How long the last rewrite took.
    pub rewrite_took: Option<u64>,
    /// Rewrites that went well.
    pub rewrites: u64,
    /// Rewrites that failed in a row.
    pub failed_rewrites: u64,
    /// Whether the last write went well.
    pub write_health: Health,
    /// Bytes of all files.
    pub size: u64,
    /// Bytes of them when they were last rewritten.
    pub base_size: u64,
    /// Bytes of the replication log that are not written yet.
    pub behind: u64,
    /// A sync to disk is under way.
    pub syncing: bool,
    /// Syncs that were put off since the one before took so long.
    pub delayed: u64,
}

/// A load of the data, as INFO shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LoadStatus {
    /// When the load under way began, Unix seconds.
    pub started: Option<u64>,
    /// Bytes to be loaded; 0: unknown.
    pub total: u64,
    /// Bytes loaded.
    pub done: u64,
    /// Bytes of memory that the data took when it was saved; 0: unknown.
    pub memory_when_saved: u64,
    /// Seconds since the load began.
    pub elapsed: u64,
    /// Keys that the last snapshot brought, or has brought so far.
    pub keys: u64,
    /// Keys of it whose time had come.
    pub expired: u64,
}

impl LoadStatus {
    /// The part that is loaded, in percent; 0 if the total is unknown.
    pub fn percent(&self) -> f64 {
        if self.total == 0 { 0.0 } else { self.done as f64 * 100.0 / self.total as f64 }
    }

    /// Seconds that the load still needs at its pace so far; `None`: unknown.
    pub fn seconds_left(&self) -> Option<u64> {
        let rate = self.done / self.elapsed.max(1);
        self.total.checked_sub(self.done)?.checked_div(rate)
    }
}

/// The state of persistence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PersistenceStatus {
    /// The status of snapshots in files.
    pub saves: SaveStatus,
    /// The append-only file.
    pub aof: AofStatus,
    /// The status of loading.
    pub load: LoadStatus,
    /// The data that was set aside.
    pub set_aside: SetAsideStatus,
}

/// The copies of its data that a node has set aside before dropping it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SetAsideStatus {
    /// The copies that nobody has deleted yet.
    pub copies: u64,
    /// A copy cannot be written, and the node waits for that.
    pub is_failing: bool,
}

/// Snapshots, the append-only file, and loading.
pub trait PersistenceHost {
    /// SAVE: the client waits, and gets `OK` or an error as from [`Host::send_reply`].
    ///
    /// # Errors
    /// Why it cannot begin.
    fn save(&self, client: &Arc<ClientInfo>) -> Result<(), Fail>;
    /// BGSAVE; gives the status that is the reply.
    ///
    /// # Errors
    /// Why not.
    fn background_save(&self, how: BackgroundSave) -> Result<&'static str, Fail>;
    /// BGREWRITEAOF; gives the status that is the reply. In a transaction the rewrite begins only
    /// after EXEC.
    ///
    /// # Errors
    /// Why not.
    fn rewrite_aof(&self, in_transaction: bool) -> Result<&'static str, Fail>;
    /// All data was deleted by a client, which is to show on disk soon where snapshots are written.
    /// `waiting` is that client, if it may wait for this. True: it waits, and gets `OK` as from
    /// [`Host::send_reply`].
    fn flushed(&self, waiting: Option<&Arc<ClientInfo>>) -> bool;
    /// When the data was saved last, Unix seconds.
    fn last_save(&self) -> u64;
    /// The error that writes get after a disk failure ([`Mode::DISK_ERROR`]).
    ///
    /// [`Mode::DISK_ERROR`]: crate::Mode::DISK_ERROR
    fn disk_error(&self) -> String;
    /// Whether the load under way has only just begun. Commands then wait for its end, and are not
    /// refused.
    fn is_load_brief(&self) -> bool;
    /// Whether the replication log up to here is on this node's disk; `None`: it keeps no
    /// append-only file.
    fn is_on_disk(&self, offset: Offset) -> Option<bool>;
}
