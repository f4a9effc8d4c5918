//! Replies without what servers only word or show in different ways.

use crate::agree::name;
use crate::differences::Kind;
use crate::draw::Request;
use crate::harness::reply::Value;

/// A reply as all servers write it: Redis 7.0 writes 17 digits of a score where later ones write as
/// few as tell it from its neighbors, and has other words for what a script did wrong. Valkey 9.1
/// does not say which script it was.
pub(crate) fn written_alike(kind: Kind, request: &Request, reply: Value) -> Value {
    let name = name(request);
    let may_be_script = name.starts_with("EVAL") || name == "EXEC";
    let reply = match kind {
        Kind::Redis70 | Kind::Redis88 if may_be_script => with_texts(reply, &with_later_words),
        Kind::Valkey91 if may_be_script => with_texts(reply, &without_script),
        Kind::Redis88 if name.starts_with("GEO") => with_texts(reply, &with_fewer_digits),
        _ => reply,
    };
    let writes_scores = name.starts_with(['Z', 'B', 'G']) || name == "SORT" || name == "SORT_RO";
    // ZSCAN writes 17 digits of what is not a listpack everywhere, and SORT makes it one elsewhere.
    if (kind == Kind::Redis70 || name == "ZSCAN") && writes_scores {
        rewritten(reply)
    } else {
        reply
    }
}

/// Redis 8 writes a coordinate with as few digits as tell it, Valkey with 17 behind the point.
fn with_fewer_digits(text: Vec<u8>) -> Vec<u8> {
    let number = std::str::from_utf8(&text).ok().and_then(|text| text.parse::<f64>().ok());
    number.map_or(text, |number| format!("{number:.10}").into_bytes())
}

/// Rewrites a script error of Redis 7.0 in the wording of 7.2.
fn with_later_words(text: Vec<u8>) -> Vec<u8> {
    match String::from_utf8(text) {
        Ok(text) => text
            .replace("Lua redis lib command arguments", "Command arguments")
            .replace("Redis command", "command")
            .replace("redis lib call", "call")
            .into_bytes(),
        Err(other) => other.into_bytes(),
    }
}

/// The text of an error without the digest of the script that it names, and with the name of the
/// server that is always there.
fn without_script(mut text: Vec<u8>) -> Vec<u8> {
    const BEFORE: &[u8] = b" script: ";
    const DIGITS: usize = 40;
    if let Some(at) = text.windows(BEFORE.len()).rposition(|part| part == BEFORE) {
        let start = at + BEFORE.len();
        let names = text.get(start..start + DIGITS + 2).is_some_and(|name| {
            name[..DIGITS].iter().all(u8::is_ascii_hexdigit) && name.ends_with(b", ")
        });
        if names {
            text.drain(start..start + DIGITS + 2);
        }
    }
    match text.strip_prefix(b"ERR This Valkey command") {
        Some(rest) => [b"ERR This Redis command", rest].concat(),
        None => text,
    }
}

/// A reply of ACL LIST or GETUSER without the users' databases.
pub(crate) fn without_databases(mut reply: Value) -> Value {
    drop_pairs(&mut reply, &["databases"]);
    with_texts(reply, &|text| match String::from_utf8(text) {
        Ok(text) => text.replace(" alldbs", "").into_bytes(),
        Err(other) => other.into_bytes(),
    })
}

/// A reply whose negative zeros are zeros: a listpack has none.
pub(crate) fn unsigned_zeros(reply: Value) -> Value {
    with_texts(reply, &|bytes| if bytes == b"-0" { b"0".to_vec() } else { bytes })
}

fn rewritten(reply: Value) -> Value {
    // Redis 7.0 begins with a listpack.
    with_texts(unsigned_zeros(reply), &|bytes| {
        let text = std::str::from_utf8(&bytes).unwrap_or("");
        match text.parse::<f64>() {
            Ok(number) if text.contains(['.', 'e']) || text.len() > 16 => {
                format!("{number:e}").into_bytes()
            }
            _ => bytes,
        }
    })
}

/// A reply whose texts and floating point numbers are changed.
fn with_texts(reply: Value, change: &dyn Fn(Vec<u8>) -> Vec<u8>) -> Value {
    match reply {
        Value::Bulk(sign, bytes) => Value::Bulk(sign, change(bytes)),
        Value::Line(sign @ (b',' | b'-'), bytes) => Value::Line(sign, change(bytes)),
        Value::Many(sign, parts) => {
            Value::Many(sign, parts.into_iter().map(|part| with_texts(part, change)).collect())
        }
        other => other,
    }
}

/// A reply without what only one of the two has: the fields that XINFO got with Redis 7.2, and the
/// nodes of a radix tree, which is not here.
pub(crate) fn in_common(kind: Kind, request: &Request, reply: Value) -> Value {
    let mut reply = reply;
    if name(request) == "XINFO" {
        drop_pairs(&mut reply, &["radix-tree-nodes"]);
        // Entries that were trimmed unread are counted otherwise since Redis 7.4, and are no lag in
        // Redis 8. Streams without idempotent producers or XNACK do not tell of these here.
        let others: &[&str] = match kind {
            Kind::Redis70 => &["active-time", "inactive", "entries-read", "lag"],
            Kind::Valkey91 => &["lag"],
            Kind::Redis88 => &[
                "idmp-duration",
                "idmp-maxsize",
                "pids-tracked",
                "iids-tracked",
                "iids-added",
                "iids-duplicates",
                "nacked-count",
            ],
        };
        drop_pairs(&mut reply, others);
    }
    reply
}

fn drop_pairs(reply: &mut Value, names: &[&str]) {
    let Some(parts) = reply.parts_mut() else { return };
    while let Some(at) =
        parts.iter().position(|part| names.iter().any(|name| part.bytes() == name.as_bytes()))
    {
        parts.drain(at..(at + 2).min(parts.len()));
    }
    parts.iter_mut().for_each(|part| drop_pairs(part, names));
}
