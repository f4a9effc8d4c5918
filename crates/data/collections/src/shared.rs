//! A string that several owners read: a key, replies on their way, the replication log.
//!
//! The bytes never change while there is a second owner. They may lie within a larger buffer, which
//! is the request that has brought them.

use crate::defrag::Defrag;
use std::ops::{Deref, Range};
use std::ptr::NonNull;
use tessera_memory::Adjustment;
use triomphe::Arc;

/// Bytes with a count of their owners. A clone copies nothing.
#[derive(Clone)]
pub struct SharedBytes(Arc<Buffer>);

struct Buffer {
    bytes: Vec<u8>,
    /// The bytes of the buffer before the string, and behind it.
    before: u32,
    behind: u32,
    /// Makes the buffer count as data exactly while a key has it.
    adjustment: Adjustment,
}

impl From<Vec<u8>> for SharedBytes {
    fn from(bytes: Vec<u8>) -> SharedBytes {
        let adjustment = Adjustment::default();
        SharedBytes(Arc::new(Buffer { bytes, before: 0, behind: 0, adjustment }))
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.0.bytes[self.range()]
    }
}

impl std::fmt::Debug for SharedBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        <[u8]>::fmt(self, f)
    }
}

impl SharedBytes {
    /// The string at `range` of a buffer.
    ///
    /// # Panics
    /// If the buffer does not have the range, or has 4 GiB on one side of it.
    pub fn within(bytes: Vec<u8>, range: Range<usize>) -> SharedBytes {
        assert!(range.start <= range.end && range.end <= bytes.len());
        let [before, behind] = [range.start, bytes.len() - range.end]
            .map(|len| u32::try_from(len).expect("a request is shorter than 4 GiB"));
        SharedBytes(Arc::new(Buffer { bytes, before, behind, adjustment: Adjustment::default() }))
    }

    /// The whole buffer.
    #[inline]
    pub fn buffer(&self) -> &[u8] {
        &self.0.bytes
    }

    /// The place of the string in the buffer.
    #[inline]
    pub fn range(&self) -> Range<usize> {
        self.0.before as usize..self.0.bytes.len() - self.0.behind as usize
    }

    /// The bytes that were asked from the allocator.
    pub fn memory(&self) -> usize {
        self.memory_with(Vec::capacity)
    }

    /// The bytes that it takes, if `block_size` gives those of a buffer.
    pub fn memory_with(&self, block_size: fn(&Vec<u8>) -> usize) -> usize {
        size_of::<usize>() + size_of::<Buffer>() + block_size(&self.0.bytes)
    }

    /// The adjustment of its account. Only a key that has it may change this.
    #[inline]
    pub fn adjustment(&self) -> &Adjustment {
        &self.0.adjustment
    }

    /// Whether it is only a part of its buffer.
    #[inline]
    pub fn is_part(&self) -> bool {
        self.0.before != 0 || self.0.behind != 0
    }

    /// Whether it has another owner just now.
    pub fn is_shared(&self) -> bool {
        !self.0.is_unique()
    }

    /// The string, to be changed. `None`: it has another owner, or is only a part of its buffer.
    #[inline]
    pub fn editable(&mut self) -> Option<&mut Vec<u8>> {
        let buffer = Arc::get_mut(&mut self.0)?;
        (buffer.before == 0 && buffer.behind == 0).then_some(&mut buffer.bytes)
    }

    /// Moves the buffer and the header out of sparse spans, unless there is another owner.
    pub fn defrag(&mut self, defrag: &mut Defrag) {
        let Some(buffer) = Arc::get_mut(&mut self.0) else { return };
        defrag.vec(&mut buffer.bytes);
        if defrag.wants(std::ptr::from_ref(buffer).cast(), size_of::<Buffer>()) {
            let bytes = std::mem::take(&mut buffer.bytes);
            let adjustment = std::mem::take(&mut buffer.adjustment);
            self.0 = Arc::new(Buffer { bytes, adjustment, ..*buffer });
        }
    }

    /// Takes the whole buffer.
    ///
    /// # Errors
    /// If it has another owner.
    pub fn into_buffer(self) -> Result<Vec<u8>, SharedBytes> {
        Arc::try_unwrap(self.0).map(|buffer| buffer.bytes).map_err(SharedBytes)
    }

    /// The one pointer that this is.
    pub fn into_raw(self) -> NonNull<u8> {
        NonNull::new(Arc::into_raw(self.0).cast_mut().cast()).expect("an allocation")
    }

    /// The opposite of [`SharedBytes::into_raw`].
    ///
    /// # Safety
    /// The pointer has come from there. At most one result for it is ever dropped.
    #[inline]
    pub unsafe fn from_raw(pointer: NonNull<u8>) -> SharedBytes {
        // SAFETY: the caller's promises.
        SharedBytes(unsafe { Arc::from_raw(pointer.as_ptr().cast_const().cast()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_owner_changes_or_takes_the_bytes() {
        let mut first = SharedBytes::from(b"value".to_vec());
        let second = first.clone();
        assert_eq!(first.editable(), None);
        drop(second.into_buffer().expect_err("the first one has it"));
        first.editable().expect("it is the only owner").push(b's');
        assert_eq!(first.into_buffer().ok(), Some(b"values".to_vec()));
    }

    #[test]
    fn a_string_within_a_request_shows_only_itself() {
        let mut value = SharedBytes::within(b"SET k value\r\n".to_vec(), 6..11);
        assert_eq!((&*value, value.buffer().len()), (&b"value"[..], 13));
        assert_eq!(value.editable(), None);
    }
}
