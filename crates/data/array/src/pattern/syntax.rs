//! The syntax of ARGREP's regular expressions: POSIX's extended one on bytes, with the escapes and
//! the error texts of the library TRE, which Redis uses.

use regex_syntax::hir::{Class, ClassBytes, ClassBytesRange, Dot, Hir, Look, Repetition};

/// The levels of groups and repetitions at most. The compiler recurses into each.
const DEPTH_MAX: usize = 64;
/// The highest number in braces.
const REPEAT_MAX: u32 = 255;

const TOO_DEEP: &str = "Nested too deeply";
const INVALID: &str = "Invalid regexp";
const MISSING_PARENTHESIS: &str = "Missing ')'";
const MISSING_BRACKET: &str = "Missing ']'";
const MISSING_BRACE: &str = "Missing '}'";
const INVALID_BRACES: &str = "Invalid contents of {}";
const INVALID_RANGE: &str = "Invalid character range";

/// The fault of an expression.
pub(super) enum Fault {
    Invalid(&'static str),
    BackReference,
}

/// An expression, and the levels that it has.
type Parsed = Result<(Hir, usize), &'static str>;

#[derive(Clone, Copy)]
struct Flags {
    ignores_case: bool,
    /// Whether `^` and `$` match at line breaks, and `.` does not.
    has_lines: bool,
}

struct Parser<'a> {
    rest: &'a [u8],
    flags: Flags,
    /// The levels of recursion.
    nesting: usize,
    open_groups: usize,
    /// The groups that a back reference could name.
    groups: u8,
    highest_reference: Option<u8>,
    /// Whether the position is between `\Q` and `\E`.
    is_quoted: bool,
}

pub(super) fn parse(source: &[u8], ignores_case: bool) -> Result<Hir, Fault> {
    let mut parser = Parser {
        rest: source,
        flags: Flags { ignores_case, has_lines: false },
        nesting: 0,
        open_groups: 0,
        groups: 0,
        highest_reference: None,
        is_quoted: false,
    };
    let (tree, _) = parser.alternatives().map_err(Fault::Invalid)?;
    match parser.highest_reference {
        Some(group) if group > parser.groups => Err(Fault::Invalid("Invalid back reference")),
        Some(_) => Err(Fault::BackReference),
        None => Ok(tree),
    }
}

impl Parser<'_> {
    fn take(&mut self, prefix: &[u8]) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn next(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn alternatives(&mut self) -> Parsed {
        let mut branches = Vec::new();
        let mut pieces = Vec::new();
        let mut depth = 0;
        loop {
            let ends_group = self.open_groups > 0 && !self.is_quoted && self.rest.starts_with(b")");
            if self.rest.is_empty() || ends_group {
                branches.push(Hir::concat(pieces));
                return Ok((Hir::alternation(branches), depth));
            }
            if !self.is_quoted && self.take(b"|") {
                branches.push(Hir::concat(std::mem::take(&mut pieces)));
            } else {
                let (piece, levels) = self.piece()?;
                pieces.push(piece);
                depth = depth.max(levels);
            }
        }
    }

    /// An atom with its repetitions.
    fn piece(&mut self) -> Parsed {
        let (mut tree, mut depth) = self.atom()?;
        while !self.is_quoted
            && let Some((min, max)) = self.repetition()?
        {
            tree = Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(tree) });
            depth += 1;
            if depth > DEPTH_MAX {
                return Err(TOO_DEEP);
            }
        }
        Ok((tree, depth))
    }

    fn repetition(&mut self) -> Result<Option<(u32, Option<u32>)>, &'static str> {
        let bounds = match self.rest.first() {
            Some(b'*' | b'{') => (0, None),
            Some(b'+') => (1, None),
            Some(b'?') => (0, Some(1)),
            _ => return Ok(None),
        };
        let bounds = if self.next() == Some(b'{') { self.bounds()? } else { bounds };
        // Laziness makes no difference to whether there is a match.
        if !self.take(b"?") && matches!(self.rest.first(), Some(b'*' | b'+')) {
            return Err("Invalid use of repetition operators");
        }
        Ok(Some(bounds))
    }

    /// The numbers behind an opening brace.
    fn bounds(&mut self) -> Result<(u32, Option<u32>), &'static str> {
        let min = self.number(10, usize::MAX);
        let has_comma = self.take(b",");
        let max = if has_comma { self.number(10, usize::MAX) } else { min };
        if max.is_some() && min > max {
            return Err(INVALID_BRACES);
        }
        if min.max(max) > Some(REPEAT_MAX) {
            return Err("Maximum repetition in {} larger than 255");
        }
        match self.next() {
            Some(b'}') if min.is_some() || has_comma => Ok((min.unwrap_or(0), max)),
            Some(b'+' | b'-' | b'#' | b'~') => Err("Approximate matching is not supported"),
            Some(_) => Err(INVALID_BRACES),
            None => Err(MISSING_BRACE),
        }
    }

    fn number(&mut self, radix: u32, digits_max: usize) -> Option<u32> {
        let mut number = None;
        for _ in 0..digits_max {
            let digit = self.rest.first().and_then(|&byte| char::from(byte).to_digit(radix));
            let Some(digit) = digit else { break };
            number = Some(number.unwrap_or(0u32).saturating_mul(radix).saturating_add(digit));
            self.next();
        }
        number
    }

    fn atom(&mut self) -> Parsed {
        if self.is_quoted && self.take(b"\\E") {
            self.is_quoted = false;
            return Ok((Hir::empty(), 0));
        }
        if !self.is_quoted && matches!(self.rest[0], b'*' | b'+' | b'?' | b'{') {
            return Ok((Hir::empty(), 0));
        }
        let has_lines = self.flags.has_lines;
        let tree = match self.next().expect("the caller has seen a byte") {
            byte if self.is_quoted => self.literal(byte),
            b'(' => return self.group(),
            b'[' => self.bracket()?,
            b'\\' => self.escape()?,
            b'.' => Hir::dot(if has_lines { Dot::AnyByteExceptLF } else { Dot::AnyByte }),
            b'^' => Hir::look(if has_lines { Look::StartLF } else { Look::Start }),
            b'$' => Hir::look(if has_lines { Look::EndLF } else { Look::End }),
            byte => self.literal(byte),
        };
        Ok((tree, 0))
    }

    fn literal(&self, byte: u8) -> Hir {
        self.class(vec![ClassBytesRange::new(byte, byte)], false)
    }

    fn class(&self, ranges: Vec<ClassBytesRange>, is_negated: bool) -> Hir {
        let mut class = ClassBytes::new(ranges);
        if self.flags.ignores_case {
            class.case_fold_simple();
        }
        if is_negated {
            class.negate();
        }
        Hir::class(Class::Bytes(class))
    }

    /// The part behind an opening parenthesis.
    fn group(&mut self) -> Parsed {
        let outer = self.flags;
        if !self.take(b"?") {
            self.groups = self.groups.saturating_add(1);
        } else if !self.flags()? {
            // Flags without a group of their own hold up to the end of the enclosing one.
            let rest = self.nested(0);
            self.flags = outer;
            return rest;
        }
        let inner = self.nested(1)?;
        self.flags = outer;
        if self.take(b")") { Ok(inner) } else { Err(MISSING_PARENTHESIS) }
    }

    fn nested(&mut self, opened: usize) -> Parsed {
        if self.nesting == DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        self.nesting += 1;
        self.open_groups += opened;
        let (tree, depth) = self.alternatives()?;
        self.open_groups -= opened;
        self.nesting -= 1;
        Ok((tree, depth + 1))
    }

    /// Reads the flags or the comment behind `(?`. Returns whether a group follows.
    fn flags(&mut self) -> Result<bool, &'static str> {
        let mut is_on = true;
        loop {
            match self.next().ok_or(INVALID)? {
                b'i' => self.flags.ignores_case = is_on,
                b'n' => self.flags.has_lines = is_on,
                // These choose among matches.
                b'r' | b'U' => {}
                b'-' => is_on = false,
                b':' => return Ok(true),
                b')' => return Ok(false),
                b'#' => {
                    while self.next().ok_or(INVALID)? != b')' {}
                    return Ok(false);
                }
                _ => return Err(INVALID),
            }
        }
    }

    /// The part behind a backslash.
    fn escape(&mut self) -> Result<Hir, &'static str> {
        let letter = self.next().ok_or("Trailing backslash")?;
        let byte = match letter {
            b'd' | b'D' | b's' | b'S' | b'w' | b'W' => {
                let bounds: &[u8] = match letter.to_ascii_lowercase() {
                    b'd' => b"09",
                    b's' => b"\t\r  ",
                    _ => b"09AZ__az",
                };
                return Ok(self.class(ranges(bounds).collect(), letter.is_ascii_uppercase()));
            }
            b'b' => {
                let edges = [Look::Start, Look::End, Look::WordAscii];
                return Ok(Hir::alternation(edges.map(Hir::look).into()));
            }
            b'B' => return Ok(Hir::look(Look::WordAsciiNegate)),
            b'<' => return Ok(Hir::look(Look::WordStartAscii)),
            b'>' => return Ok(Hir::look(Look::WordEndAscii)),
            b'Q' => {
                self.is_quoted = true;
                return Ok(Hir::empty());
            }
            b'0'..=b'9' => {
                self.highest_reference = self.highest_reference.max(Some(letter - b'0'));
                return Ok(Hir::empty());
            }
            b'x' => return self.hexadecimal(),
            b'a' => 0x07,
            b'e' => 0x1b,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            other => other,
        };
        Ok(self.literal(byte))
    }

    /// The part behind `\x`.
    fn hexadecimal(&mut self) -> Result<Hir, &'static str> {
        let has_braces = self.take(b"{");
        let code = self.number(16, if has_braces { usize::MAX } else { 2 }).unwrap_or(0);
        if has_braces && !self.take(b"}") {
            return Err(MISSING_BRACE);
        }
        Ok(u8::try_from(code).map_or(Hir::fail(), |byte| self.literal(byte)))
    }

    /// The part behind an opening bracket.
    fn bracket(&mut self) -> Result<Hir, &'static str> {
        let is_negated = self.take(b"^");
        let mut members = Vec::new();
        loop {
            let len = match *self.rest {
                [] => return Err(MISSING_BRACKET),
                [b']', ..] if !members.is_empty() => break,
                [low, b'-', high, ..] if high != b']' => {
                    if low > high {
                        return Err(INVALID_RANGE);
                    }
                    members.push(ClassBytesRange::new(low, high));
                    3
                }
                [b'[', b'.' | b'=', ..] => return Err("Unknown collating element"),
                [b'[', b':', ref rest @ ..] => {
                    let name = rest.split(|&byte| byte == b':').next().unwrap_or_default();
                    let bounds =
                        named_class(name).filter(|_| rest[name.len()..].starts_with(b":]"));
                    members.extend(ranges(bounds.ok_or("Unknown character class name")?));
                    name.len() + 4
                }
                [b'-', next, ..] if next != b']' && !members.is_empty() => {
                    return Err(INVALID_RANGE);
                }
                [byte, ..] => {
                    members.push(ClassBytesRange::new(byte, byte));
                    1
                }
            };
            self.rest = &self.rest[len..];
        }
        self.next();
        Ok(self.class(members, is_negated))
    }
}

/// The ranges whose bounds stand in pairs.
fn ranges(bounds: &[u8]) -> impl Iterator<Item = ClassBytesRange> {
    bounds.as_chunks().0.iter().map(|&[low, high]| ClassBytesRange::new(low, high))
}

/// The bounds of the ranges of a class in the C locale.
fn named_class(name: &[u8]) -> Option<&'static [u8]> {
    Some(match name {
        b"alnum" => b"09AZaz",
        b"alpha" => b"AZaz",
        b"blank" => b"\t\t  ",
        b"cntrl" => b"\0\x1f\x7f\x7f",
        b"digit" => b"09",
        b"graph" => b"!~",
        b"lower" => b"az",
        b"print" => b" ~",
        b"punct" => b"!/:@[`{~",
        b"space" => b"\t\r  ",
        b"upper" => b"AZ",
        b"xdigit" => b"09AFaf",
        _ => return None,
    })
}
