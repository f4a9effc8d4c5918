//! Messages that a client has not asked for: pub/sub, keyspace events and invalidations.

pub(crate) mod events;
pub(crate) mod outbox;
pub(crate) mod pubsub;
pub(crate) mod tracking;
