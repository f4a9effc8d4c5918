//! Reads the words of a command: in order with [`Words`], or by keyword wherever it stands.

use std::marker::PhantomData;

/// The reason in [`Grammar::bad_argument`] if no word is left.
pub const MISSING: &str = "Expected an argument, but none provided";
/// The reason if a word is not a number of the right kind.
pub const MALFORMED: &str = "Could not convert argument to expected type";
/// The reason if a number is too small or too large.
pub const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

/// Whether a word is this keyword, in any case.
#[inline]
pub fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// The position of the first word that is the keyword.
pub fn position(words: &[&[u8]], keyword: &str) -> Option<usize> {
    words.iter().position(|word| is(word, keyword))
}

/// Whether any word is the keyword.
pub fn has(words: &[&[u8]], keyword: &str) -> bool {
    position(words, keyword).is_some()
}

/// The words that follow the first one that is the keyword.
pub fn after<'a, 'b>(words: &'a [&'b [u8]], keyword: &str) -> Option<&'a [&'b [u8]]> {
    position(words, keyword).map(|at| &words[at + 1..])
}

/// An error type with the texts of Redis' search module, and the numbers that its commands accept.
pub trait Grammar: Sized {
    /// The error with this text.
    fn error(text: String) -> Self;

    /// Parses an integer.
    fn integer(word: &[u8]) -> Option<i64>;

    /// Parses a floating-point number.
    fn number(word: &[u8]) -> Option<f64>;

    /// Parses a count, or returns the reason why the word is none.
    fn count(word: &[u8]) -> Result<usize, &'static str> {
        usize::try_from(Self::integer(word).ok_or(MALFORMED)?).map_err(|_| OUT_OF_BOUNDS)
    }

    /// The error for the value of an option.
    fn bad_argument(option: &str, reason: &str) -> Self {
        Self::error(format!("Bad arguments for {option}: {reason}"))
    }
}

/// A cursor over words. Without a [`Grammar`], it leaves numbers and errors to its caller.
pub struct Words<'a, E = ()> {
    all: &'a [&'a [u8]],
    position: usize,
    grammar: PhantomData<fn() -> E>,
}

impl<E> Clone for Words<'_, E> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<E> Copy for Words<'_, E> {}

impl<'a, E> Words<'a, E> {
    /// A cursor at the first word.
    pub fn new(all: &'a [&'a [u8]]) -> Self {
        Words { all, position: 0, grammar: PhantomData }
    }

    /// The words that have not been read yet.
    pub fn rest(&self) -> &'a [&'a [u8]] {
        &self.all[self.position..]
    }

    /// The next word, which stays unread.
    pub fn peek(&self) -> Option<&'a [u8]> {
        self.all.get(self.position).copied()
    }

    /// Reads the next word.
    #[allow(clippy::should_implement_trait, reason = "`Iterator` would hide `count` and `take`")]
    pub fn next(&mut self) -> Option<&'a [u8]> {
        self.peek().inspect(|_| self.position += 1)
    }

    /// Reads the next `count` words, if there are so many.
    pub fn next_many(&mut self, count: usize) -> Option<&'a [&'a [u8]]> {
        self.rest().get(..count).inspect(|_| self.position += count)
    }

    /// Skips the next word if it is this keyword.
    pub fn eat(&mut self, keyword: &str) -> bool {
        self.peek().is_some_and(|word| is(word, keyword)) && self.next().is_some()
    }
}

/// These methods take the name of an option or a place for their errors.
impl<'a, E: Grammar> Words<'a, E> {
    /// Reads any word.
    pub fn text(&mut self, option: &str) -> Result<&'a [u8], E> {
        self.next().ok_or_else(|| E::bad_argument(option, MISSING))
    }

    /// Reads an integer.
    pub fn integer(&mut self, option: &str) -> Result<i64, E> {
        E::integer(self.text(option)?).ok_or_else(|| E::bad_argument(option, MALFORMED))
    }

    /// Reads a floating-point number.
    pub fn number(&mut self, option: &str) -> Result<f64, E> {
        E::number(self.text(option)?).ok_or_else(|| E::bad_argument(option, MALFORMED))
    }

    /// Reads a count.
    pub fn count(&mut self, option: &str) -> Result<usize, E> {
        E::count(self.text(option)?).map_err(|reason| E::bad_argument(option, reason))
    }

    /// Reads a count of at least `min`.
    pub fn at_least(&mut self, min: usize, option: &str) -> Result<usize, E> {
        let count = self.count(option)?;
        if count >= min { Ok(count) } else { Err(E::bad_argument(option, OUT_OF_BOUNDS)) }
    }

    /// Reads `count` words.
    pub fn take(&mut self, count: usize, option: &str) -> Result<Self, E> {
        self.next_many(count).map(Words::new).ok_or_else(|| E::bad_argument(option, MISSING))
    }

    /// Reads a count, and so many words.
    pub fn list(&mut self, option: &str) -> Result<Self, E> {
        let count = self.count(option)?;
        self.take(count, option)
    }

    /// Fails if the next word is one of these keywords, which only Redis supports.
    pub fn refuse(&self, keywords: &[&str]) -> Result<(), E> {
        match keywords.iter().find(|keyword| self.peek().is_some_and(|word| is(word, keyword))) {
            Some(keyword) => Err(E::error(format!("{keyword} is not supported"))),
            None => Ok(()),
        }
    }

    /// The error for the next word, which `place` does not know. It repeats only its beginning.
    pub fn unknown(&self, place: &str) -> E {
        let word = self.peek().unwrap_or_default();
        let word = String::from_utf8_lossy(&word[..word.len().min(256)]);
        E::error(format!("Unknown argument `{word}` at position {} for {place}", self.position))
    }

    /// Fails if a word is left.
    pub fn end(&self, place: &str) -> Result<(), E> {
        if self.peek().is_some() { Err(self.unknown(place)) } else { Ok(()) }
    }
}
