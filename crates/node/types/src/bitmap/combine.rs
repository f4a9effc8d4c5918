//! BITOP: bitmaps combined into another.

use super::{BITMAP, WRITE};
use crate::string::{string_of, text};
use tessera_bits::words::{and, not, or, xor, zip};
use tessera_collections::Kind;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_store::{Found, Lookup, NewValue, Value};
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const BITOP: CommandEntry = CommandEntry::new("bitop", -4, bitop)
    .flags(WRITE)
    .keys(2, -1, 1)
    .uses(&[KeyUse::OW_UPDATE, KeyUse::RO_ACCESS])
    .doc(
        BITMAP,
        "2.6.0",
        "O(N) for N bytes in total",
        "Combines strings bit by bit and stores the result.",
        "<AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE> destkey key [key ...]",
    );

/// Bytes of the result that are made at once from all sources: they stay in the first-level cache
/// meanwhile.
const BLOCK: usize = 16 << 10;
/// The first argument that is a source.
const FIRST_SOURCE: usize = 3;
/// Up to this length the result is kept with its key in one allocation, if it fits there.
const SHORT: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// The bits of the first source that no other has.
    Diff,
    /// The bits of any other source that the first has not.
    Diff1,
    /// The bits of the first source that another has too.
    AndOr,
    /// The bits that exactly one source has.
    One,
}

impl Operation {
    fn parse(args: Args<'_>) -> Result<Operation, Fail> {
        let words = [
            ("and", Operation::And),
            ("or", Operation::Or),
            ("xor", Operation::Xor),
            ("not", Operation::Not),
            ("diff", Operation::Diff),
            ("diff1", Operation::Diff1),
            ("andor", Operation::AndOr),
            ("one", Operation::One),
        ];
        let found = words.into_iter().find(|(word, _)| args.is(1, word));
        let (word, operation) = found.ok_or(Fail::Syntax)?;
        if operation == Operation::Not && args.len() != FIRST_SOURCE + 1 {
            return Err(Fail::text("ERR BITOP NOT must be called with a single source key."));
        }
        let needs_two = matches!(operation, Operation::Diff | Operation::Diff1 | Operation::AndOr);
        if needs_two && args.len() == FIRST_SOURCE + 1 {
            let name = word.to_ascii_uppercase();
            let text = format!("ERR BITOP {name} must be called with at least two source keys.");
            return Err(Fail::text(text));
        }
        Ok(operation)
    }

    /// Whether it came with Redis 8.2. These need a second block, and replicas get their result.
    fn is_new(self) -> bool {
        !matches!(self, Operation::And | Operation::Or | Operation::Xor | Operation::Not)
    }

    /// Takes source number `at` in; `result` is at least as long. `aside` is empty at first. It
    /// collects the bits of the other sources, or for ONE those that were met twice.
    fn take(self, at: usize, result: &mut [u8], aside: &mut Vec<u8>, source: &[u8]) {
        if self.is_new() {
            aside.resize(result.len(), 0);
        }
        match self {
            _ if at == 0 => result[..source.len()].copy_from_slice(source),
            Operation::And => and(result, source),
            Operation::Or => or(result, source),
            Operation::Xor => xor(result, source),
            Operation::Not => unreachable!("NOT has one source"),
            Operation::Diff | Operation::Diff1 | Operation::AndOr => or(aside, source),
            Operation::One => {
                let both = result.iter().zip(source).map(|(seen, new)| seen & new);
                aside.iter_mut().zip(both).for_each(|(twice, both)| *twice |= both);
                or(result, source);
            }
        }
    }

    /// All sources of a block are in.
    fn finish(self, result: &mut [u8], aside: &[u8]) {
        match self {
            Operation::And | Operation::Or | Operation::Xor => {}
            Operation::Not => not(result),
            Operation::Diff | Operation::One => zip(result, aside, |bits, aside| bits & !aside),
            Operation::Diff1 => zip(result, aside, |first, others| others & !first),
            Operation::AndOr => and(result, aside),
        }
    }
}

fn combine(db: &mut Db<'_, '_>, args: Args<'_>, operation: Operation) -> Result<Vec<u8>, Fail> {
    let (mut result, mut aside) = (first_block(db, args, operation)?, Vec::new());
    for (number, block) in result.chunks_mut(BLOCK).enumerate().skip(1) {
        let (start, end) = (number * BLOCK, number * BLOCK + block.len());
        aside.clear();
        for (at, key) in args.from(FIRST_SOURCE).enumerate() {
            let found = db.peek(db.key(key, at + 1));
            with_source(found, |source| {
                let part = &source[start.min(source.len())..end.min(source.len())];
                operation.take(at, block, &mut aside, part);
            })?;
        }
        operation.finish(block, &aside);
    }
    Ok(result)
}

/// The result as far as its first block, which is nearly always all of it, followed by zeros up to
/// its length. Counts hits and misses.
fn first_block(db: &mut Db<'_, '_>, args: Args<'_>, operation: Operation) -> Result<Vec<u8>, Fail> {
    let (mut result, mut aside, mut len) = (Vec::new(), Vec::new(), 0);
    for (at, key) in args.from(FIRST_SOURCE).enumerate() {
        let found = db.read(db.key(key, at + 1));
        with_source(found, |source| {
            len = len.max(source.len());
            let part = &source[..source.len().min(BLOCK)];
            result.resize(part.len().max(result.len()), 0);
            operation.take(at, &mut result, &mut aside, part);
        })?;
    }
    operation.finish(&mut result, &aside);
    result.resize(len, 0);
    Ok(result)
}

/// The bytes of a source; a missing one has none.
fn with_source(found: Option<Found<'_, '_>>, take: impl FnOnce(&[u8])) -> Done {
    match &found {
        Some(found) => take(text(string_of(&found.entry())?, &mut itoa::Buffer::new())),
        None => take(&[]),
    }
    Ok(())
}

pub(super) fn bitop(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let operation = Operation::parse(args)?;
    let result = combine(db, args, operation)?;
    let len = result.len();
    let (destination, access) = (db.key(args.at(2), 0), db.access());
    if operation.is_new() {
        let key = args.at(2).to_vec();
        cx.propagate_instead(|| match len {
            0 => vec![b"DEL".to_vec(), key],
            _ => vec![b"SET".to_vec(), key, result.clone()],
        });
    }
    if len > 0 {
        let value = match len {
            ..=SHORT => Value::Bytes(result.into(), true),
            _ => Value::Boxed(result.into()),
        };
        let old = tessera_engine::keys::db::store(
            db.lookup(destination),
            NewValue::Owned(value),
            None,
            access,
        );
        cx.changed(1);
        cx.notify_stored(args.at(2), old, Kind::String);
        cx.notify(EventClass::String, "set", args.at(2));
    } else if let Lookup::Found(found) = db.lookup(destination) {
        found.delete();
        cx.changed(1);
        cx.notify(EventClass::Generic, "del", args.at(2));
    }
    cx.reply.integer(len as i64);
    Ok(())
}
