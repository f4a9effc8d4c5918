//! Matching and loading documents on one shard.
//!
//! A document can change between the moment at which it matches and the moment at which it is
//! loaded. Its fingerprint shows that. It is then checked against the query again, so a row's
//! values, rank and distances always belong to one version of the document.

use crate::load::Loader;
use crate::pipeline::{self, Collector, Source};
use crate::{Error, Filter, ShardResult};
use tessera_index::{Hit, Index, Order, Record, Scope, SortValue, Statistics, Top};
use tessera_slot::{Slot, SlotSet};

/// The index and the keys of one shard, as one request sees them.
pub trait Shard {
    /// The index that the request names.
    fn index(&self) -> &Index;

    /// The slots and keys that count, and the time limit.
    fn scope(&self) -> Scope<'_>;

    /// The current value of a key, if it has the index's type. A hash needs only `fields`, if they
    /// are given.
    fn load(&self, key: &[u8], fields: Option<&[Vec<u8>]>) -> Result<Option<Record>, Error>;

    /// A monotonic clock in microseconds.
    fn clock_us(&self) -> u64;

    /// The fraction of the keys that has been indexed, while the index is being built.
    fn progress(&self) -> Option<f64> {
        None
    }

    /// Whether its part is the only one. Rows before the offset of LIMIT are then not loaded.
    fn is_alone(&self) -> bool {
        false
    }

    /// The slots whose documents must be reported to [`Shard::counted`].
    fn watched_slots(&self) -> Option<&SlotSet> {
        None
    }

    /// Notes a document of a watched slot that the part counts or returns. A key may be repeated.
    fn counted(&self, _key: &[u8], _slot: Slot) {}
}

/// One query on one shard.
pub(crate) struct Scan<'a> {
    shard: &'a dyn Shard,
    loader: Loader<'a>,
    statistics: Option<&'a Statistics>,
    /// `None` if the rows need no documents.
    reading: Option<Reading>,
}

struct Reading {
    /// The fields to load of a hash, or `None` for all.
    fields: Option<Vec<Vec<u8>>>,
    filter: Option<Filter>,
}

/// The best documents that a query should yield.
#[derive(Clone, Copy)]
pub(crate) struct Best<'a> {
    /// The value that orders them, and whether the order is descending. Keys break ties.
    pub(crate) by: Option<(&'a Source, bool)>,
    pub(crate) count: usize,
    /// The number of leading documents that need no row.
    pub(crate) skip: usize,
    /// Whether the coordinator uses the number of all matches.
    pub(crate) needs_total: bool,
}

impl Best<'_> {
    /// The same order in the index, if it has one.
    pub(crate) fn order(&self) -> Option<Order> {
        match self.by {
            None => Some(Order::Key),
            Some((Source::Score, true)) => Some(Order::Score),
            Some((&Source::Stored(field), descending)) => Some(Order::Field { field, descending }),
            Some((&Source::Distance(position), descending)) => {
                Some(Order::Distance { position, descending })
            }
            Some(_) => None,
        }
    }
}

/// The outcome of loading a hit's document.
enum Loaded {
    /// The record is there if the rows need it.
    Same(Option<Record>),
    /// It still matches, with this hit.
    Changed(Record, Hit),
    Gone,
}

/// The result of one look into the index.
struct Round {
    total: u64,
    hits: Vec<Hit>,
    /// The matches in watched slots that are not among the hits.
    passed_over: Vec<Hit>,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(
        shard: &'a dyn Shard,
        loader: Loader<'a>,
        statistics: Option<&'a Statistics>,
    ) -> Result<Scan<'a>, Error> {
        let mut scan = Scan { shard, loader, statistics, reading: None };
        let Loader { definition, sources, .. } = scan.loader;
        if !sources.iter().any(Source::needs_document) {
            return Ok(scan);
        }
        let filter = Filter::of(definition)?;
        let loads_all = sources.iter().any(|source| matches!(source, Source::Everything { .. }));
        let fields = (!loads_all).then(|| {
            // The fingerprint covers all indexed fields.
            let mut fields = definition.hash_fields();
            fields.extend(filter.iter().flat_map(Filter::hash_fields).cloned());
            fields.extend(sources.iter().filter_map(|source| match source {
                Source::Document(name) => Some(name.clone()),
                _ => None,
            }));
            fields.sort();
            fields.dedup();
            fields
        });
        scan.reading = Some(Reading { fields, filter });
        Ok(scan)
    }

    fn load(&self, hit: &Hit) -> Result<Loaded, Error> {
        let Some(reading) = &self.reading else { return Ok(Loaded::Same(None)) };
        let index = self.shard.index();
        // A key's lock and the copy of its value cost about ten steps.
        self.loader.meter.work(10)?;
        self.loader.meter.loads.update(|loads| loads + 1);
        let Some(record) = self.shard.load(hit.key(), reading.fields.as_deref())? else {
            return Ok(Loaded::Gone);
        };
        if reading.filter.as_ref().is_some_and(|filter| !filter.admits(hit.key(), &record)) {
            return Ok(Loaded::Gone);
        }
        if index.fingerprint(&record) == hit.fingerprint() {
            return Ok(Loaded::Same(Some(record)));
        }
        let Loader { query, meter, .. } = self.loader;
        Ok(match index.recheck(query, self.statistics, hit.key(), &record, meter.stop)? {
            Some(hit) => Loaded::Changed(record, hit),
            None => Loaded::Gone,
        })
    }

    fn report(&self, key: &[u8], slot: Slot) {
        if self.shard.watched_slots().is_some_and(|watched| watched.contains(slot)) {
            self.shard.counted(key, slot);
        }
    }

    fn each(
        &self,
        scope: &Scope<'_>,
        visit: &mut dyn FnMut(Hit) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut outcome = Ok(());
        self.shard.index().each(self.loader.query, self.statistics, scope, &mut |hit| {
            outcome = visit(hit);
            outcome.is_ok()
        })?;
        outcome
    }

    /// Passes all matching documents to a collector.
    pub(crate) fn all(&self, mut collector: Collector<'_>) -> Result<ShardResult, Error> {
        self.each(&self.shard.scope(), &mut |hit| {
            let (record, hit) = match self.load(&hit)? {
                Loaded::Same(record) => (record, hit),
                Loaded::Changed(record, now) => (Some(record), now),
                Loaded::Gone => return Ok(()),
            };
            self.report(hit.key(), hit.slot);
            // A whole row can be far larger than the value that it is sorted by.
            if collector.skips(&|column| self.loader.value(column, &hit, record.as_ref()))? {
                return Ok(());
            }
            collector.add(self.loader.row(&hit, record.as_ref())?)
        })?;
        collector.finish()
    }

    /// The total, and rows among which the best are. The index must have their order.
    ///
    /// A document that has vanished or fallen behind leaves a gap. Another round fills the gaps
    /// with the best of the documents that have not been loaded yet.
    pub(crate) fn best(&self, best: Best<'_>) -> Result<ShardResult, Error> {
        let meter = self.loader.meter;
        let mut part = ShardResult::default();
        let mut kept = Vec::new();
        let mut seen: Vec<Vec<u8>> = Vec::new();
        let mut wanted = best.count;
        loop {
            let round = self.round(best, wanted, &seen)?;
            part.total = round.total + part.rows.len() as u64;
            part.skipped = best.skip.min(round.hits.len());
            let mut gaps = 0;
            for hit in &round.hits[part.skipped..] {
                let row = match self.load(hit)? {
                    Loaded::Same(record) => self.loader.row(hit, record.as_ref())?,
                    // The change may move a skipped document into the page.
                    _ if best.skip > 0 => {
                        part.rows.iter().for_each(|row| meter.release(row.memory()));
                        return self.best(Best { skip: 0, ..best });
                    }
                    Loaded::Changed(record, now) => {
                        gaps += usize::from(self.has_fallen(best, hit, &now));
                        self.loader.row(&now, Some(&record))?
                    }
                    Loaded::Gone => {
                        gaps += 1;
                        part.total = part.total.saturating_sub(1);
                        continue;
                    }
                };
                meter.hold(row.memory())?;
                part.rows.push(row);
                kept.push(hit.slot);
            }
            if gaps == 0 || round.hits.len() < wanted {
                let uncut = round.passed_over.iter().chain(&round.hits[..part.skipped]);
                uncut.for_each(|hit| self.report(hit.key(), hit.slot));
                part.rows.iter().zip(kept).for_each(|(row, slot)| self.report(&row.key, slot));
                return Ok(part);
            }
            seen.extend(round.hits.iter().map(|hit| hit.key().to_vec()));
            seen.sort();
            wanted = gaps;
        }
    }

    fn has_fallen(&self, best: Best<'_>, before: &Hit, now: &Hit) -> bool {
        let Some((source, descending)) = best.by else { return false };
        let value = |hit| self.loader.indexed(source, hit);
        pipeline::order(&value(now), &value(before), descending).is_gt()
    }

    /// Finds the best `count` documents whose keys are not in the sorted list `seen`.
    fn round(&self, best: Best<'_>, count: usize, seen: &[Vec<u8>]) -> Result<Round, Error> {
        let whole = self.shard.scope();
        let is_new = |key: &[u8]| {
            seen.binary_search_by(|known| known[..].cmp(key)).is_err()
                && whole.may_read.is_none_or(|may_read| may_read(key))
        };
        let scope =
            if seen.is_empty() { whole } else { Scope { may_read: Some(&is_new), ..whole } };
        let order = best.order().expect("the caller has checked the order");
        let top = Top { order, count, load: &|_| None };
        let find = |scope| self.shard.index().find(self.loader.query, self.statistics, scope, &top);
        let Some(watched) = self.shard.watched_slots().filter(|_| best.needs_total) else {
            let found = find(&scope)?;
            return Ok(Round { total: found.total, hits: found.hits, passed_over: Vec::new() });
        };

        // The index only counts what is not among the best, so watched slots are listed in full.
        let unwatched = scope.slots.combined(watched, |all, watched| all & !watched);
        let listed = scope.slots.combined(watched, |all, watched| all & watched);
        let of_unwatched = Scope { slots: &unwatched, ..scope };
        let found = find(&of_unwatched)?;
        let mut round = Round { total: found.total, hits: found.hits, passed_over: Vec::new() };
        self.each(&Scope { slots: &listed, ..scope }, &mut |mut hit| {
            hit.sort_value = self.sort_value(&top.order, &hit);
            round.total += 1;
            round.hits.push(hit);
            self.loader.meter.work(1)
        })?;
        round.hits.sort_by(|left, right| top.order.compare(left, right));
        round.passed_over = round.hits.split_off(count.min(round.hits.len()));
        Ok(round)
    }

    fn sort_value(&self, order: &Order, hit: &Hit) -> Option<SortValue> {
        match *order {
            Order::Score | Order::Key => None,
            Order::Field { field, .. } => hit.value(self.loader.definition, field),
            Order::Distance { position, .. } => {
                (*hit.distances.get(position)?).map(SortValue::Number)
            }
        }
    }
}
