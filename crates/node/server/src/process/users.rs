//! The users of ACLs in files: `user` lines of the configuration, or the ACL file (`aclfile`).

use super::settings::{protect_shared_secrets, replace};
use crate::server::Server;
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::path::Path;
use tessera_acl::{Users, UsersError};
use tessera_config::Config;
use tessera_engine::SettingsError;
use tessera_store::assert_unlocked;

/// The users with whom a server begins.
///
/// # Errors
/// The file cannot be read, or a rule cannot be.
pub(crate) fn at_start(config: &Config) -> Result<Users> {
    let users = match config.general.aclfile.is_empty() {
        true => Users::of_config(config),
        false => read(config),
    };
    users.context("Aborting startup because of ACL errors")
}

/// Says in the log which users nobody can log in as.
pub(crate) fn announce(users: &Users) {
    for name in users.disabled() {
        tracing::info!(
            "The user '{name}' is disabled (there is no 'on' modifier in the user description). Make sure this is not a \
             configuration error."
        );
    }
}

fn read(config: &Config) -> Result<Users, UsersError> {
    let path = &config.general.aclfile;
    let text = crate::system::sources::read_text(path)
        .map_err(|error| UsersError::Unreadable { path: path.clone(), error })?;
    Users::of_file(path, &text, config)
}

/// ACL LOAD: the users of the ACL file.
///
/// # Errors
/// If the file cannot be read or is invalid.
pub(crate) fn load(server: &Server) -> Result<Users, SettingsError> {
    assert_unlocked("ACL LOAD");
    let config = server.engine.shared.own_config(&server.engine.config());
    read(&config).map_err(SettingsError::UsersNotLoaded)
}

/// The `user` lines that the configuration file needs beside those of the files that it includes.
/// A user of theirs that was deleted gets a line that takes all its rights.
pub(crate) fn lines_for_included(server: &Server, included: &[Vec<Vec<u8>>]) -> Vec<Vec<Vec<u8>>> {
    let config = server.engine.shared.own_config(&server.engine.config());
    let mut included: BTreeMap<&[u8], _> = included
        .iter()
        .map(|line| (&line[0][..], Users::normal_line(line, &config).ok()))
        .collect();
    let mut lines = tessera_engine::config_users(&server.engine);
    lines.retain(|line| included.remove(&line[0][..]).flatten().as_ref() != Some(line));
    let deleted = included.into_keys().filter(|name| *name != b"default");
    lines.extend(deleted.map(|name| vec![name.to_vec(), b"reset".to_vec()]));
    lines
}

/// ACL SAVE: writes the ACL file as a whole.
///
/// # Errors
/// If saving fails; the log says why. The old file is then still whole.
pub(crate) fn save(server: &Server, lines: &[Vec<u8>]) -> Result<(), SettingsError> {
    assert_unlocked("ACL SAVE");
    let config = server.engine.config();
    let path = Path::new(&config.general.dir).join(&config.general.aclfile);
    let mut text = lines.join(&b'\n');
    text.push(b'\n');
    let saved = protect_shared_secrets(server, &path).and_then(|()| replace(&path, &text));
    saved.map_err(|error| {
        tracing::warn!("The ACL file {} cannot be written: {error}", path.display());
        SettingsError::UsersNotSaved
    })
}
