//! A byte queue between two threads, which spills like the replication log.

use super::Waker;
use crate::inner::CHUNK;
use crate::{Log, LogLost, Reader, ReplId};
use parking_lot::Mutex;
use std::sync::Arc;

/// A byte queue with a window in memory and the rest in files. If nothing spills, it is a bounded
/// queue.
pub struct SpillQueue {
    pub(super) log: Log,
    /// `None`: the queue is closed. Only the log's mutex is locked under this one.
    reader: Mutex<Option<Reader>>,
    capacity: u64,
    pub(super) on_change: Box<dyn Fn() + Send + Sync>,
}

impl SpillQueue {
    pub(super) fn new(
        capacity: u64,
        waker: Arc<Waker>,
        on_change: Box<dyn Fn() + Send + Sync>,
    ) -> SpillQueue {
        let unused = ReplId::from_random([0; 20]);
        let log = Log::with_waker(unused, 0, waker);
        log.activate(unused);
        let reader = log.start_full_sync().1.allow_spilling();
        SpillQueue { log, reader: Mutex::new(Some(reader)), capacity, on_change }
    }

    /// The bytes at its end that do not spill.
    pub(super) fn window(&self) -> u64 {
        self.capacity / 2
    }

    /// Appends as much of `bytes` as there is room for, and returns how much that was.
    ///
    /// # Errors
    /// If the queue is closed, or the spiller has given it up.
    pub fn push(&self, bytes: &[u8]) -> Result<usize, LogLost> {
        self.check()?;
        let inner = self.log.shared.lock();
        let in_memory = inner.end - inner.unspilled_from();
        drop(inner);
        let count = bytes.len().min(self.capacity.saturating_sub(in_memory) as usize);
        self.log.append_raw(0, &bytes[..count]);
        let is_due = count > 0 && in_memory + count as u64 > self.window();
        if is_due && self.log.spill_limit().is_some() {
            self.log.shared.waker.wake();
        }
        Ok(count)
    }

    /// Removes the next bytes. There are none if it is empty, or if they are being read back.
    ///
    /// # Errors
    /// As [`SpillQueue::push`].
    pub fn pop(&self) -> Result<Vec<u8>, LogLost> {
        let mut reader = self.reader.lock();
        let reader = reader.as_mut().ok_or(LogLost::Replaced)?;
        let next = reader.peek()?;
        let bytes = next[..next.len().min(CHUNK)].to_vec();
        reader.advance(bytes.len());
        Ok(bytes)
    }

    /// Checks that the queue is still usable.
    ///
    /// # Errors
    /// As [`SpillQueue::push`].
    pub fn check(&self) -> Result<(), LogLost> {
        self.reader.lock().as_ref().map_or(Err(LogLost::Replaced), Reader::check)
    }

    /// The bytes that were ever pushed.
    pub fn pushed(&self) -> u64 {
        self.log.offset().0
    }

    /// The bytes that wait in it.
    pub fn waiting(&self) -> u64 {
        self.reader.lock().as_ref().map_or(0, Reader::lag)
    }

    /// Drops its contents.
    pub fn close(&self) {
        let reader = self.reader.lock().take();
        drop(reader);
        self.log.shared.waker.wake();
    }
}

impl std::fmt::Debug for SpillQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpillQueue").field("pushed", &self.pushed()).finish_non_exhaustive()
    }
}
