//! Busy connections move from a busy thread to one that has time.
//!
//! Once a second a thread publishes its load: the part of its time in which it has worked. A
//! connection counts for its part of the thread's commands. It moves if that narrows the gap
//! between the two threads, and if its thread has nothing under way for it.

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::drain::DrainStage;
use super::thread::IoThread;
use crate::server::mailbox::Message;
use crate::system::logging::limited;
use std::sync::atomic::Ordering::Relaxed;
use tessera_slot::Millis;

/// The load of a thread that never waits.
const FULL: u64 = 1000;
/// A thread with less load keeps its connections.
const BUSY: u64 = FULL / 2;
/// A smaller gap between two threads is left alone.
const GAP: u64 = FULL / 4;

/// A thread's work since it last published its load.
#[derive(Default)]
pub(super) struct Work {
    since: Millis,
    pub(super) nanos: u64,
}

/// The thread that a connection with this load should move to. `loads` follow the move.
fn better_thread(loads: &mut [u64], own: usize, load: u64) -> Option<usize> {
    let other = (0..loads.len()).min_by_key(|&thread| loads[thread])?;
    let gap = loads[own] - loads[other];
    if loads[own] < BUSY || gap < GAP || load == 0 || load > gap * 3 / 4 {
        return None;
    }
    loads[own] -= load;
    loads[other] += load;
    Some(other)
}

impl Conn {
    /// Whether its thread has nothing under way for it.
    pub(super) fn may_change_thread(&self) -> bool {
        self.state == State::Open
            && self.sender.is_none()
            && !self.place.is_reserved()
            && !(self.is_listed_held || self.claim.postpones_input())
            && !(self.dirty || self.wants_write)
            && self.output.pending() == 0
            && self.session.may_change_thread()
    }

    /// The commands that it has run since the last call.
    fn take_commands(&mut self) -> u64 {
        let all = self.info().activity.commands.load(Relaxed);
        all.saturating_sub(std::mem::replace(&mut self.counted_commands, all))
    }
}

impl IoThread {
    /// Publishes this thread's load, and gives connections away if it has much more than another.
    pub(super) fn spread(&mut self) {
        let threads = self.server.io_threads;
        if threads == 1 || self.index >= threads || self.drain.stage != DrainStage::Off {
            return;
        }
        if self.long.depth > 0 {
            return self.server.mailboxes[self.index].load.store(FULL, Relaxed);
        }
        let now = self.clock.steady;
        let work = std::mem::replace(&mut self.pace.work, Work { since: now, nanos: 0 });
        let own = (work.nanos / 1000 / now.since(work.since).max(1)).min(FULL);
        self.server.mailboxes[self.index].load.store(own, Relaxed);
        let (mut busy, mut all) = (Vec::new(), 0);
        for index in self.conns.ids() {
            let commands = self.conns.get_mut(index).map_or(0, Conn::take_commands);
            all += commands;
            busy.extend((own >= BUSY && commands > 0).then_some((index, commands)));
        }
        let published = self.server.mailboxes[..threads].iter();
        let mut loads: Vec<u64> = published.map(|it| it.load.load(Relaxed)).collect();
        for (index, commands) in busy {
            let load = (own * commands).div_ceil(all);
            if self.conns.get_mut(index).is_some_and(|conn| conn.may_change_thread())
                && let Some(other) = better_thread(&mut loads, self.index, load)
                && self.hand_over(index, other)
            {
                // Other busy threads see that this one has got work.
                self.server.mailboxes[other].load.fetch_add(load, Relaxed);
            }
        }
    }

    /// Gives a connection to another thread. False: it stays here.
    pub(super) fn hand_over(&mut self, index: ConnId, thread: usize) -> bool {
        let Some(conn) = self.conns.get_mut(index) else { return false };
        if !conn.info().begin_move() {
            return false;
        }
        let engine = &self.server.engine;
        if !engine.detach_listener(&conn.session) {
            conn.info().end_move();
            return false;
        }
        if self.poller.delete(conn.descriptor()).is_err() {
            engine.attach_listener(&conn.session);
            conn.info().end_move();
            return false;
        }
        let conn = self.conns.remove(index).expect("it was found");
        conn.info().set_thread(thread);
        if conn.is_sending() {
            self.server.note_sender_thread(thread, true);
        }
        self.server.mailboxes[thread].send(Message::Adopt(conn));
        true
    }

    /// Serves a connection that another thread has served until now.
    pub(super) fn adopt(&mut self, conn: Conn) -> rustix::io::Result<ConnId> {
        let index = self.conns.add(conn);
        let conn = self.conns.get_mut(index).expect("just added");
        conn.info().place.store(index.place(), Relaxed);
        conn.session.on_new_thread();
        self.server.engine.attach_listener(&conn.session);
        if conn.is_sending() {
            self.lists.senders.push(index);
            self.server.note_sender_thread(self.index, true);
        }
        let token = index.token();
        if let Err(error) = self.poller.add(conn.descriptor(), token, conn.wanted_events()) {
            limited!(warn, "Closing a client that cannot change its thread: {error}");
            self.close(index);
            return Err(error);
        }
        self.lists.ready.push(index);
        self.lists.touched.push(index);
        Ok(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The loads after thread 0 has looked at its connections.
    fn spread<const N: usize>(mut loads: [u64; N], conns: &[u64]) -> [u64; N] {
        for &load in conns {
            better_thread(&mut loads, 0, load);
        }
        loads
    }

    #[test]
    fn busy_connections_spread_over_the_threads_that_have_time() {
        assert_eq!(spread([1000, 0], &[520, 480]), [480, 520]);
        assert_eq!(spread([1000, 0, 900, 0], &[250; 4]), [500, 250, 900, 250]);
    }

    #[test]
    fn nothing_moves_for_a_small_gain_or_none() {
        assert_eq!(spread([1000, 0], &[1000]), [1000, 0]);
        assert_eq!(spread([400, 0], &[200, 200]), [400, 0]);
        assert_eq!(spread([1000, 800], &[100; 10]), [1000, 800]);
    }
}
