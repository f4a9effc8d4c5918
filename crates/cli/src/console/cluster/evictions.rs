//! Notices keys that a node evicts to make room for the slots that it gets.

use std::collections::BTreeMap;

use super::nodes::Cluster;
use super::{Manager, Tone};
use crate::console::session::Failure;

/// How many keys each node had evicted before slots began to move, by its id.
pub(super) struct Evictions(BTreeMap<String, u64>);

impl Evictions {
    /// Asks all nodes.
    pub(super) fn of(cluster: &mut Cluster) -> Result<Evictions, Failure> {
        let nodes = cluster.nodes.iter_mut();
        let counts =
            nodes.map(|node| Ok((node.id.clone(), node.info_number("stats", "evicted_keys")?)));
        counts.collect::<Result<_, Failure>>().map(Evictions)
    }

    /// A sentence for each of the nodes at these places that has evicted keys since.
    pub(super) fn since(
        &self,
        cluster: &mut Cluster,
        targets: &[usize],
    ) -> Result<Vec<String>, Failure> {
        let mut losses = Vec::new();
        for &at in targets {
            let node = &mut cluster.nodes[at];
            let before = self.0.get(&node.id).copied().unwrap_or(0);
            let count = node.info_number("stats", "evicted_keys")?.saturating_sub(before);
            if count > 0 {
                let place = node.place();
                losses.push(format!(
                    "{place} has evicted {count} keys while it got slots: its maxmemory is too low."
                ));
            }
        }
        Ok(losses)
    }

    /// Shows them as warnings.
    pub(super) fn warn(
        &self,
        manager: &Manager,
        cluster: &mut Cluster,
        targets: &[usize],
    ) -> Result<(), Failure> {
        for loss in self.since(cluster, targets)? {
            manager.report.borrow_mut().note_problem(&loss);
            manager.say(Tone::Warning, &format!("[WARNING] {loss}"));
        }
        Ok(())
    }
}
