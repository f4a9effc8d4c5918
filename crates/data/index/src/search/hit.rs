//! The results of a query, and their order.

use crate::entry::Entry;
use crate::{Definition, Field, Kind, Query, Record};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::cmp::Ordering;
use tessera_slot::Slot;

/// A document that matches, as it was at that moment.
#[derive(Debug, Clone)]
pub struct Hit {
    pub(crate) entry: Entry,
    /// The slot of its key.
    pub slot: Slot,
    /// Its score, or 0 if none was asked for.
    pub score: f64,
    /// Its field or distance, if [`Index::find`](crate::Index::find) has sorted by one.
    pub sort_value: Option<SortValue>,
    /// Its distances, in the order of [`Query::distance_names`].
    pub distances: SmallVec<Option<f64>, 1>,
}

impl Hit {
    /// Its key.
    pub fn key(&self) -> &[u8] {
        self.entry.key()
    }

    /// A hash of its indexed values, as [`Index::fingerprint`](crate::Index::fingerprint) gives it.
    pub fn fingerprint(&self) -> u64 {
        self.entry.fingerprint()
    }

    /// The first value of a field that [is stored](Field::is_stored).
    pub fn value(&self, definition: &Definition, field: usize) -> Option<SortValue> {
        stored(&self.entry, field, definition.fields.get(field)?).map(Rank::to_value)
    }
}

pub(super) fn stored<'a>(entry: &'a Entry, at: usize, field: &Field) -> Option<Rank<'a>> {
    let values = entry.view().values(at);
    match field.kind {
        Kind::Numeric => values.numbers().next().map(Rank::Number),
        _ if field.sortable => values.text().map(Rank::Text),
        _ => None,
    }
}

/// A hit that has not been copied yet.
#[derive(Clone, Copy)]
pub(super) struct Match<'a> {
    pub(super) query: &'a Query,
    /// The id of its vectors.
    pub(super) id: u32,
    pub(super) entry: &'a Entry,
    pub(super) slot: Slot,
    pub(super) score: f64,
    pub(super) ranges: &'a [Option<f64>],
    pub(super) knn: Option<f64>,
}

impl Match<'_> {
    pub(super) fn distance(&self, position: usize) -> Option<f64> {
        let range = self.query.ranges.iter().position(|probe| probe.position == Some(position));
        range.map_or(self.knn, |at| self.ranges[at])
    }

    pub(super) fn to_hit(self) -> Hit {
        let mut distances = SmallVec::new();
        distances.extend((0..self.query.distance_names.len()).map(|at| self.distance(at)));
        let Match { slot, score, .. } = self;
        Hit { entry: self.entry.clone(), slot, score, sort_value: None, distances }
    }
}

/// A value by which hits are sorted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum SortValue {
    /// A number or a distance.
    Number(f64),
    /// A string, which is compared as bytes.
    Text(Vec<u8>),
}

impl SortValue {
    /// The ascending order. Numbers come before strings.
    pub fn compare(&self, other: &SortValue) -> Ordering {
        self.rank().compare(other.rank())
    }

    pub(super) fn rank(&self) -> Rank<'_> {
        match self {
            SortValue::Number(number) => Rank::Number(*number),
            SortValue::Text(text) => Rank::Text(text),
        }
    }
}

/// A borrowed [`SortValue`].
#[derive(Clone, Copy)]
pub(super) enum Rank<'a> {
    Number(f64),
    Text(&'a [u8]),
}

impl Rank<'_> {
    fn compare(self, other: Rank<'_>) -> Ordering {
        match (self, other) {
            (Rank::Number(a), Rank::Number(b)) => (a + 0.0).total_cmp(&(b + 0.0)),
            (Rank::Text(a), Rank::Text(b)) => a.cmp(b),
            (Rank::Number(_), Rank::Text(_)) => Ordering::Less,
            (Rank::Text(_), Rank::Number(_)) => Ordering::Greater,
        }
    }

    pub(super) fn to_value(self) -> SortValue {
        match self {
            Rank::Number(number) => SortValue::Number(number),
            Rank::Text(text) => SortValue::Text(text.to_vec()),
        }
    }
}

/// The order of hits. Those without a value come last in both directions. Ties are broken by key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The highest score first.
    Score,
    /// By key alone.
    Key,
    /// By the first value of a field.
    Field {
        /// Its position in the schema.
        field: usize,
        /// Whether the largest comes first.
        descending: bool,
    },
    /// By a distance.
    Distance {
        /// Its position in [`Query::distance_names`].
        position: usize,
        /// Whether the largest comes first.
        descending: bool,
    },
}

impl Order {
    /// `Less` if `left` comes first. Both must have their sort values.
    pub fn compare(self, left: &Hit, right: &Hit) -> Ordering {
        self.compare_ranks(self.rank(left), self.rank(right))
            .then_with(|| left.key().cmp(right.key()))
    }

    /// The sort value of a hit that was made from this record.
    pub fn value(self, definition: &Definition, hit: &Hit, record: &Record) -> Option<SortValue> {
        match self {
            Order::Score | Order::Key => None,
            Order::Field { field, .. } => definition.sort_value(field, record),
            Order::Distance { position, .. } => {
                (*hit.distances.get(position)?).map(SortValue::Number)
            }
        }
    }

    pub(super) fn rank(self, hit: &Hit) -> Option<Rank<'_>> {
        match self {
            Order::Score => Some(Rank::Number(hit.score)),
            Order::Key => None,
            _ => hit.sort_value.as_ref().map(SortValue::rank),
        }
    }

    pub(super) fn compare_ranks(self, left: Option<Rank<'_>>, right: Option<Rank<'_>>) -> Ordering {
        let descending = match self {
            Order::Score | Order::Key => true,
            Order::Field { descending, .. } | Order::Distance { descending, .. } => descending,
        };
        match (left, right) {
            (Some(left), Some(right)) if descending => right.compare(left),
            (Some(left), Some(right)) => left.compare(right),
            _ => left.is_none().cmp(&right.is_none()),
        }
    }
}
