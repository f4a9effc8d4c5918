//! The cluster bus: the driver of [`tessera_cluster::Cluster`].
//!
//! [`ClusterHandle`] is shared with the other threads: CLUSTER commands run on the core under its
//! mutex, on the I/O thread that they come in on. The core's effects go, in order, to the control
//! thread (`control/`), which alone writes nodes.conf and owns the links (`link.rs`). A command
//! whose effects must be carried out before its reply parks its client until then.
//!
//! Votes and claims reach the disk before anything is sent. Effects that need the exclusive global
//! lock, such as a promotion, run on another thread (`apply.rs`), and data commands wait meanwhile.

mod apply;
mod control;
mod core_lock;
mod directives;
mod file;
mod filter;
mod journal;
mod link;
mod log;
mod moves;
mod published;
mod pulse;
mod secret;
mod settings_file;
mod strangers;

use crate::server::commit::SharedGate;
use arc_swap::ArcSwapOption;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use tessera_cluster::{
    Batch, Cluster, ClusterFigures, ClusterState, CommandContext, Effect, Event, FailReason,
    LinkId, RoutingView, SyncStatus,
};
use tessera_config::Config;
use tessera_engine::{
    ClientInfo, ClientKind, DelayedReply, Engine, Mode, Outcome, Park, SlotMigration,
};
use tessera_resp::{Reply, Value};
use tessera_slot::{Millis, NodeId, Slot, SlotSet};
use tokio::sync::Notify;

pub(crate) use control::Control;
use core_lock::CoreLock;
pub(crate) use directives::cluster_config;
pub(crate) use file::NodesFile;
use pulse::Pulse;
pub(crate) use settings_file::SettingsFile;

/// The next work of the control thread.
enum Work {
    Batch(Box<Batch>),
    /// The reply to a command, which waits until what comes before it in the queue is done.
    Reply(Arc<ClientInfo>, Value),
    /// The reply to a transaction.
    DelayedReply(Arc<ClientInfo>, DelayedReply),
    /// The keys of a failed import of slots are to be deleted.
    CleanUp(Arc<SlotMigration>),
}

impl Work {
    fn effects(&self) -> &[Effect] {
        match self {
            Work::Batch(batch) => &batch.then,
            Work::Reply(..) | Work::DelayedReply(..) | Work::CleanUp(_) => &[],
        }
    }
}

/// The core's effects that the control thread has yet to carry out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PendingEffects {
    Nothing,
    /// Only what was wanted before.
    Old,
    /// Also what has just been added.
    New,
}

/// The way to the control thread.
struct Queue {
    waiting: VecDeque<Work>,
    /// The control thread is busy with what it took last.
    under_way: bool,
}

/// The cluster core, and the way to the control thread.
pub(crate) struct ClusterHandle {
    /// The core. A thread that has changed it moves its batches into `work` before it unlocks it.
    core: CoreLock,
    /// Where the bus listens, from the start on.
    bus_port: u16,
    /// In the order in which they are to be carried out; locked after `core`.
    work: Mutex<Queue>,
    /// Tasks that the applier's thread has not done yet.
    applying: AtomicUsize,
    /// Wakes the control thread: there is work, or something to look at.
    wake: Notify,
    /// The view by which commands are routed.
    routing: ArcSwapOption<RoutingView>,
    /// The messages that clients of this node have published.
    pub(crate) published: published::PublishedHere,
    /// The output that is queued on the links.
    unsent: link::Unsent,
    /// The packets that tests want to be lost.
    pub(crate) filter: filter::PacketFilter,
    /// The core's last view; it is the same as `routing`, unless the control thread's pulse is
    /// missed.
    said: ArcSwapOption<RoutingView>,
    pulse: Pulse,
    /// CONFIG RESETSTAT has come, and the core has not heard of it yet.
    is_reset_due: AtomicBool,
}

impl ClusterHandle {
    pub(crate) fn new(mut core: Cluster) -> ClusterHandle {
        let mut work = VecDeque::new();
        while let Some(batch) = core.poll_batch() {
            work.push_back(Work::Batch(Box::new(batch)));
        }
        ClusterHandle {
            bus_port: core.bus_port(),
            core: CoreLock::new(core),
            work: Mutex::new(Queue { waiting: work, under_way: false }),
            applying: AtomicUsize::new(0),
            wake: Notify::new(),
            routing: ArcSwapOption::empty(),
            published: Default::default(),
            unsent: Default::default(),
            filter: Default::default(),
            said: ArcSwapOption::empty(),
            pulse: Pulse::default(),
            is_reset_due: AtomicBool::new(false),
        }
    }

    /// Has the counters of the bus set to zero before they are used next. The caller may hold
    /// slots, so it cannot lock the core.
    pub(crate) fn reset_stats(&self) {
        self.is_reset_due.store(true, Release);
    }

    /// Locks the core for a caller that counts packets or reads the counts.
    fn counting_core(&self) -> MutexGuard<'_, Cluster> {
        let mut core = self.core.lock();
        if self.is_reset_due.swap(false, Acquire) {
            core.reset_stats();
        }
        core
    }

    /// The view by which commands are routed.
    pub(crate) fn routing(&self) -> Option<Arc<RoutingView>> {
        self.routing.load_full()
    }

    /// Has the control thread look at the state of replication.
    pub(crate) fn look(&self) {
        self.wake.notify_one();
    }

    /// The directives have changed.
    pub(crate) fn configure(&self, config: &Config) {
        let mut config = cluster_config(config);
        // The clients' port may have changed, from which it was derived.
        config.cluster_port = self.bus_port;
        self.event(Event::ConfigChanged(Box::new(config)));
    }

    /// Tells the engine whether the cluster shares its settings.
    pub(crate) fn report_sharing(&self, engine: &Engine) {
        let core = self.core.lock();
        engine.shared.set_on(core.shares_settings());
    }

    /// Whether the core's first effects hold logins. Clients may come before they are carried out.
    pub(crate) fn starts_with_logins_held(&self) -> bool {
        let work = self.work.lock();
        work.waiting.iter().flat_map(Work::effects).any(|it| matches!(it, Effect::HoldLogins(true)))
    }

    /// Whether this node is a replica.
    pub(crate) fn is_replica(&self) -> bool {
        matches!(self.core.lock().role(), tessera_cluster::ViewRole::Replica(_))
    }

    /// Whether this node is a replica that knows its primary.
    pub(crate) fn has_primary(&self) -> bool {
        matches!(self.core.lock().role(), tessera_cluster::ViewRole::Replica(Some(_)))
    }

    /// Whether this node is a replica whose primary does not reply on the bus.
    pub(crate) fn suspects_primary(&self) -> bool {
        self.core.lock().suspects_primary()
    }

    /// The cluster in numbers.
    pub(crate) fn figures(&self) -> ClusterFigures {
        self.counting_core().figures()
    }

    /// The state of autopilot.
    pub(crate) fn autopilot_status(&self) -> tessera_cluster::AutopilotStatus {
        self.core.lock().autopilot_status()
    }

    /// As [`Cluster::unhealthiness`].
    pub(crate) fn unhealthiness(&self) -> Option<&'static str> {
        self.core.lock().unhealthiness()
    }

    /// As [`Cluster::may_have_other_copy`].
    pub(crate) fn may_have_other_copy(&self) -> bool {
        self.core.lock().may_have_other_copy()
    }

    /// As [`Cluster::may_replace_files`].
    pub(crate) fn may_replace_files(&self) -> bool {
        self.core.lock().may_replace_files()
    }

    /// This node's name.
    pub(crate) fn id(&self) -> NodeId {
        self.core.lock().id()
    }

    /// Whether this node has a replica of this name.
    pub(crate) fn has_replica(&self, id: NodeId) -> bool {
        self.core.lock().has_replica(id)
    }

    /// As [`Cluster::shard_offsets`].
    pub(crate) fn shard_offsets(&self) -> Vec<(NodeId, Option<tessera_slot::Offset>)> {
        self.core.lock().shard_offsets()
    }

    /// Whether a node takes over only on an operator's command.
    pub(crate) fn is_barred(&self, id: NodeId) -> bool {
        self.core.lock().is_barred(id)
    }

    /// The name of this node's replica whose clients' port is at this address.
    pub(crate) fn replica_at(&self, ip: IpAddr, port: u16) -> Option<NodeId> {
        self.core.lock().replica_at(ip, port)
    }

    /// Whether this node is a primary that serves slots, or still carries out that it is none any
    /// more.
    pub(crate) fn serves_slots(&self) -> bool {
        let core = self.core.lock();
        let claims = core.claims();
        claims.is_primary && !claims.slots.is_empty() || !self.is_idle(&self.work.lock())
    }

    /// Whether nobody may synchronize with this node: a replica may have the data that it has lost.
    pub(crate) fn withholds_data(&self) -> bool {
        self.core.lock().withholds_data()
    }

    /// Whether a replica of this name may mean another node, which had this address before.
    pub(crate) fn may_be_mistaken_by(&self, replica: NodeId) -> bool {
        self.core.lock().may_be_mistaken_by(replica)
    }

    /// Whether a node is another replica of this shard, which may fetch the end of the log.
    pub(crate) fn may_lend_log_to(&self, replica: NodeId) -> bool {
        self.core.lock().may_lend_log_to(replica)
    }

    /// Lets the core take an event; the control thread does what follows.
    pub(crate) fn event(&self, event: Event) {
        self.event_of(|| event);
    }

    /// Lets the core take several events, which share one text of nodes.conf.
    pub(crate) fn events(&self, events: Vec<Event>) {
        let mut core = self.counting_core();
        for event in events {
            core.handle(crate::system::time::now(), event);
        }
        self.queue_batches(&mut core);
    }

    /// Gives the core an event that is made while nobody else gives it one.
    pub(crate) fn event_of(&self, event: impl FnOnce() -> Event) {
        let mut core = self.counting_core();
        core.handle(crate::system::time::now(), event());
        self.queue_batches(&mut core);
    }

    /// A full resync is about to drop this node's data: the core stands for no election from here
    /// on. False: it has won one, or this replica is still in the in-sync set.
    pub(crate) fn give_up_copy(&self) -> bool {
        let mut core = self.core.lock();
        let gives_up = tessera_engine::give_up_copy(&mut core, crate::system::time::now());
        self.queue_batches(&mut core);
        gives_up
    }

    /// The in-sync set of this node's shard, and this node's part in it.
    pub(crate) fn sync_status(&self) -> SyncStatus {
        self.core.lock().sync_status()
    }

    /// Has the keys of a failed import of slots deleted.
    pub(crate) fn clean_up(&self, job: &Arc<SlotMigration>) {
        self.work.lock().waiting.push_back(Work::CleanUp(Arc::clone(job)));
        self.wake.notify_one();
    }

    /// Whether something is still being done that the core has wanted.
    pub(crate) fn is_busy(&self) -> bool {
        !self.is_idle(&self.work.lock())
    }

    /// Whether a change of the role or the data is still to be carried out.
    fn has_pending_data_effects(&self) -> bool {
        let work = self.work.lock();
        work.waiting.iter().flat_map(Work::effects).any(apply::is_for_applier)
            || self.applying.load(Acquire) > 0
    }

    /// Whether all is done that the core has wanted.
    fn is_idle(&self, work: &Queue) -> bool {
        work.waiting.is_empty() && !work.under_way && self.applying.load(Acquire) == 0
    }

    /// How many links the bus has, and the bytes of its buffers.
    pub(crate) fn links(&self) -> (usize, usize) {
        let (count, bytes) = self.unsent.total();
        (count, bytes + self.published.bytes())
    }

    /// A test wants links with a node to end, before what is published after this is sent.
    pub(crate) fn close_links(&self, node: NodeId, to: bool, from: bool) {
        self.published.add_event(Event::CloseLinks { node, to, from });
        self.look();
    }

    /// Has the core pass on what clients of this node have published.
    fn pass_on_published(&self, gate: &SharedGate) {
        let published = self.published.take(crate::system::time::boot(), || gate.get());
        if !published.is_empty() {
            self.events(published);
        }
    }

    /// Moves the core's batches to the control thread, and says what that still has to do.
    fn queue_batches(&self, core: &mut Cluster) -> PendingEffects {
        let mut work = self.work.lock();
        let before = work.waiting.len();
        while let Some(batch) = core.poll_batch() {
            work.waiting.push_back(Work::Batch(Box::new(batch)));
        }
        let any = work.waiting.len() > before;
        let is_idle = self.is_idle(&work);
        drop(work);
        if any {
            self.wake.notify_one();
        }
        match (any, is_idle) {
            (true, _) => PendingEffects::New,
            (false, false) => PendingEffects::Old,
            (false, true) => PendingEffects::Nothing,
        }
    }

    /// As [`Cluster::check_set_slot`], of which `argv` are the arguments, SETSLOT first.
    pub(crate) fn check_set_slot(
        &self,
        engine: &Engine,
        client: &ClientInfo,
        argv: &[&[u8]],
    ) -> Result<u64, tessera_cluster::CommandError> {
        let view = KeyspaceView::new(engine, &self.unsent);
        self.core.lock().check_set_slot(&context(&view, client), argv)
    }

    /// This node's open slots, for its replicas.
    pub(crate) fn open_slots(&self) -> String {
        self.core.lock().open_slots()
    }

    /// The stale claimants for this node's imported slots, for its replicas.
    pub(crate) fn stale_claimants(&self) -> String {
        self.core.lock().stale_claimants()
    }

    /// As [`Cluster::retained_field`].
    pub(crate) fn retained_field(&self) -> String {
        self.core.lock().retained_field()
    }

    /// As [`Cluster::retained_slots`].
    pub(crate) fn retained_slots(&self) -> SlotSet {
        self.core.lock().retained_slots().clone()
    }

    /// Stops sparing the slots that have no keys left from a move key by key. False if that has
    /// to wait for pending effects.
    fn forget_empty_slots(&self, engine: &Engine) -> bool {
        // The mutex of the migrations must not be locked under the core's.
        let is_empty = engine.lacks_older_keys();
        let mut core = self.core.lock();
        // An import that was just closed takes keys until its effects are carried out.
        if self.is_busy() {
            return false;
        }
        core.forget_empty_slots(is_empty);
        true
    }

    /// Runs a CLUSTER subcommand; `argv` begins with its name.
    pub(crate) fn command(
        &self,
        engine: &Engine,
        client: &Arc<ClientInfo>,
        argv: &[&[u8]],
        may_wait: bool,
        reply: &mut Reply,
    ) -> Outcome {
        let view = KeyspaceView::new(engine, &self.unsent);
        let context = context(&view, client);
        let mut core = self.counting_core();
        let value = match self.core.is_reserved() {
            true => core.command_unsettled(crate::system::time::now(), &context, argv),
            false => core.command(crate::system::time::now(), &context, argv),
        };
        // A reply speaks of the core's state, which the node has only when all that led to it is
        // done: a client that is told `cluster_state:ok` may write at once. An administrator only
        // waits for what they have ordered: the node may have halted, for want of room on the disk.
        // With damaged files nothing is done until they are set aside, which may need an operator.
        let left = self.queue_batches(&mut core);
        if !may_wait
            || core.has_damaged_files()
            || left == PendingEffects::Nothing
            || left == PendingEffects::Old && client.socket.admin
        {
            drop(core);
            reply.value(&value);
            return Outcome::Next;
        }
        self.work.lock().waiting.push_back(Work::Reply(Arc::clone(client), value));
        drop(core);
        self.wake.notify_one();
        Outcome::Wait(Park::Elsewhere)
    }

    /// This thread's subcommands are one change from now on, until [`Self::end_slot_edits`].
    pub(crate) fn begin_slot_edits(&self) {
        self.core.reserve();
    }

    /// Lets the subcommands since [`Self::begin_slot_edits`] take effect.
    pub(crate) fn end_slot_edits(&self) {
        let mut core = self.core.release();
        core.settle();
        self.queue_batches(&mut core);
    }

    /// Has the control thread give a client its reply when all is done that is waiting now. Gives
    /// it back if nothing is.
    pub(crate) fn reply_when_idle(
        &self,
        client: &Arc<ClientInfo>,
        reply: DelayedReply,
    ) -> Option<DelayedReply> {
        let mut work = self.work.lock();
        if self.is_idle(&work) {
            return Some(reply);
        }
        work.waiting.push_back(Work::DelayedReply(Arc::clone(client), reply));
        drop(work);
        self.wake.notify_one();
        None
    }

    /// All that the control thread is to do next, in order. Asking says that what was taken before
    /// is done.
    fn take_work(&self) -> VecDeque<Work> {
        let mut work = self.work.lock();
        work.under_way = !work.waiting.is_empty();
        std::mem::take(&mut work.waiting)
    }

    /// An I/O thread is about to run commands: if the control thread has not had a turn for longer
    /// than the node timeout, nobody is served until it has.
    #[inline]
    pub(crate) fn check_pulse(&self, engine: &Engine, now: Millis, node_timeout: u64) {
        if self.pulse.is_late(now, node_timeout) {
            self.suspend(engine);
        }
    }

    #[cold]
    fn suspend(&self, engine: &Engine) {
        let Some(view) = self.said.load_full() else { return };
        if view.state == ClusterState::Ok {
            let mut view = (*view).clone();
            view.state = ClusterState::Fail(FailReason::Settling);
            self.show(engine, Arc::new(view));
            // After the change: the next beat takes it back, whenever that is.
            self.pulse.miss();
        }
    }

    /// The control thread has had its turn, with the core at this time: what the core says about
    /// serving holds again, unless the process was stopped since.
    fn beat(&self, engine: &Engine, seen: Millis) {
        self.pulse.beat(seen);
        let node_timeout = engine.config().cluster.node_timeout;
        if !self.pulse.is_late(crate::system::time::monotonic(), node_timeout)
            && self.pulse.was_missed()
            && let Some(view) = self.said.load_full()
        {
            self.show(engine, view);
        }
    }

    fn show(&self, engine: &Engine, view: Arc<RoutingView>) {
        let down = view.state != ClusterState::Ok;
        engine.set_mode(Mode::SETTLING, view.state == ClusterState::Fail(FailReason::Settling));
        self.routing.store(Some(view));
        engine.set_mode(Mode::CLUSTER_DOWN, down);
    }

    fn set_routing(&self, engine: &Engine, view: Arc<RoutingView>) {
        self.said.store(Some(Arc::clone(&view)));
        self.show(engine, view);
    }
}

fn context<'a>(keyspace: &'a KeyspaceView<'_>, client: &'a ClientInfo) -> CommandContext<'a> {
    CommandContext {
        keyspace,
        way: client.socket.way(),
        by_primary: client.kind() == ClientKind::Primary,
        client: &client.socket.addr,
    }
}

/// The keyspace as CLUSTER commands ask about it. A command without keys holds no slot's lock.
struct KeyspaceView<'a> {
    engine: &'a Engine,
    unsent: &'a link::Unsent,
    /// Counted before the core is locked, which a migration has done that ends just now.
    slot_migrations: usize,
    /// The slots whose keys are being deleted. Their mutex must not be locked under the core's.
    dropping: SlotSet,
}

impl KeyspaceView<'_> {
    fn new<'a>(engine: &'a Engine, unsent: &'a link::Unsent) -> KeyspaceView<'a> {
        let migrations = &engine.migration.slots;
        let (slot_migrations, dropping) = (migrations.active_count(), migrations.dropping());
        KeyspaceView { engine, unsent, slot_migrations, dropping }
    }
}

impl tessera_cluster::Keyspace for KeyspaceView<'_> {
    fn keys_in_slot(&self, slot: Slot) -> usize {
        self.engine.keyspace.peek_len(slot)
    }

    fn is_empty(&self) -> bool {
        // The system may have preempted a background thread that has an empty slot locked.
        const WAIT: std::time::Duration = std::time::Duration::from_millis(100);
        // Whatever depends on the deletion of these keys waits for its end.
        let mut kept = Slot::all().filter(|slot| !self.dropping.contains(*slot));
        kept.all(|slot| self.engine.keyspace.peek_len_within(slot, WAIT) == 0)
    }

    fn slot_migrations(&self) -> usize {
        self.slot_migrations
    }

    fn unsent(&self, link: LinkId) -> usize {
        self.unsent.of(link)
    }
}
