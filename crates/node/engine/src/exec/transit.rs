//! The memory budget of data in transit: when it spills, and when writers wait for it.

use crate::{Engine, Mode};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_collections::CopyLimit;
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
                let is_durable = config.replication.target_sync_replicas.is_explicit()
                    || self.mode().intersects(Mode::IN_SYNC);
                config.has_data_files()
                    && config.cluster.enabled
                    && (is_durable || config.cluster.autopilot)
            }
        }
    }

    /// Makes writes wait if data in transit has used up its memory. Only the spill thread lets them
    /// go on, so the node must be spilling.
    #[cold]
    pub fn check_transit(&self) -> MemoryUse {
        let memory = self.transit_memory(&self.config());
        if memory.is_short() {
            self.set_mode(Mode::SPILL_BEHIND, true);
            self.spill.wake();
        } else if self.spill.unspilled(MemoryUse::window(memory.budget)) > 0 {
            self.spill.wake();
        }
        memory
    }

    /// Whether a snapshot keeps so much old data that writes may have to wait.
    #[inline]
    pub fn keeps_much_for_snapshot(&self) -> bool {
        self.old_values.load(Relaxed) + self.keyspace.kept_for_snapshot() > MemoryUse::LEAST_BUDGET
    }

    /// Checks a snapshot's limit between the commands of a script or transaction.
    #[inline]
    pub(crate) fn limit_old_values(&self) {
        if self.keeps_much_for_snapshot() {
            self.keyspace.check_snapshot_limit();
        }
    }

    /// The limit for a snapshot. Without spilling, writers wait only on a machine that is nearly
    /// full, so a save has that limit.
    pub fn copy_limit(self: &Arc<Engine>, is_transfer: bool) -> CopyLimit {
        let engine = Arc::downgrade(self);
        CopyLimit::new(move || {
            let Some(engine) = engine.upgrade() else { return true };
            if !engine.keeps_much_for_snapshot() {
                return true;
            }
            let spills = engine.log.spill_limit().is_some();
            let free = engine.budget.ceiling().saturating_sub(engine.budget.usage().total());
            let fills_machine = !is_transfer && free < MemoryUse::LEAST_BUDGET;
            !(fills_machine || spills && engine.check_transit().is_exhausted())
        })
    }

    /// The memory that data in transit takes, compared with the budget for `maxmemory`.
    pub fn transit_memory(&self, config: &Config) -> MemoryUse {
        let limit = config.memory.maxmemory;
        // The size of a large host is no reason to let transfers take more of it.
        let budget = MemoryUse::budget(limit.bytes).min(MemoryUse::budget(limit.explicit()));
        self.transit_memory_within(limit.bytes, budget)
    }

    /// The same, for this limit and budget.
    pub fn transit_memory_within(&self, limit: u64, budget: u64) -> MemoryUse {
        let unspilled = self.spill.unspilled(MemoryUse::window(budget));
        MemoryUse {
            limit,
            budget,
            used: self.budget.usage().total(),
            in_transit: unspilled + self.old_values.load(Relaxed),
            deleted: self.keyspace.kept_for_snapshot(),
        }
    }
}
