//! A replica's reaction when a command of its primary fails here (`propagation-error-behavior`).
//!
//! By default it halts before that command: it closes the link, so it acknowledges nothing more.
//! Its log and its files end before the command too. It stands for no election until a full
//! synchronization has replaced its data. An operator must ask for that, since the primary's data
//! may be as unreadable here as its command, and the attempt would cost the replica its own.

use super::Receiver;
use crate::system::time;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::table::general::PropagationErrorBehavior as Behavior;
use tessera_slot::Millis;
use tessera_transfer::Halt;

/// The waits between full resyncs that fail to load. The first retry comes at once.
const RETRY_MIN_MS: u64 = 4_000;
const RETRY_MAX_MS: u64 = 60_000;

impl Receiver {
    /// Stops following. Called with nothing locked.
    pub(super) fn halt(&mut self, Halt { failure, is_partial }: Halt) {
        let engine = &self.server.engine;
        let reason = format!("at offset {} {failure}", engine.log.offset());
        let behavior = engine.config().general.propagation_error_behavior;
        if matches!(behavior, Behavior::Panic | Behavior::PanicOnReplicas) {
            panic!("This replica panicked sending an error to its primary: {reason}");
        }
        let mut state = self.server.receiver.state.lock();
        state.data.is_incomplete |= is_partial;
        state.data.halted = Some(reason);
        drop(state);
        self.can_skip = !is_partial && failure.can_be_skipped();
        let other_way = match self.can_skip {
            true => {
                " With CONFIG SET propagation-error-behavior ignore it skips such commands, and \
                 its data then differs."
            }
            false => "",
        };
        tracing::error!(
            "This replica has stopped following its primary, and stands for no election. CLIENT \
             KILL TYPE master has it synchronize in full, which works if the primary holds only \
             types and databases that this server has.{other_way}"
        );
        self.is_halted = true;
        self.lost("one of its commands cannot be applied");
    }

    /// Puts off the next full resync after one whose data could not be loaded. It is likely to fail
    /// too, and costs the primary a snapshot.
    pub(super) fn back_off(&mut self) {
        self.retry_at = Millis(time::monotonic().0 + self.retry_delay_ms);
        self.retry_delay_ms = (self.retry_delay_ms * 2).clamp(RETRY_MIN_MS, RETRY_MAX_MS);
    }

    /// Follows again after a halt, if an operator has asked for that.
    pub(super) fn resume_if_asked(&mut self) {
        let is_killed = self.session.info.killed.swap(false, Relaxed);
        let behavior = self.server.engine.config().general.propagation_error_behavior;
        let skips = self.can_skip && behavior == Behavior::Ignore;
        if !is_killed && !skips {
            return;
        }
        let mut state = self.server.receiver.state.lock();
        if is_killed || state.data.is_incomplete {
            self.follower.forget_position();
        } else {
            state.data.halted = None;
        }
        self.is_halted = false;
    }
}
