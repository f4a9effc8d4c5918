//! CLIENT PAUSE: for a while no client's commands are run, or none that write. Nothing expires
//! meanwhile, so that the data does not change at all.

use crate::context::PROPAGATED;
use crate::{Engine, Mode};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tessera_slot::Millis;
use tessera_table::{Args, Flags};

/// The commands that a pause holds back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PauseKind {
    /// Commands that write.
    Writes,
    /// Every command of every client.
    All,
}

/// The pause that clients have asked for. [`Mode::PAUSED`] says whether there may be one.
#[derive(Debug, Default)]
pub struct Pause {
    /// The end of the pause, in Unix ms.
    until: AtomicU64,
    all: AtomicBool,
    /// When the last pause for a manual failover ends at the latest, Unix ms. Only INFO reads it.
    failover_until: AtomicU64,
    /// Held while [`Mode::PAUSED`] is brought up to date. A leaf.
    noting: Mutex<()>,
}

impl Pause {
    fn end(&self, now: Millis) -> Option<Millis> {
        Some(Millis(self.until.load(Relaxed))).filter(|&until| until > now)
    }

    /// Notes for INFO when a manual failover lets writes go on at the latest, in Unix ms.
    pub fn note_failover_end(&self, until: Millis) {
        self.failover_until.store(until.0, Relaxed);
    }
}

impl Engine {
    /// Pauses clients. If a pause is in effect, the later end and the stricter kind hold.
    pub fn pause_clients(&self, kind: PauseKind, until: Millis, now: Millis) {
        let pause = &self.waits.pause;
        let present = pause.end(now);
        let all = kind == PauseKind::All || present.is_some() && pause.all.load(Relaxed);
        pause.all.store(all, Relaxed);
        pause.until.store(until.0.max(present.map_or(0, |present| present.0)), Relaxed);
        self.note_pauses(now);
    }

    /// Ends the pause that clients have asked for.
    pub fn unpause_clients(&self, now: Millis) {
        self.waits.pause.until.store(0, Relaxed);
        self.note_pauses(now);
    }

    /// Brings [`Mode::PAUSED`] up to date.
    pub(crate) fn note_pauses(&self, now: Millis) {
        let noting = self.waits.pause.noting.lock();
        let is_paused = self.waits.pause.end(now).or(self.waits.cut.end(now)).is_some();
        self.set_mode(Mode::PAUSED, is_paused);
        drop(noting);
        if !is_paused {
            self.host().wake_waiting();
        }
    }

    /// When the pause of clients, and the hold of a cut, have ended; `None`: they have.
    pub fn pause_end(&self, now: Millis) -> Option<Millis> {
        if !self.mode().intersects(Mode::PAUSED) {
            return None;
        }
        self.waits.pause.end(now).max(self.waits.cut.end(now))
    }

    /// The pause as INFO shows it: the paused actions, the reason, and the milliseconds left (0 if
    /// unknown). `shutdown`: how long a shutdown still waits for replicas.
    pub fn standstill(
        &self,
        now: Millis,
        shutdown: Option<u64>,
    ) -> (&'static str, &'static str, u64) {
        if let Some(until) = self.waits.pause.end(now) {
            let what = if self.waits.pause.all.load(Relaxed) { "all" } else { "write" };
            return ("client_pause", what, until.since(now));
        }
        if let Some(until) = self.waits.cut.end(now) {
            return ("backup_in_progress", "write", until.since(now));
        }
        let mode = self.mode();
        let failover = Millis(self.waits.pause.failover_until.load(Relaxed)).since(now);
        match shutdown {
            Some(left) => ("shutdown_in_progress", "write", left),
            None if mode.intersects(Mode::WRITES_PAUSED) => {
                ("failover_in_progress", "write", failover)
            }
            None if mode.intersects(Mode::HOLDS_SLOTS) => {
                ("slot_migration_in_progress", "write", 0)
            }
            None => ("none", "none", 0),
        }
    }

    /// Whether a command of the stream of this replica's primary has to wait for the end of a
    /// pause: it is held back as those of clients are. EXEC counts as a write.
    pub fn holds_primary_back(&self, args: Args<'_>, now: Millis) -> bool {
        if !self.mode().intersects(Mode::PAUSED) {
            return false;
        }
        let prepared = self.prepare_replicated(args);
        let writes = prepared.is_exec()
            || prepared.command.is_some_and(|command| command.flags.intersects(PROPAGATED));
        self.is_paused(writes, now)
    }

    /// Whether a command of a client has to wait for the end of a pause, or of a cut.
    pub fn is_held_back(&self, flags: Flags, now: Millis) -> bool {
        let writes = flags.intersects(PROPAGATED);
        self.is_paused(writes, now)
            || writes && self.waits.cut.holds_back(flags.contains(Flags::ASKING), now)
    }

    fn is_paused(&self, writes: bool, now: Millis) -> bool {
        self.waits.pause.end(now).is_some() && (writes || self.waits.pause.all.load(Relaxed))
    }
}
