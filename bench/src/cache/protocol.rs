//! GET and SET in RESP and in memcached's text protocol. Replies are classified without allocating.

use anyhow::{Context, Result, bail};

use super::trace::{Item, Request, VALUE_MAX};

static VALUE: [u8; VALUE_MAX] = [b'x'; VALUE_MAX];

/// The protocol that a server speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Resp,
    Memcached,
}

/// The meaning of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Hit { size: usize },
    Miss,
    Stored,
}

impl Protocol {
    /// Appends a request to `out`.
    pub(super) fn encode(self, request: Request, out: &mut Vec<u8>) {
        match (self, request) {
            (Protocol::Resp, Request::Get(item)) => {
                append(out, [b"*2\r\n$3\r\nGET\r\n$16\r\n", &key_name(item.key), b"\r\n"]);
            }
            (Protocol::Resp, Request::Set(item)) => encode_resp_set(item, out),
            (Protocol::Memcached, Request::Get(item)) => {
                append(out, [b"get ", &key_name(item.key), b"\r\n"]);
            }
            (Protocol::Memcached, Request::Set(item)) => {
                let mut digits = itoa::Buffer::new();
                append(out, [b"set ", &key_name(item.key), b" 0 "]);
                append(out, [digits.format(item.ttl.unwrap_or(0)).as_bytes(), b" "]);
                append(out, [digits.format(item.size).as_bytes(), b"\r\n"]);
                append(out, [&VALUE[..item.size], b"\r\n"]);
            }
        }
    }

    /// The first reply in `input` and its length, or `None` if it is incomplete.
    pub(super) fn decode(self, input: &[u8]) -> Result<Option<(Reply, usize)>> {
        let Some(end) = input.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
        let line = input[..end].trim_ascii_end();
        let (reply, body) = match (self, line) {
            (Protocol::Resp, b"+OK") | (Protocol::Memcached, b"STORED") => (Reply::Stored, 0),
            (Protocol::Resp, b"$-1") | (Protocol::Memcached, b"END") => (Reply::Miss, 0),
            (Protocol::Resp, [b'$', digits @ ..]) => {
                let size = value_size(digits)?;
                (Reply::Hit { size }, size + "\r\n".len())
            }
            (Protocol::Memcached, _) if line.starts_with(b"VALUE ") => {
                let size = value_size(line.rsplit(|&byte| byte == b' ').next().unwrap_or(line))?;
                (Reply::Hit { size }, size + "\r\nEND\r\n".len())
            }
            _ => bail!("the server replies {}", line.escape_ascii()),
        };
        let length = end + 1 + body;
        Ok((length <= input.len()).then_some((reply, length)))
    }
}

fn value_size(digits: &[u8]) -> Result<usize> {
    let size: u16 = str::from_utf8(digits)?.parse().context("a value has an invalid length")?;
    Ok(size.into())
}

fn encode_resp_set(item: Item, out: &mut Vec<u8>) {
    let count = if item.ttl.is_some() { b"*5" } else { b"*3" };
    append(out, [count, b"\r\n$3\r\nSET\r\n$16\r\n", &key_name(item.key), b"\r\n"]);
    append_bulk(out, &VALUE[..item.size]);
    if let Some(ttl) = item.ttl {
        out.extend_from_slice(b"$2\r\nEX\r\n");
        append_bulk(out, itoa::Buffer::new().format(ttl).as_bytes());
    }
}

fn append_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    let mut digits = itoa::Buffer::new();
    append(out, [b"$", digits.format(bytes.len()).as_bytes(), b"\r\n", bytes, b"\r\n"]);
}

fn append<const N: usize>(out: &mut Vec<u8>, parts: [&[u8]; N]) {
    for part in parts {
        out.extend_from_slice(part);
    }
}

fn key_name(mut key: u64) -> [u8; 16] {
    let mut name = *b"key:000000000000";
    for digit in name[4..].iter_mut().rev() {
        *digit += (key % 10) as u8;
        key /= 10;
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_counts_only_when_it_is_complete() {
        let hit = Reply::Hit { size: 3 };
        for (protocol, text, reply) in [
            (Protocol::Resp, "$3\r\na\nc\r\n", hit),
            (Protocol::Resp, "$-1\r\n", Reply::Miss),
            (Protocol::Resp, "+OK\r\n", Reply::Stored),
            (Protocol::Memcached, "VALUE k 0 3\r\nabc\r\nEND\r\n", hit),
            (Protocol::Memcached, "END\r\n", Reply::Miss),
            (Protocol::Memcached, "STORED\r\n", Reply::Stored),
        ] {
            let decode = |end| protocol.decode(&text.as_bytes()[..end]).expect("it is valid");
            assert!((0..text.len()).all(|end| decode(end).is_none()), "{text}");
            assert_eq!(decode(text.len()), Some((reply, text.len())));
        }
        assert!(Protocol::Resp.decode(b"-OOM command not allowed\r\n").is_err());
    }
}
