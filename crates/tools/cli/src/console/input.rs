//! Lines of standard input, however an editor or a shell has saved them.
//!
//! A byte order mark is skipped, UTF-16 is converted, and CR alone ends a line. UTF-8 is read line
//! by line, so that a program can wait for each reply.

use std::collections::VecDeque;
use std::io::{self, BufRead};
use std::sync::Mutex;

use tessera_config::text::{self, BOM, Encoding};

/// The state of an input that is read by lines.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    /// Lines that were read, and not yet asked for.
    ahead: VecDeque<Vec<u8>>,
    has_begun: bool,
}

impl Lines {
    /// The next line, without its end; `None`: the input has ended.
    pub(crate) fn next(&mut self, reader: &mut impl BufRead) -> io::Result<Option<Vec<u8>>> {
        if self.ahead.is_empty() {
            let mut bytes = Vec::new();
            reader.read_until(b'\n', &mut bytes)?;
            let is_first = !std::mem::replace(&mut self.has_begun, true);
            if is_first && Encoding::of(&bytes) != Encoding::Utf8 {
                reader.read_to_end(&mut bytes)?;
                bytes = text::decode(&bytes)?.into_owned();
            }
            for line in bytes.split_inclusive(|&byte| byte == b'\n').flat_map(split_at_cr) {
                // A mark can begin any line, since files are joined by `cat`.
                let mut line = line.strip_prefix(BOM).unwrap_or(line).to_vec();
                while line.pop_if(|last| matches!(last, b'\n' | b'\r')).is_some() {}
                self.ahead.push_back(line);
            }
        }
        Ok(self.ahead.pop_front())
    }

    /// Whether the next line was read already.
    pub(crate) fn has_next(&self) -> bool {
        !self.ahead.is_empty()
    }
}

/// The next answer to a question, from standard input; `None`: nobody will answer any more.
pub(crate) fn answer() -> io::Result<Option<Vec<u8>>> {
    static ANSWERS: Mutex<Lines> = Mutex::new(Lines { ahead: VecDeque::new(), has_begun: false });
    ANSWERS.lock().expect("no thread panics with it").next(&mut io::stdin().lock())
}

/// The bytes of a line that stand outside of quotes, with their positions.
fn unquoted(line: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let (mut quote, mut is_escaped) = (None, false);
    line.iter().copied().enumerate().filter(move |&(at, byte)| {
        let is_outside = quote.is_none();
        match (quote, byte) {
            _ if is_escaped => is_escaped = false,
            (None, b'"' | b'\'') => quote = Some(byte),
            (Some(open), b'\\') => is_escaped = open == b'"' || line.get(at + 1) == Some(&open),
            (Some(open), _) if open == byte => quote = None,
            _ => {}
        }
        is_outside
    })
}

/// Splits bytes up to an LF into the lines that end with CR alone.
///
/// A CR within quotes is data. In a file with LF, a CR before a blank is a blank: a shell leaves it
/// behind a word that it has read from a file with CR LF.
pub(crate) fn split_at_cr(bytes: &[u8]) -> Vec<&[u8]> {
    let has_lf = bytes.ends_with(b"\n");
    let ends_line = |&(at, byte): &(usize, u8)| {
        let follows = |next: &u8| !(has_lf && next.is_ascii_whitespace());
        byte == b'\r' && bytes.get(at + 1).is_some_and(follows)
    };
    let ends = unquoted(bytes).filter(ends_line).map(|(at, _)| at + 1).chain([bytes.len()]);
    let mut start = 0;
    ends.map(|end| &bytes[std::mem::replace(&mut start, end)..end]).collect()
}

/// Whether a line of a file seems to end with a comment: a `#` and a blank stand before more words.
/// In `SORT key GET # ...` it is an argument.
pub(crate) fn has_trailing_comment(line: &[u8]) -> bool {
    let is_sort = line.trim_ascii().get(..4).is_some_and(|name| name.eq_ignore_ascii_case(b"sort"));
    let is_mark = |(at, byte): (usize, u8)| {
        let is_blank = |at: usize| line.get(at).is_some_and(u8::is_ascii_whitespace);
        byte == b'#' && at > 0 && is_blank(at - 1) && is_blank(at + 1)
    };
    !is_sort && unquoted(line).any(is_mark)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(mut bytes: &[u8]) -> io::Result<Vec<String>> {
        let mut lines = Lines::default();
        let all = std::iter::from_fn(|| lines.next(&mut bytes).transpose());
        all.map(|line| Ok(String::from_utf8_lossy(&line?).into_owned())).collect()
    }

    #[test]
    fn every_way_to_save_commands_gives_the_same_lines() {
        let text = "set a 'it\\'s'\n\n  set b \"Zoë\\\"\"\nget a\n";
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let marked = format!("\u{feff}{text}");
        for saved in [
            text.trim_end().into(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            marked.replace("\nget", "\n\u{feff}get").into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
        ] {
            assert_eq!(lines(&saved).expect("a text"), Vec::from_iter(text.lines()), "{saved:?}");
        }
    }

    #[test]
    fn a_cr_within_a_command_stays() {
        for line in ["set a \"b\rc\"", "set a\r b"] {
            assert_eq!(lines(format!("{line}\n").as_bytes()).expect("a text"), [line]);
        }
    }

    #[test]
    fn what_cannot_be_converted_is_named() {
        let error = lines(b"\xff\xfe\0\0a\0\0\0").expect_err("no text");
        assert!(error.to_string().contains("UTF-32"), "{error}");
    }

    #[test]
    fn comments_differ_from_arguments() {
        assert!(has_trailing_comment(b"rpush l a # note"));
        for line in ["set c #fff", "set a \"b # c\"", "SORT l GET # GET x", "set a #"] {
            assert!(!has_trailing_comment(line.as_bytes()), "{line}");
        }
    }
}
