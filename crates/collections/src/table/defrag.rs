//! Defragmentation of a table's own storage.

use super::{Item, Table, few};
use crate::defrag::Defrag;

impl<T: Item> Table<T> {
    /// Moves the storage of a bucket, but not its items: the array or directory at bucket 0, a
    /// segment at its first bucket, and the overflow chain. Does nothing beyond the last bucket.
    pub fn defrag_bucket(&mut self, bucket: usize, defrag: &mut Defrag) {
        if bucket >= self.bucket_count() {
            return;
        }
        if self.is_few() {
            // SAFETY: a table without buckets has an array of `len` words.
            unsafe { self.buckets.defrag_start(few::layout(self.len()), defrag) };
            return;
        }
        self.buckets.defrag(bucket, defrag);
        self.buckets.at_mut(bucket).defrag_overflow(defrag);
    }
}
