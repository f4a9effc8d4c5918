//! One index, and the slots for which it is not complete.
//!
//! A new index *scans* every slot for its documents. When a slot has been emptied at once, the
//! index *sweeps* its own documents for those of that slot. A query waits only for its own slots.

use super::Scan;
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tessera_index::{Definition, Index, Record};
use tessera_memory::{Adjustment, Scope, Unsettled};
use tessera_search::{Error, Filter};
use tessera_slot::{Slot, SlotSet};

/// The chunks of an index's vector graphs, as a snapshot has them.
pub(crate) type Graphs = Arc<Vec<Vec<u8>>>;

/// An index that follows the keyspace. It is data, so all changes of `index` are made here.
pub struct Instance {
    /// The index itself.
    pub index: Index,
    /// Its definition in the catalog.
    pub(crate) words: Vec<ByteBuf>,
    /// The fields of a hash that it needs.
    pub fields: Vec<Vec<u8>>,
    /// It has come with loaded data, so clients have used it before.
    pub(crate) is_of_load: bool,
    filter: Option<Filter>,
    is_retired: AtomicBool,
    /// Other indexes may share it.
    pub scan: Arc<Scan>,
    /// A leaf.
    gaps: Mutex<Gaps>,
    /// The sweep under way. Its thread keeps this locked during a step.
    pub sweep: Mutex<Option<Sweep>>,
    /// Its bytes once it is retired. This is the last field, so it is dropped after them.
    departing: Adjustment,
}

struct Gaps {
    /// The graphs that were loaded. Until the scan ends, a snapshot saves these again.
    graphs: Option<Graphs>,
    /// The slots that wait for a sweep, and those of the current one.
    emptied: SlotSet,
    sweeping: SlotSet,
}

/// The position of a sweep.
pub struct Sweep {
    pub slots: SlotSet,
    pub cursor: u64,
}

impl Instance {
    /// An empty index. `graphs` are there if it has come with loaded data.
    pub(crate) fn new(
        name: &[u8],
        words: &[ByteBuf],
        graphs: Option<Graphs>,
        scan: Arc<Scan>,
        seed: u64,
    ) -> Result<Instance, Error> {
        let _scope = Scope::data();
        let definition = Arc::new(Definition::parse(words)?);
        let filter = Filter::of(&definition)?;
        let mut fields = definition.hash_fields();
        fields.extend(filter.iter().flat_map(Filter::hash_fields).cloned());
        fields.sort_unstable();
        fields.dedup();
        let index = Index::new(name, definition, seed);
        for chunk in graphs.iter().flat_map(|graphs| graphs.iter()) {
            // The vectors of a chunk that cannot be read are linked again.
            let _ = index.restore_graph(chunk);
        }
        Ok(Instance {
            index,
            words: words.to_vec(),
            fields,
            is_of_load: graphs.is_some(),
            filter,
            is_retired: AtomicBool::new(false),
            scan,
            gaps: Mutex::new(Gaps { graphs, emptied: SlotSet::EMPTY, sweeping: SlotSet::EMPTY }),
            sweep: Mutex::default(),
            departing: Adjustment::default(),
        })
    }

    /// Whether the key has one of the index's prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.index.definition().covers(key)
    }

    /// Takes the current value of a key.
    pub fn update(&self, key: &[u8], slot: Slot, record: Option<Record>) {
        let is_admitted = |it: &Record| self.filter.as_ref().is_none_or(|by| by.admits(key, it));
        let record = record.filter(is_admitted);
        let _editing = (Scope::data(), Unsettled::begin());
        match &record {
            Some(record) => self.index.put(key, slot, record),
            None => self.index.remove(key),
        }
    }

    /// Takes a step of the work on its vector graphs. False: there is none.
    pub fn link_vectors(&self) -> bool {
        let _editing = (Scope::data(), Unsettled::begin());
        self.index.work()
    }

    /// It no longer follows the keyspace, and costs no key while queries still hold it. This is
    /// called once.
    pub(crate) fn retire(&self) {
        self.is_retired.store(true, SeqCst);
        self.departing.set_departing(self.index.memory());
    }

    /// Whether the index was dropped or replaced.
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(SeqCst)
    }

    /// The part of the slots that have been scanned; `None`: all.
    pub fn progress(&self) -> Option<f64> {
        self.scan.progress()
    }

    /// Whether its scan waits for memory that may not come.
    pub fn is_paused(&self) -> bool {
        self.scan.is_paused.load(SeqCst)
    }

    /// Whether it has the documents of these slots, and no others of them.
    pub fn is_complete_for(&self, slots: &SlotSet) -> bool {
        if !self.scan.has_passed(slots) {
            return false;
        }
        let gaps = self.gaps.lock();
        let misses = |gap: &SlotSet| gap.is_empty() || gap.combined(slots, |a, b| a & b).is_empty();
        misses(&gaps.emptied) && misses(&gaps.sweeping)
    }

    /// Its scan has ended.
    pub fn note_scanned(&self) {
        if self.is_of_load {
            let _editing = (Scope::data(), Unsettled::begin());
            self.index.finish_restoring();
            self.gaps.lock().graphs = None;
        }
    }

    pub(crate) fn loaded_graphs(&self) -> Option<Graphs> {
        self.gaps.lock().graphs.clone()
    }

    pub(crate) fn note_emptied(&self, slots: &SlotSet) {
        let mut gaps = self.gaps.lock();
        gaps.emptied = gaps.emptied.combined(slots, |a, b| a | b);
    }

    /// Records that the slots which were being swept have no former entries left.
    pub fn end_sweep(&self) {
        self.gaps.lock().sweeping = SlotSet::EMPTY;
    }

    /// Begins a sweep, if one is needed.
    pub fn next_sweep(&self) -> Option<Sweep> {
        let mut gaps = self.gaps.lock();
        gaps.sweeping = std::mem::replace(&mut gaps.emptied, SlotSet::EMPTY);
        (!gaps.sweeping.is_empty()).then(|| Sweep { slots: gaps.sweeping.clone(), cursor: 0 })
    }
}
