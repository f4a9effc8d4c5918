//! Slots that are handed over as a whole: the other node has sent their data, and goes on serving
//! them until this one claims them.
//!
//! The former owner holds writes back when this node may claim its slots. Before it lets them go on
//! it must be sure that this node has not: it asks with [`Cluster::ask`], and what the answer's
//! header does not claim was not taken. It may be that no answer comes, or that one is overtaken by
//! a late claim. So it claims its slots anew then ([`Cluster::reclaim_slots`]).
//!
//! Not here: how the data comes (`server`), and slots that move key by key (`open_slots.rs`).

use super::Cluster;
use crate::Now;
use crate::node::Node;
use crate::slot_sets::minus;
use tessera_slot::{Millis, NodeId, SlotSet};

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
}

impl Cluster {
    /// Claims slots that `from` hands over. Drain [`Cluster::poll_batch`] afterwards: the claim is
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
        self.around.set_now(now);
        self.check_up_to_date()?;
        let theirs = self.nodes.get(from).filter(|node| minus(slots, node.slots.set()).is_empty());
        if theirs.is_none() {
            return Err(CannotTake::NotTheirs);
        }
        self.ownership().take_over(slots, from);
        self.broadcast_pong(|_| true);
        self.ask_former_owners();
        self.settle();
        Ok(())
    }

    /// Allows `to` to claim slots of this node. If they have come from there key by key, they are
    /// not defended against it any more. Drain [`Cluster::poll_batch`] afterwards.
    pub fn grant_slots(&mut self, now: Now, slots: &SlotSet, to: NodeId) {
        self.around.set_now(now);
        if self.open.rivals.release(to, slots) {
            self.around.save_durably();
        }
        self.settle();
    }

    /// Claims this node's slots by an epoch that beats the claim of a node which was allowed to
    /// take some of them, and of which it is not known whether it has. Drain
    /// [`Cluster::poll_batch`] afterwards.
    ///
    /// # Errors
    /// Why it does not.
    pub fn reclaim_slots(&mut self, now: Now) -> Result<(), CannotTake> {
        self.around.set_now(now);
        self.check_up_to_date()?;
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

    /// Pings a node, whose answer says what it claims.
    pub fn ask(&mut self, now: Now, node: NodeId) {
        self.around.set_now(now);
        self.ping(node);
        self.settle();
    }

    /// Pings the voters. [`Cluster::majority_answered_at`] shows their answers.
    pub fn ask_voters(&mut self, now: Now) {
        self.around.set_now(now);
        self.ping_all(Node::is_voter);
        self.settle();
    }

    /// The latest time since which a majority of the voters has answered pings, by the monotonic
    /// clock. This node counts as answering `now`. `None` if there is no such time, or if this node
    /// may have missed a failover.
    pub fn majority_answered_at(&self, now: Now) -> Option<Millis> {
        if self.is_behind() {
            return None;
        }
        let own = self.nodes.me().is_voter().then_some(now.mono);
        let voters = self.nodes.others().filter(|node| node.is_voter());
        let mut answers: Vec<_> = voters.filter_map(|node| node.pong_received).chain(own).collect();
        answers.sort_unstable();
        answers.into_iter().nth_back(self.nodes.quorum() - 1)
    }

    /// When a node last answered a ping, by the monotonic clock; `None`: never.
    pub fn answered_at(&self, node: NodeId) -> Option<Millis> {
        self.nodes.get(node)?.pong_received
    }
}
