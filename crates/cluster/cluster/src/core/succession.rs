//! The handover of an impaired primary's role, and a new primary's report to the former one.
//!
//! The primary pauses writes as in a manual failover, and then makes its offer. The replica catches
//! up (`catch_up.rs`) and begins a forced election. After any failover, the new primary tells its
//! shard which log it has inherited, so that the former one can release its held replies.
//!
//! Not here: when and to whom the role is offered (`fitness.rs`), and the replies
//! (`tessera_replication::Commit`).

use super::Cluster;
use crate::LogLevel;
use crate::catch_up::{CatchUp, Due};
use crate::context::Step;
use crate::node::Node;
use tessera_slot::{Inheritance, LogName, Millis, NodeId, Offset, RunToken};

/// Writes are paused for at most so many offers...
const MOST_PAUSES: u32 = 2;
/// ...in this many milliseconds. A primary that nobody replaces may still serve some commands.
const PAUSES_WITHIN: u64 = 60_000;
/// After this process has stalled, its pause lasts at least this long, in milliseconds. The
/// news of the successor may be waiting.
const PAUSE_AFTER_SLEEP: u64 = 200;
/// An offer waits at most this long for its pause, which a long command delays, in milliseconds.
/// Without the pause, that command's writes and the replies behind it would be lost.
const PAUSE_WITHIN: u64 = 30_000;
/// A replica that has been slow to follow its primary gets this long to catch up before it accepts
/// an offer, in milliseconds.
const FOLLOWS_WITHIN: u64 = 1500;
/// A new primary promises its report for this long, apart from its own long commands, in
/// milliseconds. Until it reports it acknowledges no write, so clients lose nothing by waiting.
const INHERITS_WITHIN: u64 = 30_000;

/// This node's part in the changes of its shard's primary.
#[derive(Clone, Debug, Default)]
pub(super) struct Succession {
    /// The replica for whose offer this primary has paused writes.
    heir: Option<NodeId>,
    /// Until when the offer to it waits for the pause.
    awaits_pause_until: Option<Millis>,
    /// Until when this replica declines offers.
    declines_until: Millis,
    /// The number of recent pauses for offers, and the time of the first.
    pauses: (u32, Millis),
    /// The stamp of the last pause.
    stamp: Millis,
    catch_up: Option<CatchUp>,
    /// The former primary's stamp, as this node knew it at its promotion.
    echo: Option<(RunToken, Millis)>,
    /// Until when this primary promises its report.
    inherits_until: Millis,
    /// This primary's report.
    inheritance: Option<Inheritance>,
    /// The last report of another node.
    heard: Option<Inheritance>,
}

impl Cluster {
    /// The last report of a new primary of this shard. Pass it to the commit at once: it needs no
    /// save, and a slow disk may delay the next batch for seconds.
    pub fn heard_inheritance(&self) -> Option<Inheritance> {
        self.succession.heard
    }

    /// Whether this node's primary can be reached, and promises its report.
    pub fn expects_inheritance(&self) -> bool {
        let primary = self.nodes.me().primary().and_then(|id| self.nodes.get(id));
        primary
            .is_some_and(|it| it.status.is_inheriting && self.nodes.reaches(it.id, &self.context))
    }

    /// Whether a node is a replica of this replica's primary, and may fetch the end of its log.
    pub fn may_lend_log_to(&self, replica: NodeId) -> bool {
        let both = self.nodes.me().primary().zip(self.nodes.get(replica));
        both.is_some_and(|(primary, node)| node.is_replica_of(primary))
            && self.in_sync.is_on()
            && !self.progress.is_incomplete()
    }

    // ---- the primary

    /// Pauses writes for an offer that has just begun. The replica hears of it once they are.
    pub(super) fn pause_for_offer(&mut self, replica: NodeId) {
        let now = self.context.now();
        let (count, first) = self.succession.pauses;
        let (count, first) = match count == 0 || now.since(first) >= PAUSES_WITHIN {
            true => (0, now),
            false => (count, first),
        };
        self.succession.awaits_pause_until = Some(now.plus(PAUSE_WITHIN));
        if self.manual.replica() == Some(replica) {
            self.succession.heir = Some(replica);
        } else if count < MOST_PAUSES && !self.open.awaits_former_owner(&self.nodes) {
            (self.succession.heir, self.succession.pauses) = (Some(replica), (count + 1, first));
            self.manual.yield_to(replica, &mut self.context);
        } else {
            self.succession.heir = None;
        }
    }

    fn heir(&self) -> Option<NodeId> {
        self.succession.heir.filter(|heir| self.manual.replica() == Some(*heir))
    }

    /// The offer in this node's pings. It stands for as long as writes are paused for it.
    pub(super) fn offer(&self) -> Option<NodeId> {
        match self.heir() {
            Some(heir) => {
                let is_overdue = self.succession.awaits_pause_until.is_none();
                (self.manual.has_paused_writes() || is_overdue).then_some(heir)
            }
            None => self.fitness.offer(),
        }
    }

    /// Keeps an offer open while it waits for its pause, and makes it when that is overdue. Ends
    /// the pause for a replica that cannot take over any more.
    pub(super) fn review_pause(&mut self, members: &[NodeId]) {
        self.succession.heir = self.heir();
        if let Some(heir) = self.succession.heir.filter(|_| !self.manual.has_paused_writes())
            && let Some(until) = self.succession.awaits_pause_until
        {
            let now = self.context.now();
            self.manual.prolong(now.plus(self.context.config().manual_failover_timeout));
            self.fitness.renew_offer(now);
            if now >= until {
                self.succession.awaits_pause_until = None;
                self.ping(heir);
            }
        }
        let me = self.nodes.me();
        let has_dropped_out = |node: &Node| {
            node.is_replica_of(me.id) && !(node.can_replace(me) && members.contains(&node.id))
        };
        // A primary that leads no more has no members, and stays paused until it follows.
        let heir = self.succession.heir.filter(|_| !self.in_sync.is_unsure());
        if heir.and_then(|id| self.nodes.get(id)).is_some_and(has_dropped_out) {
            self.manual.reset(&mut self.context);
        }
    }

    /// Keeps the pause for an offer from timing out while this node waits for its slow disk.
    pub(super) fn prolong_pause(&mut self) {
        let now = self.context.now();
        if self.heir().is_some() && self.attention.is_waking(now) {
            self.manual.prolong(now.plus(PAUSE_AFTER_SLEEP));
        }
    }

    pub(super) fn note_stamp(&mut self, stamp: Millis) {
        self.succession.stamp = stamp;
    }

    /// The stamp for this shard's nodes, while writes are paused.
    pub(super) fn stamp(&self) -> Option<Millis> {
        (self.manual.has_paused_writes() && self.in_sync.is_on()).then_some(self.succession.stamp)
    }

    pub(super) fn take_inheritance(&mut self, sender: NodeId) {
        let node = self.nodes.get(sender).filter(|node| node.shard == self.nodes.me().shard);
        self.succession.heard = node.and_then(|it| it.status.inheritance).or(self.succession.heard);
    }

    // ---- the successor

    /// A long command keeps this node from its new role. A replica could neither catch up nor
    /// serve, and its primary may well be waiting only for it.
    pub(super) fn note_role_delayed(&mut self) {
        let now = self.context.now();
        self.succession.declines_until = now.plus(FOLLOWS_WITHIN);
        self.succession.inherits_until = now.plus(INHERITS_WITHIN);
    }

    /// Accepts the offer of this node's primary, unless it has done so.
    pub(super) fn accept_offer(&mut self, primary: NodeId) {
        if self.succession.catch_up.is_none()
            && self.context.now() >= self.succession.declines_until
        {
            self.succession.catch_up =
                Some(CatchUp::new(primary, self.progress, self.context.now()));
        }
    }

    /// Takes the step toward an offered role that is due.
    pub(super) fn catch_up(&mut self) {
        let (me, has_election) = (self.nodes.me(), self.manual.is_under_way());
        let state = &mut self.succession.catch_up;
        state.take_if(|it| !me.is_replica_of(it.primary) || it.is_standing() != has_election);
        if let Some(catch_up) = state {
            let (primary, is_busy) = (catch_up.primary, self.fitness.health.is_busy);
            let offset = self.progress.offset();
            match catch_up.proceed(offset, is_busy, &self.nodes, &mut self.context) {
                Due::Nothing => {}
                Due::Withdraw => *state = None,
                Due::AskSiblings => self.ping_all(|node| node.is_replica_of(primary)),
                Due::Stand => {
                    let text = "Forced failover primary request accepted: my primary is impaired.";
                    self.context.log(LogLevel::Notice, text);
                    let next = self.manual.begin_forced(&mut self.context);
                    self.act_on_manual_failover(next);
                }
            }
        }
        let source = self.succession.catch_up.and_then(|it| Some((it.primary, it.source()?)));
        if self.published.set_source(source) {
            self.context.want(Step::View);
        }
    }

    /// This node has just replaced a primary.
    pub(super) fn note_promotion(&mut self, former: NodeId) {
        let status = self.nodes.get(former).map(|node| &node.status);
        self.succession.echo = status.and_then(|status| status.run.zip(status.stamp));
        self.succession.inheritance = None;
        self.succession.inherits_until = self.context.now().plus(INHERITS_WITHIN);
        self.nodes.me_mut().status.is_inheriting = self.in_sync.is_on();
    }

    /// Withdraws the promise of a report that has been made, or that will not come.
    pub(super) fn review_inheriting(&mut self) {
        let is_due = self.inheritance().is_none()
            && self.nodes.me().is_primary()
            && self.in_sync.is_on()
            && self.context.now() < self.succession.inherits_until;
        if !is_due && std::mem::take(&mut self.nodes.me_mut().status.is_inheriting) {
            self.context.want(Step::View);
            // Any node's proxy port may be waiting for the former primary's replies.
            self.broadcast_pong(Node::has_durable_writes);
        }
    }

    /// This primary has committed the log that it inherited.
    pub(super) fn report_inheritance(&mut self, log: LogName, end: Offset) {
        self.succession.inheritance = Some(Inheritance { log, end, echo: self.succession.echo });
        self.announce_to_shard();
    }

    /// The report for this shard's nodes.
    pub(super) fn inheritance(&self) -> Option<Inheritance> {
        self.succession.inheritance.filter(|_| self.nodes.me().is_primary())
    }
}
