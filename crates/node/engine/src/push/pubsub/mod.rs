//! Publish/subscribe: who gets which messages, and the messages on their way.
//!
//! [`Channels`] and [`Patterns`] know the subscribers, by thread. Whoever publishes holds the mutex
//! of the channel's shard while the message is queued, so that every subscriber sees the messages
//! of a channel in the same order, whichever threads publish. [`Fanout`] is the queue to a thread:
//! it holds the message once, with the list of its receivers. The thread writes it among the
//! replies of each.
//!
//! Nothing else is locked under these locks. They may be taken with slots locked: keyspace events
//! and shard channels need that.
//!
//! Not here: the commands (`tessera-commands`), other nodes (the server).

mod channels;
mod clients;
mod fanout;
mod patterns;
mod subscriber;
mod subscriptions;

use channels::Channels;
pub(crate) use clients::{check_mode, name_memory};
use crossbeam_utils::CachePadded;
pub(crate) use fanout::Kind;
pub use fanout::{Delivery, Fanout, Kept, Mail};
use patterns::Patterns;
pub use subscriber::Subscriber;
pub(crate) use subscriber::Subscribers;
pub(crate) use subscriptions::Subscriptions;
use tessera_peer::wire::Space;
use tessera_resp::Reply;

/// A message that is being published.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Published<'a> {
    pub(crate) channel: &'a [u8],
    pub(crate) message: &'a [u8],
    /// SPUBLISH: for the subscribers of shard channels.
    pub(crate) sharded: bool,
    /// [`Kind::Push`], [`Kind::OfWrite`] or [`Kind::Event`].
    pub(crate) kind: Kind,
}

/// The result of publishing a message.
#[derive(Debug, Default)]
pub(crate) struct Sent {
    /// How many clients get it, once for each pattern that fits.
    pub(crate) receivers: usize,
    /// The threads that had nothing to deliver before.
    pub(crate) wake: Vec<usize>,
}

/// A thread has so much to deliver that whoever can wait should.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Crowded;

/// All subscribers of this node.
pub struct PubSub {
    /// The subscribers of channels.
    pub channels: Channels,
    /// The subscribers of shard channels.
    pub shard_channels: Channels,
    /// The subscribers of patterns.
    pub patterns: Patterns,
    queues: Box<[CachePadded<Fanout>]>,
}

impl PubSub {
    /// For clients of so many threads.
    pub(crate) fn new(threads: usize) -> PubSub {
        PubSub {
            channels: Channels::default(),
            shard_channels: Channels::default(),
            patterns: Patterns::default(),
            queues: (0..threads).map(|_| Default::default()).collect(),
        }
    }

    /// The channels of a kind.
    pub fn of(&self, space: Space) -> &Channels {
        match space {
            Space::Channels | Space::Patterns => &self.channels,
            Space::ShardChannels => &self.shard_channels,
        }
    }

    /// The messages for the clients of a thread.
    #[inline]
    pub fn queue(&self, thread: usize) -> &Fanout {
        &self.queues[thread]
    }

    /// Bytes of memory that messages take on their way to the threads of their receivers.
    pub(crate) fn memory(&self) -> usize {
        self.queues.iter().map(|queue| queue.memory()).sum()
    }

    /// Whether nobody listens to any channel, but for those of shards.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty()
    }

    /// Whether a thread has much to deliver.
    pub fn is_crowded(&self) -> bool {
        self.queues.iter().any(|queue| queue.is_crowded())
    }

    /// Queues a message for all its receivers on this node.
    ///
    /// # Errors
    /// If `may_wait`, and a thread that would have to deliver it has too much to do. Nobody gets
    /// the message then.
    pub(crate) fn publish(
        &self,
        published: Published<'_>,
        may_wait: bool,
    ) -> Result<Sent, Crowded> {
        let Published { channel, message, sharded, kind } = published;
        let channels = if sharded { &self.shard_channels } else { &self.channels };
        // Patterns have nothing to do with shard channels.
        let has_patterns = !sharded && !self.patterns.is_empty();
        let mut sent = Sent::default();
        if channels.is_empty() && !has_patterns {
            return Ok(sent);
        }
        channels.with(channel, |subscribers| {
            if may_wait && self.should_wait(subscribers, has_patterns) {
                return Err(Crowded);
            }
            if let Some(subscribers) = subscribers {
                let name: &[u8] = if sharded { b"smessage" } else { b"message" };
                self.send(subscribers, kind, &[name, channel, message], &mut sent);
            }
            if has_patterns {
                self.patterns.matching(channel, |pattern, subscribers| {
                    self.send(
                        subscribers,
                        kind,
                        &[b"pmessage", pattern, channel, message],
                        &mut sent,
                    );
                });
            }
            Ok(sent)
        })
    }

    /// How many clients would get a message now, once for each pattern that fits.
    pub fn receivers(&self, channel: &[u8], sharded: bool) -> usize {
        if sharded {
            return self.shard_channels.subscribers(channel);
        }
        let mut receivers = self.channels.subscribers(channel);
        self.patterns.matching(channel, |_, subscribers| receivers += subscribers.len());
        receivers
    }

    fn should_wait(&self, subscribers: Option<&Subscribers>, has_patterns: bool) -> bool {
        let is_crowded = |(thread, _): (usize, _)| self.queues[thread].is_crowded();
        subscribers.is_some_and(|subscribers| subscribers.iter().any(is_crowded))
            || has_patterns && self.is_crowded()
    }

    fn send(&self, subscribers: &Subscribers, kind: Kind, parts: &[&[u8]], sent: &mut Sent) {
        for (thread, clients) in subscribers.iter() {
            sent.receivers += clients.len();
            if self.queues[thread].push(kind, clients, parts) {
                sent.wake.push(thread);
            }
        }
    }
}

/// Tells a client of a change of its subscriptions. `name`: `None` if there was none to change.
pub fn confirm(reply: &mut Reply, word: &[u8], name: Option<&[u8]>, count: usize) {
    reply.push(3);
    reply.bulk(word);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(count as i64);
}
