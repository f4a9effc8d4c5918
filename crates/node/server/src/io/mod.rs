//! I/O threads: each has its own event loop and the connections that were given to it.
//!
//! A loop iteration: wait; read every ready socket; parse, look up and prefetch in batches;
//! execute; flush all replies. Reading everything first and answering at the end saves wake-ups of
//! the peers, which cost most.
//!
//! A thread never waits for anything but the poller: a client that has to wait (WAIT, a paused
//! write) is parked, and what others must tell a thread comes through its `Mailbox`.
//!
//! `thread.rs` has the loop, `batch.rs` builds batches and `output.rs` writes replies. `deliver.rs`
//! puts messages between them, and `long.rs` lets other clients run during a slow script.
//! `spread.rs` moves connections from busy threads to idle ones. `places.rs` admits nodes and
//! operators beyond `maxclients`, and `buffers.rs` keeps requests and replies within the budget of
//! working memory. At a shutdown, `drain.rs` delivers the open replies and closes the connections.
//!
//! One more thread of the kind serves administrators (`admin.rs`), one imports slots
//! (`import.rs`), and one serves in-sync replicas (`replicas.rs`).

mod accepting;
mod admin;
mod batch;
mod buffers;
mod conn;
mod conns;
mod deliver;
mod drain;
mod forwarding;
mod gates;
mod handshake;
mod held;
mod import;
mod input;
mod linger;
mod links;
mod long;
mod malformed;
mod output;
mod pipeline;
mod places;
mod proxy;
mod reading;
mod replicas;
mod sender;
mod shared;
mod spare;
mod spread;
mod thread;
mod timers;
mod timing;
mod waiting;

pub(crate) use conn::{Conn, State};
pub(crate) use deliver::is_own;
pub(crate) use drain::DrainStage;
pub(crate) use thread::IoThread;

#[cfg(test)]
mod tests;
