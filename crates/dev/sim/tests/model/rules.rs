//! The safety rules of the protocol, and the bounds of a search.

use crate::state::{Set, copy};

/// A rule that a search can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Only a member of the in-sync set is elected.
    OnlyMembersStand,
    /// A candidate must still be a member when it is promoted.
    MemberAtPromotion,
    /// A candidate takes the newest record of its witnesses' replies.
    MergeReplies,
    /// A witness that has promised a higher ballot does not help to commit a record.
    PromiseInCommit,
    /// A witness saves its promise and its record before it replies.
    SaveBeforeReply,
    /// A primary counts a replica until its removal is committed.
    CountUntilRemoved,
    /// A primary counts a replica from the moment when it finds it caught up.
    CountBeforeAdding,
    /// A primary counts the members of records that are not committed yet.
    CountPendingRecords,
    /// A replica is added only when it has acknowledged the commit offset.
    AddAtCommitOffset,
    /// A replica is added only when it has acknowledged the log that the primary inherited.
    AddAtInheritedEnd,
    /// A new primary adds a replica only after its first record is committed.
    FirstRecordBeforeAdding,
    /// A read waits until the log that the primary inherited is committed.
    ReadAtInheritedEnd,
    /// A new primary commits no write before its first record is committed.
    FirstRecordBeforeWrites,
    /// A primary keeps its witnesses until the first record of its ballot is committed.
    FirstRecordBeforeWitnesses,
    /// A quorum includes a majority of the joining witnesses.
    JointQuorum,
    /// The joining witnesses take over only when the joint record is committed.
    SwitchAfterCommit,
    /// A node that drops data takes a new incarnation.
    Incarnations,
    /// A restarted primary must be elected again.
    StandAfterRestart,
    /// A replica continues only a log of which its own is a prefix.
    ResyncFromPrefix,
    /// A promoted replica stops acknowledging its old primary.
    StopAcknowledging,
    /// A node never acknowledges a primary of a lower ballot than that of its record.
    RefuseLowerBallots,
    /// A read needs a lease from every counted replica.
    ReadUnderLease,
    /// A new primary serves only when the leases that it gave have ended.
    WaitBeforeServing,
    /// A new primary adds a replica only when the leases that it gave have ended.
    WaitBeforeAdding,
    /// A restarted node assumes that it has given a lease.
    WaitAfterRestart,
    /// A primary that returns as a replica ends its own lease, and no other primary's.
    WaitForEveryPrimary,
    /// A primary goes below `min-sync-replicas` only by removing a node that a quorum has lost.
    KeepMinimum,
    /// A replica fetches from another one only if its own log is a prefix of that one's.
    FetchFromPrefix,
    /// A successor reports the log that it has inherited only when that is committed.
    ReportAfterCommit,
    /// A former primary takes only a report about a log with the name of its own.
    ReportOfOwnLog,
    /// A former primary releases no reply beyond the reported end.
    ReleaseUpToEnd,
    /// A former primary delivers its pops at a notice only if no resync has replaced its log.
    DeliverFromSameLog,
    /// A successor echoes only a stamp that it has heard before its promotion.
    StampBeforePromotion,
    /// A node outside the set is elected only if every member has lost its copy.
    SalvageWithoutMembers,
    /// No other node has a longer log than that one.
    SalvageBestCopy,
}

/// The bounds of a search. Node 0 is the first primary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Model {
    /// How many nodes can hold data.
    pub(crate) nodes: u8,
    /// How many of them are in sync at first.
    pub(crate) members: u8,
    /// The sets of witnesses that a primary can choose from. It begins with the first.
    pub(crate) witnesses: &'static [Set],
    /// The joining witnesses of the first record.
    pub(crate) joining: Set,
    /// How many ballots candidates can take.
    pub(crate) elections: u8,
    /// Whether the first record of a ballot may leave members out.
    pub(crate) winners_remove: bool,
    /// How many records can change the members, besides the first record of each ballot.
    pub(crate) member_changes: u8,
    /// How many records can change the witnesses.
    pub(crate) witness_changes: u8,
    /// How many writes clients send.
    pub(crate) writes: u8,
    /// How many nodes can drop their data, each once.
    pub(crate) losses: u8,
    /// Whether there are leases and reads under them.
    pub(crate) leases: bool,
    /// Whether replicas fetch from each other, and former primaries release their held replies.
    pub(crate) successions: bool,
    /// Whether power failures leave parts of logs, and the best of them may be elected.
    pub(crate) salvages: bool,
    /// The one node that is sick and may never return, if `min-sync-replicas` is 1.
    pub(crate) sick: Option<u8>,
    /// The rule that is left out.
    pub(crate) without: Option<Rule>,
}

impl Model {
    /// Whether the nodes keep this rule.
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// The copies of the sick node.
    pub(crate) fn sick_copies(&self) -> Set {
        self.sick.map_or(Set::EMPTY, |node| Set::EMPTY.with(copy(node, 0)).with(copy(node, 1)))
    }

    /// Whether a primary may reduce its set to these members. Any replica may seem late to it, but
    /// a quorum loses only the sick node.
    pub(crate) fn may_shrink(&self, before: Set, after: Set) -> bool {
        self.sick.is_none()
            || !self.keeps(Rule::KeepMinimum)
            || after.iter().count() > 1
            || after.union(self.sick_copies()).includes(before)
    }
}
