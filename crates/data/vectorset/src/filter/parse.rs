//! Building an expression from its tokens, by the precedence of the operators.

use super::token::{Token, tokens};
use super::{Expression, Operator};
use tessera_datatype::Error;

/// The longest expression. Its length multiplies the time that each element takes.
const BYTES_MAX: usize = 256 << 10;
/// The deepest nesting. Parsing, evaluating and dropping an expression recurse this far.
const DEPTH_MAX: usize = 128;

const TOO_LONG: Error = Error::new("ERR FILTER expression is longer than 256 KiB");
const TOO_DEEP: Error = Error::new("ERR FILTER expression is nested too deeply");

/// Parses the argument of FILTER.
pub(crate) fn parse(text: &[u8]) -> Result<Expression<'_>, Error> {
    if text.len() > BYTES_MAX {
        return Err(TOO_LONG);
    }
    let mut tokens =
        tokens(text).map_err(|rest| syntax_error(if rest.is_empty() { text } else { rest }))?;
    tokens.reverse();
    let mut parser = Parser { text, tokens };
    let expression = parser.series(0, 0)?;
    if parser.tokens.is_empty() { Ok(expression) } else { Err(syntax_error(text)) }
}

fn syntax_error(near: &[u8]) -> Error {
    format!("ERR syntax error in FILTER expression near: {}", String::from_utf8_lossy(near)).into()
}

impl Operator {
    /// A higher number binds more tightly. `not` binds more tightly than all of these.
    fn precedence(self) -> u8 {
        match self {
            Operator::Or => 0,
            Operator::And => 1,
            Operator::Equal
            | Operator::NotEqual
            | Operator::Less
            | Operator::LessOrEqual
            | Operator::Greater
            | Operator::GreaterOrEqual
            | Operator::In => 2,
            Operator::Add | Operator::Subtract => 3,
            Operator::Multiply | Operator::Divide | Operator::Remainder => 4,
            Operator::Power => 5,
        }
    }
}

struct Parser<'a> {
    text: &'a [u8],
    /// The remaining tokens, the next one last.
    tokens: Vec<Token<'a>>,
}

impl<'a> Parser<'a> {
    /// Parses operands and the operators between them that have at least this precedence.
    fn series(&mut self, precedence: u8, depth: usize) -> Result<Expression<'a>, Error> {
        let first = self.operand(depth)?;
        let mut operations = Vec::new();
        while let Some(&Token::Binary(operator)) = self.tokens.last()
            && operator.precedence() >= precedence
        {
            self.tokens.pop();
            // Only powers group to the right.
            let tighter = operator.precedence() + u8::from(operator != Operator::Power);
            operations.push((operator, self.series(tighter, depth + 1)?));
        }
        Ok(if operations.is_empty() { first } else { Expression::Series(first.into(), operations) })
    }

    fn operand(&mut self, depth: usize) -> Result<Expression<'a>, Error> {
        if depth > DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        match self.tokens.pop() {
            Some(Token::Operand(operand)) => Ok(operand),
            Some(Token::Not) => Ok(Expression::Not(self.operand(depth + 1)?.into())),
            Some(Token::Open) => {
                let inner = self.series(0, depth + 1)?;
                let is_closed = matches!(self.tokens.pop(), Some(Token::Close));
                if is_closed { Ok(inner) } else { Err(syntax_error(self.text)) }
            }
            _ => Err(syntax_error(self.text)),
        }
    }
}
