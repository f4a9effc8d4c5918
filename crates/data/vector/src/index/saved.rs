//! Saving and restoring the graph.
//!
//! A chunk holds links, and names each node by the hash of its vector. The vectors themselves come
//! from the documents. All numbers are little-endian:
//!
//! ```text
//! chunk:  u8 version (1), u8 element, u8 metric, u32 dimension, nodes until the end
//! node:   u32 number, u64 XXH3 of the vector, u8 level, a list for each layer from 0 to the level
//! list:   u16 count, u32 numbers
//! ```
//!
//! The graph changes between chunks, so they need not agree. Restoring takes only links between
//! nodes that it can identify, and makes them two-way. A node that has lost many links, or that
//! cannot be reached from the entry, is linked again.

use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::FixedState;

use super::lock::Reader;
use super::state::State;
use super::{InvalidChunk, VectorIndex};
use crate::graph::{Editor, Lists, MAX_LEVEL};
use crate::options::{Element, Metric, Options};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 7;

/// The node numbers that one chunk covers.
const NODES_PER_CHUNK: u32 = 2048;

/// A chunk ends after the node that brings it to this size.
const CHUNK_BYTES: usize = 256 * 1024;

/// The nodes that are restored in one hold of the lock.
const NODES_PER_STEP: usize = 256;

/// From the numbers in chunks to the current ones.
type Claims = std::collections::HashMap<u32, u32, FixedState>;

fn header(options: &Options) -> Vec<u8> {
    let element = match options.element {
        Element::F32 => 0,
        Element::F64 => 1,
        Element::F16 => 2,
        Element::BF16 => 3,
        Element::I8 => 4,
        Element::U8 => 5,
    };
    let metric = match options.metric {
        Metric::L2 => 0,
        Metric::Ip => 1,
        Metric::Cosine => 2,
    };
    [&[VERSION, element, metric][..], &(options.dimension as u32).to_le_bytes()].concat()
}

struct SavedNode<'a> {
    number: u32,
    hash: u64,
    /// From layer 0 upward; never empty.
    lists: Vec<&'a [[u8; 4]]>,
}

impl<'a> SavedNode<'a> {
    /// Takes a node off the front of `bytes`.
    fn read(bytes: &mut &'a [u8]) -> Option<Self> {
        fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
            bytes.split_off(..N)?.try_into().ok()
        }
        let number = u32::from_le_bytes(take(bytes)?);
        let hash = u64::from_le_bytes(take(bytes)?);
        let level = usize::from(u8::from_le_bytes(take(bytes)?));
        if level > MAX_LEVEL {
            return None;
        }
        let mut lists = Vec::with_capacity(level + 1);
        for _ in 0..=level {
            let count = usize::from(u16::from_le_bytes(take(bytes)?));
            lists.push(bytes.split_off(..4 * count)?.as_chunks().0);
        }
        Some(SavedNode { number, hash, lists })
    }

    /// The nodes of chunks that `restore` has checked.
    fn all(chunks: &'a [Vec<u8>]) -> impl Iterator<Item = Self> {
        chunks.iter().flat_map(|chunk| {
            let mut bytes = &chunk[HEADER_BYTES..];
            std::iter::from_fn(move || SavedNode::read(&mut bytes))
        })
    }
}

impl VectorIndex {
    /// The chunk of the graph at `cursor` (0 at first) and the next cursor, or `None` at the end.
    /// A chunk has less than 300 KB. The index may change between calls. A call waits for a
    /// running `finish_restoring`.
    pub fn save(&self, cursor: u32) -> Option<(Vec<u8>, u32)> {
        // Until its links are restored, the graph is what it was restored from.
        if let Some(chunks) = &*self.saved.read() {
            return Some((chunks.get(cursor as usize)?.clone(), cursor + 1));
        }
        let state = self.state.read();
        let graph = state.graph.as_ref().filter(|graph| cursor < graph.len())?;
        let mut chunk = header(&self.options);
        let end = graph.len().min(cursor.saturating_add(NODES_PER_CHUNK));
        for node in (cursor..end).filter(|&node| graph.contains(node, 0)) {
            if chunk.len() >= CHUNK_BYTES {
                return Some((chunk, node));
            }
            chunk.extend(node.to_le_bytes());
            chunk.extend(state.nodes.item(node).hash.to_le_bytes());
            chunk.push(graph.level(node) as u8);
            for level in 0..=graph.level(node) {
                let links: Vec<[u8; 4]> = graph.links(node, level).map(u32::to_le_bytes).collect();
                chunk.extend((links.len() as u16).to_le_bytes());
                chunk.extend(links.as_flattened());
            }
        }
        Some((chunk, end))
    }

    /// Takes a saved chunk. From the first until `finish_restoring`, `work` does nothing and
    /// queries scan the vectors that are set. Vectors that were linked before are linked again.
    pub fn restore(&self, chunk: &[u8]) -> Result<(), InvalidChunk> {
        let mut nodes = chunk.strip_prefix(&header(&self.options)[..]).ok_or(InvalidChunk)?;
        while !nodes.is_empty() {
            SavedNode::read(&mut nodes).ok_or(InvalidChunk)?;
        }
        if self.state.read().graph.is_none() {
            return Err(InvalidChunk);
        }
        let mut saved = self.saved.write();
        saved.get_or_insert_default().push(chunk.to_vec());
        self.figures.saved.fetch_add(chunk.len(), Relaxed);
        Ok(())
    }

    /// Gives the saved links to the vectors that have been set, and leaves the others to `work`.
    /// It takes a few microseconds for each vector, during which queries and writes go on.
    pub fn finish_restoring(&self) {
        // With this held there is no `work`, so every node keeps its number.
        let mut saved = self.saved.write();
        let Some(chunks) = saved.take() else { return };
        let claims = self.claim(&chunks);

        let mut state = self.state.read();
        let mut intact = vec![false; state.nodes.len() as usize];
        for (count, old) in SavedNode::all(&chunks).enumerate() {
            if let Some(&node) = claims.get(&old.number) {
                intact[node as usize] = restore_links(&state, &claims, node, &old);
            }
            if count % NODES_PER_STEP == 0 {
                state.pause();
            }
        }
        clear_reachable_from_backlog(&mut state, &intact);
        self.publish(&state);
        self.figures.saved.store(0, Relaxed);
    }

    /// Finds the node of each saved one, and gives it the saved level.
    fn claim(&self, chunks: &[Vec<u8>]) -> Claims {
        let nodes = self.state.read().nodes.len() as usize;
        let mut claims = Claims::with_capacity_and_hasher(nodes, FixedState::with_seed(self.seed));
        let mut saved = SavedNode::all(chunks).peekable();
        while saved.peek().is_some() {
            let state = &mut *self.state.write();
            for old in saved.by_ref().take(NODES_PER_STEP) {
                let is_new = |&node: &u32| !state.hnsw().contains(node, 0);
                let Some(node) = state.with_hash(old.hash).find(is_new) else { continue };
                state.graph.iter_mut().for_each(|graph| graph.set_level(node, old.lists.len() - 1));
                claims.insert(old.number, node);
            }
        }
        claims
    }
}

/// Links `node` as it was saved. Returns whether it has three quarters of its lowest links.
fn restore_links(state: &State, claims: &Claims, node: u32, old: &SavedNode<'_>) -> bool {
    let mut graph = state.hnsw();
    let mut restored = 0;
    for (level, list) in old.lists.iter().enumerate() {
        let others = list.iter().filter_map(|number| claims.get(&u32::from_le_bytes(*number)));
        for &other in others {
            let is_linked = graph.connect(node, other, level);
            restored += usize::from(is_linked && level == 0);
        }
    }
    restored > 0 && 4 * restored >= 3 * old.lists[0].len()
}

/// Chooses the entry, and takes the intact nodes that a walk can reach out of the backlog.
fn clear_reachable_from_backlog(state: &mut Reader<'_, State>, intact: &[bool]) {
    let mut reached = vec![false; intact.len()];
    for node in 0..intact.len() as u32 {
        if intact[node as usize] {
            state.hnsw().promote(node);
        } else if !state.vacant.contains(&node) {
            // A node that was linked before the restore has no link to the restored ones.
            state.backlog.lock().waiting.insert(node);
        }
        if (node as usize).is_multiple_of(NODES_PER_STEP) {
            state.pause();
        }
    }
    let mut stack: Vec<u32> = state.hnsw().entry().into_iter().collect();
    let mut count = 0usize;
    while let Some(node) = stack.pop() {
        if intact[node as usize] {
            state.backlog.lock().waiting.remove(&node);
        }
        let links = state.hnsw().links(node, 0);
        stack.extend(links.filter(|&n| !std::mem::replace(&mut reached[n as usize], true)));
        count += 1;
        if count.is_multiple_of(NODES_PER_STEP) {
            state.pause();
        }
    }
}
