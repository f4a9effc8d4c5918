//! Which data files a starting server uses.
//!
//! An append-only file that is on only by default must not stop a server that would run without it.
//! So a server whose files are in use takes others, named after its port, and one that may not
//! write its directory has none. With `appendonly yes`, both are errors.

use super::sharing::{Claimed, Claims};
use crate::server::Server;
use anyhow::{Context, Result, bail};
use nix::unistd::{Uid, User, geteuid};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tessera_config::Config;

/// A predecessor that has closed its ports gets this long to exit, before a start is refused.
const EXIT_TIME: Duration = Duration::from_secs(2);
/// How often a predecessor's claims are tried, in milliseconds.
const TRY_EVERY: u64 = 20;

/// The outcome of [`choose`], beside the names in the configuration.
#[derive(Default)]
pub(crate) struct Choice {
    pub(super) claims: Claims,
    /// The snapshot to load if there is none under `dbfilename`.
    pub(super) first_snapshot: String,
    /// An append-only file is loaded, even if it cannot be continued.
    pub(super) loads_append_only: bool,
    /// The files are still in use by the server that this one replaces.
    pub(super) has_predecessor: bool,
}

/// Claims the data files, and puts their names into the configuration.
///
/// # Errors
/// If the server is to keep an append-only file, and cannot.
pub(crate) fn choose(config: &mut Config, warnings: &mut Vec<String>) -> Result<Choice> {
    let files = &config.persistence;
    let (first_snapshot, loads_append_only) = (files.dbfilename.clone(), files.appendonly);
    let mut choice = Choice { first_snapshot, loads_append_only, ..Choice::default() };
    if config.sentinel.is_some() {
        return Ok(choice);
    }
    let is_explicit = files.appendonly && !config.has_default_files;
    let own = OwnNames::of(config);
    own.continue_with(config);
    if config.has_data_files() {
        let deadline = Instant::now() + if is_explicit { EXIT_TIME } else { Duration::ZERO };
        while choice.claims.take(Claimed::Address, config).is_err() && !choice.has_predecessor {
            choice.has_predecessor = Instant::now() >= deadline;
            std::thread::sleep(Duration::from_millis(TRY_EVERY));
        }
    }
    if is_explicit {
        choice.has_predecessor = false;
        choice.claims.take(Claimed::AppendOnly, config).context(
            "Refusing to start, since two servers would damage one append-only file. Stop the \
             other server first, or give each its own 'dir'",
        )?;
    }
    if !choice.has_predecessor && claim_files(&mut choice.claims, config).is_err() {
        own.move_to(config, &mut choice.claims)?;
        let files = &config.persistence;
        warnings.push(format!(
            "WARNING: another running server uses the data files in {}. From now on this one uses \
             {} and {}. Give each server its own 'dir'.",
            config.general.dir, files.dbfilename, files.appenddirname
        ));
    }
    match check_writable(config) {
        Err(error) if is_explicit => return Err(error),
        Err(error) => {
            warnings.push(format!("WARNING: {error}. This server runs without one."));
            config.persistence.appendonly = false;
        }
        Ok(()) => {}
    }
    Ok(choice)
}

/// Claims the files that the server writes by itself.
fn claim_files(claims: &mut Claims, config: &Config) -> std::io::Result<()> {
    if config.persistence.appendonly {
        claims.take(Claimed::AppendOnly, config)?;
    }
    match config.persistence.save.0.is_empty() {
        true => Ok(()),
        false => claims.take(Claimed::Snapshot, config),
    }
}

/// Waits until the server that this one replaces has ended, so that all its writes are loaded.
///
/// # Errors
/// If this server is told to stop meanwhile.
pub(super) fn await_predecessor(server: &Server) -> Result<()> {
    let config = server.engine.config();
    let take = || {
        let mut claims = server.persistence.claims.lock();
        claims.take(Claimed::Address, &config).and_then(|()| claim_files(&mut claims, &config))
    };
    if let Err(error) = take() {
        tracing::warn!("The data will be loaded when its files are free: {error}.");
    }
    while take().is_err() {
        if server.stop.is_asked() {
            bail!("the server was told to stop");
        }
        server.stop.wait_for(TRY_EVERY);
    }
    Ok(())
}

/// The names of a server's files in a directory that it shares.
struct OwnNames {
    snapshot: String,
    /// The directory of the append-only file that goes with that snapshot.
    directory: String,
    /// The one that goes with a `dbfilename` that is not the default.
    configured_directory: Option<String>,
}

impl OwnNames {
    fn of(config: &Config) -> OwnNames {
        let (files, defaults) = (&config.persistence, config.defaults().persistence);
        let port = match (config.network.port, config.tls.port) {
            (0, 0) => tessera_rdb::Crc64::of(config.network.unixsocket.as_bytes()) as u32,
            (0, port) | (port, _) => port.into(),
        };
        let stem = files.dbfilename.strip_suffix(".rdb").unwrap_or(&files.dbfilename);
        let has_only_own_snapshot = files.dbfilename != defaults.dbfilename
            && files.appenddirname == defaults.appenddirname
            && files.appendfilename == defaults.appendfilename;
        OwnNames {
            snapshot: format!("{stem}.port-{port}.rdb"),
            directory: format!("{}.{stem}.port-{port}", files.appenddirname),
            configured_directory: has_only_own_snapshot
                .then(|| format!("{}.{stem}", files.appenddirname)),
        }
    }

    /// Goes on with the files of an earlier run, whichever server starts first.
    fn continue_with(&self, config: &mut Config) {
        let exists = |name: &String| Path::new(&config.general.dir).join(name).exists();
        let files = &mut config.persistence;
        if exists(&self.directory) || exists(&self.snapshot) {
            files.dbfilename.clone_from(&self.snapshot);
        }
        // Servers that differ only in `dbfilename` must never load each other's writes.
        let configured = self.configured_directory.as_ref();
        let configured = configured.filter(|it| config.has_default_files || exists(it));
        if let Some(directory) = Some(&self.directory).filter(|it| exists(it)).or(configured) {
            files.appenddirname.clone_from(directory);
        }
    }

    /// Takes these names for the files that are in use.
    fn move_to(&self, config: &mut Config, claims: &mut Claims) -> Result<()> {
        config.persistence.dbfilename.clone_from(&self.snapshot);
        if config.persistence.appendonly && claims.take(Claimed::AppendOnly, config).is_err() {
            config.persistence.appenddirname.clone_from(&self.directory);
        }
        claim_files(claims, config).context("Refusing to start. Give each server its own 'dir'")
    }
}

/// Fails if the append-only file is on, and the server may not write it.
fn check_writable(config: &Config) -> Result<()> {
    if !config.persistence.appendonly {
        return Ok(());
    }
    let dir = PathBuf::from(&config.general.dir);
    let parts = dir.join(&config.persistence.appenddirname);
    let files = std::fs::read_dir(&parts).into_iter().flatten().flatten().map(|it| it.path());
    let increments = files.filter(|path| path.to_string_lossy().ends_with(".incr.aof"));
    for path in [dir, parts.clone()].into_iter().chain(increments) {
        let Ok(metadata) = std::fs::metadata(&path) else { continue };
        if let Err(error) = accessat(CWD, &path, Access::WRITE_OK, AtFlags::EACCESS) {
            bail!(
                "The append-only file cannot be written: {}: {}. Its owner is {}, and this server \
                 runs as {}. Change the owner, or set 'dir'",
                path.display(),
                std::io::Error::from(error),
                describe(Uid::from_raw(metadata.uid())),
                describe(geteuid()),
            );
        }
    }
    Ok(())
}

fn describe(uid: Uid) -> String {
    match User::from_uid(uid) {
        Ok(Some(user)) => format!("{} (uid {uid})", user.name),
        _ => format!("uid {uid}"),
    }
}
