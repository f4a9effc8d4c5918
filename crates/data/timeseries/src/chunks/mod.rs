//! The samples of a series, as chunks in the order of their times.
//!
//! The newest chunk is kept apart, since nearly all writes go there. The others lie in pages, which
//! clones share. Only the newest chunk may be empty, and then it is the only one.

mod chunk;
mod gorilla;

use crate::Sample;
pub(crate) use chunk::{Chunk, SAMPLE_BYTES};
use tessera_datatype::Defrag;
use triomphe::Arc;

const PAGE_CHUNKS: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct Chunks {
    newest: Chunk,
    /// No page is empty.
    pages: Vec<Arc<Vec<Chunk>>>,
    /// The totals of the pages.
    older: Totals,
}

/// Sums over chunks.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Totals {
    pub(crate) chunks: usize,
    pub(crate) samples: usize,
    /// Their sizes in bytes.
    pub(crate) size: usize,
    /// The bytes of their buffers.
    pub(crate) allocated: usize,
}

impl Totals {
    fn add(&mut self, chunk: &Chunk) {
        self.chunks += 1;
        self.samples += chunk.count();
        self.size += chunk.size();
        self.allocated += chunk.allocated();
    }

    fn subtract(&mut self, chunk: &Chunk) {
        self.chunks -= 1;
        self.samples -= chunk.count();
        self.size -= chunk.size();
        self.allocated -= chunk.allocated();
    }
}

/// The position of a chunk. The newest one counts as a page behind all others.
#[derive(Clone, Copy)]
struct Place {
    page: usize,
    index: usize,
}

impl Chunks {
    pub(crate) fn new(size: usize, is_compressed: bool) -> Chunks {
        let newest = Chunk::new(size, is_compressed);
        Chunks { newest, pages: Vec::new(), older: Totals::default() }
    }

    #[inline]
    pub(crate) fn newest(&self) -> &Chunk {
        &self.newest
    }

    /// The latest sample.
    #[inline]
    pub(crate) fn last(&self) -> Option<Sample> {
        (self.newest.count() > 0).then(|| self.newest.last())
    }

    pub(crate) fn totals(&self) -> Totals {
        let mut totals = self.older;
        totals.add(&self.newest);
        totals
    }

    fn page(&self, page: usize) -> &[Chunk] {
        self.pages.get(page).map_or(std::slice::from_ref(&self.newest), |page| page)
    }

    fn get(&self, place: Place) -> &Chunk {
        &self.page(place.page)[place.index]
    }

    /// The last chunk that starts no later than `time`, or else the first one.
    fn find(&self, time: u64) -> Place {
        if self.newest.first_time() <= time {
            return Place { page: self.pages.len(), index: 0 };
        }
        let page = self.pages.partition_point(|it| it[0].first_time() <= time).saturating_sub(1);
        let index = self.page(page).partition_point(|it| it.first_time() <= time);
        Place { page, index: index.saturating_sub(1) }
    }

    fn after(&self, Place { page, index }: Place) -> Option<Place> {
        if index + 1 < self.page(page).len() {
            return Some(Place { page, index: index + 1 });
        }
        (page < self.pages.len()).then_some(Place { page: page + 1, index: 0 })
    }

    fn before(&self, Place { page, index }: Place) -> Option<Place> {
        if index > 0 {
            return Some(Place { page, index: index - 1 });
        }
        page.checked_sub(1).map(|page| Place { page, index: self.page(page).len() - 1 })
    }

    /// The chunks from the one that would hold `time` on.
    pub(crate) fn starting_at(&self, time: u64) -> impl Iterator<Item = &Chunk> {
        let places = std::iter::successors(Some(self.find(time)), |&place| self.after(place));
        places.map(|place| self.get(place))
    }

    /// Shows the samples from `from` to `to` in batches, as long as `see` returns true.
    pub(crate) fn scan(
        &self,
        from: u64,
        to: u64,
        is_reversed: bool,
        see: &mut dyn FnMut(&mut Vec<Sample>) -> bool,
    ) {
        let mut batch = Vec::new();
        let mut next = Some(self.find(if is_reversed { to } else { from }));
        while let Some(place) = next {
            let chunk = self.get(place);
            batch.clear();
            if chunk.last().time >= from {
                chunk.read(from, to, &mut batch);
            }
            if is_reversed {
                batch.reverse();
            }
            let is_last =
                if is_reversed { chunk.first_time() <= from } else { chunk.last().time >= to };
            if !batch.is_empty() && !see(&mut batch) || is_last {
                return;
            }
            next = if is_reversed { self.before(place) } else { self.after(place) };
        }
    }

    /// The number of samples before `time`, and the time of the next one. There is one, unless
    /// there are no samples at all.
    pub(crate) fn count_before(&self, time: u64) -> (usize, u64) {
        let mut count = 0;
        for chunk in self.starting_at(0) {
            if time <= chunk.first_time() {
                return (count, chunk.first_time());
            }
            count += chunk.count();
            if time <= chunk.last().time {
                let mut rest = Vec::new();
                chunk.read(time, u64::MAX, &mut rest);
                return (count - rest.len(), rest[0].time);
            }
        }
        (count, 0)
    }

    /// The value of the sample at `time`.
    pub(crate) fn value_at(&self, time: u64) -> Option<f64> {
        let mut found = Vec::new();
        self.get(self.find(time)).read(time, time, &mut found);
        found.first().map(|sample| sample.value)
    }

    /// Appends a sample that is later than all others. If that takes a new chunk of `size` bytes,
    /// the chunks that end before `kept_from` are dropped.
    #[inline]
    pub(crate) fn push(&mut self, sample: Sample, size: usize, kept_from: u64) {
        if !self.newest.push(sample) {
            self.start_chunk(sample, size, kept_from);
        }
    }

    #[cold]
    fn start_chunk(&mut self, sample: Sample, size: usize, kept_from: u64) {
        while self.pages.first().is_some_and(|page| page[0].last().time < kept_from) {
            self.remove(Place { page: 0, index: 0 });
        }
        let mut chunk = Chunk::new(size, self.newest.is_compressed());
        chunk.extend(&[sample]);
        self.insert_after(self.find(u64::MAX), chunk);
    }

    /// Appends a chunk from a file. Returns false unless it is later than all samples.
    pub(crate) fn push_chunk(&mut self, chunk: Chunk) -> bool {
        match self.last() {
            None => self.newest = chunk,
            Some(_) if chunk.count() == 0 => {}
            Some(last) if last.time >= chunk.first_time() => return false,
            Some(_) => self.insert_after(self.find(u64::MAX), chunk),
        }
        true
    }

    /// Inserts or replaces a sample. A chunk that has outgrown `size` by a fifth is split first.
    pub(crate) fn set(&mut self, sample: Sample, size: usize) {
        let place = self.find(sample.time);
        let chunk = self.get(place);
        if chunk.size() > size + size / 5 && chunk.count() > 1 {
            let [early, late] = chunk.halves();
            self.edit(place, &mut |chunk| *chunk = early.clone());
            self.insert_after(place, late);
        }
        self.edit(self.find(sample.time), &mut |chunk| {
            let rest = chunk.split_off(sample.time);
            let replaced = rest.first().is_some_and(|it| it.time == sample.time);
            chunk.extend(&[sample]);
            chunk.extend(&rest[replaced.into()..]);
        });
    }

    /// Deletes the samples from `from` to `to`, and returns their number.
    pub(crate) fn delete(&mut self, from: u64, to: u64) -> usize {
        let before = self.totals().samples;
        let mut next = Some(from).filter(|&from| from <= to);
        while let Some(time) = next {
            let place = self.find(time);
            next = self.after(place).map(|it| self.get(it).first_time()).filter(|&it| it <= to);
            let chunk = self.get(place);
            let is_covered = from <= chunk.first_time() && chunk.last().time <= to;
            if is_covered && !self.pages.is_empty() {
                self.remove(place);
            } else if from <= chunk.last().time && chunk.first_time() <= to {
                self.edit(place, &mut |chunk| {
                    let rest = chunk.split_off(from);
                    chunk.extend(&rest[rest.partition_point(|it| it.time <= to)..]);
                });
            }
        }
        before - self.totals().samples
    }

    fn edit(&mut self, place: Place, edit: &mut dyn FnMut(&mut Chunk)) {
        let Some(page) = self.pages.get_mut(place.page) else { return edit(&mut self.newest) };
        let chunk = &mut Arc::make_mut(page)[place.index];
        self.older.subtract(chunk);
        edit(chunk);
        self.older.add(chunk);
    }

    fn insert_after(&mut self, place: Place, chunk: Chunk) {
        let Some(page) = self.pages.get_mut(place.page) else {
            let older = std::mem::replace(&mut self.newest, chunk);
            self.older.add(&older);
            match self.pages.last_mut() {
                Some(page) if page.len() < PAGE_CHUNKS => Arc::make_mut(page).push(older),
                _ => self.pages.push(Arc::new(vec![older])),
            }
            return;
        };
        self.older.add(&chunk);
        let page = Arc::make_mut(page);
        page.insert(place.index + 1, chunk);
        if page.len() > PAGE_CHUNKS {
            let late = page.split_off(PAGE_CHUNKS / 2);
            page.shrink_to_fit();
            self.pages.insert(place.page + 1, Arc::new(late));
        }
    }

    /// Removes a chunk that is not the only one.
    fn remove(&mut self, place: Place) -> Chunk {
        let Some(page) = self.pages.get_mut(place.page) else {
            let newest = self.remove(self.before(place).expect("there is another chunk"));
            return std::mem::replace(&mut self.newest, newest);
        };
        let chunk = Arc::make_mut(page).remove(place.index);
        if page.is_empty() {
            self.pages.remove(place.page);
        }
        self.older.subtract(&chunk);
        chunk
    }

    pub(crate) fn unshare(&mut self) {
        self.newest.unshare();
        for page in &mut self.pages {
            Arc::make_mut(page).iter_mut().for_each(Chunk::unshare);
        }
    }

    /// Defragments from `next_page` on until the budget is spent. Returns whether more is left.
    pub(crate) fn defrag(&mut self, next_page: &mut usize, defrag: &mut Defrag) -> bool {
        while let Some(page) = self.pages.get_mut(*next_page) {
            defrag.charge(1);
            if let Some(page) = Arc::get_mut(page) {
                defrag.vec(page);
                page.iter_mut().for_each(|chunk| chunk.defrag(defrag));
            }
            *next_page += 1;
            if defrag.is_spent() {
                return true;
            }
        }
        defrag.vec(&mut self.pages);
        self.newest.defrag(defrag);
        false
    }
}
