//! The end of a shard's durable writes, which keeps the writes that were durable until then.
//!
//! 1. The primary withdraws the promise, and asks its driver for the commit offset.
//! 2. It writes a record without members. An [`Ending`] with that offset travels with the record.
//! 3. When the record is committed, replies stop waiting.
//!
//! The elections that follow need no ballot, but a replica that lacks the log up to the ending does
//! not stand, and gets no vote. The ending lapses if a primary serves with less.
//!
//! ```text
//! shard/term/node/epoch/offset/holder+…
//! ```

use super::{InSync, OVERRIDE_STEP, Saved};
use crate::LogLevel;
use crate::context::{Context, Step};
use crate::node::{Node, ShardId};
use crate::nodes::Nodes;
use crate::register::{Ballot, join, list};
use tessera_slot::{DataCopy, Epoch, Millis, NodeId, Offset};

/// The driver has dropped its link to a former primary after this many milliseconds.
const RELINKED_WITHIN: u64 = 1000;

/// How far a reign is with turning durable writes off. It never goes back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Exit {
    /// The driver is to report its commit offset.
    AwaitsOffset,
    /// The records have no members from now on.
    Proposed,
}

/// The place in a shard's log at which its durable writes have ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Ending {
    /// The ballot and the config epoch of the primary that has ended them.
    ballot: Ballot,
    epoch: Epoch,
    /// Its commit offset; 0 once the ending has lapsed.
    offset: Offset,
    /// The last in-sync set. Another node may have a former primary's writes at these offsets.
    holders: Vec<NodeId>,
}

impl Ending {
    pub(crate) fn to_text(&self, shard: ShardId) -> String {
        let Ending { ballot: Ballot { term, node }, epoch, offset, holders } = self;
        format!("{}/{term}/{node}/{epoch}/{offset}/{}", shard.0, join(holders, NodeId::to_string))
    }

    /// Reads [`Ending::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<(ShardId, Ending)> {
        let fields: Vec<&str> = text.splitn(6, '/').collect();
        let [shard, term, node, epoch, offset, holders] = fields[..] else { return None };
        let ending = Ending {
            ballot: Ballot { term: term.parse().ok()?, node: node.parse().ok()? },
            epoch: Epoch(epoch.parse().ok()?),
            offset: Offset(offset.parse().ok()?),
            holders: list(holders, DataCopy::MOST, |name| name.parse().ok())?,
        };
        Some((ShardId(shard.parse().ok()?), ending))
    }
}

/// The origin of this replica's log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lineage {
    /// This node's primary, and since when.
    primary: Option<(NodeId, Millis)>,
    /// The driver's link is known to lead to that primary.
    is_relinked: bool,
    /// The config epoch of the last primary to which it was linked.
    pub(super) followed: Option<Epoch>,
}

impl Lineage {
    pub(super) fn starting(followed: Option<Epoch>) -> Lineage {
        Lineage { followed, ..Lineage::default() }
    }
}

impl InSync {
    /// The ending of an asynchronous shard, unless an override has replaced that history.
    fn ending_of(&self, shard: ShardId) -> Option<&Ending> {
        let ending = self.endings.get(&shard)?;
        let record = self.registers.get(&shard)?.record.as_ref()?;
        let applies = record.content.members.is_empty()
            && record.ballot >= ending.ballot
            && record.ballot.term - ending.ballot.term < OVERRIDE_STEP / 2;
        applies.then_some(ending)
    }

    /// Begins to end this reign, if the shard is to be asynchronous.
    pub(super) fn begin_exit(&mut self) {
        if self.wanted.is_some() && self.exit.is_none() && !self.wants_durable_writes() {
            // A suspended shard has acknowledged nothing as durable in this reign.
            self.exit = Some(if self.is_suspended() { Exit::Proposed } else { Exit::AwaitsOffset });
        }
    }

    /// The driver has committed every durable write of a reign up to this offset.
    pub(crate) fn end_at(&mut self, reign: u64, offset: Offset, me: &Node, context: &mut Context) {
        let set = self.committed.as_ref().filter(|set| set.reign == reign);
        let Some((set, record)) = set.zip(self.active()) else { return };
        if self.exit != Some(Exit::AwaitsOffset) {
            return;
        }
        let mut holders: Vec<_> = set.replicas.iter().map(|it| it.node).chain([me.id]).collect();
        holders.sort_unstable();
        let ending = Ending { ballot: record.ballot, epoch: me.config_epoch, offset, holders };
        self.endings.insert(self.shard, ending);
        self.exit = Some(Exit::Proposed);
        self.has_written_ending = true;
        context.log(LogLevel::Notice, format!("Ending durable writes at offset {offset}."));
    }

    /// The endings that a ping to this node carries.
    pub(crate) fn endings_for(&self, receiver: &Node) -> Vec<(ShardId, Ending)> {
        let own = (receiver.shard != self.shard).then_some(self.shard);
        let shards = own.into_iter().chain([receiver.shard]);
        shards.filter_map(|shard| Some((shard, self.ending_of(shard)?.clone()))).collect()
    }

    /// Takes an ending that has come with the register of its shard.
    pub(crate) fn take_ending(&mut self, shard: ShardId, theirs: &Ending, context: &mut Context) {
        let is_news = self.endings.get(&shard).is_none_or(|mine| {
            theirs.ballot > mine.ballot
                || theirs.ballot == mine.ballot && theirs.offset < mine.offset
        });
        if is_news && self.registers.contains_key(&shard) {
            self.endings.insert(shard, theirs.clone());
            match shard == self.shard {
                true => context.save_durably(),
                false => context.save_lazily(),
            }
        }
    }

    /// A primary serves, and its log ends here. If that is before its shard's ending, the writes
    /// between are lost already, and its replicas must be able to replace it.
    pub(crate) fn note_served(&mut self, primary: &Node, offset: Offset, context: &mut Context) {
        let is_lost = |it: &Ending| offset < it.offset && primary.config_epoch >= it.epoch;
        if self.ending_of(primary.shard).is_some_and(is_lost)
            && let Some(ending) = self.endings.get_mut(&primary.shard)
        {
            let text = format!(
                "Primary {} serves at offset {offset}, although its shard had durable writes up to \
                 offset {}.",
                primary.id, ending.offset
            );
            context.log(LogLevel::Warning, text);
            ending.offset = Offset(0);
            context.save_durably();
            context.want(Step::Announce);
        }
    }

    /// Whether a node has ended its shard's durable writes. Its older packets show less data.
    pub(crate) fn is_ended_by(&self, node: &Node) -> bool {
        self.ending_of(node.shard).is_some_and(|ending| ending.ballot.node == node.id)
    }

    /// Follows this replica's link. For a moment after a failover, the driver may still report the
    /// link to the former primary.
    pub(crate) fn note_link(&mut self, is_up: bool, nodes: &Nodes, context: &mut Context) {
        let Some(primary) = nodes.me().primary().and_then(|id| nodes.get(id)) else { return };
        let (lineage, now) = (&mut self.lineage, context.now());
        if lineage.primary.is_some_and(|(id, _)| id != primary.id) {
            (lineage.primary, lineage.is_relinked) = (None, false);
        }
        let (_, since) = *lineage.primary.get_or_insert((primary.id, now));
        lineage.is_relinked |= !is_up || now.since(since) >= RELINKED_WITHIN;
        let is_linked = is_up && lineage.is_relinked;
        if is_linked && lineage.followed < Some(primary.config_epoch) {
            lineage.followed = Some(primary.config_epoch);
            if self.ending_of(self.shard).is_some() {
                context.save_durably();
                context.want(Step::InSync);
            }
        }
    }

    /// Whether this replica's log is long enough, but may be that of a deposed primary.
    pub(crate) fn may_have_diverged(&self, me: &Node, offset: Offset) -> bool {
        let is_foreign = |ending: &Ending| {
            (Offset(1)..=offset).contains(&ending.offset)
                && !ending.holders.contains(&me.id)
                && self.lineage.followed < Some(ending.epoch)
        };
        me.is_replica() && self.ending_of(self.shard).is_some_and(is_foreign)
    }

    /// Whether a replica with this offset must leave its asynchronous shard to a node that has the
    /// last durable writes. `gives_way`: its primary says that it has lost data.
    pub(crate) fn is_behind_ending(
        &self,
        replica: &Node,
        offset: Offset,
        gives_way: bool,
        nodes: &Nodes,
    ) -> bool {
        let Some(primary) = replica.primary().and_then(|id| nodes.get(id)) else { return false };
        let Some(ending) = self.ending_of(primary.shard) else { return false };
        let has_diverged = replica.id == nodes.my_id() && self.may_have_diverged(replica, offset);
        let has_them = |node: &Node| {
            node.id != replica.id
                && node.reported.offset >= ending.offset
                && node.may_stand()
                && !node.has_failed()
        };
        (offset < ending.offset || has_diverged)
            && (!gives_way || nodes.replicas_of(primary.id).any(has_them))
    }

    /// The nodes that had the last durable writes, if this replica lacks some.
    pub(super) fn awaited_holders(&self, me: &Node) -> Option<Vec<NodeId>> {
        let ending = self.ending_of(self.shard).filter(|_| self.lacks_last_writes)?;
        let primary = me.primary().filter(|id| !ending.holders.contains(id));
        Some(ending.holders.iter().copied().filter(|id| *id != me.id).chain(primary).collect())
    }

    /// The variables `endings` and `followedEpoch` for nodes.conf, each after a blank.
    pub(super) fn ending_vars(&self) -> Option<String> {
        let texts: Vec<_> = self.endings.iter().map(|(shard, it)| it.to_text(*shard)).collect();
        let followed = self.lineage.followed.filter(|_| self.endings.contains_key(&self.shard));
        let followed = followed.map(|epoch| format!(" followedEpoch {epoch}")).unwrap_or_default();
        (!texts.is_empty()).then(|| format!(" endings {}{followed}", texts.join(",")))
    }
}

impl Saved {
    /// Reads the value of `endings`; `None` if it is malformed.
    pub(crate) fn read_endings(&mut self, text: &str) -> Option<()> {
        self.endings = text.split(',').map(Ending::parse).collect::<Option<_>>()?;
        Some(())
    }
}
