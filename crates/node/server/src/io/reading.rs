//! Reading from a connection that the poller has reported, and the end of its input.

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::thread::IoThread;
use crate::net::socket::Received;
use crate::system::logging::limited;
use tessera_config::Config;
use tessera_engine::Park;

impl IoThread {
    pub(super) fn on_input(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        // Without this limit the queue would grow without bound. The poller reports unread bytes
        // again.
        let is_large = conn.has_large_request();
        if matches!(conn.state, State::Resting | State::Throttled)
            || is_large && self.budget.read == 0
        {
            return;
        }
        if conn.has_hung_up && conn.ignores_input && matches!(conn.state, State::Waiting(_)) {
            return;
        }
        // A writer that is being slowed down must not fill the memory with its requests instead.
        let is_slowed = matches!(conn.state, State::Waiting(Park::Memory { .. } | Park::Backlog));
        if conn.has_enough_for_job(&self.throttle.allowance) || is_slowed && !conn.ignores_input {
            conn.ignores_input = true;
            return self.watch(index);
        }
        let is_new = conn.is_handshaking();
        if is_new && !self.budget.admits_handshake(conn, self.clock.steady) {
            return;
        }
        let before = conn.input_bytes();
        let outcome = conn.read(&mut self.spare);
        if is_new && !conn.is_handshaking() {
            conn.greet(&self.server, &self.settings.config, self.index, self.clock.now);
        }
        if is_large {
            let read = conn.input_bytes().saturating_sub(before);
            self.budget.read = self.budget.read.saturating_sub(read);
        }
        if let Received::Bytes(bytes) = outcome {
            let stats = self.server.engine.stats.thread(self.index);
            stats.bump(|stats| &stats.net_in, bytes as u64);
            stats.bump(|stats| &stats.reads, 1);
        }
        match outcome {
            // A step of a handshake may have a reply that is still to be sent.
            Received::Nothing => self.mark_dirty(index),
            Received::Gone => self.on_end_of_input(index),
            Received::Faulty => self.refuse(index),
            // Commands that wait for their client to read begin to run at half of the limit.
            Received::Bytes(_)
                if conn.state != State::Unread
                    && (conn.input_bytes() + conn.session.queued_bytes()) as u64
                        > query_limit(conn, &self.settings.config) =>
            {
                let client = conn.info().line(self.clock.now.0);
                let stats = self.server.engine.stats.thread(self.index);
                stats.bump(|stats| &stats.query_limit_disconnections, 1);
                limited!(warn, "Closing client that reached max query buffer length: {client}");
                self.close_in_order(index);
            }
            Received::Bytes(_) => {
                conn.note_active(self.clock.now, self.clock.steady);
                if conn.has_much_input() {
                    conn.note_input();
                    self.server.engine.clients.input_peak.note(conn.input_bytes(), self.clock.now);
                    self.server.engine.clients.account(conn.info());
                    self.budget.much_input = true;
                }
                self.lists.ready.push(index);
                self.lists.touched.push(index);
            }
        }
    }

    /// A client may close its side right behind its last command, as `nc -N` does. It is still
    /// answered if a command waits for another thread or a lock, and its later commands still run.
    #[cold]
    fn on_end_of_input(&mut self, index: ConnId) {
        self.note_hang_up(index);
        let Some(conn) = self.conns.get_mut(index) else { return };
        match conn.state {
            // Only a broken connection is reported while its input is ignored.
            State::Waiting(
                Park::Elsewhere
                | Park::Early
                | Park::Locked(_)
                | Park::Memory { .. }
                | Park::Backlog
                | Park::Proxy { .. },
            ) if !conn.ignores_input && !conn.job.is_blocked => {
                conn.ignores_input = true;
                self.watch(index);
            }
            // Sending shows whether it still reads.
            State::Unread => {
                conn.ignores_input = true;
                self.watch(index);
                self.mark_dirty(index);
            }
            // Its reply has come in this iteration. The next iteration finds the end again.
            State::Open if self.lists.ready.contains(&index) => {}
            State::Open | State::Closing if !conn.output.held.is_empty() && !conn.ignores_input => {
                (conn.state, conn.ignores_input) = (State::Closing, true);
                self.watch(index);
            }
            _ => self.close(index),
        }
    }
}

/// How many bytes of commands a client may have waiting: `client-query-buffer-limit`, or less
/// before it has said who it is.
pub(super) fn query_limit(conn: &Conn, config: &Config) -> u64 {
    const UNAUTHENTICATED: u64 = 1 << 20;
    let limit = config.network.client_query_buffer_limit.0;
    match conn.session.authenticated {
        // Its coordinator has applied the limit, and sends copies of keys besides.
        true if conn.session.is_link() => u32::MAX.into(),
        true => limit,
        false => limit.min(UNAUTHENTICATED),
    }
}
