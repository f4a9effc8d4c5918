//! A node of the cluster as a state machine without I/O.
//!
//! The contract is four calls. The driver owns the sockets, the clock, the random seed and the
//! file:
//! - [`Cluster::handle`] takes an [`Event`], [`Cluster::command`] a CLUSTER subcommand;
//! - [`Cluster::poll_batch`] gives what is to be done: drain it after each of the two;
//! - [`Cluster::next_timeout`] says when to call `handle` with [`Event::Tick`] at the latest.
//!
//! Here are membership and gossip, failure detection, elections, the ownership of slots,
//! manual failover, in-sync sets, voters, shared settings, autopilot, the CLUSTER commands, the bus
//! codec ([`bus`]) and nodes.conf.
//!
//! Each of these concerns is a module that keeps its own state, and whose handlers borrow what they
//! change. They neither send packets nor call each other. Only `core/` has the whole node: it takes
//! events and commands, asks the handlers, and acts on the outcomes that they give.
//!
//! | subject | where |
//! | --- | --- |
//! | the Paxos register that decides in-sync sets, voters and shared settings | `register/` |
//! | a shard's in-sync set and leadership | `in_sync/` |
//! | whether a shard can be durable, and the switch | `in_sync/mode.rs`, `in_sync/ending.rs` |
//! | the restart from the best copy; far replicas | `in_sync/salvage.rs`, `distance.rs` |
//! | whose majority counts; `Nodes::is_quorum` applies the rule in force | `voters/` |
//! | shared settings, which are an opaque map here | `settings/` |
//! | autopilot: one voter collects reports, asks `tessera-plan` and sends orders | `core/autopilot/` |
//! | the versioned entries of slots that have moved | `ownership/` |
//! | the handover that ends a move, whose steps each shard commits | `core/handover/`, `in_sync/slots.rs` |
//! | moves to and from Redis and Valkey, by config epoch | `ownership/by_epoch/` |
//! | slots that move key by key | `ownership/open_slots.rs` |
//! | keys left in other nodes' slots | `ownership/orphaned_keys.rs` |
//! | who is believed on the bus; unverified nodes | `admission/`, `unverified.rs` |
//! | copies of a node, and nodes that a recovery has removed | `core/identity.rs` |
//! | primaries that restart without data; data that is set aside | `lost_data.rs`, `only_copy.rs` |
//! | impaired nodes | `fitness.rs` |
//!
//! A new packet needs a `Body` and a `MessageType` in `bus/mod.rs`, cases in `encode.rs`,
//! `decode.rs` and `core/receive.rs`, and an [`Effect`] if the driver must act.
//!
//! Deliberately not here: sockets, files, threads, any clock or random source, keys.

mod admission;
mod attention;
mod autopilot;
mod backoff;
pub mod bus;
mod catch_up;
mod client_address;
mod config;
mod context;
mod core;
mod describe;
mod digest;
mod distance;
mod effect;
mod election;
mod epochs;
mod event;
mod failure;
mod fitness;
mod forgotten;
mod gossip;
mod in_sync;
mod links;
mod lost_data;
mod manual_failover;
mod membership;
mod node;
mod nodes;
mod nodes_conf;
mod only_copy;
mod outbox;
mod ownership;
mod progress;
mod rediscovery;
mod register;
mod replica_migration;
mod rng;
mod routing;
mod settings;
mod slot_sets;
mod state;
mod status;
mod table;
#[cfg(test)]
mod testing;
mod unverified;
mod versioned;
mod view;
mod vote;
mod voters;

pub use crate::core::{
    CannotTake, Claims, Cluster, ClusterFigures, CommandContext, CommandError, Keyspace, Member,
    OUTDATED, Release, ReleaseProgress, SlotCheck, SlotContent, Snapshot,
};
pub use admission::Guard;
pub use autopilot::{
    AUTOPILOT_KEY, AutopilotConfig, AutopilotState, AutopilotStatus, DataRequest, DataStatus,
    Export, OPERATOR_PAUSE, SlowTransfer,
};
pub use client_address::{ClientAddress, ClientWay};
pub use config::{ClusterConfig, PreferredEndpoint, WantedVoters};
pub use effect::{Batch, Effect, LogLevel, LogTopic, NodesConf, SaveWay};
pub use event::{Event, LinkDownReason, LinkId, Now, PrimaryLink};
pub use in_sync::{AutoRule, SyncFlaw, SyncLoss, SyncState, SyncStatus};
pub use nodes_conf::NodesConfError;
pub use settings::{
    ChangeError, Edit, OWN_TICKET, Revision, SettingsFileError, SettingsKey, SettingsSave,
};
pub use tessera_plan::shape::Hindrance;
pub use tessera_plan::{Memory, SlotUsage};
pub use versioned::Unreadable;
pub use view::{ClusterState, FailReason, NodeView, RoutingView, ViewRole};
pub use voters::{Electorate, VoterRule};
