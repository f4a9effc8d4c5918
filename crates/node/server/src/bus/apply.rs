//! Applies the cluster core's changes to this node's data and role, in order.
//!
//! Most of it takes no time, and the control thread does it itself. Some of it needs the exclusive
//! global lock: to follow a primary, to be promoted, to drop keys, to pause writes. That waits for
//! the commands under way, of which one may be a long script; the bus must not fall silent
//! meanwhile. So it goes to a thread of its own ([`Applier::run`]), and whatever comes after it
//! goes behind it, answers to clients included, until that thread has nothing left. While the data
//! is being loaded, everything waits there.
//!
//! Keys of slots that are elsewhere are an exception. Their deletion can take seconds, just when
//! all clients ask for the new map of the slots. So the thread does it between its tasks, and only
//! a task that depends on it waits for its end.
//!
//! Not here: what an effect does to the engine (`tessera_transfer::apply_effect`), and links,
//! packets and nodes.conf, which are the control thread's.

use super::ClusterHandle;
use crate::replication::receiver::Primary;
use crate::server::{Flag, Server, random_id};
use crate::system::time;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{Acquire, Release};
use tessera_cluster::{Effect, Event, Now, RoutingView};
use tessera_engine::{ClientInfo, DelayedReply, Mode, SlotMigration};
use tessera_log::ReplId;
use tessera_resp::Value;
use tessera_slot::{Millis, NodeId, Offset, SlotSet, SlotState, SyncDuty, SyncRole};
use tessera_transfer::{Deletion, EffectHost};

/// A deletion of at most this many keys is finished before the next task.
const FEW_KEYS: usize = 10_000;

/// For so many milliseconds, a failover looks each millisecond for the commit of the last writes.
const PROMPT_COMMIT: u64 = 20;
/// A longer gap between two ticks means that the control thread has stalled, in milliseconds.
const LONGEST_TICK: u64 = 500;

/// One thing to do.
pub(super) enum Task {
    /// An effect for which [`is_for_applier`] holds.
    Effect(Effect),
    /// Commands wait from here on, for a batch of effects that changes the role.
    BeginRoleChange,
    /// The batch is applied, and commands run again.
    EndRoleChange,
    /// The reply to a command.
    Reply(Arc<ClientInfo>, Value),
    /// The reply to a transaction.
    DelayedReply(Arc<ClientInfo>, DelayedReply),
    /// The keys of a failed import of slots are to be deleted.
    CleanUp(Arc<SlotMigration>),
    /// All that the core wanted at this time is done.
    Beat(Millis),
}

impl Task {
    /// Whether this node may serve the wrong commands until the task is done.
    fn is_decisive(&self) -> bool {
        !matches!(
            self,
            Task::Effect(Effect::PauseWrites { .. } | Effect::ResumeWrites | Effect::DropKeys(_))
                | Task::Reply(..)
                | Task::DelayedReply(..)
                | Task::CleanUp(_)
                | Task::Beat(_)
        )
    }
}

/// Whether an effect concerns this node's data, role or answers; all others are the control
/// thread's.
pub(super) fn is_for_applier(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::SetSlots(_)
            | Effect::Routing(_)
            | Effect::ResumeWrites
            | Effect::InSync(_)
            | Effect::RepeatMigrations(_)
            | Effect::CloseSlots(_)
            | Effect::CheckSlot(_)
            | Effect::SetAside(_)
    ) || needs_exclusive(effect)
}

fn needs_exclusive(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::DropKeys(_)
            | Effect::DropAllKeys
            | Effect::Follow { .. }
            | Effect::Promote
            | Effect::PauseWrites { .. }
            | Effect::InSync(SyncDuty { role: SyncRole::Starting | SyncRole::Following(_), .. })
    )
}

/// The time in which a manual failover keeps the log closed.
#[derive(Default)]
struct Pause {
    /// When writes go on by themselves, by the monotonic clock.
    until: Millis,
    /// The last tick.
    seen_at: Millis,
    /// The log's end, while the core has not been told it.
    unreported: Option<Offset>,
    /// The imports that have failed meanwhile. Their deletion waits, since the successor would miss
    /// it, and this node would then need a full synchronization.
    failed: Vec<Arc<SlotMigration>>,
}

impl Pause {
    /// Time in which the control thread has stalled does not count. The news of the successor
    /// may be waiting, and any write would then need a full resync.
    fn is_over(&mut self, now: Millis) -> bool {
        let gap = now.since(std::mem::replace(&mut self.seen_at, now));
        self.until = self.until.plus(gap.saturating_sub(LONGEST_TICK));
        now >= self.until
    }
}

/// Carries tasks out.
pub(super) struct Applier {
    server: Arc<Server>,
    cluster: Arc<ClusterHandle>,
    /// The tasks that wait for the thread; the mutex is a leaf. `cluster.applying` counts the
    /// unfinished tasks, including the running one.
    tasks: Mutex<VecDeque<Task>>,
    wanted: Condvar,
    /// The number of unfinished tasks that decide which commands this node serves.
    decisive: AtomicUsize,
    /// The mutex is a leaf.
    pause: Mutex<Option<Pause>>,
}

impl Applier {
    pub(super) fn new(server: Arc<Server>, cluster: Arc<ClusterHandle>) -> Applier {
        let (tasks, wanted, decisive, pause) = Default::default();
        Applier { server, cluster, tasks, wanted, decisive, pause }
    }

    /// Carries a task out on the control thread, whose shard of the global lock is `thread`, or
    /// leaves it to the other one.
    pub(super) fn take(&self, thread: usize, task: Task) {
        let is_loading = self.server.persistence.loading.is_under_way();
        // The count is read first. When it is zero, the slots that are being deleted are known.
        let is_next = match task {
            // A pause or a deletion may wait for a long command, and the node serves meanwhile.
            Task::Beat(_) => self.decisive.load(Acquire) == 0,
            _ => self.cluster.applying.load(Acquire) == 0,
        };
        if !is_loading && is_next && !self.takes_long(&task) {
            return self.carry_out(thread, task);
        }
        self.decisive.fetch_add(usize::from(task.is_decisive()), Release);
        let mut tasks = self.tasks.lock();
        tasks.push_back(task);
        self.cluster.applying.fetch_add(1, Release);
        drop(tasks);
        self.wanted.notify_one();
    }

    /// Whether a task needs the exclusive global lock, or the end of the deletion under way.
    fn takes_long(&self, task: &Task) -> bool {
        match task {
            Task::Effect(Effect::SetSlots(changes)) => {
                let dropping = self.server.engine.migration.slots.dropping();
                let taken = changes.iter().filter(|to| !matches!(to.1, SlotState::Remote { .. }));
                taken.flat_map(|(range, _)| range.slots()).any(|slot| dropping.contains(slot))
            }
            Task::Effect(effect) => needs_exclusive(effect),
            Task::CleanUp(_) => true,
            Task::BeginRoleChange
            | Task::EndRoleChange
            | Task::Reply(..)
            | Task::DelayedReply(..)
            | Task::Beat(_) => false,
        }
    }

    /// The thread, whose shard of the global lock is `thread`.
    pub(super) fn run(&self, thread: usize, quit: &Flag) {
        // The role and the data are the files' until those are loaded.
        self.server.persistence.loading.wait();
        let mut deletion = None;
        loop {
            let mut tasks = self.tasks.lock();
            while tasks.is_empty() && deletion.is_none() && !quit.is_set() {
                self.wanted.wait(&mut tasks);
            }
            if tasks.is_empty() && quit.is_set() {
                return;
            }
            drop(tasks);
            self.step(thread, &mut deletion);
        }
    }

    /// Carries out the next task of the thread, or else a step of the deletion.
    pub(super) fn step<'a>(&'a self, thread: usize, deletion: &mut Option<Deletion<'a>>) {
        let task = self.tasks.lock().pop_front();
        let Some(task) = task else {
            return match deletion {
                Some(deletion) if !deletion.is_done() => self.step_deletion(deletion),
                _ => self.end_deletion(thread, deletion),
            };
        };
        let (engine, is_decisive) = (&self.server.engine, task.is_decisive());
        match task {
            Task::Effect(effect @ Effect::DropKeys(_)) => {
                let mut driver = Driver { applier: self, thread, deletion: Some(deletion) };
                tessera_transfer::apply_effect(engine, &mut driver, effect);
            }
            // The new primary has inherited the import, and ends it.
            Task::CleanUp(_) if engine.mode().intersects(Mode::REPLICA) => {}
            Task::CleanUp(job) => {
                if let Some(job) = self.unless_paused(job) {
                    let status = job.status();
                    if status.phase == tessera_engine::Phase::CleaningUp {
                        tracing::warn!("The import {} has failed: {}", job.name, status.message);
                    }
                    self.delete(thread, deletion, &job.slots, Some(Arc::clone(&job)));
                }
            }
            task => {
                if self.takes_long(&task) {
                    self.end_deletion(thread, deletion);
                }
                self.carry_out(thread, task);
            }
        }
        self.decisive.fetch_sub(usize::from(is_decisive), Release);
        self.cluster.applying.fetch_sub(1, Release);
        // The control thread handles anything that waited for this task or arrived meanwhile.
        self.cluster.look();
    }

    /// Keeps a failed import until writes go on. Returns it if they are not paused.
    fn unless_paused(&self, job: Arc<SlotMigration>) -> Option<Arc<SlotMigration>> {
        let mut pause = self.pause.lock();
        let Some(pause) = pause.as_mut() else { return Some(job) };
        pause.failed.push(job);
        None
    }

    /// Adds slots to the deletion. `import`: the failed import that ends with it.
    fn delete<'a>(
        &'a self,
        thread: usize,
        deletion: &mut Option<Deletion<'a>>,
        slots: &SlotSet,
        import: Option<Arc<SlotMigration>>,
    ) {
        let begun = deletion.get_or_insert_with(|| Deletion::new(&self.server.engine, thread));
        if let Some((first, more)) = begun.add(slots) {
            tracing::info!("Deleting keys in dirty slot {first} and {more} more: not served here");
        }
        begun.imports.extend(import);
        self.server.engine.note_dropping(&begun.slots);
        if begun.keys() <= FEW_KEYS {
            self.end_deletion(thread, deletion);
        }
    }

    fn step_deletion(&self, deletion: &mut Deletion<'_>) {
        if deletion.step() {
            self.server.wake_senders(usize::MAX);
        }
    }

    /// Does all that is left of the deletion, if there is one.
    fn end_deletion(&self, thread: usize, deletion: &mut Option<Deletion<'_>>) {
        let Some(mut deletion) = deletion.take() else { return };
        while !deletion.is_done() {
            self.step_deletion(&mut deletion);
        }
        deletion.finish();
        self.server.wake_senders(usize::MAX);
        if let Some(view) = self.cluster.routing() {
            let engine = &self.server.engine;
            tessera_transfer::end_inherited_imports(engine, thread, &view, &deletion.slots);
        }
        self.server.engine.note_dropping(&SlotSet::EMPTY);
    }

    /// Ends the thread, whose `quit` is set.
    pub(super) fn wake(&self) {
        // Under the mutex: the thread is not between its look at the flag and its wait.
        drop(self.tasks.lock());
        self.wanted.notify_one();
    }

    /// Writes that a manual failover has paused go on when their time is over.
    pub(super) fn tick(&self, now: Millis) {
        if self.pause.lock().as_mut().is_some_and(|pause| pause.is_over(now)) {
            // It takes no shard of the global lock.
            self.apply(usize::MAX, Effect::ResumeWrites);
        }
        self.report_pause();
    }

    pub(super) fn carry_out(&self, thread: usize, task: Task) {
        match task {
            Task::Effect(effect) => self.apply(thread, effect),
            Task::BeginRoleChange => self.server.engine.set_mode(Mode::CHANGING_ROLE, true),
            Task::EndRoleChange => {
                self.server.engine.set_mode(Mode::CHANGING_ROLE, false);
                self.server.wake_waiting();
            }
            Task::Reply(client, value) => self.server.complete(&client, value),
            Task::DelayedReply(client, reply) => self.server.send_reply(&client, reply),
            Task::CleanUp(_) => unreachable!("it is done in steps"),
            Task::Beat(seen) => self.cluster.beat(&self.server.engine, seen),
        }
    }

    fn apply(&self, thread: usize, effect: Effect) {
        let is_duty = matches!(effect, Effect::InSync(_));
        let mut driver = Driver { applier: self, thread, deletion: None };
        tessera_transfer::apply_effect(&self.server.engine, &mut driver, effect);
        if is_duty {
            self.server.commits.note_status(self.cluster.sync_status());
            self.server.receiver.wake();
        }
    }

    /// Tells the core that writes are paused, once the commit allows that. True if nothing is
    /// left to tell.
    fn report_pause(&self) -> bool {
        let Some(offset) = self.pause.lock().as_ref().and_then(|it| it.unreported) else {
            return true;
        };
        let stamp = time::boot();
        if !self.server.commits.with(|commit| commit.may_report_pause(offset, stamp)) {
            return false;
        }
        let unreported = self.pause.lock().as_mut().and_then(|pause| pause.unreported.take());
        if let Some(offset) = unreported {
            self.cluster.event(Event::WritesPaused { offset, stamp });
        }
        true
    }
}

/// The server, as an effect needs it.
struct Driver<'a, 'd> {
    applier: &'a Applier,
    thread: usize,
    /// The deletion of the applier's thread; `None` for an effect that drops no slots.
    deletion: Option<&'d mut Option<Deletion<'a>>>,
}

impl EffectHost for Driver<'_, '_> {
    fn thread(&self) -> usize {
        self.thread
    }

    fn now(&self) -> Now {
        time::now()
    }

    fn random_id(&mut self) -> ReplId {
        random_id()
    }

    fn report(&mut self, event: Event) {
        self.applier.cluster.event(event);
    }

    fn set_routing(&mut self, view: Arc<RoutingView>) {
        self.applier.cluster.set_routing(&self.applier.server.engine, view);
    }

    fn follow(&mut self, primary: NodeId, ip: Option<IpAddr>, port: u16, from_elsewhere: bool) {
        let host = ip.map_or_else(String::new, |ip| ip.to_string());
        let primary = Primary { host, port, id: Some(primary) };
        crate::replication::role::set_primary(&self.applier.server, Some(primary));
        self.applier.server.receiver.set_other_data(from_elsewhere);
    }

    fn promote(&mut self) {
        crate::replication::role::set_primary(&self.applier.server, None);
    }

    fn drop_keys(&mut self, slots: &SlotSet) {
        let deletion = self.deletion.as_mut().expect("only the applier's thread drops keys");
        self.applier.delete(self.thread, deletion, slots, None);
    }

    fn note_flushed(&mut self) {
        let server = &self.applier.server;
        server.persistence.saves.note_flushed(server, None);
    }

    fn set_aside(&mut self, slots: &SlotSet) {
        crate::persistence::keep_slots(&self.applier.server, slots);
    }

    fn set_duty(&mut self, duty: SyncDuty) {
        let identity = self.applier.server.engine.log.identity();
        self.applier.server.change_commit(usize::MAX, |commit, local| {
            commit.note_identity(identity);
            commit.set_duty(duty, local);
        });
    }

    fn set_log_closed(&mut self, is_closed: bool) {
        self.applier.server.log_closed.store(is_closed, Release);
        self.applier.server.commits.with(|commit| commit.set_pausing(is_closed));
    }

    fn begin_pause(&mut self, end: Offset, until: Millis) {
        self.applier.server.change_commit(usize::MAX, |commit, local| commit.note_pause(local.now));
        let mut pause = self.applier.pause.lock();
        let failed = pause.take().unwrap_or_default().failed;
        *pause = Some(Pause { until, seen_at: time::monotonic(), unreported: Some(end), failed });
        drop(pause);
        // Mostly it takes one round trip. Later tasks must not wait for more.
        for _ in (0..PROMPT_COMMIT).take_while(|_| !self.applier.report_pause()) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    }

    fn end_pause(&mut self) {
        let pause = self.applier.pause.lock().take().unwrap_or_default();
        // The deletions are queued before writes go on, so a new import waits for them.
        pause.failed.iter().for_each(|job| self.applier.cluster.clean_up(job));
    }

    fn wake_clients(&mut self) {
        self.applier.server.wake_waiting();
    }

    fn wake_senders(&mut self) {
        self.applier.server.wake_senders(usize::MAX);
    }
}
