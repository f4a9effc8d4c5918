//! Reading a key for an index. The values are copied, so that the slot is locked only briefly.

use tessera_collections::Hash;
use tessera_collections::module::Module;
use tessera_datatype::value_of;
use tessera_engine::Engine;
use tessera_index::{KeyType, Record, Value};
use tessera_json::Document;
use tessera_slot::Millis;
use tessera_store::Entry;

/// A hash of up to so many fields is read again when any of them expires, since that may be its
/// last one. A larger one is deleted when its last field is.
const SMALL_HASH: usize = 128;

/// A key cannot be read now: its slot stays locked, or it may have a tentative write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unreadable;

/// The type and the fields that are wanted of a key.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) key_type: KeyType,
    /// The fields of a hash; `None`: all.
    pub(super) fields: Option<&'a [Vec<u8>]>,
}

/// The value of a key; `None`: it is missing, expired or of another type.
pub(super) fn read(
    engine: &Engine,
    thread: usize,
    key: &[u8],
    wanted: Wanted<'_>,
) -> Result<Option<Record>, Unreadable> {
    let hash = engine.keyspace.locate(key);
    let mut global = engine.keyspace.enter(thread);
    let guard = global.lock_or_yield(hash.slot()).ok_or(Unreadable)?;
    if engine.transactions.may_be_tentative(hash.slot(), key) {
        return Err(Unreadable);
    }
    Ok(guard.entry(0, key, hash).and_then(|entry| record_of(&entry, wanted, engine.host().now())))
}

fn record_of(entry: &Entry, wanted: Wanted<'_>, now: Millis) -> Option<Record> {
    let mut deadline = entry.expiry().map(|at| at.0);
    if deadline.is_some_and(|at| at <= now.0) {
        return None;
    }
    if wanted.key_type == KeyType::Json {
        let document = value_of::<Document>(&*entry.collection::<Module>()?)?.clone();
        return Some(Record { value: Value::Json(document), deadline });
    }
    let hash = entry.collection::<Hash>()?;
    let mut note_expiry = |at: Option<u64>| deadline = deadline.into_iter().chain(at).min();
    let mut pairs = Vec::new();
    match wanted.fields {
        None => hash.for_each(now.0, |it| pairs.push((it.name.to_vec(), it.value.to_vec()))),
        Some(fields) => {
            let pair = |name: &Vec<u8>| Some((name.clone(), hash.get(name, now.0)?.to_vec()));
            pairs.extend(fields.iter().filter_map(pair));
        }
    }
    if hash.is_aging() {
        match hash.live_len(now.0) {
            0 => return None,
            1..=SMALL_HASH => hash.for_each(now.0, |field| note_expiry(field.expiry)),
            _ => pairs.iter().for_each(|(name, _)| note_expiry(hash.expiry(name, now.0).flatten())),
        }
    }
    Some(Record { value: Value::Hash(pairs), deadline })
}
