//! Connections beyond `maxclients`, which a node of a cluster keeps for nodes and operators.
//!
//! Such a connection is an *applicant* until its first command after the login. One that inspects
//! or manages the node makes it an operator's, which may still not use keys. Any other command
//! gets the usual error. These places are few, so a new connection displaces an old one.
//!
//! A connection that turns out to be a node's gives up its place, whichever it had.

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::input::Parsed;
use super::thread::IoThread;
use crate::net::accept::{Place, PlaceKind, TOO_MANY_CLIENTS};
use tessera_engine::RequestKind;
use tessera_table::Args;

/// The places beyond `maxclients` on all threads, and the least on one.
const RESERVED: usize = 64;
const LEAST_PER_THREAD: usize = 8;
/// An applicant is refused after so many milliseconds of silence.
const SILENCE: u64 = 500;

impl IoThread {
    fn reserved_per_thread(&self) -> usize {
        (RESERVED / self.server.io_threads).max(LEAST_PER_THREAD)
    }

    /// A place for a new connection. Twice the reserved ones are given out, since a connection
    /// displaces another only when it has reached its thread.
    pub(super) fn take_place(&self) -> Option<Place> {
        let server = &self.server;
        server.places.take(self.settings.config.network.maxclients as usize).or_else(|| {
            server.cluster.as_ref()?;
            let most = 2 * self.reserved_per_thread() * server.io_threads;
            Some(server.reserved_places.take(most)?.of_kind(PlaceKind::Applicant))
        })
    }

    /// Lists a new connection that has a reserved place.
    pub(super) fn add_applicant(&mut self, index: ConnId) {
        if self.reserved.len() >= self.reserved_per_thread() {
            let need = |&index: &ConnId| {
                let conn = self.conns.get_mut(index)?;
                Some((conn.place.kind == PlaceKind::Operator, conn.active_at, index))
            };
            if let Some((.., least_needed)) = self.reserved.iter().filter_map(need).min() {
                self.turn_away(least_needed);
            }
        }
        self.reserved.push(index);
    }

    pub(super) fn has_applicants(&mut self) -> bool {
        let is_applicant = |conn: &mut Conn| conn.place.kind != PlaceKind::Operator;
        self.reserved.iter().any(|&index| self.conns.get_mut(index).is_some_and(is_applicant))
    }

    /// Refuses the silent applicants, and forgets those that have another place by now.
    pub(super) fn review_reserved(&mut self) {
        for index in self.reserved.clone() {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            let is_silent = self.clock.steady.since(conn.active_at) >= SILENCE;
            match conn.place.kind {
                PlaceKind::Applicant | PlaceKind::Refused if is_silent => self.turn_away(index),
                PlaceKind::Client | PlaceKind::Node => self.reserved.retain(|&it| it != index),
                _ => {}
            }
        }
    }

    fn turn_away(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        if conn.place.kind == PlaceKind::Applicant && !conn.is_handshaking() {
            conn.refuse_place(self.server.engine.stats.thread(self.index));
            conn.flush(&mut self.spare, self.clock.steady);
        }
        self.close_in_order(index);
    }

    /// Looks at the next request of a connection that has a reserved place. True: it may run.
    #[cold]
    pub(super) fn screen(&mut self, index: ConnId) -> bool {
        let Some(conn) = self.conns.get_mut(index).filter(|it| it.may_parse()) else { return true };
        let network = &self.settings.config.network;
        if conn.session.is_node() {
            conn.place = Place::of_node();
            return true;
        }
        if let Some(place) = self.server.places.take(network.maxclients as usize) {
            conn.place = place;
            return true;
        }
        let mut spans = Vec::new();
        let parsed = conn.parse(network.proto_max_bulk_len.0, &mut spans);
        let (start, len, range) = match parsed {
            Ok(Parsed::Command { start, len, args }) => (start, len, args),
            Ok(Parsed::Nothing) => return false,
            Err(error) => {
                conn.protocol_error(error);
                return false;
            }
        };
        let engine = &self.server.engine;
        let (bytes, session, _) = conn.parts(start, len);
        let args = Args::new(bytes, range.of(&spans));
        let purpose = match args.is_empty() {
            true => None,
            false => Some(engine.purpose_of(session, engine.prepare(args), args)),
        };
        match (purpose, conn.place.kind) {
            (None, _) => conn.pass_over(start, len),
            (Some(RequestKind::Administration), _) => conn.place.kind = PlaceKind::Operator,
            (Some(RequestKind::Login), _)
            | (Some(RequestKind::Ping | RequestKind::Other), PlaceKind::Operator) => {}
            (Some(purpose), kind) => {
                conn.refuse_place(engine.stats.thread(self.index));
                conn.executed(start + len);
                conn.mark_dirty(index, &mut self.lists.dirty);
                // A replica begins with PING, and goes on after this error. So may a tool.
                if purpose != RequestKind::Ping && kind != PlaceKind::Operator {
                    conn.hold_up(State::Closing);
                }
                self.lists.ready.push(index);
                return false;
            }
        }
        if purpose.is_none() {
            self.lists.ready.push(index);
            return false;
        }
        conn.hold_up(State::Open);
        true
    }
}

impl Conn {
    fn refuse_place(&mut self, stats: &tessera_engine::ThreadStats) {
        if std::mem::replace(&mut self.place.kind, PlaceKind::Refused) != PlaceKind::Refused {
            stats.bump(|stats| &stats.rejected_connections, 1);
        }
        self.output.reply.error(TOO_MANY_CLIENTS);
    }
}
