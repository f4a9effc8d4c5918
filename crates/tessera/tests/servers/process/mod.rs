//! One server process: its start and its end, its limits, its files and its admin port.

mod admin;
pub(crate) mod faults;
mod files;
mod server;
mod start;
mod stopping;
