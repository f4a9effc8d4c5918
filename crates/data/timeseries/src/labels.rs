//! The name and the labels of a series, which are in the index for as long as they exist.

use crate::index::Label;
use crate::{Name, packed};
use triomphe::Arc;

/// About the bytes of an entry in the index.
const ENTRY_BYTES: usize = 56;

/// It never changes, and the clones of a series share it.
#[derive(Debug)]
pub(crate) struct Identity {
    name: Name,
    /// The [`packed`] name and value of each label. A name may occur more than once.
    labels: Box<[u8]>,
    count: usize,
}

impl Identity {
    pub(crate) fn new(name: &[u8], labels: &[u8]) -> Arc<Identity> {
        let count = packed::pairs(labels).count();
        let identity = Identity { name: name.into(), labels: labels.into(), count };
        for (name, value) in identity.labels() {
            Label::new(name, value).register(&identity.name);
        }
        Arc::new(identity)
    }

    pub(crate) fn name(&self) -> &[u8] {
        &self.name
    }

    pub(crate) fn packed_labels(&self) -> &[u8] {
        &self.labels
    }

    pub(crate) fn labels(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        packed::pairs(&self.labels)
    }

    pub(crate) fn label_count(&self) -> usize {
        self.count
    }

    /// Its bytes, with those in the index.
    pub(crate) fn memory(&self) -> usize {
        size_of::<Identity>() + self.name.len() + self.labels.len() + self.count * ENTRY_BYTES
    }
}

impl Drop for Identity {
    fn drop(&mut self) {
        for (name, value) in self.labels() {
            Label::new(name, value).unregister(&self.name);
        }
    }
}
