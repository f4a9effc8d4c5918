//! Commands: the table that describes them, their handlers, and what they run on.
//!
//! How it works: [`Engine::prepare`] finds a request's entry in the command table and where its
//! first key belongs; [`Engine::execute`] checks what must hold (arity, authentication, role, slot
//! ownership), locks the slots of its keys, runs the handler and appends the write to the log under
//! the same locks. The `server` crate parses, batches, prefetches between the two steps, and sends
//! what stands in the reply.
//!
//! Every command is one entry of a `COMMANDS` table beside its handler, in `commands/`.
//!
//! Deliberately not here: sockets, threads, files, clocks. The time is an argument; what a command
//! needs of the outside goes through the trait [`Host`].

mod acl;
mod admission;
mod args;
mod arguments;
mod blocking;
mod chores;
mod client_memory;
mod clients;
mod command;
mod command_words;
pub mod commands;
mod container;
mod cx;
mod db;
mod deferred;
mod durable;
mod engine;
mod evict;
mod execute;
mod expire;
mod fail;
mod fields;
mod foreign;
pub mod hll;
mod host;
mod metrics;
mod migration;
mod missing;
mod not_applied;
mod notify;
mod observe;
mod outbox;
mod pause;
mod pubsub;
mod redirect;
mod replica_keys;
mod script;
mod session;
mod slot_migration;
mod stats;
mod syntax;
mod to_primary;
mod tracking;
mod transaction;
mod turn;
mod typed;
mod unit;
mod wide;

pub use acl::Users;
pub use args::Args;
pub(crate) use blocking::deadline_in_ms;
pub use blocking::{Answer, Blocked, Served, Waiter, deadline_in_seconds};
pub use client_memory::{EvictedClients, client_memory_limit};
pub use clients::{AckWait, ClientFilter, ClientInfo, ClientKind, ClientNames, Clients, UNBLOCKED};
pub use command::{Command, Flags, Group, Handler, KeyPlace, Keys, Role};
pub use command_words::{Categories, KeyUse};
pub use commands::COMPATIBLE_VERSION;
pub use commands::{WITHOUT_AOF, reply_to_wait};
pub use cx::{Cx, Level, Outcome, Park, Promise};
pub use db::{Db, Key, deletion};
pub use deferred::Deferred;
pub use engine::{Engine, EngineOptions, Mode};
pub use evict::Room;
pub use execute::Prepared;
pub use expire::{ExpireCursor, Expired};
pub use fail::{Done, Fail};
pub use host::{
    AofFacts, BackgroundSave, CertificateFacts, ConfigChange, CpuTime, DebugRequest, Facts,
    FailoverPhase, FailoverRequest, Health, Host, LoadFacts, PersistenceFacts, PrimaryFacts, Rates,
    ReplicaFacts, Replication, SaveFacts, ShutdownMode,
};
pub use metrics::{Exposition, Metric, MetricKind, MetricValue, Metrics, Unit};
pub use migration::{LargeParcel, Login, Migration, Packed, Parcel, Piece, Undelivered};
pub use not_applied::{Cause, NotApplied};
pub use notify::{Event, EventClass, EventSink};
pub use observe::peak::RecentPeak;
pub use observe::slot_use::{Metered, SlotCall, SlotUse};
pub use observe::{FinishedCall, Limits, WaitingCall};
pub use pause::PauseKind;
pub use pubsub::{Delivery, Fanout, Kept, Mail, PubSub, Subscriber};
pub use script::StagedLibraries;
pub use session::{ReplyMode, Session};
pub use slot_migration::{
    Holder, ImportTask, Operation, Phase, SILENT, SlotFilter, SlotHold, SlotMigration,
    SlotMigrations, SlotSource, SourceEnd, SourceEvent, SourceOrder, SourceView, Status,
    TargetWord, Untold, may_lack,
};
pub use stats::{CommandStats, Runs, Stats, ThreadStats};
pub use turn::{Beside, Stopwatch, Turn};
pub use typed::FoundAs;
