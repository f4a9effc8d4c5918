//! Large arrays and objects: pages of chunks of entries.
//!
//! A chunk has about 1 KiB of packed entries. A value that is too large for it is a link to a
//! document of its own. Pages and chunks know where they end, so two binary searches find a
//! position. An object with many members also has an index from names to chunks.
//!
//! Copies share the pages. The first edit after a copy duplicates the list of pages, and one page.

mod defrag;
mod edit;
mod index;

use crate::node::Run;
use crate::packed::{self, HEADER};
use crate::{Document, Entries, Node};
use index::Index;
pub(crate) use index::SeenNames;
use triomphe::Arc;

/// The members up to which an object is searched without an index.
const UNINDEXED_MAX: usize = 128;
/// The bytes of a shared allocation's counter.
const COUNTER: usize = size_of::<usize>();

#[derive(Clone, Default)]
pub(crate) struct Large {
    is_object: bool,
    pages: Vec<Page>,
    /// While there is an index, chunks keep their spots: none is split or removed.
    index: Option<Index>,
    chunk_count: usize,
    /// The bytes of all chunks, and the memory of their links.
    bytes: usize,
    /// The length of the entries' text, each with a comma.
    text: usize,
}

#[derive(Clone)]
struct Page {
    /// The entries up to the end of this page.
    end: usize,
    chunks: Arc<Vec<Chunk>>,
}

#[derive(Clone, Default)]
pub(crate) struct Chunk {
    /// The entries of its page up to the end of this chunk.
    end: usize,
    bytes: Vec<u8>,
    /// The values of the links in `bytes`, in their order.
    links: Vec<Document>,
}

impl Chunk {
    #[inline]
    pub(crate) fn run(&self, is_object: bool) -> Run<'_> {
        Run::new(is_object, &self.bytes, &self.links)
    }
}

/// The number of a page, and that of a chunk in it.
#[derive(Clone, Copy)]
struct Spot {
    page: usize,
    chunk: usize,
}

/// The rest of a page, and the pages behind it.
#[derive(Clone, Default)]
pub(crate) struct Chunks<'a>(&'a [Chunk], &'a [Page]);

impl<'a> Iterator for Chunks<'a> {
    type Item = &'a Chunk;

    fn next(&mut self) -> Option<&'a Chunk> {
        if self.0.is_empty() {
            self.0 = &self.1.split_off_first()?.chunks;
        }
        self.0.split_off_first()
    }
}

impl Large {
    /// An array or object of about `count` entries. A repeated name has its first position and its
    /// last value.
    pub(crate) fn of<'a>(
        is_object: bool,
        count: usize,
        entries: impl Iterator<Item = (&'a [u8], Node<'a>)>,
    ) -> Large {
        let index = (is_object && count > UNINDEXED_MAX).then(|| Index::for_names(count));
        let mut large =
            Large { is_object, pages: Vec::new(), index, chunk_count: 0, bytes: 0, text: 0 };
        let mut seen = SeenNames::default();
        for (name, value) in entries {
            match (is_object && seen.add(name)).then(|| large.member(name)).flatten() {
                Some((position, _)) => large.replace(position, value),
                None => large.push(name, value),
            }
        }
        large
    }

    #[inline]
    pub(crate) fn is_object(&self) -> bool {
        self.is_object
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.pages.last().map_or(0, |page| page.end)
    }

    #[inline]
    pub(crate) fn text_len(&self) -> usize {
        (self.text + 1).max(2)
    }

    pub(crate) fn memory(&self) -> usize {
        COUNTER
            + size_of::<Large>()
            + self.pages.len() * (size_of::<Page>() + COUNTER + size_of::<Vec<Chunk>>())
            + self.chunk_count * size_of::<Chunk>()
            + self.index.as_ref().map_or(0, Index::memory)
            + self.bytes
    }

    /// The part of [`Large::memory`] that no copy shares.
    pub(crate) fn own_memory(&self) -> usize {
        let mut memory = COUNTER + size_of::<Large>() + self.pages.len() * size_of::<Page>();
        memory += self.index.as_ref().map_or(0, Index::own_memory);
        for page in self.pages.iter().filter(|page| page.chunks.is_unique()) {
            memory += COUNTER + size_of::<Vec<Chunk>>();
            for chunk in page.chunks.iter() {
                let links = chunk.links.iter().map(|it| size_of::<Document>() + it.own_memory());
                memory += size_of::<Chunk>() + chunk.bytes.len() + links.sum::<usize>();
            }
        }
        memory
    }

    pub(crate) fn unshare(&mut self) {
        self.index.iter_mut().for_each(Index::unshare);
        for chunk in self.pages.iter_mut().flat_map(|page| Arc::make_mut(&mut page.chunks)) {
            chunk.links.iter_mut().for_each(Document::unshare);
        }
    }

    /// Its packed form, if that has at most `limit` bytes.
    pub(crate) fn packed(&self, limit: usize) -> Option<Vec<u8>> {
        let chunks = || Chunks(&[], &self.pages);
        if HEADER + self.bytes > limit || chunks().any(|chunk| !chunk.links.is_empty()) {
            return None;
        }
        let mut bytes = Vec::with_capacity(HEADER + self.bytes);
        bytes.extend(packed::header(self.is_object, self.bytes));
        chunks().for_each(|chunk| bytes.extend_from_slice(&chunk.bytes));
        Some(bytes)
    }

    fn chunk(&self, spot: Spot) -> &Chunk {
        &self.pages[spot.page].chunks[spot.chunk]
    }

    /// The entries before a page.
    fn page_start(&self, page: usize) -> usize {
        self.pages[..page].last().map_or(0, |page| page.end)
    }

    /// The entries of its page before a chunk.
    fn chunk_start(&self, spot: Spot) -> usize {
        self.pages[spot.page].chunks[..spot.chunk].last().map_or(0, |chunk| chunk.end)
    }

    /// The chunk that has a position, and the position in it.
    fn locate(&self, position: usize) -> (Spot, usize) {
        let page = self.pages.partition_point(|page| page.end <= position);
        let in_page = position - self.page_start(page);
        let chunk = self.pages[page].chunks.partition_point(|chunk| chunk.end <= in_page);
        let spot = Spot { page, chunk };
        (spot, in_page - self.chunk_start(spot))
    }

    pub(crate) fn entries_from(&self, position: usize) -> Entries<'_> {
        if position >= self.len() {
            return Entries { run: Run::new(false, &[], &[]), chunks: Chunks::default() };
        }
        let (spot, entry) = self.locate(position);
        let rest = &self.pages[spot.page].chunks[spot.chunk + 1..];
        Entries {
            run: self.chunk(spot).run(self.is_object).without(entry),
            chunks: Chunks(rest, &self.pages[spot.page + 1..]),
        }
    }

    pub(crate) fn member(&self, name: &[u8]) -> Option<(usize, Node<'_>)> {
        let search = |spot: Spot| {
            let (entry, value) = self.chunk(spot).run(true).member(name)?;
            Some((self.page_start(spot.page) + self.chunk_start(spot) + entry, value))
        };
        match &self.index {
            Some(index) => index.find(name, search),
            None => self.pages.iter().enumerate().find_map(|(page, it)| {
                (0..it.chunks.len()).find_map(|chunk| search(Spot { page, chunk }))
            }),
        }
    }
}
