//! Slots that are handed over as a whole.
//!
//! Whoever has the slots acknowledges nothing from the moment in which the other may claim them. So
//! the claim continues the reign, for these slots: what was acknowledged before is there after it,
//! and the replication logs of their keys stay linearizable across it. Promises of WAIT move on
//! with the data; from then on the taker and those of its replicas hold them that have it.

use super::promises::Candidate;
use super::{Kind, Operation, Oracle, ProcessId, Rule};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tessera_engine::SlotMigration;
use tessera_slot::{NodeId, Slot, SlotRange, SlotSet};

/// Slots that have moved, as their former owner knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cutover {
    /// In milliseconds since the run began.
    pub at: u64,
    /// The slots, but for those that another migration has claimed since.
    pub slots: SlotSet,
    /// The node that has claimed them.
    pub to: NodeId,
}

/// Where slots do not follow the reign of their process.
#[derive(Debug, Default)]
pub(super) struct Exceptions {
    /// Slots that clients have asked for.
    known: BTreeSet<Slot>,
    /// The reign that counts for a slot; `None`: another one begins with the next look.
    reigns: BTreeMap<(ProcessId, Slot), Option<u64>>,
    /// The slots that a process has handed over, and since when, in steps of the oracle.
    given: BTreeMap<(ProcessId, Slot), u64>,
    /// The process that has let a migration's target claim the slots.
    grants: BTreeMap<NodeId, ProcessId>,
    moved: Vec<Cutover>,
}

impl Exceptions {
    pub(super) fn forget(&mut self, process: ProcessId) {
        self.reigns.retain(|(of, _), _| *of != process);
        self.given.retain(|(of, _), _| *of != process);
    }
}

impl Oracle {
    /// The reign of a process over a slot; `None`: it has handed the slot over.
    pub(super) fn reign_over(&mut self, process: ProcessId, slot: Slot) -> Option<u64> {
        self.exceptions.known.insert(slot);
        if self.exceptions.given.contains_key(&(process, slot)) {
            return None;
        }
        match self.exceptions.reigns.get(&(process, slot)).copied() {
            None => Some(self.reign_of(process)),
            Some(Some(reign)) => Some(reign),
            Some(None) => {
                let reign = self.new_reign(process);
                self.exceptions.reigns.insert((process, slot), Some(reign));
                Some(reign)
            }
        }
    }

    /// The same, as it is now: no reign begins by this look.
    pub(super) fn present_over(&self, process: ProcessId, slot: Slot) -> Option<u64> {
        if self.exceptions.given.contains_key(&(process, slot)) {
            return None;
        }
        match self.exceptions.reigns.get(&(process, slot)) {
            None => self.present.get(&process).copied(),
            Some(reign) => *reign,
        }
    }

    /// A process has dropped the keys of slots that it does not own.
    pub(crate) fn dropped(&mut self, process: ProcessId, slots: &SlotSet) {
        for slot in self.exceptions.known.iter().filter(|slot| slots.contains(**slot)) {
            self.exceptions.reigns.insert((process, *slot), None);
        }
    }

    /// A process has dropped all its keys by order: nothing is promised of them any more.
    pub(crate) fn flushed(&mut self, process: ProcessId) {
        for slot in self.exceptions.known.clone() {
            if let Some(reign) = self.present_over(process, slot) {
                self.promises.forget(slot, reign);
            }
        }
        self.flushes.insert(process, self.step);
        self.reign_ends(process);
    }

    /// A process has evicted a key of a slot: nothing is promised of that slot's values any more.
    pub(crate) fn evicted(&mut self, process: ProcessId, slot: Slot) {
        if let Some(reign) = self.present_over(process, slot) {
            self.promises.forget(slot, reign);
        }
        self.flushes.insert(process, self.step);
        self.exceptions.reigns.insert((process, slot), None);
    }

    /// A process lets another one claim the slots of a migration.
    pub(crate) fn granted(&mut self, migration: NodeId, process: ProcessId) {
        self.exceptions.grants.insert(migration, process);
    }

    /// A process has claimed the slots of a migration. `replicas`: those that follow it.
    pub(crate) fn claimed(
        &mut self,
        migration: NodeId,
        slots: &SlotSet,
        taker: &Candidate,
        replicas: &[Candidate],
    ) {
        self.counts.claimed += 1;
        // The claim supersedes earlier cutovers, even if its source dies before it hears of it.
        for earlier in &mut self.exceptions.moved {
            earlier.slots = earlier.slots.iter().filter(|slot| !slots.contains(*slot)).collect();
        }
        let Some(giver) = self.exceptions.grants.get(&migration).copied() else { return };
        let known: Vec<Slot> = self.exceptions.known.iter().copied().collect();
        for slot in known.into_iter().filter(|slot| slots.contains(*slot)) {
            let reign = self.present_over(giver, slot);
            // If the giver was replaced meanwhile, the claim is a new beginning.
            let is_latest = |reign: &u64| self.latest.get(&slot).is_none_or(|(of, _)| of == reign);
            let reign = reign.filter(is_latest);
            let step = self.next_step();
            self.exceptions.given.insert((giver, slot), step);
            self.exceptions.given.remove(&(taker.process, slot));
            self.exceptions.reigns.insert((taker.process, slot), reign);
            if let Some(reign) = reign {
                self.reigns[reign as usize].processes.push(taker.process);
                self.promises_move(slot, reign, taker, replicas);
            }
        }
    }

    /// A process has claimed its slots again, since it does not know whether another has claimed
    /// some.
    pub(crate) fn reclaimed(&mut self, process: ProcessId) {
        self.counts.reclaimed += 1;
        self.got_back(process, SlotRange { start: Slot::MIN, end: Slot::MAX });
    }

    /// A process owns these slots again, if it had handed them over.
    pub(crate) fn got_back(&mut self, process: ProcessId, range: SlotRange) {
        let given = self.exceptions.given.range((process, range.start)..=(process, range.end));
        let slots: Vec<Slot> = given.map(|((_, slot), _)| *slot).collect();
        for slot in slots {
            self.exceptions.given.remove(&(process, slot));
            self.exceptions.reigns.insert((process, slot), None);
        }
    }

    /// The former owner of slots knows that they have moved.
    pub(crate) fn moved(&mut self, job: &Arc<SlotMigration>, at: u64) {
        self.counts.moved += 1;
        self.exceptions.moved.push(Cutover { at, slots: job.slots.clone(), to: job.target });
    }

    pub(crate) fn cutovers(&self) -> &[Cutover] {
        &self.exceptions.moved
    }

    /// A node that has handed a slot over takes no writes for it.
    pub(super) fn check_given(&mut self, operation: &Operation, slot: Slot, now: u64) {
        let given = self.exceptions.given.get(&(operation.process, slot));
        if operation.kind != Kind::Get && given.is_some_and(|since| *since < operation.asked) {
            let (process, key) = (operation.process, operation.key.escape_ascii());
            let text = format!("{process:?} takes a write to {key}, whose slot it has handed over");
            self.violated(Rule::Stale, now, text);
        }
    }
}
