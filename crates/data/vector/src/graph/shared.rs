//! Lists of links that clones share until they are changed.
//!
//! Every list is sorted, so a graph depends only on which links exist, and not on the order in
//! which they were made or loaded. A list may be longer than `m` allows, as some from Redis are. It
//! then has no room until it has shrunk.

use std::sync::Arc;

use tessera_datatype::{Defrag, SharedRows};

use super::{Editor, Link, Lists, NONE};

/// The widest row for layer 0. Lists rarely reach a higher limit, so longer ones go into blocks.
const ROW_LINKS_MAX: usize = 64;

/// Begins the row of a node whose links in layer 0 are in its block.
const IN_BLOCK: u32 = NONE - 1;

/// The bytes of a block's reference counts.
const BLOCK_HEADER: usize = 2 * size_of::<usize>();

/// The lists of a node that are not in its row. With n layers, it begins with n + 1 positions
/// within itself: the start of each list, and the end of the last. Most nodes need no block.
type Block = Option<Arc<[u32]>>;

/// The links of a vector set.
#[derive(Clone)]
pub(crate) struct SharedGraph {
    m: usize,
    rows: SharedRows<u32>,
    blocks: SharedRows<Block>,
    block_bytes: usize,
    /// The number of nodes of each level from 1 on, up to the highest that has any.
    upper_nodes: Vec<u32>,
    entry: Option<u32>,
}

impl SharedGraph {
    pub(crate) fn new(m: usize) -> Self {
        SharedGraph {
            m,
            rows: SharedRows::new((2 * m).min(ROW_LINKS_MAX)),
            blocks: SharedRows::new(1),
            block_bytes: 0,
            upper_nodes: Vec::new(),
            entry: None,
        }
    }

    pub(crate) fn memory(&self) -> usize {
        self.rows.memory() + self.blocks.memory() + self.block_bytes
    }

    /// Appends a node of level 0 without links.
    pub(crate) fn push(&mut self) {
        self.rows.push().fill(NONE);
        self.blocks.push();
    }

    /// Drops `node`, which has level 0 and no links, and gives its number to the last node.
    pub(crate) fn swap_remove(&mut self, node: u32) {
        let last = self.len() - 1;
        if node != last {
            self.hand_over(last, node);
        }
        self.rows.pop();
        self.blocks.pop();
    }

    /// Moves the links of `from` to `to`, which also takes its level if that is higher, and its
    /// role as the entry.
    pub(crate) fn hand_over(&mut self, from: u32, to: u32) {
        self.set_level(to, self.level(to).max(self.level(from)));
        for level in 0..=self.level(from) {
            let mut inherited = self.neighbors(to, level).to_vec();
            inherited.retain(|&other| other != from);
            let neighbors: Vec<u32> = self.links(from, level).filter(|&n| n != to).collect();
            for neighbor in neighbors {
                self.edit_list(neighbor, level, Some(from), Some(to));
                insert_sorted(&mut inherited, neighbor);
            }
            self.set_list(to, level, &inherited);
            self.set_list(from, level, &[]);
        }
        self.set_level(from, 0);
        if self.entry == Some(from) {
            self.entry = Some(to);
        }
    }

    /// The highest level of any node.
    pub(crate) fn top_level(&self) -> usize {
        self.upper_nodes.len()
    }

    pub(crate) fn set_entry(&mut self, entry: Option<u32>) {
        self.entry = entry;
    }

    /// Sets the highest layer of a node, which has no links above it.
    pub(crate) fn set_level(&mut self, node: u32, level: usize) {
        let old = self.level(node);
        if old == level {
            return;
        }
        if old > 0 {
            self.upper_nodes[old - 1] -= 1;
        }
        if level > 0 {
            self.upper_nodes.resize(self.top_level().max(level), 0);
            self.upper_nodes[level - 1] += 1;
        }
        while self.upper_nodes.pop_if(|count| *count == 0).is_some() {}
        let lists: Vec<&[u32]> = (0..=level).map(|layer| self.in_block(node, layer)).collect();
        self.set_block(node, new_block(&lists));
    }

    /// The links of a node in a layer, in ascending order.
    pub(crate) fn neighbors(&self, node: u32, level: usize) -> &[u32] {
        let list = self.list(node, level);
        &list[..list.partition_point(|&link| link != NONE)]
    }

    fn block(&self, node: u32) -> &Block {
        &self.blocks.row(node as usize)[0]
    }

    fn in_block(&self, node: u32, level: usize) -> &[u32] {
        match self.block(node) {
            Some(block) if level + 1 < block[0] as usize => {
                &block[block[level] as usize..block[level + 1] as usize]
            }
            _ => &[],
        }
    }

    fn set_block(&mut self, node: u32, block: Block) {
        let bytes = |block: &Block| block.as_deref().map_or(0, |it| BLOCK_HEADER + size_of_val(it));
        self.block_bytes = self.block_bytes + bytes(&block) - bytes(self.block(node));
        self.blocks.row_mut(node as usize)[0] = block;
    }

    fn set_in_block(&mut self, node: u32, level: usize, list: &[u32]) {
        let layers = 0..=self.level(node);
        let mut lists: Vec<&[u32]> = layers.map(|layer| self.in_block(node, layer)).collect();
        lists[level] = list;
        self.set_block(node, new_block(&lists));
    }

    fn set_list(&mut self, node: u32, level: usize, list: &[u32]) {
        if level > 0 {
            return self.set_in_block(node, level, list);
        }
        let row = self.rows.row_mut(node as usize);
        if list.len() > row.len() {
            row[0] = IN_BLOCK;
            return self.set_in_block(node, 0, list);
        }
        let was_in_block = row[0] == IN_BLOCK;
        row[..list.len()].copy_from_slice(list);
        row[list.len()..].fill(NONE);
        if was_in_block {
            self.set_in_block(node, 0, &[]);
        }
    }

    /// Changes one end of a link.
    fn edit_list(&mut self, node: u32, level: usize, removed: Option<u32>, added: Option<u32>) {
        if level == 0
            && let row = self.rows.row_mut(node as usize)
            && row[0] != IN_BLOCK
            && (added.is_none() || row.ends_with(&[NONE]))
        {
            return edit_row(row, removed, added);
        }
        let old = self.neighbors(node, level);
        let mut list = Vec::with_capacity(old.len() + 1);
        list.extend(old.iter().filter(|&&other| Some(other) != removed));
        if let Some(added) = added {
            insert_sorted(&mut list, added);
        }
        self.set_list(node, level, &list);
    }

    pub(crate) fn unshare(&mut self) {
        self.rows.unshare();
        for node in 0..self.len() {
            let copy = self.block(node).as_deref().map(Arc::from);
            self.set_block(node, copy);
        }
    }

    /// As [`SharedRows::defrag`], for the rows.
    pub(crate) fn defrag_rows(&mut self, next_page: &mut usize, defrag: &mut Defrag) -> bool {
        self.rows.defrag(next_page, defrag, &mut |_, _| {})
    }

    /// As [`SharedRows::defrag`], for the blocks.
    pub(crate) fn defrag_blocks(&mut self, next_page: &mut usize, defrag: &mut Defrag) -> bool {
        self.blocks.defrag(next_page, defrag, &mut |blocks, defrag| {
            for block in blocks.iter_mut().flatten().filter(|it| Arc::strong_count(it) == 1) {
                if defrag.wants(block.as_ptr().cast(), size_of_val(&**block)) {
                    *block = Arc::from(&**block);
                }
            }
        })
    }
}

/// Edits a list in its row, which has room for `added`. Unused places sort last.
fn edit_row(row: &mut [u32], removed: Option<u32>, added: Option<u32>) {
    let last = row.len() - 1;
    if let Some(Ok(at)) = removed.map(|node| row.binary_search(&node)) {
        row.copy_within(at + 1.., at);
        row[last] = NONE;
    }
    if let Some(node) = added
        && let Err(at) = row.binary_search(&node)
    {
        row.copy_within(at..last, at + 1);
        row[at] = node;
    }
}

fn insert_sorted(list: &mut Vec<u32>, node: u32) {
    if let Err(at) = list.binary_search(&node) {
        list.insert(at, node);
    }
}

fn new_block(lists: &[&[u32]]) -> Block {
    if let [[]] = lists {
        return None;
    }
    let mut block = vec![lists.len() as u32 + 1; lists.len() + 1];
    for (level, list) in lists.iter().enumerate() {
        block.extend_from_slice(list);
        block[level + 1] = block.len() as u32;
    }
    Some(block.into())
}

impl Link for u32 {
    #[inline(always)]
    fn node(&self) -> u32 {
        *self
    }
}

impl Lists for SharedGraph {
    type Link = u32;

    fn m(&self) -> usize {
        self.m
    }

    fn len(&self) -> u32 {
        self.rows.len() as u32
    }

    fn level(&self, node: u32) -> usize {
        self.block(node).as_ref().map_or(0, |block| block[0] as usize - 2)
    }

    fn entry(&self) -> Option<u32> {
        self.entry
    }

    #[inline]
    fn list(&self, node: u32, level: usize) -> &[u32] {
        if level == 0 {
            let row = self.rows.row(node as usize);
            if row[0] != IN_BLOCK {
                return row;
            }
        }
        self.in_block(node, level)
    }

    /// The address of a row is known without reading it.
    #[inline]
    fn list_to_prefetch(&self, node: u32, level: usize) -> &[u32] {
        if level == 0 { self.rows.row(node as usize) } else { &[] }
    }

    fn has_room(&self, node: u32, level: usize) -> bool {
        match level {
            0 => !self.has_more_links_than(node, 0, 2 * self.m - 1),
            _ => level <= self.level(node) && !self.has_more_links_than(node, level, self.m - 1),
        }
    }
}

impl Editor for &mut SharedGraph {
    fn exclusively<R>(&mut self, edit: impl FnOnce(&mut Self) -> R) -> R {
        edit(self)
    }

    fn join(&mut self, a: u32, b: u32, level: usize) {
        self.edit_list(a, level, None, Some(b));
        self.edit_list(b, level, None, Some(a));
    }

    fn cut(&mut self, a: u32, b: u32, level: usize) -> bool {
        let was_linked = self.are_linked(a, b, level);
        if was_linked {
            self.edit_list(a, level, Some(b), None);
            self.edit_list(b, level, Some(a), None);
        }
        was_linked
    }
}
