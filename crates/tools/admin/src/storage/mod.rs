//! The storage of backups: a directory, or a prefix in an S3 bucket.
//!
//! All calls block. Files are streamed in both directions, and are private to their owner. This
//! module knows nothing about the contents of a backup.

mod address;
mod bucket;
mod download;
mod environment;
pub mod reply;
mod transport;
mod upload;

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime};

pub use address::Address;
use bucket::Object;
use download::Download;
use upload::Upload;

/// The largest file that is read into memory, in bytes. It fits the largest shared settings.
const WHOLE_MAX: u64 = 128 << 20;

/// A file or a folder, which need not exist.
#[derive(Clone)]
pub(crate) enum Location {
    Local(PathBuf),
    S3(Object),
}

/// The contents of a folder.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) files: Vec<Entry>,
    pub(crate) folders: Vec<String>,
    /// Symbolic links and special files.
    pub(crate) links: Vec<String>,
}

/// A file in a [`Listing`].
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    /// By the storage's clock.
    pub(crate) modified: SystemTime,
}

impl Listing {
    pub(crate) fn file(&self, name: &str) -> Option<&Entry> {
        self.files.iter().find(|file| file.name == name)
    }

    /// The names of everything but folders.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|file| &file.name).chain(&self.links).map(String::as_str)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.names().any(|other| other == name)
    }
}

impl Location {
    /// The place that a user has named. It sends no request. `warn` gets a sentence about the
    /// variables that have no effect.
    pub(crate) fn named(
        place: &Path,
        uses_instance_credentials: bool,
        warn: impl FnOnce(String),
    ) -> Result<Location, String> {
        let Some(address) = Address::parse(&place.to_string_lossy())? else {
            return Ok(Location::Local(place.to_owned()));
        };
        let variables = std::env::vars_os()
            .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()));
        let access = environment::read(variables, uses_instance_credentials)?;
        if !access.ignored.is_empty() {
            warn(format!("These variables have no effect: {}.", access.ignored.join(", ")));
        }
        Object::new(address, access).map(Location::S3)
    }

    pub(crate) fn join(&self, name: &str) -> Location {
        match self {
            Location::Local(path) => Location::Local(path.join(name)),
            Location::S3(object) => Location::S3(object.join(name)),
        }
    }

    /// The folder and the name of a file.
    pub(crate) fn split(&self) -> (Location, String) {
        match self {
            Location::Local(path) => {
                let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                (Location::Local(folder.unwrap_or(Path::new(".")).to_owned()), name.into())
            }
            Location::S3(object) => {
                let key = object.key.parent().unwrap_or_default();
                let name = object.key.filename().unwrap_or_default();
                (Location::S3(Object { key, ..object.clone() }), name.into())
            }
        }
    }

    /// Creates a folder and its parents. S3 has no folders of its own.
    pub(crate) fn create_folder(&self) -> io::Result<()> {
        let Location::Local(path) = self else { return Ok(()) };
        DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    /// Removes a folder if it is empty.
    pub(crate) fn remove_folder(&self) -> io::Result<()> {
        let Location::Local(path) = self else { return Ok(()) };
        match fs::remove_dir(path) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
            outcome => if_found(outcome).map(drop),
        }
    }

    /// Makes the names in a folder durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let Location::Local(path) = self else { return Ok(()) };
        tessera_platform::file::sync_directory(path)
    }

    pub(crate) fn is_folder(&self) -> io::Result<bool> {
        match self {
            Location::Local(path) => Ok(fs::metadata(path)?.is_dir()),
            Location::S3(object) => object.is_folder(),
        }
    }

    pub(crate) fn list(&self) -> io::Result<Listing> {
        let path = match self {
            Location::Local(path) => path,
            Location::S3(object) => return object.list(),
        };
        let mut listing = Listing::default();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let Some(metadata) = if_found(entry.metadata())? else { continue };
            if metadata.is_file() {
                let modified = metadata.modified()?;
                listing.files.push(Entry { name, bytes: metadata.len(), modified });
            } else if metadata.is_dir() {
                listing.folders.push(name);
            } else {
                listing.links.push(name);
            }
        }
        Ok(listing)
    }

    /// Opens a file, and returns its size too.
    pub(crate) fn open(&self) -> io::Result<(OpenFile, u64)> {
        let (content, bytes) = match self {
            Location::Local(path) => {
                if !fs::metadata(path)?.is_file() {
                    let why = "it is no regular file, and must be read twice";
                    return Err(io::Error::new(ErrorKind::InvalidData, why));
                }
                let file = File::open(path)?;
                let bytes = file.metadata()?.len();
                (Content::Local(Arc::new(file)), bytes)
            }
            Location::S3(object) => {
                let download = Download::open(object)?;
                let bytes = download.size;
                (Content::S3(download), bytes)
            }
        };
        Ok((OpenFile { content, offset: 0 }, bytes))
    }

    /// The whole content of a small file.
    pub(crate) fn read(&self) -> io::Result<Vec<u8>> {
        let (file, size) = self.open()?;
        if size > WHOLE_MAX {
            return Err(io::Error::new(ErrorKind::InvalidData, "it is too large"));
        }
        let mut bytes = Vec::new();
        file.take(size).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Writes a small file durably. Only in S3 is that atomic.
    pub(crate) fn write(&self, bytes: &[u8]) -> io::Result<()> {
        self.write_locked(bytes).map(drop)
    }

    /// As [`Location::write`]. A local file stays locked until the result is dropped.
    pub(crate) fn write_locked(&self, bytes: &[u8]) -> io::Result<Option<File>> {
        match self {
            Location::Local(path) => {
                let mut file = create_private(path)?;
                // Where locks do not work, `is_locked` reports that.
                let _ = file.lock();
                file.write_all(bytes)?;
                file.sync_all()?;
                Ok(Some(file))
            }
            Location::S3(object) => object.put(&bytes.to_vec().into()).map(|()| None),
        }
    }

    /// Whether a write that has taken so long may have left a request behind that arrives later.
    pub(crate) fn may_have_timed_out(&self, elapsed: Duration) -> bool {
        matches!(self, Location::S3(object) if elapsed >= object.bucket.timeout)
    }

    /// Whether a file's writer still has its lock; `None`: unknown, or the file is gone.
    pub(crate) fn is_locked(&self) -> Option<bool> {
        let Location::Local(path) = self else { return None };
        match File::open(path).ok()?.try_lock_shared() {
            // The writer may have removed it just before it gave up the lock.
            Ok(()) => path.exists().then_some(false),
            Err(TryLockError::WouldBlock) => Some(true),
            Err(TryLockError::Error(_)) => None,
        }
    }

    /// Begins a file of roughly `estimate` bytes. Its waits end once `is_cancelled` is set.
    pub(crate) fn create<'a>(
        &'a self,
        estimate: u64,
        is_cancelled: &'a AtomicBool,
    ) -> io::Result<NewFile<'a>> {
        Ok(match self {
            Location::Local(path) => NewFile::Local(create_private(path)?),
            Location::S3(object) => NewFile::S3(Upload::new(object, estimate, is_cancelled)),
        })
    }

    /// Gives a file a second name, or else copies it. A copy fails once `is_cancelled` says so.
    pub(crate) fn copy_to(&self, to: &Location, is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
        if let (Location::Local(from), Location::Local(path)) = (self, to) {
            to.remove()?;
            if fs::symlink_metadata(from)?.is_file() && fs::hard_link(from, path).is_ok() {
                return Ok(());
            }
        }
        // S3's own copy is limited to 5 GB.
        let (mut file, size) = self.open()?;
        let never = AtomicBool::new(false);
        let (mut copy, mut buffer) = (to.create(size, &never)?, vec![0; 1 << 20]);
        while !is_cancelled() {
            match file.read(&mut buffer)? {
                0 => return copy.finish(),
                count => copy.append(&buffer[..count])?,
            }
        }
        Err(io::Error::other("it was interrupted"))
    }

    /// Removes a file if it exists.
    pub(crate) fn remove(&self) -> io::Result<()> {
        let outcome = match self {
            Location::Local(path) => fs::remove_file(path),
            Location::S3(object) => object.delete(),
        };
        if_found(outcome).map(drop)
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Location::Local(path) => path.display().fmt(out),
            Location::S3(object) => object.fmt(out),
        }
    }
}

/// Turns the error for a missing file into `None`.
pub(crate) fn if_found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// An existing file is not reused, because it may have a wider mode or be a link.
fn create_private(path: &Path) -> io::Result<File> {
    if_found(fs::remove_file(path))?;
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// A file that is being written. Dropping it aborts an upload.
pub(crate) enum NewFile<'a> {
    Local(File),
    S3(Upload<'a>),
}

impl NewFile<'_> {
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            NewFile::Local(file) => file.write_all(bytes),
            NewFile::S3(upload) => upload.append(bytes),
        }
    }

    /// Makes it durable.
    pub(crate) fn finish(self) -> io::Result<()> {
        match self {
            NewFile::Local(file) => file.sync_all(),
            NewFile::S3(upload) => upload.finish(),
        }
    }
}

/// A position in a file. It never reads another file that is saved under the same name.
pub(crate) struct OpenFile {
    content: Content,
    offset: u64,
}

#[derive(Clone)]
enum Content {
    Local(Arc<File>),
    S3(Download),
}

impl OpenFile {
    /// Another position in the same file.
    pub(crate) fn at(&self, offset: u64) -> OpenFile {
        OpenFile { content: self.content.clone(), offset }
    }

    /// Limits the buffers of this file, which is one of `files` that are read side by side.
    pub(crate) fn share_memory(&mut self, files: usize) {
        if let Content::S3(download) = &mut self.content {
            download.share_memory(files);
        }
    }
}

impl Read for OpenFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = match &mut self.content {
            Content::Local(file) => file.read_at(buffer, self.offset)?,
            Content::S3(download) => download.read_at(buffer, self.offset)?,
        };
        self.offset += count as u64;
        Ok(count)
    }
}
