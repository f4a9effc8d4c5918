//! The memory of requests and replies on their way through the proxy port and its links.
//!
//! `maxmemory` does not count it, so it evicts no key. The I/O threads keep it within a budget
//! instead (`server/src/io/forwarding.rs`).
//!
//! A thread reports its buffers after each piece of work. During that work, other threads read its
//! allocation counter, and take all growth for such buffers. Otherwise they would evict keys for a
//! large reply in the moment before it is reported.

use crate::ClientInfo;
use crossbeam_utils::CachePadded;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicI64, AtomicUsize};
use tessera_store::{taken_by, taken_by_thread, thread_counter};

/// The counter of a thread that is doing other work.
const IDLE: usize = usize::MAX;

struct Gauge {
    /// The reported bytes. A client may change its thread, so only the sum of all has a meaning.
    bytes: AtomicI64,
    /// During work: the number of the thread's allocation counter, and its value at the start.
    counter: AtomicUsize,
    taken_before: AtomicI64,
}

/// The gauges of all threads.
pub struct Forwarding(Box<[CachePadded<Gauge>]>);

/// Work that allocates buffers for forwarding. They are reported before this is dropped.
#[must_use]
pub struct ForwardingWork<'f>(Option<&'f Gauge>);

/// Bytes that are reported until this is dropped.
#[must_use]
pub(crate) struct Reserved<'f>(&'f Gauge, i64);

impl Forwarding {
    pub(crate) fn new(threads: usize) -> Forwarding {
        let gauge = |_| Gauge { bytes: 0.into(), counter: IDLE.into(), taken_before: 0.into() };
        Forwarding((0..threads.max(1)).map(gauge).map(CachePadded::new).collect())
    }

    #[inline]
    fn gauge(&self, thread: usize) -> &Gauge {
        &self.0[thread % self.0.len()]
    }

    /// Some buffers of a thread took `before` bytes, and now take `after`.
    #[inline]
    pub fn report(&self, thread: usize, before: usize, after: usize) {
        if before != after {
            self.gauge(thread).bytes.fetch_add(after as i64 - before as i64, Relaxed);
        }
    }

    /// Reports the buffers of a link or of a client of the proxy port. Only its thread calls this.
    #[inline]
    pub fn account(&self, client: &ClientInfo) {
        self.account_as(client, bytes_of(client));
    }

    /// The same if they have grown. Buffers that it has given up may not be discarded yet.
    #[inline]
    pub(crate) fn account_growth(&self, client: &ClientInfo) {
        let reported = client.buffers.forwarded_bytes.load(Relaxed);
        self.account_as(client, bytes_of(client).max(reported));
    }

    /// Reports a client as taking so many bytes.
    #[inline]
    pub fn account_as(&self, client: &ClientInfo, bytes: usize) {
        let reported = &client.buffers.forwarded_bytes;
        self.report(client.thread(), reported.load(Relaxed), bytes);
        reported.store(bytes, Relaxed);
    }

    pub(crate) fn reserve(&self, thread: usize, bytes: usize) -> Reserved<'_> {
        self.report(thread, 0, bytes);
        Reserved(self.gauge(thread), bytes as i64)
    }

    /// Begins a piece of work on the calling thread, which has this number.
    #[inline]
    pub fn begin_work(&self, thread: usize) -> ForwardingWork<'_> {
        let gauge = self.gauge(thread);
        if gauge.counter.load(Relaxed) != IDLE {
            return ForwardingWork(None);
        }
        gauge.taken_before.store(taken_by_thread(), Relaxed);
        gauge.counter.store(thread_counter(), Release);
        ForwardingWork(Some(gauge))
    }

    /// The bytes that all threads have reported.
    pub fn bytes(&self) -> usize {
        let sum: i64 = self.0.iter().map(|gauge| gauge.bytes.load(Relaxed)).sum();
        sum.try_into().unwrap_or(0)
    }

    /// The same, with the growth of other threads that are at work. The calling thread's own growth
    /// counts, since the request that it serves may be storing keys.
    pub(crate) fn uncounted(&self) -> usize {
        let own = thread_counter();
        let growth = |gauge: &CachePadded<Gauge>| match gauge.counter.load(Acquire) {
            counter if counter == IDLE || counter == own => 0,
            counter => (taken_by(counter) - gauge.taken_before.load(Relaxed)).max(0) as usize,
        };
        self.0.iter().map(growth).sum::<usize>() + self.bytes()
    }
}

#[inline]
fn bytes_of(client: &ClientInfo) -> usize {
    let buffers = &client.buffers;
    buffers.query_room.load(Relaxed)
        + buffers.reply_room.load(Relaxed)
        + buffers.job_bytes.load(Relaxed)
        + client.queued_bytes()
}

impl ClientInfo {
    /// The bytes of the commands that it has queued after MULTI.
    #[inline]
    pub fn queued_bytes(&self) -> usize {
        self.transaction.queued_bytes.load(Relaxed)
    }
}

impl Drop for ForwardingWork<'_> {
    #[inline]
    fn drop(&mut self) {
        if let Some(gauge) = self.0 {
            gauge.counter.store(IDLE, Release);
        }
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.0.bytes.fetch_sub(self.1, Relaxed);
    }
}
