//! The expressions of filters, and their parser.

use super::Segment;
use super::syntax::{Parser, is_in_name};
use crate::{Document, Error, Limits, Shape};

/// An expression that is true or false.
#[derive(Debug)]
pub(super) enum Test<'a> {
    Any(Vec<Test<'a>>),
    All(Vec<Test<'a>>),
    Not(Box<Test<'a>>),
    Exists(Operand<'a>),
    Compare(Comparison, Box<[Operand<'a>; 2]>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// A regular expression matches a part of a string: `=~` and `search()`.
    Search,
    /// It matches the whole string: `match()`.
    Match,
}

/// An operator stands before those that it begins with.
const OPERATORS: [(&str, Comparison); 7] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
    ("=~", Comparison::Search),
];

/// An expression that has values.
#[derive(Debug)]
pub(super) enum Operand<'a> {
    Literal(Document),
    Query(Query<'a>),
    Length(Box<Operand<'a>>),
    Count(Query<'a>),
    /// The value of a query that selects exactly one.
    Value(Query<'a>),
}

#[derive(Debug)]
pub(super) struct Query<'a> {
    /// Whether it begins with `$`, and not with `@`.
    pub(super) is_absolute: bool,
    pub(super) segments: Vec<Segment<'a>>,
}

impl<'a> Parser<'a> {
    pub(super) fn test(&mut self) -> Result<Test<'a>, Error> {
        self.joined("||", Test::Any, |parser| parser.joined("&&", Test::All, Parser::basic_test))
    }

    fn joined(
        &mut self,
        operator: &str,
        join: fn(Vec<Test<'a>>) -> Test<'a>,
        part: fn(&mut Self) -> Result<Test<'a>, Error>,
    ) -> Result<Test<'a>, Error> {
        let mut parts = vec![part(self)?];
        while self.eat(operator) {
            parts.push(part(self)?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { join(parts) })
    }

    fn closed<T>(&mut self, parse: fn(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let inner = self.nested(parse)?;
        if self.eat(")") { Ok(inner) } else { self.fail("')'") }
    }

    fn basic_test(&mut self) -> Result<Test<'a>, Error> {
        if self.eat("!") {
            return Ok(Test::Not(Box::new(self.nested(Parser::basic_test)?)));
        }
        if self.eat("(") {
            return self.closed(Parser::test);
        }
        for (function, how) in [("match(", Comparison::Match), ("search(", Comparison::Search)] {
            if self.eat(function) {
                return Ok(Test::Compare(how, self.closed(Parser::two_arguments)?));
            }
        }
        let left = self.operand()?;
        match (OPERATORS.iter().find(|(operator, _)| self.eat(operator)), left) {
            (Some((_, how)), left) => Ok(Test::Compare(*how, Box::new([left, self.operand()?]))),
            // Redis takes a literal as true.
            (None, only @ (Operand::Query(_) | Operand::Literal(_))) => Ok(Test::Exists(only)),
            (None, _) => self.fail("a comparison"),
        }
    }

    fn two_arguments(&mut self) -> Result<Box<[Operand<'a>; 2]>, Error> {
        let first = self.operand()?;
        if self.eat(",") { Ok(Box::new([first, self.operand()?])) } else { self.fail("','") }
    }

    fn operand(&mut self) -> Result<Operand<'a>, Error> {
        if let Some(string) = self.string()? {
            return Ok(Operand::Literal(Document::of(Shape::String(string.as_bytes()))));
        }
        if let Some(b'@' | b'$') = self.peek() {
            return Ok(Operand::Query(self.query()?));
        }
        if self.eat("length(") {
            return Ok(Operand::Length(Box::new(self.closed(Parser::operand)?)));
        }
        if self.eat("count(") {
            return Ok(Operand::Count(self.closed(Parser::query)?));
        }
        if self.eat("value(") {
            return Ok(Operand::Value(self.closed(Parser::query)?));
        }
        let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        Document::parse(word.as_bytes(), &Limits::CLIENT, None).map(Operand::Literal).or_else(
            |_| {
                self.at -= word.len();
                self.fail("'@', '$', a literal, a function")
            },
        )
    }

    fn query(&mut self) -> Result<Query<'a>, Error> {
        let is_absolute = self.eat("$");
        if !is_absolute && !self.eat("@") {
            return self.fail("'@', '$'");
        }
        let mut segments = Vec::new();
        // Redis needs no dot before the first name.
        if self.peek().is_some_and(|byte| byte == b'*' || is_in_name(byte)) {
            segments.push(Segment { descends: false, selector: self.behind_dot()? });
        }
        while let Some(segment) = self.segment()? {
            segments.push(segment);
        }
        Ok(Query { is_absolute, segments })
    }
}
