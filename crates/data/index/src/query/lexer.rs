//! The tokens of a query. Punctuation that means nothing separates words, as in documents.

use crate::bytes::parse_float;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Token<'a> {
    Operand(Operand<'a>),
    /// An operand with a star before it, after it, or both.
    Affix {
        operand: Operand<'a>,
        is_open_left: bool,
        is_open_right: bool,
    },
    /// `w'...'`.
    Wildcard(&'a [u8]),
    /// `@name`.
    Field(&'a [u8]),
    /// An operator that follows a field.
    Comparison(&'a [u8]),
    Arrow,
    Symbol(u8),
    End,
}

/// The bytes still have their escapes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Operand<'a> {
    Word(&'a [u8]),
    Number(&'a [u8], f64),
    Quoted(&'a [u8]),
    Parameter(&'a [u8]),
}

#[derive(Clone)]
pub(super) struct Lexer<'a> {
    text: &'a [u8],
    is_dialect_1: bool,
    is_in_brackets: bool,
    /// The current token, which lies from `start` to `at`.
    pub(super) token: Token<'a>,
    pub(super) start: usize,
    at: usize,
    /// The latest word, number or name, for errors.
    pub(super) near: &'a [u8],
}

fn is_word_byte(byte: u8) -> bool {
    byte == b'_' || byte >= 0x80 || byte.is_ascii_alphanumeric()
}

fn is_escapable(byte: u8) -> bool {
    byte.is_ascii_punctuation() || byte.is_ascii_whitespace() || byte == 0x0b
}

/// Removes the backslashes before punctuation and white space.
pub(super) fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    loop {
        match text {
            [b'\\', byte, rest @ ..] if is_escapable(*byte) => {
                out.push(*byte);
                text = rest;
            }
            [byte, rest @ ..] => {
                out.push(*byte);
                text = rest;
            }
            [] => return out,
        }
    }
}

fn word_len(text: &[u8]) -> usize {
    let mut len = 0;
    loop {
        match text[len..] {
            [b'\\', byte, ..] if is_escapable(byte) => len += 2,
            [byte, ..] if is_word_byte(byte) => len += 1,
            _ => return len,
        }
    }
}

/// The length of the number at the start, or 0. Dialect 1 knows fewer forms among words.
fn number_len(text: &[u8], has_all_forms: bool) -> usize {
    let digits = |at: usize| text[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let sign = |at: usize| match text.get(at) {
        Some(b'-') => 1,
        Some(b'+') => usize::from(has_all_forms),
        _ => 0,
    };
    let mut len = sign(0);
    if text[len..].get(..3).is_some_and(|word| word.eq_ignore_ascii_case(b"inf")) {
        return len + 3;
    }
    let whole = digits(len);
    len += whole;
    let fraction = if text.get(len) == Some(&b'.') { digits(len + 1) } else { 0 };
    if whole == 0 && (fraction == 0 || !has_all_forms) {
        return 0;
    }
    if fraction > 0 {
        len += 1 + fraction;
    }
    if matches!(text.get(len), Some(b'e' | b'E')) {
        let exponent = len + 1 + sign(len + 1);
        if digits(exponent) > 0 {
            len = exponent + digits(exponent);
        }
    }
    len
}

/// The length of the quoted string at the start, with its quotes.
fn quoted_len(text: &[u8]) -> Option<usize> {
    let mut len = 1;
    while *text.get(len)? != text[0] {
        len += if text[len] == b'\\' { 2 } else { 1 };
    }
    Some(len + 1)
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a [u8], is_dialect_1: bool) -> Lexer<'a> {
        let token = Token::End;
        let mut lexer =
            Lexer { text, is_dialect_1, is_in_brackets: false, token, start: 0, at: 0, near: b"" };
        lexer.advance();
        lexer
    }

    pub(super) fn advance(&mut self) {
        while self.at < self.text.len() {
            if let Some((token, len)) = self.read(&self.text[self.at..]) {
                self.note(token);
                self.start = self.at;
                self.at += len;
                return;
            }
            self.at += 1;
        }
        self.token = Token::End;
    }

    pub(super) fn following(&self) -> Token<'a> {
        let mut ahead = self.clone();
        ahead.advance();
        ahead.token
    }

    fn note(&mut self, token: Token<'a>) {
        self.token = token;
        match token {
            Token::Symbol(b'[') => self.is_in_brackets = true,
            Token::Symbol(b']') => self.is_in_brackets = false,
            Token::Operand(operand) | Token::Affix { operand, .. } => self.near = operand.bytes(),
            Token::Field(text) | Token::Wildcard(text) => self.near = text,
            _ => {}
        }
    }

    /// The token at the start, and its length. `None` if the first byte means nothing.
    fn read(&self, text: &'a [u8]) -> Option<(Token<'a>, usize)> {
        let may_compare = matches!(self.token, Token::Field(_)) && !self.is_dialect_1;
        match text {
            [b'=', b'>', ..] => return Some((Token::Arrow, 2)),
            [b'=' | b'!' | b'<' | b'>', b'=', ..] if may_compare => {
                return Some((Token::Comparison(&text[..2]), 2));
            }
            [b'<' | b'>', ..] if may_compare => return Some((Token::Comparison(&text[..1]), 1)),
            // An apostrophe within a word opens no quote.
            [b'\'', ..] if self.text[..self.at].last().is_some_and(|&it| is_word_byte(it)) => {
                return None;
            }
            [b'@', rest @ ..] => {
                let len = word_len(rest);
                return (len > 0).then(|| (Token::Field(&rest[..len]), len + 1));
            }
            [b'w', b'\'' | b'"', ..] if !self.is_dialect_1 => {
                if let Some(len) = quoted_len(&text[1..]) {
                    return Some((Token::Wildcard(&text[2..len]), len + 1));
                }
            }
            _ => {}
        }
        let is_open_left = text[0] == b'*';
        let skipped = usize::from(is_open_left);
        if let Some((operand, len)) = self.operand(&text[skipped..]) {
            let is_open_right = text.get(skipped + len) == Some(&b'*');
            let affix = Token::Affix { operand, is_open_left, is_open_right };
            let token = if is_open_left || is_open_right { affix } else { Token::Operand(operand) };
            return Some((token, skipped + len + usize::from(is_open_right)));
        }
        let is_symbol = b"|(){}[]:;-~*%\"".contains(&text[0]);
        is_symbol.then(|| (Token::Symbol(text[0]), 1))
    }

    fn operand(&self, text: &'a [u8]) -> Option<(Operand<'a>, usize)> {
        let first = *text.first()?;
        if first == b'"' || (first == b'\'' && !self.is_dialect_1) {
            return quoted_len(text).map(|len| (Operand::Quoted(&text[1..len - 1]), len));
        }
        if first == b'$' {
            let len = word_len(&text[1..]);
            return (len > 0).then(|| (Operand::Parameter(&text[1..=len]), len + 1));
        }
        let word = word_len(text);
        let number = number_len(text, self.is_in_brackets || !self.is_dialect_1);
        // In `-info` and `-3d`, the minus negates a word.
        let signed_word = if matches!(first, b'-' | b'+') { 1 + word_len(&text[1..]) } else { 0 };
        if number > 0 && number >= word.max(signed_word) {
            return Some((Operand::Number(&text[..number], parse_float(&text[..number])?), number));
        }
        (word > 0).then(|| (Operand::Word(&text[..word]), word))
    }
}

impl<'a> Operand<'a> {
    pub(super) fn bytes(self) -> &'a [u8] {
        let (Operand::Word(bytes)
        | Operand::Number(bytes, _)
        | Operand::Quoted(bytes)
        | Operand::Parameter(bytes)) = self;
        bytes
    }
}
