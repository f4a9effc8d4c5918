//! The effect of each step, and the invariants.

use super::protocol::Step;
use super::rules::{Model, Rule};
use super::state::{Entry, Keys, Open, Owner, Primary, Shard, Stance, State, Transfer};

/// A broken promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// A shard serves without an acknowledged write, or no shard has that write any more.
    LostWrite,
    /// Two shards acknowledge writes to the same key.
    TwoWriters,
}

impl Model {
    /// Takes a step, and checks the invariants.
    pub(super) fn take(&self, state: &mut State, me: u8, step: Step) -> Result<(), Violation> {
        let shard = &mut state.shards[usize::from(me)];
        match step {
            Step::Write => write(state, me),
            Step::Replicate => shard.committed_keys = shard.primary.keys,
            Step::Delete => shard.primary.keys = Keys::Absent,
            Step::Learn(entry) => shard.primary.table = entry,
            Step::Propose(entry) => self.propose(state, me, entry),
            Step::Commit => commit(state, me),
            Step::Export => {
                shard.primary.export = Some(state.moves);
                state.transfers[usize::from(state.moves)] = Transfer::Sent(shard.primary.keys);
                state.moves += 1;
            }
            Step::Import { id, keys } => {
                shard.primary.import = Some(id);
                // A leftover key would undo its deletion on the source.
                if shard.primary.keys != Keys::Stale {
                    shard.primary.keys = keys;
                }
                state.transfers[usize::from(id)] = Transfer::Idle;
            }
            Step::Ask { id } => state.transfers[usize::from(id)] = Transfer::Asked,
            Step::GiveUp => {
                shard.primary.export = None;
                shard.primary.import = None;
            }
            Step::Open { to } => {
                shard.open = Some(Open::Migrating { to });
                let target = state.shard_mut(to);
                target.open = Some(Open::Importing);
                target.committed_keys = target.primary.keys;
                state.moves += 1;
            }
            Step::Migrate { to } => {
                let keys = shard.primary.keys;
                shard.commit_keys(Keys::Absent);
                state.shard_mut(to).commit_keys(keys);
            }
            Step::Close => shard.open = None,
            Step::Elect { record, keys } => self.elect(shard, record, keys),
            Step::RestartEmpty => {
                let Primary { table, record, .. } = shard.primary;
                shard.primary = Primary { table, record, ..Primary::default() };
                shard.committed_keys = Keys::Absent;
                commit(state, me);
            }
            Step::Dissolve => {
                let table = shard.primary.table;
                *shard = Shard::default();
                shard.primary.table = table;
                shard.primary.stance = Stance::Dissolved;
            }
        }
        self.check(state)
    }

    fn propose(&self, state: &mut State, me: u8, entry: Entry) {
        let shard = state.shard_mut(me);
        shard.primary.record = entry;
        shard.primary.stance = Stance::Proposing;
        shard.pending.insert(entry);
        if !self.keeps(Rule::GossipOnlyCommitted) {
            state.gossip.insert(entry);
        }
    }

    fn elect(&self, shard: &mut Shard, record: Entry, keys: Keys) {
        shard.primary = Primary { record, keys, stance: Stance::Elected, ..Primary::default() };
        if !self.keeps(Rule::InheritEntry) {
            shard.primary.record = Entry::default();
        }
        if !self.keeps(Rule::CommitInherited) {
            shard.primary.table = record;
            shard.primary.stance = Stance::Committed;
        }
    }

    fn check(&self, state: &State) -> Result<(), Violation> {
        let mut writers = (0..self.shards).filter(|shard| self.serves(state, *shard));
        let is_current = |shard: &Shard| shard.primary.keys == Keys::Current;
        let is_kept = match writers.next() {
            Some(_) if writers.next().is_some() => return Err(Violation::TwoWriters),
            Some(writer) => is_current(state.shard(writer)),
            None => state.shards.iter().any(is_current),
        };
        if is_kept { Ok(()) } else { Err(Violation::LostWrite) }
    }
}

/// Makes every copy outside the writer's shard stale.
fn write(state: &mut State, me: u8) {
    for shard in &mut state.shards {
        for keys in [&mut shard.primary.keys, &mut shard.committed_keys] {
            if *keys == Keys::Current {
                *keys = Keys::Stale;
            }
        }
    }
    for transfer in &mut state.transfers {
        if let Transfer::Sent(keys) = transfer {
            *keys = Keys::Stale;
        }
    }
    state.shard_mut(me).commit_keys(Keys::Current);
}

fn commit(state: &mut State, me: u8) {
    let shard = &mut state.shards[usize::from(me)];
    let entry = shard.primary.record;
    shard.committed = entry;
    shard.pending.clear();
    shard.primary.stance = Stance::Committed;
    shard.primary.table = shard.primary.table.max(entry);
    if entry.version > 0 {
        state.gossip.insert(entry);
    }
    if let Owner::Released { transfer: Some(id), .. } = entry.owner
        && shard.primary.export == Some(id)
    {
        shard.primary.export = None;
        state.transfers[usize::from(id)] = Transfer::Released;
    }
}
