//! One index, and the slots for which it is not complete.
//!
//! A new index *scans* every slot for its documents. When a slot has been emptied at once, the
//! index *sweeps* its own documents for those of that slot. A query waits only for its own slots.

use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tessera_index::{Definition, Index, Record};
use tessera_search::{Error, Filter};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

/// The chunks of an index's vector graphs, as a snapshot has them.
pub(crate) type Graphs = Arc<Vec<Vec<u8>>>;

/// An index that follows the keyspace.
pub(crate) struct Instance {
    pub(crate) index: Index,
    /// Its definition in the catalog.
    pub(crate) words: Vec<ByteBuf>,
    /// The fields of a hash that it needs.
    pub(crate) fields: Vec<Vec<u8>>,
    /// It has come with loaded data, so clients have used it before.
    pub(crate) is_of_load: bool,
    filter: Option<Filter>,
    is_retired: AtomicBool,
    /// Its scan waits for memory.
    pub(crate) is_paused: AtomicBool,
    /// A leaf.
    gaps: Mutex<Gaps>,
    /// The sweep under way. Its thread keeps this locked during a step.
    pub(crate) sweep: Mutex<Option<Sweep>>,
}

struct Gaps {
    unscanned: SlotSet,
    /// The first slot whose scan has not begun, and the cursors of those that have paused.
    next: u16,
    paused: Vec<(Slot, u64)>,
    /// The graphs that were loaded. Until the scan ends, a snapshot saves these again.
    graphs: Option<Graphs>,
    /// The slots that wait for a sweep, and those of the present one.
    emptied: SlotSet,
    sweeping: SlotSet,
}

/// The position of a sweep.
pub(crate) struct Sweep {
    pub(crate) slots: SlotSet,
    pub(crate) cursor: u64,
}

impl Instance {
    /// An empty index. `graphs` are there if it has come with loaded data.
    pub(crate) fn new(
        name: &[u8],
        words: &[ByteBuf],
        graphs: Option<Graphs>,
        seed: u64,
    ) -> Result<Instance, Error> {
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
            is_paused: AtomicBool::new(false),
            gaps: Mutex::new(Gaps {
                unscanned: SlotSet::FULL,
                next: 0,
                paused: Vec::new(),
                graphs,
                emptied: SlotSet::EMPTY,
                sweeping: SlotSet::EMPTY,
            }),
            sweep: Mutex::default(),
        })
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.index.definition().covers(key)
    }

    /// Takes the present value of a key.
    pub(crate) fn update(&self, key: &[u8], slot: Slot, record: Option<Record>) {
        let is_admitted = |it: &Record| self.filter.as_ref().is_none_or(|by| by.admits(key, it));
        match record.filter(is_admitted) {
            Some(record) => self.index.put(key, slot, &record),
            None => self.index.remove(key),
        }
    }

    /// It no longer follows the keyspace.
    pub(crate) fn retire(&self) {
        self.is_retired.store(true, SeqCst);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(SeqCst)
    }

    /// The part of the slots that have been scanned; `None`: all.
    pub(crate) fn progress(&self) -> Option<f64> {
        let left = self.gaps.lock().unscanned.len();
        (left > 0).then(|| 1.0 - left as f64 / SLOT_COUNT as f64)
    }

    /// Whether it has the documents of these slots, and no others of them.
    pub(crate) fn is_complete_for(&self, slots: &SlotSet) -> bool {
        let gaps = self.gaps.lock();
        let misses = |gap: &SlotSet| gap.is_empty() || gap.combined(slots, |a, b| a & b).is_empty();
        misses(&gaps.unscanned) && misses(&gaps.emptied) && misses(&gaps.sweeping)
    }

    /// A slot and a cursor for one step of the scan, which [`Instance::end_scan_step`] must follow.
    pub(crate) fn begin_scan_step(&self) -> Option<(Slot, u64)> {
        let mut gaps = self.gaps.lock();
        gaps.paused.pop().or_else(|| {
            let slot = Slot::new(gaps.next)?;
            gaps.next += 1;
            Some((slot, 0))
        })
    }

    /// `cursor` is `None` at the end of the slot.
    pub(crate) fn end_scan_step(&self, slot: Slot, cursor: Option<u64>) {
        let mut gaps = self.gaps.lock();
        if let Some(cursor) = cursor {
            return gaps.paused.push((slot, cursor));
        }
        gaps.unscanned.remove(slot);
        if gaps.next as usize == SLOT_COUNT && gaps.unscanned.is_empty() && gaps.graphs.is_some() {
            drop(gaps);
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

    pub(crate) fn end_sweep(&self) {
        self.gaps.lock().sweeping = SlotSet::EMPTY;
    }

    /// Begins a sweep, if one is needed.
    pub(crate) fn next_sweep(&self) -> Option<Sweep> {
        let mut gaps = self.gaps.lock();
        gaps.sweeping = std::mem::replace(&mut gaps.emptied, SlotSet::EMPTY);
        (!gaps.sweeping.is_empty()).then(|| Sweep { slots: gaps.sweeping.clone(), cursor: 0 })
    }
}
