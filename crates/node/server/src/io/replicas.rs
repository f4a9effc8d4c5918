//! The thread that serves the links to replicas in a shard with durable writes.
//!
//! Silence on such a link means that a host is sick. So the link leaves its I/O thread once its
//! stream has begun, and no client's command can delay its notices and acknowledgements. Writers
//! still send the stream themselves (`replication/stream.rs`).
//!
//! This thread is an I/O thread without listeners. It avoids the global lock, which a long command
//! may hold.

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::input::Parsed;
use super::thread::IoThread;
use crate::io::sender;
use tessera_engine::Mode;
use tessera_table::Args;

impl Conn {
    /// Whether it is a replica's link on which only the stream and acknowledgements are under way.
    fn is_plain_link(&self) -> bool {
        self.sender.as_ref().is_some_and(|sender| sender.streams_to_node())
            && self.state == State::Open
            && !(self.is_listed_held || self.is_holder() || self.place.is_reserved())
            && self.session.may_change_thread()
    }
}

impl IoThread {
    /// Whether this is the thread for the links to replicas.
    #[inline]
    pub(super) fn serves_replicas(&self) -> bool {
        Some(self.index) == self.server.replicas_thread()
    }

    /// Gives a replica's connection to that thread, if it belongs there.
    pub(super) fn detach_replica(&mut self, index: ConnId) {
        let Some(thread) = self.server.replicas_thread().filter(|it| *it != self.index) else {
            return;
        };
        if self.server.engine.mode().intersects(Mode::IN_SYNC)
            && self.conns.get_mut(index).is_some_and(|conn| conn.is_plain_link())
            && self.hand_over(index, thread)
        {
            self.lists.senders.retain(|&sender| sender != index);
            self.server.note_sender_thread(self.index, !self.lists.senders.is_empty());
        }
    }

    /// Handles the acknowledgements that have arrived. Any other request takes the usual way.
    pub(super) fn take_acknowledgements(&mut self) {
        let max_bulk = self.settings.config.network.proto_max_bulk_len.0;
        let spans = &mut self.batch.spans;
        for &index in &self.lists.ready {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            while conn.may_parse() {
                spans.clear();
                let (start, len, args) = match conn.parse(max_bulk, spans) {
                    Ok(Parsed::Command { start, len, args }) => (start, len, args),
                    Ok(Parsed::Nothing) => break,
                    Err(error) => {
                        conn.protocol_error(error);
                        break;
                    }
                };
                let words = Args::new(conn.parts(start, len).0, args.of(spans));
                if words.is_empty() {
                    conn.pass_over(start, len);
                } else if words.is(0, "replconf") {
                    let command: Vec<Vec<u8>> = words.from(0).map(<[u8]>::to_vec).collect();
                    conn.executed(start + len);
                    sender::command(&self.server, conn, self.index, self.clock.steady, &command);
                } else {
                    conn.hold_up(State::Open);
                    break;
                }
            }
        }
    }
}
