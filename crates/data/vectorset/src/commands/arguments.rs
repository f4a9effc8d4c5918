//! The arguments that several commands share.

use std::ops::RangeInclusive;
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::Error;
use tessera_datatype::words::{Words, is};
use tessera_vector::SharedIndex;

pub(super) const INVALID_VECTOR: Error = Error::new("ERR invalid vector specification");

/// An integer within `range`.
pub(super) fn number(argument: &[u8], range: RangeInclusive<usize>) -> Option<usize> {
    usize::try_from(canonical_integer(argument)?).ok().filter(|number| range.contains(number))
}

/// The value of an EF option.
pub(super) fn ef(argument: &[u8]) -> Result<usize, Error> {
    number(argument, 1..=1_000_000).ok_or(Error::new("ERR invalid EF"))
}

/// Takes `FP32 blob` or `VALUES count value ...` from the start of `rest`.
pub(super) fn take_vector(rest: &mut Words<'_>) -> Option<Vec<f32>> {
    let dimensions = 1..=SharedIndex::MAX_DIMENSION;
    let &[format, first] = rest.next_many(2)? else { return None };
    if is(format, "FP32") {
        let (components, []) = first.as_chunks() else { return None };
        let components = Some(components).filter(|it| dimensions.contains(&it.len()))?;
        return Some(components.iter().map(|&bytes| f32::from_le_bytes(bytes)).collect());
    }
    if !is(format, "VALUES") {
        return None;
    }
    let values = rest.next_many(number(first, dimensions)?)?;
    let mut components = Vec::with_capacity(values.len());
    for value in values {
        components.push(parse_double(value)? as f32);
    }
    Some(components)
}

pub(super) fn dimension_mismatch(got: usize, expected: usize) -> Error {
    format!("ERR Vector dimension mismatch - got {got} but set has {expected}").into()
}

pub(super) fn input_mismatch(got: usize, expected: usize) -> Error {
    let sizes = format!("got {got} but projection expects {expected}");
    format!("ERR Input dimension mismatch for projection - {sizes}").into()
}
