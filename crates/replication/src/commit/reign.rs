//! A primary's replicas while it leads its shard: whose acknowledgements count, and who should join
//! or leave the in-sync set.
//!
//! The primary *counts* the last confirmed set, and every set that it has asked for since. A
//! successor is elected by one of those, so it has every committed write.
//!
//! A replica joins in two steps. First it catches up, while the commit offset moves at half its
//! speed. That slows clients down, so the replica arrives under any load. Then it is counted, and
//! the core is asked to add it.

use super::{Acknowledgement, Granted, Local, Notice, Obstacle, USED_LEASE};
use std::collections::BTreeMap;
use tessera_slot::{DataCopy, InSyncSet, Millis, NodeId, Offset};

/// A replica without a link leaves the set after this long, in milliseconds. A new connection takes
/// 100 ms and a few round trips.
const UNLINKED_TIMEOUT: u64 = 500;
/// The longest time that clients wait for a replica which is catching up, in milliseconds.
const JOIN_TIMEOUT: u64 = 500;
/// A notice is sent this often, in milliseconds.
const NOTICE_EVERY: u64 = 100;
/// A longer gap between two looks means that this process has stood still, in milliseconds.
const LONGEST_GAP: u64 = 400;
/// Writes are refused when a removal has waited for the witnesses this long, in milliseconds.
const WITNESS_TIMEOUT: u64 = 1000;

/// A replica that has acknowledged in this reign.
#[derive(Debug)]
struct Peer {
    link: u64,
    lost_at: Option<Millis>,
    /// Its last acknowledgement.
    ack: Acknowledgement,
    /// When it last had the whole log, or more of it than before.
    advanced_at: Option<Millis>,
    /// While it catches up: the commit offset and its own offset when that began.
    joining: Option<(Offset, Offset)>,
    /// When it was last sent a notice, and the offset in that.
    noticed: Option<(Millis, Offset)>,
}

/// The time in which a primary leads its shard.
#[derive(Debug)]
pub(super) struct Reign {
    /// The set that was last asked for.
    requested: InSyncSet,
    /// When the oldest request that is not confirmed was made.
    pending_since: Option<Millis>,
    /// The number of replicas in the confirmed set, and in the one before it.
    confirmed: (usize, usize),
    counted: Vec<DataCopy>,
    /// Members that are known to have lost their data, or to need a full resync.
    dismissed: Vec<NodeId>,
    peers: BTreeMap<NodeId, Peer>,
    /// The leases of earlier primaries. The last one gives its lease up by acknowledging.
    granted: Granted,
    /// Since when this process has watched its replicas without a break, and its last look.
    watched: (Millis, Millis),
}

impl Reign {
    pub(super) fn new(set: &InSyncSet, granted: Granted, local: &Local) -> Reign {
        Reign {
            requested: set.clone(),
            pending_since: None,
            // Writes that have waited for this reign were admitted without a look at the set.
            confirmed: (set.replicas.len(), usize::MAX),
            counted: set.replicas.clone(),
            dismissed: Vec::new(),
            peers: BTreeMap::new(),
            granted,
            watched: (local.now, local.now),
        }
    }

    /// Asserts the invariants. `confirmed` is the set that the witnesses have stored last.
    pub(super) fn validate(&self, confirmed: &InSyncSet) {
        let members = &self.requested.replicas;
        assert_eq!(confirmed.reign, self.requested.reign, "the set is of another reign");
        for copy in confirmed.replicas.iter().chain(members) {
            assert!(self.counted.contains(copy), "{copy:?} could be elected, but is not counted");
        }
        if self.pending_since.is_none() {
            assert_eq!(self.counted.len(), members.len(), "a removed replica is still counted");
        }
        let is_member = |node: &NodeId| members.iter().any(|copy| copy.node == *node);
        assert!(self.dismissed.iter().all(is_member), "only members are dismissed");
        for (node, peer) in self.peers.iter().filter(|(_, peer)| peer.joining.is_some()) {
            assert!(!is_member(node), "{node} joins a set that it is in");
            assert!(peer.lost_at.is_none(), "{node} slows commits down without a link");
        }
    }

    /// The witnesses have stored a set. False if that is of another reign.
    pub(super) fn confirm(&mut self, set: &InSyncSet) -> bool {
        if set.reign != self.requested.reign {
            return false;
        }
        self.confirmed.0 = set.replicas.len();
        if set.request == self.requested.request {
            self.counted.clone_from(&set.replicas);
            self.pending_since = None;
        }
        true
    }

    /// Whether the confirmed set has just fallen below `min-sync-replicas`.
    pub(super) fn take_shortfall(&mut self, local: &Local) -> bool {
        let (now, before) =
            (self.confirmed.0, std::mem::replace(&mut self.confirmed.1, self.confirmed.0));
        now < before && now < local.config.least_replicas
    }

    /// Whether no earlier primary can have a lease any more.
    pub(super) fn serves(&self, now: Millis) -> bool {
        now >= self.granted.end()
    }

    pub(super) fn wants_to_be_alone(&self) -> bool {
        self.requested.replicas.is_empty()
    }

    pub(super) fn counts_nobody(&self) -> bool {
        self.counted.is_empty()
    }

    pub(super) fn has_readers(&self) -> bool {
        self.peers.values().any(|peer| peer.ack.has_readers)
    }

    fn peer(&self, copy: &DataCopy) -> Option<&Peer> {
        self.peers.get(&copy.node).filter(|peer| peer.ack.incarnation == copy.incarnation)
    }

    /// The offset up to which the replicas let writes be committed.
    pub(super) fn acknowledged(&self) -> Offset {
        let counted =
            self.counted.iter().map(|it| self.peer(it).map_or(Offset(0), |it| it.ack.offset));
        let joining = self.peers.values().filter_map(|peer| {
            let (committed, from) = peer.joining?;
            Some(committed.plus(peer.ack.offset.0.saturating_sub(from.0) / 2))
        });
        counted.chain(joining).min().unwrap_or(Offset(u64::MAX))
    }

    /// The time until which no counted replica takes over.
    pub(super) fn lease(&self) -> Millis {
        let of_one = |copy| self.peer(copy)?.ack.stamp.map(|stamp| stamp.plus(USED_LEASE));
        self.counted
            .iter()
            .map(|copy| of_one(copy).unwrap_or(Millis(0)))
            .min()
            .unwrap_or(Millis(u64::MAX))
    }

    pub(super) fn obstacle(&self, local: &Local) -> Option<Obstacle> {
        let is_late = self.pending_since.is_some_and(|at| local.now.since(at) >= WITNESS_TIMEOUT);
        let is_removing = self.counted.len() > self.requested.replicas.len();
        if self.confirmed.0.min(self.requested.replicas.len()) < local.config.least_replicas {
            return Some(Obstacle::FewReplicas);
        }
        (is_late && is_removing).then_some(Obstacle::NoWitnesses)
    }

    pub(super) fn acknowledged_by(
        &mut self,
        link: u64,
        node: NodeId,
        ack: Acknowledgement,
        local: &Local,
    ) {
        // A stamp from the future would be a lease without end.
        let ack = Acknowledgement { stamp: ack.stamp.filter(|stamp| *stamp <= local.now), ..ack };
        let fresh =
            Peer { link, lost_at: None, ack, advanced_at: None, joining: None, noticed: None };
        let peer = self.peers.entry(node).or_insert(fresh);
        if link < peer.link {
            return;
        }
        if link > peer.link || ack.incarnation != peer.ack.incarnation {
            (peer.link, peer.lost_at, peer.joining, peer.noticed) = (link, None, None, None);
        } else if ack.offset > peer.ack.offset {
            peer.advanced_at = Some(local.now);
        }
        if ack.offset >= local.end {
            peer.advanced_at = Some(local.now);
        }
        let kept = peer.ack.stamp.filter(|_| ack.incarnation == peer.ack.incarnation);
        peer.ack =
            Acknowledgement { offset: ack.offset.min(local.end), stamp: ack.stamp.or(kept), ..ack };
        self.granted.last.take_if(|(primary, _)| *primary == node);
    }

    pub(super) fn lost(&mut self, link: u64, now: Millis) {
        for peer in self.peers.values_mut().filter(|peer| peer.link == link) {
            (peer.lost_at, peer.joining) = (Some(now), None);
        }
    }

    pub(super) fn dismiss(&mut self, node: NodeId) {
        if self.requested.replicas.iter().any(|copy| copy.node == node)
            && !self.dismissed.contains(&node)
        {
            self.dismissed.push(node);
        }
        self.peers.remove(&node);
    }

    pub(super) fn forget_acknowledgements(&mut self) {
        self.peers.clear();
    }

    pub(super) fn notice(
        &mut self,
        link: u64,
        committed: Option<Offset>,
        now: Millis,
    ) -> Option<Notice> {
        // An echo tells a replica that the leases of all earlier primaries have ended.
        let serves = self.serves(now);
        let peer = self.peers.values_mut().find(|peer| peer.link == link).filter(|_| serves)?;
        let committed = committed.unwrap_or_default();
        let is_due = peer.noticed.is_none_or(|(at, offset)| {
            now.since(at) >= NOTICE_EVERY || peer.ack.has_readers && committed > offset
        });
        is_due.then(|| {
            peer.noticed = Some((now, committed));
            Notice { committed, stamp: now }
        })
    }

    /// Decides who should be in the set. Gives the request, if that has changed. `needed`: the
    /// offset that a new member must have.
    pub(super) fn look(&mut self, local: &Local, needed: Offset) -> Option<InSyncSet> {
        if local.now.since(self.watched.1) > LONGEST_GAP || !self.serves(local.now) {
            self.watched.0 = local.now;
        }
        self.watched.1 = local.now;
        let most = local.config.most_replicas.min(DataCopy::MOST - 1);
        let stays = |copy: &&DataCopy| self.stays(copy, local);
        let staying = self.requested.replicas.iter().filter(stays).count();
        let mut changed: Option<Vec<DataCopy>> = (staying.min(most)
            < self.requested.replicas.len())
        .then(|| self.requested.replicas.iter().filter(stays).take(most).copied().collect());
        if let Some(copy) = self.admit(local, needed, most.saturating_sub(staying)) {
            let replicas = changed.get_or_insert_with(|| self.requested.replicas.clone());
            replicas.push(copy);
            replicas.sort_unstable();
            if !self.counted.contains(&copy) {
                self.counted.push(copy);
            }
        }
        let counted = &self.counted;
        self.peers.retain(|node, peer| {
            peer.lost_at.is_none() || counted.iter().any(|it| it.node == *node)
        });
        self.requested.replicas = changed?;
        self.requested.request += 1;
        self.pending_since.get_or_insert(local.now);
        self.dismissed.clear();
        Some(self.requested.clone())
    }

    /// Whether a member keeps up.
    fn stays(&self, copy: &DataCopy, local: &Local) -> bool {
        let since =
            |at: Option<Millis>| local.now.since(at.unwrap_or_default().max(self.watched.0));
        let timeout = local.config.timeout;
        match self.peers.get(&copy.node) {
            _ if self.dismissed.contains(&copy.node) => false,
            None => since(None) < UNLINKED_TIMEOUT.min(timeout),
            Some(peer) => {
                peer.ack.incarnation == copy.incarnation
                    && peer.ack.is_eligible
                    && since(peer.advanced_at).max(since(peer.ack.stamp)) < timeout
                    && peer.lost_at.is_none_or(|at| since(Some(at)) < UNLINKED_TIMEOUT)
            }
        }
    }

    /// Lets at most `room` replicas catch up. Gives one that has.
    fn admit(&mut self, local: &Local, needed: Offset, mut room: usize) -> Option<DataCopy> {
        let is_recent =
            |at: Option<Millis>, limit| at.is_some_and(|at| local.now.since(at) < limit);
        let timeout = local.config.timeout;
        let (members, mut admitted) = (&self.requested.replicas, None);
        for (&node, peer) in &mut self.peers {
            let is_fit = peer.ack.is_eligible
                && peer.lost_at.is_none()
                && is_recent(peer.advanced_at, JOIN_TIMEOUT.min(timeout))
                && members.iter().all(|copy| copy.node != node);
            if !is_fit || room == 0 {
                peer.joining = None;
                continue;
            }
            room -= 1;
            // Only a primary that serves sends stamps.
            let has_arrived = peer.ack.offset >= needed && is_recent(peer.ack.stamp, timeout / 2);
            if has_arrived && admitted.is_none() {
                admitted = Some(DataCopy { node, incarnation: peer.ack.incarnation });
                peer.joining = None;
            } else if peer.ack.offset < needed {
                peer.joining.get_or_insert((needed, peer.ack.offset));
            } else {
                peer.joining = None;
            }
        }
        admitted
    }
}
