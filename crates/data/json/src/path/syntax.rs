//! The parser of paths, but for the expressions of filters.

use super::{Path, Segment, Selector, Slice};
use crate::Error;
use smallvec::SmallVec;
use std::borrow::Cow;

/// The bytes of a path at most.
const PATH_BYTES_MAX: usize = 1 << 20;
/// The levels of filters, parentheses and functions at most.
const NESTING_MAX: usize = 64;

impl<'a> Path<'a> {
    /// Reads a path of either form.
    ///
    /// # Errors
    /// If it is malformed, or exceeds a limit.
    #[inline]
    pub fn parse(text: &'a [u8]) -> Result<Path<'a>, Error> {
        if text.len() > PATH_BYTES_MAX {
            return Err(Error::PathSize);
        }
        let not_text = |error: std::str::Utf8Error| error.valid_up_to() as u32 + 1;
        let text = str::from_utf8(text).map_err(|error| Error::Path(not_text(error), "UTF-8"))?;
        let mut parser = Parser { text, at: 0, nesting: 0 };
        let is_legacy = match text.as_bytes() {
            [b'$', next, ..] => is_in_name(*next),
            other => other != b"$",
        };
        let mut path = Path { segments: SmallVec::new(), is_legacy };
        if text == "." {
            return Ok(path);
        }
        if !is_legacy {
            parser.at = 1;
        } else if !text.starts_with(['.', '[']) {
            path.segments.push(Segment { descends: false, selector: parser.behind_dot()? });
        }
        while let Some(segment) = parser.segment()? {
            path.segments.push(segment);
        }
        parser.skip_blanks();
        if parser.at < text.len() { parser.fail("'.', '[', the end") } else { Ok(path) }
    }
}

/// Whether a byte may be part of a name without quotes. Redis allows more than the RFC.
#[inline]
pub(super) fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'_' | b'-' | b'`' | b'~' | b'+' | b'#'..=b'%' | b'^' | b'/' | b':')
        || !byte.is_ascii()
}

pub(super) struct Parser<'a> {
    text: &'a str,
    pub(super) at: usize,
    nesting: usize,
}

impl<'a> Parser<'a> {
    pub(super) fn fail<T>(&self, expected: &'static str) -> Result<T, Error> {
        Err(Error::Path(self.at as u32 + 1, expected))
    }

    #[inline]
    pub(super) fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// The bytes that fit. The test must treat all bytes above ASCII alike.
    #[inline]
    pub(super) fn take_while(&mut self, fits: impl Fn(u8) -> bool) -> &'a str {
        let start = self.at;
        while self.peek().is_some_and(&fits) {
            self.at += 1;
        }
        &self.text[start..self.at]
    }

    #[inline]
    pub(super) fn skip_blanks(&mut self) {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.peek() {
            self.at += 1;
        }
    }

    /// Takes a token, if it is the next one behind spaces.
    #[inline]
    pub(super) fn eat(&mut self, token: &str) -> bool {
        self.skip_blanks();
        let is_there = self.text.as_bytes()[self.at..].starts_with(token.as_bytes());
        self.at += if is_there { token.len() } else { 0 };
        is_there
    }

    /// Parses one level further in.
    pub(super) fn nested<T>(
        &mut self,
        parse: fn(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.nesting == NESTING_MAX {
            return Err(Error::PathSize);
        }
        self.nesting += 1;
        let parsed = parse(self);
        self.nesting -= 1;
        parsed
    }

    #[inline]
    pub(super) fn segment(&mut self) -> Result<Option<Segment<'a>>, Error> {
        let descends = self.eat("..");
        if descends || self.eat(".") || self.peek() == Some(b'[') {
            return Ok(Some(Segment { descends, selector: self.behind_dot()? }));
        }
        Ok(None)
    }

    #[inline]
    pub(super) fn behind_dot(&mut self) -> Result<Selector<'a>, Error> {
        if self.eat("[") {
            return self.brackets();
        }
        match self.take_while(is_in_name) {
            "" if self.eat("*") => Ok(Selector::All),
            "" => self.fail("a name, '*', '['"),
            name => Ok(Selector::Name(name.into())),
        }
    }

    fn brackets(&mut self) -> Result<Selector<'a>, Error> {
        let first = self.selector()?;
        if self.eat("]") {
            return Ok(first);
        }
        let mut all = vec![first];
        while self.eat(",") {
            all.push(self.selector()?);
        }
        if self.eat("]") { Ok(Selector::Union(all.into())) } else { self.fail("',', ']'") }
    }

    fn selector(&mut self) -> Result<Selector<'a>, Error> {
        if let Some(name) = self.string()? {
            return Ok(Selector::Name(name));
        }
        if self.eat("*") {
            return Ok(Selector::All);
        }
        if self.eat("?") {
            return Ok(Selector::Filter(Box::new(self.nested(Parser::test)?)));
        }
        let start = self.integer()?;
        if !self.eat(":") {
            let expected = "a string, an index, a slice, '*', '?'";
            return start.map_or_else(|| self.fail(expected), |index| Ok(Selector::Index(index)));
        }
        let end = self.integer()?;
        let step = if self.eat(":") { self.integer()? } else { None };
        Ok(Selector::Slice(Box::new(Slice { start, end, step: step.unwrap_or(1) })))
    }

    fn integer(&mut self) -> Result<Option<i64>, Error> {
        self.skip_blanks();
        let text = self.take_while(|byte| byte == b'-' || byte.is_ascii_digit());
        let digits = text.strip_prefix('-').unwrap_or(text);
        match digits.as_bytes() {
            _ if text.is_empty() => Ok(None),
            [b'0'] | [b'1'..=b'9', ..] if !digits.contains('-') => {
                let farthest = if digits.len() < text.len() { i64::MIN } else { i64::MAX };
                Ok(Some(text.parse().unwrap_or(farthest)))
            }
            _ => {
                self.at -= text.len();
                self.fail("an integer without leading zeros")
            }
        }
    }

    /// A string in single or double quotes, if one comes next.
    pub(super) fn string(&mut self) -> Result<Option<Cow<'a, str>>, Error> {
        self.skip_blanks();
        let Some(quote @ (b'\'' | b'"')) = self.peek() else { return Ok(None) };
        self.at += 1;
        let is_plain = |byte| byte != quote && byte != b'\\';
        let mut string = Cow::Borrowed(self.take_while(is_plain));
        while self.peek() == Some(b'\\') {
            self.at += 1;
            let Some(letter) = self.escape(quote) else { return self.fail("a valid escape") };
            string.to_mut().push(letter);
            string.to_mut().push_str(self.take_while(is_plain));
        }
        if self.peek().is_none() {
            return self.fail("a closing quote");
        }
        self.at += 1;
        Ok(Some(string))
    }

    fn escape(&mut self, quote: u8) -> Option<char> {
        let letter = self.peek()?;
        self.at += 1;
        Some(match letter {
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.code_unit()?;
                if let Some(letter) = char::from_u32(first.into()) {
                    return Some(letter);
                }
                self.text.get(self.at..)?.strip_prefix("\\u")?;
                self.at += 2;
                char::decode_utf16([first, self.code_unit()?]).next()?.ok()?
            }
            _ if [b'/', b'\\', quote].contains(&letter) => letter.into(),
            _ => return None,
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.text.get(self.at..self.at + 4).filter(|it| !it.starts_with('+'))?;
        self.at += 4;
        u16::from_str_radix(digits, 16).ok()
    }
}
