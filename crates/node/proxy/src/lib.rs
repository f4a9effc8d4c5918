//! The coordinator of the proxy port: it runs a client's commands wherever their keys are.
//!
//! Each I/O thread has one [`Proxy`]. It takes the jobs of parked clients, the bytes of its links
//! and the time. It gives [`Effect`]s. A link leads to one node, this one included, and serves all
//! clients of the thread. `tessera_peer::wire` has its messages.
//!
//! A job is an `async` function, so that a protocol reads from top to bottom. Its task is polled
//! only by [`Proxy::poll`], in a fixed order. So a run is a function of its events.
//!
//! | file | what |
//! | --- | --- |
//! | `hub.rs`, `link.rs`, `task.rs` | the state of a thread, its links, and how a job uses them |
//! | `handshake.rs`, `round_trip.rs` | the first commands of a link, and its response time |
//! | `locator.rs` | finding the owners of keys, and waiting for them |
//! | `cancellation.rs` | the commands of clients that have hung up |
//! | `forward.rs` | commands of one shard |
//! | `room.rs` | memory for the large replies of reads |
//! | `transaction/` | commands of several shards |
//! | `blocking.rs`, `pop_queue.rs`, `retired.rs` | blocking commands |
//! | `exec.rs` | WATCH and EXEC |
//! | `everywhere.rs`, `info.rs`, `scan.rs`, `slow_log.rs`, `wait.rs` | cluster-wide commands |
//! | `query/` | search commands |
//! | `access.rs` | changes of users and passwords |
//! | `listen.rs` | keyspace events, shard channels, invalidations and MONITOR |
//! | `foreign.rs` | shards that have no links |
//! | `recovery.rs` | transactions that have lost their coordinator |
//! | `upkeep.rs` | periodic work; shards that join |
//!
//! `transaction/known.rs` runs commands whose keys are known in advance, and
//! `transaction/script.rs` runs scripts. docs/internals/protocols.md has the protocols.
//!
//! Deliberately not here: sockets and clocks; the participant's side (`tessera-engine`).

mod access;
mod blocking;
mod cancellation;
mod everywhere;
mod exec;
mod foreign;
mod forward;
mod handshake;
mod hub;
mod info;
mod link;
mod listen;
mod locator;
mod pop_queue;
mod query;
mod recovery;
mod reply;
mod retired;
mod room;
mod round_trip;
mod scan;
mod slow_log;
mod task;
mod transaction;
mod upkeep;
mod wait;

pub use cancellation::GRACE;
pub use reply::{Malformed, Scanner};

use hub::{Future, Hub, Shared};
use slab::Slab;
use std::sync::Arc;
use std::task::{Context, Waker};
use task::Task;
use tessera_engine::taken_by_thread;
use tessera_engine::{Engine, Job, Route, Work};
use tessera_peer::wire::{Call, STOPPING};
use tessera_slot::{Millis, NodeId};

/// A connection of a [`Proxy`] to a node. Numbers are not used again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LinkId(pub u64);

/// An action for the driver of a [`Proxy`]. They are carried out in order.
#[derive(PartialEq, Eq, Debug)]
pub enum Effect {
    /// Connect to a node's client port, and call [`Proxy::closed`] if that fails. Bytes that are
    /// sent meanwhile wait.
    Connect {
        /// The new link.
        link: LinkId,
        /// The node; `None`: this one, where the connection has all rights without a login.
        node: Option<NodeId>,
    },
    /// Send these bytes.
    Send {
        /// The link.
        link: LinkId,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Close a link. Nothing more is reported of it.
    Close(LinkId),
    /// The same with a reset, so that its node drops the request that it is working on.
    Reset(LinkId),
    /// Send a client the first replies of its job, and call [`Proxy::resume`] when it has room.
    Output {
        /// The client's id.
        client: u64,
        /// The replies.
        bytes: Vec<u8>,
    },
    /// The client with this id waits in a blocking command.
    Blocked(u64),
    /// The job of the client with this id waits for a shard. The driver must notice a hang-up.
    Delayed(u64),
    /// A job is done.
    Done {
        /// The client's id.
        client: u64,
        /// Its result.
        result: JobResult,
    },
    /// Log a warning.
    Warn(String),
    /// Log a step in the recovery of a transaction.
    Recovery(String),
}

/// The result of a job.
#[derive(PartialEq, Eq, Debug)]
pub enum JobResult {
    /// The remaining replies.
    Replies(Vec<u8>),
    /// The argument of `Session::finish_exec`.
    Exec(Result<Vec<Option<Vec<u8>>>, Vec<u8>>),
}

impl JobResult {
    /// Whether it says only that [`Proxy::withdraw`] has kept the commands from running.
    pub fn is_withdrawn(&self) -> bool {
        match self {
            JobResult::Replies(replies) => {
                let error = reply::error(STOPPING);
                !replies.is_empty() && replies.chunks(error.len()).all(|reply| reply == error)
            }
            JobResult::Exec(Ok(_)) => false,
            JobResult::Exec(Err(error)) => {
                reply::error_text(error).is_some_and(|text| text.ends_with(STOPPING))
            }
        }
    }
}

/// The jobs that a shutdown withdraws.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Withdrawal {
    /// The commands that block on keys.
    Pops,
    /// All of them.
    All,
}

/// The coordinator of one thread.
pub struct Proxy {
    shared: Arc<Shared>,
    /// Under the same keys as the hub's states of tasks.
    tasks: Slab<Future>,
}

impl Proxy {
    /// The coordinator of the thread with this number. `seed` is a random number that no other one
    /// has. That of thread 0 also settles what this node has left open as a participant.
    pub fn new(engine: Arc<Engine>, thread: usize, seed: u64) -> Proxy {
        let hub = Hub::new(&engine, seed).into();
        let shared = Arc::new(Shared { engine, thread, hub });
        if thread == 0 {
            let task = Task::of_node(&shared);
            shared.hub().spawn(upkeep::run(task));
        }
        Proxy { shared, tasks: Slab::new() }
    }

    /// Tells the time, before the events of that time: by the monotonic clock, and by Unix time.
    pub fn advance(&mut self, now: Millis, unix: Millis) {
        self.shared.hub().advance(&self.shared.engine, now, unix);
    }

    /// Begins a client's job. It has no other. Without `has_room` it waits for [`Proxy::resume`].
    pub fn submit(&mut self, job: Job, has_room: bool) {
        let Job { caller, is_restricted, is_watching, is_single, work } = job;
        let mut hub = self.shared.hub();
        if !is_watching {
            hub.unwatch(caller.client);
        }
        let client = hub.clients.entry(caller.client).or_default();
        (client.is_busy, client.lacks_room, client.is_unblocked) = (true, !has_room, None);
        client.is_withdrawn = false;
        client.is_single = is_single;
        client.emptied = None;
        client.timings.clear();
        let task = Task { shared: Arc::clone(&self.shared), caller, is_restricted };
        let memory = work.memory();
        let job = Box::pin(async move {
            task.await_room().await;
            task.begin_command();
            let result = run(&task, &work).await;
            slow_log::note_job(&task, &work);
            task.hub().finish(task.caller.client, result);
        });
        hub.spawned_memory += memory;
        hub.spawned.push_back((job, memory));
    }

    /// The bytes that the jobs and the links' buffers take. It is exact only with the counting
    /// allocator, and nothing here depends on it.
    pub fn memory(&self) -> usize {
        self.shared.hub().memory()
    }

    /// Lets a link carry so many requests whose replies may be large before they have room.
    pub fn limit_unreserved_requests(&mut self, count: usize) {
        self.shared.hub().unreserved_requests = count;
    }

    /// A client has room for further replies.
    pub fn resume(&mut self, client: u64) {
        self.shared.hub().change_client(client, |client| client.lacks_room = false);
    }

    /// CLIENT UNBLOCK ends a client's wait, with an error or as if its time were up.
    pub fn unblock(&mut self, client: u64, is_error: bool) {
        self.shared.hub().change_client(client, |client| client.is_unblocked = Some(is_error));
    }

    /// Ends the waits of current jobs, since the node shuts down. A command that a shard may have
    /// run still gets its reply. The others fail without an effect.
    pub fn withdraw(&mut self, withdrawal: Withdrawal) {
        self.shared.hub().withdraw(withdrawal);
    }

    /// Whether a job is running, even for a client that is gone.
    pub fn has_jobs(&self) -> bool {
        self.shared.hub().clients.values().any(|client| client.is_busy)
    }

    /// A client has closed its side. Its commands still run, unless they have to wait.
    /// `has_waited`: they stood in its input during an [`Effect::Delayed`].
    pub fn hang_up(&mut self, client: u64, has_waited: bool) {
        let mut hub = self.shared.hub();
        let now = hub.now;
        hub.clients.entry(client).or_default();
        hub.change_client(client, |client| match has_waited {
            true => client.cancellation.cancel(),
            false => client.cancellation.hang_up(now),
        });
    }

    /// A client is gone. Its commands that have not started are canceled.
    pub fn disconnect(&mut self, client: u64) {
        self.shared.hub().disconnect(client);
    }

    /// Bytes have come over a link.
    pub fn received(&mut self, link: LinkId, bytes: &[u8]) {
        self.shared.hub().received(&self.shared.engine, link, bytes);
    }

    /// A link has ended, or could not be made, for this reason.
    pub fn closed(&mut self, link: LinkId, why: &str) {
        self.shared.hub().lose_link(&self.shared.engine, link, why);
    }

    /// Runs the tasks that can go on, and appends what is to be done. If that is anything, the
    /// driver does it, runs the commands of the clients that are done, and polls again.
    pub fn poll(&mut self, effects: &mut Vec<Effect>) {
        let released = std::mem::take(&mut self.shared.hub().released);
        released.iter().for_each(|(client, note)| self.shared.engine.pass_on(&[*client], note));
        let mut context = Context::from_waker(Waker::noop());
        loop {
            let mut hub = self.shared.hub();
            hub.listen_anew(&self.shared);
            while let Some((future, memory)) = hub.spawned.pop_front() {
                hub.add_task(self.tasks.insert(future), memory);
            }
            let Some(id) = hub.next_ready() else { return hub.take_effects(effects) };
            let Some(task) = self.tasks.get_mut(id) else { continue };
            let taken_apart_from_links = |hub: &Hub| taken_by_thread() - hub.links.memory as i64;
            let before = taken_apart_from_links(&hub);
            drop(hub);
            if task.as_mut().poll(&mut context).is_ready() {
                drop(self.tasks.remove(id));
                self.shared.hub().remove_task(id);
            } else {
                let mut hub = self.shared.hub();
                let growth = taken_apart_from_links(&hub) - before;
                hub.charge(id, growth);
            }
        }
    }

    /// When [`Proxy::poll`] is due without an event, by the monotonic clock.
    pub fn next_due(&self) -> Option<Millis> {
        self.shared.hub().next_due()
    }
}

async fn run(task: &Task, work: &Work) -> JobResult {
    JobResult::Replies(match work {
        Work::Calls(calls) if route_of(&calls[0]) == Route::Keys => forward::run(task, calls).await,
        // These are boxed, so that the task of a plain command stays small.
        Work::Calls(calls) => Box::pin(run_one(task, &calls[0])).await,
        Work::Exec(calls) => {
            return JobResult::Exec(Box::pin(exec::exec_in_room(task, calls)).await);
        }
        Work::Info(reply) => Box::pin(info::with_sums(task, reply.clone())).await,
        Work::Listen(changes, reply) => {
            Box::pin(listen::change(task, changes)).await;
            reply.clone()
        }
    })
}

fn route_of(call: &Call) -> Route {
    call.entry().map_or(Route::Here, |entry| Route::of(entry, call.args()))
}

/// Runs a command of any route, and gives its reply.
async fn run_one(task: &Task, call: &Call) -> Vec<u8> {
    let done = match route_of(call) {
        Route::Keys | Route::Script => return forward::one(task, call).await,
        Route::Blocking => blocking::run(task, call).await,
        Route::Watch => exec::watch(task, call).await,
        Route::Keyspace => everywhere::keyspace(task, call).await,
        Route::Scan => scan::scan(task, call).await,
        Route::RandomKey => scan::random_key(task, call).await,
        Route::Publish => everywhere::publish(task, call).await,
        Route::Search => query::run(task, call).await,
        Route::Wait => wait::run(task, call).await,
        route @ (Route::Nodes | Route::Primaries) => everywhere::run(task, call, route).await,
        Route::Here | Route::Refused => unreachable!("it is not forwarded"),
    };
    done.unwrap_or_else(|failure| task.reply_to(&failure))
}
