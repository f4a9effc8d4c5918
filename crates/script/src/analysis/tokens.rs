//! Lua 5.1 source as tokens, with brackets and blocks paired (Lua 5.1 manual, sections 2.1 and 8).
//!
//! A pair can be passed over in one step, so expressions are delimited without recursion. The
//! grammar is not checked: Lua's compiler does that.

use std::ops::Range;

/// The class of a token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Class {
    Name,
    /// A keyword, an operator or punctuation.
    Symbol,
    /// A number, or a string without its quotes.
    Literal,
}

struct Token<'s> {
    class: Class,
    text: &'s [u8],
    /// The token that closes this one. A token that opens nothing has its own position.
    last: usize,
    /// The innermost bracket or block around this token.
    parent: Option<usize>,
}

/// The tokens of a source. Methods take positions in this list, and accept any position.
pub(super) struct Tokens<'s>(Vec<Token<'s>>);

/// A name is hashed for each of its bindings, so a longer one could take quadratic time.
const LONGEST_NAME: usize = 128;
/// Lua's compiler refuses more than 200 levels of brackets and blocks.
const DEEPEST: usize = 256;
const KEYWORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
    "nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
];
const LONG_SYMBOLS: [&str; 6] = ["...", "..", "==", "~=", "<=", ">="];
const BINARY: [&str; 15] =
    ["+", "-", "*", "/", "%", "^", "..", "==", "~=", "<", "<=", ">", ">=", "and", "or"];
/// The keywords that open a block.
pub(super) const BLOCKS: [&str; 4] = ["function", "if", "do", "repeat"];

impl<'s> Tokens<'s> {
    /// Splits a source. `None`: a string, comment, bracket or block is open, a name is too long or
    /// missing, or the nesting is too deep.
    pub(super) fn of(mut source: &'s [u8]) -> Option<Tokens<'s>> {
        let (mut tokens, mut open) = (Tokens(Vec::new()), Vec::new());
        loop {
            source = skip_blanks(source)?;
            if source.is_empty() {
                return open.is_empty().then_some(tokens);
            }
            let (class, text, len) = first_token(source)?;
            source = &source[len..];
            let at = tokens.len();
            // A keyword taken for a field's name would lead an expression out of its block.
            if class != Class::Name && tokens.follows(at, &[".", ":"]) || open.len() > DEEPEST {
                return None;
            }
            tokens.0.push(Token { class, text, last: at, parent: open.last().copied() });
            if tokens.is(at, &["(", "[", "{"]) || tokens.is(at, &BLOCKS) {
                open.push(at);
            } else if tokens.is(at, &[")", "]", "}", "end", "until"]) {
                tokens.0[open.pop()?].last = at;
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    fn text(&self, at: usize, class: Class) -> Option<&'s [u8]> {
        self.0.get(at).filter(|token| token.class == class).map(|token| token.text)
    }

    /// Whether the token is one of these names or symbols.
    pub(super) fn is(&self, at: usize, words: &[&str]) -> bool {
        self.0.get(at).is_some_and(|token| {
            token.class != Class::Literal && words.iter().any(|word| word.as_bytes() == token.text)
        })
    }

    /// Whether the token before `at` is one of these names or symbols.
    pub(super) fn follows(&self, at: usize, words: &[&str]) -> bool {
        self.is(at.wrapping_sub(1), words)
    }

    /// The name of a variable. The name of a table's field is none.
    pub(super) fn variable(&self, at: usize) -> Option<&'s [u8]> {
        let is_in_table = || self.parent(at).is_some_and(|parent| self.is(parent, &["{"]));
        self.text(at, Class::Name).filter(|_| {
            !(self.follows(at, &[".", ":"]) || self.is(at + 1, &["="]) && is_in_table())
        })
    }

    /// The text of a number or of a string without escapes.
    pub(super) fn literal(&self, at: usize) -> Option<&'s [u8]> {
        self.text(at, Class::Literal).filter(|text| !text.contains(&b'\\'))
    }

    /// The innermost bracket or block around a token.
    pub(super) fn parent(&self, at: usize) -> Option<usize> {
        self.0.get(at)?.parent
    }

    /// The position after a token and all that it encloses.
    pub(super) fn after(&self, at: usize) -> usize {
        self.0.get(at).map_or(at, |token| token.last) + 1
    }

    /// The comma-separated expressions that begin at `at`.
    pub(super) fn expressions(&self, mut at: usize) -> Vec<Range<usize>> {
        let mut list = Vec::new();
        loop {
            let mut end = self.operand_end(at);
            if end == at {
                return list;
            }
            while self.is(end, &BINARY) {
                end = self.operand_end(end + 1);
            }
            list.push(at..end);
            if !self.is(end, &[","]) {
                return list;
            }
            at = end + 1;
        }
    }

    /// The end of an operand with its unary operators, indexes and calls; `at` if there is none.
    fn operand_end(&self, mut at: usize) -> usize {
        let is_literal = |at| self.text(at, Class::Literal).is_some();
        while self.is(at, &["-", "#", "not"]) {
            at += 1;
        }
        if is_literal(at) || self.is(at, &["nil", "true", "false", "...", "{", "function"]) {
            return self.after(at);
        }
        if self.text(at, Class::Name).is_none() && !self.is(at, &["("]) {
            return at;
        }
        loop {
            at = self.after(at);
            if self.is(at, &[".", ":"]) {
                at += 1;
            } else if !is_literal(at) && !self.is(at, &["(", "[", "{"]) {
                return at;
            }
        }
    }
}

/// The source without its leading white space and comments.
fn skip_blanks(mut source: &[u8]) -> Option<&[u8]> {
    loop {
        source = &source[run_len(source, |byte| byte.is_ascii_whitespace() || byte == 0x0b)..];
        let Some(comment) = source.strip_prefix(b"--") else { return Some(source) };
        source = match long_bracket_level(comment) {
            Some(level) => &comment[long_string(comment, level)?.1..],
            None => &comment[run_len(comment, |byte| !matches!(byte, b'\n' | b'\r'))..],
        };
    }
}

/// The first token of a source that is not empty, and the number of bytes that it takes.
fn first_token(source: &[u8]) -> Option<(Class, &[u8], usize)> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if let Some(level) = long_bracket_level(source) {
        return long_string(source, level).map(|(text, len)| (Class::Literal, text, len));
    }
    let (class, len) = match source {
        [quote @ (b'\'' | b'"'), ..] => {
            let mut end = 1;
            while source.get(end)? != quote {
                end += 1 + usize::from(source[end] == b'\\');
            }
            return Some((Class::Literal, &source[1..end], end + 1));
        }
        // The sign of an exponent becomes an operator, which delimits the same expression.
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            (Class::Literal, run_len(source, |byte| is_word(byte) || byte == b'.'))
        }
        [first, ..] if is_word(*first) => {
            let word = &source[..run_len(source, is_word)];
            if word.len() > LONGEST_NAME {
                return None;
            }
            let is_keyword = KEYWORDS.iter().any(|keyword| keyword.as_bytes() == word);
            (if is_keyword { Class::Symbol } else { Class::Name }, word.len())
        }
        _ => {
            let long = LONG_SYMBOLS.iter().find(|symbol| source.starts_with(symbol.as_bytes()));
            (Class::Symbol, long.map_or(1, |symbol| symbol.len()))
        }
    };
    Some((class, &source[..len], len))
}

/// The number of `=` in an opening long bracket, such as `[==[`.
fn long_bracket_level(source: &[u8]) -> Option<usize> {
    let level = run_len(source.strip_prefix(b"[")?, |byte| byte == b'=');
    (source.get(level + 1) == Some(&b'[')).then_some(level)
}

/// The text between long brackets, and the number of bytes with the brackets.
fn long_string(source: &[u8], level: usize) -> Option<(&[u8], usize)> {
    let closing = [b"]", &source[1..=level], b"]"].concat();
    let rest = &source[closing.len()..];
    let len = memchr::memmem::find(rest, &closing)?;
    Some((&rest[..len], len + 2 * closing.len()))
}

fn run_len(source: &[u8], belongs: impl Fn(u8) -> bool) -> usize {
    source.iter().take_while(|&&byte| belongs(byte)).count()
}
