//! Replies as bytes: where one ends, and what is in it.

use tessera_resp::{Protocol, Reply};

/// The longest line of a reply, in bytes.
const LINE_MAX: usize = 1 << 20;

/// Bytes that are no reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed;

/// Finds the end of a reply whose bytes arrive in pieces. It reads each element once.
#[derive(Debug)]
pub struct Scanner {
    /// Where the next element begins.
    at: usize,
    /// How many elements are still to come.
    missing: u64,
}

impl Default for Scanner {
    fn default() -> Scanner {
        Scanner { at: 0, missing: 1 }
    }
}

impl Scanner {
    /// The length of the reply that `bytes` begin with, once it is whole. The next call is then
    /// about the next reply.
    ///
    /// # Errors
    /// If the bytes are no reply.
    pub fn scan(&mut self, bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        while self.missing > 0 {
            let rest = &bytes[self.at..];
            let Some(end) = rest.iter().position(|&byte| byte == b'\n') else {
                return if rest.len() > LINE_MAX { Err(Malformed) } else { Ok(None) };
            };
            let count = || number(&rest[..=end]).ok_or(Malformed).map(|it| u64::try_from(it).ok());
            let (body, more) = match rest[0] {
                b'+' | b'-' | b':' | b',' | b'(' | b'#' | b'_' => (0, 0),
                b'$' | b'=' | b'!' => (count()?.map_or(0, |len| len + 2), 0),
                b'*' | b'~' | b'>' => (0, count()?.unwrap_or(0)),
                b'%' => (0, count()?.unwrap_or(0) * 2),
                // An attribute stands before the reply that it is about.
                b'|' => (0, count()?.unwrap_or(0) * 2 + 1),
                _ => return Err(Malformed),
            };
            if ((rest.len() - end - 1) as u64) < body {
                return Ok(None);
            }
            self.at += end + 1 + body as usize;
            self.missing = (self.missing - 1).checked_add(more).ok_or(Malformed)?;
        }
        Ok(Some(std::mem::take(self).at))
    }
}

/// The number in the first line of a reply.
pub(crate) fn number(reply: &[u8]) -> Option<i64> {
    let end = reply.iter().position(|&byte| byte == b'\r')?;
    str::from_utf8(reply.get(1..end)?).ok()?.parse().ok()
}

/// The bytes behind the first line of a reply.
pub(crate) fn body(reply: &[u8]) -> &[u8] {
    reply.iter().position(|&byte| byte == b'\n').map_or(&[], |end| &reply[end + 1..])
}

/// The elements of an array, a set or a map.
pub(crate) fn elements(reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest =
        if matches!(reply.first(), Some(b'*' | b'~' | b'%')) { body(reply) } else { &[] };
    std::iter::from_fn(move || {
        let len = Scanner::default().scan(rest).ok()??;
        rest.split_off(..len)
    })
}

/// The bytes of a bulk string.
pub(crate) fn string(reply: &[u8]) -> Option<&[u8]> {
    body(reply).strip_suffix(b"\r\n").filter(|_| reply[0] == b'$')
}

/// The text of an error.
pub(crate) fn error_text(reply: &[u8]) -> Option<String> {
    Some(String::from_utf8_lossy(reply.strip_prefix(b"-")?.trim_ascii_end()).into_owned())
}

pub(crate) fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

pub(crate) fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"$-1\r\n" | b"*-1\r\n" | b"_\r\n")
}

/// The bytes that `write` makes, in this protocol.
pub(crate) fn make(is_resp3: bool, write: impl FnOnce(&mut Reply)) -> Vec<u8> {
    let mut reply = Reply::new(if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 });
    write(&mut reply);
    reply.buf
}

pub(crate) fn error(text: &str) -> Vec<u8> {
    make(false, |reply| reply.error(text))
}

pub(crate) fn integer(number: i64) -> Vec<u8> {
    make(false, |reply| reply.integer(number))
}

/// The array of these replies.
pub(crate) fn array<'r>(elements: impl IntoIterator<Item = &'r [u8]>) -> Vec<u8> {
    let elements: Vec<&[u8]> = elements.into_iter().collect();
    make(false, |reply| {
        reply.array(elements.len());
        elements.iter().for_each(|element| reply.buf.extend_from_slice(element));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_reply_is_found_however_its_bytes_arrive() {
        for reply in [
            "+OK\r\n",
            "$-1\r\n",
            "$4\r\na\r\nb\r\n",
            "*0\r\n",
            "*2\r\n*1\r\n:1\r\n_\r\n",
            "%1\r\n$1\r\nk\r\n~2\r\n,1.5\r\n#t\r\n",
            "|1\r\n+a\r\n+b\r\n=5\r\ntxt:x\r\n",
        ] {
            let (bytes, mut scanner) = (format!("{reply}:7\r\n").into_bytes(), Scanner::default());
            let found =
                (0..bytes.len()).find_map(|len| Some((len, scanner.scan(&bytes[..len]).ok()??)));
            assert_eq!(found, Some((reply.len(), reply.len())), "{reply}");
        }
        assert_eq!(Scanner::default().scan(b"?\r\n"), Err(Malformed));
        assert_eq!(Scanner::default().scan(b"*x\r\n"), Err(Malformed));
    }

    #[test]
    fn elements_are_whole_replies() {
        let found: Vec<&[u8]> = elements(b"*3\r\n$1\r\na\r\n*1\r\n:1\r\n$-1\r\n").collect();
        assert_eq!(found, [&b"$1\r\na\r\n"[..], b"*1\r\n:1\r\n", b"$-1\r\n"]);
        assert_eq!((string(found[0]), string(found[2])), (Some(&b"a"[..]), None));
        assert_eq!(elements(b"-ERR no\r\n").count(), 0);
    }
}
