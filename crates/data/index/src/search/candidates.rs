//! The documents of a partition that a query must look at.
//!
//! The postings are read in short steps, with writes in between. A document that changes meanwhile
//! could be missed, so all documents of the pages that have changed become candidates too.
//!
//! An intersection does not know in advance which of its clauses are cheap. It tries them all with
//! a small allowance of work, and raises that only while it costs less than matching the candidates
//! that it already has. Clauses that it skips are left to the matcher.

use super::Run;
use crate::Index;
use crate::entry::{Entry, text_of};
use crate::error::{Meter, Result};
use crate::index::partition::{PAGE_IDS, Page, Partition, TERM_BYTES_MAX, clipped, number_key};
use crate::index::postings::Postings;
use crate::query::{Clause, Node, Pattern};
use roaring::RoaringBitmap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tessera_slot::Slot;

/// The units of work while a partition stays locked.
const STEP_UNITS: usize = 4096;
const FIRST_ALLOWANCE: usize = 32;
/// With so many units in each partition, the postings take longer than a search in a graph.
const COSTLY_UNITS: usize = 256;
/// The entries that are fetched from memory together.
const BATCH_MIN: usize = 32;
/// The units of work to match one candidate.
const MATCH_UNITS: usize = 4;

/// A superset of the documents that satisfy a clause.
pub(super) struct Selection {
    pub(super) ids: RoaringBitmap,
    /// Whether all of them do.
    pub(super) is_exact: bool,
}

/// The candidates of a partition, as they were at one moment.
pub(super) struct Snapshot {
    ids: RoaringBitmap,
    /// Whether all candidates match, except for those that have changed.
    pub(super) is_exact: bool,
    /// The pages' numbers, and whether they have changed since the postings were first read.
    pages: Vec<(u32, Arc<Page>, bool)>,
}

impl Snapshot {
    /// Calls `visit` with id, entry, slot and whether it may have changed, until it returns false.
    /// `visit` is expected to read about so many bytes of each entry.
    pub(super) fn visit(
        &self,
        bytes: usize,
        visit: &mut impl FnMut(u32, &Entry, Slot, bool) -> bool,
    ) -> bool {
        let mut ids = self.ids.iter().peekable();
        let mut batch = Vec::new();
        for (number, page, has_changed) in &self.pages {
            while let Some(id) = ids.next_if(|id| id / PAGE_IDS <= *number) {
                if id / PAGE_IDS == *number
                    && let Some((entry, slot)) = page.get(id)
                {
                    batch.push((id, entry, slot, *has_changed));
                }
            }
            let is_last = self.pages.last().is_some_and(|it| it.0 == *number);
            if batch.len() < BATCH_MIN && !is_last {
                continue;
            }
            // In this tight loop the cache misses overlap. In `visit` they would follow each other.
            std::hint::black_box(batch.iter().fold(0, |all, it| all ^ it.1.touch(bytes)));
            if !batch.drain(..).all(|it| visit(it.0, it.1, it.2, it.3)) {
                return false;
            }
        }
        true
    }
}

impl Run<'_> {
    /// The candidates by the postings alone.
    pub(super) fn select(&self, partition: usize) -> Result<Selection> {
        let mut selector = Selector { run: self, partition, spent: 0 };
        let selection = selector.select(&self.query.root, usize::MAX)?;
        let all = || Selection { ids: selector.live(), is_exact: false };
        Ok(selection.unwrap_or_else(all))
    }

    /// Whether reading the postings takes long, judging by one partition.
    pub(super) fn is_costly(&self) -> Result<bool> {
        let mut selector = Selector { run: self, partition: 0, spent: 0 };
        Ok(selector.select(&self.query.root, COSTLY_UNITS)?.is_none())
    }

    pub(super) fn snapshot(&self, number: usize) -> Result<Snapshot> {
        let since = if self.ranges.is_empty() { self.index.now() } else { self.began_at };
        let Selection { mut ids, is_exact } = self.select(number)?;
        let mut wanted = Vec::new();
        let mut rest = ids.iter();
        while let Some(id) = rest.next() {
            wanted.push(id / PAGE_IDS);
            rest.advance_to((id / PAGE_IDS + 1) * PAGE_IDS);
        }
        let partition = self.index.partitions[number].read();
        let changed = changed_pages(&partition, since);
        if !changed.is_empty() {
            wanted.extend(&changed);
            wanted.sort();
            wanted.dedup();
        }
        let mut pages = Vec::with_capacity(wanted.len());
        for number in wanted {
            if let Some(page) =
                partition.shelves.get(number as usize).and_then(|it| it.page.clone())
            {
                pages.push((number, page, changed.binary_search(&number).is_ok()));
            }
        }
        drop(partition);
        for number in changed {
            ids.insert_range(number * PAGE_IDS..(number + 1) * PAGE_IDS);
        }
        Ok(Snapshot { ids, is_exact, pages })
    }
}

/// Sorted.
pub(super) fn changed_pages(partition: &Partition, since: u64) -> Vec<u32> {
    let mut numbers: Vec<u32> = partition.editing.iter().map(|id| id / PAGE_IDS).collect();
    if partition.changed_at > since {
        let shelves = partition.shelves.iter().zip(0..);
        numbers.extend(shelves.filter(|it| it.0.changed_at > since).map(|it| it.1));
    }
    numbers.sort();
    numbers
}

/// Calls `visit` for the terms of a partition that a pattern may match, under its lock. `visit`
/// returns its units of work. So does this function, unless they exceed `allowance`.
pub(super) fn expand(
    index: &Index,
    partition: usize,
    pattern: &Pattern,
    allowance: usize,
    meter: &Meter<'_>,
    visit: &mut dyn FnMut(&Partition, &[u8], &Postings) -> usize,
) -> Result<Option<usize>> {
    let start = clipped(&pattern.start);
    let endless = Meter::endless();
    let mut next = (!pattern.is_void()).then(|| start.to_vec());
    let mut spent = 0;
    while let Some(first) = next.take() {
        if spent >= allowance {
            return Ok(None);
        }
        let mut units = 1;
        let locked = index.partitions[partition].read();
        let mut hopeless: Option<&[u8]> = None;
        for (term, postings) in locked.terms_from(&first).take_while(|it| it.0.starts_with(start)) {
            if units > STEP_UNITS.min(allowance - spent) {
                next = Some(term.to_vec());
                break;
            }
            let text = text_of(term);
            if hopeless.is_some_and(|start| begins_with_characters(text, start)) {
                units += 1;
                continue;
            }
            units += pattern.cost(term);
            let verdict = pattern.judge(text, &endless);
            // The last character of a clipped term may be incomplete.
            let len = verdict.err().flatten().filter(|_| term.len() < TERM_BYTES_MAX);
            hopeless = len.map(|len| &text[..len]);
            if term.len() == TERM_BYTES_MAX || verdict.is_ok() {
                units += visit(&locked, term, postings);
            }
        }
        drop(locked);
        spent += units;
        meter.spend(units)?;
    }
    Ok(Some(spent))
}

fn begins_with_characters(text: &[u8], start: &[u8]) -> bool {
    text.strip_prefix(start).is_some_and(|rest| rest.first().is_none_or(|it| it & 0xc0 != 0x80))
}

/// A union that is being collected.
#[derive(Default)]
struct Union {
    listed: Vec<u32>,
    bitmap: RoaringBitmap,
    is_inexact: bool,
}

/// The units of work to copy a bitmap, or to combine it with another.
fn bitmap_cost(bitmap: &RoaringBitmap) -> usize {
    1 + bitmap.serialized_size() / 64
}

fn postings_cost(postings: &Postings) -> usize {
    postings.ids().map_or_else(bitmap_cost, |ids| 1 + ids.len() / 8)
}

impl Union {
    /// Returns the units of work.
    fn add(&mut self, term: &[u8], postings: &Postings) -> usize {
        self.is_inexact |= term.len() == TERM_BYTES_MAX;
        match postings.ids() {
            Ok(ids) => self.listed.extend_from_slice(ids),
            // Merging a few ids into a sparse bitmap would copy all of it.
            Err(bitmap) if bitmap.len() < 1024 && !self.bitmap.is_empty() => {
                self.listed.extend(bitmap)
            }
            Err(bitmap) => self.bitmap |= bitmap,
        }
        postings_cost(postings)
    }

    fn finish(mut self) -> Selection {
        let end = self.listed.iter().max().map_or(0, |&id| id as usize + 1);
        let mut ids = if self.listed.len() * 256 > end && self.listed.len() > 64 {
            let mut bits = vec![0; end.div_ceil(8)];
            self.listed.iter().for_each(|id| bits[*id as usize / 8] |= 1 << (id % 8));
            RoaringBitmap::from_lsb0_bytes(0, &bits)
        } else {
            self.listed.sort();
            self.listed.iter().collect()
        };
        ids |= self.bitmap;
        Selection { ids, is_exact: !self.is_inexact }
    }
}

struct Selector<'a> {
    run: &'a Run<'a>,
    partition: usize,
    /// The units of work so far.
    spent: usize,
}

impl Selector<'_> {
    fn lock(&self) -> parking_lot::RwLockReadGuard<'_, Partition> {
        self.run.index.partitions[self.partition].read()
    }

    fn live(&self) -> RoaringBitmap {
        self.lock().live.clone()
    }

    fn spend(&mut self, units: usize) -> Result<()> {
        self.spent += units;
        self.run.meter.spend(units)
    }

    /// `None` if the postings cannot narrow the clause down before `spent` reaches `limit`.
    fn select(&mut self, node: &Node, limit: usize) -> Result<Option<Selection>> {
        self.spend(1)?;
        if self.spent > limit {
            return Ok(None);
        }
        let mut union = Union::default();
        let is_complete = match &node.clause {
            Clause::And(all) | Clause::Phrase(all) => return self.intersection(node, all, limit),
            Clause::Everything | Clause::Optional(_) => return self.complement(None, limit),
            Clause::Not(child) => return self.complement(Some(child), limit),
            _ => self.add(node, limit, &mut union)?,
        };
        Ok(is_complete.then(|| union.finish()))
    }

    /// Adds a clause's documents to a union. False if that takes too much work.
    fn add(&mut self, node: &Node, limit: usize, union: &mut Union) -> Result<bool> {
        let texts = self.run.matcher.text_fields();
        if matches!(node.clause, Clause::Word { .. } | Clause::Pattern(_)) {
            union.is_inexact |= node.fields & texts != texts;
        }
        match &node.clause {
            Clause::Nothing => Ok(true),
            Clause::Word { term, .. } | Clause::Missing { term, .. } => {
                self.term(*term, limit, union)
            }
            Clause::Pattern(pattern) => self.pattern(pattern, limit, union),
            Clause::Tags { terms, patterns, .. } => {
                Ok(all(terms, &mut |&term| self.term(term, limit, union))?
                    && all(patterns, &mut |pattern| self.pattern(pattern, limit, union))?)
            }
            Clause::Range { field, min, max, .. } => {
                self.numbers(*field, &(number_key(*min)..=number_key(*max)), limit, union)
            }
            Clause::Circle { field, circle } => {
                union.is_inexact = true;
                all(&circle.key_ranges(), &mut |keys| self.numbers(*field, keys, limit, union))
            }
            Clause::Within(at) => {
                let found = &self.run.ranges[*at][self.partition];
                self.spend(1 + found.len() / 8)?;
                union.listed.extend(found.iter().map(|it| it.0));
                Ok(true)
            }
            Clause::Keys(keys) => all(keys, &mut |key| self.key(key, limit, union)),
            Clause::Forms(children) | Clause::Or(children) => {
                all(children, &mut |child| self.add(child, limit, union))
            }
            _ => {
                let Some(selection) = self.select(node, limit)? else { return Ok(false) };
                union.is_inexact |= !selection.is_exact;
                union.bitmap |= selection.ids;
                Ok(true)
            }
        }
    }

    /// Keeps the list of a union from outgrowing the partition, when clauses repeat its ids.
    fn settle(&mut self, units: usize, union: &mut Union) -> Result<()> {
        if union.listed.len() > 1 << 18 {
            let Selection { ids, is_exact } = std::mem::take(union).finish();
            *union = Union { listed: Vec::new(), bitmap: ids, is_inexact: !is_exact };
        }
        self.spend(units)
    }

    fn term(&mut self, term: usize, limit: usize, union: &mut Union) -> Result<bool> {
        let term = clipped(&self.run.query.terms[term]);
        let units = match self.lock().postings(term) {
            Some(postings) if self.spent + postings_cost(postings) > limit => return Ok(false),
            Some(postings) => union.add(term, postings),
            None => 0,
        };
        self.settle(4 + units, union)?;
        Ok(self.spent <= limit)
    }

    fn pattern(&mut self, pattern: &Pattern, limit: usize, union: &mut Union) -> Result<bool> {
        let allowance = limit.saturating_sub(self.spent);
        let add = &mut |_: &Partition, term: &[u8], postings: &Postings| union.add(term, postings);
        let spent =
            expand(self.run.index, self.partition, pattern, allowance, self.run.meter, add)?;
        self.spent += spent.unwrap_or(allowance);
        self.settle(1, union)?;
        Ok(spent.is_some())
    }

    fn key(&mut self, key: &[u8], limit: usize, union: &mut Union) -> Result<bool> {
        let (partition, hash) = self.run.index.locate(key);
        if partition == self.partition {
            union.listed.extend(self.lock().find(hash, key).map(|it| it.0));
        }
        self.spend(1 + key.len() / 256)?;
        Ok(self.spent <= limit)
    }

    fn numbers(
        &mut self,
        field: usize,
        keys: &RangeInclusive<u64>,
        limit: usize,
        union: &mut Union,
    ) -> Result<bool> {
        const PER_UNIT: usize = 4;
        let mut next = (!keys.is_empty()).then_some((*keys.start(), 0));
        while let Some(first) = next.take() {
            if self.spent >= limit {
                return Ok(false);
            }
            let before = union.listed.len();
            if let Some(pairs) = self.lock().numbers.get(field) {
                let mut pairs = pairs.range(first..=(*keys.end(), u32::MAX));
                let count = PER_UNIT * STEP_UNITS.min(limit - self.spent);
                union.listed.extend(pairs.by_ref().take(count).map(|it| it.1));
                next = pairs.next().copied();
            }
            self.settle(4 + (union.listed.len() - before) / PER_UNIT, union)?;
        }
        Ok(true)
    }

    /// All documents, without those of a clause.
    fn complement(&mut self, excluded: Option<&Node>, limit: usize) -> Result<Option<Selection>> {
        let cost = bitmap_cost(&self.lock().live);
        if self.spent + cost > limit {
            return Ok(None);
        }
        self.spend(cost)?;
        let mut ids = self.live();
        if let Some(excluded) = excluded {
            match self.select(excluded, limit)? {
                Some(selection) if selection.is_exact => ids -= selection.ids,
                Some(_) => return Ok(Some(Selection { ids, is_exact: false })),
                None => return Ok(None),
            }
        }
        Ok(Some(Selection { ids, is_exact: true }))
    }

    fn intersection(
        &mut self,
        node: &Node,
        all: &[Node],
        limit: usize,
    ) -> Result<Option<Selection>> {
        let size = self.lock().live.len();
        let mut pending: Vec<&Node> = all.iter().collect();
        let mut found: Option<RoaringBitmap> = None;
        let mut is_exact = self.run.matcher.proximity(node).is_none();
        let mut allowance = FIRST_ALLOWANCE;
        loop {
            for child in std::mem::take(&mut pending) {
                let Some(selection) = self.select(child, limit.min(self.spent + allowance))? else {
                    pending.push(child);
                    continue;
                };
                is_exact &= selection.is_exact;
                let ids = match found {
                    Some(ids) => ids & selection.ids,
                    None => selection.ids,
                };
                if ids.is_empty() {
                    return Ok(Some(Selection { ids, is_exact: true }));
                }
                found = Some(ids);
            }
            let useful = MATCH_UNITS * found.as_ref().map_or(size, RoaringBitmap::len) as usize;
            if pending.is_empty() || allowance >= useful || self.spent >= limit {
                is_exact &= pending.is_empty();
                return Ok(found.map(|ids| Selection { ids, is_exact }));
            }
            allowance *= 4;
        }
    }
}

/// Whether `test` is true for all items. It ends at the first for which it is not.
fn all<T>(items: &[T], test: &mut dyn FnMut(&T) -> Result<bool>) -> Result<bool> {
    for item in items {
        if !test(item)? {
            return Ok(false);
        }
    }
    Ok(true)
}
