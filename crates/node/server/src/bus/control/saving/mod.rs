//! When and how the control thread writes nodes.conf.
//!
//! A promise is on disk before anything else happens. Other changes are written at leisure, by a
//! thread of their own, so that a slow disk does not silence the bus.

use super::{Control, NodesFile, Work};
use crate::system::logging::Limit;
use crate::system::time;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;
use tessera_cluster::{NodesConf, SaveWay};
use tessera_config::table::cluster::ClusterConfigSave;
use tessera_engine::Mode;
use tessera_slot::Millis;

/// nodes.conf is written at leisure at most this often, milliseconds.
const LEISURE: u64 = 1000;
/// It is written at no more than this rate, in bytes per millisecond. A file that is too long for
/// that pace gets all its promises through the journal.
const LEISURE_RATE: u64 = 16;
/// nodes.conf follows its journal after so many milliseconds. A cutover has mostly ended by then
/// (`tessera-bench moving --hand-overs 200`).
const BEHIND_JOURNAL: u64 = 20;
/// nodes.conf is replaced for so many durable saves in a row. More go to the journal first: a
/// reshard causes several for each slot.
const REPLACED_IN_A_ROW: u64 = 100;
/// After those, nodes.conf is replaced once in so many milliseconds. It also follows the last save
/// in the journal after that time, so it is behind by twice this at most.
const REPLACED_EVERY: u64 = 250;
/// How long after a failure nodes.conf is written again, where nothing can be done before.
pub(super) const SAVE_RETRY: Duration = Duration::from_millis(100);

/// nodes.conf, and what it still lacks.
pub(super) struct Saving {
    /// `None` outside cluster mode. Only a write under way shares it.
    file: Option<Arc<parking_lot::Mutex<NodesFile>>>,
    /// The content of a write at leisure that is under way, and its outcome.
    under_way: Option<(NodesConf, Receiver<anyhow::Result<()>>)>,
    /// A content that is to be written at leisure.
    pub(super) unsaved: Option<NodesConf>,
    /// The file could not be written when that was tried last.
    pub(super) has_failed: bool,
    /// `unsaved` is not written before this time.
    save_at: Millis,
    /// Whether this node suspected its primary when a write at leisure was last due.
    suspected_primary: bool,
    /// Limits how often durable saves replace nodes.conf.
    replacements: Limit,
}

impl Saving {
    pub(super) fn new(file: Option<NodesFile>) -> Saving {
        Saving {
            file: file.map(|file| Arc::new(file.into())),
            under_way: None,
            unsaved: None,
            has_failed: false,
            save_at: Millis(0),
            suspected_primary: false,
            replacements: Limit::new(REPLACED_IN_A_ROW, REPLACED_EVERY),
        }
    }

    /// When the next write at leisure can begin.
    pub(super) fn due(&self) -> Option<Millis> {
        (self.unsaved.is_some() && self.under_way.is_none()).then_some(self.save_at)
    }

    /// Takes the outcome of the write under way, if it ends within this time.
    fn collect(&mut self, patience: Duration) {
        let Some(Ok(outcome)) = self.under_way.as_ref().map(|it| it.1.recv_timeout(patience))
        else {
            return;
        };
        let conf = self.under_way.take().map(|(conf, _)| conf);
        if !self.note_outcome(outcome) && self.unsaved.is_none() {
            self.unsaved = conf;
        }
    }

    /// The first failure is logged, and the first success after it. True on success.
    fn note_outcome(&mut self, outcome: anyhow::Result<()>) -> bool {
        match &outcome {
            Err(error) if !self.has_failed => {
                tracing::warn!("Can't update cluster config file, trying again: {error:#}");
            }
            Ok(()) if self.has_failed => tracing::info!("Cluster config file updated again."),
            _ => {}
        }
        self.has_failed = outcome.is_err();
        !self.has_failed
    }

    /// Writes nodes.conf on this thread. True on success.
    fn write(&mut self, text: &str, durable: bool) -> bool {
        let Some(file) = &self.file else { return true };
        let outcome = file.lock().save(text, durable);
        self.note_outcome(outcome)
    }

    fn begin_write(&mut self, conf: NodesConf) {
        let Some(file) = self.file.clone() else { return };
        let (sender, outcome) = mpsc::channel();
        let text = conf.text.clone();
        let write = move || {
            let outcome = file.lock().save(&text, false);
            // The file's lock must end with the control thread.
            drop(file);
            let _ = sender.send(outcome);
        };
        match std::thread::Builder::new().name("nodes-conf".to_owned()).spawn(write) {
            Ok(_) => self.under_way = Some((conf, outcome)),
            Err(_) if self.write(&conf.text, false) => {}
            Err(_) => self.unsaved = Some(conf),
        }
    }

    /// Writes the journal, which nodes.conf follows after `delay` milliseconds. True on success.
    fn write_journal(&mut self, conf: &NodesConf, delay: u64) -> bool {
        let is_saved =
            self.file.as_ref().is_some_and(|file| file.lock().save_in_journal(&conf.text).is_ok());
        if is_saved {
            self.unsaved = Some(conf.clone());
            self.save_at = time::monotonic().plus(delay);
        }
        is_saved
    }
}

impl Control {
    /// Whether the files on disk are those of a damaged identity, and have not been set aside yet.
    pub(super) fn must_keep_file(&self) -> bool {
        self.server.persistence.set_aside.has_damaged_identity()
    }

    /// Writes nodes.conf, now if that must be, else soon. False: it must be, cannot be, and the
    /// server is to end.
    ///
    /// A vote or claim that is not on disk could be given twice. So while the disk takes nothing
    /// this node does nothing either: the others see it as failed, and its clients are refused,
    /// until there is room again. With `cluster-config-save-behavior best-effort` it goes on.
    pub(super) fn save(&mut self, conf: NodesConf) -> bool {
        if !conf.durable || self.must_keep_file() {
            self.saving.unsaved = Some(conf);
            return true;
        }
        let saving = &mut self.saving;
        // The older content must not replace this one.
        saving.collect(Duration::MAX);
        let delay = match conf.way {
            SaveWay::File => None,
            _ if leisure(&conf) > LEISURE || self.server.commits.has_slow_disk() => {
                Some(leisure(&conf))
            }
            SaveWay::Journal => Some(BEHIND_JOURNAL),
            SaveWay::Either if saving.replacements.admit(time::monotonic()).is_none() => {
                Some(REPLACED_EVERY)
            }
            SaveWay::Either => None,
        };
        if delay.is_some_and(|delay| saving.write_journal(&conf, delay)) {
            return true;
        }
        saving.unsaved = None;
        while !saving.write(&conf.text, true) {
            // The journal needs no new blocks. So a primary with a full disk can still hand its
            // shard over, and redirect its clients.
            if self.server.engine.mode().contains(Mode::IN_SYNC | Mode::DISK_ERROR)
                && conf.way != SaveWay::File
                && saving.write_journal(&conf, LEISURE)
            {
                return true;
            }
            if self.quit.is_set() {
                return false;
            }
            let behavior = self.server.engine.config().cluster.config_save_behavior;
            if behavior == ClusterConfigSave::BestEffort {
                saving.unsaved = Some(conf);
                return true;
            }
            std::thread::sleep(SAVE_RETRY);
        }
        true
    }

    /// Begins the write at leisure, if it is time. A failed write is tried again.
    pub(super) fn save_at_leisure(&mut self) {
        let now = time::monotonic();
        self.saving.collect(Duration::ZERO);
        if self.saving.due().is_none_or(|due| now < due) {
            return;
        }
        self.saving.save_at = now.plus(self.saving.unsaved.as_ref().map_or(LEISURE, leisure));
        // A replica whose ballot waits for a slow disk could lose the election to a stale one.
        let suspects = self.server.cluster.as_ref().is_some_and(|it| it.suspects_primary());
        let suspected = std::mem::replace(&mut self.saving.suspected_primary, suspects);
        // On a slow disk, the next promise would wait for several syncs of this write.
        if suspects && !suspected || self.must_keep_file() || self.server.commits.has_slow_disk() {
            return;
        }
        if let Some(conf) = self.saving.unsaved.take() {
            self.saving.begin_write(conf);
        }
    }

    /// Writes all that nodes.conf lacks, since the server ends.
    pub(super) fn save_at_end(&mut self) {
        self.saving.collect(Duration::MAX);
        if !self.must_keep_file()
            && let Some(conf) = self.saving.unsaved.take()
        {
            self.saving.write(&conf.text, false);
        }
    }
}

/// The milliseconds between two writes of a content at leisure.
fn leisure(conf: &NodesConf) -> u64 {
    LEISURE.max(conf.text.len() as u64 / LEISURE_RATE)
}

/// The nodes.conf that is to be on disk before any of the work is done. A file holds all the
/// promises of those before it: the commands of a transaction, and clients that come at the same
/// time, share one.
pub(super) fn last_save(all: &mut VecDeque<Work>) -> Option<NodesConf> {
    let mut last: Option<NodesConf> = None;
    for work in all {
        if let Work::Batch(batch) = work
            && let Some(mut save) = batch.save.take()
        {
            // The way of a lazy save is ignored.
            if let Some(before) = last.filter(|before| before.durable) {
                save.way = if save.durable { save.way.max(before.way) } else { before.way };
                save.durable = true;
            }
            last = Some(save);
        }
    }
    last
}

#[cfg(test)]
mod tests;
