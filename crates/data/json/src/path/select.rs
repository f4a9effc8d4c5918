//! The evaluation of a path, one segment after the other.

use super::expression::Test;
use super::pattern::Patterns;
use super::{Match, Matches, Place, Segment, Selector, Slice};
use crate::node::Form;
use crate::{Error, Node, Work};

/// The steps that a match costs beside the length of its place. They limit the memory of matches.
const MATCH_STEPS: usize = 8;
/// The steps of finding a name or an index.
const LOOKUP_STEPS: usize = 4;

pub(super) struct Evaluation<'d, 'w> {
    pub(super) root: Node<'d>,
    pub(super) work: &'w mut Work,
    pub(super) patterns: Patterns,
}

/// The receiver of a segment's matches.
pub(crate) trait Sink<'d> {
    /// The bytes that it takes for each match at least.
    const BYTES_EACH: usize;

    fn add(&mut self, found: Match<'d>, work: &mut Work) -> Result<(), Error>;
}

impl<'d> Sink<'d> for Matches<'d> {
    const BYTES_EACH: usize = size_of::<Match<'_>>();

    #[inline]
    fn add(&mut self, found: Match<'d>, work: &mut Work) -> Result<(), Error> {
        work.reserve(found.memory())?;
        self.push(found);
        Ok(())
    }
}

/// The position and the value that a name or an index selects.
#[inline]
fn look_up<'d>(node: Node<'d>, selector: &Selector<'_>) -> Option<(usize, Node<'d>)> {
    match *selector {
        Selector::Name(ref name) => node.member(name.as_bytes()),
        Selector::Index(index) if node.is_array() => {
            // As in Redis, and unlike in the RFC, an index before the beginning is the first value.
            let position = if index < 0 { (node.len() as i64 + index).max(0) } else { index };
            let position = usize::try_from(position).ok()?;
            Some((position, node.child(position)?))
        }
        _ => None,
    }
}

fn lookup_steps(selector: &Selector<'_>) -> usize {
    LOOKUP_STEPS + if let Selector::Name(name) = selector { name.len() / 64 } else { 0 }
}

impl<'d, 'w> Evaluation<'d, 'w> {
    #[inline]
    pub(super) fn new(root: Node<'d>, work: &'w mut Work) -> Self {
        Evaluation { root, work, patterns: Patterns::default() }
    }

    /// The values that segments select, with their places below `node`.
    pub(super) fn select(
        &mut self,
        mut node: Node<'d>,
        mut segments: &[Segment<'_>],
    ) -> Result<Matches<'d>, Error> {
        let mut place = Place::new();
        while let [segment, rest @ ..] = segments
            && segment.is_singular()
        {
            self.work.spend(lookup_steps(&segment.selector))?;
            let Some((position, child)) = look_up(node, &segment.selector) else {
                return Ok(Matches::new());
            };
            place.push(position as u32);
            (node, segments) = (child, rest);
        }
        let mut matches = Matches::from([Match { node, place }]);
        let mut held = 0;
        for segment in segments {
            if matches.is_empty() {
                break;
            }
            let before = self.work.bytes;
            self.apply(segment, std::mem::take(&mut matches), &mut matches)?;
            // The matches of the previous segment have been freed.
            let taken = before - self.work.bytes;
            self.work.bytes += std::mem::replace(&mut held, taken);
        }
        Ok(matches)
    }

    /// Applies a segment to each parent.
    pub(super) fn apply(
        &mut self,
        segment: &Segment<'_>,
        parents: Matches<'d>,
        out: &mut impl Sink<'d>,
    ) -> Result<(), Error> {
        for mut parent in parents {
            match segment.descends {
                true => self.descend(&mut parent, &segment.selector, out)?,
                false => self.children(&parent, &segment.selector, out)?,
            }
        }
        Ok(())
    }

    /// Evaluates a filter, and releases the memory of its queries.
    fn passes(&mut self, test: &Test<'_>, node: Node<'d>) -> Result<bool, Error> {
        let before = self.work.bytes;
        let passes = self.holds(test, node)?;
        self.work.bytes = before;
        Ok(passes)
    }

    /// Applies a selector to a value, and then to all values below it.
    fn descend(
        &mut self,
        at: &mut Match<'d>,
        selector: &Selector<'_>,
        out: &mut impl Sink<'d>,
    ) -> Result<(), Error> {
        self.children(at, selector, out)?;
        // A filter may descend too, so recursion would multiply the levels of the stack.
        let mut levels = vec![(0_u32..).zip(at.node.entries())];
        while let Some(level) = levels.last_mut() {
            self.work.spend(1)?;
            match level.next() {
                Some((_, (_, child))) if child.is_empty() => {}
                Some((position, (_, child))) => {
                    at.node = child;
                    at.place.push(position);
                    self.children(at, selector, out)?;
                    levels.push((0..).zip(child.entries()));
                }
                None => {
                    levels.pop();
                    at.place.pop();
                }
            }
        }
        Ok(())
    }

    fn children<S: Sink<'d>>(
        &mut self,
        parent: &Match<'d>,
        selector: &Selector<'_>,
        out: &mut S,
    ) -> Result<(), Error> {
        self.work.spend(lookup_steps(selector))?;
        let mut add = |work: &mut Work, position: usize, node| {
            let mut place = parent.place.clone();
            place.push(position as u32);
            out.add(Match { node, place }, work)?;
            work.spend(MATCH_STEPS + parent.place.len())
        };
        let values = || parent.node.entries().map(|(_, value)| value).enumerate();
        match selector {
            Selector::Name(_) | Selector::Index(_) => match look_up(parent.node, selector) {
                Some((position, node)) => add(self.work, position, node),
                None => Ok(()),
            },
            // A large value knows its length, so nothing is allocated in vain.
            Selector::All
                if let Form::Large(large) = parent.node.0
                    && large.len() * S::BYTES_EACH > self.work.bytes =>
            {
                Err(Error::Memory)
            }
            Selector::All => values().try_for_each(|(at, node)| add(self.work, at, node)),
            Selector::Slice(_) if !parent.node.is_array() => Ok(()),
            Selector::Slice(slice) => slice.positions(parent.node.len()).try_for_each(|at| {
                add(self.work, at, parent.node.child(at).expect("a slice stays in its array"))
            }),
            Selector::Filter(test) => values().try_for_each(|(at, node)| {
                if self.passes(test, node)? { add(self.work, at, node) } else { Ok(()) }
            }),
            Selector::Union(all) => all.iter().try_for_each(|it| self.children(parent, it, out)),
        }
    }
}

impl Slice {
    /// The positions in an array of this length (RFC 9535, 2.3.4.2.2).
    fn positions(&self, len: usize) -> impl Iterator<Item = usize> {
        let (len, step) = (len as i64, self.step);
        let (low, high) = if step < 0 { (-1, len - 1) } else { (0, len) };
        let bound = |index: i64| if index < 0 { len + index } else { index }.clamp(low, high);
        let (first, last) = if step < 0 { (high, low) } else { (low, high) };
        let (start, end) = (self.start.map_or(first, bound), self.end.map_or(last, bound));
        std::iter::successors(Some(start), move |at| at.checked_add(step))
            .take_while(move |&at| step > 0 && at < end || step < 0 && at > end)
            .map(|at| at as usize)
    }
}
