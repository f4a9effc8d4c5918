//! The disk, as the code that writes data files sees it.

use std::io::{Read, Result};

/// A directory of files. A name may have one directory before it: `appendonlydir/a.1.incr.aof`; the
/// empty name is the directory itself.
///
/// Written data is sure to survive a crash only after [`DiskFile::sync`] has returned. Creating,
/// renaming or removing a file is durable only after [`Disk::sync_dir`] has returned.
pub trait Disk {
    /// An open file.
    type File: DiskFile;
    /// A file that is read from its beginning.
    type Reader: Read;

    /// An empty file; one that is there is emptied.
    ///
    /// # Errors
    /// The file system's.
    fn create(&self, name: &str) -> Result<Self::File>;

    /// A file that is there; writing goes on at its end.
    ///
    /// # Errors
    /// The file system's.
    fn append(&self, name: &str) -> Result<Self::File>;

    /// A file's content from this byte on.
    ///
    /// # Errors
    /// The file system's; `NotFound` if there is none.
    fn read(&self, name: &str, from: u64) -> Result<Self::Reader>;

    /// Bytes of a file.
    ///
    /// # Errors
    /// The file system's; `NotFound` if there is none.
    fn len(&self, name: &str) -> Result<u64>;

    /// Gives a file another name; a file that has it is replaced.
    ///
    /// # Errors
    /// The file system's.
    fn rename(&self, from: &str, to: &str) -> Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// The file system's.
    fn remove(&self, name: &str) -> Result<()>;

    /// The names of the files in a directory, without its own; none if there is no such directory.
    ///
    /// # Errors
    /// The file system's.
    fn list(&self, dir: &str) -> Result<Vec<String>>;

    /// Makes a directory, if it is not there.
    ///
    /// # Errors
    /// The file system's.
    fn create_dir(&self, dir: &str) -> Result<()>;

    /// Returns when what has happened to the names in a directory is on disk.
    ///
    /// # Errors
    /// The file system's.
    fn sync_dir(&self, dir: &str) -> Result<()>;
}

/// An open file of a [`Disk`].
pub trait DiskFile {
    /// Writes at the end; gives how many bytes were written, which may be fewer.
    ///
    /// # Errors
    /// The file system's; nothing was written then.
    fn write(&mut self, bytes: &[u8]) -> Result<usize>;

    /// Returns when everything that was written is on disk.
    ///
    /// # Errors
    /// The file system's. It is not known then what of the bytes since the last good call is on
    /// disk, and a second call proves nothing.
    fn sync(&mut self) -> Result<()>;

    /// The same open file for another thread, which may sync it while this one writes.
    ///
    /// # Errors
    /// The process' limit of open files.
    fn duplicate(&self) -> Result<Self>
    where
        Self: Sized;

    /// Shortens the file; writing goes on at its new end.
    ///
    /// # Errors
    /// The file system's.
    fn truncate(&mut self, len: u64) -> Result<()>;
}

/// The directory in which a file is.
pub(crate) fn dir_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(dir, _)| dir)
}
