//! Keys and slots on their way to and from other servers.

use crate::{ImportTask, Migration, SlotMigration};
use std::sync::Arc;
use tessera_cluster::CannotTake;
use tessera_table::Fail;

/// Keys and slots on their way to and from other servers.
pub trait MigrationHost {
    /// MIGRATE: sends keys to another server, and has the engine delete those that it has taken
    /// ([`Engine::pack`](crate::Engine::pack)). False: there were none. Called with nothing locked,
    /// by the thread with this number.
    ///
    /// # Errors
    /// Why some, or all, have stayed.
    fn migrate(&self, thread: usize, migration: &Migration) -> Result<bool, Fail>;
    /// How many connections are kept for the next MIGRATE.
    fn migrate_connections(&self) -> usize;
    /// Sends the slots of a migration to its target. It goes on when this returns.
    ///
    /// # Errors
    /// Why it cannot begin.
    fn export_slots(&self, job: &Arc<SlotMigration>) -> Result<(), Fail>;
    /// Asks the owner of a task's slots for them, again and again until it is over. It goes on when
    /// this returns.
    ///
    /// # Errors
    /// Why it cannot begin.
    fn import_slots(&self, task: &Arc<ImportTask>) -> Result<(), Fail>;
    /// Prepares the cutover of a migration. A later call renews that if need be.
    fn expect_slots(&self, job: &SlotMigration);
    /// Claims the slots of a migration, whose data this node has.
    ///
    /// # Errors
    /// Why it cannot.
    fn take_slots(&self, job: &SlotMigration) -> Result<(), CannotTake>;
    /// Acquires the slots of a migration, which its source has released.
    ///
    /// # Errors
    /// Why it cannot.
    fn acquire_slots(&self, job: &SlotMigration) -> Result<(), CannotTake>;
    /// Has the keys of a failed import deleted, and then calls
    /// [`Engine::end_import`](crate::Engine::end_import). Called with slots locked, so it only
    /// leaves it for another thread.
    fn clean_up(&self, job: &Arc<SlotMigration>);
    /// Whether keys of slots that this node has lost are still being deleted.
    fn is_dropping_keys(&self) -> bool;
}
