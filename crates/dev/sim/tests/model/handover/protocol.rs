//! The steps of the handover, and when each is possible.

use super::rules::{Model, Move, Rule};
use super::state::{Entry, Keys, Open, Owner, Stance, State, Transfer};

/// One atomic step of a shard's primary.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// The primary acknowledges a client's write.
    Write,
    /// The members catch up with the primary's keys.
    Replicate,
    /// The primary deletes its keys.
    Delete,
    /// Gossip brings a newer entry.
    Learn(Entry),
    /// The primary writes an entry into its record.
    Propose(Entry),
    /// A quorum confirms the primary's record.
    Commit,
    /// The source of a whole slot holds writes and sends the last of its keys.
    Export,
    /// The target receives those keys.
    Import { id: u8, keys: Keys },
    /// The target asks for the release.
    Ask { id: u8 },
    /// The primary gives up its side of a whole-slot move.
    GiveUp,
    /// The slot is marked as migrating here, and as importing on the target.
    Open { to: u8 },
    /// MIGRATE moves the keys.
    Migrate { to: u8 },
    /// The primary removes its mark.
    Close,
    /// A member wins a ballot, after a failover or a restart. It has the oldest possible table.
    Elect { record: Entry, keys: Keys },
    /// The primary restarts without data and takes over, as one without slots does.
    RestartEmpty,
    /// The shard's last node leaves it.
    Dissolve,
}

impl Model {
    /// Lists the steps that a shard can take.
    pub(super) fn steps(&self, state: &State, me: u8, steps: &mut Vec<Step>) {
        let primary = state.shard(me).primary;
        if primary.stance == Stance::Dissolved {
            return;
        }
        let newer = state.gossip.iter().filter(|entry| {
            self.allows(Rule::HigherVersionWins, entry.version > primary.table.version)
        });
        steps.extend(newer.copied().map(Step::Learn));
        if primary.stance != Stance::Committed {
            steps.push(Step::Commit);
        }
        if self.allows(Rule::ProposeAfterCommit, primary.stance == Stance::Committed) {
            self.releases(state, me, steps);
            self.decisions(state, me, steps);
        }
        self.data_steps(state, me, steps);
        self.source_steps(state, me, steps);
        self.target_steps(state, me, steps);
        self.faults(state, me, steps);
    }

    /// Whether a shard acknowledges writes. An importing one does so for the keys that it has.
    pub(super) fn serves(&self, state: &State, me: u8) -> bool {
        let shard = state.shard(me);
        let has_keys = shard.primary.keys != Keys::Absent;
        // The hold may time out once the release is proposed.
        let holds = shard.primary.export.is_some() && shard.primary.stance != Stance::Proposing;
        match shard.open {
            Some(Open::Importing) => has_keys || self.owns(state, me),
            Some(Open::Migrating { .. }) => has_keys && self.owns(state, me),
            None => self.allows(Rule::HoldWrites, !holds) && self.owns(state, me),
        }
    }

    fn owns(&self, state: &State, me: u8) -> bool {
        let primary = state.shard(me).primary;
        primary.table.owner == Owner::Shard(me)
            && !(self.is_durable && primary.stance == Stance::Elected)
            && self.allows(Rule::NoServingBehindRecord, primary.is_settled())
    }

    /// Whether an entry lets a shard do without its keys. `rule` is the one that binds a source.
    fn relieves(&self, entry: Entry, me: u8, rule: Rule) -> bool {
        match entry.owner {
            Owner::Shard(owner) => owner != me,
            Owner::Released { from, .. } => self.allows(rule, from != me),
        }
    }

    fn may_delete(&self, state: &State, me: u8) -> bool {
        let shard = state.shard(me);
        let primary = shard.primary;
        let is_importing = primary.import.is_some() || shard.open == Some(Open::Importing);
        self.relieves(primary.table, me, Rule::KeepUntilAcquired)
            && self.allows(Rule::NoDeletingBehindRecord, primary.is_settled())
            && self.allows(Rule::FirstRecordBeforeDeleting, primary.stance != Stance::Elected)
            && self.allows(Rule::KeepImportedKeys, !is_importing)
    }

    fn may_import(&self, state: &State, me: u8) -> bool {
        let shard = state.shard(me);
        shard.primary.stance == Stance::Committed
            && shard.open.is_none()
            && shard.primary.import.is_none()
            && matches!(shard.primary.table.owner, Owner::Shard(owner) if owner != me)
            && self.allows(Rule::EmptyBeforeImport, shard.primary.keys == Keys::Absent)
    }

    fn data_steps(&self, state: &State, me: u8, steps: &mut Vec<Step>) {
        let shard = state.shard(me);
        if self.serves(state, me) {
            steps.push(Step::Write);
        }
        if shard.committed_keys != shard.primary.keys {
            steps.push(Step::Replicate);
        }
        if shard.primary.keys != Keys::Absent && self.may_delete(state, me) {
            steps.push(Step::Delete);
        }
    }

    fn source_steps(&self, state: &State, me: u8, steps: &mut Vec<Step>) {
        let shard = state.shard(me);
        if let Some(Open::Migrating { to }) = shard.open {
            if self.serves(state, me) && state.shard(to).open == Some(Open::Importing) {
                steps.push(Step::Migrate { to });
            } else if self.may_delete(state, me) {
                steps.push(Step::Close);
            }
        }
        if !self.owns(state, me) || shard.open.is_some() || shard.primary.export.is_some() {
            return;
        }
        match self.moves.get(usize::from(state.moves)) {
            Some(&Move::Whole { to }) if to != me => steps.push(Step::Export),
            Some(&Move::ByKey { to }) if self.may_import(state, to) => {
                steps.push(Step::Open { to });
            }
            _ => {}
        }
    }

    fn target_steps(&self, state: &State, me: u8, steps: &mut Vec<Step>) {
        let shard = state.shard(me);
        for (id, _) in (0..).zip(self.moves).filter(|(_, it)| **it == Move::Whole { to: me }) {
            if let Transfer::Sent(keys) = state.transfer(id)
                && self.may_import(state, me)
            {
                steps.push(Step::Import { id, keys });
            }
        }
        if let Some(id) = shard.primary.import
            && state.transfer(id) == Transfer::Idle
            && self.allows(Rule::CommitKeysBeforeAsking, shard.committed_keys == shard.primary.keys)
        {
            steps.push(Step::Ask { id });
        }
        if shard.open == Some(Open::Importing) && self.owns(state, me) {
            steps.push(Step::Close);
        }
    }

    fn releases(&self, state: &State, me: u8, steps: &mut Vec<Step>) {
        if !self.owns(state, me) {
            return;
        }
        let shard = state.shard(me);
        let version = shard.primary.table.version + 1;
        let mut release = |to, transfer| {
            let owner = Owner::Released { from: me, to, transfer };
            steps.push(Step::Propose(Entry { version, owner }));
        };
        if let Some(id) = shard.primary.export
            && let Move::Whole { to } = self.moves[usize::from(id)]
            && state.transfer(id) == Transfer::Asked
        {
            release(to, Some(id));
        }
        if let Some(Open::Migrating { to }) = shard.open
            && self.allows(Rule::ReleaseOnlyEmpty, shard.primary.keys == Keys::Absent)
        {
            // Any shard's request can arrive, delayed from an earlier attempt.
            for asker in (0..self.shards).filter(|asker| *asker != me) {
                if self.allows(Rule::ReleaseToImporter, asker == to) {
                    release(asker, None);
                }
            }
        }
    }

    /// Lists the entries that can follow a release: the acquire, the decline and the return.
    fn decisions(&self, state: &State, me: u8, steps: &mut Vec<Step>) {
        let primary = state.shard(me).primary;
        let Owner::Released { from, to, transfer } = primary.table.owner else { return };
        let version = primary.table.version;
        let give_back = Step::Propose(Entry { version: version + 1, owner: Owner::Shard(from) });
        let acquire = Step::Propose(Entry { version: version + 2, owner: Owner::Shard(to) });
        if me == to {
            let Some(id) = transfer else {
                steps.push(acquire);
                return;
            };
            if self.allows(Rule::AcquireWithLiveImport, primary.import == Some(id))
                && self.allows(Rule::AcquireAfterReleased, state.transfer(id) == Transfer::Released)
            {
                steps.push(acquire);
            }
            steps.push(give_back);
        } else if me == from {
            let target = state.shard(to).primary;
            if self.allows(Rule::OnlyTargetDecides, target.stance == Stance::Dissolved)
                && self.allows(Rule::MergeBeforeReturn, version >= target.table.version)
            {
                steps.push(give_back);
            }
        }
    }

    fn faults(&self, state: &State, me: u8, steps: &mut Vec<Step>) {
        let shard = state.shard(me);
        let primary = shard.primary;
        if primary.export.is_some() || primary.import.is_some() {
            steps.push(Step::GiveUp);
        }
        for &record in shard.pending.iter().chain([&shard.committed]) {
            steps.push(Step::Elect { record, keys: primary.keys });
            if shard.committed_keys != primary.keys {
                steps.push(Step::Elect { record, keys: shard.committed_keys });
            }
        }
        let newest = primary.table.max(primary.record);
        if shard.open.is_none() && self.relieves(newest, me, Rule::StayUntilAcquired) {
            steps.push(Step::RestartEmpty);
            if self.dissolving == Some(me) && primary.stance == Stance::Committed {
                steps.push(Step::Dissolve);
            }
        }
    }
}
