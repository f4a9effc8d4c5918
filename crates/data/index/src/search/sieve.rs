//! The few clauses of a wide union or intersection that concern a document.
//!
//! Trying every clause on every candidate would take the product of their numbers. So each clause
//! names its *triggers*: terms or values, of which a document needs one to make a difference to it.
//! A sieve looks up the document's own terms and values among these.

use crate::entry::{View, text_of};
use crate::error::Meter;
use crate::index::partition::number_key;
use crate::query::{Clause, Node, Pattern};
use crate::{Definition, Kind, Query};
use foldhash::HashMap;
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// With fewer triggers it is quicker to try all clauses.
const TRIGGERS_MIN: usize = 24;
/// The clauses that are visited to build the sieves of one query. Nested groups repeat them.
const VISITS_MAX: usize = 1 << 20;
/// Trying a clause takes as long as looking up so many terms of a document.
const LOOKUPS_PER_CLAUSE: usize = 8;
/// The bytes in which one query remembers which patterns match which terms.
const MEMO_BYTES_MAX: usize = 16 << 20;

/// The positions of clauses.
pub(super) type Positions = SmallVec<u32, 4>;

enum Trigger<'a> {
    Term(&'a [u8]),
    Pattern(&'a Pattern),
    /// A field, and the keys of numbers or points.
    Values(usize, RangeInclusive<u64>),
}

/// The sieves of a query, by the addresses of their nodes.
pub(super) struct Sieves<'a> {
    definition: &'a Definition,
    by_node: HashMap<*const Node, Sieve<'a>>,
    memo_bytes: Cell<usize>,
}

#[derive(Default)]
struct Sieve<'a> {
    triggers: usize,
    /// The clauses without triggers.
    always: Positions,
    terms: HashMap<&'a [u8], Positions>,
    /// By the bytes with which their terms begin, and the lengths of those in ascending order.
    patterns: HashMap<&'a [u8], Vec<(&'a Pattern, u32)>>,
    lengths: Vec<usize>,
    /// The clauses whose patterns match a term.
    memo: RefCell<HashMap<Box<[u8]>, Positions>>,
    /// By field, sorted by their starts.
    ranges: BTreeMap<usize, Vec<Range>>,
}

struct Range {
    keys: RangeInclusive<u64>,
    clause: u32,
    /// The nearest earlier range that ends later.
    longer: Option<usize>,
}

impl<'a> Sieves<'a> {
    pub(super) fn new(definition: &'a Definition, query: &'a Query) -> Sieves<'a> {
        let mut builder = Builder { query, uses: HashMap::default(), visits: 0 };
        let mut pending = vec![&query.root];
        let mut nodes = Vec::new();
        while let Some(node) = pending.pop() {
            pending.extend(node.children());
            nodes.push(node);
        }
        let mut by_node = HashMap::default();
        let size = |node: &&Node| match &node.clause {
            Clause::Tags { patterns, .. } => 1 + patterns.len(),
            _ => 1,
        };
        if nodes.iter().map(size).sum::<usize>() >= TRIGGERS_MIN {
            query.terms.iter().for_each(|term| *builder.uses.entry(term).or_default() += 1);
            let sieve = |node: &'a Node| Some((std::ptr::from_ref(node), builder.sieve(node)?));
            by_node.extend(nodes.into_iter().filter_map(sieve));
        }
        Sieves { definition, by_node, memo_bytes: Cell::new(0) }
    }

    /// The children of a group, or the patterns of a list of tags, that must be tried, in order.
    /// `None`: all. The others do not match, or in an intersection they match and add nothing.
    #[inline]
    pub(super) fn select(
        &self,
        node: &Node,
        view: &View<'_>,
        meter: &Meter<'_>,
    ) -> Option<Positions> {
        let sieve = self.by_node.get(&std::ptr::from_ref(node))?;
        let is_worthwhile =
            view.len() <= LOOKUPS_PER_CLAUSE * sieve.triggers || !sieve.patterns.is_empty();
        is_worthwhile.then(|| self.sift(sieve, view, meter))
    }

    fn sift(&self, sieve: &Sieve<'_>, view: &View<'_>, meter: &Meter<'_>) -> Positions {
        let mut found = sieve.always.clone();
        if !(sieve.terms.is_empty() && sieve.patterns.is_empty()) {
            for (term, _) in view.terms(b"").take_while(|_| meter.allows(1)) {
                found.extend(sieve.terms.get(term).into_iter().flatten().copied());
                if !sieve.patterns.is_empty() {
                    self.add_patterns(sieve, term, meter, &mut found);
                }
                tidy(&mut found);
            }
        }
        for (field, stored) in view.all_values() {
            let Some(ranges) = sieve.ranges.get(&field) else { continue };
            let mut add = |key| add_ranges(ranges, key, meter, &mut found);
            match self.definition.fields[field].kind {
                Kind::Geo => stored.points().for_each(|point| add(point.key())),
                _ => stored.numbers().for_each(|number| add(number_key(number))),
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    fn add_patterns(
        &self,
        sieve: &Sieve<'_>,
        term: &[u8],
        meter: &Meter<'_>,
        found: &mut Positions,
    ) {
        if let Some(known) = sieve.memo.borrow().get(term) {
            return found.extend_from_slice_copy(known);
        }
        let starts = sieve.lengths.iter().map_while(|&len| term.get(..len));
        let patterns = starts.filter_map(|start| sieve.patterns.get(start)).flatten();
        let (mut own, mut tried) = (Positions::new(), 0);
        for (pattern, clause) in patterns.take_while(|_| meter.allows(1)) {
            tried += 1;
            own.extend(pattern.matches(text_of(term), meter).then_some(*clause));
        }
        found.extend_from_slice_copy(&own);
        let bytes = self.memo_bytes.get() + 64 + term.len() + size_of_val(&own[..]);
        if tried > 1 && bytes <= MEMO_BYTES_MAX {
            self.memo_bytes.set(bytes);
            sieve.memo.borrow_mut().insert(term.into(), own);
        }
    }
}

/// Removes repetitions from a list that has grown far beyond the most clauses of a query.
fn tidy(found: &mut Positions) {
    if found.len() > 1 << 18 {
        found.sort_unstable();
        found.dedup();
    }
}

/// Adds the clauses whose ranges have a key.
fn add_ranges(ranges: &[Range], key: u64, meter: &Meter<'_>, found: &mut Positions) {
    let mut next = ranges.partition_point(|range| *range.keys.start() <= key).checked_sub(1);
    while let Some(at) = next.filter(|_| meter.allows(1)) {
        let range = &ranges[at];
        let has_key = key <= *range.keys.end();
        found.extend(has_key.then_some(range.clause));
        next = if has_key { at.checked_sub(1) } else { range.longer };
    }
    tidy(found);
}

struct Builder<'a> {
    query: &'a Query,
    /// How often the query has each term.
    uses: HashMap<&'a [u8], usize>,
    visits: usize,
}

impl<'a> Builder<'a> {
    fn sieve(&mut self, node: &'a Node) -> Option<Sieve<'a>> {
        let lists: Vec<Option<Vec<Trigger<'a>>>> = match &node.clause {
            Clause::Or(children) => children.iter().map(|child| self.triggers(child)).collect(),
            Clause::And(children) => {
                let of_lenient = |child: &'a Node| match &child.clause {
                    Clause::Not(inner) | Clause::Optional(inner) => self.triggers(inner),
                    _ => None,
                };
                children.iter().map(of_lenient).collect()
            }
            Clause::Tags { patterns, .. } => {
                patterns.iter().map(|pattern| Some(vec![Trigger::Pattern(pattern)])).collect()
            }
            _ => return None,
        };
        let triggers = lists.iter().flatten().map(Vec::len).sum();
        if triggers < TRIGGERS_MIN || lists.iter().flatten().count() < 2 {
            return None;
        }
        let mut sieve = Sieve { triggers, ..Sieve::default() };
        for (list, clause) in lists.into_iter().zip(0..) {
            sieve.always.extend(list.is_none().then_some(clause));
            list.into_iter().flatten().for_each(|trigger| sieve.add(trigger, clause));
        }
        sieve.finish();
        Some(sieve)
    }

    /// A document needs one of these to match a node. `None`: it may match without.
    fn triggers(&mut self, node: &'a Node) -> Option<Vec<Trigger<'a>>> {
        self.visits += 1;
        if self.visits > VISITS_MAX {
            return None;
        }
        let query = self.query;
        let term = |at: &usize| Trigger::Term(&query.terms[*at]);
        Some(match &node.clause {
            Clause::Nothing => Vec::new(),
            Clause::Word { term: at, .. } | Clause::Missing { term: at, .. } => vec![term(at)],
            Clause::Pattern(pattern) => vec![Trigger::Pattern(pattern)],
            Clause::Tags { terms, patterns, .. } => {
                self.visits += terms.len() + patterns.len();
                terms.iter().map(term).chain(patterns.iter().map(Trigger::Pattern)).collect()
            }
            Clause::Range { field, min, max, .. } => {
                vec![Trigger::Values(*field, number_key(*min)..=number_key(*max))]
            }
            Clause::Circle { field, circle } => {
                let ranges = circle.key_ranges();
                self.visits += ranges.len();
                ranges.into_iter().map(|keys| Trigger::Values(*field, keys)).collect()
            }
            Clause::Forms(children) | Clause::Or(children) => {
                let lists: Option<Vec<_>> = children.iter().map(|it| self.triggers(it)).collect();
                lists?.into_iter().flatten().collect()
            }
            // Any clause would do. The best is one that few others of the query share.
            Clause::And(children) | Clause::Phrase(children) => {
                let lists: Vec<_> = children.iter().filter_map(|it| self.triggers(it)).collect();
                lists.into_iter().min_by_key(|list| self.breadth(list))?
            }
            Clause::Everything
            | Clause::Within(_)
            | Clause::Keys(_)
            | Clause::Not(_)
            | Clause::Optional(_) => return None,
        })
    }

    /// A guess at how often some triggers are pulled in vain.
    fn breadth(&self, list: &[Trigger<'_>]) -> usize {
        let of_one = |trigger: &Trigger<'_>| match trigger {
            Trigger::Term(term) => self.uses[term],
            Trigger::Values(_, keys) if keys.start() == keys.end() => 2,
            Trigger::Values(..) | Trigger::Pattern(_) => 8,
        };
        list.iter().map(of_one).sum()
    }
}

impl<'a> Sieve<'a> {
    fn add(&mut self, trigger: Trigger<'a>, clause: u32) {
        match trigger {
            Trigger::Term(term) => self.terms.entry(term).or_default().push(clause),
            Trigger::Pattern(it) => self.patterns.entry(&it.start).or_default().push((it, clause)),
            Trigger::Values(field, keys) => {
                self.ranges.entry(field).or_default().push(Range { keys, clause, longer: None });
            }
        }
    }

    fn finish(&mut self) {
        self.lengths = self.patterns.keys().map(|start| start.len()).collect();
        self.lengths.sort_unstable();
        self.lengths.dedup();
        for ranges in self.ranges.values_mut() {
            ranges.sort_by_key(|range| *range.keys.start());
            for at in 1..ranges.len() {
                let mut earlier = std::iter::successors(Some(at - 1), |&it| ranges[it].longer);
                let longer = earlier.find(|&it| ranges[it].keys.end() > ranges[at].keys.end());
                ranges[at].longer = longer;
            }
        }
    }
}
