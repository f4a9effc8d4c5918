//! Claims to data files, so that a server never writes one that another is using.
//!
//! Data files are replaced by renaming, and may not exist yet, so they cannot carry a lock. Instead
//! a server that writes a file holds a read lock on one byte of `dir`, at the hash of the file's
//! name. That leaves nothing on disk, ends with the process, and is seen across containers. On a
//! file system without locks, every claim succeeds.

use crate::server::random_bytes;
use std::fs::File;
use std::io;
use std::time::Duration;
use tessera_config::Config;
use tessera_platform::file::{is_byte_locked, share_byte};

/// Servers that claim a file at the same moment both let go, and try again this often.
const ATTEMPTS: usize = 8;

/// The things that a server can claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Claimed {
    Snapshot,
    AppendOnly,
    /// Its address. Another server with the same one is its predecessor in a rolling deployment.
    Address,
}

impl Claimed {
    fn name(self, config: &Config) -> String {
        let (files, network) = (&config.persistence, &config.network);
        match self {
            Claimed::Snapshot => files.dbfilename.clone(),
            Claimed::AppendOnly => format!("{}/{}", files.appenddirname, files.appendfilename),
            Claimed::Address => {
                let (bind, ports) = (config.get(&["bind"]), (network.port, config.tls.port));
                format!("/{:?} {ports:?} {}", bind[0].1, network.unixsocket)
            }
        }
    }
}

/// A name, with the open directory that holds its lock.
struct Claim {
    dir: String,
    name: String,
    _lock: Option<File>,
}

impl Claim {
    /// `None`: another server has it.
    fn take(dir: &str, name: &str) -> Option<Claim> {
        // All versions must agree on the position.
        let byte = (tessera_rdb::Crc64::of(name.as_bytes()) >> 33) as u32;
        let claim = |lock| Claim { dir: dir.to_owned(), name: name.to_owned(), _lock: lock };
        for _ in 0..ATTEMPTS {
            let Ok(open) = File::open(dir) else { return Some(claim(None)) };
            if is_byte_locked(&open, byte) {
                return None;
            }
            share_byte(&open, byte);
            if !is_byte_locked(&open, byte) {
                return Some(claim(Some(open)));
            }
            drop(open);
            std::thread::sleep(Duration::from_micros(50 * u64::from(random_bytes::<1>()[0])));
        }
        None
    }
}

/// This server's claims. Each lasts until one to another name replaces it.
#[derive(Default)]
pub(super) struct Claims([Option<Claim>; 3]);

impl Claims {
    /// Claims what has this name in the configuration.
    ///
    /// # Errors
    /// If another server has it.
    pub(super) fn take(&mut self, claimed: Claimed, config: &Config) -> io::Result<()> {
        let (dir, name) = (&config.general.dir, claimed.name(config));
        let held = &mut self.0[claimed as usize];
        if held.as_ref().is_some_and(|claim| claim.dir == *dir && claim.name == name) {
            return Ok(());
        }
        let in_use = || match claimed {
            Claimed::Address => format!("another server with this address is running in {dir}"),
            _ => format!("another running server uses the data file {dir}/{name}"),
        };
        *held = Some(Claim::take(dir, &name).ok_or_else(|| io::Error::other(in_use()))?);
        Ok(())
    }
}
