//! Messages that a client has not asked for: pub/sub, invalidations and maintenance notifications.

pub(crate) mod maintenance;
pub mod pubsub;
pub(crate) mod relay;
pub mod tracking;

use crate::notify::events;

/// The sources of messages that clients get unasked.
pub struct Push {
    pub(crate) events: events::Sink,
    maintenance: maintenance::Maintenance,
    /// The subscriptions, and the messages in flight.
    pub pubsub: pubsub::PubSub,
    /// The messages for clients of other nodes' proxy ports.
    pub relay: relay::Relay,
    /// The keys and prefixes of client-side caching.
    pub tracking: tracking::Tracking,
}

impl Push {
    pub(crate) fn new(threads: usize, run_id: tessera_log::ReplId) -> Push {
        Push {
            events: Default::default(),
            maintenance: maintenance::Maintenance::new(run_id),
            pubsub: pubsub::PubSub::new(threads),
            relay: Default::default(),
            tracking: Default::default(),
        }
    }
}
