//! Finds the shards that stop when some nodes are lost, such as those of one host or zone.
//!
//! A node asks this about its own host, with what the bus tells it. The tools ask it about every
//! host and zone, with what the nodes report. Each caller also counts the voters that are left,
//! by the rule that it uses for all other majorities.

use std::collections::BTreeMap;

/// A node that is left after the loss.
#[derive(Clone, Copy, Debug)]
pub struct Survivor<Id> {
    /// Its node id.
    pub id: Id,
    /// The id of its shard's primary, which may be its own.
    pub primary: Id,
    /// Whether it could be elected if it is a replica.
    pub is_electable: bool,
    /// The number of replicas that it needs to accept writes as a primary.
    pub required_replicas: usize,
}

/// Why a shard stops until an operator acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// Its primary is lost, and no replica can be elected.
    NoLeader,
    /// It has a primary, but fewer replicas than that needs to accept writes.
    TooFewReplicas,
}

/// The shards that stop, in the order of `primaries`: the nodes that have slots before the loss.
pub fn outages<Id: Copy + Ord>(
    primaries: impl IntoIterator<Item = Id>,
    survivors: impl IntoIterator<Item = Survivor<Id>>,
) -> Vec<(Id, Outage)> {
    let mut shards: BTreeMap<Id, Vec<Survivor<Id>>> = BTreeMap::new();
    for node in survivors {
        shards.entry(node.primary).or_default().push(node);
    }
    let outage = |primary: Id| {
        let shard = shards.remove(&primary).unwrap_or_default();
        let Some(leader) = shard.iter().find(|node| node.id == primary || node.is_electable) else {
            return Some((primary, Outage::NoLeader));
        };
        (shard.len() <= leader.required_replicas).then_some((primary, Outage::TooFewReplicas))
    };
    primaries.into_iter().filter_map(outage).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_needs_a_leader_and_its_required_replicas() {
        // Node 1 is the primary, and only replica 2 can be elected.
        let cases: [(&[u8], usize, Option<Outage>); 6] = [
            (&[], 0, Some(Outage::NoLeader)),
            (&[3], 0, Some(Outage::NoLeader)),
            (&[1], 0, None),
            (&[2], 0, None),
            (&[2], 1, Some(Outage::TooFewReplicas)),
            (&[2, 3], 1, None),
        ];
        for (left, required_replicas, expected) in cases {
            let survivor =
                |&id: &u8| Survivor { id, primary: 1, is_electable: id == 2, required_replicas };
            let found = outages([1], left.iter().map(survivor));
            assert_eq!(found, Vec::from_iter(expected.map(|outage| (1, outage))), "{left:?}");
        }
    }
}
