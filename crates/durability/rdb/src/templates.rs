//! Hashes that share their field names (Redis 8.10): the names stand once in a file, as a template,
//! and each hash has the template's number and its values. A DUMP payload has the names too.
//!
//! Sources: the design document of Redis 8.10's hash templates, and public parsers that were tried
//! with its files. Not verified against a server here.

use std::collections::HashMap;
use std::io::Read;

use crate::error::Error;
use crate::format::ValueType;
use crate::input::Input;
use crate::value::{Hash, Strings};
use tessera_collections::{Digits, Listpack};

/// Field names may take this many times as much memory as the input that uses them, as a string
/// compressed with LZF may.
const EXPANSION_MAX: u64 = 88;
/// Bytes of field names that are always allowed.
const EXPANSION_FREE: u64 = 1024 * 1024;
/// The forms of the field names in a hash that has its own template.
const NAMES_PACKED: u64 = 0;
const NAMES_COUNTED: u64 = 1;

const MALFORMED: &str = "a hash by a template whose listpack is none";

/// The templates of a file.
#[derive(Debug, Default)]
pub(crate) struct Templates {
    fields: HashMap<u64, Strings>,
    /// Bytes of all field names that hashes were given.
    given: u64,
}

impl Templates {
    /// Reads a template: its number, a count, the field names.
    pub(crate) fn read<R: Read>(&mut self, input: &mut Input<R>) -> Result<(), Error> {
        let id = input.plain_length()?;
        let fields = counted_texts(input)?;
        if fields.is_empty() || self.fields.insert(id, fields).is_some() {
            return Err(input.corrupt("a template of hashes that is empty, or there twice"));
        }
        Ok(())
    }

    /// Reads a hash: a listpack of the template's number and the values.
    pub(crate) fn listpack_hash<R: Read>(&mut self, input: &mut Input<R>) -> Result<Hash, Error> {
        let values = listpack_texts(input)?;
        let id = values.iter().next().and_then(|id| str::from_utf8(id).ok()?.parse().ok());
        let names = self.give(input, id.ok_or_else(|| input.corrupt(MALFORMED))?)?;
        with_packed_values(input, names, &values)
    }

    /// Reads a hash: the template's number, then the values.
    pub(crate) fn fields_hash<R: Read>(&mut self, input: &mut Input<R>) -> Result<Hash, Error> {
        let id = input.plain_length()?;
        let names = self.give(input, id)?;
        with_values(input, names)
    }

    /// The field names of a template, of which one more hash is made.
    fn give<R: Read>(&mut self, input: &Input<R>, id: u64) -> Result<&Strings, Error> {
        let names = self
            .fields
            .get(&id)
            .ok_or_else(|| input.corrupt("a hash by a template that is not in the file"))?;
        self.given += names.iter().map(|name| name.len() as u64).sum::<u64>();
        if self.given > EXPANSION_FREE + EXPANSION_MAX * input.offset() {
            return Err(input.corrupt("hashes by templates that are far larger than the data"));
        }
        Ok(names)
    }
}

/// Reads a hash that has its own template, as in DUMP: the form of the field names, the names, and
/// the values. A listpack of values begins with a template's number, which means nothing here.
pub(crate) fn whole_hash<R: Read>(input: &mut Input<R>, kind: ValueType) -> Result<Hash, Error> {
    let names = match input.plain_length()? {
        NAMES_PACKED => listpack_texts(input)?,
        NAMES_COUNTED => counted_texts(input)?,
        _ => return Err(input.corrupt("a template of hashes in an unknown form")),
    };
    if kind == ValueType::HashTemplateFieldsWhole {
        return with_values(input, &names);
    }
    let values = listpack_texts(input)?;
    with_packed_values(input, &names, &values)
}

fn counted_texts<R: Read>(input: &mut Input<R>) -> Result<Strings, Error> {
    let mut texts = Strings::new();
    for _ in 0..input.plain_length()? {
        texts.push_with(|bytes| input.append_string(bytes))?;
    }
    Ok(texts)
}

fn listpack_texts<R: Read>(input: &mut Input<R>) -> Result<Strings, Error> {
    let bytes = input.listpack()?;
    let listpack = Listpack::from_bytes(&bytes).map_err(|_| input.corrupt(MALFORMED))?;
    let mut texts = Strings::new();
    listpack.iter().for_each(|element| texts.push(element.text(&mut Digits::default())));
    Ok(texts)
}

/// Reads a value for each name.
fn with_values<R: Read>(input: &mut Input<R>, names: &Strings) -> Result<Hash, Error> {
    let mut texts = Strings::new();
    for name in names.iter() {
        texts.push(name);
        texts.push_with(|bytes| input.append_string(bytes))?;
    }
    Ok(Hash::Fields { texts, expiries: Vec::new() })
}

/// Pairs the names with the values behind the template's number.
fn with_packed_values<R: Read>(
    input: &Input<R>,
    names: &Strings,
    values: &Strings,
) -> Result<Hash, Error> {
    if values.len() != names.len() + 1 {
        return Err(input.corrupt(MALFORMED));
    }
    let texts = names.iter().zip(values.iter().skip(1)).flat_map(<[&[u8]; 2]>::from).collect();
    Ok(Hash::Fields { texts, expiries: Vec::new() })
}
