//! A growable array whose clones share their memory until it is changed.
//!
//! Rows of equal length lie in pages of 8 to 64 KiB, and directories point to 127 pages each. A
//! clone copies one pointer for each directory. The first write after that copies one directory and
//! one page. The first page has no directory and grows gradually, so a small array stays small.

use tessera_collections::defrag::Defrag;
use triomphe::Arc;

/// The bytes of a page's reference count, which has to fit into the allocator's size class too.
const HEADER: usize = size_of::<usize>();
/// With its reference count, a directory fills 2 KiB.
const DIRECTORY_PAGES: usize = 127;
const PAGE_BYTES_MIN: usize = 8 << 10;
const PAGE_BYTES_MAX: usize = 64 << 10;
/// The rows that a page should hold, so that little of it is wasted.
const PAGE_ROWS_MIN: usize = 16;

type Page<T> = Option<Arc<[T]>>;
type Directory<T> = Arc<[Page<T>; DIRECTORY_PAGES]>;

/// Rows of `width` values each. Unused values are `T::default()`, which should own no memory.
#[derive(Clone, Debug)]
pub struct SharedRows<T> {
    first: Page<T>,
    directories: Vec<Directory<T>>,
    len: usize,
    /// The address of the page that stands for all unwritten ones; 0: there is none. After that
    /// page is freed, a single other one may have its address.
    blank: usize,
    width: u32,
    page_rows: u32,
}

impl<T: Clone + Default> SharedRows<T> {
    /// An array without rows.
    ///
    /// # Panics
    /// Unless the width is positive and fits 32 bits.
    pub fn new(width: usize) -> SharedRows<T> {
        let row_bytes = width * size_of::<T>();
        let page_bytes =
            (row_bytes * PAGE_ROWS_MIN).next_power_of_two().clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX);
        SharedRows {
            first: None,
            directories: Vec::new(),
            len: 0,
            blank: 0,
            width: width.try_into().expect("the caller limits the width"),
            page_rows: ((page_bytes - HEADER) / row_bytes).max(1) as u32,
        }
    }

    /// An array of `len` default rows. Its pages share one allocation until they are written, so
    /// even a huge array is made at once.
    pub fn with_len(width: usize, len: usize) -> SharedRows<T> {
        let mut rows = Self::new(width);
        rows.len = len;
        rows.first = Some(rows.new_page(len.min(rows.page_rows())));
        let further = rows.pages().saturating_sub(1);
        if further > 0 {
            rows.blank = rows.page(0).as_ptr().addr();
        }
        let directory = |pages: usize| {
            Arc::new(std::array::from_fn(|at| if at < pages { rows.first.clone() } else { None }))
        };
        let mut directories = Vec::with_capacity(further.div_ceil(DIRECTORY_PAGES));
        if further >= DIRECTORY_PAGES {
            directories.resize(further / DIRECTORY_PAGES, directory(DIRECTORY_PAGES));
        }
        if !further.is_multiple_of(DIRECTORY_PAGES) {
            directories.push(directory(further % DIRECTORY_PAGES));
        }
        rows.directories = directories;
        rows
    }

    /// The number of rows.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no rows.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of values in a row.
    #[inline]
    pub fn width(&self) -> usize {
        self.width as usize
    }

    /// A row. Like the methods below, it panics if there is no such row.
    #[inline]
    pub fn row(&self, index: usize) -> &[T] {
        let (page, start) = self.locate(index);
        &self.page(page)[start..start + self.width()]
    }

    /// A row, to be changed.
    #[inline]
    pub fn row_mut(&mut self, index: usize) -> &mut [T] {
        let (page, start) = self.locate(index);
        let end = start + self.width();
        &mut unique(self.place_mut(page))[start..end]
    }

    /// The values from a row on, up to the end of its page.
    pub fn run(&self, index: usize) -> &[T] {
        let (page, start) = self.locate(index);
        &self.page(page)[start..self.used_values(page)]
    }

    /// As [`SharedRows::run`], to be changed.
    pub fn run_mut(&mut self, index: usize) -> &mut [T] {
        let (page, start) = self.locate(index);
        let end = self.used_values(page);
        &mut unique(self.place_mut(page))[start..end]
    }

    /// Appends a default row, and returns it.
    pub fn push(&mut self) -> &mut [T] {
        let index = self.len;
        if index < self.page_rows() {
            if index * self.width() == self.first.as_ref().map_or(0, |page| page.len()) {
                self.resize_first((index + 1 + index / 2).min(self.page_rows()));
            }
        } else if index.is_multiple_of(self.page_rows()) {
            let page = index / self.page_rows();
            if (page - 1).is_multiple_of(DIRECTORY_PAGES) {
                self.directories.push(Arc::new(std::array::from_fn(|_| None)));
            }
            *self.place_mut(page) = Some(self.new_page(self.page_rows()));
        }
        self.len += 1;
        self.row_mut(index)
    }

    /// Removes the last row.
    pub fn pop(&mut self) {
        let (page, start) = self.locate(self.len - 1);
        if start == 0 {
            *self.place_mut(page) = None;
            self.directories.truncate(page.saturating_sub(1).div_ceil(DIRECTORY_PAGES));
        } else {
            self.row_mut(self.len - 1).fill(T::default());
        }
        self.len -= 1;
        if page == 0 && start > 0 && start < self.page(0).len() / 4 {
            self.resize_first(self.len * 2);
        }
    }

    /// The bytes of its pages and directories, shared or not, without what the values own.
    pub fn memory(&self) -> usize {
        self.bytes_of(self.pages(), self.directories.len())
    }

    /// As [`SharedRows::memory`], but all unwritten pages count as one. This reads the directories.
    pub fn allocated(&self) -> usize {
        // Only directories without a written page occur twice.
        let directories = self.directories.chunk_by(Arc::ptr_eq).map(|equal| &equal[0]);
        let pages = self.first.iter().chain(directories.clone().flat_map(|it| it.iter().flatten()));
        let written = pages.filter(|page| !self.is_blank(page)).count();
        self.bytes_of(self.pages().min(written + 1), directories.count())
    }

    fn bytes_of(&self, pages: usize, directories: usize) -> usize {
        let page_bytes = self.first.as_ref().map_or(0, |page| HEADER + size_of_val(&**page));
        let directory_bytes = HEADER + size_of::<[Page<T>; DIRECTORY_PAGES]>();
        pages * page_bytes
            + directories * directory_bytes
            + self.directories.capacity() * size_of::<Directory<T>>()
    }

    fn is_blank(&self, page: &[T]) -> bool {
        page.as_ptr().addr() == self.blank
    }

    /// Copies every written page that it shares.
    pub fn unshare(&mut self) {
        for page in 0..self.pages() {
            if !self.is_blank(self.page(page)) {
                unique(self.place_mut(page));
            }
        }
    }

    /// Moves the pages from `next_page` on that no clone shares, until the budget is spent, and
    /// shows their values to `each`. Returns whether pages are left.
    pub fn defrag(
        &mut self,
        next_page: &mut usize,
        defrag: &mut Defrag,
        each: &mut dyn FnMut(&mut [T], &mut Defrag),
    ) -> bool {
        while *next_page < self.pages() {
            self.defrag_page(*next_page, defrag, each);
            *next_page += 1;
            if defrag.is_spent() {
                break;
            }
        }
        *next_page < self.pages()
    }

    fn defrag_page(
        &mut self,
        page: usize,
        defrag: &mut Defrag,
        each: &mut dyn FnMut(&mut [T], &mut Defrag),
    ) {
        defrag.charge(1);
        if let Some(further) = page.checked_sub(1) {
            let directory = &mut self.directories[further / DIRECTORY_PAGES];
            if !directory.is_unique() {
                return;
            }
            let is_first = further.is_multiple_of(DIRECTORY_PAGES);
            if is_first && defrag.wants(directory.as_ptr().cast(), size_of_val(&**directory)) {
                *directory = Arc::new((**directory).clone());
            }
        } else {
            defrag.vec(&mut self.directories);
        }
        let used = self.used_values(page);
        let place = self.place_mut(page);
        let Some(values) = place.as_mut().and_then(Arc::get_mut) else { return };
        each(&mut values[..used], defrag);
        if defrag.wants(values.as_ptr().cast(), size_of_val(values)) {
            *place = Some(values.iter_mut().map(std::mem::take).collect());
        }
    }

    #[inline]
    fn page_rows(&self) -> usize {
        self.page_rows as usize
    }

    fn pages(&self) -> usize {
        self.len.div_ceil(self.page_rows())
    }

    fn used_values(&self, page: usize) -> usize {
        (self.len - page * self.page_rows()).min(self.page_rows()) * self.width()
    }

    /// The page of a row, and the position of its first value there.
    #[inline]
    fn locate(&self, index: usize) -> (usize, usize) {
        assert!(index < self.len, "the row exists");
        (index / self.page_rows(), index % self.page_rows() * self.width())
    }

    #[inline]
    fn page(&self, page: usize) -> &[T] {
        let place = match page.checked_sub(1) {
            Some(at) => &self.directories[at / DIRECTORY_PAGES][at % DIRECTORY_PAGES],
            None => &self.first,
        };
        place.as_deref().expect("a page in use exists")
    }

    #[inline]
    fn place_mut(&mut self, page: usize) -> &mut Page<T> {
        let Some(at) = page.checked_sub(1) else { return &mut self.first };
        &mut Arc::make_mut(&mut self.directories[at / DIRECTORY_PAGES])[at % DIRECTORY_PAGES]
    }

    fn new_page(&self, rows: usize) -> Arc<[T]> {
        (0..rows * self.width()).map(|_| T::default()).collect()
    }

    fn resize_first(&mut self, rows: usize) {
        let mut page = self.new_page(rows);
        let used = self.len * self.width();
        if used > 0 {
            let values = Arc::get_mut(&mut page).expect("it is new");
            values[..used].swap_with_slice(&mut unique(&mut self.first)[..used]);
        }
        self.first = Some(page);
    }
}

/// The values of a page, which is copied first if it is shared.
#[inline]
fn unique<T: Clone>(place: &mut Page<T>) -> &mut [T] {
    let page = place.as_mut().expect("a page in use exists");
    if !page.is_unique() {
        *page = copy_of(page);
    }
    Arc::get_mut(page).expect("it is not shared")
}

#[cold]
fn copy_of<T: Clone>(values: &[T]) -> Arc<[T]> {
    values.iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn first_values(rows: &SharedRows<u32>) -> Vec<u32> {
        let mut values = Vec::new();
        while values.len() < rows.len() {
            values.extend(rows.run(values.len()).iter().step_by(rows.width()));
        }
        values
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn rows_and_their_clones_follow_a_model(
            width in prop::sample::select(vec![1, 3, 500, 9000]),
            len in 0..300_usize,
            steps in prop::collection::vec((0..5, 0..200_usize), 0..30),
        ) {
            let mut rows = SharedRows::<u32>::with_len(width, len);
            let mut model = vec![0; len];
            let mut clones = Vec::new();
            for (step, number) in steps {
                match step {
                    0 => for value in 0..number as u32 {
                        prop_assert!(rows.push().iter().all(|&it| it == 0));
                        rows.row_mut(model.len())[0] = value;
                        model.push(value);
                    },
                    1 => for _ in 0..number.min(model.len()) {
                        rows.pop();
                        model.pop();
                    },
                    2 if number < model.len() => {
                        rows.run_mut(number)[0] += 1;
                        model[number] += 1;
                    }
                    3 => clones.push((rows.clone(), model.clone())),
                    _ => {
                        let mut defrag = Defrag::new(|_| true);
                        let has_more = rows.defrag(&mut 0, &mut defrag, &mut |_, _| {});
                        prop_assert!(!has_more);
                    }
                }
                prop_assert!(rows.memory() >= model.len() * width * 4);
            }
            clones.push((rows, model));
            for (rows, model) in clones {
                prop_assert_eq!(first_values(&rows), model);
            }
        }
    }

    #[test]
    fn only_written_pages_are_allocated_also_in_a_copy() {
        let mut rows = SharedRows::<u64>::with_len(1, 5_000_000);
        assert!(rows.allocated() < 16_000, "{}", rows.allocated());
        (0..10).for_each(|at| rows.row_mut(at * 500_000)[0] = 1);
        let mut copy = rows.clone();
        copy.unshare();
        assert_ne!(copy.row(500_000).as_ptr(), rows.row(500_000).as_ptr());
        for bytes in [rows.allocated(), copy.allocated()] {
            assert!((11 * PAGE_BYTES_MIN..140_000).contains(&bytes), "{bytes}");
        }
        (0..rows.len())
            .step_by(1000)
            .chain([rows.len() - 1])
            .for_each(|at| rows.row_mut(at)[0] = 1);
        assert_eq!(rows.allocated(), rows.memory());
    }

    #[test]
    fn an_array_gives_its_memory_back() {
        let mut rows = SharedRows::<u64>::with_len(1, 500_000);
        assert!((4_000_000..4_100_000).contains(&rows.memory()));
        (1..500_000).for_each(|_| rows.pop());
        assert!(rows.memory() < 100, "{}", rows.memory());
    }
}
