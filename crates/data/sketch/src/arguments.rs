//! Helpers for the handlers of all four types.

use tessera_collections::canonical_integer;
use tessera_datatype::{Call, Context, DataType, Done, Error};
use tessera_resp::Reply;

/// An integer that is at least 1.
pub(crate) fn positive(text: &[u8]) -> Option<u64> {
    canonical_integer(text).filter(|number| *number > 0).map(i64::cast_unsigned)
}

/// Whether the key holds a `T`. It fails if the key holds something else.
pub(crate) fn exists<T: DataType>(call: &mut Call<'_>, key: &[u8]) -> Result<bool, Error> {
    Ok(call.peek(key, |_: &T, _| Ok(()))?.is_some())
}

/// Treats a key of another type as a missing one.
pub(crate) fn ignore_type<R>(found: Result<Option<R>, Error>) -> Result<Option<R>, Error> {
    if matches!(found, Err(Error::WrongType)) { Ok(None) } else { found }
}

/// Counts a change, and replies with OK.
#[allow(clippy::unnecessary_wraps, reason = "handlers end with it")]
pub(crate) fn done(cx: &mut dyn Context) -> Done {
    cx.changed(1);
    cx.reply().ok();
    Ok(())
}

/// Replies with the entries of a map, without its header.
pub(crate) fn reply_fields(reply: &mut Reply, fields: &[(&str, u64)]) {
    for (name, number) in fields {
        reply.simple(name);
        reply.integer(number.cast_signed());
    }
}

/// Replies with a map of numbers.
pub(crate) fn reply_info(reply: &mut Reply, fields: &[(&str, u64)]) {
    reply.map(fields.len());
    reply_fields(reply, fields);
}

/// A command to be propagated.
pub(crate) fn words(name: &str, key: &[u8], rest: &str) -> Vec<Vec<u8>> {
    let mut words = vec![name.into(), key.into()];
    words.extend(rest.split(' ').map(Vec::from));
    words
}
