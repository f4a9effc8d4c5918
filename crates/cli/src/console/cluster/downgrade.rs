//! Keeps durable keys from moving to a node that is not durable or not persistent.

use std::collections::{BTreeMap, BTreeSet};

use tessera_admin::handover::Handover;
use tessera_admin::protection::Protection;

use super::nodes::Cluster;
use super::{Manager, Tone};
use crate::console::session::Failure;

/// The warning about durable keys that move in a mixed cluster.
const BY_EPOCH: &str = "The slots will move by config epoch, because the cluster has Redis, Valkey \
                        or older Tessera nodes. A partition during the move can lose acknowledged \
                        writes despite durable writes. Upgrade or remove those nodes first.";

/// The protection that keys would lose on their new nodes.
#[derive(Default)]
pub(super) struct Downgrades {
    /// A sentence for each node that protects them less.
    pub(super) warnings: BTreeSet<String>,
    /// The first of these sentences that is about the end of durability.
    refusal: Option<String>,
}

impl Downgrades {
    /// Compares each source with its target. Nodes are given by their places.
    pub(super) fn find(
        cluster: &mut Cluster,
        pairs: impl IntoIterator<Item = (usize, usize)>,
    ) -> Result<Downgrades, Failure> {
        let pairs: BTreeSet<(usize, usize)> = pairs.into_iter().collect();
        let nodes: BTreeSet<usize> = pairs.iter().flat_map(|&(from, to)| [from, to]).collect();
        let mut protections = BTreeMap::new();
        for at in nodes {
            protections.insert(at, Protection::ask(cluster.nodes[at].session())?);
        }
        let mut found = Downgrades::default();
        for (from, to) in pairs {
            if let Some(downgrade) = protections[&from].downgrade_to(protections[&to]) {
                let place = cluster.nodes[to].place();
                let warning = format!(
                    "{place} lacks {}, unlike the shard whose keys it gets.",
                    downgrade.lacking
                );
                if downgrade.ends_durability {
                    found.refusal.get_or_insert_with(|| warning.clone());
                }
                found.warnings.insert(warning);
            }
        }
        Ok(found)
    }

    /// Adds a warning if slots would move by epoch from or to a durable shard.
    pub(super) fn check_handover(
        &mut self,
        cluster: &mut Cluster,
        moves: &BTreeSet<(usize, usize)>,
    ) -> Result<(), Failure> {
        let nodes: BTreeSet<usize> = moves.iter().flat_map(|&(from, to)| [from, to]).collect();
        let mut is_durable = false;
        for &at in &nodes {
            is_durable = is_durable || Protection::ask(cluster.nodes[at].session())?.is_durable;
        }
        if !is_durable {
            return Ok(());
        }
        // All nodes are asked, since the members do not know one that is about to join.
        for node in &mut cluster.nodes {
            if Handover::ask(node.session())?.is_by_epoch {
                self.warnings.insert(BY_EPOCH.to_owned());
                break;
            }
        }
        Ok(())
    }

    pub(super) fn warn(&self, manager: &Manager) {
        for warning in &self.warnings {
            manager.say(Tone::Warning, &format!("[WARNING] {warning}"));
        }
    }

    /// Fails if durability would end, unless the user has allowed that.
    pub(super) fn enforce(&self, manager: &Manager) -> Result<(), Failure> {
        let Some(why) = &self.refusal else { return Ok(()) };
        if manager.options.allows_durability_loss || manager.options.simulates {
            return Ok(());
        }
        manager.fail(&format!(
            "[ERR] The keys would no longer be durable: {why} Configure it like that shard, or \
             use --cluster-allow-durability-loss."
        ))
    }
}

/// Warns or fails before slots move between these sources and targets.
pub(super) fn check(
    manager: &Manager,
    cluster: &mut Cluster,
    pairs: impl IntoIterator<Item = (usize, usize)>,
) -> Result<(), Failure> {
    let pairs: BTreeSet<(usize, usize)> = pairs.into_iter().collect();
    let mut downgrades = Downgrades::find(cluster, pairs.iter().copied())?;
    downgrades.check_handover(cluster, &pairs)?;
    downgrades.enforce(manager)?;
    downgrades.warn(manager);
    Ok(())
}
