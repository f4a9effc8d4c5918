//! Commit marks, which expose a member that has started from an old copy of its whole disk.
//!
//! Such a disk agrees with itself, and its incarnation is still in the record. So a primary tells
//! its shard and its witnesses how far it has committed, and they save that at leisure. A restarted
//! node whose log ends before the mark is no member, until it has caught up (`restart.rs`).
//!
//! ```text
//! shard/term/node/offset
//! ```

use super::{InSync, Record, Saved};
use crate::context::Context;
use crate::node::{Node, ShardId};
use crate::register::Ballot;
use tessera_slot::{NodeId, Offset};

/// A commit offset of a shard. It counts while the record is of its ballot: an override may go on
/// with less, and nodes with old disks may have used the same term for another history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CommitMark {
    pub(crate) ballot: Ballot,
    pub(crate) offset: Offset,
}

impl CommitMark {
    pub(crate) fn to_text(self, shard: ShardId) -> String {
        format!("{}/{}/{}/{}", shard.0, self.ballot.term, self.ballot.node, self.offset)
    }

    /// Reads [`CommitMark::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<(ShardId, CommitMark)> {
        let mut fields = text.splitn(4, '/');
        let shard = ShardId(fields.next()?.parse().ok()?);
        let term = fields.next()?.parse().ok()?;
        let ballot = Ballot { term, node: fields.next()?.parse().ok()? };
        Some((shard, CommitMark { ballot, offset: Offset(fields.next()?.parse().ok()?) }))
    }
}

impl InSync {
    fn record_of(&self, shard: ShardId) -> Option<&Record> {
        self.registers.get(&shard)?.active()
    }

    /// The mark of a shard, if it is of the newest record's ballot.
    pub(super) fn mark_of(&self, shard: ShardId) -> Option<CommitMark> {
        let ballot = self.record_of(shard)?.ballot;
        self.marks.get(&shard).copied().filter(|mark| mark.ballot == ballot)
    }

    fn is_witness(&self, node: NodeId, shard: ShardId) -> bool {
        self.record_of(shard).is_some_and(|record| record.has_witness(node))
    }

    /// The marks that a ping to this node carries.
    pub(crate) fn marks_for(&self, receiver: &Node) -> Vec<(ShardId, CommitMark)> {
        let is_elsewhere = receiver.shard != self.shard;
        let own = (is_elsewhere && self.is_witness(receiver.id, self.shard)).then_some(self.shard);
        let shards = own.into_iter().chain([receiver.shard]);
        shards.filter_map(|shard| Some((shard, self.mark_of(shard)?))).collect()
    }

    /// Takes a mark that has come with the register of its shard.
    pub(crate) fn take_mark(&mut self, shard: ShardId, mark: CommitMark, me: NodeId) {
        let is_current = self.record_of(shard).is_some_and(|it| it.ballot == mark.ballot);
        let is_kept = shard == self.shard || self.is_witness(me, shard);
        if is_current && is_kept && self.mark_of(shard) < Some(mark) {
            self.marks.insert(shard, mark);
            self.has_unsaved_marks = true;
        }
    }

    /// This primary has committed the log up to here.
    pub(crate) fn note_committed(&mut self, reign: u64, offset: Offset, me: NodeId) {
        let is_current = self.committed.as_ref().is_some_and(|set| set.reign == reign);
        if let Some(record) = self.active().filter(|_| is_current) {
            self.take_mark(self.shard, CommitMark { ballot: record.ballot, offset }, me);
        }
    }

    /// Has new marks saved at leisure.
    pub(crate) fn save_marks(&mut self, context: &mut Context) {
        if std::mem::take(&mut self.has_unsaved_marks) {
            context.save_lazily();
        }
    }

    /// The variable `commitMarks` for nodes.conf, after a blank.
    pub(super) fn marks_var(&self) -> Option<String> {
        let text = |shard: &ShardId| Some(self.mark_of(*shard)?.to_text(*shard));
        let texts: Vec<String> = self.marks.keys().filter_map(text).collect();
        (!texts.is_empty()).then(|| format!(" commitMarks {}", texts.join(",")))
    }
}

impl Saved {
    /// Reads the value of `commitMarks`; `None` if it is malformed.
    pub(crate) fn read_marks(&mut self, text: &str) -> Option<()> {
        self.marks = text.split(',').map(CommitMark::parse).collect::<Option<_>>()?;
        Some(())
    }
}
