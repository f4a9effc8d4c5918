//! Snapshots: one thread walks the keyspace and writes RDB into the sinks of all who were waiting
//! when it started (`sink.rs`): replicas, BGSAVE, a rewrite of the append-only file. Whoever asks
//! meanwhile shares the next walk. None makes another fail. Slots that move to another node have a
//! walk of their own, and so has the cut of a backup. If the node spills, files have one too.
//!
//! A snapshot is given up if one write leaves no memory for its old values. A receiver asks again,
//! and a file starts again here, so that its owner sees no failure.
//!
//! Not here: how values are written (`dataset`), what a replica's connection does with what it gets
//! (`sender.rs`), when files are wanted and what becomes of them (`persistence/`).

mod file;
mod job;
mod pipe;
mod progress;
mod sink;
mod spool;

pub(crate) use file::{FileOwner, SaveError, SnapshotFile};
pub(crate) use pipe::{Pipe, versions_for};
pub(crate) use progress::Progress;
pub(crate) use spool::{KeptFile, Spool, Spooled};
pub(crate) use tessera_transfer::Moment;

use crate::background::purge::PURGE_PERIOD;
use crate::server::mailbox::Mailbox;
use crate::server::random_id;
use file::FileSink;
use job::Job;
use parking_lot::{Condvar, Mutex, MutexGuard};
use sink::{Nobody, Sink, SpoolSink, StallLimit};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tessera_config::table::replication::Replication;
use tessera_dataset::Versions;
use tessera_engine::{Engine, Mode};
use tessera_rdb::Version;
use tessera_replication::Contents;
use tessera_slot::SlotSet;
use tessera_transfer::{Extent, Head};

/// A replica that has taken nothing for so long does not hold back the others that share its
/// snapshot.
const STALL: Duration = Duration::from_secs(5);

/// How often it is looked whether replicas still wait for others.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The consumers that wait for a snapshot.
#[derive(Default)]
struct Waiting {
    pipes: Vec<Arc<Pipe>>,
    files: Vec<(Box<dyn FileOwner>, Arc<AtomicBool>)>,
    /// Slots that move to another node.
    moves: Vec<(SlotSet, Arc<Pipe>)>,
    /// Backups, for which writes wait.
    cuts: Vec<Arc<Pipe>>,
    /// Since when a replica has waited for others to share its snapshot.
    since: Option<Instant>,
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.pipes.is_empty()
            && self.files.is_empty()
            && self.moves.is_empty()
            && self.cuts.is_empty()
    }

    /// How long the replicas still wait for others (`repl-diskless-sync-delay`): not at all if one
    /// of them gets a file, or if there are as many as are waited for.
    fn wait_for_others(&mut self, replication: &Replication) -> Option<Duration> {
        self.pipes.retain(|pipe| !pipe.is_closed());
        if self.pipes.is_empty() {
            self.since = None;
            return None;
        }
        let most = replication.repl_diskless_sync_max_replicas as usize;
        let is_due = self.pipes.iter().any(|pipe| pipe.whole || !pipe.with_keys)
            || most > 0 && self.pipes.len() >= most;
        let delay = Duration::from_secs(replication.repl_diskless_sync_delay.into());
        let waited = self.since.get_or_insert_with(Instant::now).elapsed();
        delay.checked_sub(waited).filter(|left| !is_due && !left.is_zero())
    }

    /// Takes those whose snapshot is to begin now; `Err`: there are none, and it is to be looked
    /// again after this time.
    fn take_due(&mut self, replication: &Replication) -> Result<Waiting, Option<Duration>> {
        let wait = self.wait_for_others(replication);
        let pipes = if wait.is_none() { std::mem::take(&mut self.pipes) } else { Vec::new() };
        let files = std::mem::take(&mut self.files);
        let (moves, cuts) = (std::mem::take(&mut self.moves), std::mem::take(&mut self.cuts));
        let due = Waiting { pipes, files, moves, cuts, since: None };
        if wait.is_none() {
            self.since = None;
        }
        if due.is_empty() { Err(wait) } else { Ok(due) }
    }
}

/// The snapshot thread's queue.
#[derive(Default)]
pub(crate) struct SnapshotService {
    /// A leaf in the lock order: nothing else is locked while it is held.
    waiting: Mutex<Waiting>,
    wanted: Condvar,
    quit: AtomicBool,
    /// How far the walk under way is.
    pub(crate) progress: Progress,
}

impl SnapshotService {
    /// Asks for a snapshot for a replica. `eof_capable`: the replica needs no length first.
    /// `contents`: what is to be in it. `versions`: what it reads.
    pub(crate) fn request(
        &self,
        engine: &Engine,
        eof_capable: bool,
        contents: Contents,
        versions: Versions,
        mailbox: Arc<Mailbox>,
    ) -> Arc<Pipe> {
        let pipe = Arc::new(Pipe::new(engine, !eof_capable, contents, versions, mailbox));
        let mut waiting = self.waiting.lock();
        let queue = if contents.is_cut { &mut waiting.cuts } else { &mut waiting.pipes };
        queue.push(Arc::clone(&pipe));
        self.wanted.notify_one();
        pipe
    }

    /// Asks for a snapshot of some slots, for the node that they move to.
    pub(crate) fn request_slots(
        &self,
        engine: &Engine,
        slots: SlotSet,
        mailbox: Arc<Mailbox>,
    ) -> Arc<Pipe> {
        let versions = Versions { plain: Version::V11, aging: Some(Version::V80) };
        let contents = Contents { data: true, functions: false, is_cut: false, has_stream: true };
        let mut pipe = Pipe::new(engine, false, contents, versions, mailbox);
        pipe.for_commands = true;
        let pipe = Arc::new(pipe);
        self.waiting.lock().moves.push((slots, Arc::clone(&pipe)));
        self.wanted.notify_one();
        pipe
    }

    /// Asks for a snapshot in a file. It is given up soon after `cancelled` is set.
    pub(crate) fn request_file(&self, owner: Box<dyn FileOwner>, cancelled: Arc<AtomicBool>) {
        self.waiting.lock().files.push((owner, cancelled));
        self.wanted.notify_one();
    }

    /// Ends the thread.
    pub(crate) fn quit(&self) {
        // Under the mutex: the thread is not between its look at the flag and its wait.
        let waiting = self.waiting.lock();
        self.quit.store(true, Ordering::Release);
        drop(waiting);
        self.wanted.notify_one();
    }

    /// The thread. `thread` is its shard of the global lock.
    pub(crate) fn run(&self, engine: &Arc<Engine>, thread: usize) {
        loop {
            let Some(Waiting { pipes, files, moves, cuts, .. }) = self.next(engine) else { return };
            for pipe in cuts.into_iter().filter(|pipe| !pipe.is_closed()) {
                self.walk(engine, thread, Extent::Cut, sinks(vec![pipe]));
                self.renew_marks(engine, thread);
            }
            for (slots, pipe) in moves {
                self.renew_marks(engine, thread);
                self.walk(engine, thread, Extent::Slots(&slots), vec![Box::new(pipe)]);
            }
            let (pipes, bare): (Vec<_>, Vec<_>) =
                pipes.into_iter().partition(|pipe| pipe.with_keys);
            for pipe in bare {
                send_without_keys(engine, pipe);
            }
            let files = files.into_iter().filter_map(|(owner, cancelled)| {
                FileSink::open(owner, cancelled).map(|file| Box::new(file) as Box<dyn Sink>)
            });
            // A file of a fixed, newer version is no payload for replicas. On a node that spills,
            // a replica that stalls must not use up the memory of a file's old values.
            let spills = engine.log.spill_limit().is_some();
            let (apart, shared): (Vec<_>, Vec<_>) =
                files.partition(|file| spills || file.versions().plain != Version::V10);
            self.walk(engine, thread, Extent::All, apart);
            let shared = sinks(pipes).into_iter().chain(shared).collect();
            self.walk(engine, thread, Extent::All, shared);
        }
    }

    /// Waits until a snapshot is to begin; `None`: the thread is to end.
    fn next(&self, engine: &Engine) -> Option<Waiting> {
        let mut waiting = self.waiting.lock();
        loop {
            if self.quit.load(Ordering::Acquire) {
                return None;
            }
            match waiting.take_due(&engine.config().replication) {
                Ok(due) => return Some(due),
                // The directive may be changed meanwhile, or the replicas be gone.
                Err(Some(wait)) => {
                    self.wanted.wait_for(&mut waiting, wait.min(LOOK_EVERY));
                }
                Err(None) => {
                    if self.wanted.wait_for(&mut waiting, PURGE_PERIOD).timed_out() {
                        // Buffers that their readers have freed are still in this thread's heap.
                        MutexGuard::unlocked(&mut waiting, tessera_store::give_back_freed);
                    }
                }
            }
        }
    }

    /// Walks through all slots if many walks have passed over some. Otherwise one of the next
    /// snapshots would look at all entries under the global lock.
    fn renew_marks(&self, engine: &Arc<Engine>, thread: usize) {
        if engine.keyspace.has_old_marks() {
            self.walk(engine, thread, Extent::All, vec![Box::new(Nobody)]);
        }
    }

    /// Takes a snapshot for these sinks, or one for each version that they need.
    fn walk(
        &self,
        engine: &Arc<Engine>,
        thread: usize,
        extent: Extent<'_>,
        mut sinks: Vec<Box<dyn Sink>>,
    ) {
        while !sinks.is_empty() {
            let mut files = self.attempt(engine, thread, extent, &mut sinks);
            if !files.is_empty() {
                let again = self.attempt(engine, thread, extent, &mut files);
                files.extend(again);
            }
            if !files.is_empty() {
                self.save_without_writes(engine, thread, files);
            }
        }
    }

    /// Takes a snapshot for the sinks that can share one. Returns the files that start again.
    fn attempt(
        &self,
        engine: &Arc<Engine>,
        thread: usize,
        extent: Extent<'_>,
        sinks: &mut Vec<Box<dyn Sink>>,
    ) -> Vec<Box<dyn Sink>> {
        let job = Job::start(engine, extent, sinks, STALL);
        let has_more = !sinks.is_empty();
        let others_wait = || has_more || !self.waiting.lock().is_empty();
        job.map_or_default(|job| job.run(thread, &others_wait, &self.progress))
    }

    /// Writes files whose snapshot has lacked memory twice. Nothing tells a wide write before it
    /// runs, so all writes wait.
    fn save_without_writes(
        &self,
        engine: &Arc<Engine>,
        thread: usize,
        mut files: Vec<Box<dyn Sink>>,
    ) {
        tracing::warn!(
            "Writes wait until this save has ended. Change less at once, or raise maxmemory."
        );
        engine.set_mode(Mode::SAVE_BEHIND, true);
        while !files.is_empty() {
            let again = self.attempt(engine, thread, Extent::All, &mut files);
            files.extend(again);
        }
        engine.set_mode(Mode::SAVE_BEHIND, false);
        engine.host().wake_waiting();
    }
}

/// The sinks of these replicas. Those that must know the length first share files.
fn sinks(pipes: Vec<Arc<Pipe>>) -> Vec<Box<dyn Sink>> {
    let (mut whole, pipes): (Vec<_>, Vec<_>) = pipes.into_iter().partition(|pipe| pipe.whole);
    let mut sinks: Vec<Box<dyn Sink>> = Vec::new();
    whole.sort_by_key(|pipe| pipe.versions.aging);
    for alike in whole.chunk_by(|one, other| one.versions.aging == other.versions.aging) {
        sinks.push(Box::new(SpoolSink::new(alike.to_vec(), Path::new("."))));
    }
    sinks.extend(pipes.into_iter().map(|pipe| Box::new(pipe) as Box<dyn Sink>));
    sinks
}

/// Sends a whole payload in which there are no keys; no walk is needed for it.
fn send_without_keys(engine: &Engine, pipe: Arc<Pipe>) {
    let version = pipe.versions.plain;
    for mut sink in sinks(vec![pipe]) {
        let global = engine.enter_exclusive();
        engine.log.activate(random_id());
        let head = Head::of(engine, false, crate::system::time::unix());
        sink.begin(engine, &head.moment);
        drop(global);
        let payload = head.write(engine, version).finish();
        let stall_limit = StallLimit { stall: STALL, others_wait: &|| true };
        let is_sent = payload.is_ok_and(|bytes| sink.push(&bytes, &stall_limit));
        sink.end(is_sent);
    }
}

#[cfg(test)]
mod tests;
