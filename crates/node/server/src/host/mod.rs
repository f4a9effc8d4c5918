//! The server as commands see it.

mod cluster;
mod migration;
mod persistence;
mod process;
mod replication;
mod sentinel;
mod settings;
mod threads;

use crate::server::Server;
use std::sync::{Arc, Weak};
use tessera_engine::{Event, EventSink, Host};

/// The server, as commands reach it. The server owns the engine, which owns this.
pub(crate) struct ServerHost(Weak<Server>);

impl ServerHost {
    pub(crate) fn of(server: &Arc<Server>) -> ServerHost {
        ServerHost(Arc::downgrade(server))
    }

    fn server(&self) -> Arc<Server> {
        self.0.upgrade().expect("commands run as long as there is a server")
    }
}

impl EventSink for ServerHost {
    fn happened(&self, event: &Event<'_>) {
        let server = self.server();
        tessera_engine::publish_event(&server.engine, event);
    }
}

impl Host for ServerHost {}
