//! Clusters under faults, in the simulator: a file for each kind of fault or proof.

mod night;

mod autopilot;
mod better_replica;
mod closed_log;
mod compact;
mod cutover;
mod data;
mod durable;
mod failover;
mod formation;
mod key_by_key;
mod key_faults;
mod last_step;
mod lost_data;
mod migration;
mod open_slots;
mod refused;
mod replacement;
mod replay;
mod seeds;
mod sentinel;
mod voters;
mod whole_slots;

/// The system's allocator would take a tenth of a run's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
