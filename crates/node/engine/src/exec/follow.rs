//! The effects of a [`tessera_replication::Follower`] on the engine and the cluster core. The
//! server and the simulator share them.

use crate::Engine;
use std::sync::atomic::Ordering::Relaxed;
use tessera_cluster::{Cluster, Event, Now, PrimaryLink};
use tessera_dataset::Loaded;
use tessera_log::ReplId;
use tessera_replication::{Position, ReplicaData};
use tessera_slot::{Millis, Offset};
use tessera_store::{ExclusiveGuard, Flushed};

/// A replica's link, as the cluster core is told of it.
pub fn primary_link(data: &ReplicaData, is_up: bool, now: Millis) -> PrimaryLink {
    match (data.is_unfit(), is_up) {
        (true, _) => PrimaryLink::Incomplete,
        (false, true) => PrimaryLink::Up { heard: data.last_io.unwrap_or(now) },
        (false, false) => PrimaryLink::Down { since: data.current_at() },
    }
}

/// Asks the core to give up this node's copy, and returns whether it has. It learns in the same
/// call that the data is incomplete, so no election comes between.
pub fn give_up_copy(core: &mut Cluster, now: Now) -> bool {
    let gives_up = core.gives_up_copy(now);
    if gives_up {
        core.handle(now, Event::PrimaryLink(PrimaryLink::Incomplete));
    }
    gives_up
}

impl Engine {
    /// Empties a replica, and begins a log with this name. No replica of it may resume in the old
    /// one, whose data is gone.
    pub fn drop_replicated(&self, global: &mut ExclusiveGuard<'_>, id: ReplId) -> Flushed {
        let flushed = global.flush(None);
        self.invalidate_all(global);
        self.scripting.functions.flush_libraries();
        self.search.clear();
        self.replace_transactions(None);
        self.log.adopt(id, Offset(0), 0);
        flushed
    }

    /// Continues the primary's log at the moment that a loaded payload shows.
    pub fn adopt_log(&self, _: &mut ExclusiveGuard<'_>, grant: Position, loaded: &Loaded) {
        // They were changes of the old data.
        self.keys.replica.take_own_changes();
        *self.module_dialect.lock() = loaded.origin.module_dialect();
        self.log.adopt(grant.id, grant.offset, loaded.stream_db as u32);
    }

    /// Takes over the state that a loaded payload has besides its keys. `tell_core` is `None`
    /// outside a cluster.
    pub fn adopt_origin(&self, loaded: &Loaded, tell_core: Option<impl FnOnce(Event)>) {
        let origin = &loaded.origin;
        self.is_of_redis.store(origin.is_of_redis(), Relaxed);
        if origin.own_changes {
            self.keys.replica.note_change();
        }
        self.replace_transactions(origin.transactions.as_deref());
        self.adopt_indexes(origin);
        if let Some(tell_core) = tell_core {
            tell_core(Event::Synchronised {
                open_slots: origin.open_slots.clone().unwrap_or_default(),
                claimants: origin.stale_claimants.clone().unwrap_or_default(),
                retained: origin.retained_slots.clone(),
            });
            self.adopt_imports(origin.slot_imports.as_deref().unwrap_or_default());
        }
    }
}
