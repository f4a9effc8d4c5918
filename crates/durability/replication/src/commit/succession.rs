//! The replies that a primary holds when its role moves to another node.
//!
//! Their writes may well survive, so they do not fail with the reign. The successor says which log
//! it has inherited, and up to where, once it has committed that. The replies up to there leave,
//! and the others fail.
//!
//! A reply also needs proof that no other node had served when its command ran. That is the lease
//! of the old reign, or a stamp which the successor heard before it was promoted.

use super::held::FormerGate;
use super::{Commit, Local, Obstacle, USED_LEASE};
use tessera_log::{Identity, ReplId};
use tessera_slot::{Inheritance, LogName, Millis, Offset, SyncRequest};

/// Replies wait this much longer while the role may be about to be offered, in milliseconds. Bad
/// links take 2 s longer than a reply's usual limit to cause an offer.
const BEFORE_OFFER: u64 = 5000;
/// A sign of a coming offer counts this long, in milliseconds. Bad links recover now and then.
const SIGN_LASTS: u64 = 2000;
/// Replies wait this much longer during a failover, in milliseconds. A primary with a slow disk
/// reads no news while it saves a promise or a record of its successor.
const DURING_FAILOVER: u64 = 15_000;
/// A successor reports within this time beyond `sync-replica-timeout`, in milliseconds. It waits
/// for a lease, and may have to remove this node from the set.
const REPORTS_WITHIN: u64 = 4000;
/// How long a failover waits for the commit of the last writes, in milliseconds. A successor of
/// release 0.4.0 reports nothing.
const LAST_COMMIT: u64 = 2500;
/// The same if this node cannot commit. The stamp must be later than the last replies.
const LAST_REPLIES: u64 = 10;

/// The log that a reign writes.
#[derive(Clone, Copy, Debug)]
struct OwnLog {
    name: LogName,
    /// Its end when the reign began. Any reply may show the writes before it.
    base: Offset,
}

/// This node's part in the changes of its shard's primary.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Succession {
    /// The names of the log, as of the last duty.
    identity: Option<Identity>,
    /// The log of the current or last reign, until its successor has reported.
    own: Option<OwnLog>,
    /// The log that this reign has inherited, until that is reported.
    inherited: Option<(LogName, Offset)>,
    pub(super) former: Option<FormerGate>,
    /// How long its replies wait after each promise of a report, in milliseconds.
    patience: u64,
    /// When this node's disk or links last held a commit back.
    hindered_at: Option<Millis>,
    /// When writes were last paused for a failover.
    paused_at: Option<Millis>,
    /// A pause waits for the commands that are running.
    pub(super) is_pausing: bool,
}

impl Succession {
    pub(super) fn begin_reign(&mut self, base: Offset) {
        self.own = self.identity.map(|it| OwnLog { name: name_of(it.id), base });
        self.inherited =
            self.identity.and_then(|it| it.second).map(|it| (name_of(it.id), it.until));
        self.former.take_if(|former| former.offset.is_none());
    }

    /// The log of a reign was replaced, so its name says nothing about later offsets.
    pub(super) fn forget_log(&mut self) {
        (self.own, self.inherited) = (None, None);
    }

    /// The milliseconds that a primary's replies wait beyond their usual limit.
    pub(super) fn extra_hold(&self, now: Millis) -> u64 {
        let is_within = |at: Option<Millis>, time| at.is_some_and(|at| now.since(at) < time);
        if is_within(self.paused_at, DURING_FAILOVER) {
            DURING_FAILOVER
        } else if is_within(self.hindered_at, SIGN_LASTS) {
            BEFORE_OFFER
        } else {
            0
        }
    }
}

fn name_of(id: ReplId) -> LogName {
    let digits = id.as_bytes()[..16].iter().filter_map(|digit| char::from(*digit).to_digit(16));
    LogName(digits.fold(0, |name, digit| name << 4 | u64::from(digit)))
}

impl Commit {
    /// Takes the names of the log. To be called before [`Commit::set_duty`].
    pub fn note_identity(&mut self, identity: Identity) {
        self.succession.identity = Some(identity);
    }

    /// Whether a pause waits for the commands that are running. Held replies wait with it.
    pub fn set_pausing(&mut self, is_pausing: bool) {
        self.succession.is_pausing = is_pausing;
    }

    /// Writes have been paused for a failover.
    pub fn note_pause(&mut self, now: Millis) {
        self.succession.is_pausing = false;
        self.succession.paused_at = Some(now);
    }

    /// Whether the successor may hear that the paused log ends at `end`.
    pub fn may_report_pause(&self, end: Offset, now: Millis) -> bool {
        let patience = if self.health.successors.is_empty() { LAST_COMMIT } else { LAST_REPLIES };
        !self.leads()
            || self.offset >= end
            || self.succession.paused_at.is_none_or(|at| now.since(at) >= patience)
    }

    /// Whether the replies of the last reign wait for its successor's report.
    pub fn awaits_successor(&self) -> bool {
        self.succession.former.is_some_and(|former| former.offset.is_none())
    }

    /// The successor has promised its report, which may wait for a long command.
    pub fn expect_inheritance(&mut self, now: Millis) {
        if let Some(former) = self.succession.former.as_mut().filter(|it| it.offset.is_none()) {
            former.until = former.until.max(now.plus(self.succession.patience));
        }
    }

    /// Another node of the shard has committed the log that it inherited. This node may not know
    /// yet that it was replaced.
    pub fn note_inheritance(&mut self, inheritance: Inheritance, local: &Local) {
        let Some(own) = self.succession.own.filter(|own| own.name == inheritance.log) else {
            return;
        };
        if self.leads() {
            self.await_successor(local);
            self.generation += 1;
        }
        self.succession.own = None;
        let open = self.succession.former.take().filter(|former| former.offset.is_none());
        let stamp = inheritance.echo.filter(|(run, _)| *run == self.duty.run);
        let stamp = stamp.map_or(Millis(0), |(_, stamp)| stamp.min(local.now));
        self.succession.former = open.filter(|_| inheritance.end >= own.base).map(|former| {
            FormerGate { offset: Some(inheritance.end), lease: former.lease.max(stamp), ..former }
        });
    }

    /// Keeps the replies of the current generation, which is about to end with the reign.
    pub(super) fn await_successor(&mut self, local: &Local) {
        let Some(reign) = self.reign.as_ref().filter(|_| self.succession.own.is_some()) else {
            return;
        };
        let is_slow = self.disk.is_behind(local) || self.disk.impairment(local.now).is_some();
        let wait = if is_slow { DURING_FAILOVER } else { REPORTS_WITHIN };
        self.succession.patience = wait;
        self.succession.former = Some(FormerGate {
            generation: self.generation,
            offset: None,
            lease: reign.lease().min(local.now.plus(USED_LEASE)),
            until: local.now.plus(local.config.timeout + wait),
        });
    }

    /// Looks whether a handover is near, and returns the report of an inherited log if it is due.
    pub(super) fn look_at_succession(&mut self, local: &Local) -> Option<SyncRequest> {
        self.succession.former.take_if(|it| it.offset.is_none() && local.now >= it.until);
        let reign = self.reign.as_ref()?;
        let is_short = self.obstacle(local) == Some(Obstacle::FewReplicas);
        if (is_short || reign.acknowledged() > self.own_offset(local)) && !reign.counts_nobody() {
            self.succession.hindered_at = Some(local.now);
        }
        // Below `min-sync-replicas`, this node would not acknowledge these writes either.
        let is_committed = reign.serves(local.now) && self.offset >= self.base && !is_short;
        let (log, end) = self.succession.inherited.take_if(|_| is_committed)?;
        Some(SyncRequest::Inherited(log, end))
    }
}
