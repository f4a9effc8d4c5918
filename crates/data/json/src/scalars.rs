//! Replaces numbers and booleans while a path is evaluated.
//!
//! Such a change moves no other value, so the matches need not be collected and sorted. That
//! matters because a match takes 48 bytes, and a number in a document as little as one.

use crate::change::{Step, UNSHARED_BYTES};
use crate::path::Sink;
use crate::{Change, Document, Error, Limits, Match, Path, Pending, Place, Shape, Work, packed};
use smallvec::SmallVec;
use std::borrow::Cow;

/// The bytes around a value in a reply.
const FRAME_BYTES: usize = 3;

/// The new value of each match, packed. It is `null` for a match that was left alone.
#[derive(Debug, Default)]
pub(crate) struct Scalars {
    bytes: SmallVec<u8, 16>,
    len: usize,
}

impl Scalars {
    /// The values, in the order of the matches.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = Shape<'_>> {
        let mut rest = &self.bytes[..];
        (0..self.len).map(move |_| {
            let shape = packed::shape(rest);
            rest = &rest[packed::size(rest)..];
            shape
        })
    }

    fn push(&mut self, packed: &[u8]) {
        self.bytes.extend_from_slice_copy(packed);
        self.len += 1;
    }
}

/// As [`crate::prepare`], where `plan` replaces numbers or booleans with others.
///
/// # Errors
/// If `plan` fails, or a limit is exceeded.
pub(crate) fn replace_scalars<E: From<Error>>(
    document: &Document,
    path: &Path<'_>,
    limits: &Limits,
    plan: impl Fn(Shape<'_>) -> Result<Option<Shape<'static>>, E>,
) -> Result<(Option<Pending<'static>>, Scalars), E> {
    let mut replacer = Replacer {
        document,
        limits,
        plan,
        step: None,
        shared: document.node().memory(),
        results: Scalars::default(),
        failure: None,
    };
    path.visit(document, &mut limits.work(document), &mut replacer)?;
    match replacer.failure {
        Some((_, failure)) => Err(failure),
        None => Ok((replacer.step.map(Pending), replacer.results)),
    }
}

struct Replacer<'a, P, E> {
    document: &'a Document,
    limits: &'a Limits,
    plan: P,
    step: Option<Step<'static>>,
    /// The bytes of the document whose copy has not been paid for.
    shared: usize,
    results: Scalars,
    /// As in [`crate::prepare`], the failure nearest to the document's end is reported.
    failure: Option<(Place, E)>,
}

impl<'d, P, E> Sink<'d> for Replacer<'_, P, E>
where
    P: Fn(Shape<'_>) -> Result<Option<Shape<'static>>, E>,
{
    const BYTES_EACH: usize = 2 + FRAME_BYTES;

    fn add(&mut self, found: Match<'d>, work: &mut Work) -> Result<(), Error> {
        if self.failure.as_ref().is_some_and(|(place, _)| found.place <= *place) {
            return Ok(());
        }
        // A single change is made in place later, so only a second match needs a copy.
        if let Some(first) = self.step.take_if(|step| matches!(step, Step::One(..))) {
            let mut copy = self.document.clone();
            Pending(first).apply(&mut copy);
            self.step = Some(Step::Whole(copy, 0));
        }
        // A value that is selected twice changes twice.
        let (whole, target) = match &self.step {
            Some(Step::Whole(copy, _)) => (copy, copy.node().at(&found.place)),
            _ => (self.document, found.node),
        };
        let new = match (self.plan)(target.shape()) {
            Ok(Some(shape)) => Document::of(shape),
            Ok(None) => {
                self.results.push(&[packed::NULL]);
                return work.reserve(1 + "null,".len());
            }
            Err(failure) => {
                self.failure = Some((found.place, failure));
                return Ok(());
            }
        };
        if self.limits.scratch != usize::MAX {
            let copied = self.shared.min(UNSHARED_BYTES);
            self.shared -= copied;
            let growth = new.node().memory().saturating_sub(target.memory());
            let result = new.node().memory() + new.node().text_len() + FRAME_BYTES;
            work.reserve(copied + growth + result)?;
            let total = whole.node().memory().saturating_sub(self.document.node().memory());
            if total > self.limits.growth {
                return Err(Error::Growth);
            }
        }
        self.results.push(new.first_bytes());
        let change = Change::Replace(Cow::Owned(new));
        change.check_size(whole, target, self.limits)?;
        match &mut self.step {
            Some(Step::Whole(copy, _)) => change.apply(copy, &found.place),
            step => *step = Some(Step::One(found.place, change)),
        }
        Ok(())
    }
}
