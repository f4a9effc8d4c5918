//! Hashes whose fields expire, in forms that both Redis and Valkey read.
//!
//! Each of them has an RDB type of its own for such a hash, and refuses the other's. Both know
//! HPEXPIREAT. So wherever commands can follow, the times go into commands. So do the records of
//! a stream's producers.

use crate::load::LONGEST_STRING;
use crate::value::WithoutProducers;
use crate::value::{CollectionPayload, put_element};
use crate::{LoadError, Observer, Progress, TranslateError};
use std::io::{Read, Result as IoResult};
use tessera_collections::{AnyCollection, Collection, Digits, Hash};
use tessera_rdb::value::idempotence_note;
use tessera_rdb::{
    Checksum, Encode, Encoder, Item, Limits, Options, Reader, ValueType, Version, Writer,
};

/// At this time all fields are there. The replication log says when they go.
const ALL: u64 = 0;
/// Bytes that are collected before they are written.
const PORTION: usize = 256 << 10;

/// A hash without the times of its fields.
struct Timeless<'a>(&'a Hash);

impl Encode for Timeless<'_> {
    fn value_type(&self, _: Version) -> ValueType {
        ValueType::Hash
    }

    fn encode(&self, encoder: &mut Encoder<'_>) {
        encoder.length(self.0.len() as u64);
        self.0.for_each(ALL, |field| {
            put_element(encoder, field.name);
            put_element(encoder, field.value);
        });
    }
}

/// The payload for RESTORE of a collection. [`left_out`] gives what it leaves out.
pub fn neutral_payload(collection: &AnyCollection, options: Options) -> Vec<u8> {
    match collection {
        AnyCollection::Hash(hash) if hash.is_aging() => tessera_rdb::dump(Timeless(hash), options),
        AnyCollection::Stream(stream) => tessera_rdb::dump(WithoutProducers(stream), options),
        _ => tessera_rdb::dump(CollectionPayload(collection), options),
    }
}

/// Gives `put` the commands that set the times of a hash's fields, or the records of a stream's
/// producers.
pub fn left_out(key: &[u8], collection: &AnyCollection, mut put: impl FnMut(&[&[u8]])) {
    if let AnyCollection::Stream(stream) = collection
        && let Some(idempotence) = &stream.idempotence
    {
        put(&idempotence_note(key, idempotence).iter().map(Vec::as_slice).collect::<Vec<_>>());
    }
    let AnyCollection::Hash(hash) = collection else { return };
    if !hash.is_aging() {
        return;
    }
    hash.for_each(ALL, |field| {
        if let Some(at) = field.expiry {
            let (mut digits, at) = (Digits::default(), at.to_string());
            let name = field.name.text(&mut digits);
            put(&[b"HPEXPIREAT", key, at.as_bytes(), b"FIELDS", b"1", name]);
        }
    });
}

/// Divides a snapshot into two. `aging` gets the hashes whose fields expire, and `plain` gets all
/// else as RDB 10. The snapshot is RDB 80, with no other types that are newer than 10. `input` and
/// `again` both read it from its beginning.
///
/// # Errors
/// [`TranslateError`]. What was written is of no use then.
pub fn split_aging(
    (input, mut again): (impl Read, impl Read),
    plain: &mut dyn FnMut(&[u8]) -> IoResult<()>,
    aging: &mut dyn FnMut(&[u8]) -> IoResult<()>,
    observer: &mut impl Observer,
) -> Result<(), TranslateError> {
    let limits = Limits { string: LONGEST_STRING };
    let mut reader = Reader::new(input, limits).map_err(LoadError::from)?;
    let mut plain = Half::new(Version::V10, plain)?;
    let mut aging = Half::new(Version::V80, aging)?;
    let mut bytes = vec![0; reader.offset() as usize];
    again.read_exact(&mut bytes)?;
    loop {
        let start = reader.offset();
        let item = reader.next_part().map_err(LoadError::from)?;
        let (is_plain, is_aging) = match item {
            Item::End => return Ok(plain.finish().and_then(|()| aging.finish())?),
            Item::SelectDb(_) => (true, true),
            Item::Entry(_) if reader.value_type() == ValueType::HashValkeyExpiry => (false, true),
            _ => (true, false),
        };
        for at in (start..reader.offset()).step_by(PORTION) {
            bytes.resize(PORTION.min((reader.offset() - at) as usize), 0);
            again.read_exact(&mut bytes)?;
            if is_plain {
                plain.put(&bytes)?;
            }
            if is_aging {
                aging.put(&bytes)?;
            }
        }
        if observer.progress(Progress { bytes: reader.offset(), keys: 0, expired: 0 }).is_break() {
            return Err(LoadError::Stopped.into());
        }
    }
}

/// One of the two snapshots.
struct Half<'a> {
    writer: Writer<Vec<u8>>,
    write: &'a mut dyn FnMut(&[u8]) -> IoResult<()>,
}

impl<'a> Half<'a> {
    fn new(version: Version, write: &'a mut dyn FnMut(&[u8]) -> IoResult<()>) -> IoResult<Self> {
        Ok(Half { writer: Writer::new(Vec::new(), version, Checksum::On)?, write })
    }

    fn put(&mut self, bytes: &[u8]) -> IoResult<()> {
        self.writer.entries(bytes)?;
        if self.writer.get_mut().len() >= PORTION {
            (self.write)(self.writer.get_mut())?;
            self.writer.get_mut().clear();
        }
        Ok(())
    }

    fn finish(self) -> IoResult<()> {
        (self.write)(&self.writer.finish()?)
    }
}
