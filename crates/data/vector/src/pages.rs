//! Rows of equal width in pages, so that growing never copies much and shrinking frees memory.

/// A page has at most this many bytes, unless a single row has more.
const PAGE_BYTES: usize = 64 * 1024;

/// A growable array of rows, addressed by node number.
pub(crate) struct Pages<T> {
    pages: Vec<Vec<T>>,
    width: usize,
    /// The base-2 logarithm of the rows in a page.
    shift: u32,
    rows: u32,
}

impl<T: Default> Pages<T> {
    /// An empty array whose rows have `width` items.
    pub(crate) fn new(width: usize) -> Self {
        let shift = (PAGE_BYTES / (width.max(1) * size_of::<T>())).max(1).ilog2();
        Pages { pages: Vec::new(), width, shift, rows: 0 }
    }

    pub(crate) fn len(&self) -> u32 {
        self.rows
    }

    #[inline]
    fn locate(&self, row: u32) -> (usize, usize) {
        ((row >> self.shift) as usize, (row & ((1 << self.shift) - 1)) as usize * self.width)
    }

    #[inline]
    pub(crate) fn row(&self, row: u32) -> &[T] {
        let (page, start) = self.locate(row);
        &self.pages[page][start..start + self.width]
    }

    pub(crate) fn row_mut(&mut self, row: u32) -> &mut [T] {
        let (page, start) = self.locate(row);
        &mut self.pages[page][start..start + self.width]
    }

    /// The item of a row of width 1.
    #[inline]
    pub(crate) fn item(&self, row: u32) -> &T {
        let (page, start) = self.locate(row);
        &self.pages[page][start]
    }

    pub(crate) fn item_mut(&mut self, row: u32) -> &mut T {
        &mut self.row_mut(row)[0]
    }

    /// Appends a row of default items.
    pub(crate) fn push(&mut self) {
        let (page, start) = self.locate(self.rows);
        if page == self.pages.len() {
            self.pages.push(Vec::new());
        }
        // The first page grows by doubling, so that a small index stays small.
        let rows = if page == 0 { (self.rows + 1).next_power_of_two() } else { 1 << self.shift };
        let items = &mut self.pages[page];
        items.reserve_exact(rows as usize * self.width - start);
        items.resize_with(start + self.width, T::default);
        self.rows += 1;
    }

    /// Drops the last row.
    pub(crate) fn pop(&mut self) {
        self.rows -= 1;
        let (page, start) = self.locate(self.rows);
        self.pages[page].truncate(start);
        if self.rows == (page as u32) << self.shift {
            self.pages.pop();
            if self.pages.len() <= self.pages.capacity() / 4 {
                self.pages.shrink_to_fit();
            }
        }
    }

    /// The allocated bytes.
    pub(crate) fn memory(&self) -> usize {
        let items = self.pages.first().map_or(0, Vec::capacity) * self.pages.len();
        items * size_of::<T>() + self.pages.capacity() * size_of::<Vec<T>>()
    }
}
