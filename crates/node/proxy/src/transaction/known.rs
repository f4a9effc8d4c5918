//! Calls whose keys are known in advance.
//!
//! A call becomes pieces for the owners of its keys, which run when the transaction commits. Some
//! calls must look at their keys first. The pieces before them then run earlier, as steps, in the
//! round trip of that look. Later calls look in the same round trip, unless they depend on a write
//! in between. So no number of round trips depends on the number of shards.

use super::attempt::{Attempt, Piece, Stage};
use super::guide::Guide;
use super::pieces::Planned;
use super::steps::Steps;
use super::stream_budget::budget_of;
use super::{CopyReason, Reach, Setback, Way};
use crate::task::{is_script, lost_link, name};
use std::collections::BTreeSet;
use std::sync::Arc;
use tessera_peer::wire::Call;
use tessera_slot::NodeId;

/// The work that remains for a call after the looks and the dry runs.
enum Pending {
    Nothing(Planned),
    Pieces,
    Acts(Guide, Vec<Piece>),
    Effects,
}

impl Attempt<'_, '_> {
    /// Runs the calls at the owners of their keys, and returns their replies.
    pub(super) async fn run_in_place(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        self.connect().await?;
        let calls = Arc::clone(&self.transaction.calls);
        for call in calls.iter().filter(|call| is_script(call)) {
            Box::pin(self.prepare_script(call)).await?;
        }
        let reads = self.assign_conditions()?;
        if let Reach::All { late_attempts } = self.transaction.reach {
            Box::pin(self.hold_all(late_attempts)).await?;
        } else if self.transaction.has_script() || !reads.is_empty() {
            self.hold(Attempt::checked_lock_for).await?;
        }
        if !reads.is_empty() {
            Box::pin(self.check_conditions(&reads)).await?;
        }
        let mut steps = Steps::new(self);
        let mut plan = Vec::with_capacity(calls.len());
        while let rest @ [call, ..] = &calls[plan.len()..] {
            match is_script(call) {
                true => plan.push(Planned::known(Box::pin(steps.run_script(call)).await?)),
                false => plan.extend(steps.plan(rest, steps.attempt.last_anchored()).await?),
            }
        }
        steps.finish();
        if self.stage == Stage::Acquiring {
            self.hold(|it, node| it.lock_for(node, it.participants[&node].writes())).await?;
        }
        self.commit().await?;
        Ok(plan.iter().map(|planned| self.reply_to(planned)).collect::<Result<_, _>>()?)
    }

    /// The number of first calls that can look at their keys before any of them has run.
    fn count_independent(&self, calls: &[Call]) -> usize {
        let mut written = BTreeSet::new();
        for (at, call) in calls.iter().enumerate() {
            let keys = call.keys();
            if call.uses_all_keys()
                || is_script(call)
                || !self.has_pieces(call)
                    && (budget_of(call).is_some() || keys.iter().any(|key| written.contains(key)))
            {
                return at;
            }
            if call.writes() {
                written.extend(keys);
            }
        }
        calls.len()
    }

    /// Assigns calls of one key each.
    pub(super) fn assign_to_owners(&mut self, calls: Vec<Call>) -> Vec<Piece> {
        calls.into_iter().map(|call| self.assign(self.places[&call.keys()[0]], call)).collect()
    }
}

impl Steps<'_, '_, '_> {
    /// Assigns the pieces that the first call amounts to, and those of the next calls that can
    /// share its round trips. One without keys runs at the node `keyless`.
    pub(super) async fn plan(
        &mut self,
        calls: &[Call],
        keyless: NodeId,
    ) -> Result<Vec<Planned>, Setback> {
        let call = &calls[0];
        if self.attempt.has_pieces(call) {
            return Ok(vec![self.attempt.assign_pieces(call, keyless)]);
        }
        if name(call) == "scan" {
            return Ok(vec![Planned::known(Box::pin(self.scan(call)).await?)]);
        }
        if let Some(budget) = budget_of(call) {
            return Ok(vec![Box::pin(self.plan_within_budget(call, budget)).await?]);
        }
        match self.attempt.count_independent(calls) {
            0 => Err(self.attempt.transaction.switch_to(Way::OnCopies(CopyReason::Required))),
            count => {
                let are_last = count == calls.len() && !self.is_scripted;
                Box::pin(self.plan_together(&calls[..count], keyless, are_last)).await
            }
        }
    }

    /// Plans independent calls. They `are_last` if the commit follows them.
    async fn plan_together(
        &mut self,
        calls: &[Call],
        keyless: NodeId,
        are_last: bool,
    ) -> Result<Vec<Planned>, Setback> {
        let only_reads = !self.attempt.transaction.writes;
        let mut pending = Vec::with_capacity(calls.len());
        let mut combining = Vec::new();
        for call in calls {
            let attempt = &mut *self.attempt;
            pending.push(if attempt.has_pieces(call) && only_reads {
                Pending::Nothing(attempt.assign_pieces(call, keyless))
            } else if attempt.has_pieces(call) {
                Pending::Pieces
            } else if let Some(guide) = Guide::of(call) {
                Pending::Acts(guide, attempt.assign_to_owners(guide.looks(call)))
            } else {
                combining.push(call);
                Pending::Effects
            });
        }
        let mut results = self.run_dry(&combining, are_last && only_reads).await?.into_iter();
        let mut plan = Vec::with_capacity(calls.len());
        for (call, pending) in calls.iter().zip(pending) {
            plan.push(match pending {
                Pending::Nothing(planned) => planned,
                Pending::Pieces => self.attempt.assign_pieces(call, keyless),
                Pending::Acts(guide, looks) => {
                    let seen = self.attempt.replies_of(&looks).ok_or_else(lost_link)?;
                    let (acts, merge) = guide.acts(call, &seen, self.is_resp3);
                    Planned { merge, pieces: self.attempt.assign_to_owners(acts) }
                }
                Pending::Effects => {
                    let result = results.next().expect("each has had a dry run");
                    // The keyspace events of earlier calls must come first.
                    if !result.events.is_empty() && !only_reads && !plan.is_empty() {
                        self.run_assigned(Vec::new()).await?;
                    }
                    Planned::known(self.assign_effects(result)?)
                }
            });
        }
        Ok(plan)
    }
}
