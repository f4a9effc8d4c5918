//! Count-min sketches (Cormode and Muthukrishnan, 2005), which estimate how often items occurred.
//!
//! Each row has its own hash function, which chooses one counter for an item. Collisions only add,
//! so the smallest of an item's counters is the best estimate.
//!
//! RDB has the width, the depth, the total count, and the rows of counters as one text. Version 1
//! (Redis 8.12) has the bytes of a counter before that text. A sketch with the usual four is saved
//! as version 0, which every server reads. The first part has the numbers, and the later parts have
//! pages.

mod commands;

use crate::table::{Table, is_zero};
use crate::{BYTES_MAX, DEPTH_MAX};
use tessera_collections::module::ModuleId;
use tessera_collections::murmur::murmur32;
use tessera_datatype::{Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress};

/// The bytes of a counter, unless CELL_SIZE says otherwise.
const DEFAULT_CELL: u64 = 4;
const CELL_SIZES: [u64; 4] = [1, 2, 4, 8];
/// The highest total count, and the highest counter of eight bytes. A reply can hold no more.
const COUNT_MAX: u64 = i64::MAX.cast_unsigned();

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
    /// The bytes of a counter.
    cell: usize,
}

impl Shape {
    /// `None` if a sketch cannot have these dimensions.
    fn new(width: u64, depth: u64, cell: u64) -> Option<Shape> {
        let bytes = width.checked_mul(depth)?.checked_mul(cell)?;
        let fits = (1..=BYTES_MAX).contains(&bytes) && depth <= DEPTH_MAX;
        let shape = Shape { width: width as u32, depth: depth as u32, cell: cell as usize };
        (fits && CELL_SIZES.contains(&cell)).then_some(shape)
    }

    /// Reads what [`CountMin::describe`] shows, and returns the total count too.
    fn load(items: &mut Items, has_cell: fn(&Items) -> bool) -> Result<(Shape, u64), &'static str> {
        let [width, depth, total] = [items.unsigned()?, items.unsigned()?, items.unsigned()?];
        let cell = if has_cell(items) { items.unsigned()? } else { DEFAULT_CELL };
        let shape = Shape::new(width, depth, cell);
        Ok((shape.ok_or("a count-min sketch has invalid dimensions")?, total))
    }

    /// The bytes of a counter, unless they are the default.
    fn special_cell(self) -> Option<u64> {
        Some(self.cell as u64).filter(|&cell| cell != DEFAULT_CELL)
    }

    fn counter_max(self) -> u64 {
        (u64::MAX >> (64 - 8 * self.cell)).min(COUNT_MAX)
    }

    fn bytes(self) -> usize {
        self.counters() * self.cell
    }

    fn counters(self) -> usize {
        self.width as usize * self.depth as usize
    }

    #[inline]
    fn counter_of(self, item: &[u8], row: u32) -> usize {
        (row * self.width + murmur32(item, row) % self.width) as usize
    }
}

/// The value of a little-endian counter.
#[inline]
fn count_in(cell: &[u8]) -> u64 {
    match cell.try_into() {
        Ok(bytes) => u32::from_le_bytes(bytes).into(),
        Err(_) => cell.iter().rfold(0, |count, &byte| count << 8 | u64::from(byte)),
    }
}

#[inline]
fn set_count(cell: &mut [u8], count: u64) {
    match <&mut [u8; 4]>::try_from(&mut *cell) {
        Ok(bytes) => *bytes = (count as u32).to_le_bytes(),
        Err(_) => cell.copy_from_slice(&count.to_le_bytes()[..cell.len()]),
    }
}

impl CountMin {
    fn new(shape: Shape) -> CountMin {
        CountMin { shape, total: 0, counters: Table::new(shape.cell, shape.counters()) }
    }

    /// Counts an item, and returns its new estimate. `None`: a count would leave its range, so
    /// nothing has changed.
    fn add(&mut self, item: &[u8], increment: i64) -> Option<u64> {
        let plus = |count: u64, max| count.checked_add_signed(increment).filter(|&it| it <= max);
        let total = plus(self.total, COUNT_MAX)?;
        let (mut estimate, max) = (COUNT_MAX, self.shape.counter_max());
        for row in 0..self.shape.depth {
            let counter = self.counters.cell_mut(self.shape.counter_of(item, row));
            let Some(count) = plus(count_in(counter), max) else {
                self.change(item, row, |count| count.wrapping_sub(increment.cast_unsigned()));
                return None;
            };
            set_count(counter, count);
            estimate = estimate.min(count);
        }
        self.total = total;
        Some(estimate)
    }

    /// Counts an item as servers before Redis 8.12 do, whose counters stop at their maximum.
    fn add_saturating(&mut self, item: &[u8], increment: u64) {
        self.total = self.total.wrapping_add(increment);
        let max = self.shape.counter_max();
        self.change(item, self.shape.depth, |count| count.saturating_add(increment).min(max));
    }

    /// Changes an item's counters in the first rows.
    fn change(&mut self, item: &[u8], rows: u32, new: impl Fn(u64) -> u64) {
        for row in 0..rows {
            let counter = self.counters.cell_mut(self.shape.counter_of(item, row));
            set_count(counter, new(count_in(counter)));
        }
    }

    fn estimate(&self, item: &[u8]) -> u64 {
        let count = |row| count_in(self.counters.cell(self.shape.counter_of(item, row)));
        (0..self.shape.depth).map(count).fold(COUNT_MAX, u64::min)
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
                add_weighted(&mut counts, term.counters.run(offset), shape.cell, *weight)?;
            }
            page.resize(counts.len() * shape.cell, 0);
            for (cell, &count) in page.chunks_exact_mut(shape.cell).zip(&counts) {
                set_count(cell, count.try_into().ok().filter(|&it| it <= shape.counter_max())?);
            }
            sum.counters.write(offset, &page);
            offset += len;
        }
        Some(sum)
    }

    fn describe(&self, put: &mut dyn FnMut(Item<'_>)) {
        let numbers = [self.shape.width.into(), self.shape.depth.into(), self.total];
        for number in numbers.into_iter().chain(self.shape.special_cell()) {
            put(Item::Unsigned(number));
        }
    }
}

/// Adds a page of counters to `counts`, which stay empty while all pages are unused.
fn add_weighted(counts: &mut Vec<i64>, page: &[u8], cell: usize, weight: i64) -> Option<()> {
    if !is_zero(page) {
        counts.resize(page.len() / cell, 0);
        for (count, cell) in counts.iter_mut().zip(page.chunks_exact(cell)) {
            *count = count.checked_add(weight.checked_mul(count_in(cell).try_into().ok()?)?)?;
        }
    }
    Some(())
}

impl DataType for CountMin {
    const NAME: &'static str = "CMSk-TYPE";
    const VERSIONS: &'static [u16] = &[0, 1];
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn id(&self) -> ModuleId {
        ModuleId::new(Self::NAME, self.shape.special_cell().is_some().into())
    }

    fn memory(&self, _: usize) -> usize {
        self.counters.memory()
    }

    fn allocated(&self) -> usize {
        self.counters.allocated()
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

    fn load(version: u16, items: &mut Items) -> Result<CountMin, &'static str> {
        let (shape, total) = Shape::load(items, if version == 0 { |_| false } else { |_| true })?;
        let counters = Table::load(shape.cell, shape.counters(), items)?;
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
        let (shape, total) = Shape::load(items, |items| !items.is_empty())?;
        Ok(CountMin { total, ..CountMin::new(shape) })
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        self.counters.load_part(items)
    }
}
