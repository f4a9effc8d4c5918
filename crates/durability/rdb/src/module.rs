//! Data of modules. Values and definitions of indexes are read as items, and all else is skipped.
//!
//! Sources: the RDB files of Redis 4.0 to 8.10; key metadata as public parsers of Redis 8.6's files
//! read it (librdb 93). Not verified against a server.

use std::collections::VecDeque;
use std::io::Read;

use tessera_collections::module::{AuxItem, Item, Items, Module, ModuleAux, ModuleId, Progress};

use crate::encoder::Encoder;
use crate::error::Error;
use crate::format::{ValueType, module};
use crate::input::Input;
use crate::long_text::{self, TextWriter};

/// The most classes of metadata that a key has in Redis 8.6.
const CLASSES_MAX: u64 = 7;
/// Name, version and flags of a class, packed.
const CLASS_SPEC_LEN: usize = 4;

/// The most bytes that are kept of a module's definitions of indexes.
const AUX_BYTES_MAX: usize = 64 << 20;
/// valkey-search writes each graph as strings that end with an empty one. The definitions are among
/// the first strings behind that.
const LEADING_STRINGS: usize = 8;

/// Reads what a module has written beside the keys: the module's id; as a number with its opcode,
/// when it is to be loaded; the data.
pub(crate) fn parse_aux<R: Read>(input: &mut Input<R>) -> Result<ModuleAux, Error> {
    let id = ModuleId(input.plain_length()?);
    if input.plain_length()? != module::UINT {
        return Err(input.corrupt("data of a module that does not say when it is to be loaded"));
    }
    input.plain_length()?;
    let mut items = Vec::new();
    if !id.has_indexes() {
        skip_parts(input)?;
        return Ok(ModuleAux { id, items });
    }
    let has_graphs = id.name() == "Vk-Search";
    let (mut bytes, mut strings) = (0, 0);
    loop {
        let item = match input.plain_length()? {
            module::EOF => return Ok(ModuleAux { id, items }),
            module::SINT => AuxItem::Signed(input.plain_length()?.cast_signed()),
            module::UINT => AuxItem::Unsigned(input.plain_length()?),
            module::FLOAT => AuxItem::Float(u32::from_le_bytes(input.array()?)),
            module::DOUBLE => AuxItem::Double(u64::from_le_bytes(input.array()?)),
            module::STRING => AuxItem::Text(input.string()?),
            _ => return Err(input.corrupt("data of a module in an unknown form")),
        };
        let len = if let AuxItem::Text(text) = &item { text.len() } else { 0 };
        strings = if len == 0 { 0 } else { strings + 1 };
        if has_graphs && strings > LEADING_STRINGS {
            continue;
        }
        bytes += size_of::<AuxItem>() + len;
        if bytes <= AUX_BYTES_MAX {
            items.push(item);
        }
    }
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

/// Reads a value: the id of its type, and its items.
pub(crate) fn parse_value<R: Read>(input: &mut Input<R>) -> Result<(ModuleId, Items), Error> {
    let id = ModuleId(input.plain_length()?);
    if id == ModuleId::ARRAY {
        return Err(input.corrupt("a module value with the name that stands for arrays"));
    }
    Ok((id, parse_items(input)?))
}

/// Reads the items that follow the id.
pub(crate) fn parse_items<R: Read>(input: &mut Input<R>) -> Result<Items, Error> {
    let mut items = Items::default();
    loop {
        items.push(match input.plain_length()? {
            module::EOF => return Ok(items),
            module::SINT => Item::Signed(input.plain_length()?.cast_signed()),
            module::UINT => Item::Unsigned(input.plain_length()?),
            module::FLOAT => Item::Float(f32::from_le_bytes(input.array()?)),
            module::DOUBLE => Item::Double(f64::from_le_bytes(input.array()?)),
            module::STRING => long_text::read(input)?,
            _ => return Err(input.corrupt("data of a module in an unknown form")),
        });
    }
}

impl ValueType {
    /// The type of a value with this id.
    pub fn of_module(id: ModuleId) -> ValueType {
        if id == ModuleId::ARRAY { ValueType::Array } else { ValueType::Module }
    }
}

impl Encoder<'_> {
    /// A module's value or an array, whose items `save` shows.
    pub fn module(&mut self, id: ModuleId, save: impl FnOnce(&mut dyn FnMut(Item<'_>))) {
        self.frame(id, id.0);
        save(&mut |item| {
            let mut text = self.item(id, item);
            while let Some(rest) = text {
                text = rest.step(self);
            }
        });
        self.frame(id, module::EOF);
    }

    /// Writes a number that begins or ends a module's value. Arrays have neither.
    fn frame(&mut self, id: ModuleId, number: u64) {
        if id != ModuleId::ARRAY {
            self.length(number);
        }
    }

    /// Writes an item. A long text is only begun, and its writer is returned.
    fn item(&mut self, id: ModuleId, item: Item<'_>) -> Option<TextWriter> {
        if id == ModuleId::ARRAY {
            return self.array_item(item);
        }
        match item {
            Item::Signed(number) => {
                [module::SINT, number.cast_unsigned()].into_iter().for_each(|it| self.length(it))
            }
            Item::Unsigned(number) => {
                [module::UINT, number].into_iter().for_each(|it| self.length(it))
            }
            Item::Float(number) => {
                self.length(module::FLOAT);
                self.float(number);
            }
            Item::Double(number) => {
                self.length(module::DOUBLE);
                self.double(number);
            }
            Item::Text(text) => {
                self.length(module::STRING);
                self.string(&text);
            }
            Item::Long(text) => {
                self.length(module::STRING);
                return Some(TextWriter::begin(text, self));
            }
        }
        None
    }
}

/// Writes a module's value in short steps. Later changes of the value do not affect it.
#[derive(Debug)]
pub struct ModuleWriter {
    id: ModuleId,
    has_begun: bool,
    /// A copy of the value, while it has items that are not yet in `items`.
    rest: Option<(Module, Progress)>,
    items: VecDeque<Item<'static>>,
    text: Option<TextWriter>,
}

impl ModuleWriter {
    /// Writes nothing yet.
    pub fn new(module: &Module) -> ModuleWriter {
        let mut items = VecDeque::new();
        let mut progress = Progress::default();
        let value = module.value();
        let has_more = value.save(&mut progress, &mut |item| items.push_back(item.into_owned()));
        let rest = has_more.then(|| (module.clone(), progress));
        ModuleWriter { id: value.id(), has_begun: false, rest, items, text: None }
    }

    /// The type as which the value is written.
    pub fn value_type(&self) -> ValueType {
        ValueType::of_module(self.id)
    }

    /// Does the next step, which may append nothing. Returns false if it was the last.
    pub fn step(&mut self, encoder: &mut Encoder<'_>) -> bool {
        if !std::mem::replace(&mut self.has_begun, true) {
            encoder.frame(self.id, self.id.0);
        } else if let Some(text) = self.text.take() {
            self.text = text.step(encoder);
        } else if let Some(item) = self.items.pop_front() {
            self.text = encoder.item(self.id, item);
        } else if let Some((module, mut progress)) = self.rest.take() {
            let has_more = module.value().save(&mut progress, &mut |item| {
                if self.text.is_some() {
                    self.items.push_back(item.into_owned());
                } else {
                    self.text = encoder.item(self.id, item);
                }
            });
            self.rest = has_more.then_some((module, progress));
        } else {
            encoder.frame(self.id, module::EOF);
            return false;
        }
        true
    }
}
