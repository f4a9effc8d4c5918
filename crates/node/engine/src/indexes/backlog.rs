//! The changes that the indexes have taken from the feed.

use crossbeam_utils::CachePadded;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use tessera_store::FEED_PARTS;

/// The progress of the indexes through the feed.
#[derive(Default)]
pub struct Indexer {
    /// The progress through each part of the feed.
    pub parts: [CachePadded<PartBacklog>; FEED_PARTS],
    /// The background steps.
    pub steps: AtomicUsize,
    /// The background steps that have looked beyond the feed.
    pub rounds: AtomicUsize,
    /// The position of the index whose turn for maintenance it is.
    pub turn: AtomicUsize,
    /// The number of the period in which former entries were last freed.
    pub outlived_period: AtomicU64,
    /// Too many vectors were unlinked when they were last counted.
    pub lacks_links: AtomicBool,
    /// The unlinked vectors that are not blamed on writers.
    pub inherited_vectors: AtomicUsize,
    /// About so many evicted keys are still in the indexes.
    pub(crate) evicted: AtomicUsize,
    /// The indexes' mean bytes for a key, and the bytes that they are going to free anyway.
    pub(crate) bytes_per_key: AtomicUsize,
    pub(crate) surplus_bytes: AtomicUsize,
}

/// The progress through one part of the feed.
#[derive(Default)]
pub struct PartBacklog {
    /// The keys that were taken from it and are not indexed yet.
    pub keys: Mutex<Keys>,
    /// The changes up to this number are indexed, or postponed.
    pub applied: AtomicU64,
    /// The number of keys that were taken and are not indexed yet.
    pub taken: AtomicUsize,
    /// Some of them are postponed.
    pub has_postponed: AtomicBool,
}

/// Keys, each with the number of its first change.
#[derive(Default)]
pub struct Keys {
    /// The keys that are next.
    pub taken: BTreeMap<Box<[u8]>, u64>,
    /// The number of the last change that was taken.
    pub last: u64,
    /// Their slots were locked, or they had tentative writes.
    pub postponed: BTreeMap<Box<[u8]>, u64>,
}

/// The numbers of the last changes in all parts of the feed.
pub type Position = [u64; FEED_PARTS];
