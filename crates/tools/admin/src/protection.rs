//! How well a node protects its keys, and what they lose on another node.

use tessera_client::info_field;

use crate::Query;
use crate::durability::Durability;
use crate::survey::setting;

/// Where a node keeps its keys, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Storage {
    Memory,
    Snapshots,
    AppendOnly,
    SyncedAlways,
}

/// A node's settings that decide whether acknowledged writes survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protection {
    /// Whether it has durable writes as a primary.
    pub is_durable: bool,
    /// Whether it has them at least once it has a replica.
    pub(crate) can_be_durable: bool,
    storage: Storage,
}

/// The protection that keys lose on another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Downgrade {
    /// The keys are durable now, and would no longer be durable or persistent.
    pub ends_durability: bool,
    /// The settings that the other node lacks, as a part of a sentence.
    pub lacking: String,
}

impl Protection {
    /// Asks a node. INFO alone decides if the user may not run CONFIG GET.
    pub fn ask<Q: Query>(session: &mut Q) -> Result<Protection, Q::Error> {
        let info = session.ask(&["INFO"])?.text().unwrap_or_default();
        let (is_durable, can_be_durable) = match Durability::read(&info) {
            None => (false, false),
            Some(report) if !report.auto_rule.is_empty() => {
                (!report.is_off_on_purpose(), !report.stays_off())
            }
            Some(report) => {
                let target = setting(session, "target-sync-replicas")?;
                let is_durable = target.map_or(report.is_on(), |target| target != "0");
                (is_durable, is_durable)
            }
        };
        let storage = if info_field(&info, "aof_enabled") == Some("1") {
            match setting(session, "appendfsync")?.as_deref() {
                Some("always") => Storage::SyncedAlways,
                _ => Storage::AppendOnly,
            }
        } else if setting(session, "save")?.is_some_and(|rules| !rules.is_empty()) {
            Storage::Snapshots
        } else {
            Storage::Memory
        };
        Ok(Protection { is_durable, can_be_durable, storage })
    }

    /// Compares it with that of a node which gets the keys; `None`: they lose nothing.
    pub fn downgrade_to(self, target: Protection) -> Option<Downgrade> {
        let mut lacking = Vec::new();
        if self.is_durable && !target.can_be_durable {
            lacking.push("durable writes (target-sync-replicas)");
        }
        if self.storage >= Storage::AppendOnly && target.storage < Storage::AppendOnly {
            lacking.push("persistence (appendonly yes)");
        } else if self.storage == Storage::Snapshots && target.storage == Storage::Memory {
            lacking.push("persistence (save)");
        }
        let ends_durability = self.is_durable && !lacking.is_empty();
        if self.storage == Storage::SyncedAlways && target.storage < Storage::SyncedAlways {
            lacking.push("synced writes (appendfsync always)");
        }
        (!lacking.is_empty()).then(|| Downgrade { ends_durability, lacking: lacking.join(" and ") })
    }
}

#[cfg(test)]
mod tests {
    use super::Storage::{AppendOnly, Memory, Snapshots, SyncedAlways};
    use super::*;

    #[test]
    fn durability_ends_on_a_node_that_is_not_durable_or_not_persistent() {
        let node =
            |is_durable, storage| Protection { is_durable, can_be_durable: is_durable, storage };
        let without_replica = Protection { is_durable: false, ..node(true, AppendOnly) };
        for (source, target, expected) in [
            (node(true, AppendOnly), node(true, SyncedAlways), None),
            (node(true, Memory), node(true, Memory), None),
            (node(true, AppendOnly), without_replica, None),
            (without_replica, node(false, AppendOnly), None),
            (node(true, AppendOnly), node(false, AppendOnly), Some(true)),
            (node(true, AppendOnly), node(true, Snapshots), Some(true)),
            (node(true, Snapshots), node(true, Memory), Some(true)),
            (node(true, SyncedAlways), node(true, AppendOnly), Some(false)),
            (node(false, AppendOnly), node(false, Memory), Some(false)),
        ] {
            let found = source.downgrade_to(target).map(|downgrade| downgrade.ends_durability);
            assert_eq!(found, expected, "{source:?} to {target:?}");
        }
    }
}
