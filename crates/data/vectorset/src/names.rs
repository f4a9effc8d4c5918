//! The nodes of a set in the order of their names: a B+ tree whose clones share their pages.
//!
//! A leaf holds only numbers, and names are looked up in the elements. A branch has its own copy of
//! as much of a name as separates two children, because that name may be removed later.

use crate::element::{Elements, element_of};
use std::sync::Arc;
use tessera_datatype::Defrag;

/// The entries at which a page is split. Unit tests use few, to get a deep tree.
const FULL: usize = if cfg!(test) { 8 } else { 128 };

/// The approximate bytes for each name. Leaves are half full or more, unless names were removed.
const BYTES_PER_NAME: usize = 8;

#[derive(Clone, Debug)]
enum Page {
    Leaf(Vec<u32>),
    Branch(Vec<Child>),
}

#[derive(Clone, Debug)]
struct Child {
    /// No name in the page is below this, and every name in the previous page is.
    least: Arc<[u8]>,
    page: Arc<Page>,
}

/// The ordered index of the names. Each method needs the elements that its numbers refer to.
#[derive(Clone, Debug)]
pub(crate) struct Names(Arc<Page>);

impl Names {
    pub(crate) fn new() -> Names {
        Names(Arc::new(Page::Leaf(Vec::new())))
    }

    /// The approximate bytes of an index of `len` names.
    pub(crate) fn memory(len: usize) -> usize {
        2 * size_of::<usize>() + size_of::<Page>() + len * BYTES_PER_NAME
    }

    pub(crate) fn find(&self, elements: &Elements, name: &[u8]) -> Option<u32> {
        let mut page = &*self.0;
        loop {
            match page {
                Page::Leaf(nodes) => return search(nodes, elements, name).ok().map(|at| nodes[at]),
                Page::Branch(children) => page = &children[route(children, name)].page,
            }
        }
    }

    /// Shows the nodes in order, from the first whose name is not below `start`, until `see`
    /// returns false.
    pub(crate) fn scan(&self, elements: &Elements, start: &[u8], see: &mut dyn FnMut(u32) -> bool) {
        self.0.scan(elements, start, see);
    }

    /// Gives the name of `node` to that number. Another node that had the name must still have it.
    pub(crate) fn insert(&mut self, elements: &Elements, node: u32) {
        if let Some(right) = Arc::make_mut(&mut self.0).insert(elements, node) {
            let left = Child { least: Arc::default(), page: Arc::clone(&self.0) };
            self.0 = Arc::new(Page::Branch(vec![left, right]));
        }
    }

    /// Removes a name that is still among the elements.
    pub(crate) fn remove(&mut self, elements: &Elements, name: &[u8]) {
        Arc::make_mut(&mut self.0).remove(elements, name);
        while let Page::Branch(children) = &*self.0
            && let [only] = &children[..]
        {
            self.0 = Arc::clone(&only.page);
        }
    }

    pub(crate) fn unshare(&mut self) {
        unshare(&mut self.0);
    }

    /// Moves the pages that no clone shares, until the budget is spent. `path` has the position in
    /// each branch on the way to the next page. Returns whether pages are left.
    pub(crate) fn defrag(&mut self, path: &mut Vec<usize>, defrag: &mut Defrag) -> bool {
        defrag_page(&mut self.0, path, 0, defrag)
    }
}

fn search(nodes: &[u32], elements: &Elements, name: &[u8]) -> Result<usize, usize> {
    nodes.binary_search_by(|&node| element_of(elements, node).name().cmp(name))
}

/// The position of the child in which `name` belongs.
fn route(children: &[Child], name: &[u8]) -> usize {
    children[1..].partition_point(|child| *child.least <= *name)
}

impl Page {
    fn len(&self) -> usize {
        match self {
            Page::Leaf(nodes) => nodes.len(),
            Page::Branch(children) => children.len(),
        }
    }

    /// Returns whether the scan goes on.
    fn scan(&self, elements: &Elements, start: &[u8], see: &mut dyn FnMut(u32) -> bool) -> bool {
        match self {
            Page::Leaf(nodes) => {
                let (Ok(first) | Err(first)) = search(nodes, elements, start);
                nodes[first..].iter().all(|&node| see(node))
            }
            Page::Branch(children) => {
                let rest = &children[route(children, start)..];
                rest.iter().all(|child| child.page.scan(elements, start, see))
            }
        }
    }

    /// Returns the upper half of the page if it had to be split.
    fn insert(&mut self, elements: &Elements, node: u32) -> Option<Child> {
        let name = element_of(elements, node).name();
        match self {
            Page::Leaf(nodes) => match search(nodes, elements, name) {
                Ok(at) => nodes[at] = node,
                Err(at) => nodes.insert(at, node),
            },
            Page::Branch(children) => {
                let at = route(children, name);
                let right = Arc::make_mut(&mut children[at].page).insert(elements, node)?;
                children.insert(at + 1, right);
            }
        }
        (self.len() == FULL).then(|| self.split(elements))
    }

    fn split(&mut self, elements: &Elements) -> Child {
        match self {
            Page::Leaf(nodes) => {
                let [below, first] =
                    [FULL / 2 - 1, FULL / 2].map(|at| element_of(elements, nodes[at]).name());
                let common = below.iter().zip(first).take_while(|(a, b)| a == b).count();
                let page = Arc::new(Page::Leaf(nodes.split_off(FULL / 2)));
                Child { least: first[..=common].into(), page }
            }
            Page::Branch(children) => {
                let upper = children.split_off(FULL / 2);
                Child { least: Arc::clone(&upper[0].least), page: Arc::new(Page::Branch(upper)) }
            }
        }
    }

    fn remove(&mut self, elements: &Elements, name: &[u8]) {
        match self {
            Page::Leaf(nodes) => {
                nodes.remove(search(nodes, elements, name).expect("the name is in the index"));
            }
            Page::Branch(children) => {
                let at = route(children, name);
                Arc::make_mut(&mut children[at].page).remove(elements, name);
                merge_if_small(children, at + 1);
                merge_if_small(children, at);
            }
        }
    }
}

/// Merges a child into the previous one, if both exist and one is empty or both are small.
fn merge_if_small(children: &mut Vec<Child>, at: usize) {
    let Some([left, right]) = children.get(at.saturating_sub(1)..=at) else { return };
    let sizes = [left.page.len(), right.page.len()];
    if sizes[0] + sizes[1] > FULL / 2 && !sizes.contains(&0) {
        return;
    }
    let right = children.remove(at);
    match (Arc::make_mut(&mut children[at - 1].page), &*right.page) {
        (Page::Leaf(left), Page::Leaf(right)) => left.extend_from_slice(right),
        (Page::Branch(left), Page::Branch(right)) => left.extend_from_slice(right),
        _ => unreachable!("all leaves have the same depth"),
    }
}

fn unshare(page: &mut Arc<Page>) {
    if let Page::Branch(children) = Arc::make_mut(page) {
        children.iter_mut().for_each(|child| unshare(&mut child.page));
    }
}

fn defrag_page(
    shared: &mut Arc<Page>,
    path: &mut Vec<usize>,
    depth: usize,
    defrag: &mut Defrag,
) -> bool {
    defrag.charge(1);
    let Some(page) = Arc::get_mut(shared) else { return false };
    match page {
        Page::Leaf(nodes) => defrag.vec(nodes),
        Page::Branch(children) => {
            path.resize(path.len().max(depth + 1), 0);
            while let Some(child) = children.get_mut(path[depth]) {
                if defrag_page(&mut child.page, path, depth + 1, defrag) {
                    return true;
                }
                crate::element::defrag_bytes(&mut child.least, defrag);
                path.truncate(depth + 1);
                path[depth] += 1;
                if defrag.is_spent() {
                    return true;
                }
            }
            defrag.vec(children);
        }
    }
    if defrag.wants(std::ptr::from_ref(page).cast(), size_of::<Page>()) {
        *shared = Arc::new(std::mem::replace(page, Page::Leaf(Vec::new())));
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::element::Element;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn listed(names: &Names, elements: &Elements, start: &[u8]) -> Vec<u32> {
        let mut nodes = Vec::new();
        names.scan(elements, start, &mut |node| {
            nodes.push(node);
            true
        });
        nodes
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_tree_and_its_clones_follow_a_model(
            steps in prop::collection::vec((0..10, prop::collection::vec(0..4_u8, 0..6)), 0..1200),
        ) {
            let mut elements = Elements::new(1);
            let mut names = Names::new();
            let mut model = BTreeMap::new();
            let mut clones = Vec::new();
            for (at, (step, name)) in steps.into_iter().enumerate() {
                prop_assert_eq!(names.find(&elements, &name), model.get(&name).copied());
                if step < 7 {
                    elements.push()[0] = Element::new(&name, b"");
                    names.insert(&elements, elements.len() as u32 - 1);
                    model.insert(name.clone(), elements.len() as u32 - 1);
                } else if model.remove(&name).is_some() {
                    names.remove(&elements, &name);
                }
                if at % 200 == 0 {
                    clones.push((names.clone(), model.clone(), name));
                }
            }
            let mut defrag = Defrag::new(|_| true);
            let mut path = Vec::new();
            defrag.set_budget(3);
            while names.defrag(&mut path, &mut defrag) {
                defrag.set_budget(3);
            }
            for (clone, model, start) in clones {
                let expected: Vec<u32> = model.range(start.clone()..).map(|it| *it.1).collect();
                prop_assert_eq!(listed(&clone, &elements, &start), expected);
            }
            while let Some((name, node)) = model.pop_first() {
                prop_assert_eq!(names.find(&elements, &name), Some(node));
                names.remove(&elements, &name);
            }
            prop_assert!(matches!(&*names.0, Page::Leaf(nodes) if nodes.is_empty()));
        }
    }
}
