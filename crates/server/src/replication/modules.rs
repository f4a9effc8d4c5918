//! Replicas that lack the types of modules. They would pass over those commands in silence.
//!
//! While one is connected, the engine makes no such value for a client. If one comes about all the
//! same, the replica is disconnected. It gets no resync while the process has such values, and it
//! never resumes a part of the log in which there were some.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::Engine;
use tessera_engine::modules::Module;
use tessera_slot::Offset;

/// The reason for the log.
pub(super) const LACKS: &str = "it may lack the types for JSON and Bloom filters, which this node \
    has values of. Upgrade it, or set replicas-have-modules if it has those modules";

/// The start of the part of the log that has no commands of modules: the values that the process
/// had made then, and the offset. A leaf.
static PLAIN_SINCE: Mutex<(u64, Offset)> = Mutex::new((0, Offset(0)));

/// Counts such a replica until it is dropped.
pub(super) struct PlainReplica {
    engine: Arc<Engine>,
    made: u64,
    from: Offset,
}

impl PlainReplica {
    /// Lets such a replica have a resync; `None`: there are values of modules.
    pub(super) fn admit(engine: &Arc<Engine>) -> Option<PlainReplica> {
        let census = Module::census();
        if census.made != census.dropped {
            return None;
        }
        let (end, mut start) = (engine.log.offset(), PLAIN_SINCE.lock());
        if start.0 != census.made {
            *start = (census.made, end);
        }
        engine.replicas_without_modules.fetch_add(1, Relaxed);
        Some(PlainReplica { engine: Arc::clone(engine), made: start.0, from: start.1 })
    }

    pub(super) fn may_resume(&self, offset: Offset) -> bool {
        offset >= self.from
    }

    /// Whether a value of a module has been made since its resync.
    pub(super) fn is_behind(&self) -> bool {
        Module::census().made != self.made
    }
}

impl Drop for PlainReplica {
    fn drop(&mut self) {
        self.engine.replicas_without_modules.fetch_sub(1, Relaxed);
    }
}
