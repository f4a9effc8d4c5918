//! Paths: JSONPath (RFC 9535) with the additions of Redis, and Redis' legacy form.
//!
//! The legacy form is a JSONPath without its `$`. It differs in the replies of commands only.

mod expression;
mod filter;
mod pattern;
mod select;
mod syntax;

use crate::{Document, Error, Node, Work};
use expression::Test;
use select::Evaluation;
pub(crate) use select::Sink;
use smallvec::SmallVec;
use std::borrow::Cow;

/// The positions of the entries that lead from the root to a value.
pub type Place = SmallVec<u32, 4>;

/// A value that a path has selected.
#[derive(Debug, Clone)]
pub struct Match<'d> {
    /// The value.
    pub node: Node<'d>,
    /// Its place.
    pub place: Place,
}

impl Match<'_> {
    /// Its bytes in a list of matches.
    #[inline]
    pub fn memory(&self) -> usize {
        let spilled = if self.place.spilled() { self.place.capacity() } else { 0 };
        size_of::<Self>() + spilled * size_of::<u32>()
    }
}

/// The values that a path has selected, in order.
pub type Matches<'d> = SmallVec<Match<'d>, 1>;

/// A parsed path. One of up to four plain names and indexes allocates nothing.
#[derive(Debug)]
pub struct Path<'a> {
    segments: SmallVec<Segment<'a>, 4>,
    is_legacy: bool,
}

#[derive(Debug)]
struct Segment<'a> {
    /// Whether the selector also applies to all values below: `..`.
    descends: bool,
    selector: Selector<'a>,
}

#[derive(Debug)]
enum Selector<'a> {
    Name(Cow<'a, str>),
    Index(i64),
    All,
    Slice(Box<Slice>),
    Filter(Box<Test<'a>>),
    /// Several of the others.
    Union(Box<[Selector<'a>]>),
}

#[derive(Debug)]
struct Slice {
    start: Option<i64>,
    end: Option<i64>,
    step: i64,
}

/// The end of a path that can select one value at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Last<'a> {
    /// The name of a member.
    Name(&'a [u8]),
    /// An index.
    Index,
}

impl Segment<'_> {
    fn is_singular(&self) -> bool {
        !self.descends && matches!(self.selector, Selector::Name(_) | Selector::Index(_))
    }
}

impl Path<'_> {
    /// Whether it has the legacy form.
    #[inline]
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Whether it is `$` or `.`.
    #[inline]
    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Whether it has only names and indexes, and so selects one value at most.
    #[inline]
    pub fn is_singular(&self) -> bool {
        self.segments.iter().all(Segment::is_singular)
    }

    /// Shows the values that it selects, without collecting them.
    pub(crate) fn visit<'d>(
        &self,
        whole: &'d Document,
        work: &mut Work,
        sink: &mut impl Sink<'d>,
    ) -> Result<(), Error> {
        match self.segments.last() {
            Some(last) if !self.is_singular() => {
                let parents = self.parents(whole, work)?;
                Evaluation::new(whole.node(), work).apply(last, parents, sink)
            }
            _ => self.select(whole, work)?.pop().map_or(Ok(()), |only| sink.add(only, work)),
        }
    }

    /// Its last segment, if it has only names and indexes.
    pub fn last(&self) -> Option<Last<'_>> {
        match &self.segments.last()?.selector {
            _ if !self.is_singular() => None,
            Selector::Name(name) => Some(Last::Name(name.as_bytes())),
            _ => Some(Last::Index),
        }
    }

    /// The values that it selects.
    ///
    /// # Errors
    /// If that takes too much work.
    #[inline]
    pub fn select<'d>(&self, whole: &'d Document, work: &mut Work) -> Result<Matches<'d>, Error> {
        Evaluation::new(whole.node(), work).select(whole.node(), &self.segments)
    }

    /// The values that it selects without its last segment.
    ///
    /// # Errors
    /// If that takes too much work.
    pub fn parents<'d>(&self, whole: &'d Document, work: &mut Work) -> Result<Matches<'d>, Error> {
        let segments = &self.segments[..self.segments.len().saturating_sub(1)];
        Evaluation::new(whole.node(), work).select(whole.node(), segments)
    }
}

/// Drops the matches that repeat another one, or lie inside another one.
#[inline]
pub fn keep_outermost(matches: &mut Matches<'_>) {
    if matches.len() > 1 {
        matches.sort_by(|left, right| left.place.cmp(&right.place));
        matches.dedup_by(|later, earlier| later.place.starts_with(&earlier.place));
    }
}
