//! `--rdb` and `--functions-rdb`: fetches a snapshot, as a replica does.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use tessera_client::{Connection, reason};

use super::super::session::Failure;
use super::{End, Snapshot, replconf};

/// Fetches it into a file, which is there only once it is whole; `-`: to standard output.
pub(crate) fn fetch(
    connection: &mut Connection,
    file: &Path,
    functions_only: bool,
) -> Result<(), Failure> {
    replconf(connection, "capa", "eof")?;
    replconf(connection, "rdb-only", "1")?;
    if functions_only && !replconf(connection, "rdb-filter-only", "functions")? {
        let why = "Failed requesting functions only RDB from server, aborting";
        return Err(Failure::Said(why.to_owned()));
    }
    connection.send(&["SYNC"])?;
    let Some(snapshot) = Snapshot::begin(connection)? else { return Ok(()) };
    let shown = file.display();
    match &snapshot.end {
        End::After(length) => eprintln!("SYNC sent to master, writing {length} bytes to '{shown}'"),
        End::At(_) => eprintln!(
            "SYNC sent to master, writing bytes of bulk transfer until EOF marker to '{shown}'"
        ),
    }
    let failed = |error: io::Error| {
        Failure::Said(format!("Error writing data to '{shown}': {}", reason(&error)))
    };
    let count = if file == Path::new("-") {
        copy(connection, snapshot, &mut io::stdout().lock(), &failed)?
    } else if file.exists() && !file.is_file() {
        // A pipe or a device: there is nothing to replace.
        let mut out = File::options().write(true).open(file).map_err(failed)?;
        copy(connection, snapshot, &mut out, &failed)?
    } else {
        let part = PathBuf::from(format!("{shown}.part"));
        let mut out = File::create(&part).map_err(failed)?;
        let copied = copy(connection, snapshot, &mut out, &failed).and_then(|count| {
            out.sync_all().and_then(|()| std::fs::rename(&part, file)).map_err(failed)?;
            Ok(count)
        });
        copied.inspect_err(|_| drop(std::fs::remove_file(&part)))?
    };
    eprintln!("Transfer finished with success after {count} bytes");
    Ok(())
}

/// Writes the snapshot; gives its length.
fn copy(
    connection: &mut Connection,
    mut snapshot: Snapshot,
    out: &mut dyn Write,
    failed: &dyn Fn(io::Error) -> Failure,
) -> Result<u64, Failure> {
    let mut count = 0;
    while let Some(piece) = snapshot.next(connection)? {
        out.write_all(&piece).map_err(failed)?;
        count += piece.len() as u64;
    }
    out.flush().map_err(failed)?;
    Ok(count)
}
