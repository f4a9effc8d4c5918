//! One walk through the keyspace, for all sinks that have come together.

use super::progress::Progress;
use super::sink::{Sink, StallLimit};
use crate::background::share::{Share, Work};
use crate::server::random_id;
use crate::system::logging::limited;
use std::sync::Arc;
use std::time::Duration;
use tessera_dataset::Versions;
use tessera_engine::{Engine, Mode};
use tessera_rdb::Version;
use tessera_store::WaitBudget;
use tessera_transfer::{Encoding, Extent, Walk, WalkError, WalkPlan};

/// Bytes collected before they are given to the sinks.
const CHUNK: usize = 64 << 10;

const UNDER_WAY: &str = "another snapshot is under way";
const OLD_REPLICA: &str = "fields of hashes have a time to live, which a replica before Redis 7.4 \
    or Valkey 9 cannot hold. Redis 7.4, and Redis 8 with 'repl-rdb-channel no', do not tell \
    their version: for such a replica set 'rdb-save-version 12'";

/// Tells sinks why they get no snapshot.
fn refuse(sinks: Vec<Box<dyn Sink>>, for_files: &str, for_replicas: &str) -> Option<Job> {
    for mut sink in sinks {
        let reason = if sink.is_for_replicas() { for_replicas } else { for_files };
        limited!(warn, "No snapshot can be taken: {reason}");
        sink.refuse(reason);
    }
    None
}

fn encoding_for(sinks: &[Box<dyn Sink>]) -> Encoding {
    if sinks.iter().all(|sink| sink.is_for_commands()) {
        Encoding::Commands
    } else if sinks.iter().all(|sink| sink.is_command_file()) {
        Encoding::CommandFile
    } else {
        Encoding::Rdb
    }
}

/// A snapshot on its way.
pub(super) struct Job {
    engine: Arc<Engine>,
    /// The sinks that still take bytes.
    pub(super) sinks: Vec<Box<dyn Sink>>,
    /// How long a sink may take nothing while others wait.
    stall: Duration,
    pub(super) walk: Walk,
}

impl Job {
    /// Starts a snapshot for the first of the `waiting` sinks, and for all that can read the same.
    /// They are taken out of the list. `None`: they were refused.
    pub(super) fn start(
        engine: &Arc<Engine>,
        extent: Extent<'_>,
        waiting: &mut Vec<Box<dyn Sink>>,
        stall: Duration,
    ) -> Option<Job> {
        let now = crate::system::time::unix();
        let mut global = engine.enter_exclusive();
        let has_aging = global.has_aging();
        let first = waiting.first()?.versions();
        let is_alike =
            |sink: &mut Box<dyn Sink>| !has_aging || sink.versions().aging == first.aging;
        let mut sinks: Vec<_> = waiting.extract_if(.., is_alike).collect();
        let plain = sinks.iter().map(|sink| sink.versions().plain).min()?;
        let version = match (Versions { plain, ..first }).choose(has_aging) {
            Ok(version) => version,
            Err(cannot) => {
                drop(global);
                return refuse(sinks, &cannot.to_string(), OLD_REPLICA);
            }
        };
        // Redis' form of fields that expire is written only in its own version.
        let types = if version == Version::V12 { version } else { plain };
        if sinks.iter().any(|sink| sink.needs_log()) {
            // The replication log begins, if it did not yet, exactly where the snapshot stands.
            engine.log.activate(random_id());
        }
        let is_transfer = sinks.iter().all(|sink| sink.is_for_replicas() || sink.is_for_commands());
        let encoding = encoding_for(&sinks);
        let plan = WalkPlan { extent, encoding, version, types, is_transfer, now };
        let Ok(walk) = Walk::start(engine, &mut global, plan) else {
            drop(global);
            return refuse(sinks, UNDER_WAY, UNDER_WAY);
        };
        sinks.iter_mut().for_each(|sink| sink.begin(engine, walk.moment()));
        drop(global);
        Some(Job { engine: Arc::clone(engine), sinks, stall, walk })
    }

    /// Walks and writes, and tells the sinks how it ended. Returns the files that need another
    /// snapshot, since there was no memory for the old values of this one.
    pub(super) fn run(
        mut self,
        thread: usize,
        others_wait: &dyn Fn() -> bool,
        progress: &Progress,
    ) -> Vec<Box<dyn Sink>> {
        let dbs = 0..self.engine.keyspace.databases();
        let counted = self.engine.keyspace.enter(thread).count(dbs, &WaitBudget::none());
        let is_for_replicas = self.sinks.iter().any(|sink| sink.is_for_replicas());
        progress.begin(counted.iter().map(|db| db.keys as u64).sum(), is_for_replicas);
        let outcome = self.write_all(thread, others_wait, progress);
        progress.end();
        match outcome {
            Ok(_) => {}
            Err(error @ WalkError::LostValue) => tracing::error!("{error}"),
            Err(error) => tracing::warn!("{error}"),
        }
        if outcome == Err(WalkError::NoMemoryToSave) {
            self.keep_sinks(|sink| sink.restart());
            return self.sinks;
        }
        self.sinks.iter_mut().for_each(|sink| sink.end(outcome == Ok(true)));
        Vec::new()
    }

    /// Walks and writes; false if no sink takes the whole payload.
    fn write_all(
        &mut self,
        thread: usize,
        others_wait: &dyn Fn() -> bool,
        progress: &Progress,
    ) -> Result<bool, WalkError> {
        // The head goes out at once: it shows whose file this is.
        let mut chunk = std::mem::take(self.walk.output());
        if !self.push(&chunk, others_wait) {
            return Ok(false);
        }
        let mut pushed = chunk.len();
        self.walk.write_slot_sizes(thread);
        let is_awaited = self.sinks.iter().any(|sink| sink.is_awaited());
        let work = if is_awaited { Work::FULL_SYNC } else { Work::SAVE };
        let mut share = Share::new(&self.engine, work);
        while let Some(keys) = self.walk.step(thread, usize::MAX) {
            progress.note(self.walk.keys(), (pushed + self.walk.output().len()) as u64);
            if !self.delay(keys) {
                return Ok(false);
            }
            if self.walk.output().len() >= CHUNK {
                chunk = std::mem::replace(self.walk.output(), Vec::with_capacity(2 * CHUNK));
                pushed += chunk.len();
                self.sinks.iter_mut().for_each(|sink| sink.note_walked(progress.walked()));
                if !self.push(&chunk, others_wait) {
                    return Ok(false);
                }
            }
            if !self.engine.mode().intersects(Mode::SAVE_BEHIND) {
                share.rest(&self.engine);
            }
        }
        let tail = self.walk.finish()?;
        Ok(self.push(&tail, others_wait))
    }

    /// Waits as `rdb-key-save-delay` wants it for so many keys. False if nobody wants the snapshot
    /// any more.
    fn delay(&mut self, keys: u64) -> bool {
        let engine = Arc::clone(&self.engine);
        let micros = || engine.config().persistence.rdb_key_save_delay;
        crate::persistence::delay::delay(keys, micros, || {
            self.has_sinks() && !self.walk.exceeds_limit()
        }) || !self.sinks.is_empty()
    }

    /// Whether anybody wants the snapshot still.
    fn has_sinks(&mut self) -> bool {
        self.keep_sinks(|sink| sink.is_wanted())
    }

    /// Keeps these sinks, and tells the others that nothing more comes. False if none is left.
    fn keep_sinks(&mut self, mut keeps: impl FnMut(&mut dyn Sink) -> bool) -> bool {
        self.sinks.retain_mut(|sink| {
            let is_kept = keeps(&mut **sink);
            if !is_kept {
                sink.end(false);
            }
            is_kept
        });
        !self.sinks.is_empty()
    }

    /// Gives bytes to all sinks; false if none takes more. One that takes no more is told at once.
    pub(super) fn push(&mut self, bytes: &[u8], others_wait: &dyn Fn() -> bool) -> bool {
        // Without others one holds back nobody but itself: that is for its connection's time-out to
        // end.
        let is_shared = self.sinks.len() > 1;
        let stall_limit =
            StallLimit { stall: self.stall, others_wait: &|| is_shared || others_wait() };
        self.keep_sinks(|sink| sink.push(bytes, &stall_limit))
    }
}
