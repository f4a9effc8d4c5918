//! The data compared with `maxmemory`. Working memory has no part in this.

use crate::Engine;
use tessera_config::Config;

/// Nobody waits for the indexes to free fewer bytes of evicted keys.
const LEAST_IN_INDEXES: u64 = 1 << 20;

/// The data compared with the limit, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// The amount for which keys must be evicted.
    pub(super) to_evict: u64,
    /// The amounts below and above the limit, with the values that the background is about to free.
    /// Writers wait for those, or they could delete and write faster than memory returns.
    pub(super) left: u64,
    pub(super) excess: u64,
    /// Writers wait, because the machine is nearly full.
    pub(super) must_wait: bool,
}

/// The bytes of data above `maxmemory`, which is set.
pub fn excess(engine: &Engine, config: &Config) -> u64 {
    of(engine, config).to_evict
}

pub(super) fn of(engine: &Engine, config: &Config) -> Usage {
    let (limit, accounts) = (config.memory.maxmemory.bytes, engine.budget.usage());
    let data = accounts.data + engine.budget.lasting_gaps();
    let unfreed = data + engine.keyspace.discards().pending_bytes();
    Usage {
        to_evict: data.saturating_sub(limit),
        left: limit.saturating_sub(unfreed),
        excess: unfreed.saturating_sub(limit),
        must_wait: engine.budget.is_nearly_full_with(accounts) && awaits_relief(engine),
    }
}

/// Whether something is going to free memory on a machine that is nearly full.
#[cold]
fn awaits_relief(engine: &Engine) -> bool {
    engine.budget.awaits_defrag()
        || engine.search.evicted_bytes() > LEAST_IN_INDEXES
        || engine.awaits_readers()
        || engine.budget.awaits_consumers()
}
