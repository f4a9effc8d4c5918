//! Calls whose keys are known in advance.
//!
//! A call becomes pieces for the owners of its keys, which run when the transaction commits. Some
//! calls must look at their keys first. The pieces before them then run earlier, as steps, in the
//! round trip of that look. So no number of round trips depends on the number of shards.

use super::attempt::{Attempt, Stage};
use super::guide::Guide;
use super::pieces::Planned;
use super::steps::Steps;
use super::{CopyReason, Reach, Setback, Way};
use crate::task::{is_script, lost_link, name};
use std::sync::Arc;
use tessera_engine::wire::Call;
use tessera_slot::{Millis, NodeId};

impl Attempt<'_, '_> {
    /// Runs the calls at the owners of their keys, and returns their replies.
    pub(super) async fn run_in_place(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        self.connect().await?;
        let calls = Arc::clone(&self.transaction.calls);
        for call in calls.iter().filter(|call| is_script(call)) {
            Box::pin(self.prepare_script(call)).await?;
        }
        if let Reach::All { late_attempts } = self.transaction.reach {
            Box::pin(self.hold_all(late_attempts)).await?;
        } else if self.transaction.has_script() {
            self.hold(Attempt::checked_lock_for).await?;
        }
        let mut steps = Steps::new(self);
        let mut plan = Vec::with_capacity(calls.len());
        for call in calls.iter() {
            let is_last = plan.len() + 1 == calls.len();
            steps.is_final_read = is_last && !is_script(call) && !steps.attempt.transaction.writes;
            plan.push(match is_script(call) {
                true => Planned::known(Box::pin(steps.run_script(call)).await?),
                false => steps.plan(call, steps.attempt.last_anchored()).await?,
            });
        }
        steps.finish();
        if self.stage == Stage::Acquiring {
            self.hold(|it, node| it.lock_for(node, it.participants[&node].writes())).await?;
        }
        self.commit().await?;
        Ok(plan.iter().map(|planned| self.reply_to(planned)).collect::<Result<_, _>>()?)
    }
}

impl Steps<'_, '_, '_> {
    /// Assigns the pieces that a call amounts to. One without keys runs at the node `keyless`.
    pub(super) async fn plan(&mut self, call: &Call, keyless: NodeId) -> Result<Planned, Setback> {
        if self.attempt.has_pieces(call) {
            return Ok(self.attempt.assign_pieces(call, keyless));
        }
        if name(call) == "scan" {
            return Ok(Planned::known(Box::pin(self.scan(call)).await?));
        }
        if call.uses_all_keys() || is_script(call) {
            return Err(self.attempt.transaction.switch_to(Way::OnCopies(CopyReason::Required)));
        }
        match Guide::of(call).filter(|_| !has_bad_timeout(call)) {
            Some(guide) => Box::pin(self.look_and_plan(call, guide)).await,
            None => Ok(Planned::known(Box::pin(self.combine(call)).await?)),
        }
    }

    async fn look_and_plan(&mut self, call: &Call, guide: Guide) -> Result<Planned, Setback> {
        let assign = |attempt: &mut Attempt<'_, '_>, calls: Vec<Call>| -> Vec<_> {
            calls.into_iter().map(|it| attempt.assign(attempt.places[&it.keys()[0]], it)).collect()
        };
        let looks = assign(self.attempt, guide.looks(call));
        self.run_assigned(Vec::new()).await?;
        let seen = self.attempt.replies_of(&looks).ok_or_else(lost_link)?;
        let (acts, merge) = guide.acts(call, &seen, self.is_resp3);
        Ok(Planned { merge, pieces: assign(self.attempt, acts) })
    }
}

/// Whether a call is a blocking move that its handler must refuse. Its guide ignores the timeout.
fn has_bad_timeout(call: &Call) -> bool {
    let args = call.args();
    matches!(name(call), "blmove" | "brpoplpush")
        && tessera_engine::deadline_in_seconds(args.at(args.len() - 1), Millis(0)).is_err()
}
