//! Real servers, alone and as clusters: a file for each subject.
//!
//! One program, since each would hold the whole server, and since most of these tests wait.

#[path = "../common/mod.rs"]
mod common;

mod addresses;
mod admin;
mod autopilot;
mod backup;
mod bus_secret;
mod chart;
mod client_memory;
mod cluster;
mod counters;
mod crashes;
mod dashboard;
mod data_files;
mod durable;
mod failover;
mod faults;
mod files;
mod firewall;
mod full_cache;
mod full_sync;
mod gauges;
mod hostile;
mod image;
mod lost_data;
mod maintenance;
mod module_dialects;
mod module_memory;
mod modules;
mod monitoring;
mod network;
mod observing;
mod order;
mod packaging;
mod persistence;
mod pipelines;
mod planned_failover;
mod production;
mod proxy;
mod pubsub;
mod replication;
mod script_undo;
mod scripts;
mod secrets;
mod sentinel;
mod server;
mod slot_clients;
mod slot_faults;
mod slot_imports;
mod slot_migrations;
mod slot_pieces;
mod slot_stats;
mod slot_values;
mod start;
mod tls;
mod tls_files;
mod tls_nodes;
mod up;
mod up_machine;
mod users;
mod verify;
mod voters;
mod waiting;
