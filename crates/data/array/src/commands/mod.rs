//! The table of commands, and what their handlers share.

mod aggregate;
mod grep;
mod read;
mod ring;
mod write;

use crate::value::Value;
use crate::{Array, INDEX_MAX};
use tessera_collections::canonical_integer;
use tessera_datatype::KeyUse::{Delete, Read, Update};
use tessera_datatype::words::is;
use tessera_datatype::{Call, Command, Context, Done, Error};
use tessera_resp::{Protocol, Reply};

const SYNTAX: Error = Error::SYNTAX;
const INVALID_INDEX: Error = Error::new("ERR invalid array index");

pub(crate) const COMMANDS: &[Command] = &[
    Command::new("arcount", 2, Read, read::arcount).fast().doc(
        "O(1)",
        "Counts the elements of an array.",
        "key",
    ),
    Command::new("ardel", -3, Delete, write::ardel).fast().doc(
        "O(log N) for each index",
        "Deletes elements of an array, and the key with the last one.",
        "key index [index ...]",
    ),
    Command::new("ardelrange", -4, Delete, write::ardelrange).doc(
        "O(log N + M) for each range of M elements",
        "Deletes ranges of an array, and the key with the last element.",
        "key <start end>...",
    ),
    Command::new("arget", 3, Read, read::arget).fast().doc(
        "O(log N)",
        "Returns an element of an array.",
        "key index",
    ),
    Command::new("argetrange", 4, Read, read::argetrange).doc(
        "O(log N + M) for M indexes",
        "Returns a range of an array, with a null for each gap.",
        "key start end",
    ),
    Command::new("argrep", -6, Read, grep::argrep).doc(
        "O(log N + M) for M elements in the range, times the cost of the predicates",
        "Finds the elements of an array that match.",
        "key start end <EXACT string|MATCH string|GLOB pattern|RE pattern>... [AND|OR] \
         [LIMIT limit] [WITHVALUES] [NOCASE]",
    ),
    Command::new("arinfo", -2, Read, read::arinfo).doc(
        "O(log N), or O(N) with FULL",
        "Describes an array and its layout.",
        "key [FULL]",
    ),
    Command::new("arinsert", -3, Update, ring::arinsert).fast().doc(
        "O(log N) for each value",
        "Writes values at the cursor of an array, and advances it.",
        "key value [value ...]",
    ),
    Command::new("arlastitems", -3, Read, ring::arlastitems).doc(
        "O(log N + M) for M indexes",
        "Returns the elements before the cursor of an array.",
        "key count [REV]",
    ),
    Command::new("arlen", 2, Read, read::arlen).fast().doc(
        "O(log N)",
        "Returns the highest index of an array, plus one.",
        "key",
    ),
    Command::new("armget", -3, Read, read::armget).fast().doc(
        "O(log N) for each index",
        "Returns several elements of an array.",
        "key index [index ...]",
    ),
    Command::new("armset", -4, Update, write::armset).fast().doc(
        "O(log N) for each value",
        "Sets elements of an array at any indexes.",
        "key <index value>...",
    ),
    Command::new("arnext", 2, Read, ring::arnext).fast().doc(
        "O(1)",
        "Returns the cursor of an array.",
        "key",
    ),
    Command::new("arop", -5, Read, aggregate::arop).doc(
        "O(log N + M) for M elements in the range",
        "Aggregates a range of an array.",
        "key start end <SUM|MIN|MAX|AND|OR|XOR|MATCH value|USED>",
    ),
    Command::new("arring", -4, Update, ring::arring).doc(
        "O(log N) for each value, and O(N log N) if the size changes",
        "Writes values into an array that serves as a ring buffer.",
        "key size value [value ...]",
    ),
    Command::new("arscan", -4, Read, read::arscan).doc(
        "O(log N + M) for M elements returned",
        "Returns the elements in a range of an array, with their indexes.",
        "key start end [LIMIT limit]",
    ),
    Command::new("arseek", 3, Update, ring::arseek).fast().needs_no_memory().doc(
        "O(1)",
        "Moves the cursor of an array.",
        "key index",
    ),
    Command::new("arset", -4, Update, write::arset).fast().doc(
        "O(log N) for each value",
        "Sets consecutive elements of an array.",
        "key index value [value ...]",
    ),
];

/// Reads an unsigned number as leniently as Redis does, since a primary passes on what it accepts.
fn unsigned(arg: &[u8]) -> Result<u64, Error> {
    if let Some(number) = canonical_integer(arg) {
        return u64::try_from(number).map_err(|_| INVALID_INDEX);
    }
    let spaces = arg.iter().take_while(|byte| matches!(byte, b' ' | b'\t'..=b'\r')).count();
    let text = std::str::from_utf8(&arg[spaces..]).map_err(|_| INVALID_INDEX)?;
    let number = match text.strip_prefix('-') {
        Some(digits) if !digits.starts_with('+') => digits.parse().map(u64::wrapping_neg),
        _ => text.parse(),
    };
    number.map_err(|_| INVALID_INDEX)
}

fn index(arg: &[u8]) -> Result<u64, Error> {
    match unsigned(arg)? {
        index @ ..=INDEX_MAX => Ok(index),
        _ => Err(INVALID_INDEX),
    }
}

fn limit(arg: &[u8]) -> Result<usize, Error> {
    match canonical_integer(arg) {
        Some(limit @ 1..) => Ok(limit as usize),
        Some(_) => Err(Error::new("ERR LIMIT must be positive")),
        None => Err(Error::new("ERR value is not an integer or out of range")),
    }
}

/// Replies with an integer, or with a big number if it does not fit one.
fn reply_unsigned(reply: &mut Reply, number: u64) {
    match i64::try_from(number) {
        Ok(number) => reply.integer(number),
        Err(_) if reply.protocol == Protocol::Resp3 => {
            let text = format!("({number}\r\n");
            if reply.has_room_for(text.len()) {
                reply.buf.extend_from_slice(text.as_bytes());
            }
        }
        Err(_) => reply.bulk(number.to_string().as_bytes()),
    }
}

fn reply_element(reply: &mut Reply, element: Option<Value<'_>>) {
    match element {
        Some(value) => value.reply(reply),
        None => reply.null(),
    }
}

/// Answers from the array of a key, or from none if the key does not exist.
fn answer(
    call: &mut Call<'_>,
    key: &[u8],
    answer: &mut dyn FnMut(Option<&Array>, &mut Reply) -> Done,
) -> Done {
    match call.read(key, |array, cx| answer(Some(array), cx.reply()))? {
        Some(()) => Ok(()),
        None => answer(None, call.cx().reply()),
    }
}

/// Writes `count` values into the array of a key, which is created if it is missing. Replies with
/// the number that `write` returns.
fn store(
    call: &mut Call<'_>,
    key: &[u8],
    event: &'static str,
    count: usize,
    write: &dyn Fn(&mut Array, &mut dyn Context) -> Result<u64, Error>,
) -> Done {
    let number = match call.edit(key, write)? {
        Some(number) => number,
        None => {
            let mut array = Array::default();
            let number = write(&mut array, call.cx())?;
            call.create(key, array)?;
            number
        }
    };
    let cx = call.cx();
    cx.changed(count as u64);
    cx.notify(event, key);
    reply_unsigned(cx.reply(), number);
    Ok(())
}
