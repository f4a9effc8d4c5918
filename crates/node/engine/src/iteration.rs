//! The context that a thread gives each command that it runs.

use crate::{Engine, Limits, ThreadStats};
use std::sync::Arc;
use tessera_config::Config;
use tessera_slot::{Millis, Slot};
use tessera_store::{KeyHash, WaitBudget};

/// The state of one iteration of a thread's event loop, which its commands share.
pub struct Iteration<'a> {
    /// The thread's number.
    pub thread: usize,
    /// The time, Unix ms.
    pub now: Millis,
    /// The configuration.
    pub config: &'a Arc<Config>,
    /// How long the thread still waits for what others have locked.
    pub wait_budget: &'a WaitBudget,
    /// The hooks for serving other clients and timing calls while a command runs.
    pub hooks: &'a Hooks<'a>,
    /// Room for the places of a command's keys.
    pub hashes: &'a mut Vec<KeyHash>,
    /// Room for the slots of a command's keys.
    pub slots: &'a mut Vec<Slot>,
}

/// The hooks for commands that run for long or call other commands.
#[derive(Clone, Copy)]
pub struct Hooks<'a> {
    /// Serves the thread's other clients, while a command with [`Flags::YIELDS`] runs.
    ///
    /// [`Flags::YIELDS`]: tessera_table::Flags::YIELDS
    pub others: Option<&'a dyn Fn()>,
    /// Times the commands that are called.
    pub stopwatch: &'a Stopwatch,
}

impl std::fmt::Debug for Hooks<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hooks").field("stopwatch", self.stopwatch).finish_non_exhaustive()
    }
}

impl Hooks<'_> {
    /// Nobody is served, and nothing is timed.
    pub const NOTHING: Hooks<'static> = Hooks { others: None, stopwatch: &Stopwatch::STOPPED };
}

impl<'a> Iteration<'a> {
    /// The clock is read again between commands once they have run for so many nanoseconds.
    pub const CLOCK_NANOS: u64 = 100_000;

    /// For what runs apart from a thread's clients. It serves nobody meanwhile, and is not timed.
    pub fn apart(
        thread: usize,
        now: Millis,
        config: &'a Arc<Config>,
        wait_budget: &'a WaitBudget,
        hashes: &'a mut Vec<KeyHash>,
        slots: &'a mut Vec<Slot>,
    ) -> Iteration<'a> {
        Iteration { thread, now, config, wait_budget, hooks: &Hooks::NOTHING, hashes, slots }
    }
}

/// The part of an [`Iteration`] that a command's handler sees.
#[derive(Clone, Copy)]
pub(crate) struct CallContext<'a> {
    pub(crate) config: &'a Arc<Config>,
    pub(crate) now: Millis,
    pub(crate) hooks: &'a Hooks<'a>,
    pub(crate) stats: &'a ThreadStats,
}

impl Iteration<'_> {
    #[inline]
    pub(crate) fn context<'t>(&'t self, engine: &'t Engine) -> CallContext<'t> {
        let stats = engine.stats.thread(self.thread);
        CallContext { config: self.config, now: self.now, hooks: self.hooks, stats }
    }
}

/// A counter by which commands are timed, and what is done with their times.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    /// The counter, in ticks of a constant rate.
    pub ticks: fn() -> u64,
    /// The length of a tick in nanoseconds.
    pub nanos_per_tick: f64,
    /// Which calls stand out.
    pub limits: Limits,
    /// Whether times are counted by their length (`latency-tracking`).
    pub tracks: bool,
}

impl Stopwatch {
    /// Measures nothing: no client is told how long these commands take.
    pub const STOPPED: Stopwatch =
        Stopwatch { ticks: || 0, nanos_per_tick: 0.0, limits: Limits::NONE, tracks: false };

    /// Whether it measures anything.
    pub(crate) fn is_running(&self) -> bool {
        self.nanos_per_tick > 0.0
    }

    /// The nanoseconds between two readings of the counter.
    #[inline]
    pub fn nanos(&self, from: u64, to: u64) -> u64 {
        (to.wrapping_sub(from) as f64 * self.nanos_per_tick) as u64
    }
}
