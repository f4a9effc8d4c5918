//! The manifest: which files make up the append-only file, in which order.
//!
//! Its format is that of Redis 7 and Valkey 8, with the offsets of Redis 8. Each line describes one
//! file by pairs of a key and a value; keys that are not known are passed over:
//!
//! ```text
//! file appendonly.aof.2.base.rdb seq 2 type b
//! file appendonly.aof.1.incr.aof seq 1 type h
//! file appendonly.aof.2.incr.aof seq 2 type i startoffset 1024
//! ```

use tessera_resp::{Limits, RequestParser, Span, Step};
use tessera_slot::Offset;

/// The longest line, in bytes, with its line feed.
const LINE_MAX: usize = 1024;

/// The largest sequence number: one more is one, too, in the signed numbers of other servers.
const SEQ_MAX: u64 = i64::MAX as u64 - 1;

/// One file of the manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestFile {
    /// Its name, without a directory.
    pub name: String,
    /// Its number among the files of its type, from 1.
    pub seq: u64,
    /// The offset of the replication log at its beginning, if it is an increment and that is known.
    pub start: Option<Offset>,
    /// The offset of the replication log at its end, if it is a finished increment and that is
    /// known.
    pub end: Option<Offset>,
}

/// Which files make up the append-only file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Manifest {
    /// The data at some moment (type `b`).
    pub base: Option<ManifestFile>,
    /// Files that are of no use any more, and are removed (type `h`).
    pub history: Vec<ManifestFile>,
    /// The commands since, in order (type `i`).
    pub increments: Vec<ManifestFile>,
}

/// A text is no manifest.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct ManifestError {
    /// The line, from 1; 0 for the text as a whole.
    pub line: usize,
    /// The error message, in the words of Redis.
    pub what: &'static str,
    /// The line's text, as far as it can be shown.
    pub text: String,
}

const EMPTY: &str = "Found an empty AOF manifest";
const TOO_LONG: &str = "The AOF manifest file contains too long line, or one without a line feed";
const INVALID: &str = "Invalid AOF manifest file format";
const A_PATH: &str = "File can't be a path, just a filename";
const SECOND_BASE: &str = "Found duplicate base file information";
const NOT_RISING: &str = "Found a non-monotonic sequence number";
const UNKNOWN_TYPE: &str = "Unknown AOF file type";
const TWICE: &str = "Found the same file twice";
const ENCODING: &str = "The AOF manifest is UTF-32, or broken UTF-16. Save it as UTF-8";
const COMMENT: &str = "A comment in the AOF manifest must stand on a line of its own";

impl Manifest {
    /// The same with one more increment, at whose start the last one ends.
    pub(super) fn with_increment(mut self, increment: ManifestFile) -> Manifest {
        if let Some(last) = self.increments.last_mut() {
            last.end = increment.start;
        }
        self.increments.push(increment);
        self
    }

    /// Reads a manifest.
    ///
    /// # Errors
    /// [`ManifestError`] at the first line that is wrong.
    pub fn parse(text: &[u8]) -> Result<Manifest, ManifestError> {
        let whole = |what| ManifestError { line: 0, what, text: String::new() };
        let text = tessera_config::text::decode(text).map_err(|_| whole(ENCODING))?;
        if text.trim_ascii().is_empty() {
            return Err(whole(EMPTY));
        }
        let mut manifest = Manifest::default();
        for (at, line) in text.split_inclusive(|&byte| byte == b'\n').enumerate() {
            let complain = |what| {
                let text = String::from_utf8_lossy(line.trim_ascii());
                let text = text.chars().take(LINE_MAX).collect();
                ManifestError { line: at + 1, what, text }
            };
            if matches!(line.trim_ascii(), [] | [b'#', ..]) {
                continue;
            }
            if line.len() > LINE_MAX || !line.ends_with(b"\n") {
                return Err(complain(TOO_LONG));
            }
            if has_comment(line) {
                return Err(complain(COMMENT));
            }
            manifest.take_line(line).map_err(complain)?;
        }
        Ok(manifest)
    }

    fn take_line(&mut self, line: &[u8]) -> Result<(), &'static str> {
        let (file, kind) = parse_line(line)?;
        if self.files().any(|other| other.name == file.name) {
            return Err(TWICE);
        }
        match kind {
            b'b' if self.base.is_some() => return Err(SECOND_BASE),
            b'b' => self.base = Some(file),
            b'h' => self.history.push(file),
            b'i' if self.increments.last().is_some_and(|last| last.seq >= file.seq) => {
                return Err(NOT_RISING);
            }
            b'i' => self.increments.push(file),
            _ => return Err(UNKNOWN_TYPE),
        }
        Ok(())
    }

    /// The text of the file, as Redis 8 writes it.
    pub fn format(&self) -> String {
        let mut text = String::new();
        let history = self.history.iter().map(|file| (file, 'h'));
        let increments = self.increments.iter().map(|file| (file, 'i'));
        let base = self.base.iter().map(|file| (file, 'b'));
        for (file, kind) in base.chain(history).chain(increments) {
            text += &format!("file {} seq {} type {kind}", quoted(&file.name), file.seq);
            text.extend(file.start.map(|start| format!(" startoffset {start}")));
            text.extend(file.end.map(|end| format!(" endoffset {end}")));
            text.push('\n');
        }
        text
    }

    /// All files that are named.
    pub(crate) fn files(&self) -> impl Iterator<Item = &ManifestFile> {
        self.base.iter().chain(&self.history).chain(&self.increments)
    }

    /// This manifest as Redis 7 and Valkey write it.
    pub(crate) fn without_offsets(mut self) -> Manifest {
        let files = self.base.iter_mut().chain(&mut self.history).chain(&mut self.increments);
        for file in files {
            (file.start, file.end) = (None, None);
        }
        self
    }

    /// The files that are loaded, in order.
    pub(crate) fn live(&self) -> impl Iterator<Item = &ManifestFile> {
        self.base.iter().chain(&self.increments)
    }
}

/// Whether a `#` follows the type. Before that it may be part of the file's name.
fn has_comment(line: &[u8]) -> bool {
    let behind_name = line.rsplit(|&byte| byte == b'"').next().unwrap_or(line);
    let words = behind_name.split(u8::is_ascii_whitespace);
    words.skip_while(|word| *word != b"type").any(|word| word.starts_with(b"#"))
}

/// Reads one line: the file, and the letter of its type.
fn parse_line(line: &[u8]) -> Result<(ManifestFile, u8), &'static str> {
    let (words, spans) = split(line.trim_ascii()).ok_or(INVALID)?;
    if spans.len() < 6 || spans.len() % 2 != 0 {
        return Err(INVALID);
    }
    let (mut name, mut seq, mut kind) = (None, None, None);
    let (mut start, mut end) = (None, None);
    for pair in spans.as_chunks::<2>().0 {
        let (key, value) = (pair[0].of(&words), pair[1].of(&words));
        match key.to_ascii_lowercase().as_slice() {
            b"file" => name = Some(parse_name(value)?),
            b"seq" => seq = number(value).filter(|seq| (1..=SEQ_MAX).contains(seq)),
            b"type" => kind = value.first().copied(),
            // Redis writes -1 where it does not know.
            b"startoffset" => start = number(value).map(Offset),
            b"endoffset" => end = number(value).map(Offset),
            _ => {}
        }
    }
    let (Some(name), Some(seq), Some(kind)) = (name, seq, kind) else { return Err(INVALID) };
    Ok((ManifestFile { name, seq, start, end }, kind))
}

fn parse_name(value: &[u8]) -> Result<String, &'static str> {
    let name = std::str::from_utf8(value).map_err(|_| INVALID)?;
    if name.contains(['/', '\\']) || name == "." || name == ".." {
        return Err(A_PATH);
    }
    if name.is_empty() || name.contains('\0') { Err(INVALID) } else { Ok(name.to_owned()) }
}

/// A decimal number of digits only, up to 2^63 - 1.
fn number(text: &[u8]) -> Option<u64> {
    let is_number = !text.is_empty() && text.iter().all(u8::is_ascii_digit);
    let text = std::str::from_utf8(text).ok().filter(|_| is_number)?;
    text.parse().ok().filter(|&value| value <= i64::MAX as u64)
}

/// Splits a line into words. Its quotes are those of an inline command.
fn split(line: &[u8]) -> Option<(Vec<u8>, Vec<Span>)> {
    // A line that begins like an array would be taken for one.
    if line.starts_with(b"*") {
        return None;
    }
    let mut words = [line, b"\n"].concat();
    let mut spans = Vec::new();
    let limits = Limits { max_bulk: 0, authenticated: true };
    match RequestParser::new().next(&mut words, limits, &mut spans) {
        Ok(Step::Command { len, .. }) if len == words.len() => Some((words, spans)),
        _ => None,
    }
}

/// A name as it stands in the manifest: in quotes if it has bytes that would end the word.
fn quoted(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'\\' | b'"');
    // Redis leaves `'` as it is, and then reads it as the beginning of a quoted part.
    if name.bytes().all(is_plain) && !name.contains('\'') {
        return name.to_owned();
    }
    let mut text = String::from("\"");
    for byte in name.bytes() {
        match byte {
            b'\\' | b'"' => text.extend(['\\', char::from(byte)]),
            b'\n' => text += "\\n",
            b'\r' => text += "\\r",
            b'\t' => text += "\\t",
            7 => text += "\\a",
            8 => text += "\\b",
            b' '..=b'~' => text.push(char::from(byte)),
            _ => text += &format!("\\x{byte:02x}"),
        }
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn file(name: &str, seq: u64) -> ManifestFile {
        ManifestFile { name: name.to_owned(), seq, start: None, end: None }
    }

    #[test]
    fn a_manifest_of_redis() {
        let text = "# a comment\n\
                    file appendonly.aof.2.base.rdb seq 2 type b\n\
                    file appendonly.aof.1.incr.aof seq 1 type h\n\
                    FILE \"a \\x41\\n.incr.aof\" SEQ 4 TYPE i startoffset 100 endoffset 200\r\n\
                    file appendonly.aof.5.incr.aof seq 5 type i newkey x startoffset -1\n";
        let manifest = Manifest::parse(text.as_bytes()).unwrap();
        assert_eq!(manifest.base, Some(file("appendonly.aof.2.base.rdb", 2)));
        assert_eq!(manifest.history, [file("appendonly.aof.1.incr.aof", 1)]);
        let fourth = ManifestFile {
            start: Some(Offset(100)),
            end: Some(Offset(200)),
            ..file("a A\n.incr.aof", 4)
        };
        assert_eq!(manifest.increments, [fourth, file("appendonly.aof.5.incr.aof", 5)]);
        let written = Manifest::parse(manifest.format().as_bytes()).expect("it is one");
        let names = |manifest: &Manifest| {
            manifest.files().map(|file| (file.name.clone(), file.seq)).collect::<Vec<_>>()
        };
        assert_eq!(names(&written), names(&manifest));
    }

    #[test]
    fn a_manifest_as_editors_save_it() {
        let text = "file #a seq 1 type b\n\nfile b seq 1 type i\n";
        let plain = Manifest::parse(text.as_bytes()).expect("it is one");
        assert_eq!(plain.live().count(), 2);
        let marked = format!("\u{feff}{text}");
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [marked.into_bytes(), text.replace('\n', "\r").into_bytes(), utf16] {
            assert_eq!(Manifest::parse(&saved).as_ref(), Ok(&plain));
        }
        let commented = Manifest::parse(b"file a seq 1 type b # was seq 5\n");
        assert_eq!(commented.expect_err("a comment").what, COMMENT);
    }

    #[test]
    fn the_order_is_base_history_increments() {
        let manifest = Manifest {
            base: Some(file("a.2.base.aof", 2)),
            history: vec![file("a.1.base.rdb", 1)],
            increments: vec![ManifestFile { start: Some(Offset(7)), ..file("a.1.incr.aof", 1) }],
        };
        assert_eq!(
            manifest.without_offsets().format(),
            "file a.2.base.aof seq 2 type b\n\
             file a.1.base.rdb seq 1 type h\n\
             file a.1.incr.aof seq 1 type i\n"
        );
    }

    #[test]
    fn faults_name_their_line() {
        let long = format!("file a seq 1 type b x {}\n", "y".repeat(1010));
        for (text, line, what) in [
            ("", 0, EMPTY),
            ("\n\n", 0, EMPTY),
            ("file a seq 1 type b", 1, TOO_LONG),
            (&long, 1, TOO_LONG),
            ("#\nfilx a seq 1 type b\n", 2, INVALID),
            ("file a seq 1\n", 1, INVALID),
            ("file a seq 1 type b odd\n", 1, INVALID),
            ("file a seq 0 type b\n", 1, INVALID),
            ("file a seq -1 type b\n", 1, INVALID),
            ("file a seq 9223372036854775807 type b\n", 1, INVALID),
            ("file \"\" seq 1 type b\n", 1, INVALID),
            ("file \"a seq 1 type b\n", 1, INVALID),
            ("*1 a seq 1 type b\n", 1, INVALID),
            ("file d/a seq 1 type b\n", 1, A_PATH),
            ("file .. seq 1 type b\n", 1, A_PATH),
            ("file a seq 1 type b\nfile b seq 2 type b\n", 2, SECOND_BASE),
            ("file a seq 2 type i\nfile b seq 2 type i\n", 2, NOT_RISING),
            ("file a seq 2 type i\nfile a seq 2 type h\n", 2, TWICE),
            ("file a seq 2 type x\n", 1, UNKNOWN_TYPE),
        ] {
            let error = Manifest::parse(text.as_bytes()).unwrap_err();
            assert_eq!((error.line, error.what), (line, what), "{text:?}");
        }
    }

    fn any_file() -> impl Strategy<Value = ManifestFile> {
        let offset = || proptest::option::of((0..=i64::MAX as u64).prop_map(Offset));
        ("[^/\\\\\0]{1,40}", offset(), offset()).prop_map(|(name, start, end)| ManifestFile {
            name: format!("x{name}"),
            seq: 1,
            start,
            end,
        })
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(
            files in proptest::collection::btree_map(any::<String>(), any_file(), 0..6),
            has_base: bool,
            history in 0..6usize,
        ) {
            let files = files.into_values().enumerate();
            let mut files: Vec<_> = files
                .map(|(at, file)| ManifestFile {
                    // No two have the same name, and numbers rise.
                    name: format!("{at}{}", file.name),
                    seq: at as u64 * 3 + 1,
                    ..file
                })
                .collect();
            let base = if has_base { files.pop() } else { None };
            let history = files.split_off(history.min(files.len()));
            let manifest = Manifest { base, history, increments: files };
            let text = manifest.format();
            if text.is_empty() {
                return Ok(());
            }
            let read = Manifest::parse(text.as_bytes());
            prop_assert_eq!(read, Ok(manifest), "{}", text);
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            if let Ok(manifest) = Manifest::parse(&bytes) {
                let text = manifest.format();
                let again = Manifest::parse(text.as_bytes());
                prop_assert!(text.is_empty() || again == Ok(manifest));
            }
        }
    }
}
