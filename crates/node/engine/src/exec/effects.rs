//! Writes of several slots, as commands of one key each.
//!
//! The proxy port lets one command change keys of several slots. The log must not have it so: a
//! slot that moves gets only its own writes, and a run on copies is applied at each key's owner.
//! A moved element is logged as its removal and its addition, and samples are logged one by one.
//! Any other such command is logged as the new values of the keys that it may have changed.

use crate::keys::db::Db;
use std::collections::BTreeSet;
use tessera_collections::{Digits, Element, End, List};
use tessera_dataset::{left_out, neutral_payload};
use tessera_peer::keys_of;
use tessera_rdb::Compression;
use tessera_slot::Slot;
use tessera_store::StringRef;
use tessera_table::{OwnedArgs, index};

type Write = (usize, Vec<Vec<u8>>);

fn write<'w>(db: usize, words: impl IntoIterator<Item = &'w [u8]>) -> Write {
    (db, words.into_iter().map(<[u8]>::to_vec).collect())
}

/// The writes that stand for a command that has just run in database `index`. `is_on_copies`: even
/// keys of one slot may have different owners.
pub(super) fn by_key(db: &mut Db<'_, '_>, (index, words): Write, is_on_copies: bool) -> Vec<Write> {
    let mut owned = OwnedArgs::default();
    words.iter().for_each(|word| owned.push(word));
    let args = owned.args();
    let Some((command, _)) = index::find(args) else { return vec![(index, words)] };
    let keys = keys_of(command, args, index);
    let are_apart = |pair: &[(usize, &[u8], bool)]| match is_on_copies {
        true => (pair[0].0, pair[0].1) != (pair[1].0, pair[1].1),
        false => Slot::of_key(pair[0].1) != Slot::of_key(pair[1].1),
    };
    if !keys.windows(2).any(are_apart) {
        return vec![(index, words)];
    }
    let end = |at: usize| if args.is(at, "left") { End::Left } else { End::Right };
    let (source, destination) = (args.at(1), args.get(2).unwrap_or_default());
    match command.name {
        "lmove" => moved(db, (source, end(3)), (destination, end(4))),
        "rpoplpush" => moved(db, (source, End::Right), (destination, End::Left)),
        "smove" => vec![
            write(index, [b"SREM", source, args.at(3)]),
            write(index, [b"SADD", destination, args.at(3)]),
        ],
        "ts.madd" => {
            let sample = |sample: &[Vec<u8>]| {
                write(index, std::iter::once(args.at(0)).chain(sample.iter().map(Vec::as_slice)))
            };
            words[1..].chunks(3).map(sample).collect()
        }
        _ => {
            let changed = keys.into_iter().filter(|(_, _, may_change)| *may_change);
            let changed: BTreeSet<_> = changed.map(|(db, key, _)| (db, key)).collect();
            changed.into_iter().flat_map(|(index, key)| by_value(db, index, key)).collect()
        }
    }
}

/// The writes of an element that stands at an end of `destination` now.
fn moved(
    db: &mut Db<'_, '_>,
    (source, from): (&[u8], End),
    (destination, to): (&[u8], End),
) -> Vec<Write> {
    let (index, found) = (db.index, db.peek_due(db.place(destination)));
    let list = found.as_ref().and_then(|found| found.collection::<List>());
    let list = list.expect("it has just got an element");
    let copy = |element: Element<'_>| element.text(&mut Digits::default()).to_vec();
    let element = list.with(if to == End::Left { 0 } else { -1 }, copy).unwrap_or_default();
    let pop: &[u8] = if from == End::Left { b"LPOP" } else { b"RPOP" };
    let push: &[u8] = if to == End::Left { b"LPUSH" } else { b"RPUSH" };
    vec![write(index, [pop, source]), write(index, [push, destination, &element])]
}

/// The writes that give a key its current value. Servers of every make read them.
fn by_value(db: &mut Db<'_, '_>, index: usize, key: &[u8]) -> Vec<Write> {
    let hash = db.keyspace.locate(key);
    let Some(entry) = db.locks.guard(hash.slot()).entry(index, key, hash) else {
        return vec![write(index, [b"UNLINK", key])];
    };
    let expiry = entry.expiry().map(|at| at.to_string());
    let Some(collection) = entry.any_collection() else {
        let mut digits = itoa::Buffer::new();
        let string = match entry.string().expect("it is no collection") {
            StringRef::Bytes(bytes) => bytes,
            StringRef::Integer(number) => digits.format(number).as_bytes(),
        };
        let until = expiry.iter().flat_map(|at| [b"PXAT", at.as_bytes()]);
        return vec![write(index, [b"SET", key, string].into_iter().chain(until))];
    };
    let payload = neutral_payload(&collection, Compression::Off.into());
    let until = expiry.as_deref().unwrap_or("0").as_bytes();
    let mut writes = vec![write(index, [b"RESTORE", key, until, &payload, b"REPLACE", b"ABSTTL"])];
    left_out(key, &collection, |words| writes.push(write(index, words.iter().copied())));
    writes
}
