//! Tests of commands against an engine without sockets, with a file for each family or subject.
//!
//! One program, since each would hold the whole engine. Tests that count memory have programs of
//! their own beside this one.

#[path = "../harness/mod.rs"]
mod harness;

mod acl;
mod bitmaps;
mod blocking;
mod bloom_filters;
mod connection;
mod coverage;
mod geo;
mod getkeys;
mod hashes;
mod held_slots;
mod hyperloglogs;
mod importing;
mod json;
mod keys;
mod lists;
mod migration;
mod moves;
mod names;
mod newer;
mod newest;
mod notify;
mod parts;
mod payloads;
mod pipelines;
mod propagation;
mod pubsub;
mod replicas;
mod roles;
mod routing;
mod scripts;
mod search;
mod search_clients;
mod server;
mod sets;
mod sort;
mod sorted_sets;
mod streams;
mod strings;
mod threads;
mod tracking;
mod transactions;
mod undo;
mod working_memory;
