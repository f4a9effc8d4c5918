//! Scripts that run for long: who they are, what they hold, and how they are ended.
//!
//! A script is noted here once it has let others run for the first time, after a millisecond or so.
//! Quick ones cost nothing.

use super::Scripts;
use crate::keys::db::Locks;
use crate::{Engine, Mode};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed};
use tessera_slot::Slot;
use tessera_store::Busy;
use tessera_table::Fail;

const UNDECIDED: u8 = 0;
const HAS_WRITTEN: u8 = 1;
const KILLED: u8 = 2;

/// A script that runs for long.
#[derive(Debug)]
pub struct Slow {
    /// Its digest, or the name of the function.
    pub name: Vec<u8>,
    /// The command that has called it.
    pub command: Vec<Vec<u8>>,
    /// By the monotonic clock, microseconds.
    pub begun: u64,
    /// It is a function, not a script of EVAL.
    pub is_function: bool,
    is_from_primary: bool,
    /// [`UNDECIDED`], until it writes or is killed. Only one of the two can happen.
    fate: AtomicU8,
    /// It holds more than the slots of its keys.
    holds_all: AtomicBool,
    slots: Mutex<Vec<Slot>>,
}

/// The scripts that run for long.
#[derive(Default)]
pub struct SlowScripts {
    count: AtomicUsize,
    running: Mutex<Vec<Arc<Slow>>>,
}

/// The description of a script in the registry.
pub(super) struct Description {
    pub(super) name: Vec<u8>,
    pub(super) command: Vec<Vec<u8>>,
    pub(super) begun: u64,
    pub(super) is_function: bool,
    pub(super) is_from_primary: bool,
    pub(super) has_written: bool,
}

impl Slow {
    pub(super) fn new(of: Description) -> Slow {
        let Description { name, command, begun, is_function, is_from_primary, has_written } = of;
        Slow {
            name,
            command,
            begun,
            is_function,
            is_from_primary,
            fate: AtomicU8::new(if has_written { HAS_WRITTEN } else { UNDECIDED }),
            holds_all: AtomicBool::new(false),
            slots: Mutex::default(),
        }
    }

    /// Records the slots that the script holds now.
    pub(super) fn update(&self, locks: &mut Locks<'_, '_>) {
        *self.slots.lock() = locks.slots();
        self.holds_all.store(matches!(locks, Locks::All(_)), Relaxed);
    }

    /// Records that the script is about to write. False: it was killed, and must not.
    pub(super) fn may_write(&self) -> bool {
        self.decide(HAS_WRITTEN)
    }

    /// False if the script's fate is another one already.
    fn decide(&self, fate: u8) -> bool {
        let before = self.fate.compare_exchange(UNDECIDED, fate, Relaxed, Relaxed);
        before.is_ok() || before == Err(fate)
    }

    /// The error of the script, once it is killed.
    pub(super) fn last_words(&self) -> &'static str {
        match self.is_function {
            true => "Script killed by user with FUNCTION KILL.",
            false => "Script killed by user with SCRIPT KILL.",
        }
    }

    pub(super) fn is_killed(&self) -> bool {
        self.fate.load(Relaxed) == KILLED
    }

    fn holds(&self, what: Busy) -> bool {
        self.holds_all.load(Relaxed)
            || what.as_slot().is_none_or(|slot| self.slots.lock().contains(&slot))
    }

    /// The error of those who need what it holds.
    fn error(&self) -> Fail {
        let kill = if self.is_function { "FUNCTION" } else { "SCRIPT" };
        Fail::text(format!(
            "BUSY Redis is busy running a script. You can only call {kill} KILL or SHUTDOWN NOSAVE."
        ))
    }
}

impl SlowScripts {
    pub(super) fn add(&self, script: Arc<Slow>) {
        let mut running = self.running.lock();
        running.push(script);
        self.count.store(running.len(), Relaxed);
    }

    /// A script is through. True: no other runs for long.
    pub(super) fn remove(&self, script: &Arc<Slow>) -> bool {
        let mut running = self.running.lock();
        running.retain(|other| !Arc::ptr_eq(other, script));
        self.count.store(running.len(), Relaxed);
        running.is_empty()
    }

    /// The one that has been running for longest.
    pub fn first(&self) -> Option<Arc<Slow>> {
        if self.count.load(Relaxed) == 0 {
            return None;
        }
        self.running.lock().iter().min_by_key(|script| script.begun).cloned()
    }

    /// SCRIPT KILL, or FUNCTION KILL (`function`).
    ///
    /// # Errors
    /// Why it is not ended.
    pub fn kill(&self, function: bool) -> Result<(), Fail> {
        let running = self.running.lock();
        let same = running.iter().filter(|script| script.is_function == function);
        // One that was ended may have to wait for another, which its thread has begun since.
        let order = |script: &&Arc<Slow>| (script.is_killed(), script.begun);
        let Some(script) = same.min_by_key(order).or(running.first()) else {
            return Err(Fail::text("NOTBUSY No scripts in execution right now."));
        };
        if script.is_from_primary {
            return Err(Fail::text(
                "UNKILLABLE The busy script was sent by a master instance in the context of \
                 replication and cannot be killed.",
            ));
        }
        let is_meant = script.is_function == function;
        if script.fate.load(Relaxed) == HAS_WRITTEN || is_meant && !script.decide(KILLED) {
            return Err(Fail::text(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. \
                 You can either wait the script termination or kill the server in a hard way using \
                 the SHUTDOWN NOSAVE command.",
            ));
        }
        if is_meant { Ok(()) } else { Err(script.error()) }
    }
}

/// The reply to whoever needs this, if a script has held it for longer than
/// `busy-reply-threshold`.
#[cold]
pub(crate) fn busy_error(engine: &Engine, what: Busy) -> Option<Fail> {
    let slow = &engine.scripting.scripts.slow;
    if slow.count.load(Relaxed) == 0 {
        return None;
    }
    let limit = busy_limit(engine);
    let now = engine.host().clock_us();
    let running = slow.running.lock();
    let holder = running
        .iter()
        .find(|script| now.saturating_sub(script.begun) >= limit && script.holds(what));
    holder.map(|script| script.error())
}

/// Whether a client that waits for this is to be told that a script holds it.
pub fn is_busy(engine: &Engine, what: Busy) -> bool {
    busy_error(engine, what).is_some()
}

/// Microseconds after which a script is an obstacle that others are notified of.
pub(super) fn busy_limit(engine: &Engine) -> u64 {
    match engine.config().general.busy_reply_threshold {
        // Nobody is told.
        0 => u64::MAX,
        milliseconds => milliseconds.saturating_mul(1000),
    }
}

/// The reply to those who ask whether the server is well, while a script is such an obstacle.
#[cold]
pub fn busy_health(engine: &Engine) -> Option<Fail> {
    engine
        .mode()
        .intersects(Mode::SCRIPT_BUSY)
        .then(|| engine.scripting.scripts.slow.first())?
        .map(|slow| slow.error())
}

impl Scripts {
    /// When the oldest slow script began, in microseconds of the monotonic clock.
    pub fn slow_script_since(&self) -> Option<u64> {
        self.slow.first().map(|script| script.begun)
    }
}
