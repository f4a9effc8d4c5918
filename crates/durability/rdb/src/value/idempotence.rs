//! A stream's records of idempotent producers.
//!
//! Redis 8.6 has them at the end of the types 26 and 27: the retention in seconds and in records,
//! each producer with its messages and their entries, and two counters. Older servers refuse these
//! types. So the same bytes are written here where such servers pass over them:
//!
//! - In snapshots and payloads they are the auxiliary field [`NAME`], directly behind the stream.
//!   RESTORE of Redis and Valkey does not look behind the value.
//! - As a command they are a *note*: `XACK key <NAME and the bytes> 0-0`. The stream has no such
//!   group, so other servers do nothing.

use std::io::Read;

use tessera_collections::{Idempotence, Retention, StreamId};

use crate::encode::encode_aux;
use crate::encoder::{Encoder, Options};
use crate::error::Error;
use crate::format::opcode;
use crate::input::Input;
use crate::strings::Compression;

const NAME: &[u8] = b"tessera-idmp";

/// Reads the records. `None`: they say nothing that a new stream would not say.
pub(super) fn parse<R: Read>(input: &mut Input<R>) -> Result<Option<Idempotence>, Error> {
    Ok(Some(parse_any(input)?).filter(|read| *read != Idempotence::new(Retention::DEFAULT)))
}

fn parse_any<R: Read>(input: &mut Input<R>) -> Result<Idempotence, Error> {
    let (seconds, records) = (input.plain_length()?, input.plain_length()?);
    if !Retention::SECONDS.contains(&seconds) || !Retention::RECORDS.contains(&records) {
        return Err(input.corrupt("a retention of a stream's producers that is out of range"));
    }
    let mut read = Idempotence::new(Retention { seconds, records });
    for _ in 0..input.plain_length()? {
        let producer = input.string()?;
        for _ in 0..input.plain_length()? {
            let message = input.string()?;
            let entry = StreamId { ms: input.plain_length()?, seq: input.plain_length()? };
            read.record(&producer, &message, entry);
        }
    }
    (read.added, read.duplicates) = (input.plain_length()?, input.plain_length()?);
    Ok(read)
}

/// Reads the auxiliary field, if it comes next.
pub(super) fn parse_field<R: Read>(input: &mut Input<R>) -> Result<Option<Idempotence>, Error> {
    if !input.skip_if(&[&[opcode::AUX, NAME.len() as u8], NAME].concat())? {
        return Ok(None);
    }
    let read = of_bytes(&input.string()?);
    read.map(Some).ok_or_else(|| input.corrupt("records of a stream's producers that are none"))
}

fn of_bytes(bytes: &[u8]) -> Option<Idempotence> {
    let mut input = Input::of_bytes(bytes, bytes.len() as u64);
    parse_any(&mut input).ok().filter(|_| input.offset() == bytes.len() as u64)
}

fn append(out: &mut Vec<u8>, idempotence: &Idempotence) {
    let mut encoder = Encoder::new(out, Compression::Off.into());
    encoder.length(idempotence.retention().seconds);
    encoder.length(idempotence.retention().records);
    encoder.length(idempotence.producers().len() as u64);
    for (producer, records) in idempotence.producers() {
        encoder.string(producer);
        encoder.length(records.len() as u64);
        for (message, entry) in records {
            encoder.string(message);
            encoder.id(entry);
        }
    }
    encoder.length(idempotence.added);
    encoder.length(idempotence.duplicates);
}

/// Appends the auxiliary field.
pub(crate) fn encode_field(out: &mut Vec<u8>, idempotence: &Idempotence, options: Options) {
    let mut bytes = Vec::new();
    append(&mut bytes, idempotence);
    encode_aux(out, NAME, &bytes, options);
}

/// The command that merges `change` into the records of a stream here, and does nothing elsewhere.
pub fn idempotence_note(key: &[u8], change: &Idempotence) -> Vec<Vec<u8>> {
    let mut group = NAME.to_vec();
    append(&mut group, change);
    vec![b"XACK".to_vec(), key.to_vec(), group, b"0-0".to_vec()]
}

/// The change that the group's name in an XACK stands for, if the command is a note.
pub fn parse_idempotence_note(group: &[u8]) -> Option<Idempotence> {
    of_bytes(group.strip_prefix(NAME)?)
}
