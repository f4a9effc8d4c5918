//! Streams an object to S3 in parts of equal size. One part is sent while the next is filled.
//!
//! All uploads take their parts from one budget, in turns. Memory therefore does not grow with the
//! number of shards, and every node is read regularly.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use object_store::{MultipartUpload, ObjectStoreExt as _, PutPayload, PutPayloadMut};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::bucket::Object;

const MIB: usize = 1 << 20;

/// The memory for all parts. Four parts fit in any case, however large they are.
pub(super) const BUDGET_MIB: usize = 40;

/// The limits of S3.
const PART_MIN_MIB: u64 = 5;
const PART_MAX_MIB: u64 = 5 << 10;
const PARTS_MAX: u64 = 10_000;

/// A part consists of blocks of this many bytes, which the allocator reuses.
const BLOCK: usize = 64 << 10;

const CANCEL_POLL: Duration = Duration::from_millis(50);
const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

/// An object that appears only when it is finished.
pub(crate) struct Upload<'a> {
    object: &'a Object,
    is_cancelled: &'a AtomicBool,
    part_mib: usize,
    filling: PutPayloadMut,
    /// The share of the budget for the part that is being filled.
    permit: Option<OwnedSemaphorePermit>,
    sending: Option<JoinHandle<object_store::Result<()>>>,
    /// `None` before the first part and after the last.
    multipart: Option<Box<dyn MultipartUpload>>,
    parts: u64,
}

/// The size of the parts, with room for twice the estimated bytes.
fn part_mib(estimate: u64) -> usize {
    estimate.div_ceil(PARTS_MAX / 2 * MIB as u64).clamp(PART_MIN_MIB, PART_MAX_MIB) as usize
}

impl<'a> Upload<'a> {
    pub(super) fn new(object: &'a Object, estimate: u64, is_cancelled: &'a AtomicBool) -> Self {
        Upload {
            object,
            is_cancelled,
            part_mib: part_mib(estimate),
            filling: PutPayloadMut::new().with_block_size(BLOCK),
            permit: None,
            sending: None,
            multipart: None,
            parts: 0,
        }
    }

    pub(super) fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            if self.permit.is_none() {
                let share = self.part_mib.min(BUDGET_MIB / 4) as u32;
                let turn = Arc::clone(&self.object.bucket.budget).acquire_many_owned(share);
                self.permit =
                    Some(wait(self.object, self.is_cancelled, turn)?.expect("it is open"));
            }
            let room = self.part_mib * MIB - self.filling.content_length();
            let (piece, rest) = bytes.split_at(room.min(bytes.len()));
            self.filling.extend_from_slice(piece);
            if piece.len() == room {
                self.send_part()?;
            }
            bytes = rest;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        let Object { bucket, key } = self.object;
        if self.multipart.is_some() && !self.filling.is_empty() {
            self.send_part()?;
        }
        self.await_part()?;
        let small = self.take_part();
        // These are not cancelled, or else the object might appear after the caller has removed it.
        match &mut self.multipart {
            Some(multipart) => bucket.call(multipart.complete())?,
            None => bucket.call(bucket.store.put(key, small))?,
        };
        self.multipart = None;
        Ok(())
    }

    fn take_part(&mut self) -> PutPayload {
        std::mem::replace(&mut self.filling, PutPayloadMut::new().with_block_size(BLOCK)).freeze()
    }

    fn send_part(&mut self) -> io::Result<()> {
        let Object { bucket, key } = self.object;
        self.await_part()?;
        if self.parts == PARTS_MAX {
            let why = format!("it needs more than {PARTS_MAX} parts of {} MiB", self.part_mib);
            return Err(io::Error::other(why));
        }
        let part = self.take_part();
        let multipart = match &mut self.multipart {
            Some(multipart) => multipart,
            // This is not cancelled, because only its reply tells which upload to abort.
            none => none.insert(bucket.call(bucket.store.put_multipart(key))?),
        };
        let request = multipart.put_part(part);
        let permit = self.permit.take();
        self.parts += 1;
        self.sending = Some(bucket.runtime.spawn(async move {
            let _permit = permit;
            request.await
        }));
        Ok(())
    }

    fn await_part(&mut self) -> io::Result<()> {
        let Some(sending) = &mut self.sending else { return Ok(()) };
        let outcome = wait(self.object, self.is_cancelled, sending)?;
        self.sending = None;
        outcome?.map_err(|error| self.object.bucket.explain(&error))
    }
}

/// Waits for a future, unless the upload is cancelled.
fn wait<F: Future>(object: &Object, is_cancelled: &AtomicBool, future: F) -> io::Result<F::Output> {
    object.bucket.runtime.block_on(async {
        let mut future = std::pin::pin!(future);
        while !is_cancelled.load(Relaxed) {
            if let Ok(output) = timeout(CANCEL_POLL, &mut future).await {
                return Ok(output);
            }
        }
        Err(io::Error::other("the upload was cancelled"))
    })
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let Some(mut multipart) = self.multipart.take() else { return };
        let sending = self.sending.take();
        self.object.bucket.runtime.block_on(async {
            if let Some(sending) = sending {
                sending.abort();
                let _ = sending.await;
            }
            // If S3 is out of reach, only the bucket's lifecycle rule can remove the parts.
            let _ = timeout(ABORT_TIMEOUT, multipart.abort()).await;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_large_shard_are_few_enough() {
        for (gib, mib) in [(0, 5), (24, 5), (100, 21), (500, 103)] {
            assert_eq!(part_mib(gib << 30), mib);
            assert!((mib * MIB) as u64 * PARTS_MAX >= 2 * (gib << 30));
        }
    }
}
