//! The source's cutover in a mixed cluster, where the target claims the slots by a config epoch.
//!
//! ```text
//! paused ─► granted ─► claimed ─► a majority confirms it
//!              │          ▲
//!              └─► in doubt ─► the slots stay
//! ```
//!
//! After the grant the target can have claimed the slots without this node having heard of it. So
//! writes stay held back until this node knows, or the target's permission has run out. Before they
//! go on this node claims its slots again, by an epoch that beats a claim it has not heard of.

use super::{Holder, SlotSource, SourceEnd, SourceOrder, SourceView, Stage};
use tessera_engine::migration::atomic::GRANT_LASTS;
use tessera_slot::Millis;

/// How long after the grant a target that is silent may still claim the slots, in milliseconds.
pub(super) const LAST_CLAIM: u64 = GRANT_LASTS + 500;
/// How many replies of the target over the cluster bus are waited for. The second is one to a
/// question that was put when its permission had run out.
const REPLIES: u8 = 2;

/// How a source finds out whether the target has claimed the slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Question {
    /// The target replies over the connection what came behind the grant.
    OverConnection { acks: u64 },
    /// It replies over the cluster bus: since when it was asked, its last reply before, and how
    /// many are still to come.
    OverBus { since: Millis, before: Option<Millis>, left: u8 },
    /// It has not claimed them, or says nothing.
    Reclaim,
}

impl SlotSource {
    /// Finds out whether the target has claimed the slots.
    pub(super) fn resolve(&mut self, view: &SourceView, out: &mut Vec<SourceOrder>) {
        let Stage::InDoubt { end, granted, question } = &mut self.stage else { return };
        if view.holder != Holder::Here {
            let end = match view.holder {
                Holder::There => SourceEnd::Moved,
                _ => end.clone(),
            };
            out.push(SourceOrder::End(end));
            self.stage = Stage::Over;
            return;
        }
        let timeout = 2 * view.node_timeout + LAST_CLAIM;
        let ask = |left| Question::OverBus { since: view.now, before: view.replied, left };
        let next = match *question {
            Question::OverConnection { acks }
                if self.replied >= acks || view.now.since(*granted) >= LAST_CLAIM =>
            {
                ask(REPLIES)
            }
            Question::OverBus { before, left, .. } if view.replied != before => match left {
                0 | 1 => Question::Reclaim,
                _ => ask(left - 1),
            },
            // A replica of the target may take over from it, and claim them in its place.
            Question::OverBus { since, .. } if view.now.since(since) > timeout => Question::Reclaim,
            Question::Reclaim => Question::Reclaim,
            _ => return,
        };
        *question = next;
        out.push(match next {
            Question::Reclaim => SourceOrder::Reclaim,
            _ => SourceOrder::Ask,
        });
    }
}
