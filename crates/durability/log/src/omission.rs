//! Commands of the log that the append-only file leaves out.
//!
//! Replicas need their primary's CLUSTER commands. Redis and Valkey would run them again when they
//! load the file, and CLUSTER SETSLOT then deletes keys. A command that a replica has skipped must
//! not be in its file either.
//!
//! The file gets a PING of the same length in their place. So its bytes still count the log's
//! offsets, and every server loads it.

use crate::append::{encode_command, encoded_len};
use std::ops::Range;

/// The words of CLUSTER SYNCSLOTS FINISH that name an import and its result.
const WORDS_OF_IMPORT_END: usize = 7;
/// A text that grows by a byte may need another digit too, so PING misses some lengths.
const PLACEHOLDERS: [&[u8]; 2] = [b"PING", b"EXISTS"];

/// A command that the append-only file leaves out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Omission {
    /// Where it stands in the log, or in the bytes that it is given with.
    pub range: Range<u64>,
    /// The words that the placeholder keeps, with spaces between them.
    note: Vec<u8>,
}

/// Whether a command is for the nodes of a cluster, and changes no data.
#[inline]
pub fn is_for_nodes<A: AsRef<[u8]>>(args: &[A]) -> bool {
    is_word(args, 0, "cluster") && !is_word(args, 1, "flushslot")
}

#[inline]
fn is_word<A: AsRef<[u8]>>(args: &[A], at: usize, word: &str) -> bool {
    args.get(at).is_some_and(|arg| arg.as_ref().eq_ignore_ascii_case(word.as_bytes()))
}

/// Whether a command is the end of an import. A base may show that import as under way, so this
/// server needs the command when it loads.
pub fn ends_import<A: AsRef<[u8]>>(args: &[A]) -> bool {
    is_word(args, 0, "cluster") && is_word(args, 1, "syncslots") && is_word(args, 2, "finish")
}

/// Whether a command with one argument stands for another one. The log has PINGs of its own, with
/// notes of transactions and indexes.
#[inline]
pub fn is_placeholder(name: &[u8], text: &[u8]) -> bool {
    PLACEHOLDERS.iter().any(|it| name.eq_ignore_ascii_case(it))
        && (text.trim_ascii_start().is_empty() || import_end_in(&[name, text]).is_some())
}

/// The end of an import, if these arguments are its placeholder.
pub fn import_end_in<'a>(args: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let has_name = || PLACEHOLDERS.iter().any(|it| args[0].eq_ignore_ascii_case(it));
    let note = args.get(1).filter(|_| has_name())?.trim_ascii_end();
    Some(note.split(|&byte| byte == b' ').collect::<Vec<_>>()).filter(|words| ends_import(words))
}

impl Omission {
    /// The omission of a command that takes this range.
    pub fn of<A: AsRef<[u8]>>(args: &[A], range: Range<u64>) -> Omission {
        let kept = if ends_import(args) { WORDS_OF_IMPORT_END } else { 0 };
        let words: Vec<&[u8]> = args.iter().take(kept).map(AsRef::as_ref).collect();
        Omission { range, note: words.join(&b' ') }
    }

    /// A command without effect that is as long as the omitted one. `None`: all are longer.
    pub fn placeholder(&self) -> Option<Vec<u8>> {
        let len = usize::try_from(self.range.end - self.range.start).ok()?;
        let mut text = self.note.clone();
        text.resize(len.max(text.len()), b' ');
        PLACEHOLDERS.into_iter().find_map(|name| {
            let mut texts = (self.note.len()..len).rev().map(|size| [name, &text[..size]]);
            let fitting = texts.find(|args| encoded_len(args) <= len)?;
            let mut command = Vec::with_capacity(len);
            encode_command(&mut command, &fitting);
            Some(command).filter(|command| command.len() == len)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_a_placeholder_of_every_length_from_20_bytes_on() {
        for len in 0..1100 {
            let found = Omission::of(&["x"], 5..5 + len).placeholder();
            assert_eq!(found.map(|bytes| bytes.len() as u64), (len >= 20).then_some(len));
        }
    }

    #[test]
    fn only_the_end_of_an_import_is_kept() {
        let text_of = |line: &str| {
            let args: Vec<&str> = line.split(' ').collect();
            let omission = Omission::of(&args, 0..encoded_len(&args) as u64);
            let placeholder = String::from_utf8(omission.placeholder().unwrap()).unwrap();
            placeholder.split("\r\n").nth(4).unwrap().to_owned()
        };
        let text = text_of("CLUSTER SYNCSLOTS FINISH STATE failed NAME abc MESSAGE why");
        let words = import_end_in(&[b"PING", text.as_bytes()]).unwrap();
        assert_eq!(words.join(&b' '), b"CLUSTER SYNCSLOTS FINISH STATE failed NAME abc");
        assert!(is_placeholder(b"PING", text.as_bytes()) && !is_placeholder(b"PING", b"a note"));
        let text = text_of("CLUSTER SETSLOT 7 STABLE");
        assert!(is_placeholder(b"PING", text.as_bytes()));
        assert!(text.trim().is_empty() && import_end_in(&[b"PING", text.as_bytes()]).is_none());
    }
}
