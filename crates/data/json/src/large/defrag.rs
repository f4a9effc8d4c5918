//! Active defragmentation of documents. Parts that a copy shares stay in place.
//!
//! The allocations form a tree: a large value has index blocks and pages, a page has chunks, and a
//! chunk has links to further values. The cursor's path holds a position for each level of it.

use super::{Chunk, Large, Page};
use crate::Document;
use crate::document::Owned;
use tessera_collections::defrag::{Cursor, Defrag};
use triomphe::Arc;

impl Document {
    /// Moves allocations until the budget is spent, and returns whether more are left. The document
    /// may change between calls. The cursor's phase is not used.
    pub fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        if cursor.path.is_empty() {
            // Every step passes an allocation, so only a growing document can run out of steps.
            cursor.limit = self.node().memory() / size_of::<usize>();
        }
        cursor.limit = cursor.limit.saturating_sub(1);
        Walk { path: &mut cursor.path, depth: 0, defrag }.document(self) && cursor.limit > 0
    }
}

/// One step. Its methods return true if they stopped before the end of their part.
struct Walk<'a> {
    path: &'a mut Vec<usize>,
    depth: usize,
    defrag: &'a mut Defrag,
}

impl Walk<'_> {
    /// Whether the current part is entered for the first time, rather than resumed.
    fn is_new(&self) -> bool {
        self.path.len() == self.depth
    }

    /// Visits the children of the current part, from the cursor on.
    fn children(&mut self, count: usize, mut visit: impl FnMut(&mut Self, usize) -> bool) -> bool {
        let depth = self.depth;
        if self.is_new() {
            self.path.push(0);
        }
        for at in self.path[depth]..count {
            self.depth = depth + 1;
            if visit(self, at) {
                return true;
            }
            self.path.truncate(depth);
            self.path.push(at + 1);
            if self.defrag.is_spent() && at + 1 < count {
                return true;
            }
        }
        false
    }

    /// Moves a counted allocation and returns its content, unless it is shared.
    fn unique<'v, T: Default>(&mut self, arc: &'v mut Arc<T>) -> Option<&'v mut T> {
        let Some(content) = Arc::get_mut(arc) else {
            self.defrag.charge(1);
            return None;
        };
        if self.is_new() && self.defrag.wants((&raw const *content).cast(), size_of::<T>()) {
            *arc = Arc::new(std::mem::take(content));
        }
        Arc::get_mut(arc)
    }

    fn vec<T>(&mut self, vec: &mut Vec<T>) {
        if self.is_new() {
            self.defrag.vec(vec);
        }
    }

    fn document(&mut self, document: &mut Document) -> bool {
        match &mut document.0 {
            Owned::Packed(bytes) => self.defrag.vec(bytes),
            Owned::String(text) if !text.is_unique() => self.defrag.charge(1),
            Owned::String(text) => {
                if self.defrag.wants(text[..].as_ptr(), text.len()) {
                    *text = Arc::from(&text[..]);
                }
            }
            Owned::Large(large) => return self.unique(large).is_some_and(|it| self.large(it)),
        }
        false
    }

    fn large(&mut self, large: &mut Large) -> bool {
        let mut none = Vec::new();
        let blocks = large.index.as_mut().map_or(&mut none, |index| &mut index.blocks);
        self.vec(blocks);
        self.vec(&mut large.pages);
        self.children(blocks.len() + large.pages.len(), |walk, at| {
            if let Some(page) = at.checked_sub(blocks.len()) {
                return walk.page(&mut large.pages[page]);
            }
            if let Some(slots) = walk.unique(&mut blocks[at]) {
                walk.vec(slots);
            }
            false
        })
    }

    fn page(&mut self, page: &mut Page) -> bool {
        let Some(chunks) = self.unique(&mut page.chunks) else { return false };
        self.vec(chunks);
        self.children(chunks.len(), |walk, at| walk.chunk(&mut chunks[at]))
    }

    fn chunk(&mut self, chunk: &mut Chunk) -> bool {
        self.vec(&mut chunk.bytes);
        self.vec(&mut chunk.links);
        self.children(chunk.links.len(), |walk, at| walk.document(&mut chunk.links[at]))
    }
}
