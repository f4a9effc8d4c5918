//! `maxmemory`: eviction, and the admission of commands that take memory.
//!
//! Each thread reads the [`usage`] once for a batch of commands ([`make_room`]), and notes how much
//! it may allocate before it has to look again. A write therefore costs one look at the thread's
//! own counter. Above the limit the thread runs a [`cycle`] of eviction before it locks a slot.
//!
//! If the cycle runs out of time, writers wait until eviction has caught up, and a background
//! thread helps. They are refused only if nothing can be evicted.
//!
//! A replica leaves eviction to its primary (`replica-ignore-maxmemory`), and nothing is evicted
//! while a data set is loaded or imported, or clients are paused.

mod cycle;
mod lag;
mod pool;
mod usage;

pub use usage::excess;

use crate::{Engine, Iteration, Mode, Session};
use crossbeam_utils::CachePadded;
use cycle::Cycle;
use parking_lot::Mutex;
use pool::{Policy, Pool};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use tessera_config::Config;
use tessera_config::table::memory::MaxmemoryPolicy;
use tessera_memory::data_taken_by_thread;
use tessera_slot::Millis;
use tessera_store::{Lfu, SharedGuard};
use tessera_table::{Command, Flags, Role};
use usage::Usage;

/// Writers wait while the excess is above this part of the limit.
const TOLERATED_PART: u64 = 100;
/// After a cycle a thread may allocate this part of the limit, but at most so many bytes, before
/// its next one. One cycle then serves a whole batch.
const ADVANCE_PART: u64 = 4096;
const MOST_ADVANCE: u64 = 64 << 10;

/// How uses of keys are counted; `None`: it is noted when they were used last.
pub(crate) fn lfu(config: &Config) -> Option<Lfu> {
    let memory = &config.memory;
    let is_lfu = matches!(
        memory.maxmemory_policy,
        MaxmemoryPolicy::AllkeysLfu | MaxmemoryPolicy::VolatileLfu
    );
    is_lfu
        .then_some(Lfu { log_factor: memory.lfu_log_factor, decay_minutes: memory.lfu_decay_time })
}

/// How an attempt to make room has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Room {
    /// There is room, or nothing may be done about it here.
    Enough,
    /// Eviction, or freeing in the background, has not caught up yet.
    Running,
    /// There is too little, and nothing to evict.
    None,
}

/// Whether eviction is going to remove an excess of memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relief {
    /// Eviction is under way, or begins with the next write.
    Coming,
    /// It depends on a primary, or on the end of a pause.
    Possible,
    /// Nothing can be evicted.
    Impossible,
}

/// A thread's knowledge about memory.
#[derive(Default)]
struct ThreadRoom {
    /// The thread's own counter of data up to which it need not ask again. `i64::MIN`: it must.
    ceiling: AtomicI64,
    /// The loop iteration in which a cycle last ran out of time, as Unix ms.
    out_of_time_at: AtomicU64,
    pool: Mutex<Pool>,
}

impl ThreadRoom {
    /// Whether the thread may evict in the loop iteration of this time.
    fn has_time(&self, now: Millis) -> bool {
        self.out_of_time_at.load(Relaxed) != now.0
    }
}

/// The state of eviction.
pub struct Eviction {
    threads: Box<[CachePadded<ThreadRoom>]>,
    /// The last `maxmemory` that was seen.
    limit: AtomicU64,
    /// The excess that no writer has caused, because the limit was lowered or did not apply. It is
    /// tolerated, and half of all evicted bytes pay it off. Writers get the other half.
    inherited: AtomicU64,
    /// Whether the background thread is working through a backlog.
    is_in_background: AtomicBool,
    /// The last attempt to make room has found nothing to evict.
    is_exhausted: AtomicBool,
    /// Since when there is too little memory, Unix ms; 0: there is enough.
    exceeded_since: AtomicU64,
    /// How long there was too little, ms, without the present time.
    exceeded: AtomicU64,
}

impl Eviction {
    pub(crate) fn new(threads: usize) -> Eviction {
        let unknown = || ThreadRoom { ceiling: AtomicI64::new(i64::MIN), ..Default::default() };
        Eviction {
            threads: (0..threads.max(1)).map(|_| CachePadded::new(unknown())).collect(),
            limit: AtomicU64::new(0),
            inherited: AtomicU64::new(0),
            is_in_background: AtomicBool::new(false),
            is_exhausted: AtomicBool::new(false),
            exceeded_since: AtomicU64::new(0),
            exceeded: AtomicU64::new(0),
        }
    }

    fn thread(&self, thread: usize) -> &ThreadRoom {
        &self.threads[thread % self.threads.len()]
    }

    fn pay_off(&self, bytes: u64) {
        let less = |inherited: u64| (inherited > 0).then(|| inherited.saturating_sub(bytes));
        let _ = self.inherited.try_update(Relaxed, Relaxed, less);
    }

    fn note(&self, room: Room, now: Millis) {
        // Every batch comes here, so the shared line is written only at a change.
        if self.is_exhausted.load(Relaxed) != (room == Room::None) {
            self.is_exhausted.store(room == Room::None, Relaxed);
        }
        let since = self.exceeded_since.load(Relaxed);
        match room {
            // One of several threads counts the time.
            Room::Enough
                if since != 0
                    && self.exceeded_since.compare_exchange(since, 0, Relaxed, Relaxed).is_ok() =>
            {
                self.exceeded.fetch_add(now.since(Millis(since)), Relaxed);
            }
            Room::Running | Room::None if since == 0 => {
                self.exceeded_since.store(now.0, Relaxed);
            }
            _ => {}
        }
    }

    /// How long there was too little memory, in all and at present, ms.
    pub fn exceeded_ms(&self, now: Millis) -> (u64, u64) {
        let present = match self.exceeded_since.load(Relaxed) {
            0 => 0,
            since => now.since(Millis(since)),
        };
        (self.exceeded.load(Relaxed) + present, present)
    }

    /// Counts again (CONFIG RESETSTAT).
    pub fn reset(&self) {
        self.exceeded.store(0, Relaxed);
        self.exceeded_since.store(0, Relaxed);
    }
}

/// Sees to it that there is no more data than `maxmemory`. To be called before a batch of
/// commands. `thread` is the number of the calling thread; no slot is locked.
pub fn make_room(
    engine: &Engine,
    global: &mut SharedGuard<'_>,
    thread: usize,
    now: Millis,
    config: &Config,
) -> Room {
    let eviction = &engine.keys.eviction;
    // The batch may consist of reads, which do not pay for a backlog.
    let has_time =
        !eviction.is_in_background.load(Relaxed) && eviction.thread(thread).has_time(now);
    enforce_limit(Cycle { engine, thread, now, config }, global, has_time)
}

/// Runs a cycle for a background thread, which calls this from time to time, and again at once
/// after [`Room::Running`].
pub fn make_room_in_background(engine: &Engine, thread: usize, now: Millis) -> Room {
    let cycle = Cycle { engine, thread, now, config: &engine.config() };
    let room = enforce_limit(cycle, &mut engine.keyspace.enter(thread), true);
    engine.keys.eviction.is_in_background.store(room == Room::Running, Relaxed);
    room
}

/// The prospect of work that waits for memory, and evicts nothing itself.
pub fn relief(engine: &Engine, config: &Config) -> Relief {
    if Policy::of(&config.memory, lfu(config)).is_none() {
        Relief::Impossible
    } else if !may_evict(engine, engine.host().now(), config) {
        Relief::Possible
    } else if engine.keys.eviction.is_exhausted.load(Relaxed) {
        Relief::Impossible
    } else {
        Relief::Coming
    }
}

/// Whether the thread's last attempt to make room has left an allowance for its writers.
fn admits_writers(engine: &Engine, thread: usize) -> bool {
    engine.keys.eviction.thread(thread).ceiling.load(Relaxed) != i64::MIN
}

/// Whether the thread may go on writing without another look at the memory in use.
#[inline]
pub(crate) fn has_known_room(engine: &Engine, iteration: &Iteration<'_>) -> bool {
    iteration.config.memory.maxmemory.bytes == 0
        || data_taken_by_thread()
            <= engine.keys.eviction.thread(iteration.thread).ceiling.load(Relaxed)
}

/// Makes room for a command that may take memory; for EXEC its commands decide. After
/// [`Room::Running`] the command has to wait, and after [`Room::None`] it is refused.
#[inline]
pub(crate) fn room_for<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &Iteration<'_>,
    session: &Session,
    command: &Command,
) -> Room {
    let Iteration { thread, now, config, .. } = *iteration;
    if has_known_room(engine, iteration) {
        return Room::Enough;
    }
    let flags = match &session.transaction {
        Some(transaction) if command.role == Role::Exec => transaction.flags(),
        _ => command.flags,
    };
    let may_be_refused = flags.contains(Flags::DENYOOM) || command.role.is_script();
    let may_run_script = command.role == Role::Exec && flags.contains(Flags::MAY_REPLICATE);
    if !(may_be_refused || may_run_script) || session.is_primary {
        return Room::Enough;
    }
    let own = engine.keys.eviction.thread(thread);

    let global = global.get_or_insert_with(|| engine.keyspace.enter(thread));
    let room = enforce_limit(Cycle { engine, thread, now, config }, global, own.has_time(now));
    match room {
        Room::Enough | Room::Running if !admits_writers(engine, thread) => Room::Running,
        Room::None if may_be_refused => room,
        _ => Room::Enough,
    }
}

/// Evicts if necessary, and returns whether commands that take memory would be refused.
pub(crate) fn is_full<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &Iteration<'_>,
) -> bool {
    let Iteration { thread, now, config, .. } = *iteration;
    if has_known_room(engine, iteration) {
        return false;
    }
    let has_time = engine.keys.eviction.thread(thread).has_time(now);
    let global = global.get_or_insert_with(|| engine.keyspace.enter(thread));
    enforce_limit(Cycle { engine, thread, now, config }, global, has_time) == Room::None
}

/// Evicts if necessary and if the thread `has_time`, and sets its ceiling.
#[inline(never)]
fn enforce_limit(cycle: Cycle<'_>, global: &mut SharedGuard<'_>, has_time: bool) -> Room {
    let Cycle { engine, thread, now, config } = cycle;
    let eviction = &engine.keys.eviction;
    let limit = config.memory.maxmemory.bytes;
    let is_new_limit = eviction.limit.load(Relaxed) != limit;
    if is_new_limit {
        eviction.limit.store(limit, Relaxed);
    }
    if limit == 0 {
        eviction.note(Room::Enough, now);
        return Room::Enough;
    }
    let usage = usage::of(engine, config);
    let is_suspended = usage.excess > 0 && !may_evict(engine, now, config);
    if is_new_limit || is_suspended || usage.excess == 0 && eviction.inherited.load(Relaxed) > 0 {
        eviction.inherited.store(usage.excess, Relaxed);
    }
    let (room, allowance) = if usage.excess == 0 {
        (Room::Enough, Some(usage.left / eviction.threads.len() as u64))
    } else if is_suspended {
        (Room::Enough, Some(u64::MAX))
    } else {
        reduce_excess(cycle, global, usage, has_time)
    };
    eviction.note(room, now);
    let allowance = allowance.filter(|_| !usage.must_wait);
    let ceiling = allowance.map(|bytes| data_taken_by_thread().saturating_add_unsigned(bytes));
    eviction.thread(thread).ceiling.store(ceiling.unwrap_or(i64::MIN), Relaxed);
    room
}

/// Also returns the bytes that the thread's writers may allocate next. `None`: they may not run.
fn reduce_excess(
    cycle: Cycle<'_>,
    global: &mut SharedGuard<'_>,
    usage: Usage,
    has_time: bool,
) -> (Room, Option<u64>) {
    let Cycle { engine, thread, now, config } = cycle;
    let eviction = &engine.keys.eviction;
    let limit = config.memory.maxmemory.bytes;
    let advance = (limit / ADVANCE_PART).min(MOST_ADVANCE);
    if usage.to_evict > 0 {
        // Only the source of an import may delete keys, but the limit still holds.
        let is_importing = engine.mode().intersects(Mode::IMPORTS);
        let (Some(policy), false) = (Policy::of(&config.memory, lfu(config)), is_importing) else {
            return (Room::None, None);
        };
        if has_time {
            let (room, freed) = cycle.run(global, policy, usage.to_evict);
            eviction.pay_off(if room == Room::Enough { u64::MAX } else { freed / 2 });
            match room {
                Room::None => return (room, None),
                Room::Running => eviction.thread(thread).out_of_time_at.store(now.0, Relaxed),
                Room::Enough if engine.keyspace.discards().pending_bytes() > 0 => {}
                Room::Enough => return (room, Some(advance)),
            }
        }
    }
    let tolerated = limit / TOLERATED_PART + eviction.inherited.load(Relaxed);
    let left = tolerated.checked_sub(usage::of(engine, config).excess);
    (Room::Running, left.map(|left| left.min(advance)))
}

/// Whether keys may be evicted now, or the matter is not this node's, or not this moment's.
fn may_evict(engine: &Engine, now: Millis, config: &Config) -> bool {
    let mode = engine.mode();
    let is_left_to_primary =
        mode.intersects(Mode::REPLICA) && config.replication.replica_ignore_maxmemory;
    let is_paused = mode.intersects(Mode::WRITES_PAUSED) || engine.pause_end(now).is_some();
    !(mode.intersects(Mode::LOADING.union(Mode::SETTLING)) || is_left_to_primary || is_paused)
}
