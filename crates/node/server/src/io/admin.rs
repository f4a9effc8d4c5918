//! The thread for administrators: `admin-port` and `admin-socket`.
//!
//! It is an I/O thread like the others, with a number of its own behind theirs, but it gets no
//! other connections, and runs only commands that are done at once (`tessera_engine`'s
//! `admin_port.rs`). So it replies at `maxclients`, in a storm of connections, with a full disk,
//! and while all other threads are busy.
//!
//! It has few connections. If there is one too many, the one that is needed least is closed: a
//! stranger who has not said a password, else who has been silent for longest. So nobody who holds
//! connections keeps an administrator out.

use super::batch::Batch;
use super::conns::ConnId;
use super::thread::IoThread;
use crate::net::accept::Accepted;
use crate::system::logging::limited;

/// The most connections of administrators at a time. Their descriptors are among those that are
/// kept from clients (`descriptors.rs`).
const MOST: usize = 16;
/// How long the thread sleeps while it has no connections, in milliseconds: an hour. What it is
/// needed for wakes it.
pub(super) const ADMIN_WAIT: u64 = 3_600_000;

impl IoThread {
    /// Whether this is the thread for administrators.
    #[inline]
    pub(super) fn is_admin(&self) -> bool {
        self.index == self.server.io_threads
    }

    /// Whether this is that thread, and there is nothing that it would have to look at.
    pub(super) fn is_idle_admin(&self) -> bool {
        self.is_admin()
            && self.conns.len() == 0
            && self.lingering.is_empty()
            && self.accepting.resume_at.is_none()
    }

    /// Takes the connection of an administrator in, for whom another one may have to go.
    pub(super) fn serve_admin(&mut self, accepted: Accepted) {
        while self.conns.len() >= MOST
            && let Some(victim) = self.least_needed()
        {
            if let Some(conn) = self.conns.get_mut(victim) {
                let addr = &conn.info().socket.addr;
                limited!(warn, "Too many connections to the admin port: {addr} is disconnected");
            }
            self.close(victim);
        }
        self.serve(accepted);
    }

    /// The connection that is needed least.
    fn least_needed(&mut self) -> Option<ConnId> {
        let conns = &mut self.conns;
        let all = conns.ids().filter_map(|id| {
            let conn = conns.get_mut(id)?;
            Some((conn.session.authenticated, conn.active_at, id))
        });
        all.min().map(|(_, _, id)| id)
    }
}

impl Batch {
    /// Has all requests refused that are not for this thread.
    pub(super) fn keep_administration(&mut self) {
        for request in &mut self.requests {
            request.prepared = request.prepared.on_admin_port();
        }
    }
}
