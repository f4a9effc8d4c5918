//! How long a thread waits for what somebody else has locked.
//!
//! A long command or script holds its slots, and its thread's shard of the global lock, for as long
//! as it runs. A thread that serves clients must not wait for that: it would hang, and with it all
//! of its other clients. So it waits a bounded time in each iteration ([`WaitBudget`]), and learns
//! ([`Busy`]) what it did not get. What to do then is the caller's business.
//!
//! Also here: what is to be done with a slot as soon as it is free ([`WantedStates`]).
//!
//! Not here: who waits for what, and the lock order.

use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{
    AtomicBool, AtomicUsize,
    Ordering::{Relaxed, SeqCst},
};
use std::time::Duration;
use tessera_slot::{Slot, SlotState};

/// How long one lock is waited for.
pub(crate) const WAIT: Duration = Duration::from_micros(200);
/// How long a shard of the global lock is waited for while others are held. All threads stall
/// meanwhile.
pub(crate) const GLOBAL_WAIT: Duration = Duration::from_micros(500);
/// The wait of a thread that has waited for the slowest shard first. That is rare.
pub(crate) const LONG_GLOBAL_WAIT: Duration = Duration::from_millis(2);
/// The wait for a shard after [`LONG_GLOBAL_WAIT`] was not enough.
pub(crate) const LONGEST_GLOBAL_WAIT: Duration = Duration::from_millis(4);
/// How often a thread waits in vain in one iteration: for a millisecond in all.
const WAITS_IN_VAIN: u32 = 5;

/// A lock that is held for longer than a thread waits: a slot or the global lock.
///
/// It is one word, as the parts of a guard are. Where either is returned, the compiler moves both
/// by the smallest parts of either, and the processor waits where it reads a word that was written
/// in parts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Busy(u64);

impl Busy {
    /// The global lock: a long command holds it.
    pub const GLOBAL: Busy = Busy(u64::MAX);

    /// A slot.
    pub const fn slot(slot: Slot) -> Busy {
        Busy(slot.number() as u64)
    }

    /// The slot; `None`: it is the global lock.
    pub fn as_slot(self) -> Option<Slot> {
        (self != Busy::GLOBAL).then(|| Slot::from_low_bits(self.0 as u16))
    }
}

impl std::fmt::Debug for Busy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.as_slot() {
            Some(slot) => slot.fmt(f),
            None => f.write_str("Global"),
        }
    }
}

/// A thread's lock-wait budget: how many more waits for a lock may time out.
#[derive(Debug)]
pub struct WaitBudget(Cell<Option<u32>>);

impl WaitBudget {
    /// For a thread that may wait for as long as it takes: it serves nobody else.
    pub const fn unlimited() -> WaitBudget {
        WaitBudget(Cell::new(None))
    }

    /// For a thread that takes what is free just now.
    pub const fn none() -> WaitBudget {
        WaitBudget(Cell::new(Some(0)))
    }

    /// For one iteration of a thread that serves clients.
    pub const fn for_iteration() -> WaitBudget {
        WaitBudget(Cell::new(Some(WAITS_IN_VAIN)))
    }

    /// Refills the budget for a new loop iteration.
    pub fn renew(&self) {
        self.0.set(Some(WAITS_IN_VAIN));
    }

    /// Whether it has no end.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.0.get().is_none()
    }

    /// Whether the thread waits at all.
    pub(crate) fn is_left(&self) -> bool {
        self.0.get() != Some(0)
    }

    /// The thread has waited and got nothing.
    pub(crate) fn has_waited_in_vain(&self) {
        self.0.set(self.0.get().map(|left| left.saturating_sub(1)));
    }
}

/// States that slots get as soon as somebody has them locked. The mutex is a leaf below the slots'.
#[derive(Default)]
pub(crate) struct WantedStates {
    /// How many there are, and one more if every change is to be heard of: a thread that locks a
    /// slot looks at nothing else.
    count: AtomicUsize,
    /// Whether slots are to note the changes of all keys.
    hears_all: AtomicBool,
    states: Mutex<BTreeMap<Slot, SlotState>>,
}

impl WantedStates {
    #[inline]
    pub(crate) fn any(&self) -> bool {
        self.count.load(Relaxed) != 0
    }

    pub(crate) fn want(&self, slot: Slot, state: SlotState) {
        let mut states = self.states.lock();
        states.insert(slot, state);
        self.note_count(&states);
    }

    fn note_count(&self, states: &BTreeMap<Slot, SlotState>) {
        self.count.store(states.len() + usize::from(self.hears_all()), SeqCst);
    }

    /// Whether slots are to note the changes of all keys.
    pub(crate) fn hears_all(&self) -> bool {
        self.hears_all.load(Relaxed)
    }

    pub(crate) fn hear_all(&self, on: bool) {
        let states = self.states.lock();
        self.hears_all.store(on, Relaxed);
        self.note_count(&states);
    }

    /// Takes what is wanted of a slot, which is locked.
    pub(crate) fn take(&self, slot: Slot) -> Option<SlotState> {
        let mut states = self.states.lock();
        let state = states.remove(&slot)?;
        self.note_count(&states);
        Some(state)
    }

    /// The slots of which something is wanted.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        self.states.lock().keys().copied().collect()
    }
}
