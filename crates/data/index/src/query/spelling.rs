//! The words of a query, and the words of documents that are spelled nearly like them.

use super::pattern::{Pattern, Shape};
use super::{Clause, Node, Query, QueryOptions};
use crate::definition::TextFields;
use crate::entry::{Space, text_of};
use crate::error::{Meter, Result, invalid};
use crate::{Definition, Hit};

/// Each word is compared with all words of the index.
const WORDS_MAX: usize = 256;

/// The distinct words of a query whose spelling is checked.
pub struct Spelling {
    /// It finds the documents that have a near word.
    query: Query,
    words: Vec<Word>,
}

struct Word {
    pattern: Pattern,
    /// The text fields in which the query looks for it.
    fields: TextFields,
}

/// A word of a document that is near a word of the query, or equal to it.
pub struct NearWord<'a> {
    /// The position of the query's word in [`Spelling::words`].
    pub position: usize,
    /// The document's word, folded.
    pub text: &'a [u8],
    /// Whether it occurs in a field in which the query looks for its word.
    pub is_in_fields: bool,
}

impl Spelling {
    /// The words of a query that was parsed with `VERBATIM`. `distance` is the largest Levenshtein
    /// distance of a near word.
    ///
    /// # Errors
    /// If there are too many words, or one is too long.
    pub fn of(checked: &Query, definition: &Definition, distance: usize) -> Result<Spelling> {
        let mut words: Vec<Word> = Vec::new();
        let mut open = vec![&checked.root];
        while let Some(node) = open.pop() {
            open.extend(node.children().iter().rev());
            let Clause::Word { term, .. } = node.clause else { continue };
            let text = text_of(&checked.terms[term]);
            if let Some(known) = words.iter_mut().find(|it| it.pattern.text == text) {
                known.fields |= node.fields;
            } else if words.len() == WORDS_MAX {
                return Err(invalid!("A spelling check is limited to {WORDS_MAX} distinct words"));
            } else if !text.is_empty() {
                let pattern = Pattern::new(Space::Word, Shape::Fuzzy(distance), text.to_vec())?;
                words.push(Word { pattern, fields: node.fields });
            }
        }
        let mut query = Query::parse(b"", &QueryOptions::default(), definition)?;
        let near = |word: &Word| Node::from(Clause::Pattern(Box::new(word.pattern.clone())));
        if !words.is_empty() {
            query.root = Clause::Or(words.iter().map(near).collect()).into();
        }
        Ok(Spelling { query, words })
    }

    /// The query for the documents that have a near word.
    pub fn query(&self) -> &Query {
        &self.query
    }

    /// The folded words, in the order of the query.
    pub fn words(&self) -> impl Iterator<Item = &[u8]> {
        self.words.iter().map(|word| &word.pattern.text[..])
    }

    /// Whether a folded word is near the word at this position.
    pub fn is_near(&self, position: usize, text: &[u8]) -> bool {
        self.words[position].pattern.matches(text, &Meter::endless())
    }

    /// The near words of a document.
    ///
    /// # Errors
    /// If it is stopped.
    pub fn near_words<'h>(
        &self,
        hit: &'h Hit,
        stop: &dyn Fn() -> bool,
    ) -> Result<Vec<NearWord<'h>>> {
        let (meter, view, start) = (Meter::new(stop), hit.entry.view(), Space::Word.term(b""));
        let mut found = Vec::new();
        for (position, word) in self.words.iter().enumerate() {
            for (term, mut occurrences) in view.terms(&start) {
                let text = text_of(term);
                meter.spend(word.pattern.cost(text))?;
                if !text.is_empty() && word.pattern.matches(text, &meter) {
                    let is_in_fields = occurrences.any(|(field, _)| word.fields >> field & 1 == 1);
                    found.push(NearWord { position, text, is_in_fields });
                }
            }
        }
        meter.spend(0).map(|()| found)
    }
}
