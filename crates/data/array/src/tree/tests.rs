//! The tree against an ordered map.

use super::*;
use crate::INDEX_MAX;
use proptest::prelude::*;
use std::collections::BTreeMap;

type Model = BTreeMap<u64, Vec<u8>>;

/// Checks the order, the limits and the totals of a subtree. Returns its height.
fn validate(node: &Node) -> usize {
    match node {
        Node::Leaf(leaf) => {
            assert!(leaf.len() <= LEAF_ELEMENTS && leaf.len() == leaf.indexes.len());
            assert!(leaf.indexes.to_vec().is_sorted_by(|a, b| a < b));
            0
        }
        Node::Branch(branch) => {
            assert!(branch.children.len() <= branch::CHILDREN_MAX);
            assert!(branch.children.is_sorted_by(|a, b| a.first < b.first));
            let height = validate(&branch.children[0].node);
            let mut below = Totals::default();
            for (at, child) in branch.children.iter().enumerate() {
                assert!(child.node.len() > 0 && child.first == child.node.first_index());
                assert!(at == 0 || validate(&child.node) == height);
                below.add(child.node.totals());
            }
            assert_eq!(below, branch.below);
            height + 1
        }
    }
}

fn listed(tree: &Tree, start: u64, end: u64) -> Vec<(u64, Vec<u8>)> {
    let mut elements = Vec::new();
    tree.visit(start, end, &mut |index, value| {
        elements.push((index, value.with_text(<[u8]>::to_vec)));
        true
    });
    elements
}

fn assert_equal(tree: &Tree, model: &Model) {
    validate(&tree.root);
    assert!(listed(tree, 0, INDEX_MAX).into_iter().eq(model.clone()));
    assert_eq!(tree.totals().elements, model.len() as u64);
    assert_eq!(tree.last_index(), model.keys().next_back().copied());
}

fn text(seed: u64) -> Vec<u8> {
    match seed % 8 {
        0 => (seed.cast_signed() >> (seed / 8 % 64)).to_string().into_bytes(),
        1 => format!("{}.5", seed % 1000).into_bytes(),
        2 => vec![seed as u8; (seed / 8 % 300) as usize],
        _ => format!("v{}", seed % 1000).into_bytes(),
    }
}

fn index() -> impl Strategy<Value = u64> {
    prop_oneof![0..600u64, 0..100_000u64, 0..=INDEX_MAX, INDEX_MAX - 600..=INDEX_MAX]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_tree_and_its_clones_behave_as_ordered_maps(
        steps in prop::collection::vec((0..8, index(), 0..400u64, 0..36u32, any::<u64>()), 1..40),
    ) {
        let mut tree = Tree::default();
        let mut model = Model::new();
        let mut kept = (tree.clone(), model.clone());
        for (action, low, count, spread, seed) in steps {
            let stride = if spread < 18 { 1 } else { 1 << (2 * (spread - 18)) };
            let nth = |n: u64| low.saturating_add(n * stride).min(INDEX_MAX);
            let high = nth(count);
            match action {
                0..4 => for n in 0..count {
                    let index = nth(if action == 0 { count - n } else { n });
                    let text = text(seed.wrapping_mul(n + 1).rotate_left(n as u32));
                    tree.set(index, Value::of(&text));
                    model.insert(index, text);
                },
                4 => {
                    tree.remove(low, high);
                    model.retain(|index, _| !(low..=high).contains(index));
                }
                5 => for index in (0..count).step_by(1 + seed as usize % 3).map(nth) {
                    tree.remove(index, index);
                    model.remove(&index);
                },
                6 => kept = (tree.clone(), model.clone()),
                _ => tree.unshare(),
            }
            validate(&tree.root);
            let expected = model.range(low..=high).map(|(&index, text)| (index, text.clone()));
            prop_assert_eq!(tree.count(low, high), expected.clone().count() as u64);
            prop_assert!(listed(&tree, high, low).into_iter().eq(expected.rev()));
            let found = tree.get(low).map(|value| value.with_text(<[u8]>::to_vec));
            prop_assert_eq!(found.as_ref(), model.get(&low));
        }
        assert_equal(&tree, &model);
        assert_equal(&kept.0, &kept.1);
    }
}

#[test]
fn a_tall_tree_shrinks_with_its_elements() {
    let mut tree = Tree::default();
    let mut model = Model::new();
    for n in 0..40_000u64 {
        let index = n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1;
        tree.set(index, Value::Integer(7));
        model.insert(index, b"7".to_vec());
    }
    assert_eq!(validate(&tree.root), 2);
    assert!(tree.totals().bytes < 40_000 * 15, "{:?}", tree.totals());

    tree.remove(1 << 60, 1 << 62);
    model.retain(|index, _| !(1 << 60..=1 << 62).contains(index));
    assert_equal(&tree, &model);
    model.retain(|&index, _| {
        if index % 100 != 0 {
            tree.remove(index, index);
        }
        index % 100 == 0
    });
    assert_equal(&tree, &model);
    assert!(tree.totals().bytes < model.len() * 25, "{:?}", tree.totals());

    tree.remove(0, INDEX_MAX);
    assert_eq!(tree.totals(), Tree::default().totals());
}

#[test]
fn consecutive_elements_cost_little_more_than_their_bytes() {
    let mut tree = Tree::default();
    (0..20_000).for_each(|index| tree.set(index, Value::Text(b"12 bytes ...")));
    assert!(tree.totals().bytes < 20_000 * 31 / 2, "{:?}", tree.totals());
}

#[test]
fn defragmentation_proceeds_on_the_smallest_budget_and_keeps_the_totals() {
    let mut tree = Tree::default();
    let model: Model = (0..10_000).map(|n| (n * 3, text(n))).collect();
    model.iter().for_each(|(&index, text)| tree.set(index, Value::of(text)));
    let mut defrag = Defrag::new(|_| true);
    let mut next = Some(0);
    let mut steps = 0;
    while let Some(from) = next {
        defrag.set_budget(1);
        next = tree.defrag(from, &mut defrag);
        steps += 1;
    }
    assert_eq!(steps, tree.totals().leaves);
    assert_equal(&tree, &model);
}
