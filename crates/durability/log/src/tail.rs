//! The end of the log, which writers move without a lock in common.
//!
//! A writer reserves its bytes with one compare-and-swap of the end. Then it copies them into the
//! last chunk. Meanwhile it holds the lock of its own shard. A reader loads the end and waits for
//! the shards that are locked: all bytes before that end are written then.
//!
//! An append that needs more than that takes the log's mutex and closes the end for its time. It
//! may need a new chunk or a SELECT. The version then tells other writers to look again.
//!
//! The model in `tests/mod.rs` checks the orderings with loom.

use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};

use crossbeam_utils::CachePadded;

use crate::chunk::Chunk;
use crate::inner::Inner;
use crate::sync::{AtomicU64, Mutex, MutexGuard, SHARDS, WRITERS, fence, thread_local};

/// The bit of the end that says that nobody may reserve.
const CLOSED: u64 = 1 << 63;

thread_local! {
    static SHARD: usize = WRITERS.fetch_add(1, Relaxed) % SHARDS;
}

/// The end of a log, and what its writers know of it.
pub(crate) struct Tail {
    /// The end of all reservations, and the version of the last chunk and of its database.
    state: CachePadded<(AtomicU64, AtomicU64)>,
    shards: Box<[CachePadded<Mutex<Shard>>]>,
}

/// A writer's view of the log.
#[derive(Default)]
pub(crate) struct Shard {
    /// The version of which it is the view. Versions begin with 1.
    version: u64,
    /// The last chunk, and the database whose commands may follow without SELECT.
    open: Option<(Arc<Chunk>, u32)>,
}

impl Tail {
    pub(crate) fn new() -> Tail {
        let state = CachePadded::new((AtomicU64::new(0), AtomicU64::new(1)));
        Tail { state, shards: (0..SHARDS).map(|_| CachePadded::default()).collect() }
    }

    /// The end of the log. The last bytes may be on their way still.
    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.state.0.load(Acquire) & !CLOSED
    }

    /// Waits until the bytes are written that lie before the result of an earlier [`Tail::end`].
    pub(crate) fn await_writers(&self) {
        let used = &self.shards[..WRITERS.load(Relaxed).min(SHARDS)];
        used.iter().filter(|shard| shard.is_locked()).for_each(|shard| drop(shard.lock()));
        // A shard that was seen unlocked was read without order.
        fence(Acquire);
    }

    /// Appends `len` bytes of commands in database `db`, which `fill` writes. Gives the end behind
    /// them. `None`: that needs [`Tail::closed`].
    #[inline]
    pub(crate) fn append(
        &self,
        inner: &Mutex<Inner>,
        (db, len): (u32, usize),
        fill: impl FnOnce(&mut [u8]),
    ) -> Option<u64> {
        let (end, version) = &*self.state;
        let mut shard = self.shards[SHARD.with(|shard| *shard)].lock();
        let mut at = end.load(Acquire);
        loop {
            if at & CLOSED != 0 || version.load(Relaxed) != shard.version {
                at = self.look_again(&mut shard, inner)?;
            }
            let behind = at + len as u64;
            let (chunk, _) = shard.open.as_ref().filter(|it| it.1 == db && behind <= it.0.end())?;
            // The end only grows while this shard is locked. If it is the same, so is the version.
            match end.compare_exchange_weak(at, behind, AcqRel, Acquire) {
                Ok(_) => {
                    // SAFETY: no other writer has reserved these bytes. Readers wait for the shard.
                    fill(unsafe { chunk.space(at, len) });
                    return Some(behind);
                }
                Err(now) => at = now,
            }
        }
    }

    /// Renews a writer's view, and gives the end. `None`: offsets have outgrown their 63 bits.
    #[cold]
    fn look_again(&self, shard: &mut Shard, inner: &Mutex<Inner>) -> Option<u64> {
        let inner = inner.lock();
        let open = inner.open_chunk().map(|(chunk, db)| (Arc::clone(chunk), db));
        *shard = Shard { version: self.state.1.load(Relaxed), open };
        Some(self.state.0.load(Acquire)).filter(|end| end & CLOSED == 0)
    }

    /// Changes the log while nobody reserves. A change that does not make the log longer needs
    /// [`Tail::exclude_writers`] too.
    #[inline]
    pub(crate) fn closed<T>(&self, inner: &mut Inner, change: impl FnOnce(&mut Inner) -> T) -> T {
        let (end, version) = &*self.state;
        let view = |inner: &Inner| inner.open_chunk().map(|(chunk, db)| (chunk.start(), db));
        inner.end = end.fetch_or(CLOSED, AcqRel);
        let (before, result) = (view(inner), change(inner));
        if view(inner) != before {
            version.store(version.load(Relaxed) + 1, Relaxed);
        }
        end.store(inner.end, Release);
        result
    }

    /// Locks all shards, and has their writers look again. The log's mutex comes after them.
    pub(crate) fn exclude_writers(&self) -> Vec<MutexGuard<'_, Shard>> {
        let mut shards: Vec<_> = self.shards.iter().map(|shard| shard.lock()).collect();
        shards.iter_mut().for_each(|shard| **shard = Shard::default());
        shards
    }
}
