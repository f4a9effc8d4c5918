//! Which snapshot belongs to the append-only file.
//!
//! An append-only file that is on only by default gives way to any other snapshot: a backup that
//! someone has put there, or one that a server without the file has saved. Times would not tell,
//! since copying changes or keeps them. So a note beside the manifest has a fingerprint of the
//! snapshot that the append-only file supersedes, or two while that is being replaced.

use super::disk::{OsDisk, beginning};
use super::temporary_name;
use sha2::{Digest, Sha256};
use std::io::{ErrorKind, Read, Result};
use tessera_config::Config;
use tessera_persist::{DataFile, Disk};

/// The bytes at each end of a snapshot that its fingerprint covers. They have its time, its
/// replication offset and its checksum.
const ENDS: u64 = 4096;

/// The note of one append-only file.
pub(super) struct Pairing {
    disk: OsDisk,
    manifest: String,
    note: String,
    snapshot: String,
}

impl Pairing {
    pub(super) fn of(config: &Config) -> Pairing {
        let files = &config.persistence;
        Pairing {
            disk: OsDisk::at(&config.general.dir),
            manifest: format!("{}/{}.manifest", files.appenddirname, files.appendfilename),
            note: format!("{}/{}.snapshot", files.appenddirname, files.appendfilename),
            snapshot: files.dbfilename.clone(),
        }
    }

    /// Whether there is a snapshot that the append-only file does not supersede.
    pub(super) fn has_other_snapshot(&self) -> Result<bool> {
        let line = self.fingerprint(&self.snapshot)?;
        Ok(!self.read()?.contains(&line))
    }

    /// Whether there is an append-only file, and it supersedes the snapshot or there is none.
    pub(super) fn is_superseded(&self) -> bool {
        self.disk.len(&self.manifest).is_ok() && self.has_other_snapshot().is_ok_and(|it| !it)
    }

    /// The append-only file supersedes the present snapshot, and the one in the file `next`.
    pub(super) fn note(&self, next: Option<&str>) -> Result<()> {
        let mut text = self.fingerprint(&self.snapshot)?;
        text += &next.map_or(Ok(String::new()), |name| self.fingerprint(name))?;
        if self.read()? == text {
            return Ok(());
        }
        let temporary = temporary_name("snapshot.aof");
        let mut file = DataFile::create(self.disk.clone(), &temporary, false)?;
        file.write(text.as_bytes())?;
        match file.finish(&self.note) {
            // Somebody has removed the append-only file.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            finished => finished,
        }
    }

    fn read(&self) -> Result<String> {
        match beginning(&self.disk, &self.note, ENDS) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            bytes => Ok(String::from_utf8_lossy(&bytes?).into_owned()),
        }
    }

    /// A line, or nothing if there is no such file.
    fn fingerprint(&self, name: &str) -> Result<String> {
        let len = match self.disk.len(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(String::new()),
            len => len?,
        };
        let mut ends = beginning(&self.disk, name, ENDS)?;
        self.disk.read(name, len.saturating_sub(ENDS))?.take(ENDS).read_to_end(&mut ends)?;
        // A CRC would not do: that of a small snapshot, which ends with its own, is always 0.
        let digest = Sha256::digest(&ends);
        let digest = u64::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes"));
        Ok(format!("{digest:016x} {len}\n"))
    }
}
