//! Notices keys that a node evicts to make room for the slots that it gets.

use std::collections::BTreeMap;

use super::nodes::LiveCluster;
use super::{Context, Error, Risk};

/// How many keys each node had evicted before slots began to move, by its id.
pub(super) struct Evictions(BTreeMap<String, u64>);

impl Evictions {
    /// Asks all nodes.
    pub(super) fn of(cluster: &mut LiveCluster) -> Result<Evictions, Error> {
        let counts = cluster
            .ask_nodes(|node| Ok((node.id.clone(), node.info_number("stats", "evicted_keys")?)))?;
        Ok(Evictions(counts.into_iter().collect()))
    }

    /// A risk for each of the nodes at these places that has evicted keys since.
    pub(super) fn since(
        &self,
        cluster: &mut LiveCluster,
        targets: &[usize],
    ) -> Result<Vec<Risk>, Error> {
        let mut losses = Vec::new();
        for &at in targets {
            let node = &mut cluster.nodes[at];
            let before = self.0.get(&node.id).copied().unwrap_or(0);
            let count = node.info_number("stats", "evicted_keys")?.saturating_sub(before);
            if count > 0 {
                let place = node.place();
                losses.push(Risk::Evicted { place, count });
            }
        }
        Ok(losses)
    }

    /// Reports them.
    pub(super) fn warn(
        &self,
        cx: &Context<'_>,
        cluster: &mut LiveCluster,
        targets: &[usize],
    ) -> Result<(), Error> {
        for loss in self.since(cluster, targets)? {
            cx.risk(loss);
        }
        Ok(())
    }
}
