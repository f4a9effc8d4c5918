//! Defragmentation of a table.

use super::{ITEMS_AHEAD, Item, Table, few};
use crate::defrag::{Countdown, Defrag};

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

    /// Moves the storage and passes each item to `move_item`. Returns whether more is left.
    pub(super) fn defrag(
        &mut self,
        buckets: &mut Countdown,
        defrag: &mut Defrag,
        move_item: impl Fn(&mut T, &mut Defrag),
    ) -> bool {
        buckets.run(self.bucket_count(), defrag, |bucket, defrag| {
            if let Some(ahead) = bucket.checked_sub(ITEMS_AHEAD) {
                self.prefetch_items(ahead);
            }
            defrag.charge(1);
            self.defrag_bucket(bucket, defrag);
            self.for_bucket_mut(bucket, |item| move_item(item, defrag));
            false
        })
    }
}
