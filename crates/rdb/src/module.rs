//! Data of modules: read past, never understood.
//!
//! Sources: the RDB files of Redis 4.0 to 8.10; key metadata as public parsers of Redis 8.6's files
//! read it (librdb 93). Not verified against a server.

use std::io::Read;

use crate::error::Error;
use crate::format::module;
use crate::input::Input;

/// The most classes of metadata that a key has in Redis 8.6.
const CLASSES_MAX: u64 = 7;
/// Name, version and flags of a class, packed.
const CLASS_SPEC_LEN: usize = 4;

/// Reads past what a module has written beside the keys: the module's id; as a number with its
/// opcode, when it is to be loaded; the data.
pub(crate) fn skip_aux<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    input.plain_length()?;
    if input.plain_length()? != module::UINT {
        return Err(input.corrupt("data of a module that does not say when it is to be loaded"));
    }
    input.plain_length()?;
    skip_parts(input)
}

/// Reads past what modules know about the key that follows: a count, then for each class of
/// metadata its specification and the data.
pub(crate) fn skip_key_meta<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    let classes = input.plain_length()?;
    if classes > CLASSES_MAX {
        return Err(input.corrupt("a key with more classes of metadata than there can be"));
    }
    for _ in 0..classes {
        input.skip(CLASS_SPEC_LEN as u64)?;
        skip_parts(input)?;
    }
    Ok(())
}

/// Reads past a module's data, up to its end mark.
pub(crate) fn skip_parts<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    loop {
        match input.plain_length()? {
            module::EOF => return Ok(()),
            module::SINT | module::UINT => drop(input.plain_length()?),
            module::FLOAT => input.skip(size_of::<f32>() as u64)?,
            module::DOUBLE => input.skip(size_of::<f64>() as u64)?,
            module::STRING => input.skip_string()?,
            _ => return Err(input.corrupt("data of a module in an unknown form")),
        }
    }
}
