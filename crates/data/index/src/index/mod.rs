//! An index: its partitions, its vectors, and the counts that span them.

mod census;
mod graphs;
mod listing;
mod outlived;
pub(crate) mod partition;
pub(crate) mod postings;
mod term;
mod write;

pub use graphs::GraphCursor;
pub use listing::Info;

use crate::{Definition, Kind};
use census::Census;
use outlived::Outlived;
use parking_lot::{Mutex, RwLock};
use partition::Partition;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tessera_slot::{Slot, SlotSet};
use tessera_vector::VectorIndex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) const PARTITIONS: usize = 16;

type KeyTest<'a> = dyn Fn(&[u8]) -> bool + 'a;

/// The documents that a query may see, and when it must end.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The slots of their keys.
    pub slots: &'a SlotSet,
    /// Whether a key may be counted and returned.
    pub may_read: Option<&'a KeyTest<'a>>,
    /// The documents that `may_read` rejects are secret, and must not affect the result at all. So
    /// statistics are counted document by document, and vectors are searched without their graph.
    pub is_private: bool,
    /// Polled during long work, which fails with a timeout once it returns true.
    pub stop: &'a dyn Fn() -> bool,
}

/// The searchable form of the documents that a definition covers.
///
/// All methods may be called from many threads at once, except that the writes of one key must
/// follow each other. No lock is held while a caller's function runs.
pub struct Index {
    name: Vec<u8>,
    pub(crate) definition: Arc<Definition>,
    pub(crate) seed: u64,
    pub(crate) partitions: [RwLock<Partition>; PARTITIONS],
    /// The earliest deadline of each partition, or `u64::MAX`.
    deadlines: [AtomicU64; PARTITIONS],
    /// By field. Each spans all partitions, and so uses the ids of [`vector_id`].
    vectors: Vec<(usize, VectorIndex)>,
    /// Counts changes. It advances while their partition is locked.
    clock: AtomicU64,
    /// The bytes of all partitions.
    bytes: AtomicUsize,
    pub(crate) census: Mutex<Census>,
    outlived: Outlived,
}

pub(crate) fn vector_id(partition: usize, id: u32) -> u32 {
    id * PARTITIONS as u32 + partition as u32
}

/// The partition and the id there.
pub(crate) fn split_vector_id(id: u32) -> (usize, u32) {
    (id as usize % PARTITIONS, id / PARTITIONS as u32)
}

impl Index {
    /// An empty index. The seed should be secret, so that clients cannot aim at hashes.
    pub fn new(name: &[u8], definition: Arc<Definition>, seed: u64) -> Index {
        let mut vectors = Vec::new();
        for (at, field) in definition.fields.iter().enumerate() {
            if let Kind::Vector(options) = field.kind {
                vectors.push((at, VectorIndex::new(options, seed.wrapping_add(at as u64))));
            }
        }
        Index {
            name: name.to_vec(),
            definition,
            seed,
            partitions: Default::default(),
            deadlines: [const { AtomicU64::new(u64::MAX) }; PARTITIONS],
            vectors,
            clock: AtomicU64::new(0),
            bytes: AtomicUsize::new(0),
            census: Mutex::default(),
            outlived: Outlived::default(),
        }
    }

    /// Its name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Its definition.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// The number of its documents.
    pub fn len(&self) -> usize {
        self.census.lock().all.documents as usize
    }

    /// Whether it has no documents.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether it has a document for this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        let (partition, hash) = self.locate(key);
        self.partitions[partition].read().find(hash, key).is_some()
    }

    /// An estimate of its bytes in memory.
    pub fn memory(&self) -> usize {
        let census = self.census.lock().memory();
        size_of::<Index>() + census + self.bytes.load(Ordering::Relaxed) + self.vector_memory()
    }

    /// The bytes among them that [`Index::work`] is going to free.
    pub fn surplus_memory(&self) -> usize {
        self.vectors.iter().map(|(_, vectors)| vectors.surplus_memory()).sum()
    }

    /// Frees the former entries of documents that no query has any more. Until then they count as
    /// working memory. This takes time in proportion to their number.
    pub fn free_outlived(&self) {
        self.outlived.free_unused();
    }

    fn vector_memory(&self) -> usize {
        self.vectors.iter().map(|(_, vectors)| vectors.memory()).sum()
    }

    /// Adds the shares of [`Index::memory`] that the slots from `first` on have by their numbers of
    /// documents.
    pub fn add_slot_memory(&self, first: Slot, sums: &mut [usize]) {
        let memory = self.memory() as f64;
        for (slot, share) in self.census.lock().shares(first) {
            let Some(sum) = sums.get_mut(slot.index() - first.index()) else { break };
            *sum += (memory * share) as usize;
        }
    }

    /// The earliest deadline of a document.
    pub fn next_deadline(&self) -> Option<u64> {
        let deadlines = self.deadlines.iter().map(|deadline| deadline.load(Ordering::Acquire));
        deadlines.min().filter(|&deadline| deadline < u64::MAX)
    }

    /// Up to `limit` keys whose deadline is not after `now`. They stay due until they are written.
    pub fn due(&self, now: u64, limit: usize) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        for (partition, deadline) in self.partitions.iter().zip(&self.deadlines) {
            if deadline.load(Ordering::Acquire) <= now {
                let partition = partition.read();
                let due = partition.deadlines.range(..=(now, u32::MAX)).take(limit - keys.len());
                keys.extend(due.filter_map(|it| Some(partition.get(it.1)?.0.key().to_vec())));
            }
        }
        keys
    }

    /// A key's partition, and its hash there.
    pub(crate) fn locate(&self, key: &[u8]) -> (usize, u32) {
        let hash = xxh3_64_with_seed(key, self.seed);
        (hash as usize % PARTITIONS, (hash >> 32) as u32)
    }

    /// A change with a later time may be incomplete in what is read after this call.
    pub(crate) fn now(&self) -> u64 {
        self.clock.load(Ordering::SeqCst)
    }

    pub(crate) fn vectors(&self, field: usize) -> &VectorIndex {
        let found = self.vectors.iter().find(|it| it.0 == field);
        &found.expect("the query was parsed for this definition").1
    }
}
