//! Runs commands: sessions, admission, locks, transactions, scripts and everything that waits.
//!
//! [`Engine::prepare`] finds a request's entry in the command table, and the place of its first
//! key. One client's commands on keys then run as a [`Pipeline`], which locks their slots, runs the
//! handlers and logs all writes in one append. GET and SET skip their handlers (`exec/plain.rs`). A
//! command that must wait, be redirected or be observed, or that has no keys, takes the general
//! way, [`Engine::execute`].
//!
//! # Layout
//! All folders share [`Engine`], which owns the state of each, the client's [`Session`], a call's
//! [`Cx`] (`context.rs`), and the node's [`Mode`]. `host/` has the traits for reaching the outside
//! world, and `handlers/` the types by which the crates above pass their [`Handlers`] in.
//!
//! The other folders import only from those below them. Each keeps its state in one struct. Code
//! that spans folders takes `&Engine`, or is in an `impl Engine` block.
//!
//! | layer | subject |
//! | --- | --- |
//! | `exec/` | admission, redirection, locking, transactions, forwarded requests |
//! | `script/` | running scripts and functions |
//! | `wait/` | blocking commands, pauses, backup cuts, commits, deferred work |
//! | `observe/` | SLOWLOG, MONITOR, latency, hot keys, the load of slots |
//! | `migration/` | the moves of keys and slots that are under way |
//! | `push/` | pub/sub, invalidations, maintenance notifications |
//! | `keys/` | key access, expiry, eviction, tentative writes |
//! | `indexes/` | the search catalog, and the state of the indexes |
//! | `client/` | the client registry, accounts, shared settings |
//! | `notify/` | keyspace events, and messages that are held back |
//!
//! # Where to add something
//! | what | where |
//! | --- | --- |
//! | a reply that waits | a [`Park`]; for a commit, `Session::depends` (`wait/durable.rs`) |
//! | work that may block | a `Task` in `wait/deferred.rs` |
//! | a push message | `Engine::publish`, or a `Kind` in `push/pubsub/fanout.rs` |
//! | special routing on the proxy port | a [`Route`], implemented in `tessera-proxy` |
//! | a LATENCY event | `note_delay` on [`Observed`]; its advice goes in `tessera-commands` |
//!
//! The proxy port's commands are admitted in `exec/proxied.rs`, and their parts run in
//! `exec/forwarded/`. Those may leave tentative writes, so code that saves or drops data outside a
//! command must use `Engine::enter_exclusive`, which rolls them back. Ordinary commands look at
//! intents only if their slot may have one.
//!
//! A value may *link* to other keys, as a time series does to the destinations of its rules. In a
//! cluster they share its slot. Callers that cannot give way lock them first (`keys/links.rs`).
//!
//! # Locks
//! ARCHITECTURE.md has the main order. These have rules of their own, and nothing else is locked
//! while any other is held.
//!
//! | lock | rule |
//! | --- | --- |
//! | cluster core | EXEC keeps it between subcommands that edit slots, under the exclusive global lock. SETSLOT then inspects migrations, which is safe because no other command is running. |
//! | copy count | It counts the old parts of a module's value, and comes after the slot and before the log. |
//! | subscribers | The order is channel shard, patterns, thread queue. Slots may already be locked. |
//! | slot usage | The order is `carrying`, then a thread's counters. |
//! | slot migrations | The order is slots being deleted or tasks, jobs, job status, cluster core. |
//! | search | A part of the feed comes before the global lock, and before an index's own locks. Those are never held together with a slot. |
//!
//! Slots are locked out of order only with a bounded wait on one side: for a script's undeclared
//! keys (`script/reach.rs`), and while a slow script yields. Background threads therefore use
//! `lock_or_yield`.
//!
//! Deliberately not here: what single commands do, and sockets, threads, files and clocks. The time
//! is an argument, and everything else outside is reached through the trait [`Host`].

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
