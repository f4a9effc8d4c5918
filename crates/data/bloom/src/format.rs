//! A filter in RDB, and in the chunks of BF.SCANDUMP. Both layouts are Redis'.
//!
//! The first chunk is a header of little-endian numbers without padding:
//!
//! ```text
//! items (8) | layers (4) | options (4) | expansion (4)
//! each layer: bytes (8) | bits (8) | items (8) | error (8) | bits per item (8) | hashes (4) |
//!             capacity (8) | power (1)
//! ```
//!
//! The other chunks are the bitmaps. A cursor is 1 more than an offset into all of them.

use crate::bitmap::Bitmap;
use crate::filter::{Filter, Layer, MOST_BYTES, MOST_LAYERS, Options, hashes_for};
use tessera_collections::module::{Item, Items, Text};

const DAMAGED: &str = "a Bloom filter whose numbers do not fit together";
const TOO_LARGE: &str = "a Bloom filter of more than 3 GiB";

pub(crate) fn save(filter: &Filter, put: &mut dyn FnMut(Item<'_>)) {
    let (layers, options) = (filter.layers.len() as u64, filter.options.bits().into());
    for number in [filter.items(), layers, options, filter.expansion.into()] {
        put(Item::Unsigned(number));
    }
    for layer in &filter.layers {
        put(Item::Unsigned(layer.capacity));
        put(Item::Double(layer.error));
        put(Item::Unsigned(layer.hashes.into()));
        put(Item::Double(layer.bits_per_item));
        put(Item::Unsigned(layer.bits()));
        put(Item::Unsigned(layer.power.into()));
        put(layer.bitmap.to_item());
        put(Item::Unsigned(layer.items));
    }
}

pub(crate) fn load(items: &mut Items) -> Result<Filter, &'static str> {
    let (total, count) = (items.unsigned()?, items.unsigned()?);
    let (options, expansion) = (narrow(items.unsigned()?)?, narrow(items.unsigned()?)?);
    let mut filter = begin(count, options, expansion)?;
    for _ in 0..count {
        let (capacity, error) = (items.unsigned()?, items.double()?);
        let (hashes, bits_per_item) = (narrow(items.unsigned()?)?, items.double()?);
        let (bits, power) = (items.unsigned()?, narrow(items.unsigned()?)?);
        let bitmap = match items.text()? {
            Text::Whole(bytes) => Bitmap::of(bytes),
            Text::Long(text) => Bitmap::of_pieces(text),
        };
        let items = items.unsigned()?;
        let layer = Layer { bitmap, hashes, power, items, capacity, error, bits_per_item };
        add(&mut filter, layer, bits)?;
    }
    if filter.items() == total { Ok(filter) } else { Err(DAMAGED) }
}

fn narrow<T: TryFrom<u64>>(number: u64) -> Result<T, &'static str> {
    T::try_from(number).map_err(|_| DAMAGED)
}

/// A filter that is to get `count` layers.
fn begin(count: u64, options: u32, expansion: u32) -> Result<Filter, &'static str> {
    let options = Options::from_bits(options).filter(|_| (1..=MOST_LAYERS as u64).contains(&count));
    Ok(Filter {
        options: options.ok_or(DAMAGED)?,
        layers: Vec::with_capacity(count as usize),
        expansion,
    })
}

/// Checks a layer that is said to have so many bits, and adds it.
fn add(filter: &mut Filter, layer: Layer, bits: u64) -> Result<(), &'static str> {
    // Early versions wrote 0 for the bits of a layer whose size is a power of two.
    let is_sound = (bits == layer.bits() || bits == 0 && layer.power > 0)
        && layer.bits().checked_ilog2().is_some_and(|most| u32::from(layer.power) <= most)
        && layer.error > 0.0
        && layer.error < 1.0
        && layer.hashes == hashes_for(layer.bits_per_item)
        && (1..=MOST_LAYERS as u32).contains(&layer.hashes);
    filter.layers.push(layer);
    match () {
        () if !is_sound => Err(DAMAGED),
        () if filter.bytes() > MOST_BYTES => Err(TOO_LARGE),
        () => Ok(()),
    }
}

/// The first chunk.
pub fn header(filter: &Filter) -> Vec<u8> {
    let mut out = filter.items().to_le_bytes().to_vec();
    for number in [filter.layers.len() as u32, filter.options.bits(), filter.expansion] {
        out.extend(number.to_le_bytes());
    }
    for layer in &filter.layers {
        let (error, bits_per_item) = (layer.error.to_bits(), layer.bits_per_item.to_bits());
        for number in [layer.bits() / 8, layer.bits(), layer.items, error, bits_per_item] {
            out.extend(number.to_le_bytes());
        }
        out.extend(layer.hashes.to_le_bytes());
        out.extend(layer.capacity.to_le_bytes());
        out.push(layer.power);
    }
    out
}

/// Takes a number of so many bytes off the front.
fn take(bytes: &mut &[u8], len: usize) -> Result<u64, &'static str> {
    let number = bytes.split_off(..len).ok_or(DAMAGED)?;
    Ok(number.iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte)))
}

/// The filter of a first chunk, without its bits.
///
/// # Errors
/// The fault of the chunk.
pub fn of_header(mut header: &[u8]) -> Result<Filter, &'static str> {
    let mut next = |len| take(&mut header, len);
    let (total, count) = (next(8)?, next(4)?);
    let mut filter = begin(count, next(4)? as u32, next(4)? as u32)?;
    for _ in 0..count {
        let (bytes, bits, items) = (next(8)?, next(8)?, next(8)?);
        let (error, bits_per_item) = (f64::from_bits(next(8)?), f64::from_bits(next(8)?));
        let (hashes, capacity, power) = (next(4)? as u32, next(8)?, next(1)? as u8);
        if bytes > MOST_BYTES {
            return Err(TOO_LARGE);
        }
        let bitmap = Bitmap::zeros(bytes as usize);
        let layer = Layer { bitmap, hashes, power, items, capacity, error, bits_per_item };
        add(&mut filter, layer, bits)?;
    }
    if header.is_empty() && filter.items() == total { Ok(filter) } else { Err(DAMAGED) }
}

/// The layer that a cursor points into, and the offset there.
pub(crate) fn locate(filter: &Filter, cursor: i64) -> Option<(usize, usize)> {
    let mut offset = usize::try_from(cursor).ok()?.checked_sub(1)?;
    for (index, layer) in filter.layers.iter().enumerate() {
        match offset.checked_sub(layer.bitmap.len()) {
            Some(rest) => offset = rest,
            None => return Some((index, offset)),
        }
    }
    None
}
