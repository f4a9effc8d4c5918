//! The nodes that a walk has reached.

use super::NONE;

/// About the bytes that a table takes for each candidate of a walk.
const TABLE_BYTES_PER_CANDIDATE: usize = 256;

pub(super) enum Visited {
    /// A bit for each node of the graph.
    Bits(Vec<u64>),
    /// Open addressing in a power of two of slots, of which at most half are used.
    Table { slots: Vec<u32>, used: usize },
}

impl Visited {
    pub(super) fn bits(nodes: u32) -> Self {
        Visited::Bits(vec![0; nodes.div_ceil(64) as usize])
    }

    /// The form that is smaller for a walk with `ef` candidates.
    pub(super) fn for_candidates(nodes: u32, ef: usize) -> Self {
        let table_bytes = ef * TABLE_BYTES_PER_CANDIDATE;
        if nodes as usize / 8 <= table_bytes {
            return Visited::bits(nodes);
        }
        Visited::Table { slots: vec![NONE; (table_bytes / 4).next_power_of_two()], used: 0 }
    }

    /// Allows for a graph that has grown to `nodes`.
    pub(super) fn cover(&mut self, nodes: u32) {
        if let Visited::Bits(words) = self {
            words.resize(words.len().max(nodes.div_ceil(64) as usize), 0);
        }
    }

    /// Marks up to `most` nodes, and appends those that had no mark to `fresh`.
    #[inline(always)]
    pub(super) fn collect_new(
        &mut self,
        nodes: impl Iterator<Item = u32>,
        most: usize,
        fresh: &mut Vec<u32>,
    ) {
        let mut count = fresh.len();
        fresh.resize(count + most, 0);
        let places = &mut fresh[..];
        match self {
            // This loop has no branch that could be mispredicted.
            Visited::Bits(words) => {
                let words = &mut words[..];
                for node in nodes {
                    let word = &mut words[node as usize / 64];
                    let bit = 1 << (node % 64);
                    places[count] = node;
                    count += usize::from(*word & bit == 0);
                    *word |= bit;
                }
            }
            Visited::Table { slots, used } => {
                if 2 * (*used + most) > slots.len() {
                    *slots = enlarged(slots, 4 * (*used + most));
                }
                for node in nodes {
                    let is_new = usize::from(insert(slots, node));
                    places[count] = node;
                    count += is_new;
                    *used += is_new;
                }
            }
        }
        fresh.truncate(count);
    }
}

/// Puts `node` into a table that has a free slot. Returns whether it is new.
#[inline]
fn insert(slots: &mut [u32], node: u32) -> bool {
    let mask = slots.len() - 1;
    let mut at = (u64::from(node).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize & mask;
    while slots[at] != NONE && slots[at] != node {
        at = (at + 1) & mask;
    }
    std::mem::replace(&mut slots[at], node) == NONE
}

#[cold]
fn enlarged(slots: &[u32], least: usize) -> Vec<u32> {
    let mut larger = vec![NONE; least.next_power_of_two()];
    for &node in slots.iter().filter(|&&node| node != NONE) {
        insert(&mut larger, node);
    }
    larger
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_table_finds_the_same_new_nodes_as_bits(
            lists in prop::collection::vec(prop::collection::vec(0..3000_u32, 0..200), 0..30),
        ) {
            let mut forms = [Visited::bits(3000), Visited::for_candidates(3000, 1)];
            prop_assert!(!matches!(forms[1], Visited::Bits(_)));
            let mut fresh = [Vec::new(), Vec::new()];
            for list in lists {
                for (form, fresh) in forms.iter_mut().zip(&mut fresh) {
                    form.collect_new(list.iter().copied(), list.len(), fresh);
                }
            }
            prop_assert_eq!(&fresh[0], &fresh[1]);
        }
    }
}
