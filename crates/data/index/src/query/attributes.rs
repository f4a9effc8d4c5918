//! Attributes: `=>{$name: value; ...}`.

use super::lexer::{Operand, Token};
use super::parser::Parser;
use super::{Clause, Node};
use crate::Error;
use crate::bytes::{named, parse_count, parse_float};
use crate::error::{Result, invalid, shown, unsupported};

const BOOLEANS: [(&str, bool); 4] = [("true", true), ("false", false), ("1", true), ("0", false)];

pub(super) fn invalid_value(name: &str, value: &[u8]) -> Error {
    invalid!("Invalid value ({}) for `{name}`", shown(value))
}

impl Parser<'_> {
    /// Takes an arrow and the list after it.
    pub(super) fn attribute_list(&mut self) -> Result<Vec<(String, Vec<u8>)>> {
        self.lexer.advance();
        self.expect(b'{')?;
        let mut list = Vec::new();
        while let Token::Operand(Operand::Parameter(name)) = self.lexer.token {
            self.lexer.advance();
            self.expect(b':')?;
            list.push((shown(name), self.value()?));
            if !self.take(b';') {
                break;
            }
        }
        self.expect(b'}')?;
        Ok(list)
    }

    pub(super) fn attributes(&mut self, node: Option<&mut Node>) -> Result<()> {
        let mut of_stop_word = Clause::Nothing.into();
        let node = node.unwrap_or(&mut of_stop_word);
        for (name, value) in self.attribute_list()? {
            if apply(node, &name, &value)? {
                continue;
            }
            let Clause::Within(at) = node.clause else {
                return Err(invalid!("Invalid attribute {name}"));
            };
            self.query.ranges[at].set(&name, value, false, &mut self.query.distance_names)?;
        }
        Ok(())
    }
}

/// False if it is not an attribute of all clauses.
fn apply(node: &mut Node, name: &str, value: &[u8]) -> Result<bool> {
    let wrong = || invalid_value(name, value);
    match name.to_ascii_lowercase().as_str() {
        "weight" => {
            let weight = parse_float(value).filter(|weight| (0.0..f64::INFINITY).contains(weight));
            node.weight = weight.ok_or_else(wrong)?;
        }
        "slop" if value == b"-1" => node.slop = None,
        "slop" => {
            node.slop =
                Some(u32::try_from(parse_count(value).ok_or_else(wrong)?).unwrap_or(u32::MAX));
        }
        "inorder" => node.in_order = Some(named(&BOOLEANS, value).ok_or_else(wrong)?),
        "phonetic" if named(&BOOLEANS, value).ok_or_else(wrong)? => {
            return Err(unsupported("PHONETIC"));
        }
        "phonetic" => {}
        _ => return Ok(false),
    }
    Ok(true)
}
