//! A node's part in the cut of a backup: writes wait until all shards have begun their snapshots.
//!
//! The *hold* is a pause of writes that ends by itself. Work that has changed one shard and must
//! still change another goes on: prepared parts end, and MIGRATE delivers the keys that it holds.
//! No new work of that kind begins. The node is *quiet* when none is left.
//!
//! The hold begins and ends under the exclusive global lock. docs/internals/protocols.md has the
//! protocol.

use crate::{Engine, Mode};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tessera_log::ReplId;
use tessera_slot::{Millis, Slot, SlotSet, SlotState};
use tessera_store::ExclusiveGuard;
use tessera_table::Fail;

/// The longest hold, in milliseconds.
pub const LONGEST_HOLD: u64 = 10_000;
/// How long an announced cut defers automatic snapshots, in milliseconds.
const DEFERS: u64 = 3000;

/// The slots of which a node has keys in a cut.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct CutSlots {
    /// The slots that it serves.
    pub served: SlotSet,
    /// The slots whose keys are moving away one by one.
    pub migrating: SlotSet,
    /// The slots whose keys are arriving one by one.
    pub importing: SlotSet,
}

/// Why a step of a cut fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CutError {
    /// Another client holds writes.
    Taken,
    /// The node has not been a primary throughout.
    NotPrimary,
    /// The hold has lasted too long.
    RanOut,
    /// The hold has not seen exactly one snapshot of a quiet node.
    NoSnapshot,
}

/// The last hold.
struct Hold {
    client: u64,
    snapshots: u32,
    /// The slots of the last snapshot, and the id of the log then.
    snapshot: Option<(Box<CutSlots>, ReplId)>,
}

/// The state of a node's cuts.
#[derive(Default)]
pub struct Cut {
    /// The end of the hold, in Unix ms.
    until: AtomicU64,
    /// When a cut was last announced, in Unix ms.
    announced: AtomicU64,
    /// The snapshot of the hold has begun, so all nodes are quiet.
    has_begun: AtomicBool,
    /// A leaf.
    hold: Mutex<Option<Hold>>,
}

impl Cut {
    /// The end of the hold, if writes wait for a cut. A clock that was set back ends it too.
    pub(crate) fn end(&self, now: Millis) -> Option<Millis> {
        let until = Millis(self.until.load(Relaxed));
        (until > now && until.since(now) <= 2 * LONGEST_HOLD).then_some(until)
    }

    /// Whether a write has to wait. The target of a MIGRATE takes keys until the snapshots begin,
    /// so that its source becomes quiet.
    pub(crate) fn holds_back(&self, is_of_migrate: bool, now: Millis) -> bool {
        self.end(now).is_some() && (!is_of_migrate || self.has_begun.load(Relaxed))
    }

    /// Announces that a hold will follow soon.
    pub fn announce(&self, now: Millis) {
        self.announced.store(now.0, Relaxed);
    }

    /// Whether a backup has asked for a cut within so many milliseconds.
    pub(crate) fn is_recent(&self, now: Millis, millis: u64) -> bool {
        [&self.announced, &self.until].iter().any(|at| now.0.abs_diff(at.load(Relaxed)) < millis)
    }

    /// Whether a backup waits for the snapshot thread. Automatic snapshots let it go first.
    pub fn is_announced(&self, now: Millis) -> bool {
        now.0.abs_diff(self.announced.load(Relaxed)) < DEFERS
    }
}

impl Engine {
    /// Whether writes wait for a cut.
    pub(crate) fn holds_for_cut(&self, now: Millis) -> bool {
        self.mode().intersects(Mode::PAUSED) && self.waits.cut.end(now).is_some()
    }

    /// Holds writes for `lasts` milliseconds, unless this client holds them already. Gives whether
    /// the node is quiet. The caller has the exclusive global lock.
    pub fn hold_for_cut(&self, client: u64, now: Millis, lasts: u64) -> Result<bool, CutError> {
        if self.mode().intersects(Mode::REPLICA) {
            return Err(CutError::NotPrimary);
        }
        let cut = &self.waits.cut;
        let mut hold = cut.hold.lock();
        match (hold.as_ref().is_some_and(|hold| hold.client == client), cut.end(now)) {
            (true, Some(_)) => {}
            (true, None) => return Err(CutError::RanOut),
            (false, Some(_)) => return Err(CutError::Taken),
            (false, None) => {
                *hold = Some(Hold { client, snapshots: 0, snapshot: None });
                cut.has_begun.store(false, Relaxed);
                cut.until.store(now.plus(lasts).0, Relaxed);
            }
        }
        drop(hold);
        self.note_pauses(now);
        Ok(self.is_quiet())
    }

    fn is_quiet(&self) -> bool {
        !self.mode().intersects(Mode::HOLDS_KEYS) && self.transactions.lock().is_settled()
    }

    /// The snapshot of a cut begins. Gives its slots: those whose keys clients can reach here.
    pub fn take_cut(&self, global: &mut ExclusiveGuard<'_>) -> SlotSet {
        let mut slots = Box::<CutSlots>::default();
        let mut all = SlotSet::EMPTY;
        for slot in Slot::all() {
            match global.lock(slot).state() {
                SlotState::Served => slots.served.insert(slot),
                SlotState::Migrating { .. } => slots.migrating.insert(slot),
                SlotState::Importing { .. } => slots.importing.insert(slot),
                SlotState::Provisional | SlotState::Remote { .. } => continue,
            };
            all.insert(slot);
        }
        let is_good = self.is_quiet() && !self.mode().intersects(Mode::REPLICA | Mode::LOADING);
        let id = self.log.identity().id;
        self.waits.cut.has_begun.store(true, Relaxed);
        if let Some(hold) = &mut *self.waits.cut.hold.lock() {
            hold.snapshots = hold.snapshots.saturating_add(1);
            hold.snapshot = is_good.then_some((slots, id));
        }
        all
    }

    /// Ends this client's hold. Gives the slots of its snapshot, if the hold has lasted until now.
    /// The caller has the exclusive global lock.
    pub fn release_cut(&self, client: u64, now: Millis) -> Result<Box<CutSlots>, CutError> {
        let cut = &self.waits.cut;
        let hold = cut.hold.lock().take_if(|hold| hold.client == client);
        let hold = hold.ok_or(CutError::RanOut)?;
        let has_lasted = cut.end(now).is_some();
        cut.until.store(0, Relaxed);
        self.note_pauses(now);
        match hold.snapshot.filter(|_| hold.snapshots == 1) {
            _ if self.mode().intersects(Mode::REPLICA) => Err(CutError::NotPrimary),
            _ if !has_lasted => Err(CutError::RanOut),
            Some((_, id)) if id != self.log.identity().id => Err(CutError::NotPrimary),
            Some((slots, _)) => Ok(slots),
            None => Err(CutError::NoSnapshot),
        }
    }
}

impl From<CutError> for Fail {
    fn from(error: CutError) -> Fail {
        Fail::text(match error {
            CutError::Taken => "TRYAGAIN Another backup is taking its cut",
            CutError::NotPrimary => "TRYAGAIN The node has not been a primary throughout the cut",
            CutError::RanOut => "TRYAGAIN The hold has run out",
            CutError::NoSnapshot => "TRYAGAIN The snapshot has not begun during the hold",
        })
    }
}
