//! The data compared with `maxmemory`. Working memory has no part in this.

use crate::Engine;
use tessera_config::Config;

/// The data compared with the limit, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// The amount for which keys must be evicted.
    pub(super) to_evict: u64,
    /// The amounts below and above the limit, with the values that the background is about to free.
    /// Writers wait for those, or they could delete and write faster than memory returns.
    pub(super) left: u64,
    pub(super) excess: u64,
}

/// The bytes of data above `maxmemory`, which is set.
pub(crate) fn excess(engine: &Engine, config: &Config) -> u64 {
    of(engine, config).to_evict
}

pub(super) fn of(engine: &Engine, config: &Config) -> Usage {
    let limit = config.memory.maxmemory.0;
    let data = engine.budget.usage().data;
    let unfreed = data + engine.keyspace.discards().pending_bytes();
    Usage {
        to_evict: data.saturating_sub(limit),
        left: limit.saturating_sub(unfreed),
        excess: unfreed.saturating_sub(limit),
    }
}
