//! Streams an object to S3 in parts of equal size. One part is sent while the next is filled.
//!
//! All uploads take their parts from one budget, in turns. Memory therefore does not grow with the
//! number of shards, and every node is read regularly.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use object_store::{MultipartUpload, ObjectStoreExt as _, PutPayload, PutPayloadMut};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::bucket::Object;
use super::if_found;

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

/// How long a server may take to show an object whose completion it has not confirmed.
const APPEARS_WITHIN: Duration = Duration::from_secs(30);
const APPEARANCE_POLL: Duration = Duration::from_millis(500);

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
    bytes: u64,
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
            bytes: 0,
        }
    }

    pub(super) fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        self.bytes += bytes.len() as u64;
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

    /// The last request is not canceled, or else the object might appear after the caller has
    /// removed it.
    pub(super) fn finish(mut self) -> io::Result<()> {
        if self.multipart.is_some() && !self.filling.is_empty() {
            self.send_part()?;
        }
        self.await_part()?;
        let small = self.take_part();
        let Some(multipart) = &mut self.multipart else { return self.object.put(&small) };
        if let Err(error) = self.object.bucket.call(multipart.complete())
            && !self.has_appeared(&error)?
        {
            return Err(error);
        }
        self.multipart = None;
        Ok(())
    }

    /// Whether a completion has taken effect despite its error. If its reply is lost, the repeated
    /// request finds no upload. No other run writes this key, so the size identifies the object.
    fn has_appeared(&self, error: &io::Error) -> io::Result<bool> {
        let Object { bucket, key } = self.object;
        let may_be_running = error.to_string().contains("NoSuchUpload");
        let begun = Instant::now();
        loop {
            match if_found(bucket.call(bucket.store.head(key))) {
                Ok(Some(head)) => return Ok(head.size == self.bytes),
                Ok(None) if may_be_running && begun.elapsed() < APPEARS_WITHIN => {}
                Ok(None) | Err(_) => return Ok(false),
            }
            wait(self.object, self.is_cancelled, async { sleep(APPEARANCE_POLL).await })?;
        }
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
        let permit = self.permit.take();
        self.parts += 1;
        if self.multipart.is_some() {
            self.spawn_part(part, permit);
            return Ok(());
        }
        // The first part is awaited, since it shows whether the server accepts checksums.
        bucket.upload(|store| {
            self.abort();
            // This is not canceled, because only its reply tells which upload to abort.
            self.multipart = Some(bucket.call(store.put_multipart(key))?);
            self.spawn_part(part.clone(), None);
            self.await_part()
        })
    }

    fn spawn_part(&mut self, part: PutPayload, permit: Option<OwnedSemaphorePermit>) {
        let request = self.multipart.as_mut().expect("the upload has begun").put_part(part);
        self.sending = Some(self.object.bucket.runtime.spawn(async move {
            let _permit = permit;
            request.await
        }));
    }

    fn await_part(&mut self) -> io::Result<()> {
        let Some(sending) = &mut self.sending else { return Ok(()) };
        let outcome = wait(self.object, self.is_cancelled, sending)?;
        self.sending = None;
        outcome?.map_err(|error| self.object.bucket.explain(&error))
    }

    fn abort(&mut self) {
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

/// Waits for a future, unless the upload is canceled.
fn wait<F: Future>(object: &Object, is_cancelled: &AtomicBool, future: F) -> io::Result<F::Output> {
    object.bucket.runtime.block_on(async {
        let mut future = std::pin::pin!(future);
        while !is_cancelled.load(Relaxed) {
            if let Ok(output) = timeout(CANCEL_POLL, &mut future).await {
                return Ok(output);
            }
        }
        Err(io::Error::other("the upload was canceled"))
    })
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        self.abort();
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
