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
//! Not here: links, packets and nodes.conf, which are the control thread's.

use super::ClusterHandle;
use super::deletion::Deletion;
use crate::replication::receiver::Primary;
use crate::server::{Flag, Server, random_id};
use crate::system::time;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};
use tessera_cluster::{Effect, Event};
use tessera_engine::{
    ClientInfo, DelayedReply, Departure, Mode, Operation, SlotMigration, check_slot, close_slots,
};
use tessera_replication::Commit;
use tessera_resp::Value;
use tessera_slot::{Millis, Offset, Slot, SlotSet, SlotState, SyncDuty, SyncRole};

/// A deletion of at most this many keys is finished before the next task.
const FEW_KEYS: usize = 10_000;

/// How long a manual failover waits for the commit of the last writes, in milliseconds.
const LAST_COMMIT: u64 = 2500;
/// The first part of that, in which it looks each millisecond.
const PROMPT_COMMIT: u64 = 20;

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
    /// The log's end, while the core has not been told it, and when it is told at the latest.
    unreported: Option<(Offset, Millis)>,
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

    /// Carries a task out on the control thread, whose shard of the global lock is `thread`, or
    /// leaves it to the other one.
    pub(super) fn take(&self, thread: usize, task: Task) {
        let is_loading = self.server.persistence.loading.is_under_way();
        // The count is read first. When it is zero, the slots that are being deleted are known.
        if !is_loading && self.cluster.applying.load(Acquire) == 0 && !self.takes_long(&task) {
            return self.carry_out(thread, task);
        }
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
                Some(deletion) if !deletion.is_done() => deletion.step(),
                _ => self.end_deletion(thread, deletion),
            };
        };
        let engine = &self.server.engine;
        match task {
            Task::Effect(Effect::DropKeys(slots)) => {
                self.delete(thread, deletion, &engine.migration.slots.without_coming(&slots), None);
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
        let begun = deletion.get_or_insert_with(|| Deletion::new(&self.server, thread));
        begun.add(slots);
        begun.imports.extend(import);
        self.server.engine.note_dropping(&begun.slots);
        if begun.keys() <= FEW_KEYS {
            self.end_deletion(thread, deletion);
        }
    }

    /// Does all that is left of the deletion, if there is one.
    fn end_deletion(&self, thread: usize, deletion: &mut Option<Deletion<'_>>) {
        let Some(mut deletion) = deletion.take() else { return };
        deletion.finish();
        self.end_inherited_imports(thread, &deletion.slots);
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
        if self.pause.lock().as_ref().is_some_and(|pause| now >= pause.until) {
            self.resume_writes();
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
        let engine = &self.server.engine;
        match effect {
            Effect::SetSlots(changes) => {
                engine.announce_states(&changes);
                let slots = changes.into_iter();
                engine.set_states(slots.flat_map(|(range, state)| {
                    range.slots().map(move |slot| (slot, state)).collect::<Vec<_>>()
                }));
                engine.redirect_blocked(thread);
            }
            Effect::DropKeys(_) => unreachable!("it is done in steps"),
            Effect::DropAllKeys => self.drop_all_keys(),
            Effect::Follow { primary, host, port, from_elsewhere } => {
                let host = host.map_or_else(String::new, |ip| ip.to_string());
                let primary = Primary { host, port, id: Some(primary) };
                crate::replication::role::set_primary(&self.server, Some(primary));
                self.server.receiver.set_other_data(from_elsewhere);
            }
            Effect::Promote => crate::replication::role::set_primary(&self.server, None),
            Effect::Routing(view) => {
                // First, so that the push precedes the MOVED of the writes that have waited.
                engine.announce_view(&view, time::unix());
                self.cluster.set_routing(engine, Arc::clone(&view));
                engine.settle_claims(&view);
                engine.redirect_blocked(thread);
                engine.close_shard_channels();
                self.end_inherited_imports(thread, &SlotSet::EMPTY);
                self.server.wake_waiting();
            }
            Effect::PauseWrites { until } => self.pause_writes(until),
            Effect::ResumeWrites => self.resume_writes(),
            Effect::InSync(duty) => self.take_duty(duty),
            Effect::RepeatMigrations(slots) => {
                engine.repeat_migrations(thread, &slots);
                self.server.wake_senders(usize::MAX);
            }
            Effect::CloseSlots(slots) => self.close_slots(thread, &slots),
            Effect::SetAside(slots) => crate::persistence::keep_slots(&self.server, &slots),
            Effect::CheckSlot(check) => {
                self.cluster.event(Event::SlotChecked(check_slot(engine, thread, check)));
            }
            Effect::OpenLink { .. }
            | Effect::CloseLink { .. }
            | Effect::LinkKnown { .. }
            | Effect::Send { .. }
            | Effect::Resolve { .. }
            | Effect::SaveSettings(_)
            | Effect::ApplySettings { .. }
            | Effect::SettingsChanged { .. }
            | Effect::HoldLogins(_)
            | Effect::Published { .. }
            | Effect::Log { .. } => unreachable!("the control thread keeps it"),
        }
    }

    fn pause_writes(&self, until: Millis) {
        let engine = &self.server.engine;
        engine.announce_departure(Departure::Failover, &SlotSet::FULL);
        engine.waits.pause.note_failover_end(time::unix().plus(until.since(time::monotonic())));
        engine.set_mode(Mode::WRITES_PAUSED, true);
        self.server.log_closed.store(true, Release);
        // Taking the global lock exclusively waits for every write that is under way.
        drop(engine.enter_exclusive());
        let unreported = Some((engine.log.offset(), time::monotonic().plus(LAST_COMMIT)));
        let mut pause = self.pause.lock();
        let failed = pause.take().unwrap_or_default().failed;
        *pause = Some(Pause { until, unreported, failed });
        drop(pause);
        // Mostly it takes one round trip. Later tasks must not wait for more.
        for _ in (0..PROMPT_COMMIT).take_while(|_| !self.report_pause()) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    }

    fn close_slots(&self, thread: usize, slots: &[Slot]) {
        close_slots(&self.server.engine, thread, slots);
        self.server.wake_senders(usize::MAX);
    }

    /// Gives the commit its duty.
    fn take_duty(&self, duty: SyncDuty) {
        let (server, engine) = (&self.server, &self.server.engine);
        // Commands that have not noted their dependence end before the log's end is taken.
        let begins = matches!(duty.role, SyncRole::Starting | SyncRole::Following(_))
            && !(engine.mode().intersects(Mode::IN_SYNC) && engine.log.is_active());
        let global = begins.then(|| engine.enter_exclusive());
        if begins && duty.role == SyncRole::Starting {
            engine.log.activate(random_id());
        }
        server.change_commit(usize::MAX, |commit, local| commit.set_duty(duty, local));
        drop(global);
        server.commits.note_status(self.cluster.sync_status());
        server.receiver.wake();
    }

    /// Tells the core that writes are paused, once the last durable ones are committed. Their
    /// replies would fail when a successor takes over. True if nothing is left to tell.
    fn report_pause(&self) -> bool {
        let Some((offset, latest)) = self.pause.lock().as_ref().and_then(|it| it.unreported) else {
            return true;
        };
        let is_due = |commit: &mut Commit| commit.leads() && commit.offset() < offset;
        if self.server.commits.with(is_due) && time::monotonic() < latest {
            return false;
        }
        let unreported = self.pause.lock().as_mut().and_then(|pause| pause.unreported.take());
        if let Some((offset, _)) = unreported {
            self.cluster.event(Event::WritesPaused { offset });
        }
        true
    }

    /// Empties a replica that has just become a primary without a shard. Its files follow, or a
    /// restart would bring the keys back.
    fn drop_all_keys(&self) {
        let (server, engine) = (&self.server, &self.server.engine);
        let mut global = engine.enter_exclusive();
        let flushed = global.flush(None);
        engine.invalidate_all(&mut global);
        engine.replace_transactions(None);
        engine.log.append_control(&["FLUSHALL"]);
        engine.end_inherited_imports(|_| false, &SlotSet::FULL);
        server.persistence.saves.note_flushed(server, None);
        drop(global);
        engine.keyspace.discards().flushed(flushed);
    }

    /// Looks whether it is known by now what became of imports that this primary has inherited.
    fn end_inherited_imports(&self, thread: usize, dropped: &SlotSet) {
        let engine = &self.server.engine;
        if engine.migration.slots.active(Operation::Import).is_empty() {
            return;
        }
        let Some(view) = self.cluster.routing() else { return };
        let _global = engine.keyspace.enter(thread);
        engine.end_inherited_imports(|slot| view.is_surely_mine(slot), dropped);
    }

    fn resume_writes(&self) {
        let pause = self.pause.lock().take().unwrap_or_default();
        // The deletions are queued before writes go on, so a new import waits for them.
        pause.failed.iter().for_each(|job| self.cluster.clean_up(job));
        self.server.engine.announce_end(Departure::Failover);
        self.server.log_closed.store(false, Release);
        self.server.engine.set_mode(Mode::WRITES_PAUSED, false);
        self.server.wake_waiting();
    }
}
