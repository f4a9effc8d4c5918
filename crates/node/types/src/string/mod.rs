//! Strings.

mod bounded;
mod compare;
mod counter;
pub(crate) mod expiry_options;
mod get;
mod lcs;
mod many;
mod range;
mod set;

pub use range::length;

use tessera_collections::Kind;
use tessera_engine::exec::plain::SHARED_FROM;
use tessera_engine::{CommandEntry, Cx, EventClass, ReplyMode};
use tessera_store::{Entry, StringRef};
use tessera_table::{Done, Fail, Flags, Group, KeyUse};

const STRING: Group = Group::String;
const READ: Flags = Flags::READONLY;
const READ_FAST: Flags = READ.union(Flags::FAST);
const WRITE: Flags = Flags::WRITE.union(Flags::DENYOOM);
const WRITE_FAST: Flags = WRITE.union(Flags::FAST);
/// How a key is used whose old value does not matter.
const OVERWRITE: &[KeyUse] = &[KeyUse::OW_UPDATE];

pub(crate) const COMMANDS: &[CommandEntry] = &[
    get::GET,
    set::SET,
    set::SETNX,
    set::SETEX,
    set::PSETEX,
    set::GETSET,
    get::GETEX,
    get::GETDEL,
    compare::DELIFEQ,
    compare::DELEX,
    compare::DIGEST,
    many::MGET,
    many::MSET,
    many::MSETNX,
    many::MSETEX,
    counter::INCR,
    counter::DECR,
    counter::INCRBY,
    counter::DECRBY,
    counter::INCRBYFLOAT,
    bounded::INCREX,
    range::APPEND,
    range::STRLEN,
    range::GETRANGE,
    range::SUBSTR,
    range::SETRANGE,
    lcs::LCS,
];

/// Notifies of a string that was set in the place of a value of the type `old`.
#[inline(always)]
pub(crate) fn notify_set(cx: &Cx<'_>, old: Option<Kind>, key: &[u8]) {
    if cx.config.observe.notify_keyspace_events.is_empty() {
        return;
    }
    cx.notify_stored(key, old, Kind::String);
    cx.notify(EventClass::String, "set", key);
}

/// Replies with the string of an entry.
#[inline(always)]
fn reply_string(cx: &mut Cx<'_>, entry: &Entry) -> Done {
    match string_of(entry)? {
        StringRef::Bytes(bytes) if bytes.len() >= SHARED_FROM => {
            reply_large(cx, entry, bytes);
        }
        StringRef::Bytes(bytes) => cx.reply.bulk(bytes),
        StringRef::Integer(number) => cx.reply.bulk_integer(number),
    }
    Ok(())
}

/// Replies with a large string, which is not copied if the client's driver can send it so.
#[inline(never)]
fn reply_large(cx: &mut Cx<'_>, entry: &Entry, bytes: &[u8]) {
    // A script or a transaction, which may not block, reads or moves the reply.
    let is_wanted =
        cx.session.shared.is_wanted && cx.may_block && cx.session.reply_mode == ReplyMode::On;
    match is_wanted.then(|| entry.shared()).flatten() {
        Some(string) => {
            cx.session.shared.strings.push((cx.reply.bulk_with_gap(bytes.len()), string))
        }
        None => cx.reply.bulk(bytes),
    }
}

/// The string of an entry.
#[inline]
pub(crate) fn string_of(entry: &Entry) -> Result<StringRef<'_>, Fail> {
    entry.string().ok_or(Fail::WrongType)
}

/// The text of a string value; `buffer` holds it if it is kept as an integer.
pub fn text<'a>(value: StringRef<'a>, buffer: &'a mut itoa::Buffer) -> &'a [u8] {
    match value {
        StringRef::Bytes(bytes) => bytes,
        StringRef::Integer(number) => buffer.format(number).as_bytes(),
    }
}
