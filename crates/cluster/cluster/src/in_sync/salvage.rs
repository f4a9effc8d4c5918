//! Restarts a shard in which no copy has every committed write, under `target-sync-replicas auto`.
//!
//! Waiting cannot help such a shard, so its best copy serves:
//!
//! 1. Each node that cannot replace the failed primary sends its shard a [`Remnant`]. That names
//!    the newest record, since a node that has lost one copy may be a member again with another.
//! 2. When every member of that record has done so, the best copy stands for a ballot. The
//!    witnesses thereby confirm that no later record has other members.
//! 3. The winner writes a record with itself as the only member, and is then elected as usual. Its
//!    term counts as an override, so the other nodes set their data aside before they drop any.
//!
//! A member with data files is awaited for as long as it is absent. One without is given up.
//!
//! ```text
//! term/node/version/offset/flags
//! ```

use super::{InSync, Record};
use crate::LogLevel;
use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::register::Ballot;
use std::cmp::Reverse;
use std::fmt;
use tessera_slot::{Millis, NodeId, Offset};

/// The data that a node has left while its shard is down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Remnant {
    /// The ballot and the version of the record under which the node cannot take over.
    record: (Ballot, u64),
    offset: Offset,
    /// The node may become the primary. The flag is `l`.
    may_lead: bool,
    /// Its log is that of the record's primary, and not that of a deposed one. The flag is `c`.
    is_current: bool,
}

impl Remnant {
    pub(crate) fn to_text(self) -> String {
        let Remnant { record: (Ballot { term, node }, version), offset, .. } = self;
        let lead = if self.may_lead { "l" } else { "" };
        let current = if self.is_current { "c" } else { "" };
        format!("{term}/{node}/{version}/{offset}/{lead}{current}")
    }

    /// Reads [`Remnant::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<Remnant> {
        let fields: Vec<&str> = text.splitn(5, '/').collect();
        let [term, node, version, offset, flags] = fields[..] else { return None };
        let ballot = Ballot { term: term.parse().ok()?, node: node.parse().ok()? };
        Some(Remnant {
            record: (ballot, version.parse().ok()?),
            offset: Offset(offset.parse().ok()?),
            may_lead: flags.contains('l'),
            is_current: flags.contains('c'),
        })
    }

    fn has_data(self) -> bool {
        self.offset > Offset(0)
    }
}

/// The state of this node's data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OwnData {
    /// Its log ends here.
    UpTo(Offset),
    /// A full resync has not finished.
    Incomplete,
    /// Its files cannot be loaded.
    Damaged,
}

/// The last time that this node has restarted its shard without a complete copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SyncLoss {
    /// The Unix time in seconds.
    pub time: u64,
    /// Acknowledged writes after this offset are lost, if there were any.
    pub kept: Offset,
    /// The shard is known to have acknowledged at least so many bytes of writes after it.
    pub known_bytes: u64,
}

impl fmt::Display for SyncLoss {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SyncLoss { time, kept, known_bytes } = self;
        write!(out, "time={time},after_offset={kept},at_least_bytes={known_bytes}")
    }
}

/// This node's part in such a restart.
#[derive(Clone, Debug, Default)]
pub(super) struct Salvage {
    /// Its own remnant, and since when it has had one for that record.
    own: Option<(Remnant, Millis)>,
    /// The members that an operator has removed from the cluster.
    pub(super) forgotten: Vec<NodeId>,
    pub(super) last_loss: Option<SyncLoss>,
}

impl InSync {
    pub(crate) fn remnant(&self) -> Option<Remnant> {
        self.salvage.own.map(|(remnant, _)| remnant)
    }

    /// Looks at this node's remnant. True if its shard must hear of a new one.
    pub(crate) fn note_remnant(&mut self, data: OwnData, nodes: &Nodes, context: &Context) -> bool {
        let (before, now) = (self.salvage.own, context.now());
        let remnant = self.find_remnant(data, nodes, context);
        let since = |new: Remnant| before.filter(|(old, _)| old.record == new.record);
        self.salvage.own = remnant.map(|new| match since(new) {
            // A primary that waits may log writes without keys. They do not make its copy better.
            Some((old, at)) if nodes.me().is_primary() => {
                (Remnant { offset: old.offset.min(new.offset), ..new }, at)
            }
            Some((_, at)) => (new, at),
            None => (new, now),
        });
        remnant.is_some_and(|new| since(new).is_none())
    }

    fn find_remnant(&self, data: OwnData, nodes: &Nodes, context: &Context) -> Option<Remnant> {
        let (me, config) = (nodes.me(), context.config());
        let record = self.active().filter(|_| config.is_automatic)?;
        let primary = me.primary().and_then(|id| nodes.get(id));
        if !me.serves_slots() && !primary.is_some_and(Node::has_failed) {
            return None;
        }
        let is_barred = me.is_replica() && (config.replica_no_failover || !config.is_sync_eligible);
        let (offset, may_lead) = match data {
            // A repair may get data out of the files, so no empty copy must replace them.
            OwnData::Damaged => (Offset(1), false),
            _ if self.copy.incarnation().is_none() => return None,
            _ if self.is_member(me.id) && !is_barred => return None,
            OwnData::Incomplete => (Offset(0), false),
            OwnData::UpTo(offset) => {
                let is_too_empty = config.no_failover_if_empty && offset == Offset(0);
                (offset, me.is_primary() || !is_barred && !is_too_empty)
            }
        };
        let has_followed = primary.is_some_and(|it| self.lineage.followed >= Some(it.config_epoch));
        let is_current = record.has_node(me.id) || has_followed;
        Some(Remnant { record: (record.ballot, record.version), offset, may_lead, is_current })
    }

    /// Whether no copy is worth waiting for, and this node has the best of the others.
    pub(super) fn has_best_remnant(&self, nodes: &Nodes, context: &Context) -> bool {
        let Some((record, (own, since))) = self.active().zip(self.salvage.own) else {
            return false;
        };
        let remnant_of = |node: &Node| match node.id == nodes.my_id() {
            true => Some(own),
            false => node.status.remnant.filter(|_| node.running_process(context).is_some()),
        };
        let remnant_of = |node: &Node| {
            remnant_of(node).filter(|it| it.record == (record.ballot, record.version))
        };
        let is_awaited = |id: NodeId| match nodes.get(id) {
            Some(node) => remnant_of(node).is_none() && self.awaits(node, record, since, context),
            // A member that this node has never met may have joined while it was away.
            None => record.ballot.node != nodes.my_id() && !self.salvage.forgotten.contains(&id),
        };
        let shard = || nodes.members().filter(|node| node.shard == self.shard);
        let members = record.content.members.iter().map(|copy| copy.node);
        if members.chain(shard().map(|node| node.id)).any(is_awaited) {
            return false;
        }
        let remnants = || shard().filter_map(|node| Some((node, remnant_of(node)?)));
        let best = remnants().filter(|(_, it)| it.may_lead).max_by_key(|(node, it)| {
            (it.has_data(), it.is_current, it.offset, node.is_primary(), Reverse(node.id))
        });
        best.is_some_and(|(node, _)| node.id == nodes.my_id())
            && (own.has_data() || !remnants().any(|(_, it)| it.has_data()))
    }

    /// Whether a node that has sent no remnant is worth waiting for. The wait began at `since`.
    fn awaits(&self, node: &Node, record: &Record, since: Millis, context: &Context) -> bool {
        let (now, config) = (context.now(), context.config());
        let heard = node.heartbeat.data_received;
        if node.shard != self.shard {
            // It has dropped its copy, unless this node has missed its return.
            return heard <= Some(since);
        }
        if !record.has_node(node.id) {
            let is_loading = node.reported.is_loading && node.running_process(context).is_some();
            return is_loading || !node.has_failed() && now.since(since) < config.node_timeout;
        }
        // A primary that is only cut off has stopped serving by then, and half a node timeout is
        // left for the election.
        let silent_for = now.since(heard.unwrap_or(node.handshake.created));
        let is_gone = node.has_failed() && silent_for >= config.node_timeout.saturating_mul(3) / 2;
        config.has_data_files || node.status.has_data_files || !is_gone
    }

    /// Says what is lost, before this node writes the record that makes its copy the shard's.
    pub(super) fn report_loss(&mut self, nodes: &Nodes, context: &mut Context) {
        let kept = self.remnant().map_or(Offset(0), |remnant| remnant.offset);
        let known_bytes =
            self.mark_of(self.shard).map_or(0, |it| it.offset.0.saturating_sub(kept.0));
        let time = context.clocks().unix.0 / 1000;
        self.salvage.last_loss = Some(SyncLoss { time, kept, known_bytes });
        let lost = match known_bytes {
            0 => "Any later writes are lost".to_owned(),
            bytes => format!("At least {bytes} bytes of later writes are lost"),
        };
        let members = self.active().into_iter().flat_map(|record| &record.content.members);
        let members = members.map(|copy| nodes.name_of(copy.node)).collect::<Vec<_>>().join(", ");
        let text = format!(
            "DATA LOSS: my shard restarts from its best copy, which is mine. No node of its in-sync \
             set can lead it with every acknowledged write: {members}. My data ends at offset \
             {kept}. {lost}, unless another node of the shard sets them aside."
        );
        context.log(LogLevel::Warning, text);
    }
}
