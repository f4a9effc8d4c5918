//! The cutover of whole slots in a mixed cluster. The other node has sent their data, and serves
//! them until this one claims them. A majority confirms the claim (`provisional.rs` says how).
//!
//! The former owner holds writes back when this node may claim its slots. Before it lets them go on
//! it must be sure that this node has not: it asks with [`Cluster::ask`], and what the reply's
//! header does not claim was not taken. It may be that no reply comes, or that one is overtaken by
//! a late claim. So it claims its slots again then ([`Cluster::reclaim_slots`]).
//!
//! Not here: how the data comes (`server`), and slots that move key by key (`open_slots.rs`).

use crate::bus::{Header, MessageFlags, PingKind};
use crate::context::Step;
use crate::core::Cluster;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::slot_sets::minus;
use crate::{LinkId, LogLevel, Now};
use tessera_slot::{Epoch, Millis, NodeId, SlotSet};

/// Why this node cannot claim slots that another one hands over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CannotTake {
    /// It is a replica.
    #[error("This node is not a primary")]
    Replica,
    /// By its own table they are somebody else's.
    #[error("Slots are no longer owned by source node")]
    NotTheirs,
    /// It may not know the latest epochs: its claim could be void.
    #[error("This node has not caught up with the majority of the primaries")]
    Behind,
    /// The voters were asked, and have not replied yet. The caller may try again.
    #[error("Unable to reach the majority of the primaries")]
    NotYet,
}

/// Whether a majority of the voters has seen a higher epoch than this one.
fn is_passed(nodes: &Nodes, epoch: Epoch) -> bool {
    let others =
        nodes.others().filter(|node| node.serves_slots() && node.reported.current_epoch > epoch);
    others.count() + usize::from(nodes.me().serves_slots()) >= nodes.majority_of_primaries()
}

impl Cluster {
    /// Gives a reserved epoch that beats the claim of `from`. `None`: there are no more epochs.
    pub(super) fn reserve_epoch(&mut self, from: NodeId) -> Option<Epoch> {
        let to_beat = self.nodes.epoch_of(from).max(self.nodes.me().config_epoch);
        if self.open.reserved_epoch().is_none_or(|epoch| epoch <= to_beat) {
            let current = self.open.reserve_epoch(&self.nodes, self.epochs.current())?;
            self.epochs.see(current, &mut self.context);
            self.ping_all(Node::serves_slots);
        }
        self.open.reserved_epoch()
    }

    /// The epoch by which slots of `from` can be claimed now, if there is one.
    fn epoch_for_claim(&mut self, from: NodeId) -> Option<Epoch> {
        if self.open.has_provisional_claim() {
            // A new epoch could beat an election that the open claim has lost.
            let mine = self.nodes.me().config_epoch;
            return (mine > self.nodes.epoch_of(from)).then_some(mine);
        }
        self.reserve_epoch(from).filter(|epoch| is_passed(&self.nodes, *epoch))
    }

    /// Claims slots that `from` hands over. Drain [`Cluster::poll_batch`] afterward: the claim is
    /// made when its effects are carried out.
    ///
    /// # Errors
    /// Why it does not.
    pub fn take_slots(
        &mut self,
        now: Now,
        slots: &SlotSet,
        from: NodeId,
    ) -> Result<(), CannotTake> {
        self.context.set_now(now);
        self.check_up_to_date()?;
        let theirs = self.nodes.get(from).filter(|node| minus(slots, node.slots.set()).is_empty());
        if theirs.is_none() {
            return Err(CannotTake::NotTheirs);
        }
        let epoch = self.epoch_for_claim(from);
        if let Some(epoch) = epoch {
            self.move_by_epoch(slots);
            self.ownership().take_over(slots, from, epoch);
            self.open.add_to_claim(&self.nodes, &self.links, from, slots);
            self.broadcast_pong(|node| !node.serves_slots() && node.id != from);
            self.ping_all(|node| node.serves_slots() || node.id == from);
            self.ask_former_owners();
            self.context.want(Step::Hurry);
        }
        self.settle();
        epoch.map(drop).ok_or(CannotTake::NotYet)
    }

    /// Replies to a ping with a provisional claim, or takes a pong's verdict on this node's claim.
    pub(crate) fn exchange_verdicts(&mut self, link: LinkId, header: &Header, kind: PingKind) {
        if kind == PingKind::Pong {
            let nth = self.links.count_pong(link);
            if matches!(link, LinkId::Outgoing(_)) && self.open.has_provisional_claim() {
                let now = self.context.now();
                let deleted = self.open.take_verdict(&self.nodes, (link, nth), header, now);
                self.confirm(&deleted, "Their former owner");
            }
        } else if header.message_flags.contains(MessageFlags::PROVISIONAL) {
            let verdict =
                if self.accepts(header) { MessageFlags::ACCEPTS } else { MessageFlags::DISPUTES };
            self.send_ping_with(link, PingKind::Pong, verdict);
            self.context.want(Step::Hurry);
        }
    }

    /// Whether this node's table and its votes agree with a claim.
    fn accepts(&self, claim: &Header) -> bool {
        let owns_all = |node: &Node| minus(&claim.slots, node.slots.set()).is_empty();
        self.nodes.get(claim.sender).is_some_and(owns_all)
            && self.voting.contenders(&self.nodes, claim, self.context.now()).next().is_none()
    }

    /// Asks the voters again while this node's claim is provisional, or gives its slots back.
    pub(crate) fn tick_claim(&mut self) {
        if !self.open.has_provisional_claim() {
            return;
        }
        let sources = self.open.claim_sources();
        let is_asked = |node: &Node| node.serves_slots() || sources.contains(&node.id);
        self.ping_all(|node| is_asked(node) && node.heartbeat.ping_sent.is_none());
        if self.ownership().is_beaten_by_claimant() {
            self.open.withdraw_claim();
        }
        if !self.is_behind() || self.knows_successor() {
            for (source, update) in self.open.give_slots_back(&self.nodes) {
                self.send_to(source, update);
            }
        }
    }

    /// Whether this primary is outside the in-sync set, and has just heard its successor and a
    /// majority. It never serves again, so its state does not show that it has caught up.
    fn knows_successor(&self) -> bool {
        let (me, now) = (self.nodes.me(), self.context.now());
        let is_recent = |at: Millis| now.since(at) <= self.context.config().node_timeout;
        let voters = || self.nodes.others().filter(|node| node.serves_slots());
        let heard = || voters().filter(|node| node.heartbeat.pong_received.is_some_and(is_recent));
        self.in_sync.is_out_of_sync(me.id)
            && heard().any(|node| node.shard == me.shard && node.config_epoch > me.config_epoch)
            && heard().count() + usize::from(me.serves_slots())
                >= self.nodes.majority_of_primaries()
    }

    /// Serves the slots of the provisional claim if a majority has accepted it.
    pub(crate) fn confirm_claim(&mut self) {
        if !self.open.has_provisional_claim() || self.is_behind() || self.open.has_hearsay() {
            return;
        }
        self.open.match_owned(&self.nodes);
        if self.open.is_claim_accepted(&self.nodes, self.accepts(&self.header())) {
            self.confirm(&self.open.provisional_slots(), "A majority");
        }
    }

    /// Serves slots of the provisional claim, and tells their former shards.
    fn confirm(&mut self, slots: &SlotSet, by: &str) {
        if slots.is_empty() {
            return;
        }
        let text = format!("{by} has confirmed my claim to {} slot(s)", slots.len());
        self.context.log(LogLevel::Notice, text);
        let sources = self.open.claim_sources();
        self.open.confirm_slots(slots);
        self.ping_all(|node| sources.contains(&node.id));
        // After a restart this node must not give back slots whose keys the source has deleted.
        self.context.changed_durably();
        self.context.want(Step::Hurry);
    }

    /// Allows `to` to claim slots of this node. If they have come from there, they are not
    /// defended against it any more. Drain [`Cluster::poll_batch`] afterward.
    pub fn grant_slots(&mut self, now: Now, slots: &SlotSet, to: NodeId) {
        self.context.set_now(now);
        self.move_by_epoch(slots);
        if self.open.grant(&self.nodes, to, slots) {
            self.context.save_durably();
            self.context.want(Step::Hurry);
        }
        self.settle();
    }

    /// Claims this node's slots by an epoch that beats the claim of a node which was allowed to
    /// take the `granted` ones, and of which it is not known whether it has. Drain
    /// [`Cluster::poll_batch`] afterward.
    ///
    /// # Errors
    /// Why it does not.
    pub fn reclaim_slots(&mut self, now: Now, granted: &SlotSet) -> Result<(), CannotTake> {
        self.context.set_now(now);
        self.check_up_to_date()?;
        let is_recent = |at| self.context.now().since(at) <= self.context.config().node_timeout;
        let is_claimed = self.open.grant_claimed_at(granted).is_some_and(is_recent);
        if is_claimed || self.open.has_provisional_claim() || self.open.has_hearsay() {
            return Err(CannotTake::NotYet);
        }
        self.open.end_grants(granted);
        self.ownership().reclaim();
        self.broadcast_pong(|_| true);
        self.settle();
        Ok(())
    }

    /// A claim that no majority has agreed to must at least not be made by a node that may have
    /// been replaced.
    fn check_up_to_date(&self) -> Result<(), CannotTake> {
        if !self.nodes.me().is_primary() {
            return Err(CannotTake::Replica);
        }
        if self.may_be_replaced() { Err(CannotTake::Behind) } else { Ok(()) }
    }

    /// Pings a node, whose reply says what it claims.
    pub fn ask(&mut self, now: Now, node: NodeId) {
        self.context.set_now(now);
        self.ping(node);
        self.settle();
    }

    /// Pings the voters. [`Cluster::majority_replied_at`] shows their replies.
    pub fn ask_voters(&mut self, now: Now) {
        self.context.set_now(now);
        self.ping_all(Node::serves_slots);
        self.settle();
    }

    /// The latest time since which a majority of the voters has answered pings, by the monotonic
    /// clock. This node counts as answering `now`. `None` if there is no such time, or if this node
    /// may have missed a failover.
    pub fn majority_replied_at(&self, now: Now) -> Option<Millis> {
        if self.is_behind() {
            return None;
        }
        let own = self.nodes.me().serves_slots().then_some(now.mono);
        let voters = self.nodes.others().filter(|node| node.serves_slots());
        let mut replies: Vec<_> =
            voters.filter_map(|node| node.heartbeat.pong_received).chain(own).collect();
        replies.sort_unstable();
        replies.into_iter().nth_back(self.nodes.majority_of_primaries() - 1)
    }

    /// When a node last answered a ping, by the monotonic clock; `None`: never.
    pub fn replied_at(&self, node: NodeId) -> Option<Millis> {
        self.nodes.get(node)?.heartbeat.pong_received
    }

    /// Whether a node's shard has another primary, which has not failed.
    pub fn is_replaced(&self, node: NodeId) -> bool {
        let mut primaries = self.nodes.members().filter(|it| it.is_primary() && !it.has_failed());
        primaries.any(|other| other.id != node && self.nodes.same_shard(other.id, node))
    }
}
