//! A reader of the log.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tessera_slot::Offset;

use crate::chunk::Chunk;
use crate::log::Shared;
use crate::omission::Omission;

/// Why a reader cannot continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum LogLost {
    #[error("the replication history was replaced")]
    Replaced,
    #[error("the data that waited for it did not fit on the disk (repl-spill-limit)")]
    NoSpace,
    #[error("the data that waited for it could not be read back from the disk")]
    Unreadable,
}

/// A reader's offset, which it moves without the log's mutex.
pub(crate) struct Position {
    offset: AtomicU64,
    /// Set under the mutex, when the log forgets the reader.
    lost: OnceLock<LogLost>,
}

impl Position {
    pub(crate) fn new(offset: u64) -> Position {
        Position { offset: AtomicU64::new(offset), lost: OnceLock::new() }
    }

    pub(crate) fn offset(&self) -> u64 {
        self.offset.load(Ordering::Acquire)
    }

    pub(crate) fn cut_off(&self, reason: LogLost) {
        self.lost.get_or_init(|| reason);
    }
}

/// A place in the log. While the reader lives, the log from its place on is kept, whatever the
/// backlog's size: the reader's owner looks at [`Reader::buffered_lag`] and drops one that is too
/// slow.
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
    position: Arc<Position>,
    may_spill: bool,
    /// As [`Shared::names`] was when the reader began.
    names: u64,
    chunk: Option<Arc<Chunk>>,
    /// The appends before this offset are known to have ended.
    written: u64,
}

impl Reader {
    pub(crate) fn new(shared: Arc<Shared>, position: Arc<Position>, may_spill: bool) -> Reader {
        let names = shared.names.load(Ordering::Acquire);
        Reader { shared, position, may_spill, names, chunk: None, written: 0 }
    }

    /// Another reader at the same place.
    ///
    /// # Errors
    /// If this one was cut off.
    pub fn duplicate(&self) -> Result<Reader, LogLost> {
        let mut inner = self.shared.lock();
        self.check()?;
        let position = inner.register(self.offset().0, self.may_spill);
        drop(inner);
        let mut reader = Reader::new(Arc::clone(&self.shared), position, self.may_spill);
        reader.names = self.names;
        Ok(reader)
    }

    /// Lets the bytes that only this reader needs leave memory. From now on [`Reader::peek`] may
    /// have to wait for them, and the reader may be cut off.
    #[must_use]
    pub(crate) fn allow_spilling(mut self) -> Reader {
        self.may_spill = true;
        if let Some(follower) = self.shared.lock().follower(&self.position) {
            follower.may_spill = true;
        }
        self
    }

    /// The lag that the reader's owner must limit, because it stays in memory. It is 0 if these
    /// bytes spill, since the spiller has its own limits.
    #[inline]
    pub fn buffered_lag(&self) -> u64 {
        let spills = self.may_spill && self.shared.spill_limit().is_some();
        if spills { 0 } else { self.lag() }
    }

    /// Checks that the log still keeps this reader's bytes.
    ///
    /// # Errors
    /// Why it does not.
    #[inline]
    pub fn check(&self) -> Result<(), LogLost> {
        self.position.lost.get().map_or(Ok(()), |&reason| Err(reason))
    }

    /// Everything before this offset has been read.
    pub fn offset(&self) -> Offset {
        Offset(self.position.offset())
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

    /// The next bytes, as many as lie together; none if the reader is at the end, or if they are
    /// still being read back from disk. They stay the next ones until [`Reader::advance`]. No lock
    /// is held while the caller uses them.
    pub fn peek(&mut self) -> Result<&[u8], LogLost> {
        let at = self.offset().0;
        self.check()?;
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
        let Some(chunk) = &self.chunk else { return Ok(&[]) };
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
        self.position.offset.store(next.0, Ordering::Release);
    }

    /// The next command that the append-only file leaves out. The reader may stand within it.
    pub fn next_omission(&self) -> Result<Option<Omission>, LogLost> {
        let inner = self.shared.lock();
        self.check()?;
        let at = self.offset().0;
        let passed = inner.omissions.partition_point(|omission| omission.range.end <= at);
        Ok(inner.omissions.get(passed).cloned())
    }

    fn find_chunk(&mut self, at: u64) -> Result<(), LogLost> {
        let mut inner = self.shared.lock();
        self.check()?;
        let in_memory = inner.chunk_at(at);
        let is_spilled = in_memory.is_none();
        assert!(self.may_spill || !is_spilled, "the log has dropped bytes that a reader needs");
        let loaded = &mut inner.follower(&self.position).expect("it was not cut off").loaded;
        while loaded.pop_front_if(|chunk| chunk.end() <= at).is_some() {}
        let next = in_memory.or_else(|| loaded.front().cloned());
        drop(inner);
        self.chunk = next;
        if is_spilled {
            self.shared.waker.wake();
        }
        Ok(())
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.shared.change(|inner| inner.unregister(&self.position));
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("offset", &self.offset()).finish_non_exhaustive()
    }
}
