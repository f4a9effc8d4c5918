//! A primary's replicas while it leads its shard: whose acknowledgements count, and who should join
//! or leave the in-sync set.
//!
//! The primary *counts* the last confirmed set, and every set that it has asked for since. A
//! successor is elected by one of those, so it has every committed write.
//!
//! A replica joins in two steps. First it catches up, while the commit offset moves at half its
//! speed. That slows clients down, so the replica arrives under any load. Then it is counted, and
//! the core is asked to add it.
//!
//! The set is who can replace this primary, so it shrinks no further than it must ([`Verdict`]).
//! Load is no reason: writers wait (`backlog.rs`) for a member that is busy (`patience.rs`).

use super::backlog::Backlog;
use super::patience::{Pace, Patience};
use super::probation::Probation;
use super::{Acknowledgement, Granted, HOLD_MARGIN, Local, Notice, Obstacle, USED_LEASE};
use std::collections::BTreeMap;
use tessera_slot::{DataCopy, InSyncSet, Millis, NodeId, Offset, Presence, ShardPeer};

/// A replica without a link leaves the set after this long, in milliseconds. A new connection takes
/// 100 ms and a few round trips.
const UNLINKED_TIMEOUT: u64 = 500;
/// The longest time that clients wait for a replica which is catching up, in milliseconds.
const JOIN_TIMEOUT: u64 = 500;
/// A notice is sent this often, in milliseconds.
const NOTICE_EVERY: u64 = 100;
/// A longer gap between two looks means that this process has stalled, in milliseconds.
const LONGEST_GAP: u64 = 400;
/// New writes wait when a removal has waited for the witnesses this long, in milliseconds.
const WITNESS_TIMEOUT: u64 = 1000;
/// A member that has shut down stays in an idle shard's set this long, in milliseconds. If the
/// whole cluster is being stopped, any of its copies can then start it again.
const STOPPED_STAYS: u64 = 8000;
/// Time without enough replicas is forgotten so many times more slowly than it adds up. On a lossy
/// link replicas catch up now and then.
const RECOVERY_FACTOR: u64 = 4;
/// After so many stalls in that time, replicas that have caught up will fall behind again. Each
/// stall counts that is not the fault of one replica alone.
const MANY_STALLS: u32 = 3;
/// A member is level while it lacks no write that is older than this part of the timeout.
const LEVEL_WITHIN: u64 = 8;

/// The shard's nodes, as the cluster core sees them.
#[derive(Clone, Copy)]
pub(super) struct Shard<'a> {
    pub(super) peers: &'a [ShardPeer],
    /// This primary is about to shut down.
    pub(super) is_stopping: bool,
    /// This primary's own disk holds the commit back.
    pub(super) awaits_disk: bool,
}

impl Shard<'_> {
    fn presence(self, node: NodeId) -> Presence {
        let peer = self.peers.iter().find(|peer| peer.node == node);
        peer.map_or(Presence::Absent, |peer| peer.presence)
    }

    /// A node that the cluster has forgotten can still connect, but is about to drop its data.
    fn may_join(self, node: NodeId) -> bool {
        self.peers.iter().any(|peer| peer.node == node && peer.presence != Presence::Stopping)
    }

    fn is_impaired(self, node: NodeId) -> bool {
        self.peers.iter().any(|peer| peer.node == node && peer.is_impaired)
    }

    fn is_second_choice(self, node: NodeId) -> bool {
        self.peers.iter().any(|peer| peer.node == node && peer.is_second_choice)
    }

    fn has_outlived_primary(self, node: NodeId) -> bool {
        self.peers.iter().any(|peer| peer.node == node && peer.has_outlived_primary)
    }
}

/// Whether a member stays in the set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    /// It keeps up.
    Prompt,
    /// It does not, but this primary may be the sick one. It stays unless enough others keep up.
    Late,
    /// It or this primary is shutting down. It stays until a client waits.
    Stopped,
    /// It leaves, by its own word or that of a majority, or because better members keep up.
    Out,
}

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
    patience: Patience,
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
    /// A member has acknowledged in this reign.
    is_followed: bool,
    peers: BTreeMap<NodeId, Peer>,
    /// The leases of earlier primaries. The last one gives its lease up by acknowledging.
    granted: Granted,
    /// Since when this process has watched its replicas without a break, and its last look.
    watched: (Millis, Millis),
    probation: Probation,
    backlog: Backlog,
    /// When this process last ran a long command, during which a replica cannot connect.
    busy_at: Option<Millis>,
    /// Fewer members than `min-sync-replicas` keep up.
    is_short: bool,
    /// Late members stay for that reason.
    keeps_late: bool,
    /// Enough members of the first choice keep up, so no others are wanted.
    has_first_choice: bool,
    /// The recent time in which they have, or have been late in turn, in milliseconds.
    stuck_for: u64,
    /// The separate stalls in that time, and when the last one began.
    stalls: u32,
    stalled_at: Option<Millis>,
    /// The replica that was last removed for being late.
    last_late: Option<NodeId>,
    /// Until when stopped members stay; `None`: there are none.
    stopped_until: Option<Millis>,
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
            is_followed: false,
            peers: BTreeMap::new(),
            granted,
            watched: (local.now, local.now),
            probation: Probation::default(),
            backlog: Backlog::default(),
            busy_at: None,
            is_short: false,
            keeps_late: false,
            has_first_choice: false,
            stuck_for: 0,
            stalls: 0,
            stalled_at: None,
            last_late: None,
            stopped_until: None,
        }
    }

    pub(super) fn number(&self) -> u64 {
        self.requested.reign
    }

    pub(super) fn members(&self) -> Vec<NodeId> {
        self.requested.replicas.iter().map(|copy| copy.node).collect()
    }

    /// The members that keep up.
    pub(super) fn prompt_members(&self, local: &Local) -> Vec<NodeId> {
        let prompt = self.requested.replicas.iter().filter(|copy| self.keeps_up(copy, local));
        prompt.map(|copy| copy.node).collect()
    }

    /// Whether late members have kept this primary from committing for some seconds.
    pub(super) fn is_stuck(&self, local: &Local) -> bool {
        self.keeps_late && self.stuck_for >= local.config.longest_hold()
            || self.stalls >= MANY_STALLS
    }

    /// Whether a member that needs a full resync stays, so that it can take over.
    pub(super) fn keeps_better_copy(&self) -> bool {
        self.keeps_late && !self.dismissed.is_empty()
    }

    pub(super) fn keeps_stopped_member(&self) -> bool {
        self.stopped_until.is_some_and(|until| self.watched.1 < until)
    }

    pub(super) fn note_waiting(&mut self, now: Millis) {
        self.stopped_until = self.stopped_until.map(|until| until.min(now));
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

    /// `moved_at`: as in [`super::Gate`].
    pub(super) fn obstacle(&self, local: &Local, moved_at: Millis) -> Option<Obstacle> {
        let members = self.confirmed.0.min(self.requested.replicas.len());
        let may_recover = self.keeps_late && self.stuck_for < HOLD_MARGIN;
        if members < local.config.least_replicas || self.is_short && !may_recover {
            return Some(Obstacle::FewReplicas);
        }
        // Behind a commit that has stopped, writes run and fail rather than wait forever.
        let moves =
            |since: Millis| local.now.since(since.max(moved_at)) < local.config.longest_hold();
        if let Some(asked_at) = self.overdue_removal(local) {
            // The witnesses may only be busy, so new writes wait as long as replies do.
            let since = self.backlog.since().map_or(asked_at, |it| it.min(asked_at));
            return Some(if moves(since) { Obstacle::Backlog } else { Obstacle::NoWitnesses });
        }
        // A stopped member leaves only for a write that has run.
        let is_behind = self.backlog.is_full(local)
            && self.backlog.since().is_some_and(moves)
            && !self.keeps_stopped_member();
        (self.is_short || is_behind).then_some(Obstacle::Backlog)
    }

    /// When a removal was requested that holds the commit back, and should have been confirmed.
    fn overdue_removal(&self, local: &Local) -> Option<Millis> {
        let keeps_up = |copy| self.peer(copy).is_some() && self.keeps_up(copy, local);
        let hinders = |copy| !self.requested.replicas.contains(copy) && !keeps_up(copy);
        let is_overdue = |at: &Millis| local.now.since(*at) >= WITNESS_TIMEOUT;
        self.pending_since.filter(is_overdue).filter(|_| self.counted.iter().any(hinders))
    }

    /// Takes the commit offset that a look has found.
    pub(super) fn note_committed(&mut self, local: &Local, committed: Offset) {
        self.backlog.look(local, committed);
    }

    /// A replica has said that it is busy, or this process is for `None`.
    pub(super) fn note_busy(&mut self, link: Option<u64>, now: Millis) {
        let Some(link) = link else { return self.busy_at = Some(now) };
        let peers = self.peers.values_mut().filter(|peer| peer.link == link);
        peers.for_each(|peer| peer.patience.note_busy(now));
    }

    /// Whether only work that is under way holds the commit back.
    pub(super) fn awaits_work(&self, local: &Local) -> bool {
        let is_busy = |copy| {
            self.peer(copy).is_some_and(|it| it.patience.excuses(local.now, local.config.timeout))
        };
        self.counted.iter().any(is_busy) && self.counted.iter().all(|it| self.keeps_up(it, local))
            || self.keeps_late && self.locks_members_out(local)
    }

    /// Whether the late members may only be waiting for this process to accept their connections.
    fn locks_members_out(&self, local: &Local) -> bool {
        let is_unlinked = |copy| self.peer(copy).is_none_or(|peer| peer.lost_at.is_some());
        self.busy_at.is_some_and(|at| local.now.since(at) < UNLINKED_TIMEOUT)
            && self.dismissed.is_empty()
            && self.counted.iter().all(|copy| is_unlinked(copy) || self.keeps_up(copy, local))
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
        let fresh = Peer {
            link,
            lost_at: None,
            ack,
            advanced_at: None,
            joining: None,
            noticed: None,
            patience: Patience::default(),
        };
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

    pub(super) fn dismiss(&mut self, node: NodeId, now: Millis) {
        // The request may come from a second process with that name, whose data does not count.
        let is_linked = |peer: &Peer| {
            peer.lost_at.is_none() && peer.ack.stamp.is_some_and(|at| now.since(at) < USED_LEASE)
        };
        if self.peers.get(&node).is_some_and(is_linked) {
            return;
        }
        if self.requested.replicas.iter().any(|copy| copy.node == node)
            && !self.dismissed.contains(&node)
        {
            self.dismissed.push(node);
        }
        self.peers.remove(&node);
    }

    pub(super) fn forget_acknowledgements(&mut self) {
        self.peers.clear();
        self.backlog = Backlog::default();
    }

    pub(super) fn notice(&mut self, link: u64, notice: Notice) -> Option<Notice> {
        let Notice { committed, stamp: now, .. } = notice;
        // An echo tells a replica that the leases of all earlier primaries have ended.
        let serves = self.serves(now);
        let peer = self.peers.values_mut().find(|peer| peer.link == link).filter(|_| serves)?;
        let is_due = peer.noticed.is_none_or(|(at, offset)| {
            now.since(at) >= NOTICE_EVERY || peer.ack.has_readers && committed > offset
        });
        is_due.then(|| {
            peer.noticed = Some((now, committed));
            notice
        })
    }

    /// Decides who should be in the set. Gives the request, if that has changed. `needed`: the
    /// offset that a new member must have.
    pub(super) fn look(
        &mut self,
        local: &Local,
        shard: Shard<'_>,
        needed: Offset,
    ) -> Option<InSyncSet> {
        self.note_pace(local, shard);
        self.note_time(local);
        self.is_followed |= self.requested.replicas.iter().any(|copy| self.peer(copy).is_some());
        self.has_first_choice =
            self.first_choice(local, shard) >= local.config.least_replicas.max(1);
        let most = local.config.most_replicas.min(DataCopy::MOST - 1);
        let (mut prompt, mut late, mut stopped) = (0, 0, 0);
        for copy in &self.requested.replicas {
            match self.judge(copy, local, shard) {
                Verdict::Prompt => prompt += 1,
                Verdict::Late => late += 1,
                Verdict::Stopped => stopped += 1,
                Verdict::Out => {}
            }
        }
        self.is_short = prompt < local.config.least_replicas;
        let admitted = self.admit(local, shard, needed, most.saturating_sub(prompt));
        let joining = usize::from(admitted.is_some());
        let keeps_late = late > 0 && prompt + joining < local.config.least_replicas;
        if keeps_late && !self.keeps_late {
            self.note_stall(local);
        }
        self.keeps_late = keeps_late;
        let until = self.stopped_until.unwrap_or(local.now.plus(STOPPED_STAYS));
        self.stopped_until = (stopped > 0).then_some(until);
        let staying = prompt
            + if self.keeps_late { late } else { 0 }
            + if self.keeps_stopped_member() { stopped } else { 0 };
        let has_changed = admitted.is_some() || staying.min(most) < self.requested.replicas.len();
        if has_changed {
            self.change_members(local, shard, most - joining, admitted);
        }
        let counted = &self.counted;
        self.peers.retain(|node, peer| {
            peer.lost_at.is_none() || counted.iter().any(|it| it.node == *node)
        });
        has_changed.then(|| self.requested.clone())
    }

    /// The number of members that are near, could take over, and have shown that they keep up.
    fn first_choice(&self, local: &Local, shard: Shard<'_>) -> usize {
        let counts = |copy: &&DataCopy| {
            !shard.is_second_choice(copy.node)
                && !shard.is_impaired(copy.node)
                && self.peer(copy).is_some_and(|peer| peer.lost_at.is_none())
                && self.judge(copy, local, shard) == Verdict::Prompt
        };
        self.requested.replicas.iter().filter(counts).count()
    }

    /// Charges the time since the last look to the members for which writers have waited.
    fn note_pace(&mut self, local: &Local, shard: Shard<'_>) {
        let (now, timeout) = (local.now, local.config.timeout);
        let passed = now.since(self.watched.1).min(LONGEST_GAP);
        if passed == 0 {
            return;
        }
        let (members, backlog) = (&self.requested.replicas, &self.backlog);
        let is_level = |peer: &Peer| backlog.lag(peer.ack.offset, now) <= timeout / LEVEL_WITHIN;
        let is_any_level = members.iter().filter_map(|copy| self.peer(copy)).any(is_level);
        for copy in members {
            let Some(peer) = self.peers.get_mut(&copy.node) else { continue };
            let advances =
                peer.advanced_at.is_some_and(|at| now.since(at) <= timeout / LEVEL_WITHIN);
            let pace = match backlog.is_full(local) {
                _ if is_level(peer) => Pace::Level,
                true if is_any_level => Pace::Limiting,
                true => Pace::Shared,
                false if advances => Pace::Trailing,
                false => Pace::Pausing,
            };
            peer.patience.pass(passed, pace, timeout);
            // A member's disk need not be faster than the primary's. Its echoes are still due.
            if shard.awaits_disk {
                peer.advanced_at = Some(now);
            }
        }
    }

    fn note_time(&mut self, local: &Local) {
        let passed = local.now.since(self.watched.1);
        if passed > LONGEST_GAP || !self.serves(local.now) {
            self.watched.0 = local.now;
        } else if self.keeps_late && !self.locks_members_out(local) {
            self.stuck_for = (self.stuck_for + passed).min(local.config.longest_hold());
        } else {
            let forgotten = local.now.0 / RECOVERY_FACTOR - self.watched.1.0 / RECOVERY_FACTOR;
            self.stuck_for = self.stuck_for.saturating_sub(forgotten);
            if self.stuck_for == 0 {
                self.stalls = 0;
                self.stalled_at = None;
            }
        }
        self.watched.1 = local.now;
    }

    /// Counts a stall, unless it continues the last one. A replica whose lag is close to the
    /// timeout is late and prompt in quick succession.
    fn note_stall(&mut self, local: &Local) {
        if self.stalled_at.is_none_or(|at| local.now.since(at) >= local.config.timeout) {
            self.stalls += 1;
            self.stalled_at = Some(local.now);
        }
    }

    /// Keeps at most `room` members, the prompt and sound ones first, and adds the `admitted` one.
    fn change_members(
        &mut self,
        local: &Local,
        shard: Shard<'_>,
        room: usize,
        admitted: Option<DataCopy>,
    ) {
        let (mut members, mut others) = (Vec::new(), Vec::new());
        for copy in std::mem::take(&mut self.requested.replicas) {
            match self.judge(&copy, local, shard) {
                Verdict::Prompt => members.push(copy),
                Verdict::Late if self.keeps_late => others.push(copy),
                Verdict::Stopped if self.keeps_stopped_member() => others.push(copy),
                Verdict::Late if self.peer(&copy).is_some_and(|peer| peer.lost_at.is_none()) => {
                    self.note_late_removal(copy.node, local);
                }
                Verdict::Late | Verdict::Stopped | Verdict::Out => {}
            }
        }
        members.sort_by_key(|copy| shard.is_impaired(copy.node));
        members.append(&mut others);
        members.truncate(room);
        members.extend(admitted);
        members.sort_unstable();
        self.counted.extend(admitted.filter(|copy| !self.counted.contains(copy)));
        self.dismissed.retain(|node| members.iter().any(|copy| copy.node == *node));
        self.requested.replicas = members;
        self.requested.request += 1;
        self.pending_since.get_or_insert(local.now);
    }

    /// If replicas are late in turn, their links to this primary are the likely cause.
    fn note_late_removal(&mut self, node: NodeId, local: &Local) {
        self.probation.note_removal(node, local.now);
        let is_another = self.last_late.replace(node).is_some_and(|last| last != node);
        if is_another && local.config.least_replicas > 0 {
            self.note_stall(local);
            self.stuck_for =
                (self.stuck_for + local.config.timeout).min(local.config.longest_hold());
        }
    }

    fn judge(&self, copy: &DataCopy, local: &Local, shard: Shard<'_>) -> Verdict {
        let disowns =
            |peer: &Peer| peer.ack.incarnation != copy.incarnation || !peer.ack.is_eligible;
        let is_unwanted = self.has_first_choice && shard.is_second_choice(copy.node);
        if is_unwanted || self.peers.get(&copy.node).is_some_and(disowns) {
            return Verdict::Out;
        }
        // If no member can resume from a restarted primary, their full resyncs would leave the only
        // copy on the host that has just failed. They stay, and one of them takes over.
        let is_better_copy = !self.is_followed
            && local.config.least_replicas > 0
            && shard.has_outlived_primary(copy.node);
        if self.dismissed.contains(&copy.node) && !is_better_copy {
            return Verdict::Out;
        }
        match shard.presence(copy.node) {
            Presence::Stopping => Verdict::Stopped,
            _ if self.keeps_up(copy, local) => Verdict::Prompt,
            Presence::Running if local.config.least_replicas > 0 => Verdict::Late,
            _ if shard.is_stopping => Verdict::Stopped,
            Presence::Running => Verdict::Late,
            Presence::Absent => Verdict::Out,
        }
    }

    fn keeps_up(&self, copy: &DataCopy, local: &Local) -> bool {
        let since =
            |at: Option<Millis>| local.now.since(at.unwrap_or_default().max(self.watched.0));
        let timeout = local.config.timeout;
        match self.peers.get(&copy.node) {
            None => since(None) < UNLINKED_TIMEOUT.min(timeout),
            Some(peer) => {
                let is_timely = since(peer.advanced_at).max(since(peer.ack.stamp)) < timeout;
                (is_timely || peer.patience.excuses(local.now, timeout))
                    && peer.lost_at.is_none_or(|at| since(Some(at)) < UNLINKED_TIMEOUT)
            }
        }
    }

    /// Lets at most `room` replicas catch up, and a sound one for each impaired member, which could
    /// not take over. Gives one that has caught up.
    fn admit(
        &mut self,
        local: &Local,
        shard: Shard<'_>,
        needed: Offset,
        mut room: usize,
    ) -> Option<DataCopy> {
        let is_recent =
            |at: Option<Millis>, limit| at.is_some_and(|at| local.now.since(at) < limit);
        let timeout = local.config.timeout;
        let (members, mut admitted) = (&self.requested.replicas, None);
        let yields = |copy: &&DataCopy| {
            shard.is_impaired(copy.node) && self.judge(copy, local, shard) == Verdict::Prompt
        };
        let mut yielding = members.iter().filter(yields).count();
        for (&node, peer) in &mut self.peers {
            let is_fit = peer.ack.is_eligible
                && peer.lost_at.is_none()
                && shard.may_join(node)
                && !(self.has_first_choice && shard.is_second_choice(node))
                && (self.is_short || !self.probation.bars(node, local.now))
                && is_recent(peer.advanced_at, JOIN_TIMEOUT.min(timeout))
                && members.iter().all(|copy| copy.node != node);
            let places =
                if room > 0 || shard.is_impaired(node) { &mut room } else { &mut yielding };
            if !is_fit || *places == 0 {
                peer.joining = None;
                continue;
            }
            *places -= 1;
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
