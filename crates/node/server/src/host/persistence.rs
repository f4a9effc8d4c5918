//! Snapshots, the append-only file, and loading.

use super::ServerHost;
use std::sync::Arc;
use tessera_engine::{BackgroundSave, ClientInfo, PersistenceHost};
use tessera_slot::Offset;
use tessera_table::Fail;

impl PersistenceHost for ServerHost {
    fn save(&self, client: &Arc<ClientInfo>) -> Result<(), Fail> {
        let server = self.server();
        if server.receiver.is_incomplete() {
            return Err(Fail::text(crate::persistence::NOT_WHOLE));
        }
        match server.persistence.saves.begin(&server, Some(Arc::clone(client))) {
            true => Ok(()),
            false => Err(Fail::text("ERR Background save already in progress")),
        }
    }

    fn background_save(&self, how: BackgroundSave) -> Result<&'static str, Fail> {
        let server = self.server();
        server.persistence.saves.in_background(&server, how)
    }

    fn rewrite_aof(&self, in_transaction: bool) -> Result<&'static str, Fail> {
        let server = self.server();
        server.persistence.aof.rewrites.in_background(&server, in_transaction)
    }

    fn flushed(&self, waiting: Option<&Arc<ClientInfo>>) -> bool {
        let server = self.server();
        server.persistence.saves.note_flushed(&server, waiting)
    }

    fn last_save(&self) -> u64 {
        let server = self.server();
        server.persistence.saves.last()
    }

    fn disk_error(&self) -> String {
        let server = self.server();
        server.persistence.disk_error()
    }

    fn is_load_brief(&self) -> bool {
        self.server().persistence.loading.is_brief()
    }

    fn is_on_disk(&self, offset: Offset) -> Option<bool> {
        let server = self.server();
        server.persistence.aof.synced().map(|synced| synced >= offset)
    }
}
