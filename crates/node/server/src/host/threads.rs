//! Other threads: those of clients, and those that work in the background.

use super::ServerHost;
use crate::server::searches::SearchJob;
use std::sync::Arc;
use tessera_engine::{ClientInfo, Deferred, DelayedReply, ThreadHost};
use tessera_store::Flushed;

impl ThreadHost for ServerHost {
    fn disconnect(&self, client: &ClientInfo) {
        let server = self.server();
        server.disconnect(client);
    }

    fn wake(&self, thread: usize) {
        if !crate::io::is_own(thread) {
            let server = self.server();
            server.mailboxes[thread].wake();
        }
    }

    fn wake_waiting(&self) {
        self.server().wake_waiting();
    }

    fn wake_for_cleanup(&self) {
        let server = self.server();
        if let Some(mailbox) = server.mailboxes.first() {
            mailbox.wake();
        }
    }

    fn send_reply(&self, client: &ClientInfo, reply: DelayedReply) {
        let server = self.server();
        server.send_reply(client, reply);
    }

    fn end_wait(&self, client: &ClientInfo) {
        let server = self.server();
        server.end_wait(client);
    }

    fn defer(&self, client: &Arc<ClientInfo>, deferred: Deferred) -> Option<Deferred> {
        let server = self.server();
        if deferred.is_search() {
            server.searches.push(SearchJob::new(Arc::clone(client), deferred));
            return None;
        }
        let queue = if deferred.is_lengthy() { &server.migrations } else { &server.deferred };
        queue.push(Arc::clone(client), deferred);
        None
    }

    fn purge_memory(&self) {
        let server = self.server();
        server.purge.ask();
    }

    fn free_later(&self, flushed: Flushed) {
        let server = self.server();
        server.engine.keyspace.discards().flushed(flushed);
    }
}
