//! The pages and entries that have left an index while a query still has them.
//!
//! They count as working memory from then on. Otherwise a slow query would cost keys.

use super::partition::Page;
use crate::entry::Entry;
use parking_lot::Mutex;
use std::sync::Arc;
use tessera_memory::{Adjustment, Scope};

#[derive(Default)]
pub(super) struct Outlived(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    pages: Vec<Arc<Page>>,
    entries: Vec<Entry>,
    bytes: usize,
    /// The last field, so it is dropped after the blocks.
    departing: Adjustment,
}

impl Outlived {
    /// Takes the index's last reference to an entry.
    pub(super) fn add_entry(&self, entry: Entry) {
        if entry.is_shared() {
            self.add(entry.memory(), |kept| kept.entries.push(entry));
        }
    }

    /// The same for a page.
    pub(super) fn add_page(&self, page: Arc<Page>) {
        self.add(page.memory(), |kept| kept.pages.push(page));
    }

    fn add(&self, bytes: usize, push: impl FnOnce(&mut Kept)) {
        let (mut kept, _scope) = (self.0.lock(), Scope::working());
        push(&mut kept);
        kept.bytes += bytes;
        kept.departing.set_departing(kept.bytes);
    }

    /// Frees those that no query has any more.
    pub(super) fn free_unused(&self) {
        let Kept { pages, entries, bytes, departing } = &mut *self.0.lock();
        // Pages refer to entries.
        pages.extract_if(.., |it| Arc::strong_count(it) == 1).for_each(|it| *bytes -= it.memory());
        entries.extract_if(.., |it| !it.is_shared()).for_each(|it| *bytes -= it.memory());
        departing.set_departing(*bytes);
        pages.shrink_to(2 * pages.len());
        entries.shrink_to(2 * entries.len());
    }
}
