//! Applies the cluster core's changes to this node's data and role, in order.
//!
//! Most of it takes no time, and the control thread does it itself. Some of it needs the world
//! alone: to follow a primary, to be promoted, to drop keys, to pause writes. That waits for the
//! commands under way, of which one may be a long script; the bus must not fall silent meanwhile.
//! So it goes to a thread of its own ([`Applier::run`]), and whatever comes after it goes behind
//! it, answers to clients included, until that thread has nothing left. While the data is being
//! loaded, everything waits there.
//!
//! Not here: links, packets and nodes.conf, which are the control thread's.

use super::ClusterHandle;
use crate::follow::Primary;
use crate::server::{Flag, Server};
use crate::share::{Share, Work};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use tessera_cluster::{Effect, Event};
use tessera_engine::{Answer, ClientInfo, Mode, Operation, SlotMigration};
use tessera_resp::Value;
use tessera_slot::{Millis, Slot, SlotSet};
use tessera_store::Flushed;

/// Slots that are emptied together, with the world locked.
const SLOTS_AT_ONCE: usize = 256;
/// Buckets of a slot whose keys replicas are told to delete by one command.
const BUCKETS_AT_ONCE: usize = 128;

/// One thing to do.
pub(super) enum Task {
    /// An effect for which [`is_for_applier`] holds.
    Effect(Effect),
    /// The answer to a command.
    Reply(Arc<ClientInfo>, Value),
    /// The answer to a transaction.
    Answer(Arc<ClientInfo>, Answer),
    /// The keys of a failed import of slots are to be deleted.
    CleanUp(Arc<SlotMigration>),
    /// All that the core wanted at this time is done.
    Beat(Millis),
}

/// Whether an effect concerns this node's data, role or answers; all others are the control
/// thread's.
pub(super) fn is_for_applier(effect: &Effect) -> bool {
    matches!(effect, Effect::SetSlots(_) | Effect::Routing(_) | Effect::ResumeWrites)
        || needs_world_alone(effect)
}

fn needs_world_alone(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::DropKeys(_)
            | Effect::DropAllKeys
            | Effect::Follow { .. }
            | Effect::Promote
            | Effect::PauseWrites { .. }
    )
}

/// The time in which a manual failover keeps the log closed.
#[derive(Default)]
struct Pause {
    /// When writes go on by themselves, by the monotonic clock.
    until: Millis,
    /// The imports that have failed meanwhile. Their deletion waits, since the successor would miss
    /// it, and this node would then need a full synchronisation.
    failed: Vec<Arc<SlotMigration>>,
}

/// Carries tasks out.
pub(super) struct Applier {
    server: Arc<Server>,
    cluster: Arc<ClusterHandle>,
    /// The tasks that wait for the thread; the mutex is a leaf. `cluster.applying` counts the
    /// unfinished tasks, including the running one.
    tasks: Mutex<VecDeque<Task>>,
    wanted: Condvar,
    /// The mutex is a leaf.
    pause: Mutex<Option<Pause>>,
}

impl Applier {
    pub(super) fn new(server: Arc<Server>, cluster: Arc<ClusterHandle>) -> Applier {
        let (tasks, wanted, pause) = Default::default();
        Applier { server, cluster, tasks, wanted, pause }
    }

    /// Carries a task out on the control thread, whose shard of the world lock is `thread`, or
    /// leaves it to the other one.
    pub(super) fn take(&self, thread: usize, task: Task) {
        let takes_long = match &task {
            Task::Effect(effect) => needs_world_alone(effect),
            Task::CleanUp(_) => true,
            Task::Reply(..) | Task::Answer(..) | Task::Beat(_) => false,
        };
        let is_loading = self.server.persistence.loading.is_under_way();
        if !takes_long && !is_loading && self.cluster.applying.load(Acquire) == 0 {
            return self.carry_out(thread, task);
        }
        let mut tasks = self.tasks.lock();
        tasks.push_back(task);
        self.cluster.applying.fetch_add(1, Release);
        drop(tasks);
        self.wanted.notify_one();
    }

    /// The thread, whose shard of the world lock is `thread`.
    pub(super) fn run(&self, thread: usize, quit: &Flag) {
        // The role and the data are the files' until those are loaded.
        self.server.persistence.loading.wait();
        loop {
            let mut tasks = self.tasks.lock();
            while tasks.is_empty() && !quit.is_set() {
                self.wanted.wait(&mut tasks);
            }
            let Some(task) = tasks.pop_front() else { return };
            drop(tasks);
            self.carry_out(thread, task);
            self.cluster.applying.fetch_sub(1, Release);
            // The control thread handles anything that waited for this task or arrived meanwhile.
            self.cluster.look();
        }
    }

    /// Ends the thread, whose `quit` is set.
    pub(super) fn wake(&self) {
        // Under the mutex: the thread is not between its look at the flag and its wait.
        drop(self.tasks.lock());
        self.wanted.notify_one();
    }

    /// Writes that a manual failover has paused go on when their time is over.
    pub(super) fn tick(&self, now: Millis) {
        if self.pause.lock().as_ref().is_some_and(|pause| now >= pause.until) {
            self.resume_writes();
        }
    }

    pub(super) fn carry_out(&self, thread: usize, task: Task) {
        match task {
            Task::Effect(effect) => self.apply(thread, effect),
            Task::Reply(client, value) => self.server.complete(&client, value),
            Task::Answer(client, answer) => self.server.answer(&client, answer),
            // The new primary has inherited the import, and ends it.
            Task::CleanUp(_) if self.server.engine.mode().any(Mode::REPLICA) => {}
            Task::CleanUp(job) => {
                if let Some(pause) = self.pause.lock().as_mut() {
                    return pause.failed.push(job);
                }
                self.drop_keys(thread, &job.slots);
                let engine = &self.server.engine;
                let world = engine.keyspace.enter(thread);
                engine.end_import(&job);
                drop(world);
                self.server.feed_replicas(usize::MAX);
            }
            Task::Beat(seen) => self.cluster.beat(&self.server.engine, seen),
        }
    }

    fn apply(&self, thread: usize, effect: Effect) {
        let engine = &self.server.engine;
        match effect {
            Effect::SetSlots(changes) => {
                let slots = changes.into_iter();
                engine.set_states(slots.flat_map(|(range, state)| {
                    range.slots().map(move |slot| (slot, state)).collect::<Vec<_>>()
                }));
                engine.redirect_blocked(thread);
            }
            Effect::DropKeys(slots) => {
                let slots = engine.without_coming(&slots);
                self.drop_keys(thread, &slots);
                self.end_inherited_imports(thread, &slots);
            }
            Effect::DropAllKeys => {
                let mut world = engine.keyspace.enter_exclusive();
                let flushed = world.flush(None);
                engine.tell_flushed(&mut world);
                drop(world);
                engine.keyspace.discards().flushed(flushed);
            }
            Effect::Follow { host, port, from_elsewhere, .. } => {
                crate::host::follow(&self.server, Some(Primary { host: host.to_string(), port }));
                self.server.follow.set_other_data(from_elsewhere);
            }
            Effect::Promote => crate::host::follow(&self.server, None),
            Effect::Routing(view) => {
                self.cluster.set_routing(engine, Arc::clone(&view));
                engine.settle_claims(&view);
                engine.redirect_blocked(thread);
                engine.close_shard_channels();
                self.end_inherited_imports(thread, &SlotSet::EMPTY);
                self.server.wake_waiting();
            }
            Effect::PauseWrites { until } => {
                engine.set_mode(Mode::WRITES_PAUSED, true);
                self.server.log_closed.store(true, Release);
                // Whoever was in the middle of a write is through when the world has been alone.
                drop(engine.keyspace.enter_exclusive());
                self.pause.lock().get_or_insert_default().until = until;
                let offset = engine.log.offset();
                self.cluster.event(Event::WritesPaused { offset });
            }
            Effect::ResumeWrites => self.resume_writes(),
            Effect::OpenLink { .. }
            | Effect::CloseLink { .. }
            | Effect::LinkKnown { .. }
            | Effect::Send { .. }
            | Effect::Resolve { .. }
            | Effect::Published { .. }
            | Effect::Log { .. } => unreachable!("the control thread keeps it"),
        }
    }

    /// Looks whether it is known by now what became of imports that this primary has inherited.
    fn end_inherited_imports(&self, thread: usize, dropped: &SlotSet) {
        let engine = &self.server.engine;
        if engine.slot_migrations.active(Operation::Import).is_empty() {
            return;
        }
        let Some(view) = self.cluster.routing() else { return };
        let _world = engine.keyspace.enter(thread);
        engine.end_inherited_imports(|slot| view.is_mine(slot), dropped);
    }

    fn resume_writes(&self) {
        let pause = self.pause.lock().take().unwrap_or_default();
        // The deletions are queued before writes go on, so a new import waits for them.
        pause.failed.iter().for_each(|job| self.cluster.clean_up(job));
        self.server.log_closed.store(false, Release);
        self.server.engine.set_mode(Mode::WRITES_PAUSED, false);
        self.server.wake_waiting();
    }

    /// Deletes the keys of slots that this node does not serve, here and on its replicas. No client
    /// can change them any more, so the world is never held for long, however many there are.
    pub(super) fn drop_keys(&self, thread: usize, slots: &SlotSet) {
        let engine = &self.server.engine;
        let filled: Vec<Slot> =
            slots.iter().filter(|&slot| engine.keyspace.peek_len(slot) > 0).collect();
        let mut share = Share::new(engine, Work::DELETE);
        for some in filled.chunks(SLOTS_AT_ONCE) {
            for &slot in some {
                self.log_deletion(thread, slot);
                share.rest(engine);
            }
            let (mut world, mut flushed) = (engine.keyspace.enter_exclusive(), Flushed::default());
            some.iter().for_each(|&slot| world.flush_slot(slot, None, &mut flushed));
            engine.tell_flushed(&mut world);
            drop(world);
            engine.keyspace.discards().flushed(flushed);
            self.server.feed_replicas(usize::MAX);
        }
        engine.stats.thread(thread).dirty.fetch_add(1, Relaxed);
    }

    /// Has replicas delete the keys of a slot. Even a closed log gets the deletion, or its readers
    /// would keep the keys.
    fn log_deletion(&self, thread: usize, slot: Slot) {
        let databases = self.server.engine.keyspace.enter(thread).lock(slot).databases();
        (0..databases).for_each(|db| self.log_deletion_in(thread, slot, db));
    }

    fn log_deletion_in(&self, thread: usize, slot: Slot, db: usize) {
        let engine = &self.server.engine;
        let verb = tessera_engine::deletion(engine.config().memory.lazyfree_lazy_server_del);
        let mut cursor = 0;
        loop {
            let mut world = engine.keyspace.enter(thread);
            if engine.mode().any(Mode::REPLICA) || !engine.log.is_active() {
                return;
            }
            let (mut bytes, mut ends) = (Vec::new(), vec![0]);
            let next = world.lock(slot).keys_from(db, cursor, BUCKETS_AT_ONCE, |key| {
                bytes.extend_from_slice(key);
                ends.push(bytes.len());
            });
            let keys = ends.windows(2).map(|pair| &bytes[pair[0]..pair[1]]);
            let command: Vec<&[u8]> = std::iter::once(verb).chain(keys).collect();
            if command.len() > 1 {
                engine.log.append_command(db as u32, &command);
            }
            if next == 0 {
                return;
            }
            cursor = next;
        }
    }
}
