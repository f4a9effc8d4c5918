//! Messages for subscribers: what others have published is written among the replies of this
//! thread's clients.
//!
//! A thread with a full queue makes publishers wait (`Park::Crowded`), a client that does not read
//! makes nobody wait: its replies pile up until `client-output-buffer-limit pubsub` ends it.
//!
//! Not here: who gets what, and the queue (`tessera_engine::PubSub`).

use super::conn::State;
use super::conns::ConnId;
use super::thread::IoThread;
use std::cell::Cell;
use tessera_engine::{Delivery, Subscriber};

thread_local! {
    /// The number of the I/O thread that this is. It looks at its own queue at the end of a loop
    /// iteration, and needs no waking.
    static OWN: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// The bytes of messages that are buffered before they are sent. Without this limit a large message
/// to many clients would have all its copies in memory at once.
const SEND_AFTER: usize = 4 << 20;
/// The same while the machine lacks that much for each thread.
const SEND_AFTER_IF_FULL: usize = 256 << 10;

/// A link is closed if about so many bytes of notes wait for its coordinator.
const MOST_NOTES: usize = 64 << 20;

/// Whether the calling thread is the I/O thread of this number.
pub(crate) fn is_own(thread: usize) -> bool {
    OWN.get() == thread
}

/// Says which I/O thread this is.
pub(super) fn begin(thread: usize) {
    OWN.set(thread);
}

impl IoThread {
    /// Writes the messages that have come among the replies of their receivers, and has these
    /// flushed.
    pub(super) fn deliver(&mut self) {
        if !self.has_more_mail() {
            return;
        }
        let server = self.server.clone();
        let queue = server.engine.push.pubsub.queue(self.index);
        let mut mail = std::mem::take(&mut self.inbox.published);
        queue.take(&mut mail);
        let (mut written, mut most) = (0, SEND_AFTER_IF_FULL);
        for delivery in mail.deliveries() {
            for &to in delivery.receivers() {
                written += self.write_message(&delivery, to);
                if written >= most {
                    most = self.most_buffered_messages();
                }
                if written >= most {
                    (written, most) = (0, SEND_AFTER_IF_FULL);
                    // As at the end of the iteration: replicas first.
                    self.server.wake_senders(self.index);
                    self.flush_dirty();
                    // Clients that do not read keep their copies.
                    self.limit_client_memory();
                }
            }
        }
        for missed in mail.missed() {
            if let Some(index) = self.conns.of_subscriber(missed) {
                self.close_over_limit(index);
            }
        }
        queue.release(&mut mail);
        self.inbox.published = mail;
    }

    #[cold]
    fn most_buffered_messages(&self) -> usize {
        let budget = &self.server.engine.budget;
        let free = budget.ceiling().saturating_sub(budget.usage().total()) as usize;
        if free / self.server.io_threads < SEND_AFTER { SEND_AFTER_IF_FULL } else { SEND_AFTER }
    }

    /// Gives how many bytes it took.
    #[inline]
    fn write_message(&mut self, delivery: &Delivery<'_>, to: Subscriber) -> usize {
        let Some(index) = self.conns.of_subscriber(to) else {
            let limit = &self.settings.config.network.client_output_buffer_limit.pubsub;
            self.long.keep_message(delivery, to, limit.hard_bytes);
            return 0;
        };
        let Some(conn) = self.conns.get_mut(index) else { return 0 };
        if conn.state == State::Closing {
            return 0;
        }
        if conn.is_getting_reply() {
            conn.kept.push(delivery.keep());
            return 0;
        }
        conn.output.take_buffer(&mut self.spare);
        let before = conn.output.reply.buf.len();
        conn.write_messages(&self.server.engine, &mut self.spare, |to, reply| {
            delivery.write(to, reply)
        });
        let written = conn.output.reply.buf.len() - before;
        conn.mark_dirty(index, &mut self.lists.dirty);
        // These receivers have no output limit, so the messages have one of their own.
        let most = if conn.session.is_link() {
            MOST_NOTES
        } else if delivery.is_maintenance() {
            match self.settings.config.network.client_output_buffer_limit.pubsub.hard_bytes {
                0 => MOST_NOTES,
                limit => limit as usize,
            }
        } else {
            return written;
        };
        conn.note_bytes = (conn.note_bytes + written).min(conn.output.pending());
        if conn.note_bytes > most.max(written) {
            self.close_over_limit(index);
        }
        written
    }

    /// Keeps the table of client-side caching within its limit. A client gets the invalidation of a
    /// key before the replies of this iteration.
    pub(super) fn limit_tracked_keys(&mut self) {
        let most = self.settings.config.observe.tracking_table_max_keys;
        let engine = &self.server.engine;
        if engine.push.tracking.has_too_many_keys(most) {
            engine.limit_tracked_keys(self.index);
            if engine.push.tracking.has_too_many_keys(most) {
                self.wake_itself();
            }
            self.deliver();
        }
    }

    /// Evicts keys before a batch is run, where there is a limit. A client gets their invalidation
    /// before the replies of the batch.
    pub(super) fn make_room(&mut self) -> tessera_engine::Room {
        let config = &self.settings.config;
        if config.memory.maxmemory.bytes == 0 || self.is_admin() {
            return tessera_engine::Room::Enough;
        }
        let engine = &self.server.engine;
        let room = tessera_engine::make_room(
            engine,
            &mut engine.keyspace.enter(self.index),
            self.index,
            self.clock.now,
            config,
        );
        self.deliver();
        room
    }

    /// Whether messages have come since this iteration delivered some: then the next one must not
    /// wait.
    pub(super) fn has_more_mail(&self) -> bool {
        self.server.engine.push.pubsub.queue(self.index).has_mail()
    }
}

impl ConnId {
    /// As publishers know it.
    pub(super) fn place(self) -> usize {
        self.token() as usize
    }
}
