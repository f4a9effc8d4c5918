//! The thread that carries out what commands leave for when nothing is locked: CONFIG SET, CONFIG
//! REWRITE and what else reads or writes files, opens sockets or writes into the log.
//!
//! One thread does it, in the order in which clients have asked: so it is also the only one that
//! changes the configuration, and needs no lock for that. Another thread sends keys to other
//! servers (`migrate.rs`) and counts them for INFO keysizes, which may take long.

use crate::server::Server;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use tessera_engine::{ClientInfo, Deferred};

/// The queue of deferred tasks.
#[derive(Default)]
pub(crate) struct DeferredQueue {
    /// A leaf. A client waits for its own, so there are at most as many as clients.
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<(Arc<ClientInfo>, Deferred)>,
    /// Certificates are to be read again.
    renews_certificates: bool,
    is_closed: bool,
}

impl DeferredQueue {
    /// Leaves what is to be carried out for a client.
    pub(crate) fn push(&self, client: Arc<ClientInfo>, deferred: Deferred) {
        self.state.lock().waiting.push_back((client, deferred));
        self.changed.notify_one();
    }

    /// Certificates are read again by the thread, if their files have changed.
    pub(crate) fn renew_certificates(&self) {
        self.state.lock().renews_certificates = true;
        self.changed.notify_one();
    }

    /// Ends the thread.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// The next task; `None`: the thread must exit.
    fn next(&self) -> Option<Task> {
        let mut state = self.state.lock();
        loop {
            if state.is_closed {
                return None;
            }
            if std::mem::take(&mut state.renews_certificates) {
                return Some(Task::Certificates);
            }
            if let Some((client, deferred)) = state.waiting.pop_front() {
                return Some(Task::Deferred(client, deferred));
            }
            self.changed.wait(&mut state);
        }
    }
}

/// A task for the thread.
enum Task {
    /// To carry out what a client waits for.
    Deferred(Arc<ClientInfo>, Deferred),
    /// To read certificates again.
    Certificates,
}

/// Carries out what comes until the queue, one of the server's, is closed. `thread` is the number
/// of its counters, and its shard of the global lock.
pub(crate) fn run(server: &Server, queue: &DeferredQueue, thread: usize) {
    while let Some(task) = queue.next() {
        let Task::Deferred(client, deferred) = task else {
            server.tls.renew(&server.engine.config());
            continue;
        };
        // An administrator does not wait for a node that has halted.
        let concerns_cluster = deferred.concerns_cluster() && !client.socket.admin;
        let reply = tessera_engine::carry_out(&server.engine, thread, deferred);
        let reply = match concerns_cluster {
            true => server.engine.host().after_cluster(&client, reply),
            false => Some(reply),
        };
        if let Some(reply) = reply {
            server.send_reply(&client, reply);
        }
    }
}
