//! An array as a type of the keyspace: its memory, its items in RDB, and its parts.
//!
//! The items are described at [`ModuleId::ARRAY`]. A part has elements in the same form, up to its
//! end, and the first part has the cursor before them.

use crate::value::Value;
use crate::{Array, INDEX_MAX, commands};
use tessera_collections::module::ModuleId;
use tessera_datatype::{
    Command, Counts, Cursor, DataType, Defrag, Item, Items, LongText, PIECE, Progress, STEP_BYTES,
};

/// The bytes that an element counts in a step, apart from its text.
const ELEMENT_BYTES: usize = 16;

impl DataType for Array {
    const NAME: &'static str = "array";
    const VERSIONS: &'static [u16] = &[0];
    const ID: ModuleId = ModuleId::ARRAY;
    const ENCODING: &'static str = "sliced-array";
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.elements.totals().bytes
    }

    fn allocated_for(item: &Item<'_>) -> usize {
        item.text_len() + 4
    }

    fn unshare(&mut self) {
        self.elements.unshare();
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        let Some(next) = self.elements.defrag(cursor.index as u64, defrag) else { return false };
        cursor.index = next as usize;
        true
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if std::mem::replace(&mut progress.phase, 1) == 0 {
            put(Item::Unsigned(self.count()));
            put(Item::Unsigned((self.cursor > 0).into()));
            if self.cursor > 0 {
                put(Item::Unsigned(self.cursor - 1));
            }
        }
        self.save_elements(&mut progress.index, put)
    }

    fn load(_: u16, items: &mut Items) -> Result<Array, &'static str> {
        let count = items.unsigned()?;
        let cursor = match items.unsigned()? {
            0 => 0,
            1 => items.unsigned()?.checked_add(1).ok_or("an array's cursor is out of range")?,
            _ => return Err("an array's cursor has an invalid flag"),
        };
        let mut array = Array { cursor, ..Array::default() };
        for _ in 0..count.max(1) {
            array.load_element(items)?;
        }
        if array.count() != count {
            return Err("an array has the wrong number of elements");
        }
        Ok(array)
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if std::mem::replace(&mut progress.phase, 1) == 0 {
            put(Item::Unsigned(self.cursor));
        }
        self.save_elements(&mut progress.index, put)
    }

    fn load_first_part(items: &mut Items) -> Result<Array, &'static str> {
        let mut array = Array { cursor: items.unsigned()?, ..Array::default() };
        array.load_element(items)?;
        array.load_part(items)?;
        Ok(array)
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        while !items.is_empty() {
            self.load_element(items)?;
        }
        Ok(())
    }
}

impl Array {
    /// Shows a step's worth of elements from index `next` on, and returns whether more follow.
    fn save_elements(&self, next: &mut u64, put: &mut dyn FnMut(Item<'_>)) -> bool {
        let mut bytes = 0;
        !self.elements.visit(*next, INDEX_MAX, &mut |index, value| {
            *next = index;
            if bytes >= STEP_BYTES {
                return false;
            }
            let item = match value {
                Value::Text(text) if text.len() > STEP_BYTES => Item::Long(self.pieces(index)),
                Value::Text(text) => Item::Text(text.into()),
                Value::Integer(number) => Item::Signed(number),
                Value::Double(number) => Item::Double(number),
            };
            bytes += ELEMENT_BYTES + item.text_len();
            put(Item::Unsigned(index));
            put(item);
            true
        })
    }

    fn pieces(&self, index: u64) -> LongText {
        let text = self.elements.long_text(index).expect("such a text is not packed").clone();
        let len = text.len();
        let piece = move |start: usize| text[start..len.min(start + PIECE)].into();
        LongText::new(len, (0..len).step_by(PIECE).map(piece))
    }

    fn load_element(&mut self, items: &mut Items) -> Result<(), &'static str> {
        let index = items.unsigned()?;
        if index > INDEX_MAX {
            return Err("an array's index is out of range");
        }
        // Each value takes the form that a command would give to its text.
        let mut set = |text: &[u8]| self.elements.set(index, Value::of(text));
        match items.pop() {
            Some(Item::Text(text)) => set(&text),
            Some(Item::Long(text)) => set(&text.into_vec()),
            Some(Item::Signed(number)) => Value::Integer(number).with_text(set),
            Some(Item::Double(number)) => Value::Double(number).with_text(set),
            _ => return Err("an array's element is missing, or has an invalid type"),
        }
        Ok(())
    }
}
