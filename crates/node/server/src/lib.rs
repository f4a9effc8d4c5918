//! The server: everything that touches the environment.
//!
//! [`run`] reads the configuration, starts the threads, and waits until it is asked to stop. All
//! threads share `Server` (`server.rs`), and `host/` implements the engine's host traits on it. The
//! other folders import only from those below them.
//!
//! | layer | subject |
//! | --- | --- |
//! | `process/` | startup, reconfiguration, shutdown |
//! | `sentinel/` | the Sentinel driver |
//! | `monitoring/` | `/metrics`, `/healthz`, `/readyz`, and the status for INFO |
//! | `migration/` | the connections of MIGRATE and of slot moves |
//! | `io/` | I/O threads and their connections, including those of replicas |
//! | `bus/` | the cluster bus driver |
//! | `replication/` | a replica's receiver, FAILOVER |
//! | `persistence/` | snapshots, the append-only file, loading, the spill thread |
//! | `background/` | active expiry, eviction, defragmentation, deferred commands, search threads |
//! | `net/` | listeners, sockets, TLS |
//! | `system/` | clocks, logging, limits, crash reports |
//!
//! | concern | where |
//! | --- | --- |
//! | the commit offset, the lease and membership proposals | `server/commit.rs` |
//! | replies that wait for a commit or for the append-only file | `io/held.rs` |
//! | WAIT | a gate in `io/gates.rs` |
//! | keeping links alive during long commands | `io/replicas.rs`, `replication/receiver/heartbeat.rs` |
//! | the proxy port's coordinator, links and memory | `io/proxy.rs`, `io/links.rs`, `io/forwarding.rs` |
//! | the order of short and long queries | `server/searches.rs` |
//! | types that a replica lacks | `replication/modules.rs` |
//! | TLS | `net/accept.rs` for listeners, `net/socket.rs` for clients and replicas, `net/tls/blocking.rs` for the primary and MIGRATE, `bus/link.rs` for peers |
//! | a background job | a thread in `background/`, which calls a step function of the store or the engine |
//! | a consumer of the log | a thread with a `Reader`. Slow readers retain memory, so limit its `buffered_lag`, and let it spill if it may wait. |
//!
//! Three locks are this crate's own. A replica's *stream* guards non-blocking writes to it, and
//! only the connection's thread waits for it. The *append-only file* is locked while it is written,
//! with no other lock before it, and I/O threads only try it. A *spill queue* guards the reader of
//! a snapshot's queue, and comes before that queue's log.
//!
//! Deliberately not here: what commands do (`engine`), what the cluster decides (`cluster`), how
//! PSYNC goes (`replication`). This crate carries out what these ask for.

mod background;
mod bus;
mod host;
mod io;
mod migration;
mod monitoring;
mod net;
mod persistence;
mod process;
mod replication;
mod sentinel;
mod server;
mod system;

pub use persistence::CommandTrial;
pub use process::start::{StartError, run};
pub use process::usage::CalledAs;
pub use system::VERSION;
pub use tessera_table::COMPATIBLE_VERSION;
