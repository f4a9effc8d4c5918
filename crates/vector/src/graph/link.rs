//! Choosing the links of a new node, and making room for them.
//!
//! In textbook HNSW a full node drops a link, and the other end keeps its half. Here both halves
//! go, so a full node gives up a link that the graph can spare.

use super::{Graph, Scored, Space, Target};

/// A link that is this many times as long as its node's median (both squared), and has no detour,
/// may be the only way between two clusters.
const BRIDGE: f32 = 2.0;

impl Graph {
    /// Links `node` to some of `candidates`, which are sorted by their distance from it.
    pub(crate) fn link(&self, space: &impl Space, node: u32, level: usize, candidates: &[Scored]) {
        let present = || candidates.iter().copied().filter(|c| self.contains(c.node(), level));

        // A candidate that is nearer to a chosen neighbor than to the node is reached through that
        // neighbor. Skipping it spreads the links over all directions.
        let mut chosen = Vec::with_capacity(self.m);
        for candidate in present() {
            let around = space.around(candidate.node());
            let is_covered = chosen.iter().any(|&n| around.distance(n) < candidate.distance());
            if !is_covered && self.attach(space, node, candidate.node(), level) {
                chosen.push(candidate.node());
                if chosen.len() == self.m {
                    return;
                }
            }
        }
        for candidate in present() {
            if self.has_more_links_than(node, level, self.fewest_links() - 1) {
                return;
            }
            self.attach(space, node, candidate.node(), level);
        }
        if let Some(nearest) = present().next() {
            self.splice(node, nearest.node(), level);
        }
    }

    /// The links that a node should have in each of its layers, if there are enough nodes.
    pub(super) fn fewest_links(&self) -> usize {
        self.m / 2
    }

    /// Links `node`, if it has room, to `other`, which may give up a link for it.
    pub(super) fn attach(&self, space: &impl Space, node: u32, other: u32, level: usize) -> bool {
        if self.connect(node, other, level) {
            return true;
        }
        if !self.has_room(node, level) {
            return false;
        }
        let Some(spare) = self.spare_link(space, other, level, node) else { return false };
        // Another thread may have changed these nodes while the link was chosen.
        let _editing = self.editing.lock();
        if self.has_room(node, level)
            && !self.are_linked(node, other, level)
            && self.has_more_links_than(spare, level, self.fewest_links())
        {
            self.cut(other, spare, level);
        }
        self.add(node, other, level)
    }

    /// The neighbor that the full node `full` can best do without, in favor of `newcomer`.
    fn spare_link(
        &self,
        space: &impl Space,
        full: u32,
        level: usize,
        newcomer: u32,
    ) -> Option<u32> {
        let around = space.around(full);
        let mut neighbors = Vec::new();
        around.score(&self.links(full, level).collect::<Vec<u32>>(), &mut neighbors);
        neighbors.sort_unstable();
        let median = neighbors.get(neighbors.len() / 2)?.distance();
        let can_lose =
            |far: Scored| self.has_more_links_than(far.node(), level, self.fewest_links());

        // The longest side of a triangle is spare: a walk takes the two shorter sides instead.
        let nodes: Vec<u32> = neighbors.iter().map(|scored| scored.node()).collect();
        for (at, &far) in neighbors.iter().enumerate().rev().filter(|&(_, &far)| can_lose(far)) {
            let from_far = space.around(far.node());
            let mut detours = self.links(far.node(), level).filter(|n| nodes[..at].contains(n));
            if detours.any(|via| from_far.distance(via) <= far.distance()) {
                return Some(far.node());
            }
        }
        let offered = around.distance(newcomer);
        let mut longer = neighbors.into_iter().rev().take_while(|far| far.distance() > offered);
        longer.find(|&far| far.distance() <= BRIDGE * median && can_lose(far)).map(Scored::node)
    }

    /// Puts `node`, if it has no links, into the middle of a link of `other`. This needs no room.
    fn splice(&self, node: u32, other: u32, level: usize) {
        let _editing = self.editing.lock();
        if self.has_more_links_than(node, level, 0) || self.add(node, other, level) {
            return;
        }
        if let Some(third) = self.links(other, level).next() {
            self.cut(other, third, level);
            self.add(node, other, level);
            self.add(node, third, level);
        }
    }
}
