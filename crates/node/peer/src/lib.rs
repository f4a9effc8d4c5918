//! The messages between nodes for the clients of their proxy ports, and the state of transactions
//! that span shards.
//!
//! The node that a client speaks to is the *coordinator*. It sends requests ([`wire`]) over a
//! *link* to each shard that the command needs, a *participant*. A participant holds the keys of a
//! transaction with an *intent* ([`intents`]), and keeps the records of two-phase commit in its log
//! ([`transactions`]). docs/internals/protocols.md has the rules.
//!
//! Not here: the coordinator (`tessera-proxy`), and how requests are served (`tessera-engine`).

mod batch;
mod call;
mod conditions;
mod forwarding;
pub mod intents;
mod line;
pub mod search;
mod step_messages;
mod steps;
pub mod transactions;
pub mod wire;

pub use batch::Returns;
pub use call::keys_of;
pub use forwarding::{ForwardedBytes, Forwarding};
