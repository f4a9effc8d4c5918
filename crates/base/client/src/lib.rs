//! The client's side of RESP, for any server that speaks it.
//!
//! The reply parser turns bytes into [`Reply`] values and does no I/O. [`Connection`] sends
//! commands and waits for replies over TCP, a unix socket or TLS. [`Client`] is a connection with a
//! timeout that treats an error reply as an error. [`cluster`] has the client for whole clusters.
//!
//! Deliberately not here: terminals and argument parsing.

mod client;
pub mod cluster;
mod connection;
mod interrupt;
mod reply;
pub mod snapshot;

pub use client::{Client, ClientError, info_field, restore_functions};
pub use connection::{
    Address, ConnectOptions, Connection, Fault, auth_command, encode, reason, resolve, tls_session,
    without_login,
};
pub use interrupt::Interrupts;
pub use reply::{Malformed, Redirection, Reply, ReplyParser, without_arguments};
