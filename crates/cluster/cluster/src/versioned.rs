//! The encoding of the binary records and messages of autopilot and the shared settings.
//!
//! ```text
//! body | writer's version | oldest version that may read it | count | (tag | length | bytes)...
//! ```
//!
//! All parts use postcard, which has no field names, so the types in a body must never change. New
//! content goes into a tagged field, which older readers skip. Version 1 (release 0.3.0) writes
//! only the body, and ignores the bytes after it.
//!
//! docs/internals/protocols.md has the rules for adding a field.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version that this release writes.
const VERSION: u32 = 2;
/// Every version may act on what this one writes.
const OLDEST_READER: u32 = 1;

/// The tagged fields after a body. Each kind of body has its own tags.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Fields(Vec<(u32, Vec<u8>)>);

impl Fields {
    pub(crate) fn push(&mut self, tag: u32, value: &impl Serialize) {
        self.0.push((tag, postcard::to_vec(value).expect("a vector has room")));
    }

    /// The value of an optional field; `None` if it is missing or does not decode.
    pub(crate) fn get<T: DeserializeOwned>(&self, tag: u32) -> Option<T> {
        let (_, bytes) = self.0.iter().find(|field| field.0 == tag)?;
        postcard::from_bytes(bytes).ok()
    }
}

/// Why a record or a message cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unreadable {
    /// It does not decode, or has impossible values.
    #[error("it is damaged, or from a newer release")]
    Malformed,
    /// Its writer requires a reader of at least this version.
    #[error("it needs a newer release (format {0}; this node reads up to {VERSION})")]
    Newer(u32),
}

pub(crate) fn encode(body: &impl Serialize) -> Vec<u8> {
    encode_with_fields(body, &Fields::default())
}

pub(crate) fn encode_with_fields(body: &impl Serialize, fields: &Fields) -> Vec<u8> {
    postcard::to_vec(&(body, VERSION, OLDEST_READER, fields)).expect("a vector has room")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unreadable> {
    decode_with_fields(bytes).map(|(body, _)| body)
}

pub(crate) fn decode_with_fields<T: DeserializeOwned>(
    bytes: &[u8],
) -> Result<(T, Fields), Unreadable> {
    let (body, rest) = take(bytes)?;
    if rest.is_empty() {
        return Ok((body, Fields::default()));
    }
    let ([_writer, oldest_reader], rest) = take::<[u32; 2]>(rest)?;
    if oldest_reader > VERSION {
        return Err(Unreadable::Newer(oldest_reader));
    }
    match take(rest)? {
        (fields, []) => Ok((body, fields)),
        _ => Err(Unreadable::Malformed),
    }
}

fn take<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), Unreadable> {
    postcard::take_from_bytes(bytes).map_err(|_| Unreadable::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_decoder_of_version_1_reads_what_this_version_writes() {
        let bytes = encode_with_fields(&7u8, &Fields(vec![(5, vec![b'x'])]));
        assert_eq!(bytes, [7, 2, 1, 1, 5, 1, b'x']);
        assert_eq!(postcard::from_bytes(&bytes), Ok(7u8));
    }

    #[test]
    fn other_versions_are_read_unless_their_writer_forbids_it() {
        let cases: [(&[u8], _); 7] = [
            (&[7], Ok(7u8)),
            (&[7, 9, 2, 1, 5, 1, b'x'], Ok(7)),
            (&[7, 9, 3, 0xFF], Err(Unreadable::Newer(3))),
            (&[], Err(Unreadable::Malformed)),
            (&[7, 2], Err(Unreadable::Malformed)),
            (&[7, 2, 1, 1, 5, 2, b'x'], Err(Unreadable::Malformed)),
            (&[7, 2, 1, 0, 0], Err(Unreadable::Malformed)),
        ];
        for (bytes, expected) in cases {
            assert_eq!(decode(bytes), expected, "{bytes:?}");
        }
    }
}
