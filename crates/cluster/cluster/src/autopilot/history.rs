//! How long nodes have been down, and when they count as stable again.

use super::message::Trouble;
use crate::context::Context;
use crate::node::{Node, ShardId};
use crate::nodes::Nodes;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId};

/// How long a node must be up to be stable, in milliseconds, by its recent outages as a primary.
const PROBATION: [u64; 6] = [15_000, 15_000, 30_000, 45_000, 120_000, 600_000];
/// Outages are forgiven after this many milliseconds as a stable node.
const FORGIVEN_AFTER: u64 = 120_000;
/// How long a host counts as sick after one of its nodes was unfit, in milliseconds, by its earlier
/// such times. A replica may look healthy on a host that cannot serve as a primary.
const SICK_FOR: [u64; 3] = [30_000, 300_000, 1_800_000];
/// A host's relapses are forgiven after this many milliseconds.
const SICKNESS_FORGIVEN_AFTER: u64 = 3_600_000;
/// The most nodes in one report.
const MOST_TROUBLES: usize = 64;

#[derive(Clone, Copy, Debug, Default)]
struct Outages {
    down_since: Option<Millis>,
    stable_at: Millis,
    as_primary: usize,
}

/// The times in which a host had an unfit node.
#[derive(Clone, Copy, Debug)]
struct Sickness {
    last_seen: Millis,
    relapses: usize,
}

impl Sickness {
    fn lasts(self, now: Millis) -> bool {
        now.since(self.last_seen) < SICK_FOR[self.relapses.min(SICK_FOR.len() - 1)]
    }
}

/// The recent outages that this node has seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    others: BTreeMap<NodeId, Outages>,
    hosts: BTreeMap<String, Sickness>,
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
        self.note_sick_hosts(nodes, context);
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

    fn note_sick_hosts(&mut self, nodes: &Nodes, context: &Context) {
        let now = context.now();
        self.hosts.retain(|_, sickness| now.since(sickness.last_seen) < SICKNESS_FORGIVEN_AFTER);
        for node in nodes.iter().filter(|it| it.status.is_unfit && nodes.reaches(it.id, context)) {
            let first = Sickness { last_seen: now, relapses: 0 };
            let sickness = self.hosts.entry(node.host()).or_insert(first);
            sickness.relapses += usize::from(!sickness.lasts(now));
            sickness.last_seen = now;
        }
    }

    pub(crate) fn is_on_sick_host(&self, node: &Node, now: Millis) -> bool {
        !self.hosts.is_empty() && self.hosts.get(&node.host()).is_some_and(|it| it.lasts(now))
    }

    /// Whether this node is stable, as far as it can tell itself.
    pub(crate) fn is_stable(&self, now: Millis) -> bool {
        now >= self.own_stable_at
    }

    /// The members that are down or not stable, those that have been down longest first.
    pub(crate) fn troubles(&self, nodes: &Nodes, now: Millis) -> Vec<Trouble> {
        let mut troubles = self.all_troubles(nodes, now);
        troubles.truncate(MOST_TROUBLES);
        troubles
    }

    /// The same without the limit of a report.
    pub(crate) fn all_troubles(&self, nodes: &Nodes, now: Millis) -> Vec<Trouble> {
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
        troubles
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, pass, three_shards};

    #[test]
    fn a_host_counts_as_sick_for_longer_after_each_relapse() {
        let (mut nodes, mut context) = (three_shards(1), context());
        nodes.me_mut().address.ip = Some([10, 0, 0, 1].into());
        let mut history = History::new(context.now());
        for length in SICK_FOR {
            for is_unfit in [true, true, false] {
                nodes.me_mut().status.is_unfit = is_unfit;
                history.tick(&nodes, &context, is_unfit);
            }
            pass(&mut context, length - 1);
            let is_sick = |node: &&Node| history.is_on_sick_host(node, context.now());
            assert!(nodes.iter().filter(is_sick).map(|node| node.id).eq([nodes.my_id()]));
            pass(&mut context, 1);
            assert!(!history.is_on_sick_host(nodes.me(), context.now()));
        }
    }
}
