//! The target's side: what the connection of a source may do, and what becomes of its data.
//!
//! The source's commands run as any client's, and go to this node's replication log as they come.
//! But they are for slots that are not served here yet, expired keys are theirs to delete, and
//! nothing gets a reply. The first error ends the migration.

use super::{Operation, Phase, SILENT, SlotMigration, SlotMigrations};
use crate::{Engine, Mode, ReplyMode, Session};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tessera_cluster::{CannotTake, RoutingView};
use tessera_resp::Reply;
use tessera_slot::{Millis, Slot, SlotSet};
use tessera_table::Fail;

/// The message of an import whose connection has ended.
const LOST: &str = "Connection lost to source";
/// The message of an import of a primary that has become a replica.
const DEMOTED: &str = "A failover occurred during slot import: this node is a replica now";
/// The message of an import that was another node's, whom this one has replaced.
const PROMOTED: &str = "A failover occurred during slot import";
/// The message of an import whose keys a client has deleted.
const FLUSHED: &str = "Data was flushed";

impl SlotMigration {
    /// Why its source must not use a slot; `None`: it may.
    pub(crate) fn refusal(&self, slot: Slot) -> Option<Fail> {
        let is_coming = matches!(
            self.phase(),
            Phase::WaitingForAck | Phase::ReceivingSnapshot | Phase::WaitingForPaused
        );
        let is_allowed = is_coming && self.slots.contains(slot);
        (!is_allowed).then(|| Fail::text(format!("ERR Slot {slot} is not part of the migration")))
    }
}

impl SlotMigrations {
    /// The slots, of some that this node does not serve, whose keys are to be deleted: not those
    /// whose data is coming.
    pub fn without_coming(&self, slots: &SlotSet) -> SlotSet {
        let mut coming = self.all();
        coming.retain(|job| job.brings_keys());
        let is_coming = |slot: &Slot| coming.iter().any(|job| job.slots.contains(*slot));
        slots.iter().filter(|slot| !is_coming(slot)).collect()
    }

    /// Whether the keys of a failed or canceled import of any of these slots are being deleted.
    pub fn is_cleaning_up(&self, slots: &SlotSet) -> bool {
        self.active(Operation::Import).iter().any(|job| {
            job.phase() == Phase::CleaningUp && job.slots.iter().any(|slot| slots.contains(slot))
        })
    }

    /// The imports under way, for a replica that gets this node's data.
    pub fn imports_field(&self) -> String {
        let mut field = String::new();
        let active = self.active(Operation::Import);
        active.iter().for_each(|job| job.write_to(&mut field));
        field
    }
}

impl Engine {
    /// Begins an import, whose data this client brings from now on.
    ///
    /// # Errors
    /// If this node has asked for the slots, and does not want them any more.
    pub fn begin_import(&self, session: &mut Session, mut job: SlotMigration) -> Result<(), Fail> {
        job.client = Some(Arc::clone(&session.info));
        job.replicas = self.host().replica_count();
        job.is_of_task = self.migration.slots.task_awaiting(&job).is_some();
        let job = Arc::new(job);
        self.migration.slots.begin_task(&job)?;
        self.migration.slots.add(&job);
        self.hide_moving();
        session.info.options.brings_slots.store(true, Relaxed);
        session.import = Some(job);
        session.reply_mode = ReplyMode::Off;
        // The later parts of a value are no uses of its key.
        session.no_touch = true;
        Ok(())
    }

    /// A command of a source has been answered: an error ends its migration. True: the connection
    /// is to be closed.
    #[cold]
    pub(crate) fn judge_import(&self, session: &mut Session, reply: &Reply, start: usize) -> bool {
        let in_exec = session.take_failed_in_exec().into_iter().next();
        let Some(job) = &session.import else { return false };
        let error = reply.buf.get(start..).and_then(|response| response.strip_prefix(b"-"));
        let text = error.map(|error| String::from_utf8_lossy(error).into_owned());
        let Some(text) = text.or(in_exec.map(|(_, failure)| failure.error)) else { return false };
        self.fail_import(job, text.trim_end());
        true
    }

    /// Ends an import. Its keys are deleted by the host, which then calls [`Engine::end_import`].
    pub fn fail_import(&self, job: &Arc<SlotMigration>, why: &str) {
        if matches!(job.phase(), Phase::CleaningUp | Phase::OnPrimary)
            || !job.enter_with(Phase::CleaningUp, why, self.host().now())
        {
            return;
        }
        if let Some(client) = &job.client
            && self.clients.kill(client)
        {
            self.host().disconnect(client);
        }
        self.host().clean_up(job);
    }

    /// The keys of a failed import are gone: it is over, for replicas too. To be called under the
    /// global lock.
    pub fn end_import(&self, job: &SlotMigration) {
        job.enter(Phase::Failed, self.host().now());
        self.hide_moving();
        self.propagate_end(job, "failed");
    }

    /// Acquires the slots of an import if they are released, or else claims them by a config epoch.
    ///
    /// # Errors
    /// Why not.
    pub fn claim_import(&self, job: &SlotMigration, is_released: bool) -> Result<(), CannotTake> {
        let host = self.host();
        // After the claim, a view that lists the slots elsewhere is taken for its failure.
        let lists_slots = |view: Arc<RoutingView>| job.slots.iter().all(|slot| view.is_mine(slot));
        if is_released && !host.routing().is_some_and(lists_slots) {
            return Err(CannotTake::NotYet);
        }
        let take = || if is_released { host.acquire_slots(job) } else { host.take_slots(job) };
        if job.claim(host.now(), is_released, take)? {
            self.hide_moving();
            self.propagate_end(job, "success");
        }
        Ok(())
    }

    /// Tells replicas and the append-only file how an import has ended.
    fn propagate_end(&self, job: &SlotMigration, how: &str) {
        if !self.mode().intersects(Mode::REPLICA) {
            let name = job.name.to_string();
            let words = ["CLUSTER", "SYNCSLOTS", "FINISH", "NAME", &name, "STATE", how];
            self.log.append_control(&words);
        }
    }

    /// A client's connection has ended.
    pub(crate) fn lose_source(&self, session: &mut Session) {
        if let Some(job) = session.import.take() {
            self.fail_import(&job, LOST);
        }
    }

    /// A client has deleted the keys of these slots, so their imports would be incomplete.
    pub fn fail_flushed_imports(&self, slots: &SlotSet) {
        for job in self.migration.slots.active(Operation::Import) {
            if job.slots.iter().any(|slot| slots.contains(slot)) {
                self.fail_import(&job, FLUSHED);
            }
        }
    }

    /// The replication log has the beginning of an import of this node's primary.
    pub fn hear_import(&self, job: SlotMigration) {
        job.enter(Phase::OnPrimary, job.created);
        self.migration.slots.add(&Arc::new(job));
        self.hide_moving();
    }

    /// The replication log has the end of an import.
    pub fn hear_end(&self, name: &[u8], phase: Phase, now: Millis) {
        for job in self.migration.slots.active(Operation::Import) {
            if job.name.to_hex() == name {
                job.enter(phase, now);
            }
        }
        self.hide_moving();
    }

    /// This node is a replica from now on: its imports are its primary's to end.
    pub fn leave_imports_to_primary(&self) {
        for job in self.migration.slots.active(Operation::Import) {
            let was_driven_here = job.is_driven_here();
            job.enter_with(Phase::OnPrimary, DEMOTED, self.host().now());
            if let Some(client) = job.client.as_ref().filter(|_| was_driven_here)
                && self.clients.kill(client)
            {
                self.host().disconnect(client);
            }
        }
    }

    /// Tells whether a slot is surely empty, or was when its import as a whole began.
    pub fn lacks_older_keys(&self) -> impl Fn(Slot) -> bool {
        let imports = self.migration.slots.active(Operation::Import);
        move |slot| imports.iter().any(|job| job.slots.contains(slot)) || self.is_surely_empty(slot)
    }

    /// False also while the slot is locked, or keys are being loaded. It never waits.
    fn is_surely_empty(&self, slot: Slot) -> bool {
        self.keyspace.peek_len_within(slot, Duration::ZERO) == 0
            && !self.mode().intersects(Mode::LOADING)
    }

    /// Ends the imports that this node has inherited: from a primary that it has replaced, or from
    /// the time before it was stopped. The slots may have been claimed before that. So their keys
    /// stay until it is known whose the slots are: this node's by `is_mine`, or another's, which
    /// had the keys of all `dropped` slots deleted. To be called under the global lock.
    pub fn end_inherited_imports(&self, is_mine: impl Fn(Slot) -> bool, dropped: &SlotSet) {
        if self.mode().intersects(Mode::REPLICA) {
            return;
        }
        for job in self.migration.slots.active(Operation::Import) {
            if job.phase() != Phase::OnPrimary {
                continue;
            }
            // Some slots may have moved on since, and their keys may have gone at another time.
            let is_gone = |slot| dropped.contains(slot) || self.is_surely_empty(slot);
            if !job.slots.iter().all(|slot| is_mine(slot) || is_gone(slot)) {
                continue;
            }
            let (phase, how) = if job.slots.iter().any(&is_mine) {
                (Phase::Success, "success")
            } else if job.slots.iter().any(|slot| dropped.contains(slot)) {
                (Phase::Failed, "failed")
            } else {
                continue;
            };
            job.enter_with(
                phase,
                if phase == Phase::Failed { PROMOTED } else { "" },
                self.host().now(),
            );
            self.hide_moving();
            self.propagate_end(&job, how);
        }
    }

    /// This node has the data of its primary, whose imports are these
    /// ([`SlotMigrations::imports_field`]).
    pub fn adopt_imports(&self, field: &str) {
        let now = self.host().now();
        for job in self.migration.slots.active(Operation::Import) {
            job.enter(Phase::Failed, now);
        }
        let jobs = field.split_terminator(';').filter_map(|job| SlotMigration::read_from(job, now));
        jobs.for_each(|job| self.hear_import(job));
        self.hide_moving();
    }

    /// Ends the imports whose claims a new view decides. The host must already route by that view.
    pub fn settle_claims(&self, view: &RoutingView) {
        let now = self.host().now();
        self.migration.slots.all().iter().for_each(|job| job.settle(view, now));
        self.hide_moving();
    }

    /// The host is deleting the keys of these slots, and of no others.
    pub fn note_dropping(&self, slots: &SlotSet) {
        self.migration.slots.dropping.lock().clone_from(slots);
        self.hide_moving();
    }

    /// Hides the slots whose data is still coming, and those that have left. Shows all others.
    pub(super) fn hide_moving(&self) {
        // The mutex keeps an older set of hidden slots from replacing a newer one.
        let dropping = self.migration.slots.dropping.lock();
        let (view, imports) =
            (self.host().routing(), self.migration.slots.active(Operation::Import));
        let kept = view
            .iter()
            .flat_map(|view| view.provisional.iter().filter(|&slot| !view.is_mine(slot)));
        let coming = imports.iter().flat_map(|job| job.slots.iter());
        self.keyspace.hide_only(&dropping.iter().chain(kept).chain(coming).collect());
    }

    /// Once a second: ends imports whose source has been silent for `timeout` milliseconds.
    pub fn end_silent_imports(&self, now: Millis, timeout: u64) {
        for job in self.migration.slots.active(Operation::Import) {
            // The source's next message may stand behind a large value that is still arriving.
            let active = job.client.as_ref().map(|it| it.activity.last_active.load(Relaxed));
            let heard = job.status().acknowledged.max(Millis(active.unwrap_or(0)));
            if job.is_driven_here() && now.since(heard) > timeout {
                self.fail_import(&job, SILENT);
            }
        }
    }
}
