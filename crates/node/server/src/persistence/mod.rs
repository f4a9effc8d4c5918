//! The data on disk: snapshots in files (`saves.rs`), the append-only file (`aof/`), and loading
//! when the server starts (`choice.rs`, `load.rs`). Data in transit may use the disk too
//! (`spill.rs`), and so may data that must not be lost (`set_aside.rs`).
//!
//! All of it is written by threads of its own. The walk through the keyspace is the snapshot
//! thread's (`snapshots/`), the files' names and their safe replacement are `tessera-persist`'s.
//!
//! The log is copied to the append-only file by an I/O thread whose replies wait for that, or else
//! by the file's own thread. Only a third one waits for the disk. During loading the server
//! listens, but serves no data.
//!
//! Deliberately not here: formats, and what a replica receives.

mod aof;
mod choice;
mod damage;
pub(crate) mod delay;
pub(crate) mod disk;
mod file_client;
mod fill;
mod load;
mod loading;
mod pairing;
mod replay;
mod saves;
mod set_aside;
mod sharing;
pub(crate) mod snapshots;
mod spill;
mod temporary;

pub(crate) use aof::{Aof, run as run_aof};
pub(crate) use choice::{Choice, choose};
pub use file_client::CommandTrial;
pub(crate) use fill::{Into, Watch, fill};
pub(crate) use load::{count_keys, end_loading, load, reload, reload_snapshot};
pub(crate) use loading::Loading;
pub(crate) use saves::{NOT_WHOLE, Saved, Saves};
pub(crate) use set_aside::{Precaution, keep_slots, make_room};
pub(crate) use spill::run as run_spill;
pub(crate) use temporary::temporary_name;

use crate::server::Server;
use pairing::Pairing;
use parking_lot::{Mutex, MutexGuard};
use sharing::Claimed;
use std::sync::Arc;
use tessera_config::Config;
use tessera_engine::{Mode, PersistenceStatus};

/// The state of saves, of the append-only file and of loading.
pub(crate) struct Persistence {
    pub(crate) saves: Saves,
    pub(crate) aof: Aof,
    pub(crate) loading: Loading,
    pub(crate) set_aside: set_aside::SetAside,
    /// The spill thread keeps it current, because INFO must not wait for a sick disk.
    pub(crate) data_disk: Mutex<spill::DataDisk>,
    /// Held while the disk's state is read and published, so that no old state is published last.
    judging_disk: Mutex<()>,
    claims: Mutex<sharing::Claims>,
    /// Held while the snapshot, or the note that pairs it with the append-only file, is replaced.
    pairing: Mutex<()>,
}

impl Persistence {
    /// Nothing has been loaded or saved yet.
    pub(crate) fn new() -> Persistence {
        Persistence {
            saves: Saves::new(),
            aof: Aof::new(),
            loading: Loading::default(),
            set_aside: Default::default(),
            data_disk: Mutex::new(spill::DataDisk::measure()),
            judging_disk: Mutex::new(()),
            claims: Mutex::default(),
            pairing: Mutex::default(),
        }
    }

    /// The state of persistence, for INFO.
    pub(crate) fn status(&self, server: &Server) -> PersistenceStatus {
        PersistenceStatus {
            saves: self.saves.status(server),
            aof: self.aof.status(server),
            load: self.loading.status(),
            set_aside: self.set_aside.status(),
        }
    }

    /// Once a second or so: begins what is due.
    pub(crate) fn tick(&self, server: &Arc<Server>) {
        self.saves.tick(server);
        self.aof.tick(server);
        self.set_aside.tick(server);
    }

    /// Takes the claims with which the server has started.
    pub(crate) fn take_claims(&self, choice: &mut Choice) {
        *self.claims.lock() = std::mem::take(&mut choice.claims);
    }

    /// To be called before the append-only file of this configuration is written.
    ///
    /// # Errors
    /// If another server uses it.
    pub(crate) fn claim_append_only_file(&self, config: &Config) -> std::io::Result<()> {
        self.claims.lock().take(Claimed::AppendOnly, config)
    }

    /// `dir` has changed. The append-only file begins again there, where the next start looks.
    pub(crate) fn follow_directory(&self, server: &Arc<Server>) {
        if !self.aof.is_on() {
            return;
        }
        self.aof.turn_off(server);
        self.set_aside.displace("The server has moved here.");
        self.aof.turn_on(server);
    }

    /// The append-only file has all that the present snapshot has. No save replaces that while the
    /// result lives. After an error, the next start might load the snapshot instead.
    fn pair_with_snapshot(&self, config: &Config) -> std::io::Result<MutexGuard<'_, ()>> {
        let pairing = self.pairing.lock();
        Pairing::of(config).note(None)?;
        Ok(pairing)
    }

    /// Has writes know whether the disk takes what is to be kept.
    pub(crate) fn note_disk(&self, server: &Server) {
        let _judging = self.judging_disk.lock();
        let is_bad =
            self.aof.fault().is_some() || self.saves.refuses_writes(&server.engine.config());
        server.engine.set_mode(Mode::DISK_ERROR, is_bad);
    }

    /// The error that writes get after a disk failure.
    pub(crate) fn disk_error(&self) -> String {
        match self.aof.fault() {
            Some(fault) => format!("MISCONF Errors writing to the AOF file: {fault}"),
            None => saves::DISK_ERROR.to_owned(),
        }
    }
}
