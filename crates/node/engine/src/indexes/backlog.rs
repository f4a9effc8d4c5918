//! The changes that the indexes have taken from the feed.

use crossbeam_utils::CachePadded;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use tessera_store::FEED_PARTS;

/// The progress of the indexes through the feed.
#[derive(Default)]
pub(crate) struct Indexer {
    pub(crate) parts: [CachePadded<Part>; FEED_PARTS],
    /// The background steps, and those of them that have looked beyond the feed.
    pub(crate) steps: AtomicUsize,
    pub(crate) rounds: AtomicUsize,
    /// The position of the index whose turn for maintenance it is.
    pub(crate) turn: AtomicUsize,
    /// The number of the period in which former entries were last freed.
    pub(crate) outlived_period: AtomicU64,
    /// Too many vectors were unlinked when they were last counted.
    pub(crate) lacks_links: AtomicBool,
    /// The unlinked vectors that are not blamed on writers.
    pub(crate) inherited_vectors: AtomicUsize,
    /// About so many evicted keys are still in the indexes.
    pub(crate) evicted: AtomicUsize,
    /// The indexes' mean bytes for a key, and the bytes that they are going to free anyway.
    pub(crate) bytes_per_key: AtomicUsize,
    pub(crate) surplus_bytes: AtomicUsize,
}

#[derive(Default)]
pub(crate) struct Part {
    pub(crate) keys: Mutex<Keys>,
    /// The changes up to this number are indexed, or postponed.
    pub(crate) applied: AtomicU64,
    /// The number of keys that were taken and are not indexed yet.
    pub(crate) taken: AtomicUsize,
    pub(crate) has_postponed: AtomicBool,
}

/// Keys, each with the number of its first change.
#[derive(Default)]
pub(crate) struct Keys {
    pub(crate) taken: BTreeMap<Box<[u8]>, u64>,
    /// The number of the last change that was taken.
    pub(crate) last: u64,
    /// Their slots were locked, or they had tentative writes.
    pub(crate) postponed: BTreeMap<Box<[u8]>, u64>,
}

/// The numbers of the last changes in all parts of the feed.
pub(crate) type Position = [u64; FEED_PARTS];
