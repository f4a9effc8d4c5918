//! Applying the primary's stream: the driver of [`tessera_transfer::Applier`], which times its
//! commands and reports to the link.

use super::Receiver;
use crate::system::ticks::{self, Last, Row};
use crate::system::time;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use tessera_config::Config;
use tessera_engine::{Engine, FinishedCall, Mode, Session, SlotCall, Stopwatch, ThreadStats};
use tessera_replication::FollowEvent;
use tessera_slot::{Millis, Stored};
use tessera_transfer::{Applied, ApplyHooks, StreamCommand};

/// Slow commands are acknowledged this often, in nanoseconds, and not only after all that has come.
const REPORT_AFTER: u64 = 20_000_000;

/// The timing of the primary's commands.
struct Timing<'a> {
    engine: &'a Engine,
    stats: &'a ThreadStats,
    config: Arc<Config>,
    now: Millis,
    stopwatch: Stopwatch,
    /// The commands that are being timed together.
    row: Row,
    /// The counter when the present command began, if its slot is charged for it.
    began: Option<u64>,
    /// The counter when the first command began.
    first_began: u64,
}

impl Timing<'_> {
    /// Counts the time of the commands in the row. Gives its nanoseconds, if any command has run.
    fn end_row(&mut self) -> Option<u64> {
        let nanos = self.row.end(&self.stopwatch, self.stats, Last::Through);
        self.row.stop();
        nanos
    }
}

impl ApplyHooks for Timing<'_> {
    fn stopwatch(&self) -> Stopwatch {
        self.stopwatch
    }

    #[inline]
    fn before(&mut self, session: &Session, command: &StreamCommand<'_>) {
        // EXEC times the commands that were queued for it.
        let is_timed = !session.is_in_transaction() || command.args.is(0, "exec");
        if is_timed && self.row.ends_before(command.prepared) {
            self.row.begin(command.prepared, &self.stopwatch.limits, self.stats);
        }
        self.began = self.config.cluster.slot_stats_enabled.is_on().then(ticks::now);
    }

    #[inline]
    fn after(&mut self, session: &mut Session, command: &StreamCommand<'_>) {
        self.stats.bump(|stats| &stats.commands, 1);
        let request = command.raw.len();
        if let Some(began) = self.began {
            charge(session, self.stats, request, self.stopwatch.nanos(began, ticks::now()));
        }
        if (!command.is_repeated || self.row.times(request))
            && let Some(nanos) = self.end_row()
        {
            // The last command of a slow row stands for all of them, as on an I/O thread.
            let (index, args) = (command.prepared.index, command.args);
            let call = FinishedCall { index, args, nanos, request, reply: 0, is_nested: false };
            if self.stopwatch.limits.stands_out(&call) {
                self.engine.log_call(&session.info, &self.config, self.now, &call);
            }
        }
    }

    #[inline]
    fn must_report(&self) -> bool {
        self.stopwatch.nanos(self.first_began, ticks::now()) >= REPORT_AFTER
    }

    fn pause(&mut self) {
        self.end_row();
    }

    fn complain(&mut self, complaint: &str) {
        tracing::error!("{complaint}");
    }
}

/// Charges a slot for a command of the primary; for those of a transaction with its EXEC.
fn charge(session: &mut Session, stats: &ThreadStats, len: usize, nanos: u64) {
    let is_queued = session.is_in_transaction();
    let metered = &mut session.metered;
    let request = len + std::mem::take(&mut metered.queued);
    match metered.slot.take() {
        Some(slot) => stats.slots.add(&SlotCall { slot, nanos, request, reply: 0 }),
        None => metered.queued = if is_queued { request } else { 0 },
    }
}

impl Receiver {
    /// Tells the link how far the log is stored.
    pub(super) fn acknowledge(&mut self) {
        let (server, primary) = (&self.server, self.follower.config_mut().primary_id);
        let awaits_file = server.commits.level() != Stored::Memory
            || self.follower.link().owes_acknowledgement(time::monotonic());
        server.receiver.awaits_file.store(awaits_file, SeqCst);
        let is_durable = server.engine.mode().intersects(Mode::IN_SYNC);
        let sync = primary.filter(|_| is_durable).and_then(|primary| {
            server.change_commit(usize::MAX, |commit, local| commit.acknowledgement(primary, local))
        });
        let fsynced = server.persistence.aof.synced();
        let is_saving = self.follower.awaits_core() && self.is_core_saving();
        self.event(FollowEvent::Stored { fsynced, sync, is_saving }, &[]);
    }

    /// [`tessera_replication::CoreState::is_saving`].
    pub(super) fn is_core_saving(&self) -> bool {
        self.server.engine.mode().intersects(Mode::IN_SYNC)
            && self.server.cluster.as_ref().is_some_and(|cluster| cluster.is_busy())
    }

    /// Runs the whole commands that have come, and reports how far the replication log is applied.
    pub(super) fn apply(&mut self) {
        while self.follower.may_apply() && self.applier.waiting() > 0 && self.apply_some() {}
        self.heartbeat.unapplied.store(self.applier.waiting() as u64, Relaxed);
    }

    /// Applies and reports for a moment. Returns [`Applied::has_more`].
    fn apply_some(&mut self) -> bool {
        self.rate.learn();
        let (engine, now) = (&*self.server.engine, time::unix());
        let (config, stats) = (engine.config(), engine.stats.thread(self.thread));
        let stopwatch = self.rate.stopwatch(engine.observed.limits(&config), &config);
        let (row, first_began) = (Row::default(), ticks::now());
        let mut timing =
            Timing { engine, stats, config, now, stopwatch, row, began: None, first_began };
        let applied =
            self.applier.apply(engine, &mut self.session, (self.thread, now), &mut timing);
        if applied.is_broken {
            self.server.receiver.state.lock().hang_up();
        }
        let (offset, primary) = (engine.log.offset(), self.follower.config_mut().primary_id);
        let stamp = applied.notice.zip(primary).map(|(notice, primary)| {
            // A promotion waits for this call, so it knows of the lease before that is granted.
            self.server.change_commit(usize::MAX, |commit, local| {
                commit.noticed(notice, primary, local.now, local.end);
            });
            notice.stamp
        });
        if self.server.commits.awaits_file() {
            // The acknowledgement below waits for that.
            self.server.persistence.aof.write_for_replies(&self.server, usize::MAX, &timing.config);
        }
        self.server.wake_senders(usize::MAX);
        let Applied { ack_requested, concerns_cluster, .. } = applied;
        self.event(FollowEvent::Applied { offset, stamp, ack_requested, concerns_cluster }, &[]);
        self.acknowledge();
        if let Some(halt) = applied.halt {
            self.halt(halt);
        }
        applied.has_more
    }
}
