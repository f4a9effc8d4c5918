//! The search state of a node: its catalog, its indexes, and how far they have followed the feed.
//!
//! Not here: the work on it (`tessera-indexer`).

pub mod backlog;
mod catalog;
pub(crate) mod current;
mod definitions;
mod instance;
pub mod job;
pub mod memory;
mod prefixes;
mod scan;

pub(crate) use definitions::Definitions;
pub use definitions::SavedGraphs;
pub(crate) use instance::Graphs;
pub use instance::Instance;
pub use scan::Scan;

use arc_swap::{ArcSwap, ArcSwapOption};
use backlog::Indexer;
use memory::Handover;
use parking_lot::Mutex;
use prefixes::Prefixes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tessera_memory::Adjustment;
use tessera_search::{Catalog, Cursors};
use tessera_slot::Slot;
use tessera_store::SlotStates;

/// The search state of a node.
///
/// The lock order is `retired`, a part of the feed, the global lock, slots, `definitions`, the log.
/// The locks of an index are taken under a part of the feed only, and never under a slot.
#[derive(Default)]
pub struct Indexes {
    pub(crate) definitions: Mutex<Definitions>,
    /// The catalog has had an entry.
    pub is_used: AtomicBool,
    /// It is replaced under `retired`.
    pub current: ArcSwap<Current>,
    /// The indexes that a background thread is to free.
    pub retired: Mutex<Vec<Arc<Instance>>>,
    /// How far the indexes have followed the feed.
    pub indexer: Indexer,
    /// The states of the slots when a query last looked at them.
    pub states: ArcSwapOption<SlotStates>,
    /// A leaf.
    pub cursors: Mutex<Cursors>,
    /// The bytes that the indexes are about to free, for keys that are gone. If these counted as
    /// data, eviction would go on until the background threads had caught up. A leaf.
    departing: Mutex<Adjustment>,
    /// The parts that this node's coordinators offer to its search threads, by number. A leaf.
    pub handovers: Mutex<BTreeMap<u64, Weak<Handover>>>,
    /// A [`GatherTurn`] exists.
    is_gathering: AtomicBool,
}

/// The right of one coordinator at a time to hold parts for which the budget has no room.
pub struct GatherTurn<'a>(&'a AtomicBool);

impl Drop for GatherTurn<'_> {
    fn drop(&mut self) {
        self.0.store(false, Relaxed);
    }
}

/// The indexes of one state of the catalog.
#[derive(Default)]
pub struct Current {
    /// The definitions that these indexes agree with.
    pub catalog: Arc<Catalog>,
    /// By name. A definition that this release cannot read has none.
    pub(crate) instances: BTreeMap<Vec<u8>, Arc<Instance>>,
    /// The same, for taking turns.
    pub listed: Vec<Arc<Instance>>,
    by_prefix: Prefixes<usize>,
    /// Their scans that had not ended, the oldest first.
    pub scans: Vec<Arc<Scan>>,
}

impl Current {
    /// `scans` may have some that none of the indexes needs.
    pub(crate) fn new(
        catalog: Arc<Catalog>,
        instances: BTreeMap<Vec<u8>, Arc<Instance>>,
        mut scans: Vec<Arc<Scan>>,
    ) -> Current {
        let listed: Vec<_> = instances.values().cloned().collect();
        let prefixes = listed.iter().map(|it| &it.index.definition().prefixes[..]);
        let by_prefix = Prefixes::new(prefixes.enumerate());
        let needed: BTreeSet<_> = listed.iter().map(|it| Arc::as_ptr(&it.scan)).collect();
        scans.retain(|scan| !scan.is_done() && needed.contains(&Arc::as_ptr(scan)));
        Current { catalog, instances, listed, by_prefix, scans }
    }

    /// The indexes that have a prefix of this key.
    pub fn covering(&self, key: &[u8]) -> impl Iterator<Item = &Instance> + use<'_> {
        self.by_prefix.of(key).map(|&at| &*self.listed[at])
    }
}

impl Indexes {
    /// Whether this node has ever had an index. Until then search needs no thread.
    #[inline]
    pub fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// The percentage that is indexed, while the indexes of loaded data are being built. A build
    /// that has paused is not waited for.
    pub fn rebuild_progress(&self) -> Option<u32> {
        if !self.is_used() {
            return None;
        }
        if self.definitions.lock().awaits_rebuild() {
            return Some(0);
        }
        let current = self.current.load();
        let is_awaited = |it: &&Arc<Instance>| it.is_of_load && !it.is_paused();
        let rebuilt = current.instances.values().filter(is_awaited);
        rebuilt.filter_map(|instance| instance.progress()).map(|it| (it * 100.0) as u32).min()
    }

    /// Whether queries of some index would have to wait for its build, or would fail.
    pub(crate) fn is_building(&self) -> bool {
        self.rebuild_progress().is_some()
            || self.current.load().instances.values().any(|it| it.progress().is_some())
    }

    /// The turn, unless another coordinator has it.
    pub fn take_turn_to_gather(&self) -> Option<GatherTurn<'_>> {
        (!self.is_gathering.swap(true, Relaxed)).then(|| GatherTurn(&self.is_gathering))
    }

    /// The sum of a figure over all indexes.
    pub fn sum(&self, figure: impl Fn(&Instance) -> usize) -> u64 {
        self.current.load().instances.values().map(|instance| figure(instance) as u64).sum()
    }

    /// About how many bytes the indexes still have for keys that were evicted.
    pub(crate) fn evicted_bytes(&self) -> u64 {
        (self.indexer.evicted.load(Relaxed) * self.indexer.bytes_per_key.load(Relaxed)) as u64
    }

    fn update_departing(&self) {
        let departing = self.departing.lock();
        let surplus = self.indexer.surplus_bytes.load(Relaxed);
        departing.set_departing(self.evicted_bytes() as usize + surplus);
    }

    /// An indexed key is about to be evicted. Returns the bytes that the indexes have for it.
    pub(crate) fn note_eviction(&self) -> u64 {
        self.indexer.evicted.fetch_add(1, Relaxed);
        self.update_departing();
        self.indexer.bytes_per_key.load(Relaxed) as u64
    }

    /// The indexes cannot have more evicted keys than the `backlog` of keys that wait for them.
    pub fn note_backlog(&self, backlog: usize) {
        if self.indexer.evicted.fetch_min(backlog, Relaxed) > backlog {
            self.update_departing();
        }
    }

    /// Renews the estimate of the bytes that the indexes are about to free.
    pub fn estimate_memory(&self, current: &Current) {
        // Indexes with the same prefixes have the same keys.
        let mut keys = BTreeMap::<_, usize>::new();
        let (mut memory, mut surplus) = (0, 0);
        for Instance { index, .. } in current.instances.values().map(Arc::as_ref) {
            let most = keys.entry(&index.definition().prefixes).or_default();
            *most = index.len().max(*most);
            memory += index.memory();
            surplus += index.surplus_memory();
        }
        let per_key = memory.saturating_sub(surplus).checked_div(keys.values().sum());
        self.indexer.bytes_per_key.store(per_key.unwrap_or(0), Relaxed);
        self.indexer.surplus_bytes.store(surplus, Relaxed);
        self.update_departing();
    }

    /// The bytes that the indexes take for the keys of each slot, from `first` on.
    pub(crate) fn slot_memory(&self, first: Slot, count: usize) -> Vec<usize> {
        let mut sums = vec![0; count];
        self.current.load().listed.iter().for_each(|it| it.index.add_slot_memory(first, &mut sums));
        sums
    }
}
