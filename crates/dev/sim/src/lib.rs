//! The deterministic simulator over the cluster core, and over data that is replicated.
//!
//! A [`Simulation`] holds hosts, each with at most one process (a `Cluster`) and a disk (its
//! nodes.conf), a network with TCP's semantics (what is sent over a connection arrives in order, or
//! the connection goes down) and a queue of what happens next on virtual time. Everything follows
//! from one seed: delays, faults, ticks. Packets go through the real codec.
//!
//! A run may have data ([`Setup::resumed_with_data`]): then each process has the real engine, log
//! and replication, clients write, and an oracle compares what they were promised with what they
//! see (`data/mod.rs`). Otherwise an offset stands for the data (`replication.rs`), which is
//! several times as fast.
//!
//! After every step the invariants in [`invariants`] are checked. [`faults`] makes a run unkind.
//! [`Simulation::arm`] ties a fault to a step of a slot handover, and [`Marks`] counts rare paths.
//!
//! Deliberately not here: real time, threads, the server's drivers of sockets and files.

mod autopilot;
mod batches;
mod checks;
mod connections;
mod data;
mod disks;
mod domains;
mod effects;
pub mod faults;
pub mod invariants;
mod marks;
mod net;
mod process;
mod replication;
mod rng;
mod settings;
mod setup;
mod sickness;
mod simulation;
mod steps;

pub use checks::{require_checks, waive_checks};
pub use data::oracle::{Counts, Cutover, Rule, Violation};
pub use data::{Bug, CacheFigures, CacheOptions, Call, DataOptions, Workload};
pub use disks::DiskImage;
pub use domains::Outage;
pub use marks::{Mark, Marks};
pub use net::{HostId, Plane};
pub use process::SaveFault;
pub use rng::Rng;
pub use setup::Setup;
pub use sickness::Sickness;
pub use simulation::{Simulation, Traffic};
pub use steps::{Parties, Step};
