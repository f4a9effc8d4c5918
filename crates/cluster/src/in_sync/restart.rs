//! The time after a start in which a node's data rests on its files alone.
//!
//! The files may be an old copy. A commit mark shows that if they are older than a second or two
//! (`marks.rs`). Otherwise the node may be elected with them, so it tells its shard where they
//! ended. A member that returns later with more sets its data aside.

use super::{InSync, Record};
use crate::LogLevel;
use crate::context::{Context, Step};
use tessera_slot::{NodeId, Offset};

/// The data that this process has loaded, until it has caught up with a primary or leads itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restart {
    /// The end of its log.
    pub(super) offset: Offset,
    /// The log has said that it is too old.
    is_logged: bool,
}

/// The state of a durable shard in nodes.conf at the start.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastRun {
    pub(super) term: u64,
    /// No later write was committed. Only a primary that has shut down knows such an offset.
    pub(super) committed: Offset,
}

impl InSync {
    /// The files are loaded up to this offset.
    pub(crate) fn note_loaded(&mut self, offset: Offset, context: &mut Context) {
        self.copy.loaded(offset, context);
        self.restart = Some(Restart { offset, is_logged: false });
    }

    /// This node's data is about to be replaced.
    pub(crate) fn give_up_copy(&mut self, context: &mut Context) {
        self.copy.renew(context);
        self.restart = None;
    }

    /// The end of this primary's files, if its reign has begun with them.
    pub(crate) fn loaded(&self) -> Option<Offset> {
        self.loaded
    }

    /// Whether this node's files may have committed writes beyond those with which a node leads in
    /// a later term. True only once.
    pub(crate) fn has_more_than_loaded(&mut self, leader: NodeId, loaded: Offset) -> bool {
        let Some((restart, last_run)) = self.restart.zip(self.last_run) else { return false };
        let is_later = |it: &Record| it.ballot.node == leader && it.ballot.term > last_run.term;
        let has_more = restart.offset.min(last_run.committed) > loaded;
        if !has_more || !self.active().is_some_and(is_later) {
            return false;
        }
        self.last_run = None;
        true
    }

    /// Whether this node has restarted with less than its shard has committed.
    pub(super) fn is_behind_mark(&self) -> bool {
        let both = self.restart.zip(self.mark_of(self.shard));
        both.is_some_and(|(restart, mark)| restart.offset < mark.offset)
    }

    /// Follows this node's log after a restart, until it has caught up with a primary.
    pub(crate) fn note_progress(&mut self, offset: Offset, is_linked: bool) {
        if let Some(restart) = self.restart.as_mut().filter(|_| is_linked) {
            restart.offset = offset;
            if !self.is_behind_mark() {
                self.restart = None;
            }
        }
    }

    /// Logs it once if the record names this node's copy, and a mark shows that it is too old.
    pub(crate) fn warn_if_outdated(&mut self, me: NodeId, context: &mut Context) {
        if !self.is_behind_mark() || !self.is_in_record(me) {
            return;
        }
        let mark = self.mark_of(self.shard);
        if let Some((restart, mark)) = self.restart.as_mut().zip(mark)
            && !std::mem::replace(&mut restart.is_logged, true)
        {
            let text = format!(
                "My files end at offset {}, but my shard has committed offset {}. They may be from \
                 an old snapshot of the disk. I am not in sync until I have caught up.",
                restart.offset, mark.offset
            );
            context.log(LogLevel::Warning, text);
            context.want(Step::InSync);
        }
    }
}
