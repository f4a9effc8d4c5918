//! The queue of messages to the clients of one thread.
//!
//! A message is encoded once for all its receivers here, whatever protocol they speak: RESP2 and
//! RESP3 differ in its first byte alone, which the thread adds.
//!
//! The queue has two limits. Beyond the first one, publishers who can wait do so. What comes all
//! the same, such as keyspace events, is queued up to the second one. Beyond that the receivers are
//! disconnected: the thread has had no turn for long, and nobody may miss a message unnoticed.

use super::subscriber::Subscriber;
use crate::{ClientKind, Session};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_resp::{Protocol, Reply, encode_parts};

/// The bytes of pending output at which a thread counts as crowded.
const MUCH_OUTPUT: usize = 16 << 20;
/// The limit on queued messages, in bytes.
const MOST_BYTES: usize = 64 << 20;
/// The fixed cost of delivering a message, expressed in bytes copied.
const DELIVERY: usize = 64;
/// A larger buffer is given back when it is empty.
const KEEP_BUFFER: usize = 1 << 20;

/// The kind of a message, which decides how its bytes are added to the output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The parts of a push message.
    Push,
    /// The same, where it may tell of a write: a message of a transaction.
    OfWrite,
    /// The same for a keyspace event. Clients of the proxy port get those by the relay instead.
    Event,
    /// A whole frame for a link (`push/relay.rs`).
    Note {
        /// It may tell of a write.
        is_of_write: bool,
    },
    /// The name of a shard channel that has left this shard: the client listens to it no more.
    Closed,
    /// An array of keys that the client is to forget.
    Invalid {
        /// Another client has read them.
        redirected: bool,
    },
    /// The client is to forget all keys.
    Flushed {
        /// Another client has read them.
        redirected: bool,
    },
    /// The id of a client that is gone, to which this one had its messages redirected.
    RedirectBroken,
    /// A whole line for a client in MONITOR.
    Monitored,
    /// A whole push for a client that has asked for maintenance notifications.
    Maintenance,
}

/// A message in the queue.
#[derive(Debug)]
struct Letter {
    kind: Kind,
    /// The end of its bytes; they begin where those before it end.
    end: usize,
    to: Arc<Vec<Subscriber>>,
}

/// Messages for the clients of a thread, in their order.
#[derive(Debug, Default)]
pub struct Mail {
    bytes: Vec<u8>,
    letters: Vec<Letter>,
    /// How many messages the thread was sent before these.
    before: u64,
    /// There was no room for a message to these.
    missed: Vec<Arc<Vec<Subscriber>>>,
}

impl Mail {
    /// The messages.
    pub fn deliveries(&self) -> impl Iterator<Item = Delivery<'_>> {
        self.deliveries_from(0)
    }

    /// The messages from the one with the number `first` on.
    fn deliveries_from(&self, first: u64) -> impl Iterator<Item = Delivery<'_>> {
        let first = first.clamp(self.before, self.next_number());
        let (passed, letters) = self.letters.split_at((first - self.before) as usize);
        let mut start = passed.last().map_or(0, |letter| letter.end);
        (first..).zip(letters).map(move |(number, letter)| {
            let bytes = &self.bytes[start..letter.end];
            start = letter.end;
            Delivery { number, kind: letter.kind, bytes, to: &letter.to }
        })
    }

    /// The clients who have missed a message, and are to be disconnected.
    pub fn missed(&self) -> impl Iterator<Item = Subscriber> {
        self.missed.iter().flat_map(|clients| clients.iter().copied())
    }

    /// Bytes of its buffers.
    fn room(&self) -> usize {
        self.bytes.capacity() + self.letters.capacity() * size_of::<Letter>()
    }

    /// The number of the next message.
    fn next_number(&self) -> u64 {
        self.before + self.letters.len() as u64
    }

    /// Forgets the messages, and goes on counting from here.
    fn clear(&mut self, before: u64) {
        self.letters.clear();
        self.missed.clear();
        self.bytes.clear();
        if self.bytes.capacity() > KEEP_BUFFER {
            self.bytes = Vec::new();
        }
        self.before = before;
    }

    fn miss(&mut self, to: &Arc<Vec<Subscriber>>) {
        // One list stands for all that its clients miss: they change it in their own thread alone.
        if !self.missed.contains(to) {
            self.missed.push(Arc::clone(to));
        }
    }
}

/// A message with its receivers.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    number: u64,
    kind: Kind,
    bytes: &'a [u8],
    to: &'a [Subscriber],
}

/// A message for one client who cannot take it yet.
#[derive(Debug)]
pub struct Kept {
    number: u64,
    kind: Kind,
    bytes: Vec<u8>,
}

impl Kept {
    /// The memory that the message takes, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Kept>() + self.bytes.len()
    }

    /// As [`Delivery::write`].
    pub fn write(&self, session: &mut Session, reply: &mut Reply) -> bool {
        let Kept { number, kind, ref bytes } = *self;
        Delivery { number, kind, bytes, to: &[] }.write(session, reply)
    }
}

impl Delivery<'_> {
    /// A copy for later.
    pub fn keep(&self) -> Kept {
        Kept { number: self.number, kind: self.kind, bytes: self.bytes.to_vec() }
    }

    /// Whether it is a maintenance notification.
    pub fn is_maintenance(&self) -> bool {
        self.kind == Kind::Maintenance
    }

    /// The receivers.
    pub fn receivers(&self) -> &[Subscriber] {
        self.to
    }

    /// Writes the message among the replies of one of them. True if it tells of a write: it then
    /// waits for [`crate::Engine::message_dependence`].
    #[inline]
    pub fn write(&self, session: &mut Session, reply: &mut Reply) -> bool {
        let is_deaf = match self.kind {
            Kind::Monitored => !session.info.options.monitors.load(Relaxed),
            Kind::Note { .. } => false,
            // A RESP2 client without subscriptions would take a message for a reply.
            _ => session.subscriptions.is_none() && reply.protocol == Protocol::Resp2,
        };
        self.number >= session.mail_seen && !is_deaf && self.put(session, reply)
    }

    #[inline]
    fn put(&self, session: &mut Session, reply: &mut Reply) -> bool {
        match self.kind {
            Kind::Event if session.is_proxied() => return false,
            // A client that has become a replica would take the push for a part of its stream.
            Kind::Maintenance
                if !session.hears_maintenance || session.info.kind() == ClientKind::Replica => {}
            Kind::Push | Kind::OfWrite | Kind::Event => reply.encoded_push(self.bytes),
            Kind::Closed => session.lose_shard_channel(self.bytes, reply),
            Kind::Invalid { redirected } => {
                if announce_invalid(reply, redirected) {
                    reply.buf.extend_from_slice(self.bytes);
                }
            }
            Kind::Flushed { redirected } => {
                if announce_invalid(reply, redirected) {
                    reply.null();
                }
            }
            Kind::RedirectBroken if reply.protocol == Protocol::Resp3 => {
                reply.push(2);
                reply.bulk(b"tracking-redir-broken");
                reply.buf.push(b':');
                reply.buf.extend_from_slice(self.bytes);
                reply.buf.extend_from_slice(b"\r\n");
            }
            Kind::RedirectBroken => {}
            Kind::Monitored | Kind::Maintenance | Kind::Note { .. } => {
                reply.buf.extend_from_slice(self.bytes);
            }
        }
        match self.kind {
            Kind::OfWrite | Kind::Event | Kind::Invalid { .. } | Kind::Flushed { .. } => true,
            Kind::Note { is_of_write } => is_of_write,
            Kind::Push
            | Kind::Closed
            | Kind::RedirectBroken
            | Kind::Monitored
            | Kind::Maintenance => false,
        }
    }
}

/// Writes what stands before the keys that a client is to forget. False: it cannot be told.
fn announce_invalid(reply: &mut Reply, redirected: bool) -> bool {
    match reply.protocol {
        Protocol::Resp3 => {
            reply.push(2);
            reply.bulk(b"invalidate");
        }
        // It has subscribed to something, so it is ready for messages.
        Protocol::Resp2 if redirected => {
            reply.push(3);
            reply.bulk(b"message");
            reply.bulk(b"__redis__:invalidate");
        }
        Protocol::Resp2 => return false,
    }
    true
}

/// The queue to a thread.
#[derive(Debug, Default)]
pub struct Fanout {
    mail: Mutex<Mail>,
    /// About how many bytes of replies the messages will be.
    output: AtomicUsize,
    /// Bytes of the queue's buffers, and of those whose messages are being delivered.
    buffers: AtomicUsize,
}

impl Fanout {
    /// Whether there is something to deliver.
    #[inline]
    pub fn has_mail(&self) -> bool {
        self.output.load(Relaxed) > 0
    }

    /// Bytes of memory that messages take on their way.
    pub(crate) fn memory(&self) -> usize {
        self.buffers.load(Relaxed)
    }

    pub(crate) fn is_crowded(&self) -> bool {
        self.output.load(Relaxed) >= MUCH_OUTPUT
    }

    /// Queues a message. True: there was none before, and the thread has to be woken.
    pub(crate) fn push(&self, kind: Kind, to: &Arc<Vec<Subscriber>>, parts: &[&[u8]]) -> bool {
        self.push_with(kind, to, parts, encode_parts)
    }

    /// As [`Fanout::push`], with the parts written by `encode`.
    fn push_with(
        &self,
        kind: Kind,
        to: &Arc<Vec<Subscriber>>,
        parts: &[&[u8]],
        encode: impl FnOnce(&mut Vec<u8>, &[&[u8]]),
    ) -> bool {
        let mut mail = self.mail.lock();
        let start = mail.bytes.len();
        let len: usize = parts.iter().map(|part| part.len()).sum();
        if start > 0 && start + len > MOST_BYTES {
            mail.miss(to);
            return false;
        }
        let room = mail.room();
        encode(&mut mail.bytes, parts);
        let end = mail.bytes.len();
        mail.letters.push(Letter { kind, end, to: Arc::clone(to) });
        let grown = mail.room() - room;
        if grown > 0 {
            self.buffers.fetch_add(grown, Relaxed);
        }
        // Under the mutex, so that nothing is counted which was taken.
        let output = (end - start + DELIVERY).saturating_mul(to.len());
        let before = self.output.load(Relaxed);
        self.output.store(before.saturating_add(output), Relaxed);
        before == 0
    }

    /// Queues a message whose bytes are as its kind wants them. As [`Fanout::push`] otherwise.
    pub(crate) fn push_raw(&self, kind: Kind, to: &Arc<Vec<Subscriber>>, bytes: &[u8]) -> bool {
        self.push_with(kind, to, &[bytes], |queued, _| queued.extend_from_slice(bytes))
    }

    /// Takes all messages. `into` gives its buffers for the next ones.
    pub fn take(&self, into: &mut Mail) {
        let mut mail = self.mail.lock();
        into.clear(mail.next_number());
        std::mem::swap(&mut *mail, into);
        self.buffers.store(mail.room() + into.room(), Relaxed);
        self.output.store(0, Relaxed);
    }

    /// Frees a large buffer of messages that have been delivered. No further message may come to do
    /// that.
    pub fn release(&self, delivered: &mut Mail) {
        if delivered.bytes.capacity() > KEEP_BUFFER {
            delivered.clear(delivered.next_number());
            self.buffers.store(self.mail.lock().room() + delivered.room(), Relaxed);
        }
    }

    /// Writes what was sent to a client and not delivered yet among its replies now: what follows
    /// there comes after it. To be called by the client's thread. The result is that of
    /// [`Delivery::write`].
    pub(crate) fn catch_up(&self, session: &mut Session, reply: &mut Reply) -> bool {
        if !self.has_mail() {
            return false;
        }
        let (mail, mut tells) = (self.mail.lock(), false);
        let client = session.info.id;
        for delivery in mail.deliveries_from(session.mail_seen) {
            if delivery.to.binary_search_by_key(&client, |to| to.client).is_ok() {
                tells |= delivery.put(session, reply);
            }
        }
        session.mail_seen = mail.next_number();
        tells
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClientInfo;

    fn session(id: u64) -> Session {
        let info = ClientInfo::new(id, String::new(), String::new(), 0, 0, 0);
        let mut session = Session::new(Arc::new(info), true);
        session.subscriptions = Some(Default::default());
        session
    }

    fn list(clients: &[u64]) -> Arc<Vec<Subscriber>> {
        Arc::new(clients.iter().map(|&client| Subscriber { client, place: 0 }).collect())
    }

    fn text(reply: &Reply) -> String {
        String::from_utf8_lossy(&reply.buf).replace("\r\n", "|")
    }

    #[test]
    fn a_message_is_written_in_the_protocol_of_each_receiver() {
        let queue = Fanout::default();
        assert!(queue.push(Kind::Push, &list(&[1, 2]), &[b"message", b"c", b"one"]));
        assert!(!queue.push(Kind::Push, &list(&[2]), &[b"message", b"c", b""]));
        let mut mail = Mail::default();
        queue.take(&mut mail);
        assert!(!queue.has_mail());
        let mut replies = [Protocol::Resp2, Protocol::Resp3].map(Reply::new);
        for delivery in mail.deliveries() {
            for to in delivery.receivers() {
                let reply = &mut replies[to.client as usize - 1];
                delivery.write(&mut session(to.client), reply);
            }
        }
        let [old, new] = &replies;
        assert_eq!(text(old), "*3|$7|message|$1|c|$3|one|");
        assert_eq!(text(new), ">3|$7|message|$1|c|$3|one|>3|$7|message|$1|c|$0||");
    }

    #[test]
    fn who_has_caught_up_gets_nothing_twice() {
        let queue = Fanout::default();
        let (mut session, mut reply) = (session(2), Reply::default());
        queue.push(Kind::Push, &list(&[1, 2, 3]), &[b"1"]);
        queue.push(Kind::Push, &list(&[1, 3]), &[b"2"]);
        queue.catch_up(&mut session, &mut reply);
        assert_eq!(text(&reply), "*1|$1|1|");
        queue.push(Kind::Push, &list(&[2]), &[b"3"]);
        let mut mail = Mail::default();
        for _ in 0..2 {
            queue.take(&mut mail);
            let own =
                |delivery: &Delivery<'_>| delivery.receivers().iter().any(|to| to.client == 2);
            for delivery in mail.deliveries().filter(own) {
                delivery.write(&mut session, &mut reply);
            }
        }
        assert_eq!(text(&reply), "*1|$1|1|*1|$1|3|");
    }

    #[test]
    fn the_queue_has_limits() {
        let queue = Fanout::default();
        let (many, message) = (list(&(0..1000).collect::<Vec<_>>()), [b'x'; 1000]);
        let mut sent = 0;
        while !queue.is_crowded() {
            queue.push(Kind::Push, &many, &[&message]);
            sent += 1;
        }
        assert!((10..20).contains(&sent), "a megabyte of answers each: {sent}");
        let large = vec![b'x'; 10 << 20];
        for _ in 0..20 {
            queue.push(Kind::Push, &list(&[7]), &[&large]);
            queue.push(Kind::Push, &many, &[&large]);
        }
        let mut mail = Mail::default();
        queue.take(&mut mail);
        assert!(mail.bytes.len() <= MOST_BYTES + 1000, "{}", mail.bytes.len());
        assert!(queue.memory() >= mail.bytes.len());
        let missed: Vec<u64> = mail.missed().map(|missed| missed.client).collect();
        assert!(missed.contains(&7) && missed.contains(&999));
        assert!(!queue.is_crowded());
        queue.take(&mut mail);
        queue.take(&mut mail);
        assert!(queue.memory() <= 2 * KEEP_BUFFER, "large buffers are given back");
    }
}
