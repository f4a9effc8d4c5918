//! The state behind the mutex: the chunks, their readers, and the name of the log.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tessera_collections::SharedBytes;
use tessera_slot::Offset;

use crate::chunk::Chunk;
use crate::identity::{CannotServe, Identity};
use crate::omission::Omission;

/// Size of an ordinary chunk in bytes.
pub(crate) const CHUNK: usize = 64 * 1024;
/// Size of a chunk where little is to be kept: as much as whole chunks allow.
const SMALL_CHUNK: usize = 16 * 1024;

/// The most bytes that a node without replicas keeps for them. After a restart they come back soon.
const BACKLOG_WITHOUT_REPLICAS: u64 = 10 << 20;

/// A reader's position; shared with the reader, which moves it without the mutex.
pub(crate) type Position = Arc<AtomicU64>;

pub(crate) struct Inner {
    pub(crate) active: bool,
    pub(crate) identity: Identity,
    /// The database in which the stream stands at the end of the log.
    pub(crate) stream_db: u32,
    /// The next command selects its database even if the stream stands there: not every reader
    /// knows.
    pub(crate) select_next: bool,
    /// The end of the log when the mutex was taken. It is exact while the tail is closed.
    pub(crate) end: u64,
    /// Bytes to keep for replicas that come back.
    pub(crate) limit: u64,
    /// Whether this node is a replica, or has had one lately.
    pub(crate) is_replicated: bool,
    /// Bytes allocated for chunks.
    pub(crate) allocated: u64,
    /// Bytes of shared strings that were added since the last [`Inner::recount`].
    pub(crate) newly_shared: u64,
    /// Oldest first, each ending where the next one starts.
    chunks: VecDeque<Arc<Chunk>>,
    /// The last chunk, if appends are copied to it.
    tail: Option<Arc<Chunk>>,
    readers: Vec<Position>,
    /// The commands that the append-only file leaves out, oldest first. They go with their chunks.
    pub(crate) omissions: VecDeque<Omission>,
    /// Dropped chunks, to be freed when the mutex is no longer held.
    garbage: Vec<Arc<Chunk>>,
}

impl Inner {
    pub(crate) fn new(limit: u64, identity: Identity) -> Inner {
        Inner {
            active: false,
            identity,
            stream_db: 0,
            select_next: true,
            end: 0,
            limit,
            is_replicated: false,
            allocated: 0,
            newly_shared: 0,
            chunks: VecDeque::new(),
            tail: None,
            readers: Vec::new(),
            omissions: VecDeque::new(),
            garbage: Vec::new(),
        }
    }

    /// The chunk that commands are copied to, and the database that they need not select.
    #[inline]
    pub(crate) fn open_chunk(&self) -> Option<(&Arc<Chunk>, u32)> {
        self.tail.as_ref().filter(|_| !self.select_next).map(|tail| (tail, self.stream_db))
    }

    /// Copies `bytes` to the end of the log. The tail is closed.
    pub(crate) fn put(&mut self, mut bytes: &[u8]) {
        loop {
            if let Some(tail) = &self.tail {
                let count = bytes.len().min((tail.end() - self.end) as usize);
                // SAFETY: nobody reserves or reads bytes behind the end while the tail is closed.
                unsafe { tail.space(self.end, count) }.copy_from_slice(&bytes[..count]);
                self.end += count as u64;
                bytes = &bytes[count..];
            }
            if bytes.is_empty() {
                return;
            }
            // A reader that is behind has the log grow, whatever the backlog: there are few chunks
            // for it, each of which takes some memory beside its bytes.
            let is_small = self.limit.max(self.allocated) < 4 * CHUNK as u64;
            // Between large strings few bytes are to be expected.
            let follows_large = self.tail.is_none() && !self.chunks.is_empty();
            let size = if is_small || follows_large { SMALL_CHUNK } else { CHUNK };
            let chunk = self.next_chunk(size);
            self.tail = Some(Arc::clone(&chunk));
            self.push(chunk);
        }
    }

    /// An empty chunk of `size` bytes: the oldest one, if it is not needed. Other such chunks then
    /// stay for the next calls. New memory would cost page faults (`tessera-bench appendfsync`).
    fn next_chunk(&mut self, size: usize) -> Arc<Chunk> {
        if self.chunks.front().is_some_and(|oldest| oldest.is_space_of(size))
            && let Some(mut oldest) = self.pop_before(self.needed_from())
        {
            if let Some(unshared) = Arc::get_mut(&mut oldest) {
                unshared.reuse(self.end);
                return oldest;
            }
            self.garbage.push(oldest);
        }
        self.trim();
        Arc::new(Chunk::new(self.end, size))
    }

    /// Makes a range of a buffer the end of the log, without copying it. The tail is closed.
    pub(crate) fn put_shared(&mut self, owner: SharedBytes, range: Range<usize>) {
        let len = range.len() as u64;
        self.end_tail();
        self.trim();
        self.push(Arc::new(Chunk::shared(self.end, owner, range)));
        self.end += len;
        self.newly_shared += len;
    }

    /// Nothing more is copied to the last chunk.
    fn end_tail(&mut self) {
        self.tail.take().into_iter().for_each(|tail| tail.end_at(self.end));
    }

    fn push(&mut self, chunk: Arc<Chunk>) {
        self.allocated += chunk.capacity() as u64;
        self.chunks.push_back(chunk);
    }

    /// Drops chunks that neither the backlog nor a reader needs.
    pub(crate) fn trim(&mut self) {
        let needed_from = self.needed_from();
        while let Some(chunk) = self.pop_before(needed_from) {
            self.garbage.push(chunk);
        }
        let first = self.first();
        while self.omissions.pop_front_if(|omission| omission.range.end <= first).is_some() {}
    }

    /// Leaves the strings that keys still have out of the log's memory.
    pub(crate) fn recount(&mut self) {
        self.newly_shared = 0;
        self.allocated = self.chunks.iter().map(|chunk| chunk.recount() as u64).sum();
    }

    /// The oldest offset that the backlog or a reader needs.
    fn needed_from(&self) -> u64 {
        let readers = self.readers.iter().map(|at| at.load(Ordering::Acquire));
        let most = if self.is_replicated { u64::MAX } else { BACKLOG_WITHOUT_REPLICAS };
        readers.fold(self.end.saturating_sub(self.limit.min(most)), u64::min)
    }

    /// Takes the oldest chunk, if it ends at `offset` or before. The last chunk stays.
    fn pop_before(&mut self, offset: u64) -> Option<Arc<Chunk>> {
        self.chunks.get(1).filter(|next| next.start() <= offset)?;
        self.chunks.pop_front().inspect(|chunk| self.allocated -= chunk.capacity() as u64)
    }

    #[inline]
    pub(crate) fn has_garbage(&self) -> bool {
        !self.garbage.is_empty()
    }

    /// The chunks that were dropped. Freeing them may take long, so the caller does it without the
    /// mutex.
    pub(crate) fn take_garbage(&mut self) -> Vec<Arc<Chunk>> {
        std::mem::take(&mut self.garbage)
    }

    /// Forgets all bytes; the log goes on from `end`. Readers of the old bytes are cut off.
    pub(crate) fn reset(&mut self, end: u64) {
        self.garbage.extend(self.chunks.drain(..));
        self.end_tail();
        self.readers.clear();
        self.omissions.clear();
        self.allocated = 0;
        self.stream_db = 0;
        self.select_next = true;
        self.end = end;
    }

    /// The oldest offset that is kept.
    pub(crate) fn first(&self) -> u64 {
        self.chunks.front().map_or(self.end, |chunk| chunk.start())
    }

    /// Checks that the log called `id` can be followed from `offset` on.
    pub(crate) fn check(&self, id: &crate::ReplId, offset: Offset) -> Result<(), CannotServe> {
        if !self.active {
            return Err(CannotServe::Inactive);
        }
        self.identity.covers(id, offset)?;
        let (first, end) = (Offset(self.first()), Offset(self.end));
        if offset < first || offset > end {
            return Err(CannotServe::NotInBacklog { first, end });
        }
        Ok(())
    }

    /// The chunk that holds the byte at `offset`, which lies before the end.
    pub(crate) fn chunk_at(&self, offset: u64) -> Option<Arc<Chunk>> {
        let after = self.chunks.partition_point(|chunk| chunk.start() <= offset);
        self.chunks.get(after.checked_sub(1)?).map(Arc::clone)
    }

    /// Adds a reader at `offset`, which must be kept.
    pub(crate) fn register(&mut self, offset: u64) -> Position {
        let position = Arc::new(AtomicU64::new(offset));
        self.readers.push(Arc::clone(&position));
        position
    }

    /// Removes a reader; nothing happens if a reset has done so already.
    pub(crate) fn unregister(&mut self, position: &Position) {
        self.readers.retain(|other| !Arc::ptr_eq(other, position));
    }

    pub(crate) fn reader_count(&self) -> usize {
        self.readers.len()
    }
}
