//! Helpers for the tests of several crates: free ports, server processes and clusters of them,
//! Redis and Valkey as peers, and a call of every command.
//!
//! There is deliberately no way to skip a test. A test that needs another program belongs to the
//! full tier (CONTRIBUTING.md), and fails if the program is missing.

mod calls;
mod cluster;
mod peer;
mod ports;
mod programs;
mod server;
mod start;
mod values;
mod wait;
mod wire;

pub use calls::CALLS;
pub use cluster::{Cluster, ClusterBuilder, await_well, join, meet, replicate};
pub use peer::{Peer, PeerClient};
pub use ports::free_ports;
pub use programs::{installed, redis8_server, valkey_server};
pub use server::{Server, print_tail, run_to_end, start};
pub use start::start_on_free_port;
pub use values::fill;
pub use wait::{TEST_TIMEOUT, eventually, patiently};
pub use wire::{Reply, Wire, command, field_of};
