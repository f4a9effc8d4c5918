//! From text to an expression, by precedence climbing.

use super::functions::Function;
use super::{Expression, Operator};
use crate::Error;
use crate::error::shown;
use crate::value::Value;
use std::cmp::Ordering;
use tessera_collections::parse_double_lossy;

/// The bytes of an expression at most.
const TEXT_MAX: usize = 1 << 16;
/// The levels of parentheses, calls and operators at most.
const DEPTH_MAX: usize = 64;

/// `!` binds less tightly than a comparison, as in Redis: `!@a == 1` negates the comparison.
const NOT: u8 = 3;
/// The only operator that groups from the right.
const POWER: u8 = 7;

/// The operators with their precedence. Each precedes those that its text begins with.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 1, Operator::Or),
    ("&&", 2, Operator::And),
    ("==", 4, Operator::Equal),
    ("!=", 4, Operator::NotEqual),
    ("<=", 4, Operator::Order(Ordering::is_le)),
    (">=", 4, Operator::Order(Ordering::is_ge)),
    ("<", 4, Operator::Order(Ordering::is_lt)),
    (">", 4, Operator::Order(Ordering::is_gt)),
    ("+", 5, Operator::Arithmetic(|left, right| left + right)),
    ("-", 5, Operator::Arithmetic(|left, right| left - right)),
    ("*", 6, Operator::Arithmetic(|left, right| left * right)),
    ("/", 6, Operator::Arithmetic(|left, right| left / right)),
    ("%", 6, Operator::Arithmetic(|left, right| left % right)),
    ("^", POWER, Operator::Arithmetic(f64::powf)),
];

/// Finds the column of a property.
type Resolve<'a> = &'a mut dyn FnMut(&[u8]) -> Result<usize, Error>;

impl Expression {
    pub(crate) fn parse(text: &[u8], resolve: Resolve<'_>) -> Result<Expression, Error> {
        if text.len() > TEXT_MAX {
            return Err(Error::new(format!("An expression is longer than {TEXT_MAX} bytes")));
        }
        let mut parser = Parser { text, at: 0, resolve };
        let expression = parser.expression(0, 0)?;
        if parser.rest().is_empty() { Ok(expression) } else { Err(parser.syntax_error()) }
    }
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    resolve: Resolve<'a>,
}

impl<'a> Parser<'a> {
    /// An expression whose operators have at least this precedence.
    fn expression(&mut self, min: u8, depth: usize) -> Result<Expression, Error> {
        if depth > DEPTH_MAX {
            return Err(Error::new(format!("An expression has more than {DEPTH_MAX} levels")));
        }
        let first = self.operand(depth)?;
        let mut rest = Vec::new();
        loop {
            let text = self.rest();
            match OPERATORS.iter().find(|(symbol, ..)| text.starts_with(symbol.as_bytes())) {
                Some(&(symbol, precedence, operator)) if precedence >= min => {
                    self.at += symbol.len();
                    let min = if precedence == POWER { precedence } else { precedence + 1 };
                    rest.push((operator, self.expression(min, depth + 1)?));
                }
                _ if rest.is_empty() => return Ok(first),
                _ => return Ok(Expression::Chain(Box::new(first), rest)),
            }
        }
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, Error> {
        if self.eat(b'(') {
            let inner = self.expression(0, depth + 1)?;
            return if self.eat(b')') { Ok(inner) } else { Err(self.syntax_error()) };
        }
        if self.eat(b'!') {
            return Ok(Expression::Not(Box::new(self.expression(NOT, depth + 1)?)));
        }
        match self.rest().first() {
            Some(b'@') => self.property(),
            Some(&quote @ (b'"' | b'\'')) => self.string(quote),
            Some(letter) if letter.is_ascii_alphabetic() => self.symbol(depth),
            _ => self.number(),
        }
    }

    fn property(&mut self) -> Result<Expression, Error> {
        self.at += 1;
        let name = self.unescaped(|byte| is_word(byte) || !byte.is_ascii());
        if name.is_empty() {
            return Err(self.syntax_error());
        }
        Ok(Expression::Property((self.resolve)(&name)?, name))
    }

    fn string(&mut self, quote: u8) -> Result<Expression, Error> {
        self.at += 1;
        let text = self.unescaped(|byte| byte != quote);
        if !self.eat(quote) {
            return Err(self.syntax_error());
        }
        Ok(Expression::Literal(Value::Text(text)))
    }

    /// Reads the bytes that `belongs` accepts. A backslash escapes punctuation and white space.
    fn unescaped(&mut self, belongs: impl Fn(u8) -> bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        loop {
            match self.text[self.at..] {
                [b'\\', byte, ..] if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() => {
                    bytes.push(byte);
                    self.at += 2;
                }
                [byte, ..] if belongs(byte) => {
                    bytes.push(byte);
                    self.at += 1;
                }
                _ => return bytes,
            }
        }
    }

    /// A call, `NULL` or `inf`.
    fn symbol(&mut self, depth: usize) -> Result<Expression, Error> {
        let text = self.rest();
        let name = &text[..text.iter().take_while(|&&byte| is_word(byte)).count()];
        self.at += name.len();
        if !self.eat(b'(') {
            return match name {
                b"NULL" => Ok(Expression::Literal(Value::Null)),
                b"inf" => Ok(Expression::Literal(Value::Number(f64::INFINITY))),
                _ => Err(Error::new(format!("Unknown symbol '{}'", shown(name)))),
            };
        }
        let mut args = Vec::new();
        while !self.eat(b')') {
            if !args.is_empty() && !self.eat(b',') {
                return Err(self.syntax_error());
            }
            args.push(self.expression(0, depth + 1)?);
        }
        Ok(Expression::Call(Function::find(name, args.len())?, args))
    }

    /// A number, with an optional sign.
    fn number(&mut self) -> Result<Expression, Error> {
        let text = self.rest();
        let sign_end = |at: usize| at + usize::from(matches!(text.get(at), Some(b'+' | b'-')));
        let run_end = |at: usize| {
            at + text[at..].iter().take_while(|&&byte| is_word(byte) || byte == b'.').count()
        };
        let mut end = run_end(sign_end(0));
        if matches!(text[..end], [.., b'e' | b'E']) {
            end = run_end(sign_end(end));
        }
        let number = parse_double_lossy(&text[..end]).ok_or_else(|| self.syntax_error())?;
        self.at += end;
        Ok(Expression::Literal(Value::Number(number)))
    }

    /// Skips white space, and returns what follows it.
    fn rest(&mut self) -> &'a [u8] {
        let rest = self.text[self.at..].trim_ascii_start();
        self.at = self.text.len() - rest.len();
        rest
    }

    fn eat(&mut self, byte: u8) -> bool {
        let matches = self.rest().first() == Some(&byte);
        self.at += usize::from(matches);
        matches
    }

    fn syntax_error(&self) -> Error {
        let near = self.text[self.at..].split(u8::is_ascii_whitespace).next().unwrap_or_default();
        Error::new(format!("Syntax error at offset {} near '{}'", self.at, shown(near)))
    }
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
