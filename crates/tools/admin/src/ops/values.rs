//! Compares values on different nodes with ordinary commands, since DEBUG is off by default.

use tessera_client::Reply;

use super::Error;
use super::manifest::{Hasher, Sum};
use super::nodes::Node;

/// The RDB version and the checksum at the end of a DUMP payload, in bytes.
const DUMP_FOOTER: usize = 10;

/// A checksum of a key's type and value; `None` if the node does not have the key.
pub(super) fn digest(node: &mut Node, key: &[u8]) -> Result<Option<Sum>, Error> {
    let kind = read(node, &[b"TYPE", key])?.text();
    let Some(kind) = kind.filter(|kind| kind != "none") else { return Ok(None) };
    // DUMP is the last resort, since it depends on the encoding and on the order in hash tables.
    let reply = match kind.as_str() {
        "string" => read(node, &[b"GET", key]),
        "list" => read(node, &[b"LRANGE", key, b"0", b"-1"]),
        "zset" => read(node, &[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]),
        "set" => read(node, &[b"SMEMBERS", key]),
        "hash" => read(node, &[b"HGETALL", key]),
        _ => read(node, &[b"DUMP", key]),
    }?;
    let mut parts: Vec<&[u8]> = match &reply {
        Reply::Array(items) => items.iter().filter_map(Reply::bytes).collect(),
        Reply::Bulk(bytes) if kind == "string" => vec![bytes],
        Reply::Bulk(payload) => vec![&payload[..payload.len().saturating_sub(DUMP_FOOTER)]],
        _ => return Ok(None),
    };
    match kind.as_str() {
        "set" => parts.sort_unstable(),
        "hash" => parts.as_chunks_mut::<2>().0.sort_unstable(),
        _ => {}
    }
    let mut hasher = Hasher::default();
    for part in parts.into_iter().chain([kind.as_bytes()]) {
        hasher.update(&part.len().to_le_bytes());
        hasher.update(part);
    }
    Ok(Some(hasher.finish()))
}

/// Reads on either side of an open slot. The reply is null if the key has left.
fn read(node: &mut Node, words: &[&[u8]]) -> Result<Reply, Error> {
    node.ask(&["ASKING"])?;
    match node.try_ask(words)? {
        Reply::Error(why) if why.starts_with(b"ASK ") => Ok(Reply::Null),
        Reply::Error(why) => Err(node.refusal(&why)),
        reply => Ok(reply),
    }
}
