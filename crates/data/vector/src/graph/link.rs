//! Choosing the links of a new node, and making room for them.
//!
//! In textbook HNSW a full node drops a link, and the other end keeps its half. Here both halves
//! go, so a full node gives up a link that the graph can spare.

use super::{Editor, Lists, Scored, Space, Target};

/// A link that is this many times as long as its node's median (both squared), and has no detour,
/// may be the only way between two clusters.
const BRIDGE: f32 = 2.0;

/// Links `node` to some of `candidates`, which are sorted by their distance from it.
pub(crate) fn link(
    graph: &mut impl Editor,
    space: &impl Space,
    node: u32,
    level: usize,
    candidates: &[Scored],
) {
    // A candidate that is nearer to a chosen neighbor than to the node is reached through that
    // neighbor. Skipping it spreads the links over all directions.
    let mut chosen = Vec::with_capacity(graph.m());
    for candidate in candidates {
        if !graph.contains(candidate.node(), level) {
            continue;
        }
        let around = space.around(candidate.node());
        let is_covered = chosen.iter().any(|&n| around.distance(n) < candidate.distance());
        if !is_covered && attach(graph, space, node, candidate.node(), level) {
            chosen.push(candidate.node());
            if chosen.len() == graph.m() {
                return;
            }
        }
    }
    for candidate in candidates {
        if graph.has_more_links_than(node, level, graph.fewest_links() - 1) {
            return;
        }
        if graph.contains(candidate.node(), level) {
            attach(graph, space, node, candidate.node(), level);
        }
    }
    if let Some(nearest) = candidates.iter().find(|c| graph.contains(c.node(), level)) {
        graph.exclusively(|graph| splice(graph, node, nearest.node(), level));
    }
}

/// Links `node`, if it has room, to `other`, which may give up a link for it.
pub(super) fn attach(
    graph: &mut impl Editor,
    space: &impl Space,
    node: u32,
    other: u32,
    level: usize,
) -> bool {
    if graph.connect(node, other, level) {
        return true;
    }
    if !graph.has_room(node, level) {
        return false;
    }
    let Some(spare) = spare_link(&**graph, space, other, level, node) else { return false };
    // Another thread may have changed these nodes while the link was chosen.
    graph.exclusively(|graph| {
        let has_made_room = graph.has_room(node, level)
            && !graph.are_linked(node, other, level)
            && graph.has_more_links_than(spare, level, graph.fewest_links())
            && graph.cut(other, spare, level);
        if has_made_room {
            graph.join(node, other, level);
        }
        has_made_room || graph.add(node, other, level)
    })
}

/// The neighbor that the full node `full` can best do without, in favor of `newcomer`.
fn spare_link(
    graph: &impl Lists,
    space: &impl Space,
    full: u32,
    level: usize,
    newcomer: u32,
) -> Option<u32> {
    let around = space.around(full);
    let mut neighbors = Vec::new();
    around.score(&graph.links(full, level).collect::<Vec<u32>>(), &mut neighbors);
    neighbors.sort_unstable();
    let median = neighbors.get(neighbors.len() / 2)?.distance();
    let can_lose = |far: Scored| graph.has_more_links_than(far.node(), level, graph.fewest_links());

    // The longest side of a triangle is spare: a walk takes the two shorter sides instead.
    let nodes: Vec<u32> = neighbors.iter().map(|scored| scored.node()).collect();
    for (at, &far) in neighbors.iter().enumerate().rev().filter(|&(_, &far)| can_lose(far)) {
        let from_far = space.around(far.node());
        let mut detours = graph.links(far.node(), level).filter(|n| nodes[..at].contains(n));
        if detours.any(|via| from_far.distance(via) <= far.distance()) {
            return Some(far.node());
        }
    }
    let offered = around.distance(newcomer);
    let mut longer = neighbors.into_iter().rev().take_while(|far| far.distance() > offered);
    longer.find(|&far| far.distance() <= BRIDGE * median && can_lose(far)).map(Scored::node)
}

/// Puts `node`, if it has no links, into the middle of a link of `other`. This needs no room.
fn splice(graph: &mut impl Editor, node: u32, other: u32, level: usize) {
    if graph.has_more_links_than(node, level, 0) || graph.add(node, other, level) {
        return;
    }
    let third = graph.links(other, level).next();
    if let Some(third) = third
        && graph.has_room(node, level)
    {
        graph.cut(other, third, level);
        graph.join(node, other, level);
        graph.join(node, third, level);
    }
}
