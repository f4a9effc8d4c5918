//! Count-min sketches (Cormode and Muthukrishnan, 2005), which estimate how often items occurred.
//!
//! Each row has its own hash function, which chooses one counter for an item. Collisions only add,
//! so the smallest of an item's counters is the best estimate.
//!
//! RDB has the width, the depth, the total count, and the rows of 32-bit counters as one text. The
//! first part has the three numbers, and the later parts have pages.

mod commands;

use crate::table::{Table, is_zero, set_word, word};
use crate::{BYTES_MAX, DEPTH_MAX};
use tessera_collections::murmur::murmur32;
use tessera_datatype::{Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress};

const COUNTER_BYTES: usize = 4;

/// A count-min sketch.
#[derive(Clone, Debug)]
pub struct CountMin {
    shape: Shape,
    /// The sum of all increments.
    total: u64,
    counters: Table,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Shape {
    width: u32,
    depth: u32,
}

impl Shape {
    /// `None` if a sketch cannot have these dimensions.
    fn new(width: u64, depth: u64) -> Option<Shape> {
        let bytes = width.checked_mul(depth)?.checked_mul(COUNTER_BYTES as u64)?;
        let fits = (1..=BYTES_MAX).contains(&bytes) && depth <= DEPTH_MAX;
        fits.then_some(Shape { width: width as u32, depth: depth as u32 })
    }

    fn load(items: &mut Items) -> Result<Shape, &'static str> {
        Shape::new(items.unsigned()?, items.unsigned()?)
            .ok_or("a count-min sketch has invalid dimensions")
    }

    fn counters(self) -> usize {
        self.width as usize * self.depth as usize
    }

    #[inline]
    fn counter_of(self, item: &[u8], row: u32) -> usize {
        (row * self.width + murmur32(item, row) % self.width) as usize
    }
}

impl CountMin {
    fn new(shape: Shape) -> CountMin {
        CountMin { shape, total: 0, counters: Table::new(COUNTER_BYTES, shape.counters()) }
    }

    /// Counts an item, and returns its new estimate. Counters stop at their maximum.
    fn add(&mut self, item: &[u8], increment: u64) -> u32 {
        self.total = self.total.wrapping_add(increment);
        let increment = u32::try_from(increment).unwrap_or(u32::MAX);
        let mut estimate = u32::MAX;
        for row in 0..self.shape.depth {
            let counter = self.counters.cell_mut(self.shape.counter_of(item, row));
            let count = word(counter, 0).saturating_add(increment);
            set_word(counter, 0, count);
            estimate = estimate.min(count);
        }
        estimate
    }

    fn estimate(&self, item: &[u8]) -> u32 {
        let count = |row| word(self.counters.cell(self.shape.counter_of(item, row)), 0);
        (0..self.shape.depth).map(count).fold(u32::MAX, u32::min)
    }

    /// The weighted sum of sketches of this shape; `None` if a count is negative or too large.
    fn sum(shape: Shape, terms: &[(CountMin, i64)]) -> Option<CountMin> {
        let mut total = 0_i64;
        for (term, weight) in terms {
            let product = i128::from(term.total) * i128::from(*weight);
            total = total.checked_add(product.try_into().ok()?)?;
        }
        let mut sum = CountMin { total: total.try_into().ok()?, ..CountMin::new(shape) };
        let mut counts = Vec::new();
        let mut page = Vec::new();
        let mut offset = 0;
        while offset < sum.counters.bytes() {
            let len = sum.counters.run(offset).len();
            counts.clear();
            for (term, weight) in terms {
                add_weighted(&mut counts, term.counters.run(offset), *weight)?;
            }
            page.resize(counts.len() * COUNTER_BYTES, 0);
            for (bytes, count) in page.as_chunks_mut().0.iter_mut().zip(&counts) {
                *bytes = u32::try_from(*count).ok()?.to_le_bytes();
            }
            sum.counters.write(offset, &page);
            offset += len;
        }
        Some(sum)
    }

    fn describe(&self, put: &mut dyn FnMut(Item<'_>)) {
        for number in [self.shape.width.into(), self.shape.depth.into(), self.total] {
            put(Item::Unsigned(number));
        }
    }
}

/// Adds a page of counters to `counts`, which stay empty while all pages are unused.
fn add_weighted(counts: &mut Vec<i64>, page: &[u8], weight: i64) -> Option<()> {
    if !is_zero(page) {
        counts.resize(page.len() / COUNTER_BYTES, 0);
        for (count, bytes) in counts.iter_mut().zip(page.as_chunks().0) {
            *count = count.checked_add(weight.checked_mul(u32::from_le_bytes(*bytes).into())?)?;
        }
    }
    Some(())
}

impl DataType for CountMin {
    const NAME: &'static str = "CMSk-TYPE";
    const VERSIONS: &'static [u16] = &[0];
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.counters.memory()
    }

    fn unshare(&mut self) {
        self.counters.unshare();
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        self.counters.defrag(&mut cursor.index, defrag)
    }

    fn save(&self, _: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        self.describe(put);
        put(self.counters.item());
        false
    }

    fn load(_: u16, items: &mut Items) -> Result<CountMin, &'static str> {
        let shape = Shape::load(items)?;
        let total = items.unsigned()?;
        let counters = Table::load(COUNTER_BYTES, shape.counters(), items)?;
        Ok(CountMin { shape, total, counters })
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if std::mem::replace(&mut progress.phase, 1) == 0 {
            self.describe(put);
            return true;
        }
        self.counters.save_part(&mut progress.offset, put)
    }

    fn load_first_part(items: &mut Items) -> Result<CountMin, &'static str> {
        let shape = Shape::load(items)?;
        Ok(CountMin { total: items.unsigned()?, ..CountMin::new(shape) })
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        self.counters.load_part(items)
    }
}
