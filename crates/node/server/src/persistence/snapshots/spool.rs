//! The payload of a full synchronization in a file: on a primary for replicas that must know its
//! length before its first byte, on a replica that keeps its old data until it has all of the new.
//!
//! It is written to the server's directory, and read back when it is complete. So it takes no
//! memory, however much data there is and however slowly it is read. The file has no name, and is
//! gone when its last reader is, or the process; unless it may become the base of the append-only
//! file.

use std::fs::{File, OpenOptions};
use std::io::{Read, Result, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Bytes that are read at once.
const PIECE: usize = 256 << 10;

/// A payload that is being written.
pub(crate) struct Spool {
    file: File,
    length: u64,
    kept: Option<KeptFile>,
}

/// A payload's file that has a name. Whoever wants it takes it; else it is removed.
pub(crate) struct KeptFile {
    /// `None`: it was taken.
    path: Option<PathBuf>,
}

impl KeptFile {
    /// Gives the file's name in the server's directory. From now on it is the caller's.
    pub(crate) fn take(mut self) -> String {
        let path = self.path.take().expect("it is taken once");
        path.file_name().expect("it was made").to_string_lossy().into_owned()
    }
}

impl Drop for KeptFile {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            // A leftover file is removed at the next start.
            let _ = std::fs::remove_file(path);
        }
    }
}

impl Spool {
    /// An empty file in this directory.
    ///
    /// # Errors
    /// If there can be none.
    pub(crate) fn create(dir: &Path) -> Result<Spool> {
        let mut spool = Spool::create_kept(dir)?;
        spool.kept = None;
        Ok(spool)
    }

    /// As [`Spool::create`], but the file can be taken when it is complete.
    ///
    /// # Errors
    /// As there.
    pub(crate) fn create_kept(dir: &Path) -> Result<Spool> {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let ending = format!("sync-{}.rdb", NUMBER.fetch_add(1, Relaxed));
        let path = dir.join(crate::persistence::temporary_name(&ending));
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
        crate::persistence::disk::mark_in_use(&file);
        Ok(Spool { file, length: 0, kept: Some(KeptFile { path: Some(path) }) })
    }

    /// Adds bytes at the end.
    ///
    /// # Errors
    /// If the file system takes no more; the payload is lost then.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.write_all(bytes)?;
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// The payload is complete: what readers begin with.
    pub(crate) fn finish(self) -> Spooled {
        Spooled { file: Arc::new(self.file), at: 0, length: self.length }
    }

    /// As [`Spool::finish`], with the file for whoever wants it, which is on disk.
    ///
    /// # Errors
    /// If it cannot be brought to disk.
    pub(crate) fn finish_kept(mut self) -> Result<(Spooled, Option<KeptFile>)> {
        let kept = self.kept.take();
        if kept.is_some() {
            self.file.sync_all()?;
        }
        Ok((self.finish(), kept))
    }
}

/// A complete payload, as one replica reads it.
#[derive(Clone)]
pub(crate) struct Spooled {
    file: Arc<File>,
    at: u64,
    /// Bytes of the whole payload.
    pub(super) length: u64,
}

impl Spooled {
    /// The part that was read, from 0 to 1.
    pub(super) fn done(&self) -> f64 {
        self.at as f64 / self.length.max(1) as f64
    }

    /// The next bytes; `None` at the end.
    ///
    /// # Errors
    /// If they cannot be read back.
    pub(super) fn next(&mut self) -> Result<Option<Vec<u8>>> {
        let left = self.length - self.at;
        if left == 0 {
            return Ok(None);
        }
        let mut piece = vec![0; usize::try_from(left).unwrap_or(PIECE).min(PIECE)];
        self.file.read_exact_at(&mut piece, self.at)?;
        self.at += piece.len() as u64;
        Ok(Some(piece))
    }
}

impl Read for Spooled {
    fn read(&mut self, out: &mut [u8]) -> Result<usize> {
        let left = usize::try_from(self.length - self.at).unwrap_or(usize::MAX);
        let count = out.len().min(left);
        self.file.read_exact_at(&mut out[..count], self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(dir: &Path) -> usize {
        std::fs::read_dir(dir).expect("it is there").count()
    }

    #[test]
    fn a_file_that_is_kept_stays_only_if_somebody_takes_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = || {
            let mut spool = Spool::create_kept(dir.path()).expect("a file");
            spool.write(b"payload").expect("there is room");
            spool
        };
        drop(write());
        assert_eq!(files(dir.path()), 0);
        let (mut spooled, kept) = write().finish_kept().expect("it can be synced");
        let name = kept.expect("it has a name").take();
        assert_eq!(std::fs::read(dir.path().join(name)).expect("it is there"), b"payload");
        assert_eq!(spooled.next().expect("it can be read").as_deref(), Some(&b"payload"[..]));
        drop(write().finish_kept().expect("it can be synced"));
        assert_eq!(files(dir.path()), 1);
    }

    #[test]
    fn every_reader_gets_the_whole_payload_and_no_file_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut spool = Spool::create(dir.path()).expect("a file");
        let payload: Vec<u8> = (0..3 * PIECE + 17).map(|at| (at % 251) as u8).collect();
        payload.chunks(10_000).for_each(|chunk| spool.write(chunk).expect("there is room"));
        assert_eq!(files(dir.path()), 0);

        let mut readers = [(); 2].map(|()| None::<Spooled>);
        let first = spool.finish();
        assert_eq!(first.length, payload.len() as u64);
        readers.fill(Some(first));
        for reader in readers.iter_mut().flatten() {
            let mut read = Vec::new();
            while let Some(piece) = reader.next().expect("it can be read") {
                read.extend(piece);
            }
            assert!(read == payload);
        }
    }
}
