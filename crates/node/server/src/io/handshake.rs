//! The beginning of clients' TLS connections: how many an iteration takes on, who the client is,
//! and what becomes of one that is refused.
//!
//! A step of a handshake costs up to a millisecond of the processor, and everybody who reaches the
//! port can ask for it. So a loop iteration makes few (`max-new-tls-connections-per-cycle`), and
//! the thread's other clients are served in between. Those that wait come in the order in which
//! the poller tells of them.
//!
//! Not here: the handshake itself (`tessera-tls`), and when one has taken too long (`timers.rs`).

use super::conn::Conn;
use super::conns::ConnId;
use super::thread::{Budget, IoThread};
use crate::server::Server;
use crate::system::logging::limited;
use tessera_config::Config;
use tessera_config::table::tls::TlsAuthClientsUser;
use tessera_slot::Millis;

impl Budget {
    /// Whether one more step of a handshake may be made in this iteration. The first step starts
    /// the handshake's time limit; `now` is by the monotonic clock.
    #[cold]
    pub(super) fn admits_handshake(&mut self, conn: &mut Conn, now: Millis) -> bool {
        let admits = self.handshakes > 0;
        self.handshakes = self.handshakes.saturating_sub(1);
        if admits && conn.awaits_hello() {
            conn.active_at = now;
        }
        admits
    }
}

impl Conn {
    /// The client may be a user by its certificate, whose handshake is over.
    #[cold]
    pub(super) fn greet(&mut self, server: &Server, config: &Config, thread: usize, now: Millis) {
        let names = match config.tls.auth_clients_user {
            TlsAuthClientsUser::Off => return,
            TlsAuthClientsUser::Cn => self.peer_names().map(|names| Vec::from_iter(names.common)),
            TlsAuthClientsUser::Uri => self.peer_names().map(|names| names.uris),
        };
        // A client without a certificate is the default user.
        let Some(names) = names else { return };
        let engine = &server.engine;
        let stats = engine.stats.thread(thread);
        if tessera_engine::log_in_by_certificate(engine, &mut self.session, &names, stats, now) {
            let user = String::from_utf8_lossy(&names[0]);
            tracing::debug!("TLS: Auto-authenticated client as {user}");
        }
    }
}

impl IoThread {
    /// Closes a connection whose TLS cannot go on. The client has been told why.
    #[cold]
    pub(super) fn refuse(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        if let Some(fault) = conn.fault() {
            let (addr, laddr) = (&conn.info().socket.addr, &conn.info().socket.laddr);
            limited!(
                warn,
                "Error accepting a client connection: {fault} (addr={addr} laddr={laddr})"
            );
        }
        self.close_in_order(index);
    }
}
