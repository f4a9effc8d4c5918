//! The memory that counts toward `maxmemory`.
//!
//! The log beyond the backlog, which slow replicas still need, does not count: it would have keys
//! evicted, whose DELs would make the log longer. Nor do messages on their way to other threads,
//! since each evicted key makes one for every client that has read it. Nor do the buffers that
//! `maxmemory-clients` is about to free.

use crate::Engine;
use crate::client::memory::client_memory_limit;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_store::used_memory;

/// Values of up to this part of the limit may be taken for the memory of the log that shares them.
/// Telling them apart means visiting all of its chunks.
const MISTAKEN_PART: u64 = 200;

/// The counted memory compared with the limit, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// At least so much is left below the limit.
    pub(super) left: u64,
    /// The amount above the limit.
    pub(super) excess: u64,
    /// The values that the background is about to free.
    discarded: u64,
}

impl Usage {
    /// The bytes for which keys must be evicted.
    pub(super) fn to_evict(self) -> u64 {
        self.excess.saturating_sub(self.discarded)
    }
}

/// The counted bytes above `maxmemory`, which is set.
pub(crate) fn excess(engine: &Engine, config: &Config) -> u64 {
    of(engine, config).to_evict()
}

pub(super) fn of(engine: &Engine, config: &Config) -> Usage {
    let limit = config.memory.maxmemory.0;
    if let Some(left) = limit.checked_sub(used_memory() as u64) {
        return Usage { left, excess: 0, discarded: 0 };
    }
    if engine.log.is_active() {
        engine.log.recount(limit / MISTAKEN_PART);
    }
    // The memory that does not count is read before the memory in use: if it were freed in
    // between, it would seem to count, and keys would be evicted for it.
    let discarded = engine.keyspace.discards().pending_bytes();
    let clients = engine.clients.memory().saturating_sub(client_memory_limit(config));
    let messages = engine.push.pubsub.memory();
    let before = uncounted_memory(engine);
    let used = used_memory().saturating_sub(clients + messages) as u64;
    // It is also read afterwards, since a large buffer may have been allocated in between.
    let counted = used.saturating_sub(before.max(uncounted_memory(engine)));
    Usage { left: limit.saturating_sub(counted), excess: counted.saturating_sub(limit), discarded }
}

/// Bytes that `maxmemory` does not count: what the log keeps for the append-only file and for
/// replicas that are behind, what waits for the receivers of snapshots and slot migrations, the
/// old values that a snapshot or a rewrite keeps or is writing, what the proxy port forwards, the
/// buffers that connections have given up, and what indexes are about to free.
pub(crate) fn uncounted_memory(engine: &Engine) -> u64 {
    let behind = if engine.log.is_active() { engine.log.bytes_beyond_backlog() } else { 0 };
    let buffers = engine.command_buffers.load(Relaxed) + engine.snapshot_buffers.load(Relaxed);
    let old_values = engine.old_values.load(Relaxed) + engine.keyspace.kept_for_snapshot();
    let forwarded = engine.forwarding.uncounted() + engine.transactions.prepared_bytes();
    // Forwarded bytes become discarded ones, so those are read later.
    let given_up = engine.keyspace.discards().buffer_bytes();
    let departing = given_up + engine.search.departing_memory();
    behind + buffers + old_values + engine.spill.queue_memory() + forwarded as u64 + departing
}
