//! A table of small cells, which RDB holds as one text.
//!
//! Clones share its pages. So do the pages that were never written, and loading keeps it that way.

use std::sync::Arc;
use tessera_datatype::{
    Context, Defrag, Done, GROWTH_GRANTED, Item, Items, LongText, PIECE, STEP_BYTES, SharedRows,
    Text,
};

/// The bytes that one part looks through for pages that are in use.
const SCAN_BYTES: usize = 256 * STEP_BYTES;
/// The bytes of a page of such small cells.
const PAGE_BYTES: usize = 8 << 10;
/// The pages from which the share of unused ones is estimated.
const SAMPLES: usize = 32;

/// Cells of equal size, which are zero at first.
#[derive(Clone, Debug)]
pub(crate) struct Table(SharedRows<u8>);

impl Table {
    pub(crate) fn new(cell_bytes: usize, cells: usize) -> Table {
        Table(SharedRows::with_len(cell_bytes, cells))
    }

    /// The number of cells.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The bytes of all cells.
    pub(crate) fn bytes(&self) -> usize {
        self.0.len() * self.0.width()
    }

    #[inline]
    pub(crate) fn cell(&self, index: usize) -> &[u8] {
        self.0.row(index)
    }

    #[inline]
    pub(crate) fn cell_mut(&mut self, index: usize) -> &mut [u8] {
        self.0.row_mut(index)
    }

    /// The bytes from `offset` to the end of their page.
    pub(crate) fn run(&self, offset: usize) -> &[u8] {
        &self.0.run(offset / self.0.width())[offset % self.0.width()..]
    }

    /// A copy of `len` bytes.
    pub(crate) fn read(&self, offset: usize, len: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let run = self.run(offset + bytes.len());
            bytes.extend_from_slice(&run[..run.len().min(len - bytes.len())]);
        }
        bytes
    }

    /// Whether so many bytes fit from `offset` on.
    pub(crate) fn has_room(&self, offset: usize, len: usize) -> bool {
        offset.checked_add(len).is_some_and(|end| end <= self.bytes())
    }

    /// Overwrites bytes. A page that has them already stays shared.
    pub(crate) fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        let width = self.0.width();
        while !bytes.is_empty() {
            let old = self.run(offset);
            let (new, rest) = bytes.split_at(old.len().min(bytes.len()));
            if !old.starts_with(new) {
                self.0.run_mut(offset / width)[offset % width..][..new.len()].copy_from_slice(new);
            }
            offset += new.len();
            bytes = rest;
        }
    }

    /// Asks for the pages that writes to so many random cells will allocate. In an unused table,
    /// that is a page for each few bytes of the request.
    #[inline]
    pub(crate) fn check_writes(&self, cells: usize, cx: &mut dyn Context) -> Done {
        let touched = cells.saturating_mul(PAGE_BYTES).min(self.bytes());
        if touched <= GROWTH_GRANTED {
            return Ok(());
        }
        cx.check_growth(touched / SAMPLES * self.unused_samples())
    }

    fn unused_samples(&self) -> usize {
        let page_bytes = self.run(0).len();
        let page = |sample: usize| self.bytes() / SAMPLES * sample / page_bytes;
        (0..SAMPLES).filter(|sample| is_zero(self.run(page(*sample) * page_bytes))).count()
    }

    /// Its item in RDB.
    pub(crate) fn item(&self) -> Item<'static> {
        let table = self.clone();
        text_item(self.bytes(), Arc::new(move |offset, len| table.read(offset, len)))
    }

    /// Takes an item that must have so many cells.
    pub(crate) fn load(
        cell_bytes: usize,
        cells: usize,
        items: &mut Items,
    ) -> Result<Table, &'static str> {
        let text = items.text()?;
        let len = match &text {
            Text::Whole(bytes) => bytes.len(),
            Text::Long(pieces) => pieces.bytes_left(),
        };
        if len != cell_bytes * cells {
            return Err("a sketch's table has the wrong size");
        }
        let mut table = Table::new(cell_bytes, cells);
        match text {
            Text::Whole(bytes) => table.write(0, &bytes),
            Text::Long(pieces) => {
                let mut offset = 0;
                for piece in pieces {
                    table.write(offset, &piece);
                    offset += piece.len();
                }
            }
        }
        Ok(table)
    }

    /// Shows the next pages that are in use, each as its offset and its bytes. Returns whether
    /// more may follow.
    pub(crate) fn save_part(&self, next: &mut u64, put: &mut dyn FnMut(Item<'_>)) -> bool {
        let mut offset = *next as usize;
        let end = self.bytes().min(offset + SCAN_BYTES);
        let mut shown = 0;
        while offset < end && shown < STEP_BYTES {
            let run = self.run(offset);
            if !is_zero(run) {
                put(Item::Unsigned(offset as u64));
                put(Item::Text(run.into()));
                shown += run.len();
            }
            offset += run.len();
        }
        *next = offset as u64;
        offset < self.bytes()
    }

    /// Takes all remaining items as pages.
    pub(crate) fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        while !items.is_empty() {
            let offset = items.unsigned()? as usize;
            let bytes = items.bytes()?;
            if !self.has_room(offset, bytes.len()) {
                return Err("a part lies outside a sketch's table");
            }
            self.write(offset, &bytes);
        }
        Ok(())
    }

    pub(crate) fn memory(&self) -> usize {
        self.0.memory()
    }

    /// The bytes of the pages that were written.
    pub(crate) fn allocated(&self) -> usize {
        self.0.allocated()
    }

    pub(crate) fn unshare(&mut self) {
        self.0.unshare();
    }

    /// Returns whether pages are left.
    pub(crate) fn defrag(&mut self, next_page: &mut usize, defrag: &mut Defrag) -> bool {
        self.0.defrag(next_page, defrag, &mut |_, _| {})
    }
}

/// Whether all bytes are zero.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    // Comparing each byte with the next one takes a single call of `memcmp`.
    bytes.split_first().is_none_or(|(first, rest)| *first == 0 && bytes.starts_with(rest))
}

/// The 32-bit number at position `at` of a cell.
#[inline]
pub(crate) fn word(cell: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(cell.as_chunks().0[at])
}

/// Sets the 32-bit number at position `at` of a cell.
#[inline]
pub(crate) fn set_word(cell: &mut [u8], at: usize, number: u32) {
    cell.as_chunks_mut().0[at] = number.to_le_bytes();
}

/// Copies the bytes of a text at an offset and of a length.
pub(crate) type Reader = Arc<dyn Fn(usize, usize) -> Vec<u8> + Send + Sync>;

/// The item of a text of `len` bytes. A long one is read in pieces while it is written.
pub(crate) fn text_item(len: usize, read: Reader) -> Item<'static> {
    if len <= STEP_BYTES {
        return Item::Text(read(0, len).into());
    }
    let piece = move |offset: usize| read(offset, PIECE.min(len - offset)).into();
    Item::Long(LongText::new(len, (0..len).step_by(PIECE).map(piece)))
}
