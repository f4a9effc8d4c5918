//! A top-k sketch as a type of the keyspace.
//!
//! | form | layout |
//! | --- | --- |
//! | description | k, width, depth, and the decay as a double |
//! | RDB | the description; the buckets; the heap's entries; k items that end with a zero byte |
//! | entry | six 32-bit numbers: fingerprint, length, two of a pointer, count, padding |
//! | first part | the description; the number of draws |
//! | later part | 0 and pages of buckets, or 1 and items, each after position, fingerprint, count |
//!
//! The first entry's padding holds the number of random draws. Redis ignores it.

use super::heap::{Heap, Name};
use super::{BUCKET_BYTES, Shape, TopK, commands};
use crate::table::{Table, set_word, text_item, word};
use std::sync::Arc;
use tessera_datatype::{
    Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress, STEP_BYTES,
};

pub(super) const ENTRY_BYTES: usize = 24;
const FINGERPRINT: usize = 0;
const LENGTH: usize = 1;
const COUNT: usize = 4;
const PADDING: usize = 5;

const BUCKETS_PART: u64 = 0;
const ITEMS_PART: u64 = 1;

impl DataType for TopK {
    const NAME: &'static str = "TopK-TYPE";
    const VERSIONS: &'static [u16] = &[0];
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.buckets.memory() + self.heap.memory()
    }

    fn allocated(&self) -> usize {
        self.buckets.allocated() + self.heap.allocated()
    }

    fn unshare(&mut self) {
        self.buckets.unshare();
        self.heap.unshare();
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        while let Some(has_more) = self.heap.defrag(cursor, defrag) {
            if has_more {
                return true;
            }
            cursor.limit += 1;
            cursor.index = 0;
        }
        self.buckets.defrag(&mut cursor.index, defrag)
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        let k = self.heap.k();
        if std::mem::replace(&mut progress.phase, 1) == 0 {
            self.describe(put);
            put(self.buckets.item());
            let heap = self.heap.clone();
            let draws = self.decay.draws;
            let read = move |offset, len| entries(&heap, draws, offset, len);
            put(text_item(k * ENTRY_BYTES, Arc::new(read)));
            return true;
        }
        let mut bytes = 0;
        while progress.index < k as u64 && bytes < STEP_BYTES {
            let listed = self.heap.at(progress.index as usize);
            let item = listed.map_or(Item::Text(b"\0".into()), |it| name_item(it.name));
            bytes += ENTRY_BYTES + item.text_len();
            put(item);
            progress.index += 1;
        }
        progress.index < k as u64
    }

    fn load(_: u16, items: &mut Items) -> Result<TopK, &'static str> {
        let shape = load_shape(items)?;
        let buckets = Table::load(BUCKET_BYTES, shape.buckets(), items)?;
        let entries = Table::load(ENTRY_BYTES, shape.k as usize, items)?;
        let mut sketch = TopK { buckets, ..TopK::new(shape) };
        sketch.decay.draws = word(entries.cell(0), PADDING);
        for position in 0..entries.len() {
            let entry = entries.cell(position);
            sketch.load_item(position, word(entry, FINGERPRINT), word(entry, COUNT), items)?;
        }
        Ok(sketch)
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        match progress.phase {
            0 => {
                self.describe(put);
                put(Item::Unsigned(self.decay.draws.into()));
                progress.phase += 1;
            }
            1 => {
                put(Item::Unsigned(BUCKETS_PART));
                progress.phase += usize::from(!self.buckets.save_part(&mut progress.offset, put));
            }
            _ => return self.save_items_part(&mut progress.index, put),
        }
        true
    }

    fn load_first_part(items: &mut Items) -> Result<TopK, &'static str> {
        let mut sketch = TopK::new(load_shape(items)?);
        sketch.decay.draws = items.unsigned()? as u32;
        Ok(sketch)
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        match items.unsigned()? {
            BUCKETS_PART => return self.buckets.load_part(items),
            ITEMS_PART => {}
            _ => return Err("a top-k sketch has no such part"),
        }
        while !items.is_empty() {
            let position = items.unsigned()? as usize;
            if position >= self.heap.k() || self.heap.at(position).is_some() {
                return Err("a top-k sketch's item has an invalid position");
            }
            self.load_item(position, items.unsigned()? as u32, items.unsigned()? as u32, items)?;
        }
        Ok(())
    }
}

impl TopK {
    fn describe(&self, put: &mut dyn FnMut(Item<'_>)) {
        for number in [self.heap.k() as u64, self.width.into(), self.depth.into()] {
            put(Item::Unsigned(number));
        }
        put(Item::Double(self.decay.rate));
    }

    fn save_items_part(&self, shown: &mut u64, put: &mut dyn FnMut(Item<'_>)) -> bool {
        put(Item::Unsigned(ITEMS_PART));
        let mut bytes = 0;
        for listed in self.heap.all(*shown as usize) {
            if bytes >= STEP_BYTES {
                return true;
            }
            for number in [listed.position, listed.fingerprint, listed.count] {
                put(Item::Unsigned(number.into()));
            }
            put(name_item(listed.name));
            bytes += ENTRY_BYTES + listed.name.0.len();
            *shown += 1;
        }
        false
    }

    fn load_item(
        &mut self,
        position: usize,
        fingerprint: u32,
        count: u32,
        items: &mut Items,
    ) -> Result<(), &'static str> {
        let text = items.bytes()?;
        let item = text.strip_suffix(b"\0").ok_or("a top-k sketch's item has no end")?;
        // The empty item differs from a vacant position by its fingerprint.
        if !item.is_empty() || fingerprint != 0 || count != 0 {
            self.heap.restore(position, Name::new(item), fingerprint, count);
        }
        Ok(())
    }
}

fn load_shape(items: &mut Items) -> Result<Shape, &'static str> {
    let shape = Shape {
        k: items.unsigned()?,
        width: items.unsigned()?,
        depth: items.unsigned()?,
        decay: items.double()?,
    };
    shape.bytes().and(Some(shape)).ok_or("a top-k sketch has invalid parameters")
}

fn name_item(Name(bytes): &Name) -> Item<'_> {
    if bytes.len() <= STEP_BYTES {
        return Item::Text((**bytes).into());
    }
    let shared = Arc::clone(bytes);
    text_item(bytes.len(), Arc::new(move |offset, len| shared[offset..][..len].to_vec()))
}

/// Some bytes of the text of all entries.
fn entries(heap: &Heap, draws: u32, offset: usize, len: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(len + 2 * ENTRY_BYTES);
    for position in offset / ENTRY_BYTES..(offset + len).div_ceil(ENTRY_BYTES) {
        let mut entry = [0; ENTRY_BYTES];
        if let Some(listed) = heap.at(position) {
            set_word(&mut entry, FINGERPRINT, listed.fingerprint);
            set_word(&mut entry, LENGTH, listed.name.item().len() as u32);
            set_word(&mut entry, COUNT, listed.count);
        }
        if position == 0 {
            set_word(&mut entry, PADDING, draws);
        }
        bytes.extend_from_slice(&entry);
    }
    bytes.drain(..offset % ENTRY_BYTES);
    bytes.truncate(len);
    bytes
}
