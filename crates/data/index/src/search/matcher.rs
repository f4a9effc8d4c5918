//! Whether one entry satisfies a query, and its score.

use super::proximity::{Proximity, spread};
use super::score::Scoring;
use super::sieve::{Positions, Sieves};
use crate::definition::TextFields;
use crate::entry::{Entry, Occurrences, Space, View, is_stem, occurrence_weight, text_of};
use crate::error::Meter;
use crate::query::{Clause, Node, Pattern};
use crate::{Definition, Kind, Query, Scorer, Statistics};
use smallvec::SmallVec;
use std::cell::Cell;

/// The positions that one entry may collect, which a query could otherwise multiply at will.
const POSITIONS_MAX: usize = 1 << 26;

pub(super) struct Matcher<'a> {
    definition: &'a Definition,
    query: &'a Query,
    meter: &'a Meter<'a>,
    /// `None` if no scores are wanted.
    scoring: Option<Scoring<'a>>,
    /// For each text field: what an occurrence of a word counts, and one of a stem.
    weights: SmallVec<[u64; 2], 4>,
    spare_positions: Cell<Vec<u32>>,
    sieves: Sieves<'a>,
}

/// The state while one entry is matched.
struct Trial<'a> {
    view: View<'a>,
    ranges: &'a [Option<f64>],
    /// Where the clauses that have matched so far occur, if one above them has asked for that.
    positions: Vec<u32>,
    /// How far apart the words of the root's clauses are.
    spread: f64,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(
        definition: &'a Definition,
        query: &'a Query,
        statistics: Option<&'a Statistics>,
        meter: &'a Meter<'a>,
    ) -> Matcher<'a> {
        let weights = definition.fields.iter().filter_map(|field| match field.kind {
            Kind::Text { weight, .. } => {
                Some([false, true].map(|it| occurrence_weight(weight, it)))
            }
            _ => None,
        });
        let scoring = statistics.map(|statistics| Scoring::new(query, statistics));
        let spare_positions = Cell::default();
        let (weights, sieves) = (weights.collect(), Sieves::new(definition, query));
        Matcher { definition, query, meter, scoring, weights, spare_positions, sieves }
    }

    pub(super) fn wants_scores(&self) -> bool {
        self.scoring.as_ref().is_some_and(|scoring| !scoring.is_always_zero)
    }

    pub(super) fn text_fields(&self) -> TextFields {
        TextFields::MAX.checked_shr(TextFields::BITS - self.weights.len() as u32).unwrap_or(0)
    }

    /// The condition on the positions of an intersection's clauses.
    pub(super) fn proximity(&self, node: &Node) -> Option<Proximity> {
        let slop = node.slop.or(self.query.slop);
        let in_order = node.in_order.unwrap_or(self.query.in_order);
        match &node.clause {
            _ if self.definition.no_offsets || node.children().len() < 2 => None,
            Clause::Phrase(_) => Some(Proximity::Adjacent),
            Clause::And(_) if in_order => Some(Proximity::Ordered(slop.unwrap_or(u32::MAX))),
            Clause::And(_) => slop.map(Proximity::Unordered),
            _ => None,
        }
    }

    /// `None` if the entry does not match, or if the meter has stopped.
    pub(super) fn score(&self, entry: &Entry, ranges: &[Option<f64>]) -> Option<f64> {
        let positions = self.spare_positions.take();
        let mut trial = Trial { view: entry.view(), ranges, positions, spread: 1.0 };
        let sum = self.node(&self.query.root, false, &mut trial);
        let Trial { view, mut positions, spread, .. } = trial;
        positions.clear();
        self.spare_positions.set(positions);
        let sum = sum.filter(|_| self.meter.allows(2))?;
        Some(self.scoring.as_ref().map_or(0.0, |scoring| scoring.total(sum, spread, &view)))
    }

    fn node(&self, node: &Node, wants_positions: bool, trial: &mut Trial<'_>) -> Option<f64> {
        if !self.meter.allows(2) {
            return None;
        }
        let scoring = self.scoring.as_ref();
        let view = &trial.view;
        let filter = |is_met: bool| is_met.then(|| scoring.map_or(0.0, Scoring::filter));
        let score = match &node.clause {
            Clause::Nothing => None,
            Clause::Everything => Some(scoring.map_or(0.0, |it| it.constant(view))),
            Clause::Word { term, .. } => {
                let text = &self.query.terms[*term];
                let found = view.find(text)?;
                let frequency =
                    self.frequency(found, is_stem(text), node, wants_positions, trial)?;
                Some(scoring.map_or(0.0, |it| it.term(*term, frequency, &trial.view)))
            }
            Clause::Pattern(pattern) => self.pattern(pattern, node, wants_positions, trial),
            Clause::Tags { field, terms, patterns } => {
                let selected = self.sieves.select(node, view, self.meter);
                self.tags(*field, terms, among(patterns, selected.as_ref()), view)
            }
            Clause::Missing { term, .. } => filter(view.find(&self.query.terms[*term]).is_some()),
            Clause::Range { field, min, max, .. } => {
                let stored = view.values(*field);
                let is_met = stored.numbers().any(|number| *min <= number && number <= *max);
                filter(is_met && self.meter.allows(stored.cost()))
            }
            Clause::Circle { field, circle } => {
                let mut points = view.values(*field).points();
                filter(points.any(|point| circle.contains(point) || !self.meter.allows(2)))
            }
            Clause::Within(at) => filter(trial.ranges[*at].is_some()),
            Clause::Keys(keys) => filter(keys.binary_search_by(|it| it[..].cmp(view.key)).is_ok()),
            Clause::Not(child) => self.node(child, false, trial).is_none().then_some(0.0),
            Clause::Optional(child) => self.node(child, wants_positions, trial).or(Some(0.0)),
            Clause::And(_) | Clause::Phrase(_) => self.group(node, true, wants_positions, trial),
            Clause::Forms(_) | Clause::Or(_) => self.group(node, false, wants_positions, trial),
        };
        Some(score? * node.weight)
    }

    /// An intersection or a union. If it does not match, it leaves no positions behind.
    fn group(
        &self,
        node: &Node,
        needs_all: bool,
        wants_positions: bool,
        trial: &mut Trial<'_>,
    ) -> Option<f64> {
        let proximity = self.proximity(node);
        let scorer = self.scoring.as_ref().map(|_| self.query.scorer);
        let needs_spread =
            scorer.is_some_and(Scorer::uses_spread) && std::ptr::eq(node, &self.query.root);
        let compares = proximity.is_some() || needs_spread;
        let base = trial.positions.len();
        let mut lens: SmallVec<usize, 8> = SmallVec::new();
        let selected = self.sieves.select(node, &trial.view, self.meter);
        // The clauses that an intersection skips match, without a score and without positions.
        let skipped = selected.as_ref().filter(|_| needs_all);
        let skipped = skipped.map_or(0, |selected| node.children().len() - selected.len());
        let mut total: Option<f64> = (skipped > 0).then_some(0.0);
        for child in among(node.children(), selected.as_ref()) {
            let before = trial.positions.len();
            let Some(score) = self.node(child, wants_positions || compares, trial) else {
                if needs_all {
                    trial.positions.truncate(base);
                    return None;
                }
                continue;
            };
            let takes_best = !needs_all && scorer == Some(Scorer::DisMax);
            total =
                Some(total.map_or(score, |it| if takes_best { it.max(score) } else { it + score }));
            if compares {
                trial.positions[before..].sort();
                lens.push(trial.positions.len() - before);
            } else if !needs_all && !wants_positions && scorer.is_none() {
                break;
            }
        }
        if compares {
            let mut rest = &trial.positions[base..];
            let lists = lens.iter().filter_map(|&len| rest.split_off(..len));
            let mut lists: SmallVec<&[u32], 8> = lists.filter(|list| !list.is_empty()).collect();
            if needs_spread {
                trial.spread = spread(&lists, lens.len() + skipped);
            }
            total = total.filter(|_| proximity.is_none_or(|it| it.holds(&mut lists, self.meter)));
        }
        if total.is_none() || !wants_positions {
            trial.positions.truncate(base);
        }
        total
    }

    /// The weighted number of a term's occurrences, if any of them is in the node's fields. As in
    /// Redis, those in other fields count too.
    fn frequency(
        &self,
        occurrences: Occurrences<'_>,
        is_stem: bool,
        node: &Node,
        wants_positions: bool,
        trial: &mut Trial<'_>,
    ) -> Option<u64> {
        let mut frequency = 0;
        let mut is_found = false;
        for (field, position) in occurrences {
            frequency += self.weights[field][usize::from(is_stem)];
            if node.fields >> field & 1 == 1 {
                is_found = true;
                if wants_positions {
                    trial.positions.push(position);
                }
            }
        }
        if trial.positions.len() > POSITIONS_MAX {
            self.meter.give_up();
        }
        let frequency = if self.definition.no_frequencies { 1 } else { frequency };
        (self.meter.allows(occurrences.cost()) && is_found).then_some(frequency)
    }

    /// The best of the words that match.
    fn pattern(
        &self,
        pattern: &Pattern,
        node: &Node,
        wants_positions: bool,
        trial: &mut Trial<'_>,
    ) -> Option<f64> {
        let view = trial.view;
        let mut best: Option<f64> = None;
        for (term, found) in view.terms(&pattern.start) {
            if self.meter.allows(1)
                && pattern.matches(text_of(term), self.meter)
                && let Some(frequency) = self.frequency(found, false, node, wants_positions, trial)
            {
                let score =
                    self.scoring.as_ref().map_or(0.0, |it| it.expanded(term, frequency, &view));
                best = Some(best.map_or(score, |best| best.max(score)));
            }
        }
        best
    }

    fn tags<'p>(
        &self,
        field: usize,
        terms: &[usize],
        patterns: impl Iterator<Item = &'p Pattern>,
        view: &View<'_>,
    ) -> Option<f64> {
        let all = &self.query.terms;
        let scoring = self.scoring.as_ref();
        let mut total = None;
        let mut add = |score: f64| total = Some(total.unwrap_or(0.0) + score);
        let score = |term: usize| scoring.map_or(0.0, |it| it.term(term, 1, view));
        if terms.len() <= 4 {
            let found = terms.iter().filter(|&&term| view.find(&all[term]).is_some());
            found.for_each(|&term| add(score(term)));
        } else {
            for (tag, _) in view.terms(&Space::Tag(field).term(b"")) {
                if self.meter.allows(4)
                    && let Ok(at) = terms.binary_search_by(|&term| all[term][..].cmp(tag))
                {
                    add(score(terms[at]));
                }
            }
        }
        for pattern in patterns.take_while(|_| self.meter.allows(2)) {
            let is_match = |tag| self.meter.allows(1) && pattern.matches(text_of(tag), self.meter);
            if view.terms(&pattern.start).any(|it| is_match(it.0)) {
                add(scoring.map_or(0.0, |it| it.constant(view)));
            }
        }
        total
    }
}

/// The items at these positions, or all.
fn among<'i, T>(items: &'i [T], positions: Option<&'i Positions>) -> impl Iterator<Item = &'i T> {
    let count = positions.map_or(items.len(), Positions::len);
    (0..count).map(move |at| &items[positions.map_or(at, |positions| positions[at] as usize)])
}
