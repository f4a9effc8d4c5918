//! The decisions about what is written to files, read back and given up.
//!
//! No mutex is held during I/O. So each operation looks at a log, does its I/O, and then checks
//! that the result is still of use.

use super::files::{Block, Segment, SpillDisk};
use super::{Spill, SpillLimits, SpillQueue, due};
use crate::chunk::Chunk;
use crate::inner::{Follower, Inner};
use crate::reader::Position;
use crate::{Log, LogLost};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The blocks that are in memory for a reader, including the one that it is reading.
const READ_AHEAD: usize = 3;
/// The number of files that fill the limit. Space is returned a file at a time, and each file takes
/// a descriptor.
const FILES: u64 = 16;

/// Moves data in transit between memory and files. One thread owns it.
pub struct Spiller {
    spill: Arc<Spill>,
    disk: Box<dyn SpillDisk>,
    /// All open files. The last reference is this one, so that no other thread has to close one.
    segments: Vec<Arc<Segment>>,
}

/// The replication log, or a snapshot's queue.
struct Source {
    log: Log,
    queue: Option<Arc<SpillQueue>>,
}

impl Source {
    fn due(&self, inner: &Inner, limits: &SpillLimits) -> Option<Range<u64>> {
        let window = self.queue.as_ref().map_or(limits.window, |queue| queue.window());
        let due = due(inner, window);
        let end = due.start + limits.block as u64;
        (end <= due.end).then_some(due.start..end)
    }

    fn note_change(&self) {
        if let Some(queue) = &self.queue {
            (queue.on_change)();
        }
    }
}

impl Spiller {
    /// A spiller without files.
    pub fn new(spill: Arc<Spill>, disk: Box<dyn SpillDisk>) -> Spiller {
        Spiller { spill, disk, segments: Vec::new() }
    }

    fn sources(&self) -> Vec<Source> {
        let queues = self.spill.queues().into_iter();
        let of_queues = queues.map(|queue| Source { log: queue.log.clone(), queue: Some(queue) });
        // The log comes first for the last free space: a snapshot can wait, and the log cannot.
        [Source { log: self.spill.log.clone(), queue: None }].into_iter().chain(of_queues).collect()
    }

    /// Reads the next block back for each reader that needs one, also after spilling was turned
    /// off. Returns whether any reader has news.
    pub fn read_ahead(&mut self) -> bool {
        let mut has_news = false;
        for source in self.sources() {
            let wanted = source.log.shared.change(|inner| {
                if !inner.blocks.is_empty() || source.queue.is_some() {
                    inner.trim();
                }
                let wanted = |reader: &Follower| {
                    Some((Arc::clone(&reader.position), next_block(inner, reader)?))
                };
                inner.readers.iter().filter_map(wanted).collect::<Vec<_>>()
            });
            for (position, block) in wanted {
                self.load(&source, &position, &block);
                source.note_change();
                has_news = true;
            }
        }
        self.close_unused();
        has_news
    }

    fn load(&self, source: &Source, position: &Arc<Position>, block: &Block) {
        match block.read() {
            Ok(bytes) => {
                let all = 0..bytes.len();
                let chunk = Arc::new(Chunk::shared(block.start(), bytes.into(), all));
                if let Some(reader) = source.log.shared.lock().follower(position) {
                    reader.loaded.push_back(chunk);
                }
            }
            Err(error) => {
                tracing::error!("Spilled data cannot be read back: {error}");
                self.cut_off(source, position, LogLost::Unreadable);
                // A replica that returns would meet the same block again.
                source.log.shared.change(|inner| {
                    inner.retained = None;
                    inner.trim();
                });
            }
        }
    }

    /// Writes a block of each log that has one due, and gives up transfers that do not fit. Returns
    /// whether it did anything. Without limits nothing spills.
    ///
    /// # Errors
    /// If a file cannot be written. The bytes stay in memory, and the caller lowers the target.
    pub fn write(&mut self, limits: Option<&SpillLimits>) -> io::Result<bool> {
        let sources = self.sources();
        self.publish_limit(&sources, limits);
        let Some(limits) = limits else { return Ok(false) };
        if self.used() > limits.most {
            return Ok(self.give_up(&sources, |_, inner| !inner.blocks.is_empty()));
        }
        let mut has_written = false;
        let mut lacks_space = false;
        for source in &sources {
            if self.used() + limits.block as u64 <= limits.target {
                has_written |= self.write_block(source, limits)?;
            } else {
                lacks_space |= source.due(&source.log.shared.lock(), limits).is_some();
            }
        }
        if lacks_space && limits.is_memory_short && !has_written {
            let is_behind = |source: &Source, inner: &Inner| {
                !inner.blocks.is_empty() || source.due(inner, limits).is_some()
            };
            return Ok(self.give_up(&sources, is_behind));
        }
        Ok(has_written)
    }

    fn publish_limit(&self, sources: &[Source], limits: Option<&SpillLimits>) {
        let queues = sources.iter().filter_map(|source| source.queue.as_ref());
        let queued: u64 = queues.map(|queue| queue.waiting()).sum();
        let lag = |limits: &SpillLimits| limits.target.saturating_sub(queued) + 2 * limits.window;
        let limit = limits.map(|limits| lag(limits).max(1));
        sources.iter().for_each(|source| source.log.shared.set_spill_limit(limit));
        self.spill.disk_limit.store(limits.map_or(0, |limits| limits.target), Relaxed);
    }

    fn write_block(&mut self, source: &Source, limits: &SpillLimits) -> io::Result<bool> {
        let shared = &source.log.shared;
        let inner = shared.lock();
        let Some(range) = source.due(&inner, limits) else { return Ok(false) };
        let chunks = chunks_of(&inner, &range);
        let last = inner.blocks.back().map(|block| Arc::clone(&block.segment));
        let generation = shared.generation.load(Relaxed);
        drop(inner);
        shared.tail.await_writers();
        let mut bytes = Vec::with_capacity(limits.block);
        for chunk in chunks {
            let part = chunk.start().max(range.start)..chunk.end().min(range.end);
            // SAFETY: these bytes lie before an end that was read before the wait for the writers.
            bytes.extend_from_slice(unsafe { chunk.read(part) });
        }
        let segment = match last.filter(|segment| segment.len() < self.segment_size(limits)) {
            Some(segment) => segment,
            None => self.create_segment()?,
        };
        let block = segment.append(range.start, &bytes)?;
        self.spill.written_bytes.fetch_add(bytes.len() as u64, Relaxed);
        self.spill.disk_bytes.store(self.used(), Relaxed);
        shared.change(|inner| {
            if shared.generation.load(Relaxed) == generation {
                add_block(inner, block);
            }
        });
        source.note_change();
        Ok(true)
    }

    /// Files grow with the total, so that a short delay does not keep a large file.
    fn segment_size(&self, limits: &SpillLimits) -> u64 {
        let by_use = (self.used() / 4).max(64 * limits.block as u64);
        by_use.min(limits.target / FILES)
    }

    fn create_segment(&mut self) -> io::Result<Arc<Segment>> {
        let segment = Segment::new(self.disk.create()?);
        self.segments.push(Arc::clone(&segment));
        Ok(segment)
    }

    fn used(&self) -> u64 {
        self.segments.iter().map(|segment| segment.len()).sum()
    }

    fn close_unused(&mut self) {
        self.segments.retain(|segment| Arc::strong_count(segment) > 1);
        self.spill.disk_bytes.store(self.used(), Relaxed);
    }

    /// Gives up the log that is kept for absent replicas, or else the reader that is furthest
    /// behind. Only the sources that `is_candidate` accepts are considered.
    fn give_up(
        &mut self,
        sources: &[Source],
        is_candidate: impl Fn(&Source, &Inner) -> bool,
    ) -> bool {
        let mut slowest: Option<(u64, &Source, Arc<Position>)> = None;
        for source in sources {
            let mut inner = source.log.shared.lock();
            if !is_candidate(source, &inner) {
                continue;
            }
            if inner.retained.take().is_some() {
                drop(inner);
                if self.trim_has_effect(source) {
                    return true;
                }
                inner = source.log.shared.lock();
            }
            for reader in inner.readers.iter().filter(|reader| reader.may_spill) {
                let lag = inner.end.saturating_sub(reader.position.offset());
                if slowest.as_ref().is_none_or(|(most, ..)| lag > *most) {
                    slowest = Some((lag, source, Arc::clone(&reader.position)));
                }
            }
        }
        let Some((lag, source, position)) = slowest else { return false };
        tracing::warn!(
            "A transfer is given up: {lag} bytes wait for its receiver, and there is no more room \
             for them in memory or on disk. Free disk space, or raise repl-spill-limit."
        );
        self.cut_off(source, &position, LogLost::NoSpace);
        self.close_unused();
        true
    }

    /// Drops what nobody needs of a log. Returns whether there was anything.
    fn trim_has_effect(&mut self, source: &Source) -> bool {
        let has_effect = source.log.shared.change(|inner| {
            let first = inner.first();
            inner.trim();
            inner.first() > first
        });
        self.close_unused();
        has_effect
    }

    fn cut_off(&self, source: &Source, position: &Arc<Position>, reason: LogLost) {
        source.log.shared.change(|inner| {
            position.cut_off(reason);
            inner.unregister(position);
        });
        self.spill.count_aborted();
        source.note_change();
    }
}

impl std::fmt::Debug for Spiller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Spiller").field("files", &self.segments.len()).finish_non_exhaustive()
    }
}

/// The block that is to be read back for a reader now, if there is one.
fn next_block(inner: &Inner, reader: &Follower) -> Option<Block> {
    let loaded_until = reader.loaded.back().map_or(0, |chunk| chunk.end());
    let from = reader.position.offset().max(loaded_until);
    if reader.loaded.len() >= READ_AHEAD || from >= inner.first_in_memory() {
        return None;
    }
    let block = inner.blocks.get(inner.blocks.partition_point(|block| block.end() <= from));
    let block = block.filter(|block| block.start() <= from);
    Some(block.expect("the bytes that a reader needs are in memory or on disk").clone())
}

/// The chunks that hold these offsets.
fn chunks_of(inner: &Inner, range: &Range<u64>) -> Vec<Arc<Chunk>> {
    let mut chunks = Vec::new();
    let mut at = range.start;
    while at < range.end {
        let chunk = inner.chunk_at(at).expect("bytes that have not spilled are in memory");
        at = chunk.end();
        chunks.push(chunk);
    }
    chunks
}

/// Adds a block that was written, and frees the chunks that it replaces.
fn add_block(inner: &mut Inner, block: Block) {
    if inner.blocks.back().is_some_and(|last| last.end() != block.start()) {
        // The readers had passed the older blocks, but one may have resumed there since.
        inner.trim();
    }
    let follows = match inner.blocks.back() {
        Some(last) => last.end() == block.start(),
        None => inner.unspilled_from() >= block.start() && inner.unspilled_from() < block.end(),
    };
    if follows {
        inner.blocks.push_back(block);
        inner.trim();
    }
}
