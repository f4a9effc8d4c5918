//! XREAD and XREADGROUP with MAXCOUNT or MAXSIZE, on streams of several nodes.
//!
//! A dry run of each stream shows what it would return. The streams that fit are then read with the
//! count that is left for them, so no entry becomes pending without being delivered.

use super::guide::StreamArgs;
use super::pieces::Planned;
use super::steps::Steps;
use super::{CopyReason, Merge, Setback, Way};
use crate::reply;
use crate::task::name;
use std::collections::BTreeSet;
use tessera_peer::wire::Call;
use tessera_types::ReadBudget;

/// The streams and the budget of a call that has one.
pub(super) fn budget_of(call: &Call) -> Option<(StreamArgs, ReadBudget)> {
    let streams = StreamArgs::of(call)?;
    Some((streams, ReadBudget::of(call.args(), name(call) == "xreadgroup")?))
}

impl Steps<'_, '_, '_> {
    pub(super) async fn plan_within_budget(
        &mut self,
        call: &Call,
        (streams, mut budget): (StreamArgs, ReadBudget),
    ) -> Result<Planned, Setback> {
        // The dry runs do not see each other, so a stream that is named twice would count wrongly.
        if BTreeSet::from_iter(call.keys()).len() < streams.count {
            return Err(self.attempt.transaction.switch_to(Way::OnCopies(CopyReason::Required)));
        }
        let pieces: Vec<Call> = (0..streams.count).map(|at| streams.piece(call, at)).collect();
        let results = self.run_dry(&Vec::from_iter(&pieces), false).await?;
        let replies = results.iter().map(|result| reply::body(&result.replies));
        if let Some(error) = replies.clone().find(|reply| reply::is_error(reply)) {
            return Ok(Planned::known(error.to_vec()));
        }
        let mut reads = Vec::new();
        for (piece, reply) in pieces.iter().zip(replies) {
            let mut count = 0_usize;
            for entry in entries_of(reply) {
                budget.spend(entry.len());
                count += 1;
                if budget.is_spent() {
                    break;
                }
            }
            // The last COUNT is the one that counts, and 0 would stand for all entries.
            let (args, count) = (piece.args(), count.max(1).to_string());
            let options = args.range(0, streams.first - 1).chain([b"COUNT", count.as_bytes()]);
            reads.push(Call::new(
                call.db,
                call.origin,
                options.chain(args.from(streams.first - 1)),
            ));
            if budget.is_spent() {
                break;
            }
        }
        Ok(Planned { merge: Merge::Streams, pieces: self.attempt.assign_to_owners(reads) })
    }
}

/// The entries in the reply about one stream: a map, or in RESP2 an array of one pair.
fn entries_of(reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    let pair = if reply.starts_with(b"%") { reply } else { reply::body(reply) };
    reply::elements(reply::elements(pair).nth(1).unwrap_or_default())
}
