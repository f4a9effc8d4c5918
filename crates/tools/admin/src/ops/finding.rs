//! The problems and risks that operations report. A `place` is a node's `host:port`.

#![expect(missing_docs, reason = "each variant's message documents it")]

use tessera_slot::{SLOT_COUNT, Slot};

use super::Obstacle;
use crate::size::human;

/// A problem of the cluster. The texts are redis-cli's, where it has one.
#[derive(Debug, thiserror::Error)]
pub enum Finding {
    #[error("[ERR] {0}")]
    Undecided(Obstacle),
    #[error(
        "\nWarning: {place} does not reach {unknown} yet. Nodes talk to each other by ports of \
         their own, usually 10000 above those for clients. These must be open between all nodes. \
         If they have a cluster-bus-secret, all need the same. Otherwise they need a password in \
         common. A node that was just removed is banned for cluster-blacklist-ttl (60 s by default)."
    )]
    Unmet { place: String, unknown: String },
    #[error(
        "[WARNING] Node {place} has {keys} key(s) that no client can reach, in the slots {}.",
        list(.slots)
    )]
    UnreachableKeys { place: String, keys: u64, slots: Vec<Slot> },
    #[error("[ERR] Nodes don't agree about configuration!")]
    Disagreement,
    #[error("[WARNING] Node {place} has slots in {state} state {}.", list(.slots))]
    OpenOnNode { place: String, state: &'static str, slots: Vec<Slot> },
    #[error("[WARNING] The following slots are open: {}.", list(.slots))]
    OpenSlots { slots: Vec<Slot> },
    #[error("[ERR] Not all {SLOT_COUNT} slots are covered by nodes.\n")]
    Uncovered,
    #[error("[WARNING] Slot {slot} has {} owners:\n    {}", .places.len(), .places.join("\n    "))]
    SeveralOwners { slot: Slot, places: Vec<String> },
    #[error("[ERR] Node {place} {why}")]
    Refuses { place: String, why: String },
}

fn list(slots: &[Slot]) -> String {
    slots.iter().map(Slot::to_string).collect::<Vec<_>>().join(",")
}

/// Harm that an operation may do, or has done. In JSON it is its message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Risk {
    #[error("The voters have not settled. `tessera cluster doctor` says more.")]
    UnsettledVoters,
    #[error(
        "These replicas are not connected to their primaries: {}. Their logs say why. If they \
         cannot log in, set primaryauth (masterauth) and primaryuser on all nodes.",
        .places.join(", ")
    )]
    Unlinked { places: Vec<String> },
    #[error("{place} has evicted {count} keys while it got slots: its maxmemory is too low.")]
    Evicted { place: String, count: u64 },
    #[error("{place} lacks {lacking}, unlike the shard whose keys it gets.")]
    Downgrade { place: String, lacking: String },
    #[error(
        "The slots will move by config epoch, because the cluster has Redis, Valkey or older \
         Tessera nodes. A partition during the move can lose acknowledged writes despite durable \
         writes. Upgrade or remove those nodes first."
    )]
    ByEpoch,
    #[error(
        "{place} does not run Tessera 0.5.0 or later. While it is a member, shards with \
         target-sync-replicas auto replicate asynchronously, so a failover can lose writes."
    )]
    OlderMember { place: String },
    #[error(
        "{place} lacks {count} of the cluster's users, such as {example}. Their clients cannot \
         log in there: create the users first."
    )]
    LacksUsers { place: String, count: usize, example: String },
    #[error(
        "{place} will need about {}, and its maxmemory is {}. It may evict keys or refuse the \
         slots: raise maxmemory first.",
        human(*.needed as i64),
        human(*.limit as i64)
    )]
    Memory { place: String, needed: u64, limit: u64 },
    #[error(
        "{place} will refuse writes to its slots: min-replicas-to-write is {wanted}, and it will \
         have {replicas} replicas. Add replicas (--cluster-replicas)."
    )]
    TooFewReplicas { place: String, wanted: u64, replicas: u64 },
    #[error(
        "{place} will have no replica, so it will hold the only copy of its keys. Add replicas \
         (--cluster-replicas)."
    )]
    OnlyCopy { place: String },
}

impl serde::Serialize for Risk {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A reason why a lack of anomalies in `verify` proves nothing.
#[derive(Debug, thiserror::Error)]
pub enum Gap {
    #[error("Nothing could be checked: only {done} of {sent} writes were acknowledged.")]
    FewWrites { done: u64, sent: u64 },
    #[error("{unread} of {keys} keys could not be checked: no node served their final read.")]
    Unread { unread: usize, keys: usize },
}
