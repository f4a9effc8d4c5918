//! Replicas that lack some module types. They would silently skip the commands of those types.
//!
//! While one is connected, the engine makes no value of such a type for a client. If one is made
//! anyway, the replica is disconnected. It gets no resync while the process has such values, and it
//! never resumes a part of the log in which there were some. Its other types are not restricted.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_engine::Engine;
use tessera_replication::{ReplicaSession, Software};
use tessera_slot::Offset;
use tessera_types::modules::registered::{ModuleType, Peer, TYPE_COUNT};

/// The start of the part of the log that has no commands of a type.
#[derive(Clone, Copy)]
struct Unused {
    /// The values that the process had made by then.
    made: u64,
    from: Offset,
}

/// By the type's index. A leaf lock.
static UNUSED: Mutex<[Unused; TYPE_COUNT]> =
    Mutex::new([Unused { made: 0, from: Offset(0) }; TYPE_COUNT]);

/// The reason for the log.
pub(crate) fn lacks(name: &str) -> String {
    format!(
        "it may lack the type {name}, which this node has values of. Upgrade it, or set \
         replicas-have-modules if it has that module"
    )
}

/// Counts a replica as lacking a type until it is dropped.
struct Missing {
    engine: Arc<Engine>,
    module_type: ModuleType,
    unused: Unused,
    /// `replicas-have-modules` would lift the restriction.
    may_be_vouched_for: bool,
}

impl Missing {
    /// Fails with the type's name if it has values.
    fn admit(
        engine: &Arc<Engine>,
        module_type: ModuleType,
        may_be_vouched_for: bool,
    ) -> Result<Missing, &'static str> {
        let census = module_type.census();
        if census.made != census.dropped {
            return Err(module_type.name());
        }
        let end = engine.log.offset();
        let unused = &mut UNUSED.lock()[module_type.index()];
        if unused.made != census.made {
            *unused = Unused { made: census.made, from: end };
        }
        engine.replicas_lacking[module_type.index()].fetch_add(1, Relaxed);
        Ok(Missing { engine: Arc::clone(engine), module_type, unused: *unused, may_be_vouched_for })
    }
}

impl Drop for Missing {
    fn drop(&mut self) {
        self.engine.replicas_lacking[self.module_type.index()].fetch_sub(1, Relaxed);
    }
}

/// The types that one replica lacks.
#[derive(Default)]
pub(crate) struct MissingTypes(Vec<Missing>);

impl MissingTypes {
    /// Lets the replica have a resync, or fails with the name of a missing type that has values.
    pub(crate) fn admit(
        &mut self,
        engine: &Arc<Engine>,
        session: &ReplicaSession,
    ) -> Result<(), &'static str> {
        if !self.0.is_empty() {
            return Ok(());
        }
        let is_vouching = engine.config().replication.replicas_have_modules;
        let mut missing = Vec::new();
        for module_type in ModuleType::all().filter(|it| session.lacks(it.name())) {
            let may_be_vouched_for = may_have(session, module_type);
            if !(is_vouching && may_be_vouched_for) {
                missing.push(Missing::admit(engine, module_type, may_be_vouched_for)?);
            }
        }
        self.0 = missing;
        Ok(())
    }

    /// Lifts the restrictions for which the operator now vouches.
    pub(crate) fn reconfigure(&mut self, config: &Config) {
        if config.replication.replicas_have_modules {
            self.0.retain(|missing| !missing.may_be_vouched_for);
        }
    }

    /// The offset from which the log has no commands of the missing types.
    pub(crate) fn resumable_from(&self) -> Offset {
        self.0.iter().map(|missing| missing.unused.from).max().unwrap_or(Offset(0))
    }

    /// The name of a missing type of which a value has been made since the resync.
    pub(crate) fn used(&self) -> Option<&'static str> {
        let used = self.0.iter().find(|it| it.module_type.census().made != it.unused.made);
        used.map(|missing| missing.module_type.name())
    }
}

/// Whether a replica can have a type that it has not announced. One that announces any type
/// announces all that it has.
fn may_have(session: &ReplicaSession, module_type: ModuleType) -> bool {
    let peer = match session.software() {
        Software::Valkey(_) => Peer::Valkey,
        Software::Unknown | Software::Tool => Peer::RedisStack,
        Software::Redis8 => Peer::Redis8,
    };
    module_type.oldest_peer() <= peer && ModuleType::all().all(|it| session.lacks(it.name()))
}
