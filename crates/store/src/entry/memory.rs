//! The memory that an entry takes.

use super::{Entry, Form};
use tessera_collections::AnyCollection;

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
