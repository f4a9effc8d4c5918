//! Removing a node in place, by linking its neighbors to each other.

use super::link::attach;
use super::{Editor, Lists, Scored, Space, Target};

/// The neighbors that each neighbor is compared with. Only a graph from Redis can have longer
/// lists, and their pairs would take too much time and memory.
const MOST_PARTNERS: usize = 256;

/// The neighbors of a node in one layer, and the distances between them.
pub(crate) struct Hole {
    neighbors: Vec<u32>,
    /// The pairs that are not linked, nearest first. The two halves of each `node()` are positions
    /// in `neighbors`.
    pairs: Vec<Scored>,
    /// The same for neighbors that are connected through links among the neighbors.
    groups: Vec<usize>,
}

impl Hole {
    fn merge(groups: &mut [usize], a: usize, b: usize) {
        let (from, to) = (groups[a], groups[b]);
        groups.iter_mut().filter(|group| **group == from).for_each(|group| *group = to);
    }
}

/// Computes the distances that the removal of `node` needs, while walks can go on.
pub(crate) fn survey(graph: &impl Lists, space: &impl Space, node: u32, level: usize) -> Hole {
    let neighbors: Vec<u32> = graph.links(node, level).collect();
    let mut groups: Vec<usize> = (0..neighbors.len()).collect();
    let mut pairs = Vec::new();
    for (a, &first) in neighbors.iter().enumerate() {
        let around = space.around(first);
        let links: Vec<u32> = graph.links(first, level).collect();
        for (b, &second) in neighbors[..a].iter().enumerate().skip(a.saturating_sub(MOST_PARTNERS))
        {
            if !links.contains(&second) {
                pairs.push(Scored::new(around.distance(second), (a << 16 | b) as u32));
            } else if groups[a] != groups[b] {
                Hole::merge(&mut groups, a, b);
            }
        }
    }
    pairs.sort_unstable();
    Hole { neighbors, pairs, groups }
}

/// Cuts all links of `node`. `lowest` is a recent survey of its layer 0. Returns the
/// neighbors that must be linked again, because they are cut off or have too few links left.
pub(crate) fn unlink(
    graph: &mut impl Editor,
    space: &impl Space,
    node: u32,
    lowest: Hole,
) -> Vec<u32> {
    for level in 1..=graph.level(node) {
        let hole = survey(&**graph, space, node, level);
        close(graph, space, node, level, hole);
    }
    let is_current = graph.links(node, 0).eq(lowest.neighbors.iter().copied());
    let lowest = if is_current { lowest } else { survey(&**graph, space, node, 0) };
    close(graph, space, node, 0, lowest)
}

/// The highest neighbor of the entry.
pub(crate) fn successor(graph: &impl Lists, entry: u32) -> Option<u32> {
    let neighbors = (0..=graph.level(entry)).flat_map(|level| graph.links(entry, level));
    neighbors.max_by_key(|&node| graph.level(node))
}

fn close(
    graph: &mut impl Editor,
    space: &impl Space,
    node: u32,
    level: usize,
    hole: Hole,
) -> Vec<u32> {
    let Hole { neighbors, pairs, mut groups } = hole;
    for &neighbor in &neighbors {
        graph.cut(node, neighbor, level);
    }
    let pairs = pairs.iter().map(|p| (p.node() as usize >> 16, p.node() as usize & 0xffff));
    let mut replaced = vec![false; neighbors.len()];

    // Whatever was connected through the node stays connected.
    for (a, b) in pairs.clone() {
        let (first, second) = (neighbors[a], neighbors[b]);
        if groups[a] != groups[b]
            && (attach(graph, space, first, second, level)
                || attach(graph, space, second, first, level))
        {
            Hole::merge(&mut groups, a, b);
            replaced[a] = true;
            replaced[b] = true;
        }
    }
    // The other neighbors pair up, so that they keep their number of links.
    for (a, b) in pairs {
        if !replaced[a] && !replaced[b] && graph.add(neighbors[a], neighbors[b], level) {
            replaced[a] = true;
            replaced[b] = true;
        }
    }

    let is_weak = |&at: &usize| {
        let is_cut_off = 2 * groups.iter().filter(|&&g| g == groups[at]).count() <= groups.len();
        is_cut_off || !graph.has_more_links_than(neighbors[at], level, graph.fewest_links() / 2)
    };
    (0..neighbors.len()).filter(is_weak).map(|at| neighbors[at]).collect()
}
