//! Tools on the client's side.
//!
//! [`console`] is the client for people and scripts. [`up`] runs a whole cluster on one machine.
//! Both use the protocol only, so they work with any server that speaks it. [`health`] asks
//! a server's port for monitoring. [`check`] looks at data files. [`bench`] measures a server
//! under load. [`dashboard`] is the command line of the view in a browser. [`chart_secrets`] is a
//! Job of the Helm chart.
//!
//! Deliberately not here: the server itself.

// It comes first, so that its macros replace the standard ones in all other modules.
#[macro_use]
mod output;

pub mod bench;
pub mod chart_secrets;
pub mod check;
pub mod console;
pub mod dashboard;
pub mod health;
mod init;
mod secret;
pub mod table;
pub mod up;

pub use console::session::Disk;

pub use console::screen::print;

/// The `maxmemory-auto-percent` of so many nodes that share a host.
fn memory_percent(nodes: usize) -> usize {
    (100 / nodes.max(1)).max(1)
}
