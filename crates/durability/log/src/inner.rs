//! The state behind the mutex: the chunks, their readers, and the name of the log.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use tessera_collections::SharedBytes;
use tessera_slot::Offset;

use crate::chunk::Chunk;
use crate::identity::{CannotServe, Identity};
use crate::omission::Omission;
use crate::reader::{LogLost, Position};
use crate::spill::Block;

/// Size of an ordinary chunk in bytes.
pub(crate) const CHUNK: usize = 64 * 1024;
/// Size of a chunk where little is to be kept: as much as whole chunks allow.
const SMALL_CHUNK: usize = 16 * 1024;

/// The most bytes that a node without replicas keeps for them. After a restart they come back soon.
const BACKLOG_WITHOUT_REPLICAS: u64 = 10 << 20;

/// The log's record of a reader.
pub(crate) struct Follower {
    pub(crate) position: Arc<Position>,
    /// Whether the bytes that it needs may leave memory.
    pub(crate) may_spill: bool,
    /// The next blocks that were read back for it, oldest first.
    pub(crate) loaded: VecDeque<Arc<Chunk>>,
}

pub(crate) struct Inner {
    pub(crate) active: bool,
    pub(crate) identity: Identity,
    /// The log got its name at a restart, and no replica has learned it since.
    pub(crate) is_name_private: bool,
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
    /// Oldest first, each ending where the next one starts.
    chunks: VecDeque<Arc<Chunk>>,
    /// The last chunk, if appends are copied to it.
    tail: Option<Arc<Chunk>>,
    /// The spilled bytes, oldest first and without gaps. The last block reaches the first chunk.
    pub(crate) blocks: VecDeque<Block>,
    pub(crate) readers: Vec<Follower>,
    /// The log is kept from here on for replicas that are away. These bytes may spill.
    pub(crate) retained: Option<u64>,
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
            is_name_private: false,
            stream_db: 0,
            select_next: true,
            end: 0,
            limit,
            is_replicated: false,
            allocated: 0,
            chunks: VecDeque::new(),
            tail: None,
            blocks: VecDeque::new(),
            readers: Vec::new(),
            retained: None,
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
            && let Some(mut oldest) = self.pop_before(self.memory_needed_from())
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
        let needed_from = self.memory_needed_from();
        while let Some(chunk) = self.pop_before(needed_from) {
            self.garbage.push(chunk);
        }
        let needed_from = self.pinned_from().min(self.spillable_from());
        while self.blocks.pop_front_if(|block| block.end() <= needed_from).is_some() {}
        let first = self.first_in_memory();
        while self.omissions.pop_front_if(|omission| omission.range.end <= first).is_some() {}
    }

    /// Leaves the strings that keys still have out of the log's memory.
    pub(crate) fn recount(&mut self) {
        self.allocated = self.chunks.iter().map(|chunk| chunk.recount() as u64).sum();
    }

    pub(crate) fn backlog_size(&self) -> u64 {
        if self.is_replicated { self.limit } else { self.limit.min(BACKLOG_WITHOUT_REPLICAS) }
    }

    /// The oldest offset that the backlog needs, or a reader that must find its bytes in memory.
    pub(crate) fn pinned_from(&self) -> u64 {
        let readers = self.readers.iter().filter(|reader| !reader.may_spill);
        let backlog = self.end.saturating_sub(self.backlog_size());
        readers.map(|reader| reader.position.offset()).fold(backlog, u64::min)
    }

    /// The oldest offset that is needed by those whose bytes may spill.
    fn spillable_from(&self) -> u64 {
        let readers = self.readers.iter().filter(|reader| reader.may_spill);
        let retained = self.retained.unwrap_or(self.end);
        readers.map(|reader| reader.position.offset()).fold(retained, u64::min)
    }

    /// The oldest offset that they need and that is not on disk.
    pub(crate) fn unspilled_from(&self) -> u64 {
        let spilled_until = self.blocks.back().map_or_else(|| self.first_in_memory(), Block::end);
        self.spillable_from().max(spilled_until)
    }

    pub(crate) fn memory_needed_from(&self) -> u64 {
        self.pinned_from().min(self.unspilled_from())
    }

    /// Takes the oldest chunk, if it ends at `offset` or before. The last chunk stays.
    fn pop_before(&mut self, offset: u64) -> Option<Arc<Chunk>> {
        let next = self.chunks.get(1).map(|next| next.start()).filter(|&next| next <= offset)?;
        if self.blocks.back().is_some_and(|last| last.end() < next) {
            // Nobody needs the blocks, and the log must not have a gap after them.
            self.blocks.clear();
        }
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
        self.readers.drain(..).for_each(|reader| reader.position.cut_off(LogLost::Replaced));
        self.blocks.clear();
        self.retained = None;
        self.is_name_private = false;
        self.omissions.clear();
        self.allocated = 0;
        self.stream_db = 0;
        self.select_next = true;
        self.end = end;
    }

    /// The oldest offset that is kept.
    pub(crate) fn first(&self) -> u64 {
        // The first chunk may begin before the first block, but can go at any time.
        self.blocks.front().map_or_else(|| self.first_in_memory(), Block::start)
    }

    pub(crate) fn first_in_memory(&self) -> u64 {
        self.chunks.front().map_or(self.end, |chunk| chunk.start())
    }

    /// Bytes of memory in chunks, including those that were read back.
    pub(crate) fn memory(&self) -> u64 {
        let loaded = self.readers.iter().flat_map(|reader| &reader.loaded);
        self.allocated + loaded.map(|chunk| chunk.capacity() as u64).sum::<u64>()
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

    /// The chunk that holds the byte at `offset`, which lies before the end. `None`: it is on disk.
    pub(crate) fn chunk_at(&self, offset: u64) -> Option<Arc<Chunk>> {
        let after = self.chunks.partition_point(|chunk| chunk.start() <= offset);
        self.chunks.get(after.checked_sub(1)?).map(Arc::clone)
    }

    /// Adds a reader at `offset`, which must be kept.
    pub(crate) fn register(&mut self, offset: u64, may_spill: bool) -> Arc<Position> {
        let position = Arc::new(Position::new(offset));
        let loaded = VecDeque::new();
        self.readers.push(Follower { position: Arc::clone(&position), may_spill, loaded });
        position
    }

    /// The record of a reader. `None`: it was cut off.
    pub(crate) fn follower(&mut self, position: &Arc<Position>) -> Option<&mut Follower> {
        self.readers.iter_mut().find(|reader| Arc::ptr_eq(&reader.position, position))
    }

    /// Removes a reader, unless it was cut off, and drops what only it has needed.
    pub(crate) fn unregister(&mut self, position: &Arc<Position>) {
        let is_it = |reader: &mut Follower| Arc::ptr_eq(&reader.position, position);
        for reader in self.readers.extract_if(.., is_it) {
            self.garbage.extend(reader.loaded);
        }
        self.trim();
    }

    pub(crate) fn reader_count(&self) -> usize {
        self.readers.len()
    }
}
