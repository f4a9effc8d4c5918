//! Helpers for the tests of several crates: free ports, Redis and Valkey as peers, and a call of
//! every command.
//!
//! There is deliberately no way to skip a test. A test that needs another program belongs to the
//! full tier (CONTRIBUTING.md), and fails if the program is missing.

mod calls;
mod peer;
mod ports;
mod programs;
mod start;
mod values;

pub use calls::CALLS;
pub use peer::{Peer, PeerClient};
pub use ports::free_ports;
pub use programs::{installed, redis8_server, valkey_server};
pub use start::start_on_free_port;
pub use values::fill;
