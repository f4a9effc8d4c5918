//! Text files as editors save them, turned into UTF-8 whose lines end with LF or CR LF.
//!
//! Every reader of a text file begins here, so that all of them take the same forms: a byte order
//! mark, UTF-16 as Notepad and PowerShell write it, and CR alone as the end of a line. Bytes that
//! are no UTF-8 pass unchanged, since a password may have any.

use std::borrow::Cow;
use std::io::{self, ErrorKind, Read};

/// The most bytes of a text file.
const FILE_BYTES_MAX: usize = 64 << 20;

/// The most bytes of a line in a configuration or an ACL file.
pub const LINE_BYTES_MAX: usize = 4 << 20;

/// The most bytes of a line or a word that a message shows.
const SHOWN_BYTES_MAX: usize = 200;

/// The byte order mark of UTF-8.
pub const BOM: &[u8] = b"\xef\xbb\xbf";

/// Why bytes are no text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The file is beyond 64 MiB.
    #[error("it is larger than the limit of {} MiB", FILE_BYTES_MAX >> 20)]
    TooLarge,
    /// A line is beyond [`LINE_BYTES_MAX`].
    #[error("the line is longer than the limit of {} MiB", LINE_BYTES_MAX >> 20)]
    LineTooLong,
    /// The file is cut off, or text in another encoding was added to it.
    #[error("it begins as UTF-16, but is not valid as that. Save it as UTF-8")]
    BrokenUtf16,
    /// The file has the byte order mark of UTF-32.
    #[error("its encoding is UTF-32. Save it as UTF-8")]
    Utf32,
}

impl From<TextError> for io::Error {
    fn from(error: TextError) -> io::Error {
        io::Error::new(ErrorKind::InvalidData, error)
    }
}

/// Reads a whole file or stream, and gives it as [`decode`] does.
///
/// # Errors
/// The reader's error, or a [`TextError`]. Reading ends at 64 MiB.
pub fn read(reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(TextError::TooLarge.into());
    }
    Ok(match decode(&bytes)? {
        Cow::Borrowed(_) => bytes,
        Cow::Owned(text) => text,
    })
}

/// The text in UTF-8, without byte order marks, and with LF in the place of CR alone. A text that
/// needs no change is borrowed.
///
/// # Errors
/// If the encoding is known and cannot be converted.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, [u8]>, TextError> {
    let text = match Encoding::of(bytes) {
        Encoding::Utf8 => Cow::Borrowed(bytes),
        Encoding::Utf16Le => Cow::Owned(from_utf16(bytes, u16::from_le_bytes)?),
        Encoding::Utf16Be => Cow::Owned(from_utf16(bytes, u16::from_be_bytes)?),
        Encoding::Utf32 => return Err(TextError::Utf32),
    };
    if memchr::memchr2(b'\r', BOM[0], &text).is_none() {
        return Ok(text);
    }
    let plain = with_plain_lines(&text);
    Ok(if plain == *text { text } else { Cow::Owned(plain) })
}

/// The encoding of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, or any bytes.
    Utf8,
    /// UTF-16, the low byte first.
    Utf16Le,
    /// UTF-16, the high byte first.
    Utf16Be,
    /// UTF-32 in either order.
    Utf32,
}

impl Encoding {
    /// Judges by the first four bytes: a byte order mark, or the zeros of ASCII in UTF-16.
    pub fn of(start: &[u8]) -> Encoding {
        match start {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Encoding::Utf32,
            [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => Encoding::Utf16Le,
            [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => Encoding::Utf16Be,
            _ => Encoding::Utf8,
        }
    }
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, TextError> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return Err(TextError::BrokenUtf16) };
    // A line that a shell has appended in ASCII would pass for other characters.
    if bytes.last_chunk().is_some_and(|last| matches!(last, [1..=0x7f, b'\n'])) {
        return Err(TextError::BrokenUtf16);
    }
    let characters = char::decode_utf16(pairs.iter().map(|&pair| unit(pair)));
    let text: Result<String, _> = characters.collect();
    text.map(String::into_bytes).map_err(|_| TextError::BrokenUtf16)
}

/// A mark can begin any line, since files are joined by `cat`.
fn with_plain_lines(mut rest: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(rest.len());
    loop {
        while let Some(behind) = rest.strip_prefix(BOM) {
            rest = behind;
        }
        let Some(end) = memchr::memchr2(b'\r', b'\n', rest) else { break };
        plain.extend(&rest[..end]);
        plain.push(match rest[end..] {
            // A CR before a quote belongs to a value that a template has put into quotes.
            [b'\r', b'\n' | b'"' | b'\'', ..] | [b'\r', b'\r', b'\n', ..] => b'\r',
            _ => b'\n',
        });
        rest = &rest[end + 1..];
    }
    plain.extend(rest);
    plain
}

/// Checks a text that is to be written, so that it can be read again.
///
/// # Errors
/// The limit that it is beyond.
pub fn check_limits(text: &[u8]) -> Result<(), TextError> {
    if text.len() > FILE_BYTES_MAX {
        return Err(TextError::TooLarge);
    }
    let is_long = text.split(|&byte| byte == b'\n').any(|line| line.len() > LINE_BYTES_MAX);
    if is_long { Err(TextError::LineTooLong) } else { Ok(()) }
}

/// The likely reason why a line was refused although it looks right, as a sentence.
pub fn hidden_cause(line: &[u8]) -> Option<&'static str> {
    let has = |characters: &[char]| String::from_utf8_lossy(line).contains(characters);
    if line.contains(&0) {
        Some("The line has NUL bytes, as UTF-16 does. Save the whole file as UTF-8")
    } else if has_comment(line) {
        Some("A comment must stand on a line of its own, not behind a value")
    } else if has(&['\u{a0}', '\u{202f}', '\u{200b}', '\u{3000}', '\u{feff}']) {
        Some("The line has a no-break space or another invisible character")
    } else if has(&['\u{201c}', '\u{201d}', '\u{201e}', '\u{2018}', '\u{2019}']) {
        Some("The line has typographic quotes, which do not count as quotes")
    } else {
        None
    }
}

/// Whether a `#` stands outside of quotes, other than before the hash of a password.
fn has_comment(line: &[u8]) -> bool {
    let mut quote = None;
    for (at, &byte) in line.iter().enumerate() {
        let is_hash = || line[at + 1..].iter().take_while(|b| b.is_ascii_hexdigit()).count() >= 16;
        match (quote, byte) {
            (None, b'#') if !is_hash() => return true,
            (None, b'"' | b'\'') => quote = Some(byte),
            (Some(open), _) if open == byte && line[at - 1] != b'\\' => quote = None,
            _ => {}
        }
    }
    false
}

/// Bytes for a message: not many, and without control characters.
pub fn shown(bytes: &[u8]) -> String {
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)]);
    let mut text = String::new();
    for character in head.chars() {
        match character.is_control() && character != '\t' {
            true => text.extend(character.escape_debug()),
            false => text.push(character),
        }
    }
    if bytes.len() > SHOWN_BYTES_MAX { text + "..." } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_way_to_save_a_text_gives_the_same_lines() {
        let text = "port 1\n\nrequirepass Zoë🔑\n";
        let marked = format!("\u{feff}{text}");
        for saved in [
            text.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            text.replace("\nr", "\n\u{feff}r").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            text.replacen('\n', "\r", 2).into_bytes(),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked.replace('\n', "\r"), u16::to_be_bytes),
        ] {
            assert_eq!(read(&saved[..]).expect("a text"), text.as_bytes(), "{saved:?}");
        }
    }

    #[test]
    fn what_needs_no_change_is_borrowed() {
        for text in [&b""[..], b"a\r\nb\r\r\n", b"pass \"caf\xe9\r\"\n", b"a \xef\xbb\xbf"] {
            assert!(matches!(decode(text), Ok(Cow::Borrowed(_))), "{text:?}");
        }
    }

    #[test]
    fn what_cannot_be_converted_is_named() {
        let marked = utf16("\u{feff}# port 1", u16::to_le_bytes);
        for tail in [&b"p"[..], b"\nport 2\n", b"\x00\xd8"] {
            assert_eq!(decode(&[&marked, tail].concat()), Err(TextError::BrokenUtf16));
        }
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(TextError::Utf32));
        let endless = read(io::repeat(b'a')).expect_err("too large");
        assert_eq!(endless.to_string(), "it is larger than the limit of 64 MiB");
    }

    #[test]
    fn causes_that_cannot_be_seen_are_named() {
        for (line, cause) in [
            ("port 1 # don't", Some("comment")),
            ("port 1#mine", Some("comment")),
            ("dir \"a\\\" # b\" c", None),
            ("user a #0123456789abcdef0 x", None),
            ("p\0o\0r\0t\0", Some("UTF-16")),
            ("port\u{a0}1", Some("no-break")),
            ("dir “a b”", Some("typographic")),
        ] {
            let found = hidden_cause(line.as_bytes());
            assert_eq!(found.is_some(), cause.is_some(), "{line}");
            assert!(found.unwrap_or_default().contains(cause.unwrap_or_default()), "{line}");
        }
    }

    #[test]
    fn a_message_shows_little() {
        assert_eq!(shown(b"a\tb\x1b\0"), "a\tb\\u{1b}\\0");
        assert_eq!(shown(&[b'a'; 999]).len(), SHOWN_BYTES_MAX + 3);
    }
}
