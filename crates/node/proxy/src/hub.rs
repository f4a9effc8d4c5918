//! The state that the tasks of a thread share: the time, the clients, and who runs next.

use crate::cancellation::Cancellation;
use crate::link::{Arrived, Lane, Links};
use crate::listen::Interests;
use crate::pop_queue::PopQueue;
use crate::transaction::batch::{Credit, Pace};
use crate::{Effect, JobResult, LinkId, Withdrawal};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use tessera_cluster::RoutingView;
use tessera_config::Config;
use tessera_engine::Engine;
use tessera_memory::Reservation;
use tessera_peer::wire::{Name, Note, TransactionId, Unsettled, Verb};
use tessera_slot::{Millis, NodeId, Slot};

/// The least time for which a command waits for a shard by default, in milliseconds.
const LEAST_TIMEOUT: u64 = 10_000;

pub(crate) type Future = Pin<Box<dyn std::future::Future<Output = ()> + Send>>;
pub(crate) type TaskId = usize;

/// The state that a task shares with its thread. Only that thread locks it, never across an
/// `await`.
pub(crate) struct Shared {
    pub(crate) engine: Arc<Engine>,
    pub(crate) thread: usize,
    pub(crate) hub: Mutex<Hub>,
}

impl Shared {
    pub(crate) fn hub(&self) -> MutexGuard<'_, Hub> {
        self.hub.lock()
    }
}

/// A key that a client watches.
#[derive(Clone, Copy)]
pub(crate) struct Watch {
    pub(crate) node: NodeId,
    pub(crate) link: LinkId,
}

/// A client of the proxy port.
#[derive(Default)]
pub(crate) struct Client {
    /// It has a job, whose task is known once that has waited.
    pub(crate) is_busy: bool,
    pub(crate) task: Option<TaskId>,
    pub(crate) is_blocked: bool,
    /// They wait for the reply of its job.
    pub(crate) invalidations: Vec<Note>,
    /// When it was told to forget all keys, if it has had no job since.
    pub(crate) emptied: Option<Millis>,
    pub(crate) is_gone: bool,
    /// It is on a normal port, and is forgotten after its job.
    pub(crate) is_single: bool,
    pub(crate) cancellation: Cancellation,
    /// When its blocking command stops waiting for keys that others hold, and finds nothing.
    pub(crate) contends_until: Option<Millis>,
    pub(crate) lacks_room: bool,
    pub(crate) pace: Pace,
    /// Its keys may be ready.
    pub(crate) is_woken: bool,
    /// A node at which it may be queued cannot wake it any more.
    pub(crate) must_renew: bool,
    /// CLIENT UNBLOCK, and whether with an error.
    pub(crate) is_unblocked: Option<bool>,
    /// The node shuts down, so its job starts no further command. It is unblocked too.
    pub(crate) is_withdrawn: bool,
    pub(crate) watches: BTreeMap<Name, Watch>,
    pub(crate) interests: Interests,
    /// The slow calls that participants have reported for its job.
    pub(crate) timings: Vec<tessera_peer::wire::Timing>,
    /// The nodes that it has written to, each with one of the slots.
    pub(crate) written: BTreeMap<NodeId, Slot>,
    /// The links that are its own, or whose nodes keep a session for it.
    pub(crate) links: BTreeSet<LinkId>,
}

/// The replies that have come for a task, and its memory.
#[derive(Default)]
struct Inbox {
    /// Tickets below this one were those of earlier tasks.
    first_ticket: u64,
    arrived: Vec<(u64, Arrived)>,
    /// The bytes that the task has allocated, or was given, and has not freed.
    memory: i64,
}

pub(crate) struct Hub {
    /// The monotonic clock, and Unix time.
    pub(crate) now: Millis,
    pub(crate) unix: Millis,
    pub(crate) view: Option<Arc<RoutingView>>,
    pub(crate) config: Arc<Config>,
    config_version: u64,
    pub(crate) links: Links,
    pub(crate) clients: BTreeMap<u64, Client>,
    /// The number of pipelines that are running.
    pub(crate) pipelines: usize,
    pub(crate) credit: Credit,
    pub(crate) effects: Vec<Effect>,
    /// Invalidations that are passed on when the driver has carried out the effects so far.
    pub(crate) released: Vec<(u64, Note)>,
    /// Some primary may lack the interests of some client; and a task is seeing to that.
    pub(crate) must_listen_anew: bool,
    pub(crate) is_listening_anew: bool,
    /// The parts and decisions that a task is settling, each with its node.
    pub(crate) settling: BTreeSet<(NodeId, Unsettled)>,
    /// The blocked clients that are about to take from these keys, which span shards. Only the
    /// first of them tries.
    pub(crate) pop_queues: BTreeMap<BTreeSet<Name>, PopQueue>,
    /// When a job last ran to its end whose client had closed at once.
    pub(crate) served_with_grace_at: Millis,
    pub(crate) scripts: crate::transaction::ScriptQueue,
    /// The number of running attempts whose transactions have taken too long before.
    pub(crate) overrun_attempts: usize,
    last_transaction: TransactionId,
    /// New tasks, each with the bytes that it owns.
    pub(crate) spawned: VecDeque<(Future, usize)>,
    pub(crate) spawned_memory: usize,
    /// See [`crate::Proxy::limit_unreserved_requests`].
    pub(crate) unreserved_requests: usize,
    /// The room of the replies that the driver gets in this iteration.
    pub(crate) handed_over: Vec<Reservation>,
    /// The task that is being polled.
    pub(crate) current: TaskId,
    /// A task may stand here for no reason, or after its end.
    ready: VecDeque<TaskId>,
    pub(crate) timers: BTreeSet<(Millis, TaskId)>,
    inboxes: Vec<Inbox>,
    next_ticket: u64,
    /// The memory of all tasks, in bytes.
    task_memory: i64,
}

impl Hub {
    pub(crate) fn new(engine: &Engine, seed: u64) -> Hub {
        Hub {
            now: Millis(0),
            unix: Millis(0),
            overrun_attempts: 0,
            view: None,
            config_version: engine.config_version(),
            config: engine.config(),
            links: Links::default(),
            clients: BTreeMap::new(),
            pipelines: 0,
            credit: Credit::default(),
            effects: Vec::new(),
            released: Vec::new(),
            must_listen_anew: false,
            is_listening_anew: false,
            settling: BTreeSet::new(),
            pop_queues: BTreeMap::new(),
            served_with_grace_at: Millis(0),
            scripts: VecDeque::new(),
            last_transaction: TransactionId { coordinator: seed, number: 0 },
            spawned: VecDeque::new(),
            spawned_memory: 0,
            unreserved_requests: 1,
            handed_over: Vec::new(),
            current: 0,
            ready: VecDeque::new(),
            timers: BTreeSet::new(),
            inboxes: Vec::new(),
            next_ticket: 0,
            task_memory: 0,
        }
    }

    pub(crate) fn advance(&mut self, engine: &Engine, now: Millis, unix: Millis) {
        (self.now, self.unix) = (now, unix);
        self.handed_over.clear();
        if self.config_version != engine.config_version() {
            (self.config_version, self.config) = (engine.config_version(), engine.config());
        }
        let view = engine.host().routing();
        if view.as_ref().map(Arc::as_ptr) != self.view.as_ref().map(Arc::as_ptr) {
            let before = std::mem::replace(&mut self.view, view);
            self.note_view(engine, before.as_deref());
        }
        self.look_at_links(engine);
        while let Some(&(at, task)) = self.timers.first()
            && at <= now
        {
            self.timers.pop_first();
            self.wake(task);
        }
    }

    /// How long a command waits for a shard, in milliseconds.
    pub(crate) fn timeout(&self) -> u64 {
        match self.config.proxy.timeout {
            0 => self.config.cluster.node_timeout.saturating_mul(2).max(LEAST_TIMEOUT),
            timeout => timeout,
        }
    }

    pub(crate) fn next_transaction(&mut self) -> TransactionId {
        self.last_transaction.number += 1;
        self.last_transaction
    }

    pub(crate) fn spawn(&mut self, future: impl std::future::Future<Output = ()> + Send + 'static) {
        self.spawned.push_back((Box::pin(future), 0));
    }

    pub(crate) fn add_task(&mut self, task: TaskId, memory: usize) {
        if self.inboxes.len() <= task {
            self.inboxes.resize_with(task + 1, Inbox::default);
        }
        self.inboxes[task].first_ticket = self.next_ticket;
        self.spawned_memory -= memory;
        self.charge(task, memory as i64);
        self.wake(task);
    }

    pub(crate) fn remove_task(&mut self, task: TaskId) {
        self.inboxes[task].first_ticket = u64::MAX;
        self.inboxes[task].arrived.clear();
        self.charge(task, -self.inboxes[task].memory);
    }

    /// Adds to the memory of a task. An error in the sum ends with the task.
    pub(crate) fn charge(&mut self, task: TaskId, bytes: i64) {
        let memory = &mut self.inboxes[task].memory;
        self.task_memory += (*memory + bytes).max(0) - (*memory).max(0);
        *memory += bytes;
    }

    /// The same for a reply, unless its task has ended.
    pub(crate) fn charge_for(&mut self, (task, ticket): (TaskId, u64), bytes: i64) {
        if ticket >= self.inboxes[task].first_ticket {
            self.charge(task, bytes);
        }
    }

    /// The bytes that the tasks and the links take.
    pub(crate) fn memory(&self) -> usize {
        self.task_memory as usize + self.spawned_memory + self.links.memory
    }

    pub(crate) fn wake(&mut self, task: TaskId) {
        if self.ready.back() != Some(&task) {
            self.ready.push_back(task);
        }
    }

    pub(crate) fn next_ready(&mut self) -> Option<TaskId> {
        self.current = self.ready.pop_front()?;
        Some(self.current)
    }

    pub(crate) fn next_due(&self) -> Option<Millis> {
        let has_work = !self.handed_over.is_empty()
            || !self.ready.is_empty()
            || !self.spawned.is_empty()
            || !self.effects.is_empty();
        let timer = self.timers.first().map(|&(at, _)| at);
        [has_work.then_some(self.now), timer, self.links.next_look()].into_iter().flatten().min()
    }

    /// A number for a reply that the current task will wait for.
    pub(crate) fn new_ticket(&mut self) -> (TaskId, u64) {
        self.next_ticket += 1;
        (self.current, self.next_ticket - 1)
    }

    pub(crate) fn deliver(&mut self, (task, ticket): (TaskId, u64), arrived: Arrived) {
        if ticket >= self.inboxes[task].first_ticket {
            self.inboxes[task].arrived.push((ticket, arrived));
            self.wake(task);
        }
    }

    pub(crate) fn has_arrived(&self, ticket: u64) -> bool {
        self.inboxes[self.current].arrived.iter().any(|(own, _)| *own == ticket)
    }

    /// The bytes of the plain replies that the current task has yet to take.
    pub(crate) fn arrived_bytes(&self) -> usize {
        self.inboxes[self.current].arrived.iter().map(|(_, it)| it.reply_bytes()).sum()
    }

    /// The current task's reply with this ticket, if it has come.
    pub(crate) fn take_arrived(&mut self, ticket: u64) -> Option<Arrived> {
        let arrived = &mut self.inboxes[self.current].arrived;
        let at = arrived.iter().position(|(own, _)| *own == ticket)?;
        Some(arrived.swap_remove(at).1)
    }

    pub(crate) fn take_effects(&mut self, effects: &mut Vec<Effect>) {
        self.flush_links();
        effects.append(&mut self.effects);
    }

    /// Changes a client, and lets its task look at that.
    pub(crate) fn change_client(&mut self, id: u64, change: impl FnOnce(&mut Client)) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        change(client);
        if let Some(task) = client.task {
            self.wake(task);
        }
    }

    /// Makes all waiting clients ask again.
    pub(crate) fn renew_waits(&mut self) {
        for client in self.clients.values_mut().filter(|client| client.is_busy) {
            client.must_renew = true;
            self.ready.extend(client.task);
        }
    }

    pub(crate) fn withdraw(&mut self, withdrawal: Withdrawal) {
        for client in self.clients.values_mut().filter(|it| it.is_busy && !it.is_withdrawn) {
            if withdrawal == Withdrawal::All || client.cancellation.needs_reader() {
                (client.is_withdrawn, client.is_unblocked) = (true, Some(true));
                self.ready.extend(client.task);
            }
        }
    }

    /// A client waits in a blocking command from now on.
    pub(crate) fn block(&mut self, id: u64) {
        if let Some(client) = self.clients.get_mut(&id).filter(|client| !client.is_blocked) {
            (client.is_blocked, client.emptied) = (true, None);
            self.released.extend(client.invalidations.drain(..).map(|note| (id, note)));
            self.effects.push(Effect::Blocked(id));
        }
    }

    pub(crate) fn finish(&mut self, id: u64, result: JobResult) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        (client.is_busy, client.is_blocked, client.task) = (false, false, None);
        if client.cancellation.has_grace() {
            self.served_with_grace_at = self.now;
        }
        client.cancellation.end_command();
        self.released.extend(client.invalidations.drain(..).map(|note| (id, note)));
        if !client.is_gone {
            self.effects.push(Effect::Done { client: id, result });
        }
        if client.is_gone || client.is_single {
            self.disconnect(id);
        }
    }

    pub(crate) fn disconnect(&mut self, id: u64) {
        if self.clients.get(&id).is_some_and(|client| client.is_busy) {
            return self.change_client(id, |client| {
                client.is_gone = true;
                client.lacks_room = false;
                client.cancellation.cancel();
            });
        }
        for link in self.clients.remove(&id).into_iter().flat_map(|client| client.links) {
            match self.links.lane_of(link) {
                Some(Lane::Own { .. }) => self.close_own(link),
                _ => self.end_session(link, id),
            }
        }
    }

    /// A client watches nothing any more.
    pub(crate) fn unwatch(&mut self, id: u64) {
        let Some(client) = self.clients.get_mut(&id).filter(|it| !it.watches.is_empty()) else {
            return;
        };
        let watches = std::mem::take(&mut client.watches);
        for link in watches.values().map(|watch| watch.link).collect::<BTreeSet<_>>() {
            match self.links.lane_of(link) {
                Some(Lane::Own { .. }) => self.send_command(link, &[b"UNWATCH"], None),
                _ => self.tell(link, id, Verb::Unwatch),
            }
        }
    }
}
