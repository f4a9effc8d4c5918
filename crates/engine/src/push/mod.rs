//! Messages that a client has not asked for: pub/sub, keyspace events and invalidations.

pub(crate) mod events;
pub(crate) mod outbox;
pub(crate) mod pubsub;
pub(crate) mod relay;
pub(crate) mod tracking;

/// The sources of messages that clients get unasked.
pub struct Push {
    pub(crate) events: events::Sink,
    /// The subscriptions, and the messages in flight.
    pub pubsub: pubsub::PubSub,
    pub(crate) relay: relay::Relay,
    /// The keys and prefixes of client-side caching.
    pub tracking: tracking::Tracking,
}

impl Push {
    pub(crate) fn new(threads: usize) -> Push {
        Push {
            events: Default::default(),
            pubsub: pubsub::PubSub::new(threads),
            relay: Default::default(),
            tracking: Default::default(),
        }
    }
}
