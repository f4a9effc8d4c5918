//! The source's wait for the outcome of its release.
//!
//! Nothing here decides who owns the slots. A source that wants to abort only stops talking to the
//! target, whose shard then declines them.

use super::{
    ASK_TARGET_EVERY, GIVEN_BACK, Holder, LOST, SlotSource, SourceEnd, SourceOrder, SourceView,
    Stage, UNPAUSED,
};
use tessera_cluster::ReleaseProgress;
use tessera_engine::Phase;
use tessera_slot::Millis;

/// How long after the longest hold a migration still waits for a decline, in milliseconds.
const LAST_DECISION: u64 = 3000;
/// The message of a migration whose outcome the source does not know.
const UNDECIDED: &str = "The handover is not decided yet, and ends by itself. See CLUSTER INFO";

/// A release that this node has proposed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Released {
    /// Writes are held back since then, by the monotonic clock.
    held: Millis,
    /// The target was told that the release is committed.
    is_told: bool,
    /// How the migration ends if the slots return.
    pub(super) abort: Option<SourceEnd>,
}

impl Released {
    pub(super) fn new(held: Millis) -> Released {
        Released { held, is_told: false, abort: None }
    }

    /// The hold ends with the migration, so commands must already be routed by the outcome.
    fn end(&self, view: &SourceView) -> Option<SourceEnd> {
        let is_late = view.now.since(self.held) > view.longest_hold + LAST_DECISION;
        match (view.release?, view.holder) {
            (ReleaseProgress::Moved, Holder::There | Holder::Successor) => Some(SourceEnd::Moved),
            (_, Holder::Successor) => Some(SourceEnd::failed(LOST)),
            (ReleaseProgress::Returned, Holder::Here | Holder::There) => {
                Some(self.abort.clone().unwrap_or_else(|| SourceEnd::failed(GIVEN_BACK)))
            }
            (_, Holder::Provisional) if is_late => Some(SourceEnd::failed(UNDECIDED)),
            _ => None,
        }
    }
}

impl SlotSource {
    pub(super) fn await_decision(&mut self, view: &SourceView, out: &mut Vec<SourceOrder>) {
        let Stage::Released(released) = &mut self.stage else { return };
        if view.is_cancelled {
            released.abort.get_or_insert(SourceEnd::Cancelled);
        } else if view.now.since(released.held) > view.longest_hold {
            released.abort.get_or_insert_with(|| SourceEnd::failed(UNPAUSED));
        }
        if let Some(end) = released.end(view) {
            out.push(SourceOrder::End(end));
            self.stage = Stage::Over;
            return;
        }
        if released.abort.is_some() || view.release != Some(ReleaseProgress::Committed) {
            return;
        }
        if !std::mem::replace(&mut released.is_told, true) {
            out.push(SourceOrder::Say("FAILOVER-GRANTED RELEASED"));
            out.push(SourceOrder::Enter(Phase::Granted));
        } else if self.has_reply && view.now.since(self.said) >= ASK_TARGET_EVERY {
            self.say_alive(view.now, out);
        }
    }
}
