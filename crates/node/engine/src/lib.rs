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

mod client;
pub mod commands;
mod engine;
mod exec;
mod host;
mod indexes;
mod keys;
mod migration;
mod mode;
mod observe;
mod peer;
mod push;
mod script;
pub mod search;
mod table;
mod types;
mod wait;

pub use client::acl::certificate::log_in_by_certificate;
pub use client::acl::lines::config_users;
pub use client::acl::{Acl, Users, UsersError};
pub use client::memory::{EvictedClients, client_memory_limit};
pub use client::output_limit::Excess;
pub use client::registry::{
    AckWait, ClientActivity, ClientBuffers, ClientFilter, ClientInfo, ClientKind, ClientNames,
    ClientOptions, ClientSocket, ClientTransaction, ClientWait, Clients, UNBLOCKED,
};
pub use client::remote::{Job, Work};
pub use client::session::{ReplyMode, Session, SharedReply};
pub use client::shared::SharedSettings;
pub use client::shared::apply::{apply_shared, retry_shared, set_own_directive};
pub use client::shared::saved::SavedSettings;
pub use commands::human_bytes;
pub use commands::{WITHOUT_AOF, reply_to_wait};
pub use engine::{Engine, EngineOptions};
pub use exec::apply::{Applied, Applier, ApplyHooks, Halt, StreamCommand};
pub use exec::cluster_effects::{EffectHost, apply_effect, end_inherited_imports};
pub use exec::context::{Cx, Outcome, Park};
pub use exec::deletion::Deletion;
pub use exec::execute::Prepared;
pub use exec::follow::{give_up_copy, primary_link};
pub use exec::iteration::{Hooks, Iteration, Stopwatch};
pub use exec::lookahead::{KeyRange, Lookahead};
pub use exec::not_applied::{Cause, NotApplied};
pub use exec::pipeline::Pipeline;
pub use exec::purpose::Purpose;
pub use exec::route::{Route, changes_access};
pub use exec::transaction::conditions::ExecCondition;
pub use exec::transaction::order;
pub use exec::walk::{Encoding, Extent, Head, Moment, Walk, WalkError, WalkPlan};
pub use host::{
    AofStatus, BackgroundSave, CertificateStatus, ClusterHost, ConfigChange, CpuTime, DebugRequest,
    DurableStatus, FailoverPhase, FailoverRequest, Health, Host, HostStatus, Level, LoadStatus,
    MigrationHost, PersistenceHost, PersistenceStatus, PrimaryStatus, ProcessHost, Promise, Rates,
    ReplicaStatus, Replication, ReplicationHost, SaveStatus, SentinelHost, SetAsideStatus,
    SettingsError, SettingsHost, ShutdownMode, ThreadHost,
};
pub use indexes::Search;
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
    DISCONNECTED, ExportHost, ExportLimits, ExportNews, ImportTask, NoSource, Operation, Outbox,
    Phase, REPLACED, SILENT, SlotExport, SlotHold, SlotMigration, SlotMigrations, SourceEnd,
    Status, TargetWord,
};
pub use migration::by_key::{
    Doubts, LargeParcel, Login, Migration, Packed, Parcel, Piece, Undelivered,
};
pub use migration::planned::{PlannedMoves, functions_for_target};
pub use migration::transfers::{Transfer, TransferId, Transfers};
pub use mode::Mode;
pub use observe::metrics::families::expose;
pub use observe::metrics::{Exposition, Metric, MetricKind, MetricValue, Metrics, Unit, metrics};
pub use observe::peak::RecentPeak;
pub use observe::slot_figures::SlotSurveyor;
pub use observe::slot_use::{Metered, SlotCall, SlotUse};
pub use observe::spanning::ScriptRun;
pub use observe::stats::{CommandStats, Runs, Stats, ThreadStats};
pub use observe::{FinishedCall, Limits, Observed, WaitingCall};
pub use peer::forwarding::{ForwardedBytes, Forwarding};
pub use peer::transactions::{Transactions, UnreadableRecord};
pub use peer::wire;
pub use push::Push;
pub use push::events::{Event, EventClass, EventSink, publish_event};
pub use push::maintenance::Departure;
pub use push::pubsub::{Delivery, Fanout, Kept, Mail, PubSub, Subscriber};
pub use push::tracking::Tracking;
pub use script::functions::{load_library, stage_library};
pub use script::slow::is_busy;
pub use script::worker::free_outdated_interpreters;
pub use script::{Functions, ScriptStep, Scripting, Scripts, StagedLibraries, SuspendedScript};
pub use table::COMPATIBLE_VERSION;
pub use table::args::Args;
pub use table::categories::{Categories, KeyUse};
pub use table::command::{Command, Flags, Group, Handler, KeyPlace, Keys, Role};
pub use table::error::{Done, Fail};
pub use table::rights::Rights;
pub use tessera_store::taken_by_thread;
pub use types::list::ListMove;
pub use types::sorted_set::{SortedSetEnd, SortedSetMove};
pub use types::stream::{READ_OPTIONS_WITH_VALUE, ReadBudget};
pub use types::{hll, modules};
pub use wait::Waits;
pub use wait::blocking::{
    Blocked, Blocking, DelayedReply, Served, Waiter, deadline_in_ms, deadline_in_seconds,
};
pub use wait::cleanup::CleanupQueue;
pub use wait::deferred::{Deferred, Progress, advance, carry_out};
pub use wait::pause::{Pause, PauseKind};
