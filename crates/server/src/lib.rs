//! The server: everything that touches the environment.
//!
//! How it works: [`run`] reads the configuration, starts the I/O threads (`io/`), the control
//! thread with the cluster bus (`bus/`), the thread that follows a primary (`follow/`), the one
//! that makes snapshots for replicas (`snapshots/`), the one that removes keys whose time has come
//! (`expire.rs`) the one for commands that may block (`deferred.rs`) and, if wanted, the one that
//! answers for monitoring (`monitoring/`), and waits until it is asked to stop.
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
mod server;
mod system;

pub use persistence::CommandTrial;
pub use process::start::{StartError, run};
pub use process::usage::{CalledAs, NO_SENTINEL};
pub use system::VERSION;
pub use tessera_engine::COMPATIBLE_VERSION;
