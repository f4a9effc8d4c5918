//! The time after a start in which a node's data rests on its files alone.
//!
//! The files may be an old copy. A commit mark shows that if they are older than a second or two
//! (`marks.rs`). Otherwise the node may be elected with them, so its shard remembers where they
//! ended (`loads.rs`). A node that returns later with more sets its data aside.

use super::{InSync, Loads};
use crate::LogLevel;
use crate::context::{Context, Step};
use crate::register::Ballot;
use tessera_slot::{NodeId, Offset};

/// The data that this process has loaded, until it has caught up with a primary or leads itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restart {
    /// The end of its log.
    pub(super) offset: Offset,
    /// The log has said that it is too old.
    is_logged: bool,
    /// The last ballot whose leader has sent its [`Loads`].
    compared_in: Option<Ballot>,
}

impl InSync {
    /// The files are loaded up to this offset.
    pub(crate) fn note_loaded(&mut self, offset: Offset, context: &mut Context) {
        self.copy.loaded(offset, context);
        self.restart = Some(Restart { offset, is_logged: false, compared_in: None });
    }

    /// This node's data is about to be replaced.
    pub(crate) fn give_up_copy(&mut self, context: &mut Context) {
        self.copy.renew(context);
        self.restart = None;
    }

    /// Whether this node is a copy of a durable shard whose data rests on its files alone.
    pub(crate) fn has_restarted(&self) -> bool {
        self.restart.is_some() && self.active().is_some()
    }

    pub(crate) fn loads(&self) -> &Loads {
        &self.loads
    }

    /// Takes a node's list, if it has written the newest record. True if this node's log may have
    /// committed writes that the other's lacks. `end` is where that log ends, unless this node is
    /// linked to a primary.
    pub(crate) fn take_loads(
        &mut self,
        sender: NodeId,
        theirs: &Loads,
        mut end: Option<Offset>,
        context: &mut Context,
    ) -> bool {
        let ballot = self.active().map(|record| record.ballot);
        let is_leader = ballot.is_some_and(|it| it.node == sender) && self.agreed.contains(&sender);
        if !is_leader || self.copy.incarnation().is_none() {
            return false;
        }
        if let Some(restart) = &mut self.restart {
            restart.compared_in = ballot;
            end = end.and(Some(restart.offset.min(self.committed_at_stop)));
        }
        let is_newcomer = std::mem::take(&mut self.is_newcomer);
        if self.loads == *theirs {
            return false;
        }
        let parting = self.loads.parting(theirs);
        self.loads.clone_from(theirs);
        context.save_durably();
        !is_newcomer && parting.is_some_and(|parting| end > Some(parting))
    }

    /// Whether this node has loaded data, and has yet to hear whether its leader may lack some.
    pub(crate) fn awaits_loads(&self) -> bool {
        let ballot = self.active().map(|record| record.ballot);
        let has_data = |restart: &Restart| restart.offset > Offset(0);
        ballot.is_some() && self.restart.filter(has_data).is_some_and(|it| it.compared_in != ballot)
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
