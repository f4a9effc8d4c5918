//! The server: everything that touches the world outside.
//!
//! How it works: [`run`] reads the configuration, starts the I/O threads (`io/`), the control
//! thread with the cluster bus (`bus/`), the thread that follows a primary (`follow/`), the one
//! that makes snapshots for replicas (`snapshots/`), the one that removes keys whose time has come
//! (`expire.rs`) the one for commands that may block (`deferred.rs`) and, if wanted, the one that
//! answers for monitoring (`monitoring/`), and waits until it is told to stop.
//!
//! Deliberately not here: what commands do (`engine`), what the cluster decides (`cluster`), how
//! PSYNC goes (`replication`). This crate carries out what these ask for.

mod accept;
mod bus;
mod check;
mod crash;
mod deferred;
mod descriptors;
mod disk;
mod doors;
mod excess;
mod expire;
mod facts;
mod feed;
mod follow;
mod halt;
mod handover;
mod host;
mod information;
mod io;
mod logging;
mod migrate;
mod monitoring;
mod oom_score;
mod outgoing;
mod pace;
mod persistence;
mod priority;
mod purge;
mod rates;
mod server;
mod settings;
mod share;
mod shutdown;
mod slot_export;
mod slot_import;
mod snapshots;
mod socket;
mod sources;
mod start;
mod stream;
mod supervisor;
mod syslog;
mod time;
mod title;
mod tls;
mod users;

pub use information::{CalledAs, NO_SENTINEL};
pub use persistence::CommandTrial;
pub use start::{StartError, VERSION, run};
pub use tessera_engine::COMPATIBLE_VERSION;
