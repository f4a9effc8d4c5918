//! The operators of a query, parsed by precedence.
//!
//! In dialect 2, `-`, `~` and `@field:` take one operand, and intersection binds tighter than `|`.
//! In dialect 1, a run of plain words is one operand, `|` binds tighter than intersection and than
//! `@field:`, and `-` and `~` take nearly all that follows.

use super::lexer::{Lexer, Operand, Token, unescape};
use super::{Clause, Node, Query, QueryOptions};
use crate::definition::TextFields;
use crate::entry::text_of;
use crate::error::{Result, invalid, shown};
use crate::{Definition, Error, Kind, Scorer};

const TEXT_BYTES_MAX: usize = 1 << 20;
/// The levels of parentheses and operators. Functions recurse over them.
const DEPTH_MAX: usize = 256;
const OPERANDS_MAX: usize = 65_536;
/// The bytes of all operands, for which parameters can stand many times.
const OPERAND_BYTES_MAX: usize = 16 << 20;

/// The operator whose operand is being parsed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Context {
    Group,
    Or,
    And,
    Not,
    Optional,
    Field,
}

/// Finds the words of all groups of synonyms that have a folded word. They may be repeated.
pub type Synonyms<'a> = &'a dyn Fn(&[u8]) -> Vec<Vec<u8>>;

pub(super) struct Parser<'a> {
    pub(super) lexer: Lexer<'a>,
    pub(super) options: &'a QueryOptions,
    pub(super) definition: &'a Definition,
    pub(super) synonyms: Synonyms<'a>,
    pub(super) query: Query,
    /// Whether a field modifier of dialect 2 is open, in which no other may occur.
    pub(super) is_in_field: bool,
    /// The text fields without `NOSTEM`, or all bits if that is every one.
    pub(super) stemmed: TextFields,
    /// Positions in `options.params`, sorted by name.
    parameters: Vec<usize>,
    depth: usize,
    operands: usize,
    operand_bytes: usize,
}

impl Query {
    /// Parses the text of a query.
    ///
    /// # Errors
    /// If it is malformed, does not fit the definition, or exceeds a limit.
    pub fn parse(text: &[u8], options: &QueryOptions, definition: &Definition) -> Result<Query> {
        Query::parse_with(text, options, definition, &|_| Vec::new())
    }

    /// Parses a query whose words also stand for their synonyms.
    ///
    /// # Errors
    /// As for [`Query::parse`].
    pub fn parse_with(
        text: &[u8],
        options: &QueryOptions,
        definition: &Definition,
        synonyms: Synonyms<'_>,
    ) -> Result<Query> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(invalid!("A query is limited to {TEXT_BYTES_MAX} bytes"));
        }
        let mut parser = Parser::new(text, options, definition, synonyms);
        let root = match parser.lexer.token {
            Token::End => None,
            _ => parser.expression(Context::Group)?,
        };
        if parser.lexer.token == Token::Arrow {
            parser.knn()?;
        }
        if parser.lexer.token != Token::End {
            return Err(parser.syntax_error());
        }
        parser.finish(root)
    }
}

impl<'a> Parser<'a> {
    fn new(
        text: &'a [u8],
        options: &'a QueryOptions,
        definition: &'a Definition,
        synonyms: Synonyms<'a>,
    ) -> Parser<'a> {
        let mut parameters: Vec<usize> = (0..options.params.len()).collect();
        parameters.sort_by_key(|&at| &options.params[at].0);
        let query = Query {
            root: Clause::Nothing.into(),
            terms: Vec::new(),
            ranges: Vec::new(),
            knn: None,
            distance_names: Vec::new(),
            scorer: options.scorer,
            language: options.language.unwrap_or(definition.language),
            slop: options.slop,
            in_order: options.in_order,
            needs_statistics: false,
        };
        Parser {
            lexer: Lexer::new(text, options.dialect < 2),
            options,
            definition,
            synonyms,
            query,
            is_in_field: false,
            stemmed: stemmed_fields(definition),
            parameters,
            depth: 0,
            operands: 0,
            operand_bytes: 0,
        }
    }

    pub(super) fn is_dialect_1(&self) -> bool {
        self.options.dialect < 2
    }

    pub(super) fn error_here(&self, what: &str) -> Error {
        invalid!("{what} at offset {} near {}", self.lexer.start, shown(self.lexer.near))
    }

    pub(super) fn syntax_error(&self) -> Error {
        self.error_here("Syntax error")
    }

    /// Takes the current token if it is this symbol.
    pub(super) fn take(&mut self, symbol: u8) -> bool {
        let is_next = self.lexer.token == Token::Symbol(symbol);
        if is_next {
            self.lexer.advance();
        }
        is_next
    }

    pub(super) fn expect(&mut self, symbol: u8) -> Result<()> {
        if self.take(symbol) { Ok(()) } else { Err(self.syntax_error()) }
    }

    /// Takes the current token if it is this word, in any case.
    pub(super) fn take_keyword(&mut self, keyword: &str) -> bool {
        let Token::Operand(Operand::Word(word)) = self.lexer.token else { return false };
        let is_next = word.eq_ignore_ascii_case(keyword.as_bytes());
        if is_next {
            self.lexer.advance();
        }
        is_next
    }

    /// Counts an operand toward the limits.
    pub(super) fn count(&mut self, bytes: usize) -> Result<()> {
        self.operands += 1;
        self.operand_bytes += bytes;
        if self.operands > OPERANDS_MAX {
            return Err(invalid!("A query is limited to {OPERANDS_MAX} terms"));
        }
        if self.operand_bytes > OPERAND_BYTES_MAX {
            return Err(invalid!("The terms of a query are limited to {OPERAND_BYTES_MAX} bytes"));
        }
        Ok(())
    }

    pub(super) fn parameter(&self, name: &[u8]) -> Result<&'a [u8]> {
        if self.is_dialect_1() {
            return Err(self.syntax_error());
        }
        let params = &self.options.params;
        match self.parameters.binary_search_by(|&at| params[at].0[..].cmp(name)) {
            Ok(at) => Ok(&params[self.parameters[at]].1),
            Err(_) => Err(invalid!("No such parameter `{}`", shown(name))),
        }
    }

    /// The bytes that an operand stands for.
    pub(super) fn resolve(&mut self, operand: Operand<'_>) -> Result<Vec<u8>> {
        let bytes = match operand {
            Operand::Parameter(name) => self.parameter(name)?.to_vec(),
            _ => unescape(operand.bytes()),
        };
        self.count(bytes.len())?;
        Ok(bytes)
    }

    /// The word or tag that an operand stands for. As in Redis, a parameter loses its escapes too.
    pub(super) fn resolve_text(&mut self, operand: Operand<'_>) -> Result<Vec<u8>> {
        let bytes = self.resolve(operand)?;
        Ok(if matches!(operand, Operand::Parameter(_)) { unescape(&bytes) } else { bytes })
    }

    /// Takes a word or a tag.
    pub(super) fn text(&mut self) -> Result<Vec<u8>> {
        let Token::Operand(operand) = self.lexer.token else { return Err(self.syntax_error()) };
        let bytes = self.resolve_text(operand)?;
        self.lexer.advance();
        Ok(bytes)
    }

    /// Takes an operand.
    pub(super) fn value(&mut self) -> Result<Vec<u8>> {
        let Token::Operand(operand) = self.lexer.token else { return Err(self.syntax_error()) };
        let bytes = self.resolve(operand)?;
        self.lexer.advance();
        Ok(bytes)
    }

    /// `None` if it has only stop words.
    pub(super) fn expression(&mut self, context: Context) -> Result<Option<Node>> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(invalid!("A query is limited to {DEPTH_MAX} levels"));
        }
        let mut left = self.operand()?;
        while self.continues(context) {
            if self.lexer.token == Token::Arrow {
                self.attributes(left.as_mut())?;
            } else if self.take(b'|') {
                left = joined(left, self.expression(Context::Or)?, true);
            } else {
                left = joined(left, self.expression(Context::And)?, false);
            }
        }
        self.depth -= 1;
        Ok(left)
    }

    /// Whether the current token belongs to an operand in this context.
    fn continues(&self, context: Context) -> bool {
        let token = self.lexer.token;
        match token {
            Token::End | Token::Comparison(_) => false,
            Token::Symbol(symbol) if !b"|(-~%*".contains(&symbol) => false,
            Token::Arrow if self.lexer.following() == Token::Symbol(b'[') => false,
            Token::Arrow => self.is_dialect_1() || context != Context::Field,
            _ if context == Context::Group => true,
            _ if !self.is_dialect_1() => context == Context::Or && token != Token::Symbol(b'|'),
            Token::Symbol(b'|') => context != Context::Or,
            Token::Symbol(b'~') => false,
            Token::Symbol(b'-') | Token::Operand(Operand::Quoted(_)) => {
                context == Context::Optional
            }
            _ => matches!(context, Context::Not | Context::Optional),
        }
    }

    fn operand(&mut self) -> Result<Option<Node>> {
        self.count(0)?;
        if self.take(b'(') {
            let node = self.expression(Context::Group)?;
            self.expect(b')')?;
            Ok(node)
        } else if self.take(b'-') {
            Ok(self.expression(Context::Not)?.map(|node| Clause::Not(Box::new(node)).into()))
        } else if self.take(b'~') {
            let node = self.expression(Context::Optional)?;
            Ok(node.map(|node| Clause::Optional(Box::new(node)).into()))
        } else if self.lexer.token == Token::Symbol(b'*') && self.allows_star() {
            self.lexer.advance();
            Ok(Some(Clause::Everything.into()))
        } else if matches!(self.lexer.token, Token::Field(_)) {
            self.field_clause()
        } else if self.is_at_missing() {
            self.missing().map(Some)
        } else {
            self.text_operand()
        }
    }

    /// In dialect 1, `*` must be the whole query.
    fn allows_star(&self) -> bool {
        if self.is_dialect_1() {
            return self.depth == 1 && self.lexer.following() == Token::End;
        }
        !self.is_in_field
    }

    fn finish(mut self, root: Option<Node>) -> Result<Query> {
        let absent = if self.query.knn.is_some() { Clause::Everything } else { Clause::Nothing };
        let mut root = root.unwrap_or(absent.into());
        let fields = match &self.options.in_fields {
            Some(names) => self.definition.text_fields_where(&|field| names.contains(&field.name)),
            None => TextFields::MAX,
        };
        self.restrict(&mut root, fields)?;
        let mut filters = self.legacy_filters()?;
        if !filters.is_empty() {
            filters.insert(0, root);
            root = Clause::And(filters).into();
        }
        self.query.needs_statistics = self.needs_statistics(&root);
        self.query.root = root;
        self.query.check_vectors(self.definition)?;
        Ok(self.query)
    }

    fn needs_statistics(&self, root: &Node) -> bool {
        let scorer = self.options.scorer;
        let has_text = self.definition.text_fields().next().is_some();
        // The older BM25 weighs even filters by the average length.
        let mut is_needed = has_text && scorer == Scorer::Bm25;
        root.visit_positive(&mut |node| {
            is_needed |= match node.clause {
                Clause::Word { .. } | Clause::Pattern(_) | Clause::Tags { .. } => node.weight > 0.0,
                Clause::Everything => has_text,
                _ => false,
            };
        });
        is_needed && scorer.uses_statistics()
    }

    /// Hands the text fields of modifiers and INFIELDS down to the words.
    fn restrict(&self, node: &mut Node, fields: TextFields) -> Result<()> {
        node.fields &= fields;
        // NOFIELDS cannot tell fields apart, but a word in no field still matches nothing.
        if self.definition.no_fields && node.fields != 0 {
            node.fields = TextFields::MAX;
        }
        let fields = node.fields;
        match &mut node.clause {
            Clause::Forms(all) | Clause::And(all) | Clause::Phrase(all) | Clause::Or(all) => {
                all.iter_mut().try_for_each(|child| self.restrict(child, fields))
            }
            Clause::Not(child) | Clause::Optional(child) => self.restrict(child, fields),
            Clause::Word { term, .. } if text_of(&self.query.terms[*term]).is_empty() => {
                let indexed = self.definition.text_fields_where(&|field| field.index_empty);
                if fields & indexed == 0 { Err(empty_is_not_indexed()) } else { Ok(()) }
            }
            Clause::Word { .. } | Clause::Pattern(_) => Ok(()),
            _ => {
                node.fields = TextFields::MAX;
                Ok(())
            }
        }
    }
}

fn stemmed_fields(definition: &Definition) -> TextFields {
    let stemmed =
        definition.text_fields_where(&|it| matches!(it.kind, Kind::Text { no_stem: false, .. }));
    let is_all = stemmed != 0 && stemmed == definition.text_fields_where(&|_| true);
    if is_all { TextFields::MAX } else { stemmed }
}

pub(super) fn empty_is_not_indexed() -> Error {
    invalid!("Use `INDEXEMPTY` in field creation in order to index and query for empty strings")
}

/// The union or the intersection of two operands. A chain of them makes one node.
pub(super) fn joined(left: Option<Node>, right: Option<Node>, is_union: bool) -> Option<Node> {
    let (mut left, right) = match (left, right) {
        (Some(left), Some(right)) => (left, right),
        (left, right) => return left.or(right),
    };
    let is_plain = !left.has_attributes() && left.fields == TextFields::MAX;
    match &mut left.clause {
        Clause::Or(children) if is_plain && is_union => children.push(right),
        Clause::And(children) if is_plain && !is_union => children.push(right),
        _ if is_union => left = Clause::Or(vec![left, right]).into(),
        _ => left = Clause::And(vec![left, right]).into(),
    }
    Some(left)
}
