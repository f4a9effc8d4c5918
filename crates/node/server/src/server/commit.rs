//! The driver of [`Commit`]: it says which replies may leave, with durable writes and with an
//! append-only file.
//!
//! Whoever has news takes the mutex: the thread of a replica's connection, the thread of the
//! append-only file, the control thread. Each then publishes the [`Gate`], which I/O threads read
//! without a lock. Requests for the cluster core wait here for the control thread.
//!
//! Not here: the replies that wait (`io/held.rs`), and the in-sync set (`tessera-cluster`).

use crate::server::Server;
use crate::system::time;
use crossbeam_utils::CachePadded;
use crossbeam_utils::atomic::AtomicCell;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use tessera_cluster::{SyncFlaw, SyncState, SyncStatus};
use tessera_config::table::cluster::ClusterConfigSave;
use tessera_config::table::persistence::AppendFsync;
use tessera_config::table::replication::SyncTarget;
use tessera_engine::{DurableStatus, Mode};
use tessera_replication::{Commit, CommitConfig, Gate, Local, Obstacle};
use tessera_slot::{Impairment, Millis, Stored, SyncRequest};

/// An iteration of an I/O thread is long after this many milliseconds.
const LONG_COMMAND: u64 = 50;

/// The gate, as all threads read it.
pub(crate) struct SharedGate(CachePadded<AtomicCell<Gate>>);

impl Default for SharedGate {
    fn default() -> SharedGate {
        SharedGate(CachePadded::new(AtomicCell::new(Gate::OPEN)))
    }
}

impl SharedGate {
    #[inline]
    pub(crate) fn get(&self) -> Gate {
        self.0.load()
    }

    #[cfg(test)]
    pub(crate) fn set(&self, gate: Gate) {
        self.0.store(gate);
    }
}

/// The held replies of one I/O thread, which alone writes these numbers.
#[derive(Default)]
pub(crate) struct HeldFigures {
    /// Replies and messages that wait now.
    pub(crate) held: AtomicU64,
    /// Replies that have failed.
    pub(crate) failed: AtomicU64,
    /// Waits that have ended well, and their microseconds.
    pub(crate) waits: AtomicU64,
    pub(crate) waited: AtomicU64,
}

struct State {
    commit: Commit,
    requests: Vec<SyncRequest>,
    /// The core's last word on the in-sync set.
    sync: SyncStatus,
    /// All waits and their microseconds at the last sample, and the mean since the one before.
    sampled: (u64, u64),
    latency: u64,
}

/// The commit of this node's writes.
pub(crate) struct Commits {
    /// A leaf, but for the append-only file's numbers and the threads' mailboxes.
    state: Mutex<State>,
    pub(crate) gate: Arc<SharedGate>,
    /// [`Commit::level`] and [`Commit::awaits_nobody`].
    level: AtomicCell<Stored>,
    awaits_nobody: AtomicBool,
    /// [`Commit::awaits_file`].
    awaits_file: AtomicBool,
    /// [`Commit::keeps_stopped_member`].
    keeps_stopped_member: AtomicBool,
    /// By I/O thread.
    pub(crate) figures: Box<[CachePadded<HeldFigures>]>,
}

impl Commits {
    pub(crate) fn new(threads: usize) -> Commits {
        let (commit, requests, sync) =
            (Commit::new(time::boot()), Vec::new(), SyncStatus::default());
        Commits {
            state: Mutex::new(State { commit, requests, sync, sampled: (0, 0), latency: 0 }),
            gate: Arc::default(),
            level: AtomicCell::default(),
            awaits_nobody: AtomicBool::new(false),
            awaits_file: AtomicBool::new(false),
            keeps_stopped_member: AtomicBool::new(false),
            figures: (0..threads).map(|_| CachePadded::default()).collect(),
        }
    }

    /// Where the append-only file must have writes before this node acknowledges them.
    pub(crate) fn level(&self) -> Stored {
        self.level.load()
    }

    /// Whether a write is committed as soon as its thread has called [`Server::look_at_commit`].
    #[inline]
    pub(crate) fn awaits_nobody(&self) -> bool {
        self.awaits_nobody.load(Acquire)
    }

    /// Whether replies wait until the append-only file is written, and not for its sync.
    #[inline]
    pub(crate) fn awaits_file(&self) -> bool {
        self.awaits_file.load(Relaxed)
    }

    /// Asks or tells the commit something that does not move the gate.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Commit) -> T) -> T {
        work(&mut self.state.lock().commit)
    }

    /// The requests for the cluster core, in their order.
    pub(crate) fn take_requests(&self) -> Vec<SyncRequest> {
        std::mem::take(&mut self.state.lock().requests)
    }

    /// Keeps the core's status for INFO, which may not lock the core.
    pub(crate) fn note_status(&self, sync: SyncStatus) {
        self.state.lock().sync = sync;
    }

    /// Whether this node's disk is known to be slow.
    pub(crate) fn has_slow_disk(&self) -> bool {
        self.state.lock().sync.impairment == Some(Impairment::SlowDisk)
    }

    /// Whether replies wait for the report of this node's successor.
    pub(crate) fn awaits_successor(&self) -> bool {
        self.sum(|it| &it.held) > 0 && self.with(|commit| commit.awaits_successor())
    }

    /// Once a second or so: takes the mean of the waits since the last call.
    pub(crate) fn sample(&self) {
        let now = (self.sum(|it| &it.waits), self.sum(|it| &it.waited));
        let mut state = self.state.lock();
        let before = std::mem::replace(&mut state.sampled, now);
        state.latency = (now.1 - before.1).checked_div(now.0 - before.0).unwrap_or(state.latency);
    }

    fn sum(&self, figure: impl Fn(&HeldFigures) -> &AtomicU64) -> u64 {
        self.figures.iter().map(|of_thread| figure(of_thread).load(Relaxed)).sum()
    }
}

impl Server {
    /// Moves the commit on: the log, the file, the time or a directive has changed.
    pub(crate) fn look_at_commit(&self) {
        self.change_commit(usize::MAX, |_, _| {});
    }

    /// Whether an I/O thread is in a long command.
    pub(crate) fn runs_long_command(&self, now: Millis) -> bool {
        self.mailboxes.iter().take(self.io_threads).any(|it| it.busy_for(now) >= LONG_COMMAND)
    }

    /// As [`Server::look_at_commit`], at each tick. A thread in a long command neither accepts
    /// replicas, nor passes on the writes that it has made before.
    pub(crate) fn tick_commit(&self, now: Millis) {
        if !self.runs_long_command(now) {
            return self.look_at_commit();
        }
        self.wake_senders(usize::MAX);
        self.change_commit(usize::MAX, |commit, local| commit.note_long_command(local.now));
    }

    /// A client waits for a commit, so a member that has shut down must leave the set.
    #[inline]
    pub(crate) fn note_waiting(&self) {
        if self.commits.keeps_stopped_member.load(Relaxed) {
            self.change_commit(usize::MAX, |commit, local| commit.note_waiting(local.now));
        }
    }

    /// Tells the commit something, and publishes what follows. The I/O thread `own` looks at the
    /// gate by itself.
    pub(crate) fn change_commit<T>(
        &self,
        own: usize,
        change: impl FnOnce(&mut Commit, &Local) -> T,
    ) -> T {
        let (commits, engine) = (&self.commits, &self.engine);
        let mut state = commits.state.lock();
        let State { commit, requests, .. } = &mut *state;
        let local = self.local();
        let result = change(commit, &local);
        commit.look(&local, requests);
        let (gate, before, obstacle) =
            (commit.gate(&local), commits.gate.get(), commit.obstacle(&local));
        let set_mode = |mode, is_on| {
            if engine.mode().intersects(mode) != is_on {
                engine.set_mode(mode, is_on);
            }
        };
        // A thread that sees a new generation refuses writes already.
        set_mode(Mode::FEW_IN_SYNC, obstacle == Some(Obstacle::FewReplicas));
        set_mode(Mode::NO_WITNESSES, obstacle == Some(Obstacle::NoWitnesses));
        let was_behind = engine.mode().intersects(Mode::COMMIT_BEHIND);
        set_mode(Mode::COMMIT_BEHIND, obstacle == Some(Obstacle::Backlog));
        if gate != before {
            commits.gate.0.store(gate);
        }
        set_mode(Mode::DURABLE, gate.offset != Gate::OPEN.offset);
        set_mode(Mode::IN_SYNC, commit.is_on());
        if commits.awaits_nobody() != commit.awaits_nobody() {
            commits.awaits_nobody.store(commit.awaits_nobody(), Release);
        }
        if commits.keeps_stopped_member.load(Relaxed) != commit.keeps_stopped_member() {
            commits.keeps_stopped_member.store(commit.keeps_stopped_member(), Relaxed);
        }
        if commits.awaits_file() != commit.awaits_file(&local) {
            commits.awaits_file.store(commit.awaits_file(&local), Relaxed);
        }
        let has_new_level = commits.level() != commit.level();
        if has_new_level {
            commits.level.store(commit.level());
        }
        let (has_requests, has_readers) = (!requests.is_empty(), commit.has_readers());
        drop(state);
        if has_new_level {
            self.persistence.aof.wake();
        }
        if gate != before {
            let has_ended = (gate.generation, gate.former) != (before.generation, before.former);
            self.wake_threads(own, |feeds| has_ended || feeds && has_readers);
        }
        if was_behind && obstacle != Some(Obstacle::Backlog) {
            self.wake_waiting();
        }
        if let Some(cluster) = &self.cluster
            && (has_requests || gate != before && cluster.published.awaits_commit())
        {
            cluster.look();
        }
        result
    }

    fn local(&self) -> Local {
        let config = self.engine.config();
        let (wanted, files) = (&config.replication, &config.persistence);
        let config = CommitConfig {
            most_replicas: wanted.target_sync_replicas.most_replicas(),
            least_replicas: wanted.min_sync_replicas as usize,
            timeout: wanted.sync_replica_timeout.into(),
            is_eligible: wanted.sync_eligible && !self.engine.keys.replica.has_own_changes(),
            syncs_always: files.appendonly && files.appendfsync == AppendFsync::Always,
            writes_first: wanted.target_sync_replicas == SyncTarget::Auto,
        };
        let file = self.persistence.aof.progress();
        let mode = self.engine.mode();
        let has_disk_error = mode.intersects(Mode::DISK_ERROR);
        let has_failed = has_disk_error && self.persistence.aof.fault().is_some();
        let takes_writes = !mode.intersects(Mode::REPLICA) && !has_failed;
        let (now, end) = (time::boot(), self.engine.log.offset());
        Local { now, end, file, has_disk_error, takes_writes, config }
    }

    /// The data and the replication log were replaced, under the exclusive global lock.
    pub(crate) fn note_log_replaced(&self) {
        self.engine.migration.doubts.forget();
        self.change_commit(usize::MAX, |commit, local| commit.replace_log(local.end));
    }

    /// The state of durable writes, for INFO.
    pub(crate) fn durable_status(&self) -> DurableStatus {
        let (commits, config) = (&self.commits, self.engine.config());
        let state = commits.state.lock();
        let mut sync = state.sync.clone();
        let is_primary = matches!(sync.state, SyncState::Starting | SyncState::Leading);
        let is_committed = state.commit.is_on()
            && !state.commit.is_ending()
            && commits.gate.get().offset.is_some();
        let is_forgetful = config.cluster.config_save_behavior == ClusterConfigSave::BestEffort;
        let is_off = config.replication.target_sync_replicas == SyncTarget::OFF;
        sync.flaw = match sync.flaw {
            _ if is_off && (is_primary || sync.state == SyncState::Off) => Some(SyncFlaw::Off),
            None if is_primary && !is_committed => Some(SyncFlaw::NotYet),
            None if is_forgetful => Some(SyncFlaw::BestEffort),
            flaw => flaw,
        };
        DurableStatus {
            sync,
            commit_offset: if state.commit.is_on() { state.commit.offset().0 } else { 0 },
            held: commits.sum(|it| &it.held),
            uncommitted: commits.sum(|it| &it.failed),
            latency: state.latency,
        }
    }
}
