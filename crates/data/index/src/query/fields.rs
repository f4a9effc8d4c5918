//! The clauses that name a field.

use super::lexer::{Operand, Token, unescape};
use super::parser::{Context, Parser};
use super::{Clause, Node};
use crate::bytes::parse_float;
use crate::entry::Space;
use crate::error::{Result, invalid, shown, unsupported};
use crate::geo::Circle;

/// A field in a query, and its offset there.
pub(super) struct Named {
    pub(super) name: Vec<u8>,
    offset: usize,
}

#[derive(Clone, Copy)]
struct Bound {
    value: f64,
    is_exclusive: bool,
}

const LOWEST: Bound = Bound { value: f64::NEG_INFINITY, is_exclusive: false };
const HIGHEST: Bound = Bound { value: f64::INFINITY, is_exclusive: false };

fn range(field: Option<usize>, low: Bound, high: Bound) -> Clause {
    let is_empty = (low.is_exclusive && low.value == f64::INFINITY)
        || (high.is_exclusive && high.value == f64::NEG_INFINITY);
    let min = if low.is_exclusive { low.value.next_up() } else { low.value };
    let max = if high.is_exclusive { high.value.next_down() } else { high.value };
    match field {
        Some(field) if !is_empty => {
            Clause::Range { field, min, max, is_exclusive: [low.is_exclusive, high.is_exclusive] }
        }
        _ => Clause::Nothing,
    }
}

fn circle(field: Option<usize>, circle: Circle) -> Clause {
    field.map_or(Clause::Nothing, |field| Clause::Circle { field, circle: Box::new(circle) })
}

impl Parser<'_> {
    pub(super) fn named(&mut self) -> Result<Named> {
        match self.lexer.token {
            Token::Field(name) if !self.is_in_field => {
                let named = Named { name: unescape(name), offset: self.lexer.start };
                self.lexer.advance();
                Ok(named)
            }
            _ => Err(self.syntax_error()),
        }
    }

    /// The position of a field of this type, or `None` if no query can match it. Dialect 1 has no
    /// error for a wrong field.
    pub(super) fn indexed(&self, named: &Named, kind: &str) -> Result<Option<usize>> {
        let problem = match self.definition.field(&named.name) {
            Some((at, field)) if field.kind.name() == kind => {
                return Ok((!field.no_index).then_some(at));
            }
            _ if self.is_dialect_1() => return Ok(None),
            Some(_) => format!("Expected a {kind} field"),
            None => "Unknown field".to_owned(),
        };
        Err(invalid!("{problem} at offset {} near {}", named.offset, shown(&named.name)))
    }

    pub(super) fn field_clause(&mut self) -> Result<Option<Node>> {
        let named = self.named()?;
        if let Token::Comparison(operator) = self.lexer.token {
            self.lexer.advance();
            return Ok(Some(self.comparison(&named, operator)?.into()));
        }
        let mut all = vec![named];
        while self.take(b'|') {
            let offset = self.lexer.start;
            let name = match self.lexer.token {
                Token::Field(_) => self.named()?.name,
                _ => self.value()?,
            };
            self.count(name.len())?;
            all.push(Named { name, offset });
        }
        self.expect(b':')?;
        if all.len() == 1 && self.take(b'{') {
            let field = self.indexed(&all[0], "TAG")?;
            let weight = if self.options.scores_tags { 1.0 } else { 0.0 };
            return Ok(Some(Node { weight, ..self.tags(field)?.into() }));
        }
        if all.len() == 1 && self.take(b'[') {
            let clause = self.brackets(&all[0])?;
            self.expect(b']')?;
            return Ok(Some(clause.into()));
        }
        self.in_text_fields(&all)
    }

    fn in_text_fields(&mut self, all: &[Named]) -> Result<Option<Node>> {
        let mut fields = 0;
        for named in all {
            self.indexed(named, "TEXT")?;
            fields |= self.definition.text_fields_where(&|field| field.name == named.name);
        }
        self.is_in_field = !self.is_dialect_1();
        let node = self.expression(Context::Field)?;
        self.is_in_field = false;
        Ok(node.map(|node| Node { fields: node.fields & fields, ..node }))
    }

    fn brackets(&mut self, named: &Named) -> Result<Clause> {
        if !self.is_dialect_1() && self.take_keyword("VECTOR_RANGE") {
            return self.vector_range(named);
        }
        if ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"].iter().any(|it| self.take_keyword(it)) {
            return Err(unsupported("GEOSHAPE"));
        }
        let first = self.bound()?;
        if self.lexer.token == Token::Symbol(b']') && !self.is_dialect_1() && !first.is_exclusive {
            return Ok(range(self.indexed(named, "NUMERIC")?, first, first));
        }
        let second = self.bound()?;
        if self.lexer.token == Token::Symbol(b']') {
            return Ok(range(self.indexed(named, "NUMERIC")?, first, second));
        }
        let radius = self.number()?;
        if first.is_exclusive || second.is_exclusive {
            return Err(self.syntax_error());
        }
        let unit = self.value()?;
        let field = self.indexed(named, "GEO")?;
        Ok(circle(field, Circle::new(first.value, second.value, radius, &unit)?))
    }

    fn bound(&mut self) -> Result<Bound> {
        let is_exclusive = self.take(b'(');
        Ok(Bound { value: self.number()?, is_exclusive })
    }

    pub(super) fn number(&mut self) -> Result<f64> {
        let mut sign = 1.0;
        while self.take(b'-') {
            sign = -sign;
        }
        let value = match self.lexer.token {
            Token::Operand(Operand::Number(_, value)) => value,
            Token::Operand(Operand::Parameter(name)) => {
                let text = self.parameter(name)?;
                self.count(text.len())?;
                parse_float(text).ok_or_else(|| {
                    invalid!(
                        "Invalid numeric value ({}) for parameter `{}`",
                        shown(text),
                        shown(name)
                    )
                })?
            }
            _ => return Err(self.syntax_error()),
        };
        self.lexer.advance();
        Ok(sign * value)
    }

    fn comparison(&mut self, named: &Named, operator: &[u8]) -> Result<Clause> {
        let at = Bound { value: self.number()?, is_exclusive: false };
        let beyond = Bound { is_exclusive: true, ..at };
        let field = self.indexed(named, "NUMERIC")?;
        Ok(match operator {
            b"==" => range(field, at, at),
            b">" => range(field, beyond, HIGHEST),
            b">=" => range(field, at, HIGHEST),
            b"<" => range(field, LOWEST, beyond),
            b"<=" => range(field, LOWEST, at),
            _ => Clause::Or(vec![
                range(field, LOWEST, beyond).into(),
                range(field, beyond, HIGHEST).into(),
            ]),
        })
    }

    pub(super) fn is_at_missing(&self) -> bool {
        let Token::Operand(Operand::Word(word)) = self.lexer.token else { return false };
        word.eq_ignore_ascii_case(b"ismissing")
            && !self.is_dialect_1()
            && self.lexer.following() == Token::Symbol(b'(')
    }

    pub(super) fn missing(&mut self) -> Result<Node> {
        self.lexer.advance();
        self.expect(b'(')?;
        let named = self.named()?;
        self.expect(b')')?;
        match self.definition.field(&named.name) {
            Some((field, schema)) if schema.index_missing => {
                Ok(Clause::Missing { field, term: self.term(Space::Missing(field), b"") }.into())
            }
            Some(_) => Err(invalid!(
                "'ismissing' requires field '{}' to be defined with 'INDEXMISSING'",
                shown(&named.name)
            )),
            None => Err(invalid!(
                "Unknown field at offset {} near {}",
                named.offset,
                shown(&named.name)
            )),
        }
    }

    /// The clauses for the options FILTER, GEOFILTER and INKEYS.
    pub(super) fn legacy_filters(&mut self) -> Result<Vec<Node>> {
        let named = |name: &Vec<u8>| Named { name: name.clone(), offset: 0 };
        let mut nodes = Vec::new();
        for [name, low, high] in &self.options.filters {
            self.count(0)?;
            let field = self.indexed(&named(name), "NUMERIC")?;
            nodes.push(
                range(field, legacy_bound(low, "lower")?, legacy_bound(high, "upper")?).into(),
            );
        }
        for [name, longitude, latitude, radius, unit] in &self.options.geo_filters {
            self.count(0)?;
            let number = |text: &[u8], what: &str| {
                parse_float(text).ok_or_else(|| {
                    invalid!(
                        "Bad arguments for <{what}>: Could not convert argument to expected type"
                    )
                })
            };
            let longitude = number(longitude, "lon")?;
            let area =
                Circle::new(longitude, number(latitude, "lat")?, number(radius, "radius")?, unit)?;
            nodes.push(circle(self.indexed(&named(name), "GEO")?, area).into());
        }
        if let Some(keys) = &self.options.in_keys {
            let mut keys = keys.clone();
            keys.sort();
            nodes.push(Clause::Keys(keys).into());
        }
        Ok(nodes)
    }
}

fn legacy_bound(text: &[u8], which: &str) -> Result<Bound> {
    let number = text.strip_prefix(b"(");
    match parse_float(number.unwrap_or(text)) {
        Some(value) => Ok(Bound { value, is_exclusive: number.is_some() }),
        None => Err(invalid!("Bad {which} range: {}", shown(text))),
    }
}
