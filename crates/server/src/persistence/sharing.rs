//! The warning for two running servers that use the same data file.
//!
//! Data files are replaced by renaming, and may not exist yet, so they cannot carry a lock. Instead
//! a server that writes a file holds a read lock on one byte of `dir`, at the hash of the file's
//! name. That leaves nothing on disk, ends with the process, and is seen across containers.

use std::fs::File;
use tessera_config::Config;
use tessera_platform::file::{is_byte_locked, share_byte};

/// A data file that this server loads or writes.
#[derive(PartialEq, Eq)]
struct UsedFile {
    dir: String,
    name: String,
    /// The directive that changes the name.
    directive: &'static str,
    is_written: bool,
}

/// The data files of a server. `has_saved`: it has written a snapshot since its start.
fn used_files(config: &Config, has_saved: bool) -> Vec<UsedFile> {
    let persistence = &config.persistence;
    let mut files = Vec::new();
    let mut add = |name, directive, is_written| {
        files.push(UsedFile { dir: config.general.dir.clone(), name, directive, is_written });
    };
    let saves = has_saved || !persistence.save.0.is_empty();
    if saves || !persistence.appendonly {
        add(persistence.dbfilename.clone(), "dbfilename", saves);
    }
    if persistence.appendonly {
        let name = format!("{}/{}", persistence.appenddirname, persistence.appendfilename);
        add(name, "appenddirname", true);
    }
    files
}

impl UsedFile {
    /// The position of the file's byte. All versions must agree on it.
    fn byte(&self) -> u32 {
        (tessera_rdb::Crc64::of(self.name.as_bytes()) >> 33) as u32
    }
}

/// A file, with the open directory that holds its lock.
struct Claim {
    file: UsedFile,
    dir: Option<File>,
    was_shared: bool,
}

impl Claim {
    fn new(file: UsedFile) -> Claim {
        let dir = File::open(&file.dir).ok();
        if let Some(dir) = &dir
            && file.is_written
        {
            // A file system without locks only costs the warning.
            share_byte(dir, file.byte());
        }
        Claim { file, dir, was_shared: false }
    }

    fn is_shared(&self) -> bool {
        self.dir.as_ref().is_some_and(|dir| is_byte_locked(dir, self.file.byte()))
    }
}

/// This server's claims to its data files.
#[derive(Default)]
pub(super) struct Claims(Vec<Claim>);

impl Claims {
    /// Follows the configuration, and warns of each file that has become shared.
    pub(super) fn check(&mut self, config: &Config, has_saved: bool) {
        if config.sentinel.is_some() {
            return;
        }
        let files = used_files(config, has_saved);
        if !self.0.iter().map(|claim| &claim.file).eq(&files) {
            self.0 = files.into_iter().map(Claim::new).collect();
        }
        for claim in &mut self.0 {
            let is_shared = claim.is_shared();
            if is_shared && !claim.was_shared {
                let UsedFile { dir, name, directive, .. } = &claim.file;
                tracing::warn!(
                    "WARNING: another running server uses the same data file {dir}/{name}. Servers \
                     that share a file overwrite each other's data, and lose keys at a restart. \
                     Give each server its own 'dir' or '{directive}'"
                );
            }
            claim.was_shared = is_shared;
        }
    }
}
