//! How replies are shown: for people, raw, as CSV, as JSON.
//!
//! Scripts read all of these, so they are those of redis-cli to the byte; a test compares them
//! (`crates/tessera/tests/console`). Rendering recurses: the parser of replies limits their depth.

use tessera_client::Reply;

use super::options::quoted;

/// The form of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// With types, numbered elements and quotes.
    Terminal,
    /// Values as they are.
    Raw,
    /// Comma-separated values in quotes.
    Csv,
    /// JSON; strings are taken for UTF-8.
    Json,
    /// JSON in ASCII; strings have the escapes of [`Format::Terminal`].
    QuotedJson,
}

impl Format {
    /// Whether it is made of values with types, which RESP2 does not convey.
    pub(crate) fn is_json(self) -> bool {
        matches!(self, Format::Json | Format::QuotedJson)
    }
}

/// The form of the output with its separators.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub(crate) format: Format,
    /// Between the elements of a raw reply.
    pub(crate) between_items: Vec<u8>,
    /// Behind a raw reply.
    pub(crate) after_reply: Vec<u8>,
}

impl Output {
    /// A form with the usual separators.
    pub(crate) fn new(format: Format) -> Output {
        Output { format, between_items: b"\n".to_vec(), after_reply: b"\n".to_vec() }
    }

    /// A reply as it is shown. `is_text`: the command replies with lines for people, which are
    /// shown as they are in any form.
    pub(crate) fn show(&self, reply: &Reply, is_text: bool) -> Vec<u8> {
        let mut out = Vec::new();
        match self.format {
            _ if is_text => self.raw(&mut out, reply),
            Format::Terminal => terminal(&mut out, reply, ""),
            Format::Raw => {
                self.raw(&mut out, reply);
                out.extend(&self.after_reply);
            }
            Format::Csv => {
                csv(&mut out, reply);
                out.push(b'\n');
            }
            Format::Json | Format::QuotedJson => {
                json(&mut out, reply, self.format == Format::QuotedJson);
                out.push(b'\n');
            }
        }
        out
    }

    /// A message that belongs to no command.
    pub(crate) fn show_push(&self, message: &Reply) -> Vec<u8> {
        if let (Format::Terminal, Reply::Push(parts)) = (self.format, message)
            && let [Reply::Bulk(kind), Reply::Array(keys)] = parts.as_slice()
            && kind == b"invalidate"
        {
            let keys: Vec<String> =
                keys.iter().map(|key| format!("'{}'", key.text().unwrap_or_default())).collect();
            return format!("-> invalidate: {}\n", keys.join(", ")).into_bytes();
        }
        self.show(message, false)
    }

    fn raw(&self, out: &mut Vec<u8>, reply: &Reply) {
        match reply {
            Reply::Null => {}
            Reply::Error(text) => {
                out.extend(text);
                out.push(b'\n');
            }
            Reply::Boolean(true) => out.extend(b"(true)"),
            Reply::Boolean(false) => out.extend(b"(false)"),
            Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
                for (at, item) in items.iter().enumerate() {
                    if at > 0 {
                        out.extend(&self.between_items);
                    }
                    self.raw(out, item);
                }
            }
            Reply::Map(pairs) => {
                for (at, (key, value)) in pairs.iter().enumerate() {
                    if at > 0 {
                        out.extend(&self.between_items);
                    }
                    self.raw(out, key);
                    out.push(b' ');
                    self.raw(out, value);
                }
            }
            other => scalar(out, other),
        }
    }
}

/// A string or number as it is.
fn scalar(out: &mut Vec<u8>, reply: &Reply) {
    match reply {
        Reply::Integer(number) => out.extend(number.to_string().bytes()),
        Reply::Status(text)
        | Reply::Bulk(text)
        | Reply::Verbatim(text)
        | Reply::Double(text)
        | Reply::BigNumber(text) => out.extend(text),
        _ => {}
    }
}

/// Whether a reply takes more than one line on a terminal.
fn has_lines(reply: &Reply) -> bool {
    match reply {
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => match items.as_slice() {
            [] => false,
            [only] => has_lines(only),
            _ => true,
        },
        Reply::Map(pairs) => match pairs.as_slice() {
            [] => false,
            [(_, only)] => has_lines(only),
            _ => true,
        },
        _ => false,
    }
}

/// Lines for people. `indent` stands before each line but the first.
fn terminal(out: &mut Vec<u8>, reply: &Reply, indent: &str) {
    let prefix = match reply {
        Reply::Error(text) => {
            out.extend(b"(error) ");
            out.extend(text);
            ""
        }
        Reply::Bulk(text) => {
            out.extend(quoted(text).bytes());
            ""
        }
        Reply::Null => "(nil)",
        Reply::Boolean(true) => "(true)",
        Reply::Boolean(false) => "(false)",
        Reply::Integer(_) => "(integer) ",
        Reply::Double(_) => "(double) ",
        Reply::Status(_) | Reply::Verbatim(_) | Reply::BigNumber(_) => "",
        Reply::Array(items) if items.is_empty() => "(empty array)",
        Reply::Set(items) if items.is_empty() => "(empty set)",
        Reply::Push(items) if items.is_empty() => "(empty push)",
        Reply::Map(pairs) if pairs.is_empty() => "(empty hash)",
        Reply::Set(items) => return numbered(out, items, '~', indent),
        Reply::Array(items) | Reply::Push(items) => return numbered(out, items, ')', indent),
        Reply::Map(pairs) => return numbered_pairs(out, pairs, indent),
    };
    out.extend(prefix.bytes());
    if !matches!(reply, Reply::Bulk(_)) {
        scalar(out, reply);
    }
    out.push(b'\n');
}

/// How many digits the number of the last element has.
fn digits(count: usize) -> usize {
    count.to_string().len()
}

fn numbered(out: &mut Vec<u8>, items: &[Reply], mark: char, indent: &str) {
    let width = digits(items.len());
    let inner = format!("{indent}{:width$}  ", "");
    for (at, item) in items.iter().enumerate() {
        // The first element goes on where the line already is.
        let indent = if at == 0 { "" } else { indent };
        out.extend(format!("{indent}{:width$}{mark} ", at + 1).bytes());
        terminal(out, item, &inner);
    }
}

fn numbered_pairs(out: &mut Vec<u8>, pairs: &[(Reply, Reply)], indent: &str) {
    let width = digits(pairs.len());
    let inner = format!("{indent}{:width$}  ", "");
    for (at, (key, value)) in pairs.iter().enumerate() {
        let indent = if at == 0 { "" } else { indent };
        out.extend(format!("{indent}{:width$}# ", at + 1).bytes());
        terminal(out, key, &inner);
        // Instead of the key's line break.
        out.pop();
        out.extend(b" => ");
        if has_lines(value) {
            out.extend(format!("\n{inner}").bytes());
        }
        terminal(out, value, &inner);
    }
}

fn csv(out: &mut Vec<u8>, reply: &Reply) {
    let list = |out: &mut Vec<u8>, items: &mut dyn Iterator<Item = &Reply>| {
        for (at, item) in items.enumerate() {
            if at > 0 {
                out.push(b',');
            }
            csv(out, item);
        }
    };
    match reply {
        Reply::Error(text) => {
            out.extend(b"ERROR,");
            out.extend(quoted(text).bytes());
        }
        Reply::Status(text) | Reply::Bulk(text) | Reply::Verbatim(text) => {
            out.extend(quoted(text).bytes());
        }
        Reply::Null => out.extend(b"NULL"),
        Reply::Boolean(value) => out.extend(value.to_string().bytes()),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            list(out, &mut items.iter());
        }
        Reply::Map(pairs) => list(out, &mut pairs.iter().flat_map(|(key, value)| [key, value])),
        other => scalar(out, other),
    }
}

fn json(out: &mut Vec<u8>, reply: &Reply, in_ascii: bool) {
    match reply {
        Reply::Error(text) => {
            out.extend(b"error:");
            json_string(out, text, in_ascii);
        }
        Reply::Status(text) | Reply::Bulk(text) | Reply::Verbatim(text) => {
            json_string(out, text, in_ascii);
        }
        Reply::Null => out.extend(b"null"),
        Reply::Boolean(value) => out.extend(value.to_string().bytes()),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            out.push(b'[');
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                json(out, item, in_ascii);
            }
            out.push(b']');
        }
        Reply::Map(pairs) => {
            out.push(b'{');
            for (at, (key, value)) in pairs.iter().enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                json_key(out, key, in_ascii);
                out.push(b':');
                json(out, value, in_ascii);
            }
            out.push(b'}');
        }
        other => scalar(out, other),
    }
}

/// Keys of JSON are strings, whatever those of the map are.
fn json_key(out: &mut Vec<u8>, key: &Reply, in_ascii: bool) {
    match key {
        Reply::Error(_) | Reply::Status(_) | Reply::Bulk(_) | Reply::Verbatim(_) => {
            json(out, key, in_ascii);
        }
        _ => {
            out.push(b'"');
            json(out, key, in_ascii);
            out.push(b'"');
        }
    }
}

fn json_string(out: &mut Vec<u8>, text: &[u8], in_ascii: bool) {
    if in_ascii {
        // The escapes of a quoted string are none of JSON, so their backslashes are escaped.
        let quoted = quoted(text).replace('\\', "\\\\");
        out.extend(quoted.bytes());
        return;
    }
    out.push(b'"');
    for &byte in text {
        match byte {
            b'\\' | b'"' => out.extend([b'\\', byte]),
            b'\n' => out.extend(b"\\n"),
            0x0c => out.extend(b"\\f"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            0x08 => out.extend(b"\\b"),
            0..0x20 => out.extend(format!("\\u{byte:04x}").bytes()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Reply {
        Reply::Bulk(text.into())
    }

    fn shown(format: Format, reply: &Reply) -> String {
        String::from_utf8(Output::new(format).show(reply, false)).expect("it is text")
    }

    #[test]
    fn elements_are_aligned_on_a_terminal() {
        let inner = Reply::Array(vec![bulk("a"), Reply::Integer(2)]);
        let mut items = vec![inner; 10];
        items[1] =
            Reply::Map(vec![(bulk("k"), Reply::Set(vec![Reply::Null, Reply::Boolean(true)]))]);
        let text = shown(Format::Terminal, &Reply::Array(items));
        let expected = " 1) 1) \"a\"\n    2) (integer) 2\n \
                        2) 1# \"k\" => \n       1~ (nil)\n       2~ (true)\n \
                        3) 1) \"a\"\n";
        assert!(text.starts_with(expected), "{text}");
        assert!(text.ends_with("\n10) 1) \"a\"\n    2) (integer) 2\n"), "{text}");
    }

    #[test]
    fn each_format_has_its_own_strings() {
        let reply = Reply::Map(vec![
            (bulk("a\n\u{e9}"), Reply::Double("1.5".into())),
            (Reply::Integer(7), Reply::Array(vec![Reply::Null, Reply::Error("ERR x".into())])),
        ]);
        for (format, expected) in [
            (Format::Raw, "a\n\u{e9} 1.5\n7 \nERR x\n\n"),
            (Format::Csv, "\"a\\n\\xc3\\xa9\",1.5,7,NULL,ERROR,\"ERR x\"\n"),
            (Format::Json, "{\"a\\n\u{e9}\":1.5,\"7\":[null,error:\"ERR x\"]}\n"),
            (Format::QuotedJson, "{\"a\\\\n\\\\xc3\\\\xa9\":1.5,\"7\":[null,error:\"ERR x\"]}\n"),
        ] {
            assert_eq!(shown(format, &reply), expected);
        }
    }
}
