//! Reading a command's arguments.

use crate::Error;
use crate::error::shown;
use tessera_collections::parse_double;
pub(crate) use tessera_index::parse_integer as integer;

const MISSING: &str = "Expected an argument, but none provided";
const MALFORMED: &str = "Could not convert argument to expected type";
const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

/// The arguments that have not been read yet. Methods take the option's name for their errors.
#[derive(Clone, Copy)]
pub(crate) struct Args<'a> {
    all: &'a [&'a [u8]],
    position: usize,
}

impl<'a> Args<'a> {
    pub(crate) fn new(all: &'a [&'a [u8]]) -> Args<'a> {
        Args { all, position: 0 }
    }

    pub(crate) fn rest(&self) -> &'a [&'a [u8]] {
        &self.all[self.position..]
    }

    pub(crate) fn peek(&self) -> Option<&'a [u8]> {
        self.rest().first().copied()
    }

    pub(crate) fn next(&mut self) -> Option<&'a [u8]> {
        let arg = self.peek()?;
        self.position += 1;
        Some(arg)
    }

    /// Skips the next argument if it is this keyword.
    pub(crate) fn eat(&mut self, keyword: &str) -> bool {
        let matches = self.peek().is_some_and(|arg| is(arg, keyword));
        self.position += usize::from(matches);
        matches
    }

    /// Fails if the next argument is one of these keywords.
    pub(crate) fn refuse(&self, keywords: &[&str]) -> Result<(), Error> {
        match keywords.iter().find(|keyword| self.peek().is_some_and(|arg| is(arg, keyword))) {
            Some(keyword) => Err(Error::unsupported(keyword)),
            None => Ok(()),
        }
    }

    pub(crate) fn text(&mut self, option: &str) -> Result<&'a [u8], Error> {
        self.next().ok_or_else(|| bad(option, MISSING))
    }

    pub(crate) fn integer(&mut self, option: &str) -> Result<i64, Error> {
        integer(self.text(option)?).ok_or_else(|| bad(option, MALFORMED))
    }

    /// An integer that is at least `min`.
    pub(crate) fn at_least(&mut self, min: usize, option: &str) -> Result<usize, Error> {
        match usize::try_from(self.integer(option)?) {
            Ok(number) if number >= min => Ok(number),
            _ => Err(bad(option, OUT_OF_BOUNDS)),
        }
    }

    pub(crate) fn count(&mut self, option: &str) -> Result<usize, Error> {
        self.at_least(0, option)
    }

    pub(crate) fn number(&mut self, option: &str) -> Result<f64, Error> {
        parse_double(self.text(option)?).ok_or_else(|| bad(option, MALFORMED))
    }

    /// The next `count` arguments.
    pub(crate) fn take(&mut self, count: usize, option: &str) -> Result<Args<'a>, Error> {
        let taken = self.rest().get(..count).ok_or_else(|| bad(option, MISSING))?;
        self.position += count;
        Ok(Args::new(taken))
    }

    /// A count, and so many arguments.
    pub(crate) fn list(&mut self, option: &str) -> Result<Args<'a>, Error> {
        let count = self.count(option)?;
        self.take(count, option)
    }

    /// The error for the next argument, which `place` does not know.
    pub(crate) fn unknown(&self, place: &str) -> Error {
        let arg = shown(self.peek().unwrap_or_default());
        Error::new(format!("Unknown argument `{arg}` at position {} for {place}", self.position))
    }

    /// Fails if an argument is left.
    pub(crate) fn end(&self, place: &str) -> Result<(), Error> {
        if self.peek().is_some() { Err(self.unknown(place)) } else { Ok(()) }
    }
}

/// Whether an argument is this keyword, in any case.
pub(crate) fn is(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

/// A property's name without its optional `@`.
pub(crate) fn property(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"@").unwrap_or(text)
}

/// The error for a command line with too few or too many arguments.
pub(crate) fn wrong_arity(args: &[&[u8]]) -> Error {
    let command = shown(args.first().copied().unwrap_or_default()).to_ascii_lowercase();
    Error::new(format!("ERR wrong number of arguments for '{command}' command"))
}

fn bad(option: &str, reason: &str) -> Error {
    Error::new(format!("Bad arguments for {option}: {reason}"))
}
