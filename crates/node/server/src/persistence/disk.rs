//! The file system as the [`Disk`] of data files.

use rustix::fs::{FlockOperation, flock};
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read, Result, Seek, SeekFrom, Write};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tessera_persist::{Disk, DiskFile};

/// The size from which a removed file is freed in the background, in bytes.
const SLOW_TO_FREE: u64 = 16 << 20;

/// A directory of the file system.
#[derive(Clone, Debug)]
pub(crate) struct OsDisk(Arc<Path>);

impl OsDisk {
    /// The directory at this path, which is absolute: CONFIG SET dir may take the process
    /// elsewhere.
    pub(crate) fn at(dir: &str) -> OsDisk {
        OsDisk(Path::new(dir).into())
    }

    /// Where a file is, for people.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.0.to_path_buf() } else { self.0.join(name) }
    }
}

impl Disk for OsDisk {
    type File = OsFile;
    type Reader = File;

    fn create(&self, name: &str) -> Result<OsFile> {
        tessera_store::assert_unlocked("a data file");
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true);
        options.open(self.path(name)).inspect(mark_in_use).map(OsFile)
    }

    fn append(&self, name: &str) -> Result<OsFile> {
        tessera_store::assert_unlocked("a data file");
        let mut file = OpenOptions::new().write(true).open(self.path(name))?;
        file.seek(SeekFrom::End(0))?;
        Ok(OsFile(file))
    }

    fn read(&self, name: &str, from: u64) -> Result<File> {
        let mut file = File::open(self.path(name))?;
        if from > 0 {
            file.seek(SeekFrom::Start(from))?;
        }
        Ok(file)
    }

    fn len(&self, name: &str) -> Result<u64> {
        Ok(std::fs::metadata(self.path(name))?.len())
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        tessera_store::assert_unlocked("a data file");
        std::fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, name: &str) -> Result<()> {
        // The blocks are freed when the last descriptor is closed, which can take a second for each
        // gigabyte. The thread of the append-only file must not wait for that, since writes do.
        let path = self.path(name);
        let is_large = std::fs::metadata(&path).is_ok_and(|file| file.len() >= SLOW_TO_FREE);
        let kept_open = if is_large { File::open(&path).ok() } else { None };
        std::fs::remove_file(&path)?;
        if let Some(file) = kept_open {
            // If the thread cannot start, the file is closed here.
            let _ = std::thread::Builder::new().name("close".to_owned()).spawn(|| drop(file));
        }
        Ok(())
    }

    fn list(&self, dir: &str) -> Result<Vec<String>> {
        let entries = match std::fs::read_dir(self.path(dir)) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry?;
            if !entry.file_type()?.is_dir()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> Result<()> {
        match std::fs::create_dir(self.path(dir)) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            made => made,
        }
    }

    fn sync_dir(&self, dir: &str) -> Result<()> {
        tessera_store::assert_unlocked("a directory");
        tessera_platform::file::sync_directory(&self.path(dir))
    }
}

/// Keeps a server that starts in the same directory from removing a file, while that is open.
pub(crate) fn mark_in_use(file: &File) {
    // Some file systems have no locks.
    let _ = flock(file, FlockOperation::NonBlockingLockExclusive);
}

/// An open file.
pub(crate) struct OsFile(File);

impl OsFile {
    /// As [`DiskFile::sync`], and drops the synced part from the page cache. The next writes reuse
    /// these pages, so the cache does not grow with the file.
    pub(crate) fn sync_and_evict(&mut self) -> Result<()> {
        /// The file's last pages stay: a write into a dropped page would have to read it first.
        const KEPT: u64 = 1 << 20;
        let len = self.0.metadata().map_or(0, |metadata| metadata.len());
        self.sync()?;
        if let Some(evicted) = NonZero::new(len.saturating_sub(KEPT)) {
            tessera_platform::file::evict_from_cache(&self.0, evicted);
        }
        Ok(())
    }
}

impl DiskFile for OsFile {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        loop {
            match self.0.write(bytes) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                written => return written,
            }
        }
    }

    fn sync(&mut self) -> Result<()> {
        tessera_store::assert_unlocked("a data file");
        self.0.sync_data()
    }

    fn duplicate(&self) -> Result<OsFile> {
        self.0.try_clone().map(OsFile)
    }

    fn truncate(&mut self, len: u64) -> Result<()> {
        self.0.set_len(len)?;
        self.0.seek(SeekFrom::Start(len)).map(drop)
    }
}

/// The first bytes of a file; fewer if it is shorter.
pub(crate) fn beginning(disk: &OsDisk, name: &str, count: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    disk.read(name, 0)?.take(count).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_made_found_shortened_and_replaced() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk = OsDisk::at(dir.path().to_str().expect("it is text"));
        disk.create_dir("sub").expect("a directory");
        disk.create_dir("sub").expect("it is there");
        let mut file = disk.create("sub/a").expect("a file");
        assert_eq!(file.write(b"hello world").expect("there is room"), 11);
        file.truncate(5).expect("it can be shortened");
        assert_eq!(file.write(b"!").expect("there is room"), 1);
        file.sync().expect("the disk takes it");
        drop(file);
        disk.append("sub/a").expect("it is there").write(b"?").expect("there is room");
        assert_eq!(disk.len("sub/a").expect("it is there"), 7);
        assert_eq!(beginning(&disk, "sub/a", 100).expect("it is there"), b"hello!?");
        let mut rest = String::new();
        let mut reader = disk.read("sub/a", 5).expect("it is there");
        reader.read_to_string(&mut rest).expect("it is text");
        assert_eq!(rest, "!?");

        disk.create("sub/b").expect("a file");
        disk.rename("sub/a", "sub/b").expect("the old one is replaced");
        disk.sync_dir("sub").expect("the disk takes it");
        assert_eq!(disk.list("sub").expect("it is there"), ["b"]);
        assert!(disk.list("other").expect("no directory has no files").is_empty());
        assert!(disk.list("").expect("it is there").is_empty(), "directories are no files");
        disk.remove("sub/b").expect("it is there");
        let error = disk.read("sub/b", 0).expect_err("it is gone");
        assert_eq!(error.kind(), ErrorKind::NotFound);
    }

    #[test]
    fn a_large_file_loses_its_name_at_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk = OsDisk::at(dir.path().to_str().expect("it is text"));
        disk.create("a").expect("a file").truncate(SLOW_TO_FREE).expect("it can be sparse");
        disk.remove("a").expect("it is there");
        assert!(disk.list("").expect("it is there").is_empty());
        assert_eq!(disk.remove("a").expect_err("it is gone").kind(), ErrorKind::NotFound);
    }
}
