//! Arrays (Redis 8.8), which the keyspace holds as values of [`ModuleId::ARRAY`].
//!
//! The type is a count, a flag, and the last inserted index if the flag is 1. Each element is its
//! index, a tag and a value. All these numbers are lengths. Source: DUMP of Redis 8.8.
//!
//! [`ModuleId::ARRAY`]: tessera_collections::module::ModuleId::ARRAY

use std::io::Read;

use tessera_collections::module::{Item, Items};

use crate::encoder::Encoder;
use crate::error::Error;
use crate::input::Input;
use crate::long_text::{self, TextWriter};

const TEXT: u64 = 0;
/// Eight little-endian bytes follow.
const INTEGER: u64 = 1;
const DOUBLE: u64 = 2;
const SHORT_TEXT: u64 = 3;

/// The most bytes of a short text.
const SHORT_MAX: usize = 7;

/// Reads an array.
pub(crate) fn parse<R: Read>(input: &mut Input<R>) -> Result<Items, Error> {
    let mut items = Items::default();
    read(input, &mut |item| items.push(item), |input| long_text::read(input).map(Some))?;
    Ok(items)
}

/// Reads past an array.
pub(crate) fn skip<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    read(input, &mut drop, |input| input.skip_string().map(|()| None))
}

fn read<R: Read>(
    input: &mut Input<R>,
    see: &mut dyn FnMut(Item<'static>),
    read_text: fn(&mut Input<R>) -> Result<Option<Item<'static>>, Error>,
) -> Result<(), Error> {
    let count = input.plain_length()?;
    see(Item::Unsigned(count));
    let has_last_index = input.plain_length()?;
    see(Item::Unsigned(has_last_index));
    match has_last_index {
        0 => {}
        1 => see(Item::Unsigned(input.plain_length()?)),
        _ => return Err(input.corrupt("an array with an unknown flag")),
    }
    for _ in 0..count {
        see(Item::Unsigned(input.plain_length()?));
        match input.plain_length()? {
            TEXT | SHORT_TEXT => read_text(input)?.into_iter().for_each(&mut *see),
            INTEGER => see(Item::Signed(i64::from_le_bytes(input.array()?))),
            DOUBLE => see(Item::Double(f64::from_le_bytes(input.array()?))),
            _ => return Err(input.corrupt("an element of an array in an unknown form")),
        }
    }
    Ok(())
}

impl Encoder<'_> {
    /// Writes an item of an array. A long text is only begun, and its writer is returned.
    pub(crate) fn array_item(&mut self, item: Item<'_>) -> Option<TextWriter> {
        match item {
            Item::Unsigned(number) => self.length(number),
            Item::Signed(number) => {
                self.length(INTEGER);
                self.raw(&number.to_le_bytes());
            }
            Item::Float(_) => unreachable!("arrays have no such elements"),
            Item::Double(number) => {
                self.length(DOUBLE);
                self.double(number);
            }
            Item::Text(text) => {
                self.length(if text.len() <= SHORT_MAX { SHORT_TEXT } else { TEXT });
                self.string(&text);
            }
            Item::Long(text) => {
                self.length(TEXT);
                return Some(TextWriter::begin(text, self));
            }
        }
        None
    }
}
