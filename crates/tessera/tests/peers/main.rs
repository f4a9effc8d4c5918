//! Tessera beside other servers and their clients: Redis 7.0, Valkey and Sentinel.
//!
//! One program, so that its tests, which mostly wait, wait side by side.

#[path = "../common/mod.rs"]
mod common;

mod bus_password;
mod bus_secret;
mod client_filters;
mod databases;
mod durable;
mod fix;
mod key_misses;
mod mixed;
mod newer_commands;
mod observing;
mod operators;
mod pubsub;
mod redis8;
mod redis_cli;
mod reshard;
mod sentinel;
mod sentinel_password;
mod sentinel_role;
mod takeover;
mod types;

use common::eventually;
use tessera_testkit::Server;

/// Waits until both are at the same offset.
#[track_caller]
fn await_same_offset(primary: &Server, replica: &Server) {
    eventually("the same offset", || {
        let [first, second] = [primary, replica]
            .map(|server| server.wire().info("replication", "master_repl_offset"));
        if first == second { Ok(()) } else { Err(format!("{first} and {second}")) }
    });
}
