//! The thread that tells a primary with durable writes that this replica is busy.
//!
//! The thread that applies the stream cannot, while it runs a long command or waits for a client's.
//! The sign is an empty line, which every primary accepts.
//!
//! Not here: what counts as busy ([`Commit::is_busy`]).

use crate::net::tls::Link;
use crate::server::Server;
use crate::system::time;
use parking_lot::Mutex;
use std::io::Write;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tessera_engine::Mode;
use tessera_replication::{Commit, Usage};

/// The state that the two threads share.
#[derive(Default)]
pub(super) struct Heartbeat {
    /// The connection, while it brings a stream.
    link: Mutex<Weak<Mutex<Link>>>,
    /// [`Usage::unapplied`].
    pub(super) unapplied: AtomicU64,
}

impl Heartbeat {
    /// Sets the connection whose stream has begun.
    pub(super) fn set_link(&self, link: Option<&Arc<Mutex<Link>>>) {
        *self.link.lock() = link.map_or_else(Weak::new, Arc::downgrade);
    }

    /// Beats while `follow` runs.
    pub(super) fn during(&self, server: &Server, follow: impl FnOnce()) {
        if server.cluster.is_none() {
            return follow();
        }
        std::thread::scope(|scope| {
            let (_following, ended) = mpsc::channel::<()>();
            let run = move || {
                let period = Duration::from_millis(Commit::BUSY_EVERY);
                while ended.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                    server.halt.wait();
                    self.beat(server);
                }
            };
            let thread = std::thread::Builder::new().name("heartbeat".to_owned());
            if let Err(error) = thread.spawn_scoped(scope, run) {
                tracing::warn!("No thread tells the primary when this replica is busy: {error}");
            }
            follow();
        });
    }

    fn beat(&self, server: &Server) {
        if !server.engine.mode().intersects(Mode::IN_SYNC) {
            return;
        }
        let Some(link) = self.link.lock().upgrade() else { return };
        let is_applying = server.receiver.state.lock().applying;
        let usage = Usage {
            is_applying: is_applying || server.engine.budget.awaits_defrag(),
            cpu: time::process_cpu(),
            unapplied: self.unapplied.load(Relaxed),
        };
        if server.change_commit(usize::MAX, |commit, local| commit.is_busy(usage, local)) {
            // A failed write shows in the other thread's next read.
            _ = link.lock().write_all(b"\n");
        }
    }
}
