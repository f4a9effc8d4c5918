//! The operands that match strings: words, phrases, patterns and tags.

use super::lexer::{Operand, Token, unescape};
use super::parser::{Parser, empty_is_not_indexed, joined};
use super::pattern::{Pattern, Shape};
use super::{Clause, Node};
use crate::Kind;
use crate::entry::Space;
use crate::error::Result;
use crate::text::{fold, normalize_into, words};

const FUZZY_DISTANCE_MAX: usize = 3;

impl Parser<'_> {
    pub(super) fn term(&mut self, space: Space, text: &[u8]) -> usize {
        self.query.terms.push(space.term(text));
        self.query.terms.len() - 1
    }

    pub(super) fn text_operand(&mut self) -> Result<Option<Node>> {
        if let Some(pattern) = self.pattern(Space::Word, false)? {
            return Ok(Some(Clause::Pattern(Box::new(pattern)).into()));
        }
        match self.lexer.token {
            Token::Symbol(b'%') => self.fuzzy().map(Some),
            Token::Operand(Operand::Quoted(text)) => {
                let phrase = self.phrase(text)?;
                self.lexer.advance();
                Ok(phrase)
            }
            _ => {
                let mut run = self.word()?;
                while self.is_dialect_1()
                    && let Token::Operand(Operand::Word(_) | Operand::Number(..)) = self.lexer.token
                {
                    run = joined(run, self.word()?, false);
                }
                Ok(run)
            }
        }
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.options.no_stop_words && self.definition.is_stop_word(word)
    }

    fn exact(&mut self, space: Space, word: &[u8], is_expanded: bool) -> Node {
        Clause::Word { term: self.term(space, word), is_expanded }.into()
    }

    fn word(&mut self) -> Result<Option<Node>> {
        let word = fold(&self.text()?);
        if self.is_stop_word(&word) {
            return Ok(None);
        }
        let exact = self.exact(Space::Word, &word, false);
        if self.options.verbatim || word.is_empty() {
            return Ok(Some(exact));
        }
        let mut forms = vec![exact];
        let fields = self.stemmed;
        if fields != 0 {
            let stem = self.query.language.stem(&word);
            let others = self.exact(Space::Stem, stem.as_ref().unwrap_or(&word), true);
            forms.push(Node { fields, ..others });
            if let Some(stem) = stem {
                forms.push(Node { fields, ..self.exact(Space::Word, &stem, true) });
            }
        }
        let mut synonyms = (self.synonyms)(&word);
        synonyms.iter().try_for_each(|synonym| self.count(synonym.len()))?;
        synonyms.sort_unstable();
        synonyms.dedup();
        for synonym in synonyms.iter().filter(|it| **it != word && !it.is_empty()) {
            forms.push(self.exact(Space::Word, synonym, true));
        }
        Ok(if forms.len() == 1 { forms.pop() } else { Some(Clause::Forms(forms).into()) })
    }

    fn phrase(&mut self, text: &[u8]) -> Result<Option<Node>> {
        let parameter = text.strip_prefix(b"$").and_then(|name| self.parameter(name).ok());
        if let Some(word) = parameter.or(text.is_empty().then_some(text)) {
            self.count(word.len())?;
            return Ok(Some(self.exact(Space::Word, &fold(&unescape(word)), false)));
        }
        let mut children = Vec::new();
        for place in words(text) {
            let mut word = Vec::new();
            normalize_into(&text[place], &mut word);
            self.count(word.len())?;
            // Stop words have no positions in documents either.
            if !word.is_empty() && !self.is_stop_word(&word) {
                children.push(self.exact(Space::Word, &word, false));
            }
        }
        // A phrase of stop words must not vanish, or `@name:"it" @age:[1 2]` would match any name.
        Ok(Some(
            if children.is_empty() { Clause::Nothing } else { Clause::Phrase(children) }.into(),
        ))
    }

    fn fuzzy(&mut self) -> Result<Node> {
        let mut distance = 0;
        while distance < FUZZY_DISTANCE_MAX && self.take(b'%') {
            distance += 1;
        }
        let word = fold(&self.text()?);
        for _ in 0..distance {
            self.expect(b'%')?;
        }
        let pattern = Pattern::new(Space::Word, Shape::Fuzzy(distance), word)?;
        Ok(Clause::Pattern(Box::new(pattern)).into())
    }

    /// Takes an affix or a wildcard pattern, if one is next.
    fn pattern(&mut self, space: Space, keeps_case: bool) -> Result<Option<Pattern>> {
        let (shape, text) = match self.lexer.token {
            Token::Affix { operand, is_open_left, is_open_right } => {
                let text = self.resolve_text(operand)?;
                let shape = match (is_open_left, is_open_right) {
                    _ if text.len() < self.options.min_prefix => Shape::TooShort,
                    (true, true) => Shape::Infix,
                    (true, false) => Shape::Suffix,
                    (false, _) => Shape::Prefix,
                };
                (shape, text)
            }
            Token::Wildcard(text) => {
                let text = text.strip_prefix(b"$").map_or(Ok(text), |name| self.parameter(name))?;
                self.count(text.len())?;
                (Shape::Wildcard, text.to_vec())
            }
            _ => return Ok(None),
        };
        self.lexer.advance();
        Pattern::new(space, shape, if keeps_case { text } else { fold(&text) }).map(Some)
    }

    /// Parses what follows `{`. Without a field, nothing can match.
    pub(super) fn tags(&mut self, field: Option<usize>) -> Result<Clause> {
        let space = Space::Tag(field.unwrap_or(0));
        let schema = field.map(|at| &self.definition.fields[at]);
        let keeps_case =
            schema.is_some_and(|it| matches!(it.kind, Kind::Tag { case_sensitive: true, .. }));
        let mut terms = Vec::new();
        let mut patterns = Vec::new();
        loop {
            if let Some(pattern) = self.pattern(space, keeps_case)? {
                patterns.push(pattern);
            } else {
                let tag = self.tag()?;
                if tag.is_empty() && schema.is_some_and(|it| !it.index_empty) {
                    return Err(empty_is_not_indexed());
                }
                terms.push(self.term(space, &if keeps_case { tag } else { fold(&tag) }));
            }
            if !self.take(b'|') {
                break;
            }
        }
        self.expect(b'}')?;
        let all = &self.query.terms;
        terms.sort_by_key(|&term| &all[term]);
        terms.dedup_by_key(|term| &all[*term]);
        Ok(field.map_or(Clause::Nothing, |field| Clause::Tags { field, terms, patterns }))
    }

    /// Several words make one tag, with single spaces between them.
    fn tag(&mut self) -> Result<Vec<u8>> {
        let mut tag = self.text()?;
        while matches!(self.lexer.token, Token::Operand(_)) {
            tag.push(b' ');
            tag.extend(self.text()?);
        }
        Ok(tag)
    }
}
