//! The effect of each step, and the invariants that must hold afterward.

use crate::protocol::Step;
use crate::rules::{Model, Rule};
use crate::state::{Candidacy, Log, Primary, Record, RecordIndex, Set, State, copy};
use crate::succession::deliver;

/// A broken promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    /// A later primary serves without a write that a client was told of.
    LostWrite,
    /// Clients were told of two logs of which neither continues the other.
    Conflict,
    /// A replaced primary can reply to a read although it lacks an acknowledged write.
    StaleRead,
    /// A record has no member but the sick node, so the shard depends on it.
    DependsOnSickNode,
}

impl Model {
    /// Takes a step, and checks the invariants.
    pub(crate) fn take(&self, state: &mut State, node: u8, step: Step) -> Result<(), Violation> {
        let last = state.record_of(node);
        match step {
            Step::Stand { ballot } => {
                state.used.ballots = state.used.ballots.with(ballot);
                state.node_mut(node).candidacy = Some(Candidacy { ballot, ..Candidacy::default() });
            }
            Step::Promise { witness } => self.promise(state, node, witness),
            Step::Win { basis, members } => self.win(state, node, state.record(basis), members),
            Step::Confirm { witness, record } => self.confirm(state, node, witness, record),
            Step::Admit { copy } => primary_mut(state, node).admitted = Set::EMPTY.with(copy),
            Step::ChangeMembers { members } => {
                state.used.member_changes += 1;
                primary_mut(state, node).admitted = Set::EMPTY;
                write_record(state, node, Record { version: last.version + 1, members, ..last });
            }
            Step::ChangeWitnesses { witnesses, joining } => {
                state.used.witness_changes += 1;
                let version = last.version + 1;
                write_record(state, node, Record { version, witnesses, joining, ..last });
            }
            Step::Write => {
                state.node_mut(node).log = state.node(node).log.with(state.used.writes);
                state.used.writes += 1;
            }
            Step::Follow { primary, offset } => self.follow(state, node, primary, offset),
            Step::Commit { offset } => self.commit(state, node, offset)?,
            Step::Fetch { sibling, offset } => self.continue_log(state, node, sibling, offset),
            Step::HearStaleStamp { primary } => {
                state.node_mut(node).stale_stamps = state.node(node).stale_stamps.with(primary);
            }
            Step::Release { successor } => self.release(state, node, successor)?,
            Step::Deliver { primary } => deliver(state, node, primary)?,
            Step::LeasesEnd => end_leases(state, node),
            Step::Restart { log } => self.restart(state, node, log),
            Step::LoseData { log } => {
                state.used.losses += 1;
                step_down(state, node);
                state.node_mut(node).log = log;
                state.node_mut(node).incarnation += u8::from(self.keeps(Rule::Incarnations));
            }
            Step::Forget { witness } => {
                let stored = &mut state.witnesses[witness as usize];
                (stored.promised, stored.record) = (0, 0);
            }
        }
        let newest = state.record(state.record_count - 1);
        if self.sick_copies().includes(newest.members) {
            return Err(Violation::DependsOnSickNode);
        }
        (0..self.nodes).try_for_each(|node| self.check(state, node))
    }

    fn check(&self, state: &State, node: u8) -> Result<(), Violation> {
        let Some(primary) = &state.node(node).primary else { return Ok(()) };
        if state.node(node).log.includes(state.told) || !self.serves(state, node, primary) {
            return Ok(());
        }
        if state.record_of(node).ballot >= state.told_in {
            return Err(Violation::LostWrite);
        }
        let has_lease = primary.leases.includes(self.counted_replicas(state, node, primary))
            || !self.keeps(Rule::ReadUnderLease);
        if self.leases && has_lease && primary.commit_offset >= primary.inherited {
            return Err(Violation::StaleRead);
        }
        Ok(())
    }

    fn promise(&self, state: &mut State, node: u8, witness: u8) {
        let mut candidacy = state.node(node).candidacy.expect("only a candidate asks");
        let stored = &mut state.witnesses[witness as usize];
        stored.promised = candidacy.ballot;
        stored.candidates = stored.candidates.with(node);
        let record = stored.record;
        if self.keeps(Rule::MergeReplies) {
            candidacy.newest = state.newer(candidacy.newest, record);
        }
        state.node_mut(node).candidacy = Some(candidacy);
    }

    /// A primary that is elected again goes on committing, unless it has heard of another.
    fn win(&self, state: &mut State, node: u8, basis: Record, members: Set) {
        let ballot = state.node_mut(node).candidacy.take().expect("only a candidate wins").ballot;
        for witness in &mut state.witnesses {
            witness.candidates = witness.candidates.without(node);
        }
        if self.salvages && !basis.members.has(state.copy_of(node)) {
            self.give_up_lost_writes(state);
        }
        let primary = match state.node(node).primary {
            Some(primary) if primary.is_established && basis == state.record_of(node) => {
                let carried = self.counted_replicas(state, node, &primary);
                Primary { committed: 0, carried, ..primary }
            }
            _ => {
                let own = state.node_mut(node);
                let name = if self.successions { ballot } else { 0 };
                let inherited_name = std::mem::replace(&mut own.name, name);
                Primary { inherited: own.log, inherited_name, ..Primary::default() }
            }
        };
        step_down(state, node);
        state.node_mut(node).primary = Some(primary);
        write_record(state, node, Record { ballot, version: 1, members, ..basis });
    }

    /// The reply arrives at once. A late one would only let the primary do less meanwhile.
    fn confirm(&self, state: &mut State, node: u8, witness: u8, index: RecordIndex) {
        let record = state.record(index);
        let stored = &mut state.witnesses[witness as usize];
        stored.promised = stored.promised.max(record.ballot);
        stored.record = index;
        stored.confirmed = stored.confirmed.with(index);
        if self.is_quorum(state.witnesses_with(|witness| witness.confirmed.has(index)), &record) {
            let primary = primary_mut(state, node);
            primary.committed = record.version;
            (primary.is_established, primary.carried) = (true, Set::EMPTY);
            drop_confirmations(state, record);
        }
    }

    /// A replica gets only the writes beyond its own offset, and takes its source's name.
    fn continue_log(&self, state: &mut State, node: u8, source: u8, offset: Log) {
        let own = state.node(node).log;
        state.node_mut(node).log = offset.iter().skip(own.iter().count()).fold(own, Log::with);
        state.node_mut(node).name = state.node(source).name;
    }

    fn follow(&self, state: &mut State, node: u8, primary: u8, offset: Log) {
        self.continue_log(state, node, primary, offset);
        let copy = state.copy_of(node);
        let acknowledged = &mut primary_mut(state, primary).acknowledged[copy as usize];
        *acknowledged = offset.max(*acknowledged);
        if self.leases {
            let leases = &mut primary_mut(state, primary).leases;
            *leases = leases.with(copy);
            let keeps_earlier = self.keeps(Rule::WaitForEveryPrimary);
            let earlier = if keeps_earlier { state.node(node).leased_to } else { Set::EMPTY };
            state.node_mut(node).leased_to = earlier.with(primary);
            state.node_mut(primary).leased_to = state.node(primary).leased_to.without(node);
        }
    }

    /// A read shows the inherited log too, so that log counts as told with any reply.
    fn commit(&self, state: &mut State, node: u8, offset: Log) -> Result<(), Violation> {
        let primary = primary_mut(state, node);
        primary.commit_offset = offset;
        if offset < primary.inherited && self.keeps(Rule::ReadAtInheritedEnd) {
            return Ok(());
        }
        let told = offset.union(primary.inherited);
        tell(state, node, told)
    }

    fn restart(&self, state: &mut State, node: u8, log: Log) {
        let resumes = state.node(node).primary.is_some() && !self.keeps(Rule::StandAfterRestart);
        step_down(state, node);
        let committed = state.record_of(node).version;
        let restarted = state.node_mut(node);
        restarted.log = log;
        if resumes {
            restarted.primary = Some(Primary::established(committed, log));
        }
        if !self.keeps(Rule::WaitAfterRestart) {
            restarted.leased_to = Set::EMPTY;
        }
    }
}

/// Replies of a primary show this log to clients.
pub(crate) fn tell(state: &mut State, node: u8, told: Log) -> Result<(), Violation> {
    if told.is_prefix_of(state.told) {
        return Ok(());
    }
    if !state.told.is_prefix_of(told) {
        return Err(Violation::Conflict);
    }
    state.told = told;
    state.told_in = state.told_in.max(state.record_of(node).ballot);
    Ok(())
}

fn primary_mut(state: &mut State, node: u8) -> &mut Primary {
    state.node_mut(node).primary.as_mut().expect("only a primary takes this step")
}

fn write_record(state: &mut State, node: u8, record: Record) {
    state.records[state.record_count as usize] = record;
    state.node_mut(node).record = state.record_count;
    state.record_count += 1;
}

fn step_down(state: &mut State, node: u8) {
    if state.node_mut(node).primary.take().is_some() {
        drop_confirmations(state, state.record_of(node));
    }
}

/// Drops the confirmations of a record and of those before it in its ballot.
fn drop_confirmations(state: &mut State, last: Record) {
    for witness in &mut state.witnesses {
        for index in witness.confirmed.iter() {
            let record = state.records[index as usize];
            if record.ballot == last.ballot && record.version <= last.version {
                witness.confirmed = witness.confirmed.without(index);
            }
        }
    }
}

/// A primary that lacks an acknowledged write keeps its leases. It may have run a read just when
/// it fell behind, and for that reply a lease of that moment, or any later one, is good for ever.
fn end_leases(state: &mut State, node: u8) {
    state.node_mut(node).leased_to = Set::EMPTY;
    for holder in &mut state.nodes {
        if let Some(primary) = &mut holder.primary
            && holder.log.includes(state.told)
        {
            primary.leases = primary.leases.without(copy(node, 0)).without(copy(node, 1));
        }
    }
}
