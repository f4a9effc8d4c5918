//! A migration at its source, from the target's consent to the end.
//!
//! [`SlotExport`] makes all decisions, and does no I/O. Its driver is the server's thread
//! (`server/src/migration/export`) or the simulator. A driver supplies the snapshot as commands and
//! the target's messages, sends the bytes of the [`Outbox`], and calls `pump` and `tick` often.
//!
//! ```text
//! snapshot ──────────────────────┐
//! log ─► filter ─► writes.rs ────┼─► outbox.rs ─► connection
//! SlotSource's messages ─────────┘
//! ```
//!
//! Writes follow the snapshot. `brake.rs` slows writers down if the target does not keep up, and
//! [`SlotSource`] decides the steps of the cutover.

mod brake;
mod outbox;
mod writes;

use super::source::{Holder, SlotSource, SourceEvent, SourceOrder, SourceView, may_lack};
use crate::source::SourceEnd;
use crate::source::TargetWord;
use brake::{Backlog, Brake, Verdict};
pub use outbox::Outbox;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_cluster::{Cluster, Now, RoutingView};
use tessera_config::Config;
use tessera_config::special::OutputLimit;
use tessera_engine::{Engine, Phase, SlotHold, SlotMigration};
use tessera_log::{Reader, encode_command};
use tessera_slot::{Millis, Offset, Slot, TransferSample};
use writes::Writes;

/// The message of a migration whose connection has ended.
pub const DISCONNECTED: &str = "Connection lost to target";
const OVERRUN: &str = "Connection lost to target: it lacks more writes than \
                       client-output-buffer-limit allows for replicas";
const FORGOTTEN: &str = "The target is no longer a node of this cluster";
/// The message of a migration whose target has lost its role.
pub const REPLACED: &str = "The target has failed, and one of its replicas has taken over";

/// The limits of an export. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct ExportLimits {
    /// The bytes of writes that are kept in memory if the log spills.
    pub window: usize,
    /// The bytes by which a reader of the log may lag. `None`: the log does not spill.
    pub spill: Option<u64>,
    /// `client-output-buffer-limit replica`, which applies if the log does not spill.
    pub output: OutputLimit,
    /// The bytes that the target may lack when the cutover begins.
    pub may_lack: u64,
    /// `repl-timeout`.
    pub silence: u64,
    /// `cluster-manual-failover-timeout`.
    pub longest_hold: u64,
    /// `cluster-node-timeout`.
    pub node_timeout: u64,
}

impl ExportLimits {
    /// The limits by the directives.
    pub fn of(config: &Config, spill: Option<u64>) -> ExportLimits {
        ExportLimits {
            window: 4 << 20,
            spill,
            output: config.network.client_output_buffer_limit.replica,
            may_lack: may_lack(config.cluster.slot_migration_max_failover_repl_bytes),
            silence: u64::from(config.replication.repl_timeout) * 1000,
            longest_hold: u64::from(config.cluster.manual_failover_timeout),
            node_timeout: config.cluster.node_timeout,
        }
    }

    /// The unsent bytes from which the outbox gets no more data.
    fn ahead(&self) -> usize {
        self.window / 4
    }

    /// The bytes of data between two ACKs. The replies of a slow target then keep coming.
    fn between_questions(&self) -> u64 {
        self.window as u64 / 16
    }

    /// The bytes of writes that are passed on together.
    fn portion(&self) -> usize {
        self.window.div_ceil(64)
    }
}

/// An event that the driver of an export may want to record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExportNews {
    /// Writes are held back for the cutover.
    Paused,
    /// The target may take the slots.
    Granted,
    /// The target was allowed to claim the slots and has not, so they stay here.
    Reclaimed,
}

/// The driver of an export.
pub trait ExportHost {
    /// The time by the monotonic clock.
    fn now(&self) -> Millis;
    /// The time, Unix ms.
    fn unix(&self) -> Millis;
    /// The owners of the slots.
    fn routing(&self) -> Option<Arc<RoutingView>>;
    /// The current limits.
    fn limits(&self) -> ExportLimits;
    /// Calls into the cluster core, whose effects the host carries out. `None`: there is no core.
    fn with_core<T>(&self, act: impl FnOnce(&mut Cluster, Now) -> T) -> Option<T>;
    /// Records an event.
    fn note(&mut self, news: ExportNews);
}

/// How far the data is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flow {
    /// The snapshot is being sent, and writes are collected.
    Snapshot,
    /// Writes are passed on.
    Writes,
    /// Writes are held back for the cutover. The offset follows the last one, once that is known.
    Cutover(Option<Offset>),
}

/// A migration of slots from this node, to which the target has agreed.
pub struct SlotExport {
    engine: Arc<Engine>,
    job: Arc<SlotMigration>,
    source: SlotSource,
    flow: Flow,
    /// `None` before the snapshot begins, and once the target needs no more writes.
    writes: Option<Writes>,
    outbox: Outbox,
    /// The target answers each ACK. Valkey sends its own once a second instead.
    answers: bool,
    brake: Brake,
    /// Writers wait, for the brake or for the cutover.
    hold: Option<SlotHold>,
    end: Option<SourceEnd>,
}

impl SlotExport {
    /// The target has agreed just now. `outbox` belongs to the connection.
    pub fn new(
        engine: &Arc<Engine>,
        job: &Arc<SlotMigration>,
        outbox: Outbox,
        host: &mut impl ExportHost,
    ) -> SlotExport {
        let mut orders = Vec::new();
        let mut export = SlotExport {
            engine: Arc::clone(engine),
            job: Arc::clone(job),
            source: SlotSource::new(host.now(), &mut orders),
            flow: Flow::Snapshot,
            writes: None,
            outbox,
            answers: true,
            brake: Brake::default(),
            hold: None,
            end: None,
        };
        export.carry_out_all(orders, host);
        export
    }

    /// How the migration has ended; `None` while it runs.
    pub fn end(&self) -> Option<&SourceEnd> {
        self.end.as_ref()
    }

    /// The bytes for the connection.
    pub fn outbox(&mut self) -> &mut Outbox {
        &mut self.outbox
    }

    /// Whether writes to this slot wait for the migration.
    pub fn holds(&self, slot: Slot) -> bool {
        self.hold.is_some() && self.job.slots.contains(slot)
    }

    /// Whether the outbox has room for more of the snapshot.
    pub fn has_room(&self, limits: &ExportLimits) -> bool {
        self.outbox.unsent().len() < limits.ahead()
    }

    /// Whether the driver should send and pump again without waiting.
    pub fn has_work(&self) -> bool {
        let has_writes = self.writes.as_ref().is_some_and(Writes::has_more);
        !self.outbox.is_full()
            && (!self.outbox.unsent().is_empty() || has_writes && self.flow != Flow::Snapshot)
    }

    /// The counters for a [`tessera_slot::TransferMeter`]. `snapshot_done` is from 0 to 1.
    pub fn sample(&self, snapshot_done: f64, now: Millis) -> TransferSample {
        let (written, pending) = self.writes.as_ref().map_or((0, 0), Writes::estimate);
        let in_snapshot = self.flow == Flow::Snapshot;
        TransferSample {
            snapshot_done: if in_snapshot { snapshot_done } else { 1.0 },
            sent: self.outbox.total(),
            lag: pending + if in_snapshot { 0 } else { self.outbox.outstanding(now) },
            written,
            is_paused: self.writes.is_none(),
        }
    }

    /// The snapshot begins. `reader` stands at its moment.
    pub fn begin_snapshot(&mut self, reader: Reader, host: &impl ExportHost) {
        assert!(self.flow == Flow::Snapshot && self.writes.is_none(), "there is one snapshot");
        self.writes = Some(Writes::new(reader, self.job.slots.clone(), host.limits().portion()));
        self.job.enter(Phase::Snapshotting, host.unix());
    }

    /// Takes the next whole commands of the snapshot.
    pub fn push_snapshot(&mut self, commands: &[u8], host: &mut impl ExportHost) {
        assert_eq!(self.flow, Flow::Snapshot, "the snapshot has ended");
        self.push_data(commands, host);
    }

    /// All of the snapshot was pushed.
    pub fn end_snapshot(&mut self, host: &mut impl ExportHost) {
        assert_eq!(self.flow, Flow::Snapshot, "the snapshot has ended");
        self.flow = Flow::Writes;
        self.handle(SourceEvent::SnapshotSent, host);
    }

    /// Takes a message from the target.
    pub fn hear(&mut self, word: TargetWord, host: &mut impl ExportHost) {
        self.job.acknowledge(host.unix());
        if word == TargetWord::Ack {
            self.outbox.note_reply(host.now());
        }
        self.handle(SourceEvent::Heard(word), host);
    }

    /// Nothing can be sent any more. The migration may still have to wait for its outcome.
    pub fn fail(&mut self, why: &str, host: &mut impl ExportHost) {
        self.handle(SourceEvent::Failed(why.to_owned()), host);
    }

    /// Time has passed. This looks at all slots of the migration.
    pub fn tick(&mut self, host: &mut impl ExportHost) {
        if let Some(view) = host.routing() {
            match view.node(self.job.target) {
                // A failed target may come back and go on, unless it was replaced.
                Some(target) if target.failed && self.has_lost_target(host) => {
                    self.fail(REPLACED, host);
                }
                Some(target) => self.answers &= !target.is_stock,
                // This node would not hear the target's claim, and writes would wait.
                None if self.source.is_sending() => self.fail(FORGOTTEN, host),
                None => {}
            }
        }
        if !self.answers {
            self.outbox.forget_questions();
        }
        self.job.set_sent(self.outbox.total());
        self.source.note_progress(self.outbox.advanced());
        self.handle(SourceEvent::Tick, host);
    }

    /// Whether data still goes to a target from which a replica has taken over.
    fn has_lost_target(&self, host: &impl ExportHost) -> bool {
        self.source.is_sending()
            && host.with_core(|core, _| core.is_replaced(self.job.target)) == Some(true)
    }

    /// Reads new writes, passes them on if they are due, and applies the brake.
    pub fn pump(&mut self, host: &mut impl ExportHost) {
        if self.end.is_some() || !self.source.is_sending() {
            self.writes = None;
            return;
        }
        let limits = host.limits();
        self.await_writers();
        if let Err(why) = self.read_writes(&limits) {
            return self.fail(&why, host);
        }
        self.pass_on(&limits, host);
        self.job.set_remaining(self.pending() + self.outbox.unsent().len() as u64);
        match self.flow {
            Flow::Snapshot | Flow::Writes => self.restrain(&limits, host),
            Flow::Cutover(Some(end)) if self.has_just_drained(end) => {
                self.handle(SourceEvent::Drained, host);
            }
            Flow::Cutover(_) => {}
        }
        self.validate();
    }

    /// Whether all writes before `end` were passed on, and the target has not been told yet.
    fn has_just_drained(&self, end: Offset) -> bool {
        !self.source.is_drained() && self.writes.as_ref().is_none_or(|it| it.is_drained_to(end))
    }

    /// Finds the end of the writes to the held slots, once no transaction pins them.
    fn await_writers(&mut self) {
        if self.flow == Flow::Cutover(None) {
            self.flow = Flow::Cutover(self.hold.as_mut().and_then(SlotHold::take_end));
        }
    }

    fn read_writes(&mut self, limits: &ExportLimits) -> Result<(), String> {
        let Some(writes) = &mut self.writes else { return Ok(()) };
        // A log that stays in memory is larger than its filtered part, so all of it is read.
        let window = if limits.spill.is_some() { limits.window } else { usize::MAX };
        writes.read(window)
    }

    fn pass_on(&mut self, limits: &ExportLimits, host: &mut impl ExportHost) {
        while self.flow != Flow::Snapshot && self.has_room(limits) {
            let Some(commands) = self.writes.as_mut().and_then(Writes::pop) else { return };
            if !self.source.is_drained() {
                self.push_data(&commands, host);
            }
        }
    }

    fn push_data(&mut self, commands: &[u8], host: &mut impl ExportHost) {
        self.outbox.push_data(commands);
        if self.answers && self.outbox.unasked() >= host.limits().between_questions() {
            let mut orders = Vec::new();
            self.source.say_alive(host.now(), &mut orders);
            self.carry_out_all(orders, host);
        }
    }

    fn restrain(&mut self, limits: &ExportLimits, host: &mut impl ExportHost) {
        let now = host.now();
        let backlog = Backlog {
            now,
            pending: self.pending(),
            lag: self.lag(now),
            logged: self.writes.as_ref().map_or(0, Writes::logged),
            snapshot_done: self.snapshot_done(),
            is_catching_up: self.source.is_catching_up(),
            is_stalled: self.outbox.stalled_for(now) > limits.longest_hold,
        };
        match self.brake.decide(&backlog, limits) {
            Verdict::Go => self.hold = None,
            Verdict::Wait => self.hold_writers(),
            Verdict::Overrun => self.fail(OVERRUN, host),
        }
    }

    fn hold_writers(&mut self) {
        let job = &self.job;
        self.hold.get_or_insert_with(|| SlotHold::new(&self.engine, job.name, &job.slots));
    }

    fn pending(&self) -> u64 {
        self.writes.as_ref().map_or(0, Writes::pending)
    }

    /// The bytes that the target still lacks.
    fn lag(&self, now: Millis) -> u64 {
        self.pending() + self.outbox.outstanding(now)
    }

    /// The part of the snapshot's keys that was sent, from 0 to 1.
    fn snapshot_done(&self) -> f64 {
        let (sent, all) = self.job.status().keys;
        if sent < all { sent as f64 / all as f64 } else { 1.0 }
    }

    /// Tells the source what has happened, and carries out its orders.
    fn handle(&mut self, event: SourceEvent, host: &mut impl ExportHost) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let mut orders = Vec::new();
            self.source.handle(event, &self.view(host), &mut orders);
            events.extend(self.carry_out_all(orders, host));
        }
        self.validate();
    }

    /// The current state that the source bases its decisions on.
    fn view(&self, host: &impl ExportHost) -> SourceView {
        let SlotMigration { slots, target, .. } = &*self.job;
        let limits = host.limits();
        let routing = host.routing();
        let now = host.now();
        let mut view = SourceView {
            now,
            holder: routing.map_or(Holder::Here, |view| Holder::of(&self.job, &view)),
            is_committed: self.hold.as_ref().is_some_and(SlotHold::is_committed),
            release: None,
            is_cancelled: self.job.is_cancelled(),
            lag: self.lag(now),
            may_pause: !self.engine.migration.slots.prevents_pause.load(Relaxed),
            replied: None,
            majority_replied: None,
            silence: limits.silence,
            may_lack: limits.may_lack,
            longest_hold: limits.longest_hold,
            node_timeout: limits.node_timeout,
        };
        // The cluster core has a mutex, so it is asked only when its answers matter.
        if !self.source.is_sending() {
            host.with_core(|core, _| {
                view.release = Some(core.release_progress(slots, *target));
                view.replied = core.replied_at(*target);
            });
        } else if self.source.is_asking_voters() {
            view.majority_replied =
                host.with_core(|core, now| core.majority_replied_at(now)).flatten();
        }
        view
    }

    /// Returns the events that result at once.
    fn carry_out_all(
        &mut self,
        orders: Vec<SourceOrder>,
        host: &mut impl ExportHost,
    ) -> Vec<SourceEvent> {
        orders.into_iter().filter_map(|order| self.carry_out(order, host)).collect()
    }

    fn carry_out(&mut self, order: SourceOrder, host: &mut impl ExportHost) -> Option<SourceEvent> {
        let job = Arc::clone(&self.job);
        let SlotMigration { slots, target, name, .. } = &*job;
        match order {
            SourceOrder::Say(word) => {
                let words = ["CLUSTER", "SYNCSLOTS"].into_iter().chain(word.split(' '));
                encode_command(self.outbox.buffer(), &words.collect::<Vec<_>>());
                if word == "ACK" && self.answers {
                    self.outbox.note_question(host.now());
                }
            }
            SourceOrder::Enter(phase) => {
                if phase == Phase::Granted {
                    host.note(ExportNews::Granted);
                }
                job.enter(phase, host.unix());
            }
            SourceOrder::Hold => {
                self.hold_writers();
                self.flow = Flow::Cutover(None);
                host.note(ExportNews::Paused);
                self.await_writers();
            }
            SourceOrder::Release => {
                let release =
                    host.with_core(|core, now| core.release_slots(now, slots, *target, *name));
                return release.map(SourceEvent::Release);
            }
            SourceOrder::Grant => {
                host.with_core(|core, now| core.grant_slots(now, slots, *target));
            }
            SourceOrder::Ask => {
                host.with_core(|core, now| core.ask(now, *target));
            }
            SourceOrder::AskVoters => {
                host.with_core(Cluster::ask_voters);
            }
            SourceOrder::Reclaim => {
                host.with_core(|core, now| core.reclaim_slots(now, slots))?.ok()?;
                host.note(ExportNews::Reclaimed);
                return Some(SourceEvent::Reclaimed);
            }
            SourceOrder::End(end) => {
                self.hold = None;
                self.writes = None;
                self.end = Some(end);
            }
        }
        None
    }

    /// Asserts the invariants in debug builds.
    fn validate(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.outbox.validate();
        self.writes.iter().for_each(Writes::validate);
        if self.end.is_some() {
            assert!(self.hold.is_none(), "writers wait for a migration that has ended");
        } else if let Flow::Cutover(end) = self.flow {
            assert!(self.hold.is_some(), "writes go on during the cutover");
            assert!(end.is_some() || !self.source.is_drained(), "drained before the last write");
        } else {
            assert!(!self.source.is_drained(), "drained while writes go on");
        }
    }
}

#[cfg(test)]
mod tests;
