//! One who follows the log.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tessera_slot::Offset;

use crate::chunk::Chunk;
use crate::inner::Position;
use crate::log::Shared;
use crate::omission::Omission;

/// The log that the reader follows has been dropped or replaced: it needs a full resync.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the replication history was replaced")]
pub struct LogReplaced;

/// A place in the log. While the reader lives, the log from its place on is kept, whatever the
/// backlog's size: the reader's owner looks at [`Reader::lag`] and drops one that is too slow.
///
/// ```
/// # use std::io::Write;
/// # let name = tessera_log::ReplId::from_random([0; 20]);
/// # let log = tessera_log::Log::new(name, 0);
/// # log.activate(name);
/// # let (_, mut reader) = log.start_full_sync();
/// # log.append_control(&["PING"]);
/// # let mut socket = Vec::new();
/// let sent = socket.write(reader.peek()?)?;
/// reader.advance(sent);
/// # assert_eq!((socket.len(), reader.lag()), (14, 0));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Reader {
    shared: Arc<Shared>,
    position: Position,
    generation: u64,
    /// As [`Shared::names`] was when the reader began.
    names: u64,
    chunk: Option<Arc<Chunk>>,
    /// The appends before this offset are known to have ended.
    written: u64,
}

impl Reader {
    pub(crate) fn new(shared: Arc<Shared>, position: Position, generation: u64) -> Reader {
        let names = shared.names.load(Ordering::Acquire);
        Reader { shared, position, generation, names, chunk: None, written: 0 }
    }

    /// Another reader at the same place.
    ///
    /// # Errors
    /// If the log was replaced since.
    pub fn duplicate(&self) -> Result<Reader, LogReplaced> {
        let mut inner = self.shared.lock();
        if self.shared.generation.load(Ordering::Acquire) != self.generation {
            return Err(LogReplaced);
        }
        let position = inner.register(self.offset().0);
        drop(inner);
        let shared = Arc::clone(&self.shared);
        let mut reader = Reader::new(shared, position, self.generation);
        reader.names = self.names;
        Ok(reader)
    }

    /// Everything before this offset has been read.
    pub fn offset(&self) -> Offset {
        Offset(self.position.load(Ordering::Relaxed))
    }

    /// Whether the log goes on under another name than when the reader began. If not, what
    /// [`Reader::peek`] gave before belongs to the name that the reader's owner knows.
    pub fn is_renamed(&self) -> bool {
        self.shared.names.load(Ordering::Acquire) != self.names
    }

    /// Bytes of log that have not been read yet.
    pub fn lag(&self) -> u64 {
        self.shared.tail.end().saturating_sub(self.offset().0)
    }

    /// The next bytes, as many as lie together; none if the reader is at the end. They stay the
    /// next ones until [`Reader::advance`]. No lock is held while the caller uses them.
    pub fn peek(&mut self) -> Result<&[u8], LogReplaced> {
        let at = self.offset().0;
        if self.shared.generation.load(Ordering::Acquire) != self.generation {
            return Err(LogReplaced);
        }
        let end = self.shared.tail.end();
        if at >= end {
            return Ok(&[]);
        }
        if std::mem::replace(&mut self.written, end) != end {
            self.shared.tail.await_writers();
        }
        if self.chunk.as_ref().is_none_or(|chunk| at >= chunk.end()) {
            self.find_chunk(at)?;
        }
        let chunk = self.chunk.as_ref().expect("bytes before the end are kept for every reader");
        // SAFETY: the appends before `end` have ended. A log that was replaced has ended its chunk.
        Ok(unsafe { chunk.read(at..end.min(chunk.end())) })
    }

    /// The next `count` bytes have been used. `count` is at most the length of what
    /// [`Reader::peek`] gave.
    pub fn advance(&mut self, count: usize) {
        let next = self.offset().plus(count as u64);
        debug_assert!(
            count == 0
                || self.chunk.as_ref().is_some_and(|it| next.0 <= it.end().min(self.written)),
            "advanced beyond what was read"
        );
        self.position.store(next.0, Ordering::Release);
    }

    /// The next command that the append-only file leaves out. The reader may stand within it.
    pub fn next_omission(&self) -> Result<Option<Omission>, LogReplaced> {
        let inner = self.shared.lock();
        if self.shared.generation.load(Ordering::Acquire) != self.generation {
            return Err(LogReplaced);
        }
        let at = self.offset().0;
        let passed = inner.omissions.partition_point(|omission| omission.range.end <= at);
        Ok(inner.omissions.get(passed).cloned())
    }

    fn find_chunk(&mut self, at: u64) -> Result<(), LogReplaced> {
        let inner = self.shared.lock();
        if self.shared.generation.load(Ordering::Acquire) != self.generation {
            return Err(LogReplaced);
        }
        self.chunk = inner.chunk_at(at);
        Ok(())
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.shared.change(|inner| {
            inner.unregister(&self.position);
            inner.trim();
        });
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("offset", &self.offset()).finish_non_exhaustive()
    }
}
