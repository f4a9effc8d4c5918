//! A file that is replaced as a whole.

use crate::disk::{Disk, DiskFile, dir_of};
use std::io::{Error, ErrorKind, Result};

/// The bytes written between two incremental syncs. Syncing in portions keeps the disk working
/// steadily, and leaves little for the last sync.
const PORTION: u64 = 4 << 20;

/// A file that is being written under a temporary name. It takes its own name when it is whole and
/// on disk; if it is dropped before, it is removed.
pub struct DataFile<D: Disk> {
    disk: D,
    /// `None`: it has taken its name.
    temporary: Option<String>,
    file: D::File,
    len: u64,
    unsynced: u64,
    in_portions: bool,
}

impl<D: Disk> DataFile<D> {
    /// An empty file, called `temporary` for now. `in_portions`: it is synced while it is written,
    /// too.
    ///
    /// # Errors
    /// The file system's.
    pub fn create(disk: D, temporary: &str, in_portions: bool) -> Result<DataFile<D>> {
        let file = disk.create(temporary)?;
        let temporary = Some(temporary.to_owned());
        Ok(DataFile { disk, temporary, file, len: 0, unsynced: 0, in_portions })
    }

    /// Adds bytes at the end.
    ///
    /// # Errors
    /// The file system's. The file is of no use then.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let count = self.file.write(bytes)?;
            if count == 0 {
                return Err(Error::from(ErrorKind::WriteZero));
            }
            bytes = &bytes[count..];
            self.len += count as u64;
            self.unsynced += count as u64;
            if self.in_portions && self.unsynced >= PORTION {
                self.file.sync()?;
                self.unsynced = 0;
            }
        }
        Ok(())
    }

    /// Bytes that were written.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The file is whole: it is on disk under this name when this returns.
    ///
    /// # Errors
    /// The file system's. What had the name before has it still, or the new file is there and may
    /// not be after a crash.
    pub fn finish(mut self, name: &str) -> Result<()> {
        self.file.sync()?;
        let Some(temporary) = &self.temporary else { return Ok(()) };
        self.disk.rename(temporary, name)?;
        self.temporary = None;
        self.disk.sync_dir(dir_of(name))
    }

    /// The file is whole and on disk, and stays under its temporary name for whoever gives it
    /// another one.
    ///
    /// # Errors
    /// The file system's.
    pub fn keep(mut self) -> Result<()> {
        self.file.sync()?;
        self.temporary = None;
        Ok(())
    }
}

impl<D: Disk> Drop for DataFile<D> {
    fn drop(&mut self) {
        if let Some(temporary) = &self.temporary {
            // A leftover file is removed at the next start.
            let _ = self.disk.remove(temporary);
        }
    }
}
