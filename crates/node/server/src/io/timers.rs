//! The timers of a thread, and clients that are idle, take too much memory, or were killed.

use super::admin::ADMIN_WAIT;
use super::conn::State;
use super::drain::DRAIN_WAIT;
use super::thread::IoThread;
use super::waiting::RETRY;
use crate::io::sender::Next;
use crate::system::logging::limited;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::{ClientKind, Park};

/// How often all connections are looked at, milliseconds.
const SCAN_PERIOD: u64 = 1000;
/// How long no clients are chosen to be evicted after it was of no use, milliseconds.
const FUTILE_EVICTION_PERIOD: u64 = 100;
/// How long a TLS handshake may take, milliseconds.
const HANDSHAKE: u64 = 10_000;
/// How long a client may wait before it begins one, milliseconds. Some libraries connect early, and
/// shake hands with their first command.
const BEFORE_HANDSHAKE: u64 = 120_000;
/// The longest sleep while clients wait for something that nobody announces, milliseconds.
pub(super) const PARKED_WAIT: u64 = 100;

impl IoThread {
    /// How long the poller may wait, in milliseconds.
    pub(super) fn wait_ms(&mut self) -> u64 {
        if self.is_idle_admin() {
            return ADMIN_WAIT;
        }
        let now = self.pace.iteration_ended;
        if !self.budget.resting.is_empty() || !self.budget.passed_over.is_empty() {
            return 0;
        }
        let mut wait = self.pace.next_scan.since(now).min(SCAN_PERIOD);
        wait = self.accepting.resume_at.map_or(wait, |at| wait.min(at.since(now)));
        wait = self.wait_for_waiting(now).map_or(wait, |longest| wait.min(longest));
        if let Some(due) = self.coordinator.as_ref().and_then(|it| it.proxy.next_due()) {
            wait = wait.min(due.since(now));
        }
        if !self.lists.senders.is_empty() || self.throttle.has_postponed() || self.has_applicants()
        {
            wait = wait.min(PARKED_WAIT);
        }
        wait = self.holders.longest_sleep().map_or(wait, |longest| wait.min(longest));
        if self.server.engine.waits.cleanups.is_pending() {
            wait = wait.min(RETRY);
        }
        if self.drain.token.is_some() {
            wait = wait.min(DRAIN_WAIT);
        }
        wait
    }

    /// Looks at all connections: idle ones (`timeout`), and those whose output limit has a soft
    /// part.
    pub(super) fn scan(&mut self) {
        self.pace.next_scan = self.clock.steady.plus(SCAN_PERIOD);
        tessera_engine::free_outdated_interpreters(&self.server.engine, self.index);
        if self.index < self.server.io_threads {
            // Such blocks are resident and in no account, so they must fit the ceiling's margin.
            let budget = &self.server.engine.budget;
            let free = budget.ceiling().saturating_sub(budget.usage().data);
            let limit = match self.settings.config.memory.maxmemory.bytes {
                0 => free / 2,
                limit => limit.min(free / 2),
            };
            tessera_store::renew_recycled(limit as usize / 16 / self.server.io_threads);
        }
        tessera_store::flush_thread_cache();
        self.server.purge.take_part(&mut self.pace.purged);
        self.clock.rate.learn();
        let timeout = u64::from(self.settings.config.network.timeout) * 1000;
        for index in self.conns.ids() {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            let idle = self.clock.steady.since(conn.active_at);
            let is_client = conn.info().kind() == ClientKind::Normal
                && !conn.info().options.monitors.load(Relaxed)
                && !conn.is_postponed
                && conn.output.held.is_empty()
                && !conn.claim.postpones_input()
                && !matches!(conn.state, State::Waiting(_));
            let handshake = if conn.awaits_hello() { BEFORE_HANDSHAKE } else { HANDSHAKE };
            if timeout > 0 && is_client && idle > timeout {
                tracing::debug!("Closing idle client");
                self.close(index);
            } else if conn.is_handshaking() && idle > handshake {
                let addr = &conn.info().socket.addr;
                limited!(warn, "Closing a client that has not ended its TLS handshake: {addr}");
                self.close(index);
            } else if conn.is_over_limit(
                &self.server.engine,
                &self.settings.config,
                self.clock.steady,
            ) {
                self.close(index);
            }
        }
        self.disconnect_killed();
        self.lingering.end_late(self.clock.steady);
        self.spread();
    }

    /// Disconnects those clients that take most memory, where all together take more than
    /// `maxmemory-clients` or than the machine has: before long commands run, and when the output
    /// of the iteration is sent and who is over its own limit is gone.
    pub(super) fn look_at_client_memory(&mut self) {
        // A CONFIG SET of this very iteration counts.
        self.load_config();
        self.limit_client_memory();
    }

    /// The same, by the configuration that the thread knows.
    #[inline]
    pub(super) fn limit_client_memory(&mut self) {
        let limit = self.settings.client_memory_limit.min(self.machine_limit_of_clients());
        if limit != usize::MAX
            && self.server.engine.clients.memory() > limit
            && self.clock.steady >= self.pace.next_eviction
        {
            self.evict_clients(limit);
        }
    }

    #[cold]
    fn evict_clients(&mut self, limit: usize) {
        let evicted = self.server.engine.clients.evict(limit);
        let stats = self.server.engine.stats.thread(self.index);
        stats.bump(|stats| &stats.evicted_clients, evicted.clients.len() as u64);
        for client in &evicted.clients {
            limited!(info, "Evicting client: {}", client.line(self.clock.now.0));
            self.server.disconnect(client);
        }
        if evicted.is_above {
            tracing::debug!("Over client maxmemory after evicting all evictable clients");
            self.pace.next_eviction = self.clock.steady.plus(FUTILE_EVICTION_PERIOD);
        }
        self.disconnect_killed();
    }

    /// Closes the connections that CLIENT KILL, or a change of role, wants to be closed, whether or
    /// not their peers read what is still to be sent.
    pub(super) fn disconnect_killed(&mut self) {
        for index in self.conns.ids() {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            // A client that has killed itself still gets its reply, if it takes it.
            let is_leaving = conn.state == State::Closing && !conn.wants_write;
            // Nor is a reply lost that is on its way to it: an element may be in it.
            let is_served = matches!(conn.state, State::Waiting(Park::Blocked { .. }))
                && !conn.info().wait.is_waiting();
            if conn.info().is_killed() && !is_leaving && !is_served {
                let _ = conn.send_replies(&mut self.spare);
                self.close_in_order(index);
            }
        }
    }

    /// Moves replicas' synchronizations on, and sends them their streams.
    pub(super) fn pump_senders(&mut self) {
        for index in self.lists.senders.clone() {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            let (steady, config) = (self.clock.steady, &self.settings.config);
            match crate::io::sender::pump(&self.server, conn, self.index, steady, config) {
                Next::Stay => {
                    self.flush(index);
                    self.detach_replica(index);
                }
                Next::Close => {
                    let _ = conn.send_replies(&mut self.spare);
                    self.close_in_order(index);
                }
            }
        }
    }
}
