//! The steps of the protocol, and when each is possible.

use crate::rules::{Model, Rule};
use crate::state::{Log, Primary, Record, RecordIndex, Set, State, copy};

/// One atomic step of a node, or of a witness that replies to it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// The node takes a ballot.
    Stand { ballot: u8 },
    /// A witness promises the node's ballot. The reply may be read much later.
    Promise { witness: u8 },
    /// The node is promoted, and writes the first record of its ballot.
    Win { basis: RecordIndex, members: Set },
    /// A witness confirms one of the primary's pending records.
    Confirm { witness: u8, record: RecordIndex },
    /// The primary finds that a replica has caught up.
    Admit { copy: u8 },
    /// The primary writes a record with other members.
    ChangeMembers { members: Set },
    /// The primary writes a record with other witnesses.
    ChangeWitnesses { witnesses: Set, joining: Set },
    /// The primary runs a client's write.
    Write,
    /// The node takes a primary's stream up to an offset, acknowledges it and echoes a stamp.
    Follow { primary: u8, offset: Log },
    /// The primary raises its commit offset, and replies leave.
    Commit { offset: Log },
    /// The replica takes another replica's log up to an offset, and acknowledges it to nobody.
    Fetch { sibling: u8, offset: Log },
    /// The node hears a stamp of a primary that lacks an acknowledged write.
    HearStaleStamp { primary: u8 },
    /// The primary takes a successor's report, and its held replies leave.
    Release { successor: u8 },
    /// The replica takes a primary's commit offset, and the pops of its own former reign leave.
    Deliver { primary: u8 },
    /// The leases that the node has given run out.
    LeasesEnd,
    /// The node restarts or is deposed. It keeps at least what it has acknowledged.
    Restart { log: Log },
    /// The node drops the rest of its data, in a crash or for a full resync.
    LoseData { log: Log },
    /// A witness restarts without what it has told.
    Forget { witness: u8 },
}

impl Model {
    /// The state in which node 0 leads with a committed record.
    pub(crate) fn start(&self) -> State {
        let mut state = State { record_count: 1, ..State::default() };
        let members = Set((1 << self.members) - 1);
        let (witnesses, joining) = (self.witnesses[0], self.joining);
        state.records[0] = Record { ballot: 0, version: 1, members, witnesses, joining };
        state.nodes[0].primary = Some(Primary::established(1, Log::EMPTY));
        state
    }

    /// Lists the steps that a node can take.
    pub(crate) fn steps(&self, state: &State, node: u8, steps: &mut Vec<Step>) {
        self.election_steps(state, node, steps);
        self.replica_steps(state, node, steps);
        self.faults(state, node, steps);
        if self.successions {
            self.succession_steps(state, node, steps);
        }
        if let Some(primary) = &state.node(node).primary {
            self.data_steps(state, node, primary, steps);
            self.confirmations(state, node, primary, steps);
            if state.used.member_changes < self.member_changes {
                self.member_steps(state, node, primary, steps);
            }
            if state.used.witness_changes < self.witness_changes {
                self.witness_steps(state, node, primary, steps);
            }
        }
    }

    fn election_steps(&self, state: &State, node: u8, steps: &mut Vec<Step>) {
        let (own, me) = (state.record_of(node), state.copy_of(node));
        let is_member = |record: &Record| record.members.has(me);
        let Some(candidacy) = state.node(node).candidacy else {
            let may_stand = !self.keeps(Rule::OnlyMembersStand)
                || self.salvages
                || state.records.iter().any(|record| is_member(record) && *record >= own);
            for ballot in own.ballot + 1..self.elections + 1 {
                if may_stand && !state.used.ballots.has(ballot) {
                    steps.push(Step::Stand { ballot });
                }
            }
            return;
        };
        for witness in self.all_witnesses().iter() {
            if state.witnesses[witness as usize].promised < candidacy.ballot {
                steps.push(Step::Promise { witness });
            }
        }
        let must_be_member =
            self.keeps(Rule::OnlyMembersStand) && self.keeps(Rule::MemberAtPromotion);
        let known = own.max(state.record(candidacy.newest));
        let promises = state.witnesses_with(|witness| witness.candidates.has(node));
        // Gossip may have brought the candidate any newer record too.
        for basis in 0..state.record_count {
            let record = state.record(basis);
            let has_won = record >= known
                && record.ballot < candidacy.ballot
                && self.is_quorum(promises, &record);
            if has_won && !is_member(&record) && self.may_salvage(state, node, &record) {
                steps.push(Step::Win { basis, members: Set::EMPTY.with(me) });
            } else if has_won && (is_member(&record) || !must_be_member) {
                let continued = state.node(node).primary.filter(|_| record == own);
                let admitted = continued.map_or(Set::EMPTY, |primary| primary.admitted);
                let all = record.members.with(me).union(admitted);
                let least = if self.winners_remove { Set::EMPTY.with(me) } else { all };
                let choices = (least.0..=all.0).map(Set);
                let choices = choices.filter(|set| all.includes(*set) && set.includes(least));
                let choices = choices.filter(|set| self.may_shrink(all, *set));
                steps.extend(choices.map(|members| Step::Win { basis, members }));
            }
        }
    }

    /// Routing is no part of the model, so a node may follow any primary at any time.
    fn replica_steps(&self, state: &State, node: u8, steps: &mut Vec<Step>) {
        let replica = state.node(node);
        let stops = self.keeps(Rule::StopAcknowledging);
        if self.leases {
            steps.push(Step::LeasesEnd);
        }
        if replica.primary.is_some() && stops {
            return;
        }
        for primary in 0..self.nodes {
            let source = state.node(primary);
            if primary == node || source.primary.is_none() {
                continue;
            }
            let is_lower = state.record_of(primary).ballot < state.record_of(node).ballot;
            if is_lower && stops && self.keeps(Rule::RefuseLowerBallots) {
                continue;
            }
            for offset in source.log.prefixes() {
                let continues = match self.keeps(Rule::ResyncFromPrefix) {
                    true => replica.log.is_prefix_of(offset),
                    false => replica.log.iter().count() <= offset.iter().count(),
                };
                if continues {
                    steps.push(Step::Follow { primary, offset });
                }
            }
        }
    }

    fn faults(&self, state: &State, node: u8, steps: &mut Vec<Step>) {
        let own = state.node(node);
        if let Some(primary) = own.primary {
            let synced = primary.commit_offset.union(primary.inherited);
            let kept = own.log.prefixes().filter(|log| log.includes(synced));
            steps.extend(kept.map(|log| Step::Restart { log }));
        } else if !self.keeps(Rule::WaitAfterRestart) {
            steps.push(Step::Restart { log: own.log });
        }
        if state.used.losses < self.losses && own.incarnation == 0 {
            match self.salvages {
                true => self.power_failures(state, node, steps),
                false => steps.push(Step::LoseData { log: Log::EMPTY }),
            }
        }
        if !self.keeps(Rule::SaveBeforeReply) {
            steps.extend(self.all_witnesses().iter().map(|witness| Step::Forget { witness }));
        }
    }

    fn data_steps(&self, state: &State, node: u8, primary: &Primary, steps: &mut Vec<Step>) {
        if state.used.writes < self.writes {
            steps.push(Step::Write);
        }
        if !self.serves(state, node, primary) {
            return;
        }
        let counted = self.counted_replicas(state, node, primary);
        for offset in state.node(node).log.prefixes() {
            if offset >= primary.commit_offset
                && counted.iter().all(|copy| primary.acknowledged[copy as usize] >= offset)
            {
                steps.push(Step::Commit { offset });
            }
        }
    }

    fn confirmations(&self, state: &State, node: u8, primary: &Primary, steps: &mut Vec<Step>) {
        let ballot = state.record_of(node).ballot;
        for index in 0..state.record_count {
            let record = state.record(index);
            if record.ballot != ballot || record.version <= primary.committed {
                continue;
            }
            for witness in record.witnesses.union(record.joining).iter() {
                let stored = state.witnesses[witness as usize];
                if state.record(stored.record) <= record
                    && !stored.confirmed.has(index)
                    && (stored.promised <= ballot || !self.keeps(Rule::PromiseInCommit))
                {
                    steps.push(Step::Confirm { witness, record: index });
                }
            }
        }
    }

    fn member_steps(&self, state: &State, node: u8, primary: &Primary, steps: &mut Vec<Step>) {
        let members = state.record_of(node).members;
        for copy in members.without(state.copy_of(node)).iter() {
            if self.may_shrink(members, members.without(copy)) {
                steps.push(Step::ChangeMembers { members: members.without(copy) });
            }
        }
        if primary.admitted != Set::EMPTY {
            return steps.push(Step::ChangeMembers { members: members.union(primary.admitted) });
        }
        if (state.node(node).leased_to != Set::EMPTY && self.keeps(Rule::WaitBeforeAdding))
            || (!primary.is_established && self.keeps(Rule::FirstRecordBeforeAdding))
        {
            return;
        }
        for replica in (0..self.nodes).filter(|replica| *replica != node) {
            for incarnation in 0..state.node(replica).incarnation + 1 {
                let copy = copy(replica, incarnation);
                let offset = primary.acknowledged[copy as usize];
                if !members.has(copy)
                    && (offset >= primary.commit_offset || !self.keeps(Rule::AddAtCommitOffset))
                    && (offset >= primary.inherited || !self.keeps(Rule::AddAtInheritedEnd))
                {
                    steps.push(Step::Admit { copy });
                }
            }
        }
    }

    /// A change starts from the last written record. It may name other joining witnesses, or none.
    fn witness_steps(&self, state: &State, node: u8, primary: &Primary, steps: &mut Vec<Step>) {
        if primary.committed == 0 && self.keeps(Rule::FirstRecordBeforeWitnesses) {
            return;
        }
        let Record { witnesses, joining, .. } = state.record_of(node);
        for &other in self.witnesses.iter().chain(&[Set::EMPTY]) {
            if other != witnesses && other != joining {
                steps.push(Step::ChangeWitnesses { witnesses, joining: other });
            }
        }
        let is_committed = primary.committed > 0
            && state
                .records_since(node, primary.committed)
                .all(|record| (record.witnesses, record.joining) == (witnesses, joining));
        if joining != Set::EMPTY && (is_committed || !self.keeps(Rule::SwitchAfterCommit)) {
            steps.push(Step::ChangeWitnesses { witnesses: joining, joining: Set::EMPTY });
        }
    }

    pub(crate) fn all_witnesses(&self) -> Set {
        self.witnesses.iter().fold(Set::EMPTY, |all, set| all.union(*set))
    }

    pub(crate) fn is_quorum(&self, replies: Set, record: &Record) -> bool {
        replies.is_majority_of(record.witnesses)
            && (record.joining == Set::EMPTY
                || replies.is_majority_of(record.joining)
                || !self.keeps(Rule::JointQuorum))
    }

    /// Whether a primary may send replies.
    pub(crate) fn serves(&self, state: &State, node: u8, primary: &Primary) -> bool {
        (primary.is_established || !self.keeps(Rule::FirstRecordBeforeWrites))
            && (state.node(node).leased_to == Set::EMPTY || !self.keeps(Rule::WaitBeforeServing))
    }

    /// The copies for whose acknowledgements and leases a primary waits.
    pub(crate) fn counted_replicas(&self, state: &State, node: u8, primary: &Primary) -> Set {
        let last = state.record_of(node).version;
        let from = if self.keeps(Rule::CountUntilRemoved) { primary.committed } else { last };
        let to = if self.keeps(Rule::CountPendingRecords) { last } else { primary.committed };
        let admitted =
            if self.keeps(Rule::CountBeforeAdding) { primary.admitted } else { Set::EMPTY };
        let records = state.records_since(node, from).filter(|record| record.version <= to);
        let all = records.fold(admitted.union(primary.carried), |all, one| all.union(one.members));
        all.without(state.copy_of(node))
    }
}
