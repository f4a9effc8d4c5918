//! The memory budget of data in transit: when it spills, and when writers wait for it.

use crate::{Engine, Mode};
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_config::table::replication::ReplSpill;
use tessera_log::MemoryUse;

impl Engine {
    /// Whether data in transit may be written to disk. A server without data files never writes
    /// user data unasked.
    pub fn spills(&self, config: &Config) -> bool {
        match config.replication.repl_spill {
            ReplSpill::Yes => true,
            ReplSpill::No => false,
            ReplSpill::Auto => {
                let persistence = &config.persistence;
                let has_files = persistence.appendonly || !persistence.save.0.is_empty();
                let is_durable = config.replication.target_sync_replicas != 0
                    || self.mode().intersects(Mode::IN_SYNC);
                has_files && config.cluster.enabled && (is_durable || config.cluster.autopilot)
            }
        }
    }

    /// The memory that data in transit takes, compared with the budget for `maxmemory`.
    pub fn transit_memory(&self, config: &Config) -> MemoryUse {
        let limit = config.memory.maxmemory.0;
        self.transit_memory_within(limit, MemoryUse::budget(limit))
    }

    /// The same, for this limit and budget.
    pub fn transit_memory_within(&self, limit: u64, budget: u64) -> MemoryUse {
        let unspilled = self.spill.unspilled(MemoryUse::window(budget));
        MemoryUse {
            limit,
            budget,
            used: tessera_store::used_memory() as u64,
            in_transit: unspilled + self.old_values.load(Relaxed),
            deleted: self.keyspace.kept_for_snapshot(),
        }
    }
}
