//! Everything outside of the engine, as commands need it: one trait for each subject.
//!
//! No method has a default. So a new one must be written for the simulator too.

mod cluster;
mod migration;
mod persistence;
mod process;
mod replication;
mod sentinel;
mod settings;
mod threads;

pub use cluster::ClusterHost;
pub use migration::MigrationHost;
pub use persistence::{
    AofStatus, BackgroundSave, Health, LoadStatus, PersistenceHost, PersistenceStatus, SaveStatus,
    SetAsideStatus,
};
pub use process::{
    CertificateStatus, CpuTime, DebugRequest, DurableStatus, HostStatus, ProcessHost, Rates,
    ShutdownMode,
};
pub use replication::{
    FailoverPhase, FailoverRequest, Level, PrimaryStatus, Promise, ReplicaStatus, Replication,
    ReplicationHost,
};
pub use sentinel::SentinelHost;
pub use settings::{ConfigChange, SettingsError, SettingsHost};
pub use threads::ThreadHost;

/// The server crate, as commands see it. Nothing here blocks for long, unless it says that it is
/// called with nothing locked.
pub trait Host:
    ClusterHost
    + MigrationHost
    + ReplicationHost
    + PersistenceHost
    + ThreadHost
    + SentinelHost
    + SettingsHost
    + ProcessHost
    + Send
    + Sync
{
}
