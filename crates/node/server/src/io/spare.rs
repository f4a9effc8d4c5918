//! The state that the connections of a thread share: its empty buffers, how much was sent, and
//! which answers may leave.

use super::held::Holding;
use super::output::MUCH_OUTPUT;
use tessera_engine::Engine;
use tessera_replication::Sent;

/// A buffer of so many bytes that a peer does not take is put by as it is, and is freed by another
/// thread.
pub(super) const PIECE: usize = 1 << 20;
/// Buffers that have grown beyond this are given back to the allocator when they are empty.
pub(super) const KEEP_BUFFER: usize = 64 * 1024;

/// The traffic that a thread has sent in this iteration and not yet added to its counters.
#[derive(Clone, Copy, Default)]
pub(crate) struct UncountedTraffic {
    /// To clients.
    pub(crate) to_clients: Sent,
    /// To replicas.
    pub(crate) to_replicas: Sent,
    /// The most bytes that one connection had to send.
    pub(super) largest: usize,
}

/// The state that the connections of a thread share. Small buffers serve the next connection, large
/// ones wait to be freed elsewhere.
pub(crate) struct Spare {
    small: Vec<Vec<u8>>,
    large: Vec<Vec<u8>>,
    pub(crate) sent: UncountedTraffic,
    pub(super) holding: Holding,
    /// The bytes of a connection's output that are sent before the iteration ends.
    pub(super) much_output: usize,
}

impl Default for Spare {
    fn default() -> Spare {
        Spare::new(Holding::default())
    }
}

impl Spare {
    pub(super) fn new(holding: Holding) -> Spare {
        let (small, large, sent) = Default::default();
        Spare { small, large, sent, holding, much_output: MUCH_OUTPUT }
    }

    /// An empty buffer, if there is one.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        self.small.pop()
    }

    /// Takes a buffer back, and nothing of what it held.
    pub(super) fn give_back(&mut self, mut buffer: Vec<u8>) {
        const SPARE: usize = 128;
        buffer.clear();
        if buffer.capacity() >= PIECE {
            self.free(buffer);
        } else if (1..=KEEP_BUFFER).contains(&buffer.capacity()) && self.small.len() < SPARE {
            // One without room would be taken in place of one that has some.
            self.small.push(buffer);
        }
    }

    /// Frees a buffer, or has another thread do that if it is large and nobody needs its memory.
    pub(super) fn free(&mut self, buffer: Vec<u8>) {
        if buffer.capacity() >= PIECE && !tessera_store::is_thrifty() {
            self.large.push(buffer);
        }
    }

    /// How many buffers wait to be used.
    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.small.len()
    }

    /// Has another thread free the large ones.
    #[inline]
    pub(super) fn free_large(&mut self, engine: &Engine) {
        if !self.large.is_empty() {
            engine.keyspace.discards().buffers(std::mem::take(&mut self.large));
        }
    }
}
