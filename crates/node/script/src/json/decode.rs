//! JSON as values of Lua.

use super::{DEEPEST, Settings, expect_one};
use crate::lua::{Frame, Outcome, Raise};
use tessera_collections::parse_double_lossy;

/// `cjson.decode(text)`.
pub(crate) fn decode(frame: &mut Frame<'_>) -> Outcome {
    expect_one(frame)?;
    let text = frame.expect_bytes(1)?.to_vec();
    if let [first, second, ..] = text[..]
        && (first == 0 || second == 0)
    {
        return Err(Raise::text("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut parser = Parser { text: &text, at: 0, depth: 0, settings: frame.json_settings() };
    let first = parser.next();
    parser.value(frame, first)?;
    match parser.next() {
        (Token::End, _) => Ok(1),
        found => Err(unexpected("the end", found)),
    }
}

/// A piece of the text.
#[derive(Debug, PartialEq)]
enum Token {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    String(Vec<u8>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Error(&'static str),
}

/// A token, and where it begins.
type Placed = (Token, usize);

fn unexpected(expected: &str, (found, at): Placed) -> Raise {
    let found = match found {
        Token::ObjectBegin => "T_OBJ_BEGIN",
        Token::ObjectEnd => "T_OBJ_END",
        Token::ArrayBegin => "T_ARR_BEGIN",
        Token::ArrayEnd => "T_ARR_END",
        Token::String(_) => "T_STRING",
        Token::Number(_) => "T_NUMBER",
        Token::Boolean(_) => "T_BOOLEAN",
        Token::Null => "T_NULL",
        Token::Colon => "T_COLON",
        Token::Comma => "T_COMMA",
        Token::End => "T_END",
        Token::Error(what) => what,
    };
    Raise::text(format!("Expected {expected} but found {found} at character {}", at + 1))
}

struct Parser<'t> {
    text: &'t [u8],
    at: usize,
    depth: i32,
    settings: Settings,
}

impl Parser<'_> {
    /// The byte so far ahead; 0 at the end, which ends the text wherever it stands.
    fn peek(&self, ahead: usize) -> u8 {
        self.text.get(self.at + ahead).copied().unwrap_or(0)
    }

    fn next(&mut self) -> Placed {
        while matches!(self.peek(0), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        let start = self.at;
        let token = match self.peek(0) {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b',' => Token::Comma,
            b':' => Token::Colon,
            0 => return (Token::End, start),
            b'"' => {
                let string = self.string();
                let at = if matches!(string, Token::Error(_)) { self.at } else { start };
                return (string, at);
            }
            _ => return (self.word(), start),
        };
        self.at += 1;
        (token, start)
    }

    /// A number, or one of the three names.
    fn word(&mut self) -> Token {
        let rest = &self.text[self.at..];
        for (name, token) in [
            ("true", Token::Boolean(true)),
            ("false", Token::Boolean(false)),
            ("null", Token::Null),
        ] {
            if rest.starts_with(name.as_bytes()) {
                self.at += name.len();
                return token;
            }
        }
        let is_number = matches!(rest[0], b'-' | b'0'..=b'9');
        let is_odd = is_odd_number(rest);
        let may_be_odd = self.settings.decode_invalid && is_odd && is_begin_of_odd(rest[0]);
        if !is_number && !may_be_odd {
            return Token::Error("invalid token");
        }
        if is_odd && !self.settings.decode_invalid {
            return Token::Error("invalid number");
        }
        match number(rest) {
            Some((number, len)) => {
                self.at += len;
                Token::Number(number)
            }
            None => Token::Error("invalid number"),
        }
    }

    fn string(&mut self) -> Token {
        self.at += 1;
        let mut string = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let plain = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | 0));
            let plain = plain.unwrap_or(rest.len());
            string.extend_from_slice(&rest[..plain]);
            self.at += plain;
            match self.peek(0) {
                b'"' => {
                    self.at += 1;
                    return Token::String(string);
                }
                0 => return Token::Error("unexpected end of string"),
                _ => {}
            }
            let byte = match self.peek(1) {
                escaped @ (b'"' | b'\\' | b'/') => escaped,
                b'b' => 0x08,
                b't' => b'\t',
                b'n' => b'\n',
                b'f' => 0x0C,
                b'r' => b'\r',
                b'u' => match self.unicode() {
                    Some((character, len)) => {
                        string.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                        self.at += len;
                        continue;
                    }
                    None => return Token::Error("invalid unicode escape code"),
                },
                _ => return Token::Error("invalid escape code"),
            };
            string.push(byte);
            self.at += 2;
        }
    }

    /// The character of an escape `\uXXXX`, or of a pair of them, and their length.
    fn unicode(&self) -> Option<(char, usize)> {
        let unit = |ahead: usize| {
            let digits = self.text.get(self.at + ahead..)?.get(..4)?;
            let digits = std::str::from_utf8(digits).ok()?;
            let are_digits = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
            are_digits.then(|| u32::from_str_radix(digits, 16).ok()).flatten()
        };
        let first = unit(2)?;
        if !(0xD800..0xE000).contains(&first) {
            return Some((char::from_u32(first)?, 6));
        }
        if first >= 0xDC00 || self.peek(6) != b'\\' || self.peek(7) != b'u' {
            return None;
        }
        let second = unit(8).filter(|second| (0xDC00..0xE000).contains(second))?;
        let character = 0x1_0000 + ((first & 0x3FF) << 10 | second & 0x3FF);
        Some((char::from_u32(character)?, 12))
    }

    /// Pushes the value that begins with this token.
    fn value(&mut self, frame: &mut Frame<'_>, token: Placed) -> Result<(), Raise> {
        frame.count_value(0)?;
        match token {
            (Token::String(string), _) => frame.push_bytes(string),
            (Token::Number(number), _) => frame.push_number(number),
            (Token::Boolean(value), _) => frame.push_boolean(value),
            (Token::Null, _) => frame.push_null(),
            (Token::ObjectBegin, _) => self.nested(frame, Parser::object),
            (Token::ArrayBegin, _) => self.nested(frame, Parser::array),
            other => Err(unexpected("value", other)),
        }
    }

    /// A value with others in it.
    fn nested(
        &mut self,
        frame: &mut Frame<'_>,
        parse: fn(&mut Self, &mut Frame<'_>, i32) -> Result<(), Raise>,
    ) -> Result<(), Raise> {
        self.depth += 1;
        if self.depth > self.settings.decode_depth.min(DEEPEST) {
            return Err(Raise::text(format!(
                "Found too many nested data structures ({}) at character {}",
                self.depth, self.at
            )));
        }
        frame.push_table(0, 0)?;
        parse(self, frame, frame.top())?;
        self.depth -= 1;
        Ok(())
    }

    fn object(&mut self, frame: &mut Frame<'_>, table: i32) -> Result<(), Raise> {
        let mut token = self.next();
        if token.0 == Token::ObjectEnd {
            return Ok(());
        }
        loop {
            match token {
                (Token::String(key), _) => frame.push_bytes(key)?,
                other => return Err(unexpected("object key string", other)),
            }
            match self.next() {
                (Token::Colon, _) => {}
                other => return Err(unexpected("colon", other)),
            }
            let value = self.next();
            self.value(frame, value)?;
            frame.set_pair(table)?;
            match self.next() {
                (Token::ObjectEnd, _) => return Ok(()),
                (Token::Comma, _) => token = self.next(),
                other => return Err(unexpected("comma or object end", other)),
            }
        }
    }

    fn array(&mut self, frame: &mut Frame<'_>, table: i32) -> Result<(), Raise> {
        let mut token = self.next();
        if token.0 == Token::ArrayEnd {
            return Ok(());
        }
        for index in 1.. {
            self.value(frame, token)?;
            frame.set_element(table, index);
            match self.next() {
                (Token::ArrayEnd, _) => break,
                (Token::Comma, _) => token = self.next(),
                other => return Err(unexpected("comma or array end", other)),
            }
        }
        Ok(())
    }
}

/// Whether this byte can begin a number that JSON does not allow: inf, nan, or one with a plus.
fn is_begin_of_odd(byte: u8) -> bool {
    matches!(byte, b'i' | b'I' | b'n' | b'N' | b'+')
}

/// Whether a number is one that C reads and JSON does not have: hexadecimal, with leading zeros,
/// infinite, none.
fn is_odd_number(text: &[u8]) -> bool {
    let (sign, rest) = match text {
        [sign @ (b'+' | b'-'), rest @ ..] => (Some(sign), rest),
        rest => (None, rest),
    };
    sign == Some(&b'+')
        || matches!(rest, [b'0', b'x' | b'X' | b'0'..=b'9', ..])
        || ["inf", "nan"].iter().any(|name| begins_with(rest, name))
}

fn begins_with(text: &[u8], name: &str) -> bool {
    text.get(..name.len()).is_some_and(|text| text.eq_ignore_ascii_case(name.as_bytes()))
}

/// The number at the beginning of a text as C's `strtod` reads it, and its length.
fn number(text: &[u8]) -> Option<(f64, usize)> {
    let signs = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let sign = if text.first() == Some(&b'-') { -1.0 } else { 1.0 };
    let rest = &text[signs..];
    for (name, value) in [("infinity", f64::INFINITY), ("inf", f64::INFINITY), ("nan", f64::NAN)] {
        if begins_with(rest, name) {
            return Some((sign * value, signs + name.len()));
        }
    }
    let digits = |from: usize, is_digit: fn(&u8) -> bool| {
        rest.get(from..).unwrap_or_default().iter().take_while(|byte| is_digit(byte)).count()
    };
    if matches!(rest, [b'0', b'x' | b'X', digit, ..] if digit.is_ascii_hexdigit()) {
        let len = digits(2, u8::is_ascii_hexdigit);
        let value = rest[2..2 + len].iter().fold(0.0, |value, &digit| {
            value * 16.0 + f64::from(char::from(digit).to_digit(16).unwrap_or(0))
        });
        return Some((sign * value, signs + 2 + len));
    }
    let whole = digits(0, u8::is_ascii_digit);
    let mut end = whole;
    if rest.get(end) == Some(&b'.') {
        let fraction = digits(end + 1, u8::is_ascii_digit);
        end += if whole + fraction > 0 { 1 + fraction } else { 0 };
    }
    if end == 0 {
        return None;
    }
    if matches!(rest.get(end), Some(b'e' | b'E')) {
        let signed = usize::from(matches!(rest.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits(end + 1 + signed, u8::is_ascii_digit);
        end += if exponent > 0 { 1 + signed + exponent } else { 0 };
    }
    Some((sign * parse_double_lossy(&rest[..end])?, signs + end))
}
