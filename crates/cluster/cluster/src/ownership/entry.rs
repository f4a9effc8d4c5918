//! The state of one slot, and the steps that lead from one state to the next.
//!
//! ```text
//! v Shard(A) ─► v+1 Released(A to B) ─┬─► v+3 Shard(B)   acquired
//!                                     └─► v+2 Shard(A)   declined
//! ```

use crate::node::ShardId;
use std::fmt;
use tessera_slot::NodeId;

/// The highest version that is read or written.
const HIGHEST: u64 = 1 << 62;
/// An override skips so many versions. It must beat moves that this node has not heard of.
const OVERRIDE_STEP: u64 = 1000;

/// How the keys of a released slot have traveled.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Transfer {
    /// By the migration of this name. The source still has them.
    Whole(NodeId),
    /// By MIGRATE. The target has the only copy.
    ByKey,
}

/// A slot's state. Of two entries with one version, the variant that is listed last wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Owner {
    /// No shard serves the slot until `to` has acquired or declined it.
    Released { from: ShardId, to: ShardId, transfer: Transfer },
    /// Only this shard serves the slot, whatever others claim.
    Shard(ShardId),
    /// This shard had the slot when it was left to Redis' rule.
    ByEpoch(ShardId),
}

impl Owner {
    /// The shard whose primary lists the slot in CLUSTER NODES. A released slot is listed at its
    /// target, so that a new shard can fail over.
    pub(crate) fn listed_at(self) -> ShardId {
        match self {
            Owner::Released { to: shard, .. } | Owner::Shard(shard) | Owner::ByEpoch(shard) => {
                shard
            }
        }
    }

    /// The shard whose copy of the keys must survive; `None` under Redis' rule.
    pub(crate) fn keys_at(self) -> Option<ShardId> {
        match self {
            Owner::Released { from, transfer: Transfer::Whole(_), .. } => Some(from),
            Owner::Released { to: shard, .. } | Owner::Shard(shard) => Some(shard),
            Owner::ByEpoch(_) => None,
        }
    }

    /// Whether the entry decides the owner, and claims do not.
    pub(crate) fn is_binding(self) -> bool {
        !matches!(self, Owner::ByEpoch(_))
    }

    pub(crate) fn is_released_from(self, shard: ShardId) -> bool {
        matches!(self, Owner::Released { from, .. } if from == shard)
    }

    pub(crate) fn is_released_to(self, shard: ShardId) -> bool {
        matches!(self, Owner::Released { to, .. } if to == shard)
    }
}

/// A slot's state with its version. A slot that has never moved has no entry, and version 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Entry {
    pub(crate) version: u64,
    pub(crate) owner: Owner,
}

impl Entry {
    fn after(before: Option<Entry>, step: u64, owner: Owner) -> Entry {
        let version = before.map_or(0, |entry| entry.version) + step;
        Entry { version: version.min(HIGHEST), owner }
    }

    pub(crate) fn released(
        before: Option<Entry>,
        from: ShardId,
        to: ShardId,
        transfer: Transfer,
    ) -> Entry {
        Entry::after(before, 1, Owner::Released { from, to, transfer })
    }

    /// The entry that returns a released slot to its source.
    pub(crate) fn declined(self) -> Option<Entry> {
        let Owner::Released { from, .. } = self.owner else { return None };
        Some(Entry::after(Some(self), 1, Owner::Shard(from)))
    }

    /// The entry that gives a released slot to its target. It beats the other outcome, which a
    /// node may have written after CLUSTER FAILOVER TAKEOVER.
    pub(crate) fn acquired(self) -> Option<Entry> {
        let Owner::Released { to, .. } = self.owner else { return None };
        Some(Entry::after(Some(self), 2, Owner::Shard(to)))
    }

    /// The entry that gives the slot to a shard on an operator's command.
    pub(crate) fn overridden(self, shard: ShardId) -> Entry {
        Entry::after(Some(self), OVERRIDE_STEP, Owner::Shard(shard))
    }

    /// Whether an override lies between an earlier entry and this one. Its writer may not have
    /// heard of the last few moves.
    pub(crate) fn overrides(self, earlier: Entry) -> bool {
        self.version >= earlier.version + OVERRIDE_STEP / 2
    }

    /// Whether this entry takes a slot from the shard that another one names, at the same version.
    /// Every release and every override raises the version, so it follows from neither.
    pub(crate) fn contradicts(self, known: Entry) -> bool {
        matches!(known.owner, Owner::Shard(shard) if shard != self.owner.listed_at())
            && self.version == known.version
    }

    /// The entry by which a shard keeps its slot against one that contradicts it.
    pub(crate) fn reaffirmed(self) -> Entry {
        Entry::after(Some(self), 1, self.owner)
    }

    /// The entry that leaves an owned slot to Redis' rule. It keeps the version, so it never beats
    /// a release, and needs no commit.
    pub(crate) fn left_to_epochs(self) -> Option<Entry> {
        let Owner::Shard(shard) = self.owner else { return None };
        Some(Entry { owner: Owner::ByEpoch(shard), ..self })
    }

    /// Reads the displayed form; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<Entry> {
        let fields: Vec<&str> = text.splitn(6, '.').collect();
        let (version, owner) = fields.split_first()?;
        let shard = |text: &str| text.parse().ok().map(ShardId);
        let owner = match *owner {
            ["shard", id] => Owner::Shard(shard(id)?),
            ["epoch", id] => Owner::ByEpoch(shard(id)?),
            ["released", from, to, transfer] if from != to => {
                let transfer = match transfer {
                    "keys" => Transfer::ByKey,
                    name => Transfer::Whole(name.parse().ok()?),
                };
                Owner::Released { from: shard(from)?, to: shard(to)?, transfer }
            }
            _ => return None,
        };
        let version = version.parse().ok().filter(|version| *version <= HIGHEST)?;
        Some(Entry { version, owner })
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.", self.version)?;
        match self.owner {
            Owner::Shard(shard) => write!(f, "shard.{}", shard.0),
            Owner::ByEpoch(shard) => write!(f, "epoch.{}", shard.0),
            Owner::Released { from, to, transfer: Transfer::ByKey } => {
                write!(f, "released.{}.{}.keys", from.0, to.0)
            }
            Owner::Released { from, to, transfer: Transfer::Whole(name) } => {
                write!(f, "released.{}.{}.{name}", from.0, to.0)
            }
        }
    }
}
