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

pub mod client;
mod client_info;
pub mod context;
mod engine;
pub mod exec;
pub mod handlers;
mod host;
pub mod indexes;
mod iteration;
pub mod keys;
pub mod migration;
mod mode;
mod notify;
pub mod observe;
pub mod push;
pub mod script;
mod session;
pub mod stats;
pub mod wait;

pub use client::acl::Acl;
pub use client::acl::certificate::log_in_by_certificate;
pub use client::acl::own::config_users;
pub use client::memory::{EvictedClients, client_memory_limit};
pub use client::output_limit::Excess;
pub use client::peak::RecentPeak;
pub use client::registry::{
    AckWait, ClientActivity, ClientBuffers, ClientFilter, ClientInfo, ClientKind, ClientNames,
    ClientOptions, ClientSocket, ClientTransaction, ClientWait, Clients, UNBLOCKED,
};
pub use client::remote::{Job, Work};
pub use client::shared::SharedSettings;
pub use client::shared::apply::{apply_shared, retry_shared, set_own_directive};
pub use client::shared::saved::SavedSettings;
pub use context::{Cx, Outcome, Park};
pub use engine::{Engine, EngineOptions};
pub use exec::execute::Prepared;
pub use exec::follow::{give_up_copy, primary_link};
pub use exec::lookahead::{KeyRange, Lookahead};
pub use exec::not_applied::{Cause, NotApplied};
pub use exec::pipeline::Pipeline;
pub use exec::request_kind::RequestKind;
pub use exec::route::{Route, changes_access};
pub use exec::transaction::conditions::ExecCondition;
pub use exec::transaction::order;
pub use handlers::Handlers;
pub use handlers::entry::{CommandEntry, Handler, checked};
pub use handlers::renamed::check_renamed;
pub use host::{
    AofStatus, BackgroundSave, CertificateStatus, ClusterHost, ConfigChange, CpuTime, DebugRequest,
    DurableStatus, FailoverPhase, FailoverRequest, Health, Host, HostStatus, Level, LoadStatus,
    MigrationHost, PersistenceHost, PersistenceStatus, PrimaryStatus, ProcessHost, Promise, Rates,
    ReplicaStatus, Replication, ReplicationHost, SaveStatus, SentinelHost, SetAsideStatus,
    SettingsError, SettingsHost, ShutdownMode, ThreadHost,
};
pub use indexes::current::{ABANDONED, timeout_error};
pub use indexes::job::{Driver, Interruption};
pub use indexes::memory::{Handover, UNRESERVED_BYTES};
pub use indexes::{GatherTurn, Indexes};
pub use iteration::{Hooks, Iteration, Stopwatch};
pub use keys::KeyRemoval;
pub use keys::db::{Db, Key, deletion};
pub use keys::evict::{Room, make_room, make_room_in_background};
pub use keys::expire::{ExpireCursor, Expired, expire_cycle};
pub use keys::replica_keys::ReplicaKeys;
pub use keys::typed::FoundAs;
pub use migration::Migrations;
pub use migration::atomic::Login as MigrationLogin;
pub use migration::atomic::task::{end_task, source_of};
pub use migration::atomic::{
    ImportTask, NoSource, Operation, Phase, SILENT, SlotHold, SlotMigration, SlotMigrations, Status,
};
pub use migration::by_key::{
    Doubts, LargeParcel, Login, Migration, Packed, Parcel, Piece, Undelivered,
};
pub use migration::planned::{PlannedMoves, functions_for_target};
pub use migration::transfers::{Transfer, TransferId, Transfers};
pub use mode::Mode;
pub use notify::events::{Event, EventClass, EventSink, publish_event};
pub use observe::slot_figures::SlotSurveyor;
pub use observe::slot_use::{Metered, SlotCall, SlotUse};
pub use observe::spanning::ScriptRun;
pub use observe::{FinishedCall, Limits, Observed, WaitingCall};
pub use push::Push;
pub use push::maintenance::Departure;
pub use push::pubsub::{Delivery, Fanout, Kept, Mail, PubSub, Subscriber};
pub use push::tracking::Tracking;
pub use script::functions::{load_library, stage_library};
pub use script::slow::is_busy;
pub use script::worker::free_outdated_interpreters;
pub use script::{Functions, ScriptStep, Scripting, Scripts, StagedLibraries, SuspendedScript};
pub use session::{ReplyMode, Session, SharedReply};
pub use stats::{CommandStats, Runs, Stats, ThreadStats};
pub use tessera_store::taken_by_thread;
pub use wait::Waits;
pub use wait::blocking::{
    Blocked, Blocking, DelayedReply, Served, Waiter, deadline_in_ms, deadline_in_seconds,
};
pub use wait::cleanup::CleanupQueue;
pub use wait::deferred::{Deferred, Progress, advance, carry_out};
pub use wait::pause::{Pause, PauseKind};
