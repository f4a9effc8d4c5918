//! The admission of large writes under `maxmemory`.
//!
//! Input buffers count toward the limit. If all large writes were read at once, they would take the
//! place of all keys. Only a few are therefore read at a time, and none while eviction is behind.
//! The others stay in their sockets, which epoll reports again.

use super::State;
use super::conns::ConnId;
use super::thread::IoThread;
use tessera_engine::{Park, Room};
use tessera_slot::Millis;

/// The writes that all threads are reading may take this part of the limit.
const PART: usize = 32;
/// A write that arrives more slowly no longer holds up others, in bytes per millisecond.
const SLOW_RATE: usize = 20_000;
/// The bounds of the time that a write gets at that rate, in milliseconds.
const LEAST_PATIENCE: u64 = 100;
const MOST_PATIENCE: u64 = 1000;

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

impl IoThread {
    /// Forgets the writes that have run, or are slow. To be called before an iteration reads.
    pub(super) fn review_large_writes(&mut self) {
        let (writes, conns, now) = (&mut self.large_writes, &mut self.conns, self.clock.steady);
        writes.admitted.retain_mut(|write| {
            if writes.lacks_memory {
                write.since = now;
            }
            let bytes = conns.get_mut(write.conn).and_then(|conn| conn.large_input());
            write.bytes = bytes.unwrap_or(0);
            let patience = ((write.bytes / SLOW_RATE) as u64).clamp(LEAST_PATIENCE, MOST_PATIENCE);
            bytes.is_some() && now.since(write.since) < patience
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
        let Some(bytes) = conn.large_input() else { return false };
        if limit == 0 || !conn.is_sending_write(&self.server.engine) {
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
        // The next read may allocate room for all of the request.
        if writes.bytes >= share.max(1) || self.is_eviction_behind() {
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
