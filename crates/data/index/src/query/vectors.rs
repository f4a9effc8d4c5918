//! KNN and VECTOR_RANGE.

use super::attributes::invalid_value;
use super::fields::Named;
use super::lexer::{Operand, Token};
use super::parser::Parser;
use super::{Clause, Probe, Query};
use crate::bytes::{parse_count, parse_float};
use crate::error::{Result, invalid, shown, unsupported};
use crate::{Definition, Error, Field, Kind};
use tessera_vector::Algorithm;

/// Each of them may hold a list of all documents while the query runs.
const RANGES_MAX: usize = 32;

/// Which vectors a search finds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Near {
    /// KNN.
    Count {
        /// How many.
        k: usize,
        /// `EF_RUNTIME`.
        ef: Option<usize>,
    },
    /// VECTOR_RANGE.
    Radius {
        /// The largest distance.
        radius: f64,
        /// `EPSILON`.
        epsilon: Option<f64>,
    },
}

fn bad_parameters(reason: &str) -> Error {
    invalid!("Error parsing vector similarity parameters: {reason}")
}

impl Probe {
    /// Applies an attribute. Those in the brackets of KNN have other errors.
    pub(super) fn set(
        &mut self,
        name: &str,
        value: Vec<u8>,
        is_in_brackets: bool,
        distance_names: &mut Vec<Vec<u8>>,
    ) -> Result<()> {
        let upper = name.to_ascii_uppercase();
        if self.attributes.iter().any(|it| it.0.eq_ignore_ascii_case(name)) {
            return Err(bad_parameters("Parameter was specified twice"));
        }
        let wrong = || bad_parameters("Invalid value was given");
        let count = parse_count(&value).filter(|&count| count > 0);
        let fraction = parse_float(&value).filter(|number| *number > 0.0 && number.is_finite());
        match (upper.as_str(), &mut self.near) {
            ("YIELD_DISTANCE_AS", _) if !is_in_brackets => return self.name(value, distance_names),
            ("EF_RUNTIME", Near::Count { ef, .. }) => *ef = Some(count.ok_or_else(wrong)?),
            ("EPSILON", Near::Radius { epsilon, .. }) => {
                *epsilon = Some(fraction.ok_or_else(wrong)?)
            }
            ("EPSILON", _) => {
                return Err(bad_parameters(
                    "range query attributes were sent for a non-range query",
                ));
            }
            // These tell Redis how to search, and allow it to miss neighbors. They have no effect.
            ("BATCH_SIZE", _) => drop(count.ok_or_else(wrong)?),
            ("HYBRID_POLICY", _) => {
                if ![&b"BATCHES"[..], b"ADHOC_BF"].iter().any(|it| it.eq_ignore_ascii_case(&value))
                {
                    return Err(bad_parameters("invalid hybrid policy was given"));
                }
            }
            ("SHARD_K_RATIO", Near::Count { .. }) => {
                if !fraction.is_some_and(|ratio| ratio <= 1.0) {
                    return Err(invalid!("Invalid shard k ratio value ({})", shown(&value)));
                }
            }
            ("SEARCH_WINDOW_SIZE" | "USE_SEARCH_HISTORY" | "SEARCH_BUFFER_CAPACITY", _) => {
                return Err(unsupported(&upper));
            }
            _ if is_in_brackets || upper == "EF_RUNTIME" => {
                return Err(bad_parameters("Invalid option"));
            }
            _ => return Err(invalid!("Invalid attribute {name}")),
        }
        self.attributes.push((name.to_owned(), value));
        Ok(())
    }

    fn name(&mut self, name: Vec<u8>, distance_names: &mut Vec<Vec<u8>>) -> Result<()> {
        if name.is_empty() {
            return Err(invalid_value("yield_distance_as", &name));
        }
        if let Some(at) = self.position {
            return Err(invalid!(
                "Distance field was specified twice for vector query: {} and {}",
                shown(&distance_names[at]),
                shown(&name)
            ));
        }
        if distance_names.contains(&name) {
            return Err(invalid!("Property `{}` specified more than once", shown(&name)));
        }
        self.position = Some(distance_names.len());
        distance_names.push(name);
        Ok(())
    }

    fn has(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|it| it.0.eq_ignore_ascii_case(attribute))
    }
}

impl Query {
    /// A search in a vector field with this query as its filter. Its distance gets this name.
    ///
    /// # Errors
    /// If the field or the vector does not fit, or if this query has a vector clause.
    pub fn near(
        &self,
        definition: &Definition,
        field: &[u8],
        vector: &[u8],
        near: Near,
        name: &[u8],
    ) -> Result<Query> {
        if self.knn.is_some() || !self.ranges.is_empty() {
            return Err(invalid!(
                "Vector queries are not allowed in the filter of a vector search"
            ));
        }
        let field = match definition.field(field) {
            Some((at, Field { kind: Kind::Vector(_), .. })) => at,
            Some(_) => return Err(invalid!("Expected a VECTOR field `{}`", shown(field))),
            None => return Err(invalid!("Unknown field `{}`", shown(field))),
        };
        let mut query = self.clone();
        let vector = vector.to_vec();
        let parameter = Vec::new();
        let mut probe =
            Probe { field, vector, near, position: None, parameter, attributes: vec![] };
        probe.name(name.to_vec(), &mut query.distance_names)?;
        if let Near::Count { .. } = near {
            query.knn = Some(probe);
        } else {
            query.ranges.push(probe);
            query.root = Clause::And(vec![Clause::Within(0).into(), query.root]).into();
        }
        query.check_vectors(definition)?;
        Ok(query)
    }

    /// Checks what can only be known once all attributes have been read.
    pub(super) fn check_vectors(&self, definition: &Definition) -> Result<()> {
        for probe in self.ranges.iter().chain(&self.knn) {
            let Kind::Vector(options) = &definition.fields[probe.field].kind else { continue };
            if let Err(error) = options.validate(&probe.vector) {
                return Err(invalid!("Error parsing vector similarity query: query {error}."));
            }
            let is_flat = options.algorithm == Algorithm::Flat;
            if is_flat && (probe.has("EF_RUNTIME") || probe.has("EPSILON")) {
                return Err(bad_parameters("Invalid option"));
            }
        }
        match self.distance_names.iter().find(|name| definition.field(name).is_some()) {
            Some(name) => Err(invalid!("Property `{}` already exists in schema", shown(name))),
            None => Ok(()),
        }
    }
}

impl Parser<'_> {
    /// Takes the parameter with the vector.
    fn probe(&mut self, named: &Named, near: Near) -> Result<Probe> {
        let Token::Operand(Operand::Parameter(parameter)) = self.lexer.token else {
            return Err(self.syntax_error());
        };
        let field = self.indexed(named, "VECTOR")?.ok_or_else(|| self.syntax_error())?;
        let vector = self.value()?;
        let parameter = parameter.to_vec();
        Ok(Probe { field, vector, near, position: None, parameter, attributes: Vec::new() })
    }

    /// Parses what follows `VECTOR_RANGE`.
    pub(super) fn vector_range(&mut self, named: &Named) -> Result<Clause> {
        let radius = self.number()?;
        if radius < 0.0 {
            return Err(invalid!(
                "Error parsing vector similarity query: negative radius ({radius}) given in a \
                 range query"
            ));
        }
        if self.query.ranges.len() == RANGES_MAX {
            return Err(invalid!("A query is limited to {RANGES_MAX} VECTOR_RANGE clauses"));
        }
        let probe = self.probe(named, Near::Radius { radius, epsilon: None })?;
        self.query.ranges.push(probe);
        Ok(Clause::Within(self.query.ranges.len() - 1))
    }

    /// Parses `=>[KNN ...]` and its attributes.
    pub(super) fn knn(&mut self) -> Result<()> {
        self.lexer.advance();
        if self.is_dialect_1() {
            return Err(self.syntax_error());
        }
        self.expect(b'[')?;
        if !self.take_keyword("KNN") {
            return Err(self.error_here("Syntax error: Expecting Vector Similarity command"));
        }
        let k = self.k()?;
        let named = self.named()?;
        let mut probe = self.probe(&named, Near::Count { k, ef: None })?;
        while !self.take(b']') {
            let Token::Operand(Operand::Word(name)) = self.lexer.token else {
                return Err(self.syntax_error());
            };
            self.lexer.advance();
            let value = self.value()?;
            if name.eq_ignore_ascii_case(b"AS") {
                probe.name(value, &mut self.query.distance_names)?;
            } else {
                probe.set(&shown(name), value, true, &mut self.query.distance_names)?;
            }
        }
        if self.lexer.token == Token::Arrow {
            for (name, value) in self.attribute_list()? {
                probe.set(&name, value, false, &mut self.query.distance_names)?;
            }
        }
        if probe.position.is_none() {
            let name = [b"__", &named.name[..], b"_score"].concat();
            probe.name(name, &mut self.query.distance_names)?;
        }
        self.query.knn = Some(probe);
        Ok(())
    }

    fn k(&mut self) -> Result<usize> {
        let error = match self.lexer.token {
            Token::Operand(Operand::Parameter(name)) => {
                let text = shown(self.parameter(name)?);
                invalid!("Invalid numeric value ({text}) for parameter `{}`", shown(name))
            }
            _ => self.syntax_error(),
        };
        parse_count(&self.value()?).ok_or(error)
    }
}
