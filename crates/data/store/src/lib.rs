//! The keyspace: 16,384 slots, each with its own mutex, state and tables.
//!
//! How it works: a key's [`KeyHash`] names its slot; [`SharedGuard::lock`] locks that slot; the
//! guard finds, inserts and removes entries of one of the databases. An entry is one allocation
//! with key, expiry and a small value together (`entry.rs`); a table is a linear hash table of
//! cache-line buckets that grows a bucket at a time (`tessera_collections::table`). A [`Snapshot`]
//! walks all slots while writers go on: a writer that is about to change an entry which the walk
//! has not reached hands it over first.
//!
//! The lock order is in the types: a [`SharedGuard`] comes first, and only one guard of slots can
//! be taken from it at a time; [`SharedGuard::lock_many_within`] waits in order. A thread that
//! serves clients waits for a lock only for as long as its [`WaitBudget`] lasts.
//!
//! Every change goes through `lookup.rs`, which records it for snapshots, WATCH, blocked clients,
//! client-side caches and the feed of search (`feed.rs`). A write that may be undone also records
//! its inverse in a journal (`journal.rs`), by element for large collections. A large string stays
//! in its input buffer, which the key, the log and replies share until one of them changes it.
//!
//! The allocator (`alloc/`) counts data and working memory apart. Large values are freed in the
//! background (`discard.rs`). Defragmentation (`defrag.rs`) moves allocations out of sparse spans
//! under their slot's lock, and its thread moves dense spans into huge pages (`alloc/huge.rs`).
//!
//! Deliberately not here: commands, file formats, clocks, threads. Values other than strings are
//! `tessera_collections`'. Everything public is safe to use.

mod access;
mod alloc;
mod counts;
mod defrag;
mod discard;
mod entry;
mod feed;
mod growth;
mod hash;
mod held;
mod hidden;
mod journal;
mod keyspace;
mod lookup;
mod many_slots;
mod marks;
mod reading;
mod rest;
mod sample;
mod scan;
mod slot;
mod snapshot;
mod staging;
mod states;
mod tracked;
mod traffic;
mod usage;
mod wait_budget;

pub use access::{Lfu, idle_seconds, last_use};
pub use alloc::{
    Collapser, CountingAlloc, allocator_report, flush_thread_cache, fragmented_memory,
    give_back_freed, is_thrifty, purge_promptly, renew_recycled, set_thrift, taken_by_thread,
    used_memory,
};
pub use counts::Counted;
pub use defrag::{DefragPass, Moved};
pub use discard::Discards;
pub use entry::{CollectionMut, CollectionRef, Entry, NewValue, StringRef, Value};
pub use feed::{Changes, FEED_PARTS, Feed, may_be_indexed};
pub use growth::make_room;
pub use hash::{KeyHash, MemberHash};
pub use held::assert_unlocked;
pub use journal::{Journal, LockedSlots};
pub use keyspace::{
    AllSlots, ExclusiveGuard, Flushed, Interrupted, Keyspace, KeyspaceOptions, Placement,
    SharedGuard,
};
pub use lookup::{Found, Lookup, Vacant};
pub use many_slots::ManySlots;
pub use marks::{Version, WaiterId};
pub use reading::Reading;
pub use sample::{Among, Sampled, Survey};
pub use scan::ScanCursor;
pub use slot::SlotGuard;
pub use snapshot::{LargeHead, Shown, Snapshot, SnapshotBusy, SnapshotSink};
pub use states::SlotStates;
pub use tessera_collections::table::prefetch_whole;
pub use tessera_collections::{SharedBytes, canonical_integer};
pub use tracked::{ChangedKey, ReaderId, Tracking};
pub use usage::SlotCounts;
pub use wait_budget::{Busy, WaitBudget};
