//! How long nodes have been down, and when they count as stable again.

use super::message::Trouble;
use crate::context::Context;
use crate::node::ShardId;
use crate::nodes::Nodes;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId};

/// How long a node must be up to be stable, in milliseconds, by its recent outages as a primary.
const PROBATION: [u64; 6] = [15_000, 15_000, 30_000, 45_000, 120_000, 600_000];
/// Outages are forgiven after this many milliseconds as a stable node.
const FORGIVEN_AFTER: u64 = 120_000;
/// The most nodes in one report.
const MOST_TROUBLES: usize = 64;

#[derive(Clone, Copy, Debug, Default)]
struct Outages {
    down_since: Option<Millis>,
    stable_at: Millis,
    as_primary: usize,
}

/// The recent outages that this node has seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    others: BTreeMap<NodeId, Outages>,
    own_stable_at: Millis,
    /// The shard of this node at the last tick, and whether it was its primary.
    role: Option<(ShardId, bool)>,
}

impl History {
    pub(crate) fn new(now: Millis) -> History {
        History { own_stable_at: now.plus(PROBATION[0]), ..History::default() }
    }

    /// Looks at all members. `is_failing`: this node is unfit to become a primary.
    pub(crate) fn tick(&mut self, nodes: &Nodes, context: &Context, is_failing: bool) {
        let now = context.now();
        let me = nodes.me();
        let before = self.role.replace((me.shard, me.is_primary()));
        // A failover is not undone at once, whoever has ordered it.
        if is_failing || before == Some((me.shard, me.is_replica())) {
            self.own_stable_at = now.plus(PROBATION[0]);
        }
        self.others.retain(|id, outages| {
            let is_recent = now.since(outages.stable_at) < FORGIVEN_AFTER;
            nodes.get(*id).is_some() && (is_recent || outages.down_since.is_some())
        });
        // A node that is cut off cannot tell whose outage it sees.
        let has_majority = nodes.is_quorum(|node| nodes.reaches(node.id, context));
        for node in nodes.members() {
            if nodes.reaches(node.id, context) {
                self.others.entry(node.id).and_modify(|outages| outages.down_since = None);
                continue;
            }
            let outages = self.others.entry(node.id).or_default();
            if node.links.reached && has_majority {
                let has_begun = outages.down_since.is_none() && now >= outages.stable_at;
                outages.as_primary += usize::from(has_begun && node.serves_slots());
                outages.stable_at =
                    now.plus(PROBATION[outages.as_primary.min(PROBATION.len() - 1)]);
            }
            outages.down_since.get_or_insert(now);
        }
    }

    /// Whether this node is stable, as far as it can tell itself.
    pub(crate) fn is_stable(&self, now: Millis) -> bool {
        now >= self.own_stable_at
    }

    /// The members that are down or not stable, those that have been down longest first.
    pub(crate) fn troubles(&self, nodes: &Nodes, now: Millis) -> Vec<Trouble> {
        let mut troubles = Vec::new();
        for (&id, outages) in &self.others {
            let Some(node) = nodes.get(id) else { continue };
            let down_for = outages.down_since.map(|since| now.since(since));
            // Gossip does not spread such a node, so too few voters may know it to fail it.
            let is_unshared = node.address.ip.is_none() || node.is_unproven();
            let failed_for = match node.is_suspected() && is_unshared {
                true => down_for,
                false => node.failed_since().map(|since| now.since(since)).min(down_for),
            };
            if down_for.is_some() || now < outages.stable_at {
                troubles.push(Trouble {
                    id,
                    shard: node.shard.0,
                    down_for,
                    failed_for,
                    is_superseded: node.address.ip.is_none(),
                });
            }
        }
        troubles.sort_by_key(|trouble| Reverse(trouble.down_for));
        troubles.truncate(MOST_TROUBLES);
        troubles
    }
}
