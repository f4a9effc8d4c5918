//! Hashes: a listpack, or field by field; with expiries where some fields have one.

use super::{Refused, listpack, put_element};
use tessera_collections::{
    Collection, Corrupt, Digits, Element, FieldRef, Hash, HashLimits, Listpack, ListpackIter,
};
use tessera_rdb::value::{Hash as RdbHash, Strings};
use tessera_rdb::{Encoder, ValueType, Version};
use tessera_slot::Millis;

/// At this time all fields are there.
const ALL: u64 = 0;

/// The latest expiry of a field that Redis reads, Unix ms: 48 bits.
const LATEST_IN_REDIS: u64 = (1 << 48) - 1;

pub(super) fn value_type(hash: &Hash, version: Version) -> ValueType {
    match hash {
        Hash::Packed(_) | Hash::Shared(_) => ValueType::HashListpack,
        Hash::Table(_) => table_type(hash.is_aging(), version),
    }
}

/// The type of a hash that is no listpack.
pub(super) fn table_type(is_aging: bool, version: Version) -> ValueType {
    match (is_aging, version) {
        (false, _) => ValueType::Hash,
        (true, Version::V12) => ValueType::HashExpiry,
        (true, _) => ValueType::HashValkeyExpiry,
    }
}

pub(super) fn encode(hash: &Hash, encoder: &mut Encoder<'_>) {
    if let Some(listpack) = hash.as_listpack() {
        return encoder.string(listpack.as_bytes());
    }
    let (mut earliest, value_type) = (0, value_type(hash, encoder.version()));
    if value_type == ValueType::HashExpiry {
        earliest = u64::MAX;
        hash.for_each(ALL, |field| earliest = earliest.min(field.expiry.unwrap_or(u64::MAX)));
        earliest = earliest.min(LATEST_IN_REDIS);
    }
    put_start(value_type, earliest, hash.len() as u64, encoder);
    hash.for_each(ALL, |field| put_field(value_type, earliest, field, encoder));
}

/// Appends what stands before the fields. `earliest`: what the times of Redis' form count from,
/// Unix ms. No field may expire before it.
pub(super) fn put_start(
    value_type: ValueType,
    earliest: u64,
    count: u64,
    encoder: &mut Encoder<'_>,
) {
    if value_type == ValueType::HashExpiry {
        encoder.time(Some(Millis(earliest)));
    }
    encoder.length(count);
}

/// Appends a field. In Redis' form its expiry comes first: 0 is never, else it is one more than
/// what it is later than the earliest.
pub(super) fn put_field(
    value_type: ValueType,
    earliest: u64,
    field: FieldRef<'_>,
    encoder: &mut Encoder<'_>,
) {
    if value_type == ValueType::HashExpiry {
        let later = |at: u64| at.min(LATEST_IN_REDIS).saturating_sub(earliest) + 1;
        encoder.length(field.expiry.map_or(0, later));
    }
    put_element(encoder, field.name);
    put_element(encoder, field.value);
    if value_type == ValueType::HashValkeyExpiry {
        encoder.time(field.expiry.map(Millis));
    }
}

pub(super) fn take_in(hash: RdbHash, limits: HashLimits) -> Result<Hash, Refused> {
    match hash {
        RdbHash::Fields { texts, expiries } => finish(of_fields(texts, &expiries, limits)),
        RdbHash::Listpack(bytes) => of_listpack(&bytes, limits),
        RdbHash::ExpiringListpack { listpack: bytes, .. } => {
            finish(of_triples(&listpack(&bytes)?, limits))
        }
    }
}

pub(super) fn of_listpack(bytes: &[u8], limits: HashLimits) -> Result<Hash, Refused> {
    finish(Hash::from_listpack(listpack(bytes)?, limits))
}

fn finish(hash: Result<Hash, Corrupt>) -> Result<Hash, Refused> {
    let hash =
        hash.map_err(|Corrupt| Refused::Corrupt("a hash with a field twice, or without a value"))?;
    if hash.is_empty() { Err(Refused::Empty) } else { Ok(hash) }
}

fn of_fields(
    texts: Strings,
    expiries: &[Option<Millis>],
    limits: HashLimits,
) -> Result<Hash, Corrupt> {
    let mut hash = Hash::new();
    hash.expect(texts.len() / 2, texts.iter(), limits);
    let (mut texts, mut expiries) = (texts.into_reader(), expiries.iter());
    // A reader lends one string at a time.
    let mut name = Vec::new();
    while let Some(text) = texts.next_string() {
        name.clear();
        name.extend_from_slice(text);
        let value = texts.next_string().ok_or(Corrupt)?;
        let expiry = expiries.next().copied().flatten();
        // At the time 0 all fields are there: what expired then expired a moment later.
        hash.add(&name, value, expiry.map(|at| at.0.max(ALL + 1)), limits)?;
    }
    Ok(hash)
}

/// Redis 7.4's listpack: name, value, expiry in Unix ms (0: never), name …
fn of_triples(listpack: &Listpack, limits: HashLimits) -> Result<Hash, Corrupt> {
    let mut hash = Hash::new();
    let mut elements: ListpackIter<'_> = listpack.iter();
    while let Some(name) = elements.next() {
        let value = elements.next().ok_or(Corrupt)?;
        let expiry = match elements.next() {
            Some(Element::Integer(0)) => None,
            Some(Element::Integer(at)) => Some(u64::try_from(at).map_err(|_| Corrupt)?),
            _ => return Err(Corrupt),
        };
        let mut digits = [Digits::default(), Digits::default()];
        let [first, second] = &mut digits;
        hash.add(name.text(first), value.text(second), expiry, limits)?;
    }
    Ok(hash)
}
