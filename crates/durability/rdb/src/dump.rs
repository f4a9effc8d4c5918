//! The payload of DUMP and RESTORE: type, value, version (2 bytes, little-endian), checksum (8
//! bytes, little-endian) of everything before it.

use crate::crc::Crc64;
use crate::encoder::{Encode, Encoder, Options};
use crate::error::Error;
use crate::format::{Dialect, SourceVersion, ValueType, Version, VersionCheck, opcode};
use crate::input::Input;
use crate::module;
use crate::reader::Limits;
use crate::strings::{Compression, put_string};
use crate::value::{Value, parse_value};
use crate::writer::Checksum;

const CHECKSUM_LEN: usize = 8;
const FOOTER_LEN: usize = 2 + CHECKSUM_LEN;

/// The payload of a value. Its version is the oldest that has the value's type: 10, and so readable
/// by Redis 7.0 and everything later, if `options` ask for that and it can hold the value.
pub fn dump(value: impl Encode, options: impl Into<Options>) -> Vec<u8> {
    let options = options.into();
    let kind = value.value_type(options.version);
    let mut out = vec![kind.to_byte()];
    value.encode(&mut Encoder::new(&mut out, options));
    out.extend_from_slice(&kind.payload_version().to_le_bytes());
    let sum = Crc64::of(&out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}

/// A payload that is written piece by piece, as its value is too large to be written at once.
#[derive(Debug)]
pub struct DumpPieces {
    kind: ValueType,
    sum: Crc64,
}

impl DumpPieces {
    /// Appends the beginning of the payload of a value of this type.
    pub fn begin(kind: ValueType, out: &mut Vec<u8>) -> DumpPieces {
        let mut pieces = DumpPieces { kind, sum: Crc64::new() };
        pieces.put(out, |out| out.push(kind.to_byte()));
        pieces
    }

    /// Has a piece of the value appended.
    pub fn put(&mut self, out: &mut Vec<u8>, append: impl FnOnce(&mut Vec<u8>)) {
        let start = out.len();
        append(out);
        self.sum.update(&out[start..]);
    }

    /// Appends what stands behind the value.
    pub fn end(mut self, out: &mut Vec<u8>) {
        let version = self.kind.payload_version().to_le_bytes();
        self.put(out, |out| out.extend_from_slice(&version));
        out.extend_from_slice(&self.sum.value().to_le_bytes());
    }
}

/// A payload whose version is accepted and whose checksum is right: type and value may still be
/// anything.
#[derive(Clone, Copy, Debug)]
pub struct DumpBody<'a> {
    body: &'a [u8],
    version: SourceVersion,
}

impl<'a> DumpBody<'a> {
    /// Checks what stands at a payload's end: the version, and with [`Checksum::On`] the checksum.
    /// A checksum of 0 is wrong here, unlike in files, unless it is the true one.
    pub fn verify(payload: &'a [u8], checksum: Checksum) -> Result<DumpBody<'a>, Error> {
        DumpBody::verify_with(payload, checksum, VersionCheck::Strict)
    }

    /// As [`DumpBody::verify`], and the version is checked as is asked.
    pub fn verify_with(
        payload: &'a [u8],
        checksum: Checksum,
        check: VersionCheck,
    ) -> Result<DumpBody<'a>, Error> {
        let body_len = payload
            .len()
            .checked_sub(FOOTER_LEN)
            .ok_or(Error::Truncated { offset: payload.len() as u64 })?;
        let (summed, sum) = payload.split_at(payload.len() - CHECKSUM_LEN);
        let (body, version) = summed.split_at(body_len);
        let version =
            u16::from_le_bytes(version.try_into().expect("the footer's version is 2 bytes"));
        if checksum == Checksum::On {
            let stored = u64::from_le_bytes(sum.try_into().expect("the checksum is 8 bytes"));
            let computed = Crc64::of(summed);
            if stored != computed {
                return Err(Error::Checksum { computed, stored });
            }
        }
        Ok(DumpBody { body, version: SourceVersion::checked(version, check)? })
    }

    /// The payload's version.
    pub fn version(&self) -> SourceVersion {
        self.version
    }

    /// Whether Redis 7.0 and all later servers know its version and its type.
    pub fn is_neutral(&self) -> bool {
        let kind = self.body.first().and_then(|&byte| self.version.value_type(byte));
        self.version.number() <= Version::V10.number()
            && kind.is_some_and(|kind| kind.first_version() == Version::V10)
    }

    /// Reads the value.
    pub fn parse(&self, limits: Limits) -> Result<Value, Error> {
        let mut input = Input::of_bytes(self.body, limits.string);
        input.note_version(self.version);
        let dialect = self.version.dialect();
        let mut byte = input.byte()?;
        if (byte, dialect) == (opcode::KEY_META_OR_SLOT_IMPORT, Dialect::Redis) {
            module::skip_key_meta(&mut input)?;
            byte = input.byte()?;
        }
        let offset = input.offset() - 1;
        let kind = self.version.value_type(byte).ok_or(Error::UnknownOpcode { offset, byte })?;
        let value = parse_value(&mut input, kind)?.ok_or(Error::UnsupportedPayload { kind })?;
        if input.offset() != self.body.len() as u64 {
            return Err(input.corrupt("bytes after the value"));
        }
        Ok(value)
    }
}

/// The payload of FUNCTION DUMP: libraries of functions, each as in a file.
pub fn dump_functions(codes: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Vec::new();
    for code in codes {
        out.push(opcode::FUNCTION);
        put_string(&mut out, code, Compression::Off);
    }
    out.extend_from_slice(&Version::V10.number().to_le_bytes());
    let sum = Crc64::of(&out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}

impl DumpBody<'_> {
    /// The source texts of the libraries in a payload of FUNCTION DUMP.
    pub fn parse_functions(&self, limits: Limits) -> Result<Vec<Vec<u8>>, Error> {
        let mut input = Input::of_bytes(self.body, limits.string);
        let mut codes = Vec::new();
        while input.offset() < self.body.len() as u64 {
            match input.byte()? {
                opcode::FUNCTION => codes.push(input.string()?),
                opcode::FUNCTION_PRE_GA => {
                    return Err(input.corrupt("Pre-GA function format not supported"));
                }
                _ => return Err(input.corrupt("given type is not a function")),
            }
        }
        Ok(codes)
    }
}

/// Checks a payload and reads its value.
pub fn parse_dump(payload: &[u8], limits: Limits) -> Result<Value, Error> {
    DumpBody::verify(payload, Checksum::On)?.parse(limits)
}
