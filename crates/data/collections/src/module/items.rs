//! The items of a value on their way from a file to its loader.
//!
//! A vector set has dozens of numbers for each element, so items are packed and take about as much
//! memory as in the file. Reading them frees that memory while the value grows.
//!
//! A packed item is a tag and its data: 1 and 2 a signed and an unsigned number in LEB128, 3 and 4
//! a little-endian float and double, 5 a length in LEB128 and a text. RESTORE-PART carries this
//! form, so append-only files hold it.

use super::{Item, LongText};
use std::borrow::Cow;
use std::collections::VecDeque;

const SIGNED: u8 = 1;
const UNSIGNED: u8 = 2;
const FLOAT: u8 = 3;
const DOUBLE: u8 = 4;
const TEXT: u8 = 5;

/// The size from which a block takes no further item.
const BLOCK_BYTES: usize = 60 << 10;
/// The size from which a text keeps its own allocation instead of being copied.
const OWN_BLOCK_MIN: usize = 2 << 10;

const WRONG_ITEM: &str = "an item of a module's value is missing, or has another type";

/// A queue of items.
#[derive(Clone, Default, Debug)]
pub struct Items {
    blocks: VecDeque<Block>,
    /// The bytes of the first block that have been read.
    read: usize,
}

#[derive(Clone, Debug)]
enum Block {
    Packed(Vec<u8>),
    Single(Item<'static>),
}

/// A string item.
#[derive(Debug)]
pub enum Text {
    /// A text in one buffer.
    Whole(Vec<u8>),
    /// A text of more than a megabyte.
    Long(LongText),
}

impl Item<'_> {
    /// Appends the packed form, which [`Items::of_packed`] reads.
    pub fn pack(self, out: &mut Vec<u8>) {
        match self {
            Item::Signed(number) => put_number(out, SIGNED, number.cast_unsigned()),
            Item::Unsigned(number) => put_number(out, UNSIGNED, number),
            Item::Float(number) => {
                out.push(FLOAT);
                out.extend_from_slice(&number.to_le_bytes());
            }
            Item::Double(number) => {
                out.push(DOUBLE);
                out.extend_from_slice(&number.to_le_bytes());
            }
            Item::Text(text) => {
                put_number(out, TEXT, text.len() as u64);
                out.extend_from_slice(&text);
            }
            Item::Long(text) => {
                put_number(out, TEXT, text.bytes_left() as u64);
                text.for_each(|piece| out.extend_from_slice(&piece));
            }
        }
    }
}

fn put_number(out: &mut Vec<u8>, tag: u8, mut number: u64) {
    out.push(tag);
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Takes an item from the start of `bytes`; `None` if they are empty or malformed.
fn unpack<'a>(bytes: &mut &'a [u8]) -> Option<Item<'a>> {
    Some(match *bytes.split_off_first()? {
        SIGNED => Item::Signed(take_number(bytes)?.cast_signed()),
        UNSIGNED => Item::Unsigned(take_number(bytes)?),
        FLOAT => Item::Float(f32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?)),
        DOUBLE => Item::Double(f64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?)),
        TEXT => {
            let len = usize::try_from(take_number(bytes)?).ok()?;
            Item::Text(bytes.split_off(..len)?.into())
        }
        _ => return None,
    })
}

impl Items {
    /// The items in bytes that anybody may have written. Reading fails at a malformed one.
    pub fn of_packed(bytes: Vec<u8>) -> Items {
        Items { blocks: VecDeque::from([Block::Packed(bytes)]), read: 0 }
    }

    /// Appends an item.
    pub fn push(&mut self, item: Item<'_>) {
        if matches!(item, Item::Long(_)) || item.text_len() >= OWN_BLOCK_MIN {
            return self.blocks.push_back(Block::Single(item.into_owned()));
        }
        if let Some(Block::Packed(last)) = self.blocks.back_mut()
            && last.len() < BLOCK_BYTES
        {
            return item.pack(last);
        }
        let mut block = Vec::with_capacity(64 + item.text_len());
        item.pack(&mut block);
        self.blocks.push_back(Block::Packed(block));
    }

    /// Shows the remaining items, and keeps them.
    pub fn for_each<'a>(&'a self, mut see: impl FnMut(Item<'a>)) {
        let mut skipped = self.read;
        for block in &self.blocks {
            match block {
                Block::Packed(bytes) => {
                    let mut rest = &bytes[skipped..];
                    std::iter::from_fn(|| unpack(&mut rest)).for_each(&mut see);
                }
                Block::Single(Item::Text(text)) => see(Item::Text(Cow::Borrowed(text))),
                Block::Single(item) => see(item.clone()),
            }
            skipped = 0;
        }
    }

    /// Whether everything has been read.
    pub fn is_empty(&self) -> bool {
        match self.blocks.front() {
            Some(Block::Packed(bytes)) => self.blocks.len() == 1 && self.read == bytes.len(),
            Some(Block::Single(_)) => false,
            None => true,
        }
    }

    /// Takes the next item, if there is a valid one.
    pub fn pop(&mut self) -> Option<Item<'_>> {
        if matches!(self.blocks.front()?, Block::Packed(bytes) if self.read == bytes.len()) {
            self.blocks.pop_front();
            self.read = 0;
        }
        if let Some(Block::Single(item)) =
            self.blocks.pop_front_if(|block| matches!(block, Block::Single(_)))
        {
            return Some(item);
        }
        let Block::Packed(bytes) = self.blocks.front()? else { unreachable!("it was taken") };
        let mut rest = &bytes[self.read..];
        let item = unpack(&mut rest)?;
        self.read = bytes.len() - rest.len();
        Some(item)
    }

    /// Takes an unsigned number. Like the methods below, it fails if another item comes next.
    pub fn unsigned(&mut self) -> Result<u64, &'static str> {
        match self.pop() {
            Some(Item::Unsigned(number)) => Ok(number),
            // Redis writes both kinds of numbers with this opcode, and reads either.
            Some(Item::Signed(number)) => Ok(number.cast_unsigned()),
            _ => Err(WRONG_ITEM),
        }
    }

    /// Takes a signed number.
    pub fn signed(&mut self) -> Result<i64, &'static str> {
        self.unsigned().map(u64::cast_signed)
    }

    /// Takes a double.
    pub fn double(&mut self) -> Result<f64, &'static str> {
        match self.pop() {
            Some(Item::Double(number)) => Ok(number),
            _ => Err(WRONG_ITEM),
        }
    }

    /// Takes a text that may be very long.
    pub fn text(&mut self) -> Result<Text, &'static str> {
        match self.pop() {
            Some(Item::Text(text)) => Ok(Text::Whole(text.into_owned())),
            Some(Item::Long(text)) => Ok(Text::Long(text)),
            _ => Err(WRONG_ITEM),
        }
    }

    /// Takes a text as one slice. A short one is not copied.
    pub fn bytes(&mut self) -> Result<Cow<'_, [u8]>, &'static str> {
        match self.pop() {
            Some(Item::Text(text)) => Ok(text),
            Some(Item::Long(text)) => Ok(text.into_vec().into()),
            _ => Err(WRONG_ITEM),
        }
    }
}

impl<'a> FromIterator<Item<'a>> for Items {
    fn from_iter<I: IntoIterator<Item = Item<'a>>>(source: I) -> Items {
        let mut items = Items::default();
        source.into_iter().for_each(|item| items.push(item));
        items
    }
}

impl PartialEq for Items {
    fn eq(&self, other: &Items) -> bool {
        let packed = |items: &Items| {
            let mut bytes = Vec::new();
            items.for_each(|item| item.pack(&mut bytes));
            bytes
        };
        packed(self) == packed(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples() -> Vec<Item<'static>> {
        let numbers = (0..64).map(|shift| Item::Unsigned(u64::MAX >> shift));
        let texts = [0, 1, 200, OWN_BLOCK_MIN].map(|len| Item::Text(vec![7; len].into()));
        let others = [Item::Signed(-1), Item::Float(0.5), Item::Double(f64::NAN)];
        numbers.chain(texts).chain(others).collect()
    }

    #[test]
    fn items_come_back_in_order_and_free_their_blocks() {
        let many: Vec<_> = samples().into_iter().cycle().take(50_000).collect();
        let mut items: Items = many.iter().cloned().collect();
        for (at, expected) in many.iter().enumerate() {
            assert!(!items.is_empty());
            assert_eq!(items.pop().as_ref(), Some(expected));
            if at == 1000 {
                assert_eq!(items, many[at + 1..].iter().cloned().collect());
            }
        }
        assert!(items.is_empty() && items.blocks.len() <= 1);
        assert_eq!(items.pop(), None);
    }

    #[test]
    fn the_packed_form_is_stable_and_a_torn_item_is_not_read() {
        let mut bytes = Vec::new();
        Item::Unsigned(300).pack(&mut bytes);
        Item::Text(b"ab".into()).pack(&mut bytes);
        assert_eq!(bytes, b"\x02\xac\x02\x05\x02ab");
        bytes.pop();
        let mut items = Items::of_packed(bytes);
        assert_eq!(items.unsigned(), Ok(300));
        assert_eq!(items.bytes(), Err(WRONG_ITEM));
        assert!(!items.is_empty());
    }
}
