//! Replies of servers, read as their bytes arrive: RESP2 and RESP3.
//!
//! A [`ReplyParser`] is fed with what a socket gives, and hands out whole replies. Of an array that
//! is not complete it keeps the elements that are, so nothing is read twice. A length that a server
//! promises takes no memory before its bytes are there.
//!
//! Deliberately not here: sockets (`connection.rs`), how replies are shown, the
//! streamed types of RESP3, which no server sends.

/// The longest line of a reply, in bytes.
const LINE_MAX: usize = 1 << 20;

/// How deep the arrays of a reply may nest. Whoever shows a reply may recurse.
const DEPTH_MAX: usize = 128;

/// Parsed bytes are dropped from the buffer once there are so many.
const DROP_FROM: usize = 64 << 10;

/// A server's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A simple string, such as `OK`.
    Status(Vec<u8>),
    /// An error with its code, such as `ERR no such key`.
    Error(Vec<u8>),
    /// An integer.
    Integer(i64),
    /// A string of bytes.
    Bulk(Vec<u8>),
    /// No value.
    Null,
    /// Replies, in order.
    Array(Vec<Reply>),
    /// RESP3: a floating-point number, as the server has written it.
    Double(Vec<u8>),
    /// RESP3: an integer of any size, as the server has written it.
    BigNumber(Vec<u8>),
    /// RESP3: true or false.
    Boolean(bool),
    /// RESP3: a text that is to be shown as it is.
    Verbatim(Vec<u8>),
    /// RESP3: keys with their values.
    Map(Vec<(Reply, Reply)>),
    /// RESP3: replies without order.
    Set(Vec<Reply>),
    /// RESP3: a message that belongs to no command.
    Push(Vec<Reply>),
}

impl Reply {
    /// The bytes of a string of any kind.
    pub fn bytes(&self) -> Option<&[u8]> {
        match self {
            Reply::Status(text) | Reply::Bulk(text) | Reply::Verbatim(text) => Some(text),
            _ => None,
        }
    }

    /// The text of a string of any kind; what is not UTF-8 is replaced.
    pub fn text(&self) -> Option<String> {
        self.bytes().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    }

    /// The number of an integer reply.
    pub fn integer(&self) -> Option<i64> {
        if let Reply::Integer(number) = self { Some(*number) } else { None }
    }

    /// The elements of an array, a set or a push message.
    pub fn array(&self) -> Option<&[Reply]> {
        match self {
            Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => Some(items),
            _ => None,
        }
    }

    /// The value of this name in a map, or in an array of names and values.
    pub fn field(&self, name: &str) -> Option<&Reply> {
        let is_it = |key: &Reply| key.bytes() == Some(name.as_bytes());
        match self {
            Reply::Map(pairs) => pairs.iter().find(|(key, _)| is_it(key)).map(|(_, value)| value),
            Reply::Array(items) => {
                let mut pairs = items.as_chunks::<2>().0.iter();
                pairs.find(|pair| is_it(&pair[0])).map(|pair| &pair[1])
            }
            _ => None,
        }
    }
}

/// A protocol error: the server sent bytes that are not a reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Protocol error, {0}")]
pub struct Malformed(String);

impl Malformed {
    fn because(reason: &str) -> Malformed {
        Malformed(reason.to_owned())
    }
}

/// The type of reply that an aggregate becomes once it is complete.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Array,
    Map,
    Set,
    Push,
    /// Facts about the reply that follows; nobody here needs them.
    Attribute,
}

/// An aggregate that is not complete.
#[derive(Debug)]
struct Open {
    kind: Kind,
    items: Vec<Reply>,
    missing: u64,
}

enum Element {
    Whole(Reply),
    Opens(Kind, u64),
}

/// Makes replies of bytes.
#[derive(Debug, Default)]
pub struct ReplyParser {
    buffer: Vec<u8>,
    /// How much of the buffer's beginning is parsed.
    parsed: usize,
    /// The outermost first.
    open: Vec<Open>,
}

impl ReplyParser {
    /// Takes what has arrived.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Removes and returns the bytes that have arrived but are not parsed.
    pub(crate) fn take_rest(&mut self) -> Vec<u8> {
        let rest = self.buffer.split_off(self.parsed);
        self.buffer.clear();
        self.parsed = 0;
        rest
    }

    /// Skips the next reply if it is `+OK` and has arrived. Returns whether it did.
    pub(crate) fn skip_ok(&mut self) -> bool {
        const OK: &[u8] = b"+OK\r\n";
        let is_ok = self.open.is_empty() && self.buffer[self.parsed..].starts_with(OK);
        if is_ok {
            self.parsed += OK.len();
        }
        is_ok
    }

    /// The next reply, if all of it is there.
    ///
    /// # Errors
    /// If the bytes are no reply.
    pub fn next_reply(&mut self) -> Result<Option<Reply>, Malformed> {
        while let Some(element) = self.element()? {
            let whole = match element {
                Element::Whole(reply) => Some(reply),
                Element::Opens(kind, 0) => close(kind, Vec::new()),
                Element::Opens(..) if self.open.len() == DEPTH_MAX => {
                    return Err(Malformed::because("arrays nest too deep"));
                }
                Element::Opens(kind, missing) => {
                    self.open.push(Open { kind, items: Vec::new(), missing });
                    None
                }
            };
            if let Some(reply) = whole.and_then(|reply| self.put(reply)) {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }

    /// Puts a reply where it belongs; gives it back if it is no part of another.
    fn put(&mut self, mut reply: Reply) -> Option<Reply> {
        while let Some(mut open) = self.open.pop() {
            open.items.push(reply);
            open.missing -= 1;
            if open.missing > 0 {
                self.open.push(open);
                return None;
            }
            reply = close(open.kind, open.items)?;
        }
        Some(reply)
    }

    /// The next element, if all of it is there.
    fn element(&mut self) -> Result<Option<Element>, Malformed> {
        if self.parsed == self.buffer.len() {
            self.buffer.clear();
            self.parsed = 0;
        } else if self.parsed > DROP_FROM {
            self.buffer.drain(..self.parsed);
            self.parsed = 0;
        }
        let rest = &self.buffer[self.parsed..];
        let Some(end) = rest.iter().position(|&byte| byte == b'\n') else {
            return match rest.len() > LINE_MAX {
                true => Err(Malformed::because("a line without end")),
                false => Ok(None),
            };
        };
        let line = &rest[..end];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let Some((&kind, line)) = line.split_first() else {
            return Err(Malformed::because("an empty line"));
        };
        let Some((element, length)) = parse(kind, line, &rest[end + 1..])? else {
            return Ok(None);
        };
        self.parsed += end + 1 + length;
        Ok(Some(element))
    }
}

/// The element that begins with this line, and how many bytes behind the line it takes; `None`: not
/// all of them are there.
fn parse(kind: u8, line: &[u8], after: &[u8]) -> Result<Option<(Element, usize)>, Malformed> {
    let text = || line.to_vec();
    let whole = match kind {
        b'+' => Reply::Status(text()),
        b'-' => Reply::Error(text()),
        b':' => Reply::Integer(number(line)?),
        b',' => Reply::Double(text()),
        b'(' => Reply::BigNumber(text()),
        b'#' => Reply::Boolean(line == b"t"),
        b'_' => Reply::Null,
        b'$' | b'=' | b'!' => {
            let Ok(length) = usize::try_from(number(line)?) else {
                return Ok(Some((Element::Whole(Reply::Null), 0)));
            };
            let Some(bytes) = after.get(..length) else { return Ok(None) };
            let Some(end) = after[length..].get(..2) else { return Ok(None) };
            if end != b"\r\n" {
                return Err(Malformed::because("a string without end"));
            }
            return Ok(Some((Element::Whole(string(kind, bytes)), length + 2)));
        }
        b'*' | b'%' | b'~' | b'>' | b'|' => {
            let Ok(count) = u64::try_from(number(line)?) else {
                return Ok(Some((Element::Whole(Reply::Null), 0)));
            };
            let (kind, each) = match kind {
                b'*' => (Kind::Array, 1),
                b'~' => (Kind::Set, 1),
                b'>' => (Kind::Push, 1),
                b'%' => (Kind::Map, 2),
                _ => (Kind::Attribute, 2),
            };
            return Ok(Some((Element::Opens(kind, count.saturating_mul(each)), 0)));
        }
        other => {
            let other = char::from(other).escape_default();
            return Err(Malformed(format!("got \"{other}\" as reply type byte")));
        }
    };
    Ok(Some((Element::Whole(whole), 0)))
}

fn string(kind: u8, bytes: &[u8]) -> Reply {
    match kind {
        b'!' => Reply::Error(bytes.to_vec()),
        // It begins with its format: `txt:`.
        b'=' => Reply::Verbatim(bytes.get(4..).unwrap_or_default().to_vec()),
        _ => Reply::Bulk(bytes.to_vec()),
    }
}

/// The aggregate; `None`: it is no reply.
fn close(kind: Kind, items: Vec<Reply>) -> Option<Reply> {
    Some(match kind {
        Kind::Array => Reply::Array(items),
        Kind::Set => Reply::Set(items),
        Kind::Push => Reply::Push(items),
        Kind::Map => {
            let mut items = items.into_iter();
            let pairs = std::iter::from_fn(|| Some((items.next()?, items.next()?)));
            Reply::Map(pairs.collect())
        }
        Kind::Attribute => return None,
    })
}

fn number(line: &[u8]) -> Result<i64, Malformed> {
    let number = std::str::from_utf8(line).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| Malformed::because("a length or an integer is no number"))
}

/// Where a cluster sends a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirection {
    /// The hash slot of the command's keys.
    pub slot: i64,
    /// The target's host; empty if it is the host of the node that redirects.
    pub host: String,
    /// The target's port for clients.
    pub port: u16,
    /// The slot is migrating, so the command needs ASKING before it.
    pub asks: bool,
}

impl Redirection {
    /// The encoded command that precedes each command sent after an ASK.
    pub const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

    /// Reads an error of a server; `None`: it is none of this kind.
    pub fn read(error: &[u8]) -> Option<Redirection> {
        let error = String::from_utf8_lossy(error);
        let mut words = error.split(' ');
        let asks = match words.next()? {
            "MOVED" => false,
            "ASK" => true,
            _ => return None,
        };
        let slot = words.next()?.parse().ok()?;
        let (host, port) = words.next()?.rsplit_once(':')?;
        Some(Redirection { slot, host: host.to_owned(), port: port.parse().ok()?, asks })
    }

    /// The target's host. A node that does not know its own address omits it, and means `asked`,
    /// the host at which it was reached.
    pub fn host_or<'a>(&'a self, asked: &'a str) -> &'a str {
        if self.host.is_empty() { asked } else { &self.host }
    }
}

/// An error without the arguments that a server quotes of an unknown command, such as a renamed
/// AUTH or MIGRATE.
pub fn without_arguments(mut error: Vec<u8>) -> Vec<u8> {
    const QUOTE: &[u8] = b", with args beginning with:";
    if let Some(at) = error.windows(QUOTE.len()).position(|window| window == QUOTE) {
        error.truncate(at);
    }
    error
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The replies in a text, which arrives in pieces of this size.
    fn read(text: &str, piece: usize) -> Result<Vec<Reply>, Malformed> {
        let mut parser = ReplyParser::default();
        let mut found = Vec::new();
        for piece in text.as_bytes().chunks(piece) {
            parser.feed(piece);
            while let Some(reply) = parser.next_reply()? {
                found.push(reply);
            }
        }
        Ok(found)
    }

    #[test]
    fn replies() {
        let bulk = |text: &str| Reply::Bulk(text.into());
        let array = Reply::Array;
        for (text, expected) in [
            ("+OK\r\n", Reply::Status("OK".into())),
            ("-ERR no\r\n", Reply::Error("ERR no".into())),
            (":-7\r\n", Reply::Integer(-7)),
            ("$-1\r\n", Reply::Null),
            ("*-1\r\n", Reply::Null),
            ("_\r\n", Reply::Null),
            ("$3\r\na\r\n\r\n", bulk("a\r\n")),
            ("*0\r\n", array(vec![])),
            ("%0\r\n", Reply::Map(vec![])),
            (",1.50\r\n", Reply::Double("1.50".into())),
            ("(123\r\n", Reply::BigNumber("123".into())),
            ("#t\r\n", Reply::Boolean(true)),
            ("=6\r\ntxt:ab\r\n", Reply::Verbatim("ab".into())),
            ("!5\r\nERR x\r\n", Reply::Error("ERR x".into())),
            (">1\r\n+hi\r\n", Reply::Push(vec![Reply::Status("hi".into())])),
            (
                "*3\r\n*2\r\n:1\r\n*0\r\n$1\r\nx\r\n-ERR y\r\n",
                array(vec![
                    array(vec![Reply::Integer(1), array(vec![])]),
                    bulk("x"),
                    Reply::Error("ERR y".into()),
                ]),
            ),
            (
                "%1\r\n$1\r\nk\r\n~2\r\n:1\r\n:2\r\n",
                Reply::Map(vec![(
                    bulk("k"),
                    Reply::Set(vec![Reply::Integer(1), Reply::Integer(2)]),
                )]),
            ),
            // Attributes are skipped, inside a reply too.
            ("|1\r\n+ttl\r\n:3\r\n*1\r\n|1\r\n+a\r\n+b\r\n:5\r\n", array(vec![Reply::Integer(5)])),
        ] {
            for piece in [1, 2, 3, text.len()] {
                let twice = read(&text.repeat(2), piece).expect(text);
                assert_eq!(twice, [expected.clone(), expected.clone()], "{text:?} by {piece}");
            }
        }
    }

    #[test]
    fn what_is_no_reply_is_an_error() {
        let nested = "*1\r\n".repeat(1000);
        for text in ["hello\r\n", "\r\n", ":x\r\n", "$1\r\nabc", &nested] {
            assert!(read(text, 5).is_err(), "{text:?}");
        }
        let error = read("HTTP/1.1 400\r\n", 99).expect_err("it is HTTP").to_string();
        assert_eq!(error, "Protocol error, got \"H\" as reply type byte");
    }

    #[test]
    fn what_is_promised_takes_no_memory() {
        let mut parser = ReplyParser::default();
        parser.feed(b"*4000000000\r\n$4000000000000\r\nabc");
        assert_eq!(parser.next_reply(), Ok(None));
        assert_eq!(parser.take_rest(), b"$4000000000000\r\nabc");
        assert!(parser.buffer.capacity() < 1000);
    }

    proptest! {
        #[test]
        fn any_bytes_are_harmless(
            words in prop::collection::vec(
                prop_oneof![
                    Just("*2\r\n".to_owned()),
                    Just("%1\r\n|1\r\n".to_owned()),
                    Just("$3\r\nabc\r\n".to_owned()),
                    Just("$-1\r\n".to_owned()),
                    "[-+:,(#_$=!*%~>|][0-9a-z-]{0,4}\r?\n",
                ],
                0..20,
            ),
            piece in 1usize..9,
        ) {
            let text = words.concat();
            // Read at once or in pieces, it is the same.
            prop_assert_eq!(read(&text, piece), read(&text, text.len().max(1)));
        }
    }

    #[test]
    fn fields_have_names() {
        let map = read("%2\r\n+a\r\n:1\r\n+b\r\n:2\r\n", 99).expect("a map").remove(0);
        let list = read("*4\r\n+a\r\n:1\r\n+b\r\n:2\r\n", 99).expect("a list").remove(0);
        for reply in [map, list] {
            assert_eq!(reply.field("b"), Some(&Reply::Integer(2)));
            assert_eq!(reply.field("c"), None);
        }
    }

    #[test]
    fn redirections_name_a_node() {
        let read = |text: &str| {
            Redirection::read(text.as_bytes()).map(|to| (to.slot, to.host, to.port, to.asks))
        };
        assert_eq!(read("MOVED 3999 1.2.3.4:6381"), Some((3999, "1.2.3.4".into(), 6381, false)));
        assert_eq!(read("ASK 7 ::1:6381"), Some((7, "::1".into(), 6381, true)));
        assert_eq!(read("MOVED 7 :6381"), Some((7, String::new(), 6381, false)));
        for other in ["ERR MOVED 7 :1", "MOVED", "MOVED x y:1", "ASK 1 nowhere"] {
            assert_eq!(read(other), None, "{other}");
        }
    }

    #[test]
    fn only_a_complete_ok_outside_of_an_array_is_skipped() {
        let mut parser = ReplyParser::default();
        parser.feed(b"+OK\r\n+OK\r");
        assert_eq!([parser.skip_ok(), parser.skip_ok()], [true, false]);
        parser.feed(b"\n*1\r\n");
        assert_eq!([parser.skip_ok(), parser.skip_ok()], [true, false]);
        assert_eq!(parser.next_reply(), Ok(None));
        parser.feed(b"+OK\r\n");
        assert!(!parser.skip_ok());
        assert_eq!(parser.next_reply(), Ok(Some(Reply::Array(vec![Reply::Status("OK".into())]))));
    }
}
