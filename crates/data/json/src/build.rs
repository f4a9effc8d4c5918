//! Builds a document of the values that a parser finds.
//!
//! All open arrays and objects lie in one buffer. One that turns out to be large moves into chunks
//! when it is closed, and leaves a link.

use crate::document::Owned;
use crate::large::{Large, SeenNames};
use crate::node::Run;
use crate::packed::{self, HEADER, LINK, PACKED_MAX};
use crate::{Digits, Document, Error, Number, Precision, Shape};
use triomphe::Arc;

/// The bytes of an open array that stay in the buffer at most.
const BUFFERED_MAX: usize = 32 << 10;

pub(crate) struct Builder {
    bytes: Vec<u8>,
    links: Vec<Document>,
    /// The levels that may still be opened.
    levels: usize,
}

/// An array or object that is not closed yet.
pub(crate) struct Open {
    is_object: bool,
    start: usize,
    links: usize,
    /// The first values of a long array, which have left the buffer.
    spilled: Option<Box<Large>>,
}

impl Builder {
    pub(crate) fn new(input_len: usize, levels: usize) -> Builder {
        let bytes = Vec::with_capacity((input_len + HEADER).min(4 * PACKED_MAX));
        Builder { bytes, links: Vec::new(), levels }
    }

    pub(crate) fn null(&mut self) {
        self.bytes.push(packed::NULL);
    }

    pub(crate) fn boolean(&mut self, value: bool) {
        self.bytes.push(if value { packed::TRUE } else { packed::FALSE });
    }

    pub(crate) fn number(&mut self, number: Number) {
        packed::put_number(&mut self.bytes, number);
    }

    pub(crate) fn name(&mut self, name: &str) {
        self.bytes.extend_from_slice(&packed::string_header(name.len()));
        self.bytes.extend_from_slice(name.as_bytes());
    }

    pub(crate) fn string(&mut self, text: &str) {
        if text.len() <= PACKED_MAX - HEADER {
            return self.name(text);
        }
        self.link(Owned::String(text.as_bytes().into()));
    }

    fn link(&mut self, value: Owned) {
        self.bytes.push(LINK);
        self.links.push(Document(value));
    }

    pub(crate) fn open(&mut self, is_object: bool) -> Result<Open, Error> {
        self.levels = self.levels.checked_sub(1).ok_or(Error::Depth)?;
        let open =
            Open { is_object, start: self.bytes.len(), links: self.links.len(), spilled: None };
        self.bytes.extend([0; HEADER]);
        Ok(open)
    }

    fn run(&self, open: &Open) -> Run<'_> {
        Run::new(open.is_object, &self.bytes[open.start + HEADER..], &self.links[open.links..])
    }

    /// Rounds the values of an open array, if all are numbers. Returns `None` if one is too large.
    pub(crate) fn narrow(
        &mut self,
        open: &Open,
        precision: Precision,
        digits: Digits,
    ) -> Option<()> {
        let floats = self.run(open).map(|(_, value)| match value.shape() {
            Shape::Number(number) => Some(number.float()),
            _ => None,
        });
        if let Some(floats) = floats.collect::<Option<Vec<f64>>>() {
            self.bytes.truncate(open.start + HEADER);
            for float in floats {
                self.number(Number::Float(precision.narrow(float, digits)?));
            }
        }
        Some(())
    }

    /// Moves the values of a long open array into chunks, so that it is never in memory twice.
    #[inline]
    pub(crate) fn spill(&mut self, open: &mut Open) {
        if self.bytes.len() - open.start > BUFFERED_MAX {
            open.spilled = Some(self.take_values(open));
        }
    }

    #[cold]
    fn take_values(&mut self, open: &mut Open) -> Box<Large> {
        let mut large = open.spilled.take().unwrap_or_default();
        self.run(open).for_each(|(name, value)| large.push(name, value));
        self.bytes.truncate(open.start + HEADER);
        self.links.truncate(open.links);
        large
    }

    pub(crate) fn close(&mut self, mut open: Open) {
        self.levels += 1;
        if open.spilled.is_some() {
            let large = self.take_values(&mut open);
            self.bytes.truncate(open.start);
            return self.link(Owned::Large(Arc::new(*large)));
        }
        let run = self.run(&open);
        let is_small = run.links.is_empty() && HEADER + run.bytes.len() <= PACKED_MAX;
        if is_small && !(open.is_object && repeats_a_name(&run)) {
            let header = packed::header(open.is_object, run.bytes.len());
            self.bytes[open.start..][..HEADER].copy_from_slice(&header);
            return;
        }
        let large = Large::of(open.is_object, run.clone().count(), run);
        self.bytes.truncate(open.start);
        self.links.truncate(open.links);
        match large.packed(PACKED_MAX) {
            Some(bytes) => self.bytes.extend(bytes),
            None => self.link(Owned::Large(Arc::new(large))),
        }
    }

    /// The one value that was built.
    pub(crate) fn finish(mut self) -> Document {
        self.links.pop().unwrap_or_else(|| {
            packed::fit(&mut self.bytes);
            Document(Owned::Packed(self.bytes))
        })
    }
}

/// Whether two members of a small object have the same name.
fn repeats_a_name(run: &Run<'_>) -> bool {
    let mut seen = SeenNames::default();
    run.clone().enumerate().any(|(position, (name, _))| {
        seen.add(name) && run.clone().member(name).is_some_and(|(first, _)| first < position)
    })
}
