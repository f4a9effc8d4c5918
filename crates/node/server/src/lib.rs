//! The server: everything that touches the environment.
//!
//! How it works: [`run`] reads the configuration, starts the threads, and waits until it is asked
//! to stop. The threads serve clients (`io/`), drive the cluster bus (`bus/`), receive a primary's
//! log (`replication/`), write snapshots and files (`persistence/`), expire keys and run commands
//! that may block (`background/`), and serve metrics (`monitoring/`). In the Sentinel role one
//! more watches other servers (`sentinel/`).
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
