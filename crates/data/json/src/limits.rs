//! Limits, and the errors of this crate.
//!
//! Each limit is a function of a document's content, and not of its form in memory. A command that
//! a primary has accepted therefore passes them wherever it is replayed. The memory limits are the
//! exception, so they are never set for a replayed command.

use crate::Document;

/// The bytes of one reply at most.
pub(crate) const REPLY_BYTES_MAX: usize = 1 << 30;

/// The steps that a path may take in any document.
const STEPS_MIN: usize = 20_000_000;
/// The steps that each of very many paths of one command may take. Plain paths need fewer.
const STEPS_OF_PART: usize = 5000;
/// The steps for each byte of a large document's text.
const STEPS_PER_BYTE: usize = 16;
/// The steps that a path may take in the largest documents.
const STEPS_MAX: usize = 250_000_000;

/// The reason for a refusal. Where Redis has the error, the text is its own.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A text is no JSON.
    #[error("{0}")]
    Text(Box<str>),
    /// A path is malformed at this byte, counted from 1. The words say what may stand there.
    #[error("Error occurred at position {0}, expected one of the following: {1}")]
    Path(u32, &'static str),
    /// A path is too long, or its filters are nested too deeply.
    #[error("path is too long or too deeply nested")]
    PathSize,
    /// A regular expression is too large.
    #[error("regular expression is too large")]
    Pattern,
    /// A path takes too many steps in this document.
    #[error("path needs too much work in this document")]
    Work,
    /// A document would have too many levels.
    #[error("recursion limit exceeded")]
    Depth,
    /// A document's text would be too long.
    #[error("document would exceed the maximum size of 512 MB")]
    Size,
    /// A reply would be too long.
    #[error("reply would exceed the maximum size of 1 GB")]
    Reply,
    /// A command needs more than [`Limits::scratch`].
    #[error("not enough memory")]
    Memory,
    /// A document would grow by more than [`Limits::growth`].
    #[error("not enough memory for the document")]
    Growth,
    /// An integer result is out of range.
    #[error("numeric overflow")]
    Overflow,
    /// A result is infinite or undefined.
    #[error("result is not a number")]
    NotANumber,
}

/// The limits of a command.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The levels of arrays and objects.
    pub depth: usize,
    /// The bytes of a document's compact text.
    pub text_len: usize,
    /// Whether the work of paths is limited.
    pub counts_work: bool,
    /// The number by which the steps of each path are divided.
    pub divisor: usize,
    /// The bytes that matches, copies and the reply may take, beyond the size of the document.
    pub scratch: usize,
    /// The bytes that several changes may add to a document, beyond those of one change.
    pub growth: usize,
}

impl Limits {
    /// The limits for clients. Redis reads 127 levels. The text must fit an argument of RESTORE.
    pub const CLIENT: Limits =
        Limits { depth: 127, text_len: (512 << 20) - 1024, counts_work: true, ..Limits::STORED };
    /// The limits for files and for a primary's commands. Valkey allows 128 levels.
    pub const STORED: Limits = Limits {
        depth: 128,
        text_len: usize::MAX,
        counts_work: false,
        divisor: 1,
        scratch: usize::MAX,
        growth: usize::MAX,
    };

    /// The limits for each part of a command with so many. Together they get four times the work of
    /// one.
    pub fn shared_by(self, parts: usize) -> Limits {
        Limits { divisor: (parts / 4).max(1), ..self }
    }

    /// Leaves so many bytes less for the later parts of a command.
    pub fn note_growth(&mut self, bytes: usize) {
        if self.growth != usize::MAX {
            self.growth = self.growth.saturating_sub(bytes);
        }
    }

    /// The bytes that one command may take while it works on a document.
    #[inline]
    pub fn memory(&self, document: &Document) -> usize {
        if self.scratch == usize::MAX {
            return usize::MAX;
        }
        self.scratch.saturating_add(document.node().text_bound().max(document.node().memory()))
    }

    /// The steps and memory that the paths of one command may take in a document.
    #[inline]
    pub fn work(&self, document: &Document) -> Work {
        if !self.counts_work {
            return Work::of_steps(usize::MAX);
        }
        let steps = (document.node().text_bound() * STEPS_PER_BYTE).clamp(STEPS_MIN, STEPS_MAX);
        let steps =
            if self.divisor == 1 { steps } else { (steps / self.divisor).max(STEPS_OF_PART) };
        Work { steps, bytes: self.memory(document) }
    }
}

/// The steps and memory that paths may still take.
#[derive(Debug)]
pub struct Work {
    /// A step is about the work of looking at one value.
    steps: usize,
    pub(crate) bytes: usize,
}

impl Work {
    /// A budget of steps, with unlimited memory.
    #[inline]
    pub fn of_steps(steps: usize) -> Work {
        Work { steps, bytes: usize::MAX }
    }

    /// The memory that is left, in bytes.
    #[inline]
    pub fn bytes_left(&self) -> usize {
        self.bytes
    }

    /// Takes memory away, before it is allocated.
    #[inline]
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or(Error::Memory)?;
        Ok(())
    }

    /// Takes steps away.
    ///
    /// # Errors
    /// If there are not as many left.
    #[inline]
    pub fn spend(&mut self, steps: usize) -> Result<(), Error> {
        self.steps = self.steps.checked_sub(steps).ok_or(Error::Work)?;
        Ok(())
    }
}
