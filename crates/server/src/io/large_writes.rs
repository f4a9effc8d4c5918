//! The admission of large writes under `maxmemory`.
//!
//! Input buffers count toward the limit. If all large writes were read at once, they would take the
//! place of all keys. Only a few are therefore read at a time, and none while eviction is behind.
//! The others stay in their sockets, which the poller reports again. A write does not wait while
//! there is free memory for it, nor for writes that are much larger or that arrive slowly.

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::thread::IoThread;
use tessera_engine::{Park, Room};
use tessera_slot::Millis;

/// The writes that all threads are reading may take this part of the limit, and half of the free
/// memory.
const PART: usize = 32;
/// A write that arrives more slowly no longer holds up others, in bytes per millisecond.
const SLOW_RATE: usize = 20_000;
/// The time that a write gets beyond that rate, and at most, in milliseconds.
const LEAST_PATIENCE: u64 = 100;
const MOST_PATIENCE: u64 = 1000;
/// A write does not wait for those of so many times its size.
const MUCH_LARGER: usize = 4;

/// A write that is being read.
struct Admitted {
    conn: ConnId,
    bytes: usize,
    since: Millis,
}

/// A thread's large writes.
#[derive(Default)]
pub(super) struct LargeWrites {
    admitted: Vec<Admitted>,
    /// The sum of their bytes.
    bytes: usize,
    /// Whether a complete one waits for eviction.
    lacks_memory: bool,
}

impl LargeWrites {
    fn is_admitted(&self, conn: ConnId) -> bool {
        self.admitted.iter().any(|write| write.conn == conn)
    }
}

/// Whether a request arrives too slowly to keep its place, after so many milliseconds.
pub(super) fn is_slow(conn: &Conn, elapsed: u64) -> bool {
    let arrived = conn.input_bytes() + conn.info().queued_bytes();
    elapsed >= MOST_PATIENCE.min(LEAST_PATIENCE + (arrived / SLOW_RATE) as u64)
}

/// Whether a request of so many bytes may join the `others`. None counts as larger than itself, and
/// much larger ones do not count.
pub(super) fn fits(bytes: usize, others: impl Iterator<Item = usize>, share: usize) -> bool {
    let comparable = others.filter(|other| other / MUCH_LARGER <= bytes);
    comparable.map(|other| other.min(bytes)).sum::<usize>() < share.max(1)
}

impl IoThread {
    /// Forgets the writes that have run, or are slow. To be called before an iteration reads.
    pub(super) fn review_large_writes(&mut self) {
        let (writes, conns, now) = (&mut self.large_writes, &mut self.conns, self.clock.steady);
        writes.admitted.retain_mut(|write| {
            if writes.lacks_memory {
                write.since = now;
            }
            let Some(conn) = conns.get_mut(write.conn) else { return false };
            write.bytes = conn.large_input().unwrap_or(0);
            write.bytes > 0 && !is_slow(conn, now.since(write.since))
        });
        writes.bytes = writes.admitted.iter().map(|write| write.bytes).sum();
        writes.lacks_memory = self.waiting.parked.iter().any(|&index| {
            conns.get_mut(index).is_some_and(|conn| {
                matches!(conn.state, State::Waiting(Park::Memory { .. }))
                    && (conn.has_much_input() || writes.is_admitted(index))
            })
        });
    }

    /// Whether a client's input stays in its socket for now.
    pub(super) fn postpones_input(&mut self, index: ConnId) -> bool {
        let limit = self.settings.config.memory.maxmemory.0 as usize;
        let Some(conn) = self.conns.get_mut(index) else { return false };
        if conn.session.is_proxied() {
            return conn.large_request().is_some() && self.postpones_request(index);
        }
        let Some(bytes) = conn.large_input() else { return false };
        if limit == 0 || !self.server.engine.may_take_memory(conn.unfinished()) {
            return false;
        }
        let writes = &self.large_writes;
        if writes.lacks_memory {
            return true;
        }
        if conn.has_much_input() || writes.is_admitted(index) {
            return false;
        }
        let share = limit / PART / self.server.io_threads;
        let free = limit.saturating_sub(tessera_store::used_memory()) / 2 / self.server.io_threads;
        let has_room = writes.bytes + bytes <= free
            || fits(bytes, writes.admitted.iter().map(|write| write.bytes), share);
        // The next read may allocate room for all of the request.
        if !has_room || self.is_eviction_behind() {
            return true;
        }
        self.large_writes.bytes += bytes;
        self.large_writes.admitted.push(Admitted { conn: index, bytes, since: self.clock.steady });
        false
    }

    /// Evicts if necessary, and tells whether writers must still wait.
    fn is_eviction_behind(&mut self) -> bool {
        let before = self.server.engine.log.offset();
        let room = self.make_room();
        if self.server.engine.log.offset() != before {
            self.server.wake_senders(self.index);
        }
        room == Room::Running && !tessera_engine::admits_writers(&self.server.engine, self.index)
    }
}
