//! Temporary files in the data directory: their names, and the removal of those that a crash has
//! left.
//!
//! Other servers may share the directory, and Redis and Valkey have names of the same pattern. So
//! a file is removed only if its name or its first bytes show that it is Tessera's, and no running
//! server has it locked.

use crate::persistence::disk::{OsDisk, beginning};
use rustix::fs::{FlockOperation, flock};
use tessera_dataset::WRITER;
use tessera_persist::Disk;

const OWN_PREFIX: &str = "temp-tessera-";
/// The bytes of a snapshot among which its writer is named.
const HEAD: u64 = 256;
/// The highest process id of Linux. A higher number, such as a date, names somebody's copy.
const PID_MAX: u32 = 1 << 22;

/// The name of a snapshot that is being written. Tools look for the name that Redis gives it.
pub(super) fn snapshot_name() -> String {
    format!("temp-{}.rdb", std::process::id())
}

/// The name of any other temporary file of this process.
pub(crate) fn temporary_name(ending: &str) -> String {
    format!("{OWN_PREFIX}{}-{ending}", std::process::id())
}

/// Removes the temporary files of Tessera servers that have ended. A failure is only logged.
pub(super) fn remove_leftovers(disk: &OsDisk, dbfilename: &str) {
    let is_temporary = |name: &String| {
        let is_data = name.ends_with(".rdb") || name.ends_with(".aof");
        name.starts_with("temp-") && is_data && name != dbfilename
    };
    for name in disk.list("").unwrap_or_default().into_iter().filter(is_temporary) {
        if !is_ours(disk, &name) {
            tracing::info!("The temporary file {name} stays: it may be another server's.");
        } else if !is_in_use(disk, &name) {
            match disk.remove(&name) {
                Ok(()) => note_removed(&name),
                Err(error) => tracing::warn!("The temporary file {name} stays: {error}"),
            }
        }
    }
}

/// Logs the removal of a leftover file.
pub(super) fn note_removed(name: &str) {
    tracing::info!("Removed the temporary file {name}, which an earlier run has left.");
}

fn is_ours(disk: &OsDisk, name: &str) -> bool {
    let pid = name.strip_prefix("temp-").and_then(|name| name.strip_suffix(".rdb"));
    let names_us = |head: Vec<u8>| head.windows(WRITER.len()).any(|at| at == WRITER.as_bytes());
    name.starts_with(OWN_PREFIX)
        || pid.is_some_and(|pid| pid.parse().is_ok_and(|pid: u32| pid <= PID_MAX))
            && beginning(disk, name, HEAD).is_ok_and(names_us)
}

fn is_in_use(disk: &OsDisk, name: &str) -> bool {
    let locked = disk.read(name, 0).map(|file| flock(file, FlockOperation::NonBlockingLockShared));
    matches!(locked, Ok(Err(rustix::io::Errno::WOULDBLOCK)))
}
