//! The conditions of EXEC.
//!
//! Their keys are held like those of the calls, and are read in the request for the intents. So a
//! transaction waits for its turn at a busy key, and no write comes between the check and the
//! calls.

use super::Setback;
use super::attempt::{Attempt, Piece};
use crate::reply;
use crate::task::{Failure, lost_link};
use tessera_engine::ExecCondition;
use tessera_peer::wire::{Call, Origin};

fn parse(exec: &Call) -> Result<Vec<ExecCondition<'_>>, Failure> {
    ExecCondition::parse_all(exec.args()).map_err(|fail| Failure::Refused(fail.to_string()))
}

/// A call for each condition of an EXEC, which reads what the condition is about.
pub(super) fn reads_of(exec: &Call) -> Result<Vec<Call>, Failure> {
    let read = |condition: &ExecCondition<'_>| {
        let name: &[u8] = if condition.value.is_some() { b"GET" } else { b"EXISTS" };
        Call::new(exec.db, Origin::Coordinator, [name, condition.key])
    };
    Ok(parse(exec)?.iter().map(read).collect())
}

impl Attempt<'_, '_> {
    /// Assigns the reads. They must be the first calls, so that they run when the keys are taken.
    pub(super) fn assign_conditions(&mut self) -> Result<Vec<Piece>, Failure> {
        let Some(exec) = &self.transaction.conditions else { return Ok(Vec::new()) };
        let reads = reads_of(exec)?;
        Ok(self.assign_to_owners(reads))
    }

    /// Ends the transaction unless the replies to those reads meet the conditions.
    pub(super) async fn check_conditions(&mut self, reads: &[Piece]) -> Result<(), Setback> {
        let Some(exec) = &self.transaction.conditions else { return Ok(()) };
        let replies = self.replies_of(reads).ok_or_else(lost_link)?;
        let failure = parse(exec)?.iter().zip(replies).find_map(|(condition, found)| {
            if let Some(text) = reply::error_text(found) {
                return Some(Failure::Refused(text));
            }
            let exists = (found == b":1\r\n").then_some(&[][..]);
            (!condition.holds(reply::string(found).or(exists))).then_some(Failure::Changed)
        });
        let Some(failure) = failure else { return Ok(()) };
        // The client learns something about the keys, so the owners confirm it like any read.
        self.commit().await?;
        Err(failure.into())
    }
}
