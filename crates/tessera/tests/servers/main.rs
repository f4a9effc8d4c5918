//! Real servers, alone and as clusters: a folder for each subject.
//!
//! One program, since each would hold the whole server, and since most of these tests wait.

#[path = "../common/mod.rs"]
mod common;

mod autopilot;
mod backup;
mod clients;
mod cluster;
mod dashboard;
mod deployment;
mod durable;
mod memory;
mod network;
mod observability;
mod persistence;
mod process;
mod production;
mod proxy;
mod replication;
mod scripting;
mod security;
mod sentinel;
mod sick;
mod slots;
mod spill;
mod tools;
mod types;
mod up;
mod verify;
mod voters;
