//! Lua's patterns (manual of Lua 5.1, section 5.4.1).
//!
//! Lua's own matcher recurses once for each repeated item of a pattern, on the stack of the thread,
//! and lets nobody interrupt it. This one is bounded in depth, and asks from time to time whether
//! to go on.

/// Captures of one pattern.
const MOST_CAPTURES: usize = 32;

/// Repeated items within each other, and captures.
const DEEPEST: u32 = 200;

/// Steps between two looks at whether to go on.
const LOOK: usize = 100_000;

/// Why a match ended without a reply.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The pattern is wrong.
    Pattern(&'static str),
    /// The script was killed.
    Killed,
}

/// A part that a match has captured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Capture {
    /// It has no end yet.
    Open(usize),
    /// From here to there.
    Part(usize, usize),
    /// `()`: a position.
    Position(usize),
}

/// A pattern applied to a text.
pub(super) struct Matcher<'t> {
    text: &'t [u8],
    pattern: &'t [u8],
    captures: Vec<Capture>,
    depth: u32,
    /// Steps since the last look.
    steps: usize,
    /// Whether to go on.
    goes_on: &'t dyn Fn() -> bool,
}

/// The end of a match, if there is one.
type Matched = Result<Option<usize>, Fault>;

impl<'t> Matcher<'t> {
    pub(super) fn new(text: &'t [u8], pattern: &'t [u8], goes_on: &'t dyn Fn() -> bool) -> Self {
        Matcher { text, pattern, captures: Vec::new(), depth: 0, steps: 0, goes_on }
    }

    /// The end of the match that begins here.
    pub(super) fn match_at(&mut self, at: usize) -> Matched {
        self.captures.clear();
        self.depth = 0;
        self.run(at, 0)
    }

    pub(super) fn captures(&self) -> &[Capture] {
        &self.captures
    }

    /// As [`Matcher::run`], within another item.
    fn nested(&mut self, at: usize, item: usize) -> Matched {
        if self.depth == DEEPEST {
            return Err(Fault::Pattern("pattern too complex"));
        }
        self.depth += 1;
        let matched = self.run(at, item);
        self.depth -= 1;
        matched
    }

    /// The steps since the last look at whether to go on.
    pub(super) fn steps(&self) -> usize {
        self.steps
    }

    /// Counts bytes of the text or the pattern that were read.
    fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps += steps;
        if self.steps < LOOK {
            return Ok(());
        }
        self.steps = 0;
        if (self.goes_on)() { Ok(()) } else { Err(Fault::Killed) }
    }

    /// Matches the pattern from `item` on with the text from `at` on.
    fn run(&mut self, mut at: usize, mut item: usize) -> Matched {
        loop {
            self.spend(1)?;
            let pattern = self.pattern;
            match pattern[item..] {
                [] => return Ok(Some(at)),
                [b'(', b')', ..] => return self.capture(Capture::Position(at), at, item + 2),
                [b'(', ..] => return self.capture(Capture::Open(at), at, item + 1),
                [b')', ..] => return self.close(at, item + 1),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'%', b'b', ..] => match self.balance(at, item + 2)? {
                    Some(end) => (at, item) = (end, item + 4),
                    None => return Ok(None),
                },
                [b'%', b'f', ..] => match self.frontier(at, item + 2)? {
                    Some(behind) => item = behind,
                    None => return Ok(None),
                },
                [b'%', digit @ b'0'..=b'9', ..] => match self.repeated(at, digit)? {
                    Some(end) => (at, item) = (end, item + 2),
                    None => return Ok(None),
                },
                _ => {
                    let behind = self.class_end(item)?;
                    self.spend(behind - item)?;
                    let matches = |at: usize| {
                        self.text.get(at).is_some_and(|&byte| self.single(byte, item, behind))
                    };
                    match pattern.get(behind) {
                        Some(b'?') => {
                            if matches(at)
                                && let Some(end) = self.nested(at + 1, behind + 1)?
                            {
                                return Ok(Some(end));
                            }
                            item = behind + 1;
                        }
                        Some(b'*') => return self.longest(at, item, behind, 0),
                        Some(b'+') => return self.longest(at, item, behind, 1),
                        Some(b'-') => return self.shortest(at, item, behind),
                        _ if matches(at) => (at, item) = (at + 1, behind),
                        _ => return Ok(None),
                    }
                }
            }
        }
    }

    /// As many as there are, at least `least`; then fewer.
    fn longest(&mut self, at: usize, item: usize, behind: usize, least: usize) -> Matched {
        // Each byte of the text may be compared with the whole class.
        let (width, mut most) = (behind - item, 0);
        for piece in self.text[at..].chunks((LOOK >> width.ilog2()).max(1)) {
            let count = piece.iter().take_while(|&&byte| self.single(byte, item, behind)).count();
            self.spend(count * width)?;
            most += count;
            if count < piece.len() {
                break;
            }
        }
        for count in (least..=most).rev() {
            self.spend(1)?;
            if let Some(end) = self.nested(at + count, behind + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// As few as do.
    fn shortest(&mut self, mut at: usize, item: usize, behind: usize) -> Matched {
        loop {
            if let Some(end) = self.nested(at, behind + 1)? {
                return Ok(Some(end));
            }
            self.spend(behind - item)?;
            match self.text.get(at) {
                Some(&byte) if self.single(byte, item, behind) => at += 1,
                _ => return Ok(None),
            }
        }
    }

    fn capture(&mut self, capture: Capture, at: usize, item: usize) -> Matched {
        if self.captures.len() == MOST_CAPTURES {
            return Err(Fault::Pattern("too many captures"));
        }
        let count = self.captures.len();
        self.captures.push(capture);
        let matched = self.nested(at, item)?;
        if matched.is_none() {
            self.captures.truncate(count);
        }
        Ok(matched)
    }

    fn close(&mut self, at: usize, item: usize) -> Matched {
        let is_open = |capture: &Capture| matches!(capture, Capture::Open(_));
        let Some(index) = self.captures.iter().rposition(is_open) else {
            return Err(Fault::Pattern("invalid pattern capture"));
        };
        let open = self.captures[index];
        if let Capture::Open(start) = open {
            self.captures[index] = Capture::Part(start, at);
        }
        let matched = self.nested(at, item)?;
        if matched.is_none() {
            self.captures[index] = open;
        }
        Ok(matched)
    }

    /// `%bxy`: from x to the y that balances it.
    fn balance(&mut self, at: usize, item: usize) -> Matched {
        let Some(&[open, close]) = self.pattern.get(item..item + 2) else {
            return Err(Fault::Pattern("unbalanced pattern"));
        };
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1;
        for (index, &byte) in self.text.iter().enumerate().skip(at + 1) {
            if byte == close {
                depth -= 1;
                if depth == 0 {
                    self.spend(index - at)?;
                    return Ok(Some(index + 1));
                }
            } else if byte == open {
                depth += 1;
            }
        }
        self.spend(self.text.len() - at)?;
        Ok(None)
    }

    /// `%f[set]`: the place between a byte that is not in the set and one that is. Gives where the
    /// pattern goes on.
    fn frontier(&mut self, at: usize, item: usize) -> Matched {
        if self.pattern.get(item) != Some(&b'[') {
            return Err(Fault::Pattern("missing '[' after '%f' in pattern"));
        }
        let behind = self.class_end(item)?;
        self.spend(behind - item)?;
        let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
        let here = self.text.get(at).copied().unwrap_or(0);
        let is_frontier = !self.in_set(before, item, behind) && self.in_set(here, item, behind);
        Ok(is_frontier.then_some(behind))
    }

    /// `%1`: what was captured before.
    fn repeated(&mut self, at: usize, digit: u8) -> Matched {
        let index = usize::from(digit).wrapping_sub(usize::from(b'1'));
        let Some(&Capture::Part(start, end)) = self.captures.get(index) else {
            return Err(Fault::Pattern("invalid capture index"));
        };
        self.spend(end - start)?;
        let before = &self.text[start..end];
        Ok(self.text[at..].starts_with(before).then_some(at + before.len()))
    }

    /// Where the class that begins at `item` ends.
    fn class_end(&self, item: usize) -> Result<usize, Fault> {
        match self.pattern[item..] {
            [b'%'] => Err(Fault::Pattern("malformed pattern (ends with '%')")),
            [b'%', ..] => Ok(item + 2),
            [b'[', ..] => {
                let mut at = item + 1 + usize::from(self.pattern.get(item + 1) == Some(&b'^'));
                // The first byte of a set may be its end otherwise.
                let first = at;
                loop {
                    match self.pattern.get(at) {
                        None => return Err(Fault::Pattern("malformed pattern (missing ']')")),
                        Some(b']') if at > first => return Ok(at + 1),
                        Some(b'%') => at += 2,
                        Some(_) => at += 1,
                    }
                }
            }
            _ => Ok(item + 1),
        }
    }

    /// Whether a byte is of the class from `item` to `behind`.
    fn single(&self, byte: u8, item: usize, behind: usize) -> bool {
        match self.pattern[item] {
            b'.' => true,
            b'%' => in_class(byte, self.pattern[item + 1]),
            b'[' => self.in_set(byte, item, behind),
            other => other == byte,
        }
    }

    fn in_set(&self, byte: u8, item: usize, behind: usize) -> bool {
        let set = &self.pattern[item + 1..behind - 1];
        let (is_negated, mut set) = match set {
            [b'^', rest @ ..] => (true, rest),
            set => (false, set),
        };
        loop {
            let (is_in, rest) = match set {
                [] => return is_negated,
                [b'%', class, rest @ ..] => (in_class(byte, *class), rest),
                [from, b'-', to, rest @ ..] => ((*from..=*to).contains(&byte), rest),
                [one, rest @ ..] => (*one == byte, rest),
            };
            if is_in {
                return !is_negated;
            }
            set = rest;
        }
    }
}

/// `%a` and the like; a capital letter is the complement.
fn in_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 0x0B,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in != class.is_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(text: &str, pattern: &str) -> Result<Option<(usize, usize)>, Fault> {
        let mut matcher = Matcher::new(text.as_bytes(), pattern.as_bytes(), &|| true);
        for start in 0..=text.len() {
            if let Some(end) = matcher.match_at(start)? {
                return Ok(Some((start, end)));
            }
        }
        Ok(None)
    }

    #[test]
    fn patterns() {
        for (text, pattern, found) in [
            ("hello", "l+", Some((2, 4))),
            ("hello", "l-o", Some((2, 5))),
            ("a.b", "%.", Some((1, 2))),
            ("x = (a(b)c)", "%b()", Some((4, 11))),
            ("THE (quick) fox", "%f[%a]%a+%f[%A]", Some((0, 3))),
            ("abab", "(ab)%1", Some((0, 4))),
            ("key = value", "(%w+)%s*=%s*(%w+)", Some((0, 11))),
            ("a]b", "[]]", Some((1, 2))),
            ("a-b", "[a%-]+", Some((0, 2))),
            ("abc", "[^a-b]", Some((2, 3))),
            ("abc", "c$", Some((2, 3))),
            ("abc", "b$", None),
            ("", ".?", Some((0, 0))),
        ] {
            assert_eq!(find(text, pattern), Ok(found), "{text} {pattern}");
        }
        for pattern in ["%", "[a", "(a", "%1", "a)", "%f", "%b"] {
            let wrong = find("aaa", pattern);
            // An unclosed capture is detected only when the captures are read.
            assert!(matches!(wrong, Err(Fault::Pattern(_))) || pattern == "(a", "{pattern}");
        }
    }

    #[test]
    fn deep_and_slow_patterns_end() {
        let deep = "a?".repeat(100_000);
        assert_eq!(find(&"a".repeat(100_000), &deep), Err(Fault::Pattern("pattern too complex")));
        let slow = "a*".repeat(30) + "b";
        let text = "a".repeat(100);
        let mut matcher = Matcher::new(text.as_bytes(), slow.as_bytes(), &|| false);
        assert_eq!(matcher.match_at(0), Err(Fault::Killed));
    }
}
