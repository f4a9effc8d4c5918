//! The safety rules of the handover, and the bounds of a search.

/// A rule that a search can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// An entry is gossiped only when it is committed.
    GossipOnlyCommitted,
    /// Gossip replaces an entry only with one of a higher version.
    HigherVersionWins,
    /// A new leader's record keeps the entry of the record that it inherits.
    InheritEntry,
    /// A new leader commits the inherited record again before it relies on the entry.
    CommitInherited,
    /// A leader proposes only when its last record is committed.
    ProposeAfterCommit,
    /// A primary does not serve a slot whose entry in its record is newer than its table.
    NoServingBehindRecord,
    /// A primary does not delete such a slot either.
    NoDeletingBehindRecord,
    /// A new primary deletes no keys before its first record is committed.
    FirstRecordBeforeDeleting,
    /// The source holds writes from its last transfer until it releases or gives up.
    HoldWrites,
    /// The target asks for the release only when the keys are committed in its shard.
    CommitKeysBeforeAsking,
    /// Only the process that still has the import acquires a whole slot.
    AcquireWithLiveImport,
    /// The target acquires a whole slot only after `RELEASED` on the move's connection.
    AcquireAfterReleased,
    /// The source never takes a slot back from a shard that still exists.
    OnlyTargetDecides,
    /// The source keeps its keys until it sees that another shard owns the slot.
    KeepUntilAcquired,
    /// A source with an undecided release neither leaves its shard nor leads it without data.
    StayUntilAcquired,
    /// No entry makes a primary delete the keys of an open import.
    KeepImportedKeys,
    /// An import begins only when the keys left by earlier moves are deleted.
    EmptyBeforeImport,
    /// A slot that moves key by key is released only when it is empty.
    ReleaseOnlyEmpty,
    /// Such a slot is released only to the shard that it is migrating to.
    ReleaseToImporter,
    /// The source takes a slot back from a dissolved shard only with that shard's last table.
    MergeBeforeReturn,
}

/// The bounds of a search. Shard 0 is the first owner. Writes and faults are unlimited.
#[derive(Clone, Copy, Debug)]
pub(super) struct Model {
    /// The number of shards.
    pub(super) shards: u8,
    /// The moves that can begin, in this order. Each starts at the shard that then owns the slot.
    pub(super) moves: &'static [Move],
    /// Whether a new primary commits its first record before it serves.
    pub(super) is_durable: bool,
    /// The shard whose nodes can all leave it.
    pub(super) dissolving: Option<u8>,
    /// The rule that is left out.
    pub(super) without: Option<Rule>,
}

/// The method and the target of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Move {
    Whole { to: u8 },
    ByKey { to: u8 },
}

impl Model {
    /// Whether the nodes keep this rule.
    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// Whether the rule's condition holds, or the rule is left out.
    pub(super) fn allows(&self, rule: Rule, condition: bool) -> bool {
        condition || !self.keeps(rule)
    }
}
