//! Where a command leaves its messages: keyspace events, and the outbox that holds messages back
//! while the command may still be undone. `push/` delivers them.

pub(crate) mod events;
pub(crate) mod outbox;
