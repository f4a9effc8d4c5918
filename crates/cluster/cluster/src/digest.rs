//! The digest of this node's view, by which Tessera nodes find out what to gossip about.
//!
//! It covers what only gossip can tell: which nodes there are, and whether they can be reached.
//! Each node tells its own role and slots. Addresses are left out, since two nodes may rightly
//! reach a third by different ones. A node with a wrong address differs by not being reached.

use crate::bus::compact::{BUCKETS, BucketHashes};
use crate::node::{Health, Node};
use crate::nodes::Nodes;
use crate::rng::Rng;
use tessera_slot::{Millis, NodeId};

/// A set of buckets, a bit for each.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct BucketSet(u64);

impl BucketSet {
    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn has(self, node: NodeId) -> bool {
        self.0 >> bucket_of(node) & 1 == 1
    }
}

fn bucket_of(node: NodeId) -> usize {
    usize::from(node.0[0]) % BUCKETS
}

/// The hashes of the view, as it was a moment ago.
#[derive(Clone, Debug)]
pub(crate) struct Digest {
    whole: u64,
    buckets: BucketHashes,
    valid_until: Millis,
}

impl Default for Digest {
    fn default() -> Digest {
        Digest { whole: 0, buckets: [0; BUCKETS], valid_until: Millis(0) }
    }
}

impl Digest {
    /// Computes it again, unless that was done within [`Nodes::pace`].
    pub(crate) fn refresh(&mut self, nodes: &Nodes, now: Millis) {
        if now < self.valid_until {
            return;
        }
        *self = Digest { valid_until: now.plus(nodes.pace()), ..Digest::default() };
        // Gossip introduces no failed node that has lost its address.
        let is_lost = |node: &Node| node.has_failed() && node.address.ip.is_none();
        for node in nodes.iter().filter(|node| !node.in_handshake() && !is_lost(node)) {
            let hash = hash(node, node.id == nodes.my_id());
            self.whole ^= hash;
            self.buckets[bucket_of(node.id)] ^= hash as u32;
        }
    }

    pub(crate) fn whole(&self) -> u64 {
        self.whole
    }

    pub(crate) fn buckets(&self) -> &BucketHashes {
        &self.buckets
    }

    /// The buckets in which another view differs.
    pub(crate) fn difference(&self, theirs: &BucketHashes) -> BucketSet {
        let differing = (0..BUCKETS).filter(|&bucket| self.buckets[bucket] != theirs[bucket]);
        BucketSet(differing.fold(0, |set, bucket| set | 1 << bucket))
    }
}

/// Part of the protocol: all versions must give the same hash.
fn hash(node: &Node, is_me: bool) -> u64 {
    let state = match node.health {
        Health::Ok if is_me || node.links.reached && node.address.ip.is_some() => 0,
        Health::Ok => 1,
        Health::Suspected { .. } => 2,
        Health::Failed { .. } => 3,
    };
    let word = |bytes: &[u8]| bytes.iter().fold(0, |word, &byte| word << 8 | u64::from(byte));
    node.id
        .0
        .chunks(8)
        .fold(Rng::new(state).next(), |hash, bytes| Rng::new(hash ^ word(bytes)).next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{id, three_shards};

    fn view_of(me: u8) -> Nodes {
        let mut nodes = three_shards(me);
        for node in nodes.iter_mut() {
            (node.links.reached, node.address.ip) = (true, Some([10, 0, me, node.id.0[0]].into()));
        }
        nodes
    }

    fn digest(nodes: &Nodes) -> Digest {
        let mut digest = Digest::default();
        digest.refresh(nodes, Millis(1));
        digest
    }

    #[test]
    fn views_differ_in_the_buckets_of_the_nodes_that_gossip_could_correct() {
        let theirs = digest(&view_of(1));
        assert_eq!(digest(&view_of(2)).whole(), theirs.whole());
        let changes: [fn(&mut Nodes); 4] = [
            |nodes| drop(nodes.remove(id(3))),
            |nodes| nodes.set_health(id(3), Health::Suspected { gone: false }),
            |nodes| nodes.set_health(id(3), Health::Failed { since: Millis(0), gone: false }),
            |nodes| nodes.get_mut(id(3)).unwrap().address.ip = None,
        ];
        for change in changes {
            let mut nodes = view_of(2);
            change(&mut nodes);
            assert_ne!(digest(&nodes).whole(), theirs.whole());
            assert_eq!(digest(&nodes).difference(theirs.buckets()), BucketSet(1 << 3));
        }
    }
}
