//! Clients on real sockets: pipelines, waiting, pushes, and what they cost each other.

mod maintenance;
mod mixes;
mod order;
mod pipelines;
mod pubsub;
mod waiting;
