//! The state of one slot in a few shards.

use std::collections::BTreeSet;

/// The owner that an entry names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Owner {
    Shard(u8),
    /// `transfer` identifies a whole-slot move. It is `None` for a move key by key.
    Released {
        from: u8,
        to: u8,
        transfer: Option<u8>,
    },
}

/// The slot's entry in a table or a record. The default is that of a slot that has never moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Entry {
    pub(super) version: u8,
    pub(super) owner: Owner,
}

impl Default for Entry {
    fn default() -> Entry {
        Entry { version: 0, owner: Owner::Shard(0) }
    }
}

/// A copy of the slot's keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Keys {
    #[default]
    Absent,
    /// The copy lacks an acknowledged write.
    Stale,
    /// The copy has every acknowledged write.
    Current,
}

/// The progress of a leader's last record.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Stance {
    /// The first record of its ballot is not committed yet.
    Elected,
    /// A later record is not committed yet.
    Proposing,
    #[default]
    Committed,
    /// The shard has no nodes left.
    Dissolved,
}

/// The mark of a slot that moves key by key. Every member has it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Open {
    Migrating { to: u8 },
    Importing,
}

/// The process that leads a shard.
#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Primary {
    pub(super) table: Entry,
    pub(super) record: Entry,
    pub(super) stance: Stance,
    pub(super) keys: Keys,
    /// The whole-slot move whose keys it has sent.
    pub(super) export: Option<u8>,
    /// The whole-slot move whose keys it has received.
    pub(super) import: Option<u8>,
}

#[derive(Clone, Default, Hash)]
pub(super) struct Shard {
    pub(super) primary: Primary,
    /// The entry of the last committed record.
    pub(super) committed: Entry,
    /// The entries of later records. Any election can find or miss each of them.
    pub(super) pending: BTreeSet<Entry>,
    /// The keys of the slowest member.
    pub(super) committed_keys: Keys,
    pub(super) open: Option<Open>,
}

/// The last message on the connection of a whole-slot move.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Transfer {
    #[default]
    Idle,
    /// The source has sent its keys.
    Sent(Keys),
    /// The target has asked for the release.
    Asked,
    /// The source has sent `RELEASED`.
    Released,
}

#[derive(Clone, Default, Hash)]
pub(super) struct State {
    pub(super) shards: [Shard; 3],
    /// Every entry that was ever gossiped.
    pub(super) gossip: BTreeSet<Entry>,
    /// The connection of each move.
    pub(super) transfers: [Transfer; 3],
    /// The number of moves that have begun.
    pub(super) moves: u8,
}

impl State {
    /// The state in which shard 0 has the slot and its keys.
    pub(super) fn start() -> State {
        let mut state = State::default();
        state.shard_mut(0).commit_keys(Keys::Current);
        state
    }

    pub(super) fn shard(&self, shard: u8) -> &Shard {
        &self.shards[usize::from(shard)]
    }

    pub(super) fn shard_mut(&mut self, shard: u8) -> &mut Shard {
        &mut self.shards[usize::from(shard)]
    }

    pub(super) fn transfer(&self, id: u8) -> Transfer {
        self.transfers[usize::from(id)]
    }
}

impl Shard {
    /// Gives every member this copy.
    pub(super) fn commit_keys(&mut self, keys: Keys) {
        self.primary.keys = keys;
        self.committed_keys = keys;
    }
}

impl Primary {
    /// Whether its table is at least as new as its record.
    pub(super) fn is_settled(&self) -> bool {
        self.table.version >= self.record.version
    }
}
