//! The states and steps of the voters' register, and of elections by its records.

use super::{Model, Rule};
use std::collections::BTreeSet;

pub(super) const MOST_NODES: usize = 4;

/// A bit for each node.
pub(super) type Set = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) enum Voting {
    #[default]
    Primaries,
    Switching,
    Named,
}

/// Records are ordered by their first two fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct Record {
    pub(super) ballot: u8,
    pub(super) version: u8,
    pub(super) voting: Voting,
    pub(super) voters: Set,
    pub(super) joining: Set,
}

#[derive(Clone, Copy, Hash, Default)]
pub(super) struct Node {
    promised: u8,
    pub(super) record: Record,
    /// The nodes that have shown this node's register, while it has the highest ballot.
    agreed: Set,
    /// It counts a node as a member that knows only Redis' rule.
    has_old_member: bool,
    /// One of the nodes that have agreed has such a member.
    has_objection: bool,
    /// Whether it has heard of the epoch of the election, and whether it has voted in it.
    knows_epoch: bool,
    has_voted: bool,
    /// Its votes, while it is a candidate.
    votes: Option<Set>,
}

#[derive(Clone, Copy, Hash, Default)]
pub(super) struct State {
    pub(super) nodes: [Node; MOST_NODES],
    ballots: u8,
    changes: u8,
    has_winner: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// The node gets a ping or a pong of another.
    Hear(u8),
    Stand,
    /// It repeats the newest record under its own ballot.
    Lead,
    Write(Record),
    AdmitOldNode,
    AskForVotes,
    GetVote(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// Each side of some partition is a majority by the newest record that it has.
    TwoMajorities,
    TwoWinners,
    OldMemberUnderNamedVoters,
}

fn is_majority(of: Set, nodes: Set) -> bool {
    of == 0 || 2 * (of & nodes).count_ones() > of.count_ones()
}

impl Record {
    fn is_stored_by(self, nodes: Set) -> bool {
        is_majority(self.voters, nodes) && is_majority(self.joining, nodes)
    }
}

impl Model {
    pub(super) fn start(&self) -> State {
        let record = Record { voting: self.voting, voters: self.voters[0], ..Record::default() };
        State { nodes: [Node { record, ..Node::default() }; MOST_NODES], ..State::default() }
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn all(&self) -> Set {
        (1 << self.nodes) - 1
    }

    /// Whether these nodes decide failures and elections under a record.
    fn decides(&self, record: Record, nodes: Set) -> bool {
        let by_voters = is_majority(record.voters, nodes)
            && (is_majority(record.joining, nodes) || !self.keeps(Rule::CountJoiningVoters));
        let by_primaries = is_majority(self.primaries, nodes);
        match record.voting {
            Voting::Primaries => by_primaries,
            Voting::Switching => by_voters && (by_primaries || !self.keeps(Rule::CountBothRules)),
            Voting::Named => by_voters,
        }
    }

    pub(super) fn steps(&self, state: &State, at: u8) -> BTreeSet<Step> {
        let node = state.nodes[usize::from(at)];
        let mut steps: BTreeSet<Step> =
            (0..self.nodes).filter(|it| *it != at).map(Step::Hear).collect();
        if self.proposers.get(usize::from(state.ballots)) == Some(&at) {
            steps.insert(Step::Stand);
        }
        let has_quorum = node.record.is_stored_by(node.agreed);
        if node.agreed != 0 && node.record.ballot < node.promised {
            steps.extend((has_quorum || !self.keeps(Rule::WinBeforeWriting)).then_some(Step::Lead));
        } else if node.agreed != 0
            && state.changes < self.changes
            && (has_quorum || !self.keeps(Rule::CommitBeforeNext))
        {
            steps.extend(self.successors(&node).into_iter().map(Step::Write));
        }
        let may_admit =
            node.record.voting == Voting::Primaries || !self.keeps(Rule::AdmitAfterSwitch);
        if self.meets_old_node == Some(at) && may_admit {
            steps.insert(Step::AdmitOldNode);
        }
        if self.candidates >> at & 1 == 1 && !node.knows_epoch {
            steps.insert(Step::AskForVotes);
        }
        if node.votes.is_some() {
            let free = (0..self.nodes).filter(|it| !state.nodes[usize::from(*it)].has_voted);
            steps.extend(free.map(Step::GetVote));
        }
        steps
    }

    fn successors(&self, node: &Node) -> Vec<Record> {
        let record = Record { version: node.record.version + 1, ..node.record };
        if record.joining != 0 {
            return vec![Record { voters: record.joining, joining: 0, ..record }];
        }
        let others = self.voters.iter().filter(|voters| **voters != record.voters);
        let mut found: Vec<Record> = others.map(|&joining| Record { joining, ..record }).collect();
        let is_unanimous = node.agreed == self.all() || !self.keeps(Rule::AskEveryMember);
        let rules: &[Voting] = match record.voting {
            _ if self.primaries == 0 => &[],
            Voting::Primaries | Voting::Named => &[Voting::Switching],
            Voting::Switching if is_unanimous && !node.has_old_member && !node.has_objection => {
                &[Voting::Primaries, Voting::Named]
            }
            Voting::Switching => &[Voting::Primaries],
        };
        found.extend(rules.iter().map(|&voting| Record { voting, ..record }));
        found
    }

    pub(super) fn take(&self, state: &mut State, at: u8, step: Step) -> Result<(), Violation> {
        let before = *state;
        if let Step::GetVote(from) = step {
            state.nodes[usize::from(from)].has_voted = true;
            state.nodes[usize::from(from)].knows_epoch = true;
        }
        let node = &mut state.nodes[usize::from(at)];
        match step {
            Step::Hear(from) => self.hear(node, at, &before, from),
            Step::Stand => {
                state.ballots += 1;
                node.promised = state.ballots;
                node.agreed = 1 << at;
            }
            Step::Lead => {
                self.store(node, at, Record { ballot: node.promised, version: 0, ..node.record })
            }
            Step::Write(record) => {
                state.changes += 1;
                self.store(node, at, record);
            }
            Step::AdmitOldNode => node.has_old_member = true,
            Step::AskForVotes => {
                node.knows_epoch = true;
                node.votes = Some(0);
            }
            Step::GetVote(from) => {
                if self.keeps(Rule::SendRecordWithVote) && from != at {
                    self.hear(node, at, &before, from);
                }
                node.votes = node.votes.map(|votes| votes | 1 << from);
                let record = node.record;
                let has_won = node.votes.take_if(|votes| self.decides(record, *votes)).is_some();
                if has_won && std::mem::replace(&mut state.has_winner, true) {
                    return Err(Violation::TwoWinners);
                }
            }
        }
        Ok(())
    }

    fn hear(&self, node: &mut Node, at: u8, state: &State, from: u8) {
        let sender = state.nodes[usize::from(from)];
        node.knows_epoch |= sender.knows_epoch;
        if sender.promised > node.promised {
            node.promised = sender.promised;
            node.agreed = 0;
        }
        if sender.record > node.record {
            self.store(node, at, sender.record);
        }
        if node.agreed != 0 && (sender.promised, sender.record) == (node.promised, node.record) {
            node.agreed |= 1 << from;
            node.has_objection |= sender.has_old_member && self.keeps(Rule::HeedObjections);
        }
    }

    fn store(&self, node: &mut Node, at: u8, record: Record) {
        let electorate = |it: Record| {
            (it.voting != Voting::Primaries).then_some((it.voting, it.voters, it.joining))
        };
        if electorate(node.record) != electorate(record) && self.keeps(Rule::WithdrawOnChange) {
            node.votes = None;
        }
        node.record = record;
        node.agreed &= 1 << at;
        node.has_objection = false;
    }

    pub(super) fn check(&self, state: &State) -> Result<(), Violation> {
        let members = |side: Set| (0..self.nodes).filter(move |it| side >> it & 1 == 1);
        let newest = |side: Set| members(side).map(|it| state.nodes[usize::from(it)].record).max();
        let majorities: Vec<(Set, Record)> = (1..=self.all())
            .filter_map(|side| Some((side, newest(side)?)))
            .filter(|(side, record)| self.decides(*record, *side))
            .collect();
        if majorities.iter().any(|(one, _)| majorities.iter().any(|(other, _)| one & other == 0)) {
            return Err(Violation::TwoMajorities);
        }
        let has_old_member = state.nodes.iter().any(|node| node.has_old_member);
        if has_old_member && majorities.iter().any(|(_, record)| record.voting == Voting::Named) {
            return Err(Violation::OldMemberUnderNamedVoters);
        }
        Ok(())
    }
}
