//! The steps of a handover: a replica fetches from another, and a former primary releases replies.
//!
//! A node that holds such replies counts as a primary that has not heard of its successor. A stamp
//! matters only if its primary could have run a stale read before it, so no others are recorded.

use crate::effects::{Violation, tell};
use crate::protocol::Step;
use crate::rules::{Model, Rule};
use crate::state::{Log, State};

impl Model {
    pub(crate) fn succession_steps(&self, state: &State, node: u8, steps: &mut Vec<Step>) {
        let own = state.node(node);
        for other in (0..self.nodes).filter(|other| *other != node) {
            let theirs = state.node(other);
            if own.primary.is_some() && self.has_reported(state, other, node) {
                steps.push(Step::Release { successor: other });
            }
            if own.primary.is_none() && self.takes_notice(state, node, other) {
                steps.push(Step::Deliver { primary: other });
            }
            let may_echo = own.primary.is_none() || !self.keeps(Rule::StampBeforePromotion);
            if may_echo && theirs.primary.is_some() && !theirs.log.includes(state.told) {
                steps.push(Step::HearStaleStamp { primary: other });
            }
            if own.primary.is_none() && theirs.primary.is_none() {
                let continues = |offset: &Log| match self.keeps(Rule::FetchFromPrefix) {
                    true => own.log.is_prefix_of(*offset),
                    false => own.log.iter().count() <= offset.iter().count(),
                };
                let offsets = theirs.log.prefixes().filter(continues);
                steps.extend(offsets.map(|offset| Step::Fetch { sibling: other, offset }));
            }
        }
    }

    /// Whether a replica takes the commit offset of another node for one in its own log.
    fn takes_notice(&self, state: &State, replica: u8, source: u8) -> bool {
        let Some(primary) = &state.node(source).primary else { return false };
        let has_resumed = state.node(replica).log.is_prefix_of(state.node(source).log);
        primary.commit_offset >= primary.inherited
            && (has_resumed || !self.keeps(Rule::DeliverFromSameLog))
    }

    /// Whether a primary has sent a report that a former one takes.
    pub(crate) fn has_reported(&self, state: &State, successor: u8, former: u8) -> bool {
        let Some(primary) = &state.node(successor).primary else { return false };
        let is_committed = self.serves(state, successor, primary)
            && primary.commit_offset >= primary.inherited
            && state.told.includes(primary.inherited);
        let is_own = primary.inherited_name == state.node(former).name;
        state.record_of(successor).ballot > state.record_of(former).ballot
            && (is_committed || !self.keeps(Rule::ReportAfterCommit))
            && (is_own || !self.keeps(Rule::ReportOfOwnLog))
    }

    /// The report has only an offset, so the node releases that many writes of its own log.
    pub(crate) fn release(&self, state: &mut State, node: u8, heir: u8) -> Result<(), Violation> {
        let inherited = |node| state.node(node).primary.map_or(Log::EMPTY, |it| it.inherited);
        let end = match self.keeps(Rule::ReleaseUpToEnd) {
            true => inherited(heir).iter().count(),
            false => usize::MAX,
        };
        let told = state.node(node).log.iter().take(end).fold(Log::EMPTY, Log::with);
        if !told.includes(inherited(node)) {
            return Ok(());
        }
        if state.node(heir).stale_stamps.has(node) {
            return Err(Violation::StaleRead);
        }
        tell(state, node, told)
    }
}

/// A notice has only an offset too. Pops need no lease, so no stamp matters.
pub(crate) fn deliver(state: &mut State, node: u8, primary: u8) -> Result<(), Violation> {
    let end = state.node(primary).primary.map_or(0, |it| it.commit_offset.iter().count());
    tell(state, node, state.node(node).log.iter().take(end).fold(Log::EMPTY, Log::with))
}
