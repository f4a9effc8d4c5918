//! The mutex of the cluster core, which a transaction can keep for itself between its commands.
//!
//! `redis-cli --cluster fix` sends DELSLOTS and ADDSLOTS in one transaction. A packet that left
//! between them would say that the slot is given away, and its keys would be deleted. So the other
//! threads wait while such commands follow one another.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::thread::{self, ThreadId};
use tessera_cluster::Cluster;

/// The cluster core behind its mutex.
pub(super) struct CoreLock {
    core: Mutex<Cluster>,
    /// The only thread that may lock the core now. Changed with the core locked; a leaf.
    reserved_for: Mutex<Option<ThreadId>>,
    released: Condvar,
}

impl CoreLock {
    pub(super) fn new(core: Cluster) -> CoreLock {
        CoreLock {
            core: Mutex::new(core),
            reserved_for: Mutex::new(None),
            released: Condvar::new(),
        }
    }

    /// Locks the core, as soon as no other thread has reserved it.
    pub(super) fn lock(&self) -> MutexGuard<'_, Cluster> {
        let mut core = self.core.lock();
        self.released.wait_while(&mut core, |_| {
            self.reserved_for.lock().is_some_and(|id| id != thread::current().id())
        });
        core
    }

    /// Keeps all other threads out until [`CoreLock::release`].
    pub(super) fn reserve(&self) {
        let _core = self.lock();
        *self.reserved_for.lock() = Some(thread::current().id());
    }

    /// Whether the core is reserved. A caller who has it locked is then the one who reserved it.
    pub(super) fn is_reserved(&self) -> bool {
        self.reserved_for.lock().is_some()
    }

    /// Ends the reservation. The other threads go on when the guard is dropped.
    pub(super) fn release(&self) -> MutexGuard<'_, Cluster> {
        let core = self.lock();
        *self.reserved_for.lock() = None;
        self.released.notify_all();
        core
    }
}
