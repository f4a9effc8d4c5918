//! The files of spilled bytes.
//!
//! A file has no name and no format: it is a sequence of blocks, whose places and checksums are in
//! memory. So it needs no fsync, and its space is returned when the process ends, however it ends.

use parking_lot::Mutex;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use xxhash_rust::xxh3::xxh3_64;

/// The place where files are created.
pub trait SpillDisk: Send {
    /// An empty file without a name. Dropping it returns its space.
    ///
    /// # Errors
    /// The file system's.
    fn create(&mut self) -> io::Result<Box<dyn SpillFile>>;
}

/// A file of spilled bytes.
pub trait SpillFile: Send + Sync {
    /// Writes all of `bytes` at this position.
    ///
    /// # Errors
    /// The file system's.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;

    /// Fills `out` from this position.
    ///
    /// # Errors
    /// The file system's.
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()>;
}

/// A file with consecutive blocks of one log. Only the spiller writes and closes it.
pub(super) struct Segment {
    file: Box<dyn SpillFile>,
    len: AtomicU64,
}

impl Segment {
    pub(super) fn new(file: Box<dyn SpillFile>) -> Arc<Segment> {
        Arc::new(Segment { file, len: AtomicU64::new(0) })
    }

    pub(super) fn len(&self) -> u64 {
        self.len.load(Relaxed)
    }

    /// Appends the bytes of a log from offset `start` on.
    pub(super) fn append(self: &Arc<Segment>, start: u64, bytes: &[u8]) -> io::Result<Block> {
        // A failed write may take space too.
        let at = self.len.fetch_add(bytes.len() as u64, Relaxed);
        self.file.write_at(bytes, at)?;
        let checksum = xxh3_64(bytes);
        Ok(Block { segment: Arc::clone(self), at, start, len: bytes.len(), checksum })
    }
}

/// A part of a log that is in a file.
#[derive(Clone)]
pub(crate) struct Block {
    pub(super) segment: Arc<Segment>,
    /// Its position in the file.
    at: u64,
    start: u64,
    len: usize,
    checksum: u64,
}

impl Block {
    /// The offset of its first byte.
    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    /// The offset after its last byte.
    pub(crate) fn end(&self) -> u64 {
        self.start + self.len as u64
    }

    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len];
        self.segment.file.read_at(&mut bytes, self.at)?;
        if xxh3_64(&bytes) != self.checksum {
            return Err(io::Error::new(ErrorKind::InvalidData, "wrong checksum"));
        }
        Ok(bytes)
    }
}

/// A disk in memory, for tests and simulations. All clones are the same disk.
#[derive(Clone, Default, Debug)]
pub struct MemoryDisk(Arc<Mutex<Faults>>);

#[derive(Default, Debug)]
struct Faults {
    is_full: bool,
    damages_next_read: bool,
}

impl MemoryDisk {
    /// Makes writes fail, or succeed again.
    pub fn set_full(&self, is_full: bool) {
        self.0.lock().is_full = is_full;
    }

    /// Makes the next read return a wrong bit.
    pub fn damage_next_read(&self) {
        self.0.lock().damages_next_read = true;
    }
}

impl SpillDisk for MemoryDisk {
    fn create(&mut self) -> io::Result<Box<dyn SpillFile>> {
        Ok(Box::new(MemoryFile { disk: self.clone(), bytes: Mutex::default() }))
    }
}

struct MemoryFile {
    disk: MemoryDisk,
    bytes: Mutex<Vec<u8>>,
}

impl SpillFile for MemoryFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        if self.disk.0.lock().is_full {
            return Err(ErrorKind::StorageFull.into());
        }
        let mut file = self.bytes.lock();
        file.resize(at as usize, 0);
        file.extend_from_slice(bytes);
        Ok(())
    }

    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        out.copy_from_slice(&self.bytes.lock()[at as usize..][..out.len()]);
        out[0] ^= u8::from(std::mem::take(&mut self.disk.0.lock().damages_next_read));
        Ok(())
    }
}
