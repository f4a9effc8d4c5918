//! The memory that an entry takes, and its account.

use super::{Entry, Form};
use crate::alloc::{account_at, counted_size, size_at};
use tessera_collections::{AnyCollection, SharedBytes};
use tessera_memory::Account;

/// Whether a value's block is in the right account, as far as that is easy to tell.
pub(super) fn may_be_stored(block: *const u8) -> bool {
    size_at(block).is_none() || account_at(block, 0) == Account::of_values()
}

fn account_of(string: &SharedBytes) -> Account {
    account_at(string.buffer().as_ptr(), string.memory())
}

/// A key gets a string. One that lies within its request is data from now on.
#[inline]
pub(super) fn adopt(string: &SharedBytes) {
    if !string.is_part() {
        debug_assert!(may_be_stored(string.buffer().as_ptr()), "it was built as data");
    } else if Account::of_values() == Account::Data && account_of(string) == Account::Working {
        string.adjustment().set_adopted(string.memory_with(counted_size));
    }
}

/// A key gives up its string. Replies and the log may keep it, as working memory.
#[inline]
pub(super) fn release(string: SharedBytes) {
    if string.is_shared() {
        let is_data = account_of(&string) == Account::Data;
        let bytes = if is_data { string.memory_with(counted_size) } else { 0 };
        string.adjustment().set_departing(bytes);
    }
}

impl Entry {
    /// Bytes of memory that the entry takes, as asked from the allocator. `samples`: as for
    /// [`tessera_collections::Collection::memory`].
    pub fn memory(&self, samples: usize) -> usize {
        let own = self.shape().size();
        match self.header().form() {
            Form::INTEGER | Form::EMBEDDED => own,
            Form::BOXED => own + self.boxed().memory(),
            _ => own + self.any_collection().map_or(0, |any| any.memory(samples)),
        }
    }

    /// As [`Entry::memory`], without the bytes that a sparse value has yet to allocate.
    pub fn allocated(&self, samples: usize) -> usize {
        let unallocated = match self.any_collection().as_deref() {
            Some(AnyCollection::Module(module)) => {
                module.value().memory(samples).saturating_sub(module.value().allocated())
            }
            _ => 0,
        };
        self.memory(samples) - unallocated
    }
}
