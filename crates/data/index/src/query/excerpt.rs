//! HIGHLIGHT and SUMMARIZE. The text is split into words again, so the index keeps no offsets.

use super::{Clause, Pattern, Query};
use crate::entry::Space;
use crate::error::{Meter, Result, invalid};
use crate::text::{STEMMED_BYTES_MIN, is_separator, normalize_into, words};
use crate::{Definition, Kind};
use std::ops::Range;

/// Matches with more words between them belong to different fragments.
const FRAGMENT_GAP_MAX: usize = 8;
/// Redis turns the words of context into bytes by this estimate.
const BYTES_PER_WORD: usize = 6;

/// The arguments of HIGHLIGHT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Highlight {
    /// The tag before a matching word.
    pub open: Vec<u8>,
    /// The tag after it.
    pub close: Vec<u8>,
}

impl Default for Highlight {
    fn default() -> Highlight {
        Highlight { open: b"<b>".to_vec(), close: b"</b>".to_vec() }
    }
}

/// The arguments of SUMMARIZE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The number of fragments at most.
    pub fragments: usize,
    /// About how many words surround the matches of a fragment.
    pub words: usize,
    /// The text after each fragment.
    pub separator: Vec<u8>,
}

impl Default for Summary {
    fn default() -> Summary {
        Summary { fragments: 3, words: 20, separator: b"... ".to_vec() }
    }
}

/// A word of the text that the query asks for.
struct Mark {
    place: Range<usize>,
    /// Its number among the words, without stop words.
    position: usize,
    word: Vec<u8>,
}

impl Query {
    /// The text of a field with its matching words marked, or cut down to fragments around them,
    /// or both. The value of any other type of field is returned as it is.
    ///
    /// # Errors
    /// If it is stopped, or if the tags would make the text many times longer.
    pub fn excerpt(
        &self,
        definition: &Definition,
        field: usize,
        text: &[u8],
        highlight: Option<&Highlight>,
        summary: Option<&Summary>,
        stop: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>> {
        if !definition.fields.get(field).is_some_and(|field| field.is_text()) {
            return Ok(text.to_vec());
        }
        let marks = self.marks(definition, field, text, &Meter::new(stop))?;
        let mut writer = Writer { text, highlight, out: Vec::new() };
        match summary {
            None => writer.marked(0..text.len(), &marks)?,
            Some(summary) if marks.is_empty() => writer.head(summary),
            Some(summary) => writer.fragments(&marks, summary)?,
        }
        Ok(writer.out)
    }

    fn marks(
        &self,
        definition: &Definition,
        field: usize,
        text: &[u8],
        meter: &Meter<'_>,
    ) -> Result<Vec<Mark>> {
        let ordinal = definition.fields[..field].iter().filter(|it| it.is_text()).count();
        let is_stemmed = matches!(definition.fields[field].kind, Kind::Text { no_stem: false, .. });
        let mut terms: Vec<Vec<u8>> = Vec::new();
        let mut patterns: Vec<&Pattern> = Vec::new();
        self.root.visit_positive(&mut |node| match &node.clause {
            _ if node.fields >> ordinal & 1 == 0 => {}
            Clause::Word { term, .. } => terms.push(self.terms[*term].clone()),
            Clause::Pattern(pattern) => patterns.push(pattern),
            _ => {}
        });
        terms.sort();
        let has = |space: Space, text: &[u8]| terms.binary_search(&space.term(text)).is_ok();
        let has_stem_of = |word: &[u8]| {
            let is_long = word.len() >= STEMMED_BYTES_MIN;
            is_long && self.language.stem(word).is_some_and(|stem| has(Space::Stem, &stem))
        };
        let mut marks = Vec::new();
        let mut position = 0;
        meter.spend(self.terms.len())?;
        for place in words(text) {
            meter.spend(16 + patterns.len())?;
            let mut word = Vec::new();
            normalize_into(&text[place.clone()], &mut word);
            if word.is_empty() || definition.is_stop_word(&word) {
                continue;
            }
            position += 1;
            if has(Space::Word, &word)
                || (is_stemmed && has_stem_of(&word))
                || patterns.iter().any(|pattern| pattern.matches(&word, meter))
            {
                marks.push(Mark { place, position, word });
            }
        }
        meter.spend(0).map(|()| marks)
    }
}

struct Writer<'a> {
    text: &'a [u8],
    highlight: Option<&'a Highlight>,
    out: Vec<u8>,
}

impl Writer<'_> {
    /// Tags and separators are repeated, so a short command could ask for any amount of memory.
    fn push_repeated(&mut self, bytes: &[u8]) -> Result<()> {
        if self.out.len() + bytes.len() > 8 * self.text.len() + (1 << 20) {
            return Err(invalid!("The highlighted text is too long"));
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn marked(&mut self, part: Range<usize>, marks: &[Mark]) -> Result<()> {
        let mut at = part.start;
        if let Some(highlight) = self.highlight {
            for Mark { place, .. } in marks {
                self.out.extend_from_slice(&self.text[at..place.start]);
                self.push_repeated(&highlight.open)?;
                self.out.extend_from_slice(&self.text[place.clone()]);
                self.push_repeated(&highlight.close)?;
                at = place.end;
            }
        }
        self.out.extend_from_slice(&self.text[at..part.end]);
        Ok(())
    }

    /// The summary of a text without matches is its beginning.
    fn head(&mut self, summary: &Summary) {
        let words = summary.words.saturating_mul(summary.fragments).saturating_add(1);
        let end = match self.text.get(..words.saturating_mul(BYTES_PER_WORD)) {
            Some(head) => head.iter().rposition(|&byte| is_separator(byte)).unwrap_or(0),
            None => self.text.len(),
        };
        self.out.extend_from_slice(&self.text[..end]);
        self.squeeze();
    }

    /// Writes the fragments with the most distinct words, in the order of the text.
    fn fragments(&mut self, marks: &[Mark], summary: &Summary) -> Result<()> {
        let groups = marks.chunk_by(|a, b| b.position - a.position <= FRAGMENT_GAP_MAX + 1);
        let groups: Vec<&[Mark]> = groups.collect();
        let mut chosen: Vec<usize> = (0..groups.len()).collect();
        let distinct: Vec<usize> = groups.iter().map(|group| distinct_words(group)).collect();
        chosen.sort_by_key(|&at| usize::MAX - distinct[at]);
        chosen.truncate(summary.fragments);
        chosen.sort();
        let mut written = 0;
        for (nth, &at) in chosen.iter().enumerate() {
            let next = chosen.get(nth + 1).map_or(self.text.len(), |&it| groups[it][0].place.start);
            let part = self.with_context(groups[at], written..next, summary.words);
            let first = marks.partition_point(|mark| mark.place.start < part.start);
            let inside = marks[first..].partition_point(|mark| mark.place.end <= part.end);
            written = part.end;
            self.marked(part, &marks[first..first + inside])?;
            self.push_repeated(&summary.separator)?;
        }
        self.squeeze();
        Ok(())
    }

    /// The place of a fragment and the whole words around it, within `bounds`.
    fn with_context(&self, group: &[Mark], bounds: Range<usize>, words: usize) -> Range<usize> {
        let first = &group[0];
        let last = &group[group.len() - 1];
        let between = last.position + 1 - first.position - group.len();
        let reach = (words.saturating_sub(between) / 2).saturating_mul(BYTES_PER_WORD);
        let is_gap = |at: usize| is_separator(self.text[at]);
        let mut start = first.place.start.saturating_sub(reach).max(bounds.start);
        let begins_word = |at: usize| !is_gap(at) && (at == 0 || is_gap(at - 1));
        while start < first.place.start && !begins_word(start) {
            start += 1;
        }
        // As in Redis, the last word of the context is left out even if it is complete.
        let mut end = last.place.end.saturating_add(reach).min(bounds.end - 1);
        if end <= last.place.end {
            return start..last.place.end;
        }
        while end > last.place.end && !is_gap(end) {
            end -= 1;
        }
        while end > last.place.end && is_gap(end) {
            end -= 1;
        }
        start..end + 1
    }

    /// Turns each run of white space into one space.
    fn squeeze(&mut self) {
        self.out.iter_mut().filter(|byte| byte.is_ascii_whitespace()).for_each(|byte| *byte = b' ');
        self.out.dedup_by(|later, earlier| *later == b' ' && *earlier == b' ');
    }
}

fn distinct_words(marks: &[Mark]) -> usize {
    let mut words: Vec<Vec<u8>> = marks.iter().map(|mark| mark.word.clone()).collect();
    words.sort();
    words.dedup();
    words.len()
}
