//! Keys and slots on their way to and from other servers.

use super::ServerHost;
use std::sync::Arc;
use tessera_cluster::CannotTake;
use tessera_engine::{ImportTask, Migration, MigrationHost, SlotMigration};
use tessera_table::Fail;

impl MigrationHost for ServerHost {
    fn migrate(&self, thread: usize, migration: &Migration) -> Result<bool, Fail> {
        let server = self.server();
        crate::migration::by_key::migrate(&server, thread, migration)
    }

    fn migrate_connections(&self) -> usize {
        let server = self.server();
        server.migrate_connections.len()
    }

    fn export_slots(&self, job: &Arc<SlotMigration>) -> Result<(), Fail> {
        crate::migration::export::start(&self.server(), job)
            .map_err(|error| Fail::text(format!("ERR no thread for this: {error}")))
    }

    fn import_slots(&self, task: &Arc<ImportTask>) -> Result<(), Fail> {
        crate::migration::import::start(&self.server(), task)
            .map_err(|error| Fail::text(format!("ERR no thread for this: {error}")))
    }

    fn expect_slots(&self, job: &SlotMigration) {
        if let Some(cluster) = &self.server().cluster {
            cluster.expect_slots(job);
        }
    }

    fn take_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        let server = self.server();
        server.cluster.as_ref().ok_or(CannotTake::Replica)?.take_slots(job)
    }

    fn acquire_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        let server = self.server();
        server.cluster.as_ref().ok_or(CannotTake::Replica)?.acquire_slots(job)
    }

    fn clean_up(&self, job: &Arc<SlotMigration>) {
        if let Some(cluster) = &self.server().cluster {
            cluster.clean_up(job);
        }
    }

    fn is_dropping_keys(&self) -> bool {
        self.server().cluster.as_ref().is_some_and(|cluster| cluster.is_busy())
    }
}
