//! Settles which of two primaries of a durable shard lists its slots: the one with the later term.

use super::{Outcome, Ownership};
use crate::LogLevel;
use crate::context::Step;
use crate::node::Node;
use tessera_slot::{Epoch, NodeId};

pub(super) fn beats(claimant: &Node, me: &Node) -> bool {
    claimant.is_primary() && claimant.config_epoch >= me.config_epoch
}

impl Ownership<'_> {
    /// A claim from an older term of this shard loses, whatever its config epoch. True if this
    /// claimant's is one: this node then proves that it leads, and outbids it.
    pub(super) fn challenge_by_term(&mut self, claimant: NodeId) -> bool {
        let me = self.nodes.me();
        let is_older = me.failover.is_latest_primary
            && self.nodes.same_shard(claimant, me.id)
            && self.nodes.get(claimant).is_some_and(|node| !node.lacks_durable_writes());
        if is_older {
            self.nodes.me_mut().failover.is_challenged = true;
            self.context.want(Step::InSync);
        }
        is_older
    }

    /// Takes an epoch above those of this shard's former primaries. The witnesses have just shown
    /// that this node leads the shard.
    pub(crate) fn outbid_own_shard(&mut self) -> Option<Outcome> {
        let me = self.nodes.me();
        let is_beaten = self.nodes.others().any(|node| node.shard == me.shard && beats(node, me));
        if !is_beaten || self.is_behind || self.epochs.current() >= Epoch::HIGHEST {
            return None;
        }
        let epoch = self.raise_own_epoch();
        let text = format!("My slots stay mine against an older term, by epoch {epoch}");
        self.context.log(LogLevel::Notice, text);
        Some(Outcome::AnnounceToAll)
    }

    /// A node says that it follows the leader of its shard's latest term. A deposed primary may
    /// have taken a higher epoch than that leader, so its packets would pass for old ones forever.
    pub(crate) fn hear_follower(&mut self, sender: NodeId, leader: NodeId, epoch: Epoch) {
        let outranks = |node: &Node| {
            node.serves_slots() && node.config_epoch > epoch && node.has_durable_writes()
        };
        let is_deposed = self.nodes.get(sender).is_some_and(outranks)
            && self.nodes.get(leader).is_some_and(|node| node.is_primary() && node.id != sender)
            && self.nodes.same_shard(sender, leader);
        if !is_deposed {
            return;
        }
        if leader != self.nodes.my_id() {
            self.follow_failover(sender, leader, epoch);
        }
        self.release_all_slots(sender);
    }

    /// This primary was deposed, and still has slots that its successor does not claim. It could
    /// never commit a write to them, so it gives them up.
    pub(crate) fn yield_to(&mut self, successor: NodeId) -> Outcome {
        let (slots, name) = (self.nodes.me().slots.set().clone(), self.nodes.name_of(successor));
        let text =
            format!("Node {name} leads my shard. I follow it, and give up {} slot(s)", slots.len());
        self.context.log(LogLevel::Warning, text);
        self.nodes.assign(&slots, None);
        self.replicate(successor, false)
    }
}
