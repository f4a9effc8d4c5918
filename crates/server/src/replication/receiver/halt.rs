//! A replica's reaction when a command of its primary fails here (`propagation-error-behavior`).
//!
//! By default it halts before that command: it closes the link, so it acknowledges nothing more.
//! Its log and its files end before the command too. It stands for no election until a full
//! synchronisation has replaced its data. An operator must ask for that, since the primary's data
//! may be as unreadable here as its command, and the attempt would cost the replica its own.

use super::Receiver;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_config::table::general::PropagationErrorBehavior as Behavior;
use tessera_engine::{Cause, Engine, NotApplied};

/// The fate of a command that has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// It stays in the replication log and in the append-only file.
    Keep,
    /// It stays in the replication log, and the append-only file leaves it out.
    Skip,
    /// The replica stops before it.
    Halt,
}

/// The command before which a replica stops.
pub(super) struct Halt {
    pub(super) failure: NotApplied,
    /// The other commands of its transaction have run.
    pub(super) is_partial: bool,
}

impl Verdict {
    pub(super) fn of(failure: &NotApplied, engine: &Engine, config: &Config) -> Verdict {
        match failure.cause {
            Cause::Harmless => Verdict::Keep,
            // Clients have written to this replica. The file lacks their writes, and so the cause.
            Cause::State if engine.keys.replica.has_own_changes() => Verdict::Keep,
            _ if config.general.propagation_error_behavior == Behavior::Ignore => Verdict::Skip,
            _ => Verdict::Halt,
        }
    }
}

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
        state.incomplete |= is_partial;
        state.halted = Some(reason);
        drop(state);
        tracing::error!(
            "This replica has stopped following its primary, and stands for no election. CLIENT \
             KILL TYPE master has it synchronise in full, which works if the primary holds only \
             types that this server has. With CONFIG SET propagation-error-behavior ignore it \
             skips such commands, and its data then differs."
        );
        self.is_halted = true;
        self.lost("one of its commands cannot be applied");
    }

    /// Follows again after a halt, if an operator has asked for that.
    pub(super) fn resume_if_asked(&mut self) {
        let is_killed = self.session.info.killed.swap(false, Relaxed);
        let behavior = self.server.engine.config().general.propagation_error_behavior;
        if !is_killed && behavior != Behavior::Ignore {
            return;
        }
        let mut state = self.server.receiver.state.lock();
        if is_killed || state.incomplete {
            self.link.forget_position();
        } else {
            state.halted = None;
        }
        self.is_halted = false;
    }
}
