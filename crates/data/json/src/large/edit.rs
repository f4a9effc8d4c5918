//! Edits of large arrays and objects.

use super::{Chunk, Large, Page, Spot, UNINDEXED_MAX};
use crate::document::{Edit, Owned};
use crate::node::{Form, entry_text_len};
use crate::packed::{self, LINK};
use crate::{Document, Node};
use std::ops::Range;
use triomphe::Arc;

/// The chunks of a full page. A page is split at twice as many.
const PAGE_CHUNKS: usize = 32;
/// The bytes of a full chunk. A chunk is split at twice as many.
const CHUNK_BYTES: usize = 1024;
/// The names and values of a full chunk. A chunk is split at twice as many.
const CHUNK_ITEMS: usize = 64;

/// An offset in a chunk's bytes, and the number of links before it.
type Cursor = (usize, usize);

/// The bytes that stand for a value in a chunk, and its link.
fn stored(value: Node<'_>) -> (&[u8], Option<Document>) {
    match value.0 {
        Form::Packed(bytes) => (bytes, None),
        _ => (&[LINK], Some(value.to_document())),
    }
}

fn link_memory(link: &Document) -> usize {
    size_of::<Document>() + link.node().memory()
}

impl Large {
    /// Edits a value in it, or its own entries.
    pub(crate) fn edit(&mut self, place: &[u32], edit: &Edit<'_>) {
        match (place, edit) {
            ([], Edit::Insert(position, name, value)) => self.insert(*position, name, *value),
            ([], Edit::Remove(range)) => self.remove(range.clone()),
            ([], Edit::Replace(_)) => unreachable!("the owner replaces a value"),
            ([position], Edit::Replace(value)) => self.replace(*position as usize, *value),
            ([position, rest @ ..], _) => self.edit_child(*position as usize, rest, edit),
        }
        if self.needs_rebuild() {
            *self = Large::of(self.is_object, self.len(), self.entries_from(0));
        }
    }

    /// Whether its index is full, or its chunks are nearly empty. Either takes many edits.
    fn needs_rebuild(&self) -> bool {
        let (len, chunks) = (self.len(), self.chunk_count);
        let is_sparse = chunks > 4 && len < chunks * 8 && self.bytes < chunks * CHUNK_BYTES / 8;
        match &self.index {
            Some(index) => is_sparse || !index.suits(len, self.pages.len()),
            None => is_sparse || self.is_object && len > UNINDEXED_MAX,
        }
    }

    fn chunk_mut(&mut self, spot: Spot) -> &mut Chunk {
        &mut Arc::make_mut(&mut self.pages[spot.page].chunks)[spot.chunk]
    }

    /// Whether a chunk has reached a multiple of the full size.
    fn is_filled(&self, spot: Spot, times: usize) -> bool {
        let chunk = self.chunk(spot);
        let items = (chunk.end - self.chunk_start(spot)) << usize::from(self.is_object);
        items >= times * CHUNK_ITEMS || chunk.bytes.len() >= times * CHUNK_BYTES
    }

    /// The beginning of an entry in a chunk.
    fn seek(&self, spot: Spot, entry: usize) -> Cursor {
        let chunk = self.chunk(spot);
        let run = chunk.run(self.is_object).without(entry);
        (chunk.bytes.len() - run.bytes.len(), chunk.links.len() - run.links.len())
    }

    /// The beginning of an entry's value in a chunk, and the value.
    fn seek_value(&self, spot: Spot, entry: usize) -> (Cursor, Node<'_>) {
        let chunk = self.chunk(spot);
        let mut run = chunk.run(self.is_object).without(entry);
        run.take_name();
        ((chunk.bytes.len() - run.bytes.len(), chunk.links.len() - run.links.len()), run.value())
    }

    /// Replaces at most one entry or value of a chunk.
    fn splice(&mut self, spot: Spot, old: Range<Cursor>, new: &[&[u8]], link: Option<Document>) {
        let chunk = self.chunk_mut(spot);
        let (mut gone, mut added) = (chunk.bytes.len(), 0);
        packed::splice(&mut chunk.bytes, old.start.0..old.end.0, new);
        if old.start.1 < old.end.1 {
            gone += link_memory(&chunk.links.remove(old.start.1));
        }
        if let Some(link) = link {
            added += link_memory(&link);
            chunk.links.reserve_exact(1);
            chunk.links.insert(old.start.1, link);
        }
        added += chunk.bytes.len();
        self.bytes = self.bytes + added - gone;
    }

    /// Records that a chunk has an entry more, or one less.
    fn note_count(&mut self, spot: Spot, more: isize) {
        let chunks = &mut Arc::make_mut(&mut self.pages[spot.page].chunks)[spot.chunk..];
        chunks.iter_mut().for_each(|chunk| chunk.end = chunk.end.wrapping_add_signed(more));
        let pages = &mut self.pages[spot.page..];
        pages.iter_mut().for_each(|page| page.end = page.end.wrapping_add_signed(more));
    }

    fn put(&mut self, spot: Spot, at: Cursor, name: &[u8], value: Node<'_>) {
        let (bytes, link) = stored(value);
        let header = packed::string_header(name.len());
        let parts = [&header[..], name, bytes];
        self.splice(spot, at..at, &parts[if self.is_object { 0 } else { 2 }..], link);
        self.text += entry_text_len(self.is_object, name, value);
        self.note_count(spot, 1);
    }

    /// Appends an entry.
    pub(crate) fn push(&mut self, name: &[u8], value: Node<'_>) {
        let last = self.pages.last().map(|page| page.chunks.len() - 1);
        let last = last.map(|chunk| Spot { page: self.pages.len() - 1, chunk });
        let spot = match last {
            Some(spot) if !self.is_filled(spot, 1) => spot,
            _ => self.add_chunk(),
        };
        let chunk = self.chunk(spot);
        self.put(spot, (chunk.bytes.len(), chunk.links.len()), name, value);
        if let Some(index) = &mut self.index {
            index.add(name, spot);
        }
    }

    fn add_chunk(&mut self) -> Spot {
        if self.pages.last().is_none_or(|page| page.chunks.len() >= PAGE_CHUNKS) {
            let end = self.len();
            self.pages.reserve_exact(1);
            self.pages.push(Page { end, chunks: Arc::new(Vec::new()) });
        }
        let page = self.pages.len() - 1;
        let chunks = Arc::make_mut(&mut self.pages[page].chunks);
        let end = chunks.last().map_or(0, |chunk| chunk.end);
        chunks.reserve_exact(1);
        chunks.push(Chunk { end, ..Chunk::default() });
        self.chunk_count += 1;
        Spot { page, chunk: chunks.len() - 1 }
    }

    fn insert(&mut self, position: usize, name: &[u8], value: Node<'_>) {
        if position == self.len() {
            return self.push(name, value);
        }
        let (spot, entry) = self.locate(position);
        self.put(spot, self.seek(spot, entry), name, value);
        self.split_if_overfull(spot);
    }

    pub(super) fn replace(&mut self, position: usize, value: Node<'_>) {
        let (spot, entry) = self.locate(position);
        let (start, old) = self.seek_value(spot, entry);
        let text = self.text + value.text_len() - old.text_len();
        let old = &self.chunk(spot).bytes[start.0..];
        let end = (start.0 + packed::size(old), start.1 + usize::from(old[0] == LINK));
        let (bytes, link) = stored(value);
        self.splice(spot, start..end, &[bytes], link);
        self.text = text;
        self.split_if_overfull(spot);
    }

    fn edit_child(&mut self, position: usize, place: &[u32], edit: &Edit<'_>) {
        let (spot, entry) = self.locate(position);
        let ((offset, link), child) = self.seek_value(spot, entry);
        if !matches!(child.0, Form::Packed(_)) {
            return self.edit_link(position, spot, link, place, edit);
        }
        let growth = edit.growth(child.at(place));
        let bytes = &mut self.chunk_mut(spot).bytes;
        let gone = bytes.len();
        if packed::edit(bytes, offset, place, edit) {
            let added = bytes.len();
            self.bytes = self.bytes + added - gone;
            self.text = self.text.wrapping_add_signed(growth);
            return self.split_if_overfull(spot);
        }
        let mut grown = self.seek_value(spot, entry).1.to_document();
        grown.edit(place, edit);
        self.replace(position, grown.node());
    }

    fn edit_link(&mut self, position: usize, spot: Spot, link: usize, at: &[u32], edit: &Edit<'_>) {
        let (bytes, text) = (self.bytes, self.text);
        let child = &mut self.chunk_mut(spot).links[link];
        let others = (bytes - child.node().memory(), text - child.node().text_len());
        child.edit(at, edit);
        let shrunk = matches!(child.0, Owned::Packed(_)).then(|| child.clone());
        (self.bytes, self.text) =
            (others.0 + child.node().memory(), others.1 + child.node().text_len());
        if let Some(shrunk) = shrunk {
            self.replace(position, shrunk.node());
        }
    }

    fn remove(&mut self, range: Range<usize>) {
        let kept = self.len() - range.len();
        // Each removal updates the ends of up to all pages.
        if range.len() * (16 + self.pages.len()) > 16 * kept {
            let entries = self.entries_from(0).take(range.start);
            *self = Large::of(self.is_object, kept, entries.chain(self.entries_from(range.end)));
        } else {
            range.rev().for_each(|position| self.remove_one(position));
        }
    }

    fn remove_one(&mut self, position: usize) {
        let (name, value) = self.entries_from(position).next().expect("the entry exists");
        self.text -= entry_text_len(self.is_object, name, value);
        let (spot, entry) = self.locate(position);
        self.splice(spot, self.seek(spot, entry)..self.seek(spot, entry + 1), &[], None);
        self.note_count(spot, -1);
        if self.index.is_none() && self.chunk(spot).bytes.is_empty() {
            Arc::make_mut(&mut self.pages[spot.page].chunks).remove(spot.chunk);
            self.chunk_count -= 1;
            if self.pages[spot.page].chunks.is_empty() {
                self.pages.remove(spot.page);
            }
        }
    }

    fn split_if_overfull(&mut self, spot: Spot) {
        if self.index.is_some() || !self.is_filled(spot, 2) {
            return;
        }
        let start = self.chunk_start(spot);
        let half = (self.chunk(spot).end - start) / 2;
        if half == 0 {
            return;
        }
        let (offset, link) = self.seek(spot, half);
        let page_start = self.page_start(spot.page);
        let chunks = Arc::make_mut(&mut self.pages[spot.page].chunks);
        let first = &mut chunks[spot.chunk];
        let (bytes, links) = (first.bytes.split_off(offset), first.links.split_off(link));
        let second = Chunk { end: first.end, bytes, links };
        first.end = start + half;
        packed::fit(&mut first.bytes);
        chunks.insert(spot.chunk + 1, second);
        self.chunk_count += 1;
        if chunks.len() >= 2 * PAGE_CHUNKS {
            let mut moved = chunks.split_off(PAGE_CHUNKS);
            let kept = chunks[PAGE_CHUNKS - 1].end;
            moved.iter_mut().for_each(|chunk| chunk.end -= kept);
            let end = std::mem::replace(&mut self.pages[spot.page].end, page_start + kept);
            self.pages.insert(spot.page + 1, Page { end, chunks: Arc::new(moved) });
        }
    }
}
