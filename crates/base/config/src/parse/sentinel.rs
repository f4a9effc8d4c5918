//! The `sentinel` lines, which are kept as words for the Sentinel role.

use super::{LineError, Loader, ParseError, Place};

/// A `sentinel` line. Only the Sentinel can tell whether it is good.
#[derive(Clone, Debug)]
pub struct SentinelLine {
    /// Its words behind `sentinel`.
    pub words: Vec<Vec<u8>>,
    place: Place,
}

impl PartialEq for SentinelLine {
    /// Equality ignores where a directive stands.
    fn eq(&self, other: &Self) -> bool {
        self.words == other.words
    }
}

impl SentinelLine {
    /// A line that is to be written.
    pub fn new(words: Vec<Vec<u8>>) -> SentinelLine {
        SentinelLine { words, place: Place::default() }
    }

    /// The error for this line.
    pub fn refused(&self, reason: String) -> ParseError {
        self.place.unreadable(reason)
    }

    /// The name of the primary, if this is its `monitor` line.
    fn monitored(&self) -> Option<&[u8]> {
        let name = self.words.get(1).filter(|_| self.words[0].eq_ignore_ascii_case(b"monitor"));
        name.map(Vec::as_slice)
    }
}

impl Loader {
    /// A Sentinel saves each primary in its own file. That line overrides one of another source.
    pub(super) fn sentinel(&mut self, words: Vec<Vec<u8>>, place: &Place) -> Result<(), LineError> {
        let lines = self.config.sentinel.as_mut().ok_or(LineError::Sentinel)?;
        let line = SentinelLine { words, place: place.clone() };
        let is_same_primary = |known: &&mut SentinelLine| {
            line.monitored().is_some_and(|name| known.monitored() == Some(name))
                && known.place.source_name != place.source_name
        };
        match lines.iter_mut().find(is_same_primary) {
            Some(known) if known.place.is_included => *known = line,
            Some(_) => {}
            None => lines.push(line),
        }
        Ok(())
    }
}
