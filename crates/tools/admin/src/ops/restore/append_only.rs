//! Refuses a snapshot that is only the beginning of an append-only file.
//!
//! The commands after it may use keys of several slots, so only a server can replay them.

use std::io::{self, BufRead as _, BufReader, Read};

use tessera_persist::Manifest;

use super::Error;
use super::source::unreadable;
use crate::storage::{Location, if_found};

/// The way to restore an append-only file.
pub(super) const REMEDY: &str =
    "Start a server on a copy of the append-only file, run SAVE, and restore its dump.rdb.";

/// Fails if commands follow the snapshot in its own file. `rest` is what follows it.
pub(super) fn check_rest(path: &Location, rest: impl Read) -> Result<(), Error> {
    if !has_commands(rest).map_err(|error| unreadable(path, &error))? {
        return Ok(());
    }
    Err(Error::Said(format!(
        "{path} is an append-only file with commands, which restore does not replay. {REMEDY}"
    )))
}

/// Fails if a manifest next to this file names it as the base of increments that have commands.
pub(super) fn check_increments(path: &Location) -> Result<(), Error> {
    // A base is named PREFIX.NUMBER.base.rdb, and its manifest PREFIX.manifest.
    let (folder, name) = path.split();
    let parts = name.rsplit_once(".base.").and_then(|(stem, _)| stem.rsplit_once('.'));
    let prefix = parts.map_or(&*name, |(prefix, _)| prefix);
    let manifest_path = folder.join(&format!("{prefix}.manifest"));
    let text =
        if_found(manifest_path.read()).map_err(|error| unreadable(&manifest_path, &error))?;
    let Some(text) = text else { return Ok(()) };
    let manifest = Manifest::parse(&text)
        .map_err(|error| unreadable(&manifest_path, &io::Error::other(error.what)))?;
    for increment in manifest.increments {
        let other = folder.join(&increment.name);
        let found = other.open().and_then(|(file, _)| has_commands(file));
        if found.map_err(|error| unreadable(&other, &error))? {
            return Err(Error::Said(format!(
                "{} is only the base of an append-only file, and restore does not replay the \
                 commands in {}. {REMEDY} To restore the base alone, copy it to another directory.",
                path, increment.name
            )));
        }
    }
    Ok(())
}

/// Whether a command comes after any annotations. Other bytes, such as the end mark of a diskless
/// transfer, are no data.
fn has_commands(source: impl Read) -> io::Result<bool> {
    let mut source = BufReader::new(source);
    while matches!(source.fill_buf()?.first(), Some(b'#' | b'\r' | b'\n')) {
        source.skip_until(b'\n')?;
    }
    Ok(source.fill_buf()?.first() == Some(&b'*'))
}
