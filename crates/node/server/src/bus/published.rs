//! Messages of this node's publishers on their way to the control thread, which has the cluster
//! core send them to the other nodes.
//!
//! Publishers may hold slots, and so cannot wait for the core. A transaction's messages are held
//! until it ends, so that the control thread is woken once and sends them together. Another
//! thread's message ends the hold, since it must neither wait nor overtake them. With durable
//! writes a transaction's messages also wait for its commit, and are dropped if that cannot come.

use crate::system::logging::limited;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::thread::{self, ThreadId};
use tessera_cluster::Event;
use tessera_replication::Gate;
use tessera_slot::{Millis, Offset};

/// The limit on queued bytes. The control thread is stuck when there are more.
const MOST_BYTES: usize = 64 << 20;
/// The bytes that a transaction holds back. More leave before its end, so that none are dropped.
const MOST_HELD: usize = 4 << 20;

struct Message {
    event: Event,
    bytes: usize,
    /// The gate's generation and the offset for which it waits.
    depends: Option<(u64, Offset)>,
    /// When the control thread first found it.
    since: Option<Millis>,
}

#[derive(Default)]
struct Waiting {
    messages: VecDeque<Message>,
    bytes: usize,
    /// The thread whose transaction has published all these messages, and is still under way.
    held_by: Option<ThreadId>,
}

impl Waiting {
    /// True if the messages are ready to be taken.
    fn push(&mut self, message: Message) -> bool {
        self.bytes += message.bytes;
        self.messages.push_back(message);
        self.held_by.take_if(|id| *id != thread::current().id() || self.bytes > MOST_HELD);
        self.held_by.is_none()
    }
}

/// The messages, in their order. The mutex is a leaf.
#[derive(Default)]
pub(crate) struct PublishedHere(Mutex<Waiting>);

impl PublishedHere {
    /// Adds a message. There is no promise that other nodes get it: it is dropped if the control
    /// thread has not taken any for long. True if it is ready to be taken.
    pub(crate) fn add(
        &self,
        channel: &[u8],
        message: &[u8],
        sharded: bool,
        depends: Option<(u64, Offset)>,
    ) -> bool {
        let mut waiting = self.0.lock();
        let bytes = channel.len() + message.len() + size_of::<Event>();
        if waiting.bytes > 0 && waiting.bytes + bytes > MOST_BYTES {
            drop(waiting);
            limited!(warn, "A published message does not reach the cluster: too many wait");
            return false;
        }
        let (channel, message) = (channel.to_vec(), message.to_vec());
        waiting.push(Message {
            event: Event::Publish { channel, message, sharded },
            bytes,
            depends,
            since: None,
        })
    }

    /// Holds the calling thread's messages back until [`PublishedHere::release`], unless other
    /// messages would wait with them.
    pub(crate) fn hold(&self) {
        let mut waiting = self.0.lock();
        if waiting.messages.is_empty() {
            waiting.held_by = Some(thread::current().id());
        }
    }

    /// Ends the calling thread's hold. True if it had one.
    pub(crate) fn release(&self) -> bool {
        self.0.lock().held_by.take_if(|id| *id == thread::current().id()).is_some()
    }

    /// Adds a test's wish, in its place among the messages.
    pub(super) fn add_event(&self, event: Event) {
        self.0.lock().push(Message { event, bytes: 0, depends: None, since: None });
    }

    /// Bytes that wait.
    pub(super) fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// Whether the next message waits for a commit.
    pub(crate) fn awaits_commit(&self) -> bool {
        self.0.lock().messages.front().is_some_and(|message| message.depends.is_some())
    }

    /// Takes all messages that are ready.
    pub(super) fn take(&self, now: Millis, gate: impl FnOnce() -> Gate) -> Vec<Event> {
        let (mut waiting, mut ready) = (self.0.lock(), Vec::new());
        let gate = gate();
        let new = waiting.messages.iter_mut().rev().take_while(|message| message.since.is_none());
        new.for_each(|message| message.since = Some(now));
        let may_leave = |message: &Message| {
            message
                .depends
                .is_none_or(|(of, offset)| of == gate.generation && gate.offset >= Some(offset))
        };
        let is_lost = |message: &Message| {
            message.depends.is_some_and(|(of, _)| of != gate.generation)
                || gate.has_expired(message.since.unwrap_or(now), now)
        };
        while waiting.held_by.is_none()
            && let Some(next) = waiting.messages.pop_front_if(|it| may_leave(it) || is_lost(it))
        {
            waiting.bytes -= next.bytes;
            ready.extend(may_leave(&next).then_some(next.event));
        }
        if waiting.messages.is_empty() {
            waiting.messages = VecDeque::new();
        }
        ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_takes_is_bounded() {
        let published = PublishedHere::default();
        let message = vec![0; 10 << 20];
        assert_eq!((0..20).filter(|_| published.add(b"c", &message, false, None)).count(), 6);
        assert_eq!(published.take(Millis(0), || Gate::OPEN).len(), 6);
        published.add(b"c", &vec![0; MOST_BYTES + 1], false, None);
        assert_eq!(
            published.take(Millis(0), || Gate::OPEN).len(),
            1,
            "one message always has a place"
        );
        assert!(published.take(Millis(0), || Gate::OPEN).is_empty());
    }

    #[test]
    fn a_message_waits_for_its_commit_and_is_dropped_without_it() {
        let published = PublishedHere::default();
        for depends in [Some((0, Offset(5))), None, Some((0, Offset(9))), None] {
            published.add(b"c", b"m", false, depends);
        }
        let taken = |generation, offset| {
            published
                .take(Millis(0), || Gate { generation, offset: Some(Offset(offset)), ..Gate::OPEN })
                .len()
        };
        assert_eq!([taken(0, 4), taken(0, 5), taken(1, 9)], [0, 2, 1]);
        assert_eq!(published.bytes(), 0);

        // A commit that does not come holds the other messages up only for a while.
        for depends in [Some((0, Offset(5))), None] {
            published.add(b"c", b"m", false, depends);
        }
        let closed = Gate { offset: None, longest_hold: 100, ..Gate::OPEN };
        assert_eq!([0, 99, 100].map(|now| published.take(Millis(now), || closed).len()), [0, 0, 1]);
    }

    #[test]
    fn held_messages_keep_their_order_and_delay_no_others() {
        let published = PublishedHere::default();
        let taken = || {
            let byte = |event| match event {
                Event::Publish { message, .. } => message[0],
                other => panic!("{other:?}"),
            };
            published.take(Millis(0), || Gate::OPEN).into_iter().map(byte).collect::<Vec<u8>>()
        };
        let hold = |message: &[u8]| {
            published.hold();
            published.add(b"c", message, false, None);
        };
        hold(b"1");
        assert!(taken().is_empty() && published.bytes() > 0);
        assert!(published.release());
        assert_eq!(taken(), b"1");

        hold(b"2");
        thread::scope(|scope| drop(scope.spawn(|| published.add(b"c", b"x", false, None))));
        assert_eq!(taken(), b"2x");

        hold(&vec![b'3'; MOST_HELD]);
        assert_eq!(taken(), b"3", "large transactions are not held");
    }
}
