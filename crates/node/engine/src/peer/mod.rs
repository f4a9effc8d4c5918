//! The messages between nodes for the clients of their proxy ports, and the state of transactions
//! that span shards.
//!
//! The node that a client speaks to is the *coordinator*. It sends requests ([`wire`]) over a
//! *link* to each shard that the command needs, a *participant*. A participant holds the keys of a
//! transaction with an *intent* ([`intents`]), and keeps the records of two-phase commit in its log
//! ([`transactions`]). docs/internals/protocols.md has the rules.
//!
//! Not here: the coordinator (`tessera-proxy`), and how requests are served (`exec/forwarded`).

pub(crate) mod batch;
mod call;
mod conditions;
pub(crate) mod forwarding;
pub(crate) mod intents;
mod line;
mod step_messages;
mod steps;
pub(crate) mod transactions;
pub mod wire;

pub(crate) use call::keys_of;
