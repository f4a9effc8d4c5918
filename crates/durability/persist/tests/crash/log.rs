//! Replication logs: what the files are compared with.

use super::chance::Chance;
use tessera_log::{Identity, ReplId, SecondId, encode_command};
use tessera_persist::LogMark;
use tessera_slot::Offset;

/// One replication log. Each full synchronization begins another one.
#[derive(Clone)]
pub(crate) struct Log {
    /// Which of them it is.
    pub(crate) number: u64,
    start: u64,
    bytes: Vec<u8>,
    /// Where it can end, with the database in which the stream stands there.
    ends: Vec<(u64, u32)>,
    /// The names that it has had, one after the other.
    pub(crate) identities: Vec<Identity>,
    /// A base of it may be on disk, though nothing of it was durable.
    pub(crate) may_be_found: bool,
}

impl Log {
    pub(crate) fn new(number: u64, chance: &mut Chance) -> Log {
        let (start, db) = (chance.below(1 << 20) as u64, chance.below(3) as u32);
        let identity = Identity::new(id(chance));
        let ends = vec![(start, db)];
        Log {
            number,
            start,
            bytes: Vec::new(),
            ends,
            identities: vec![identity],
            may_be_found: false,
        }
    }

    pub(crate) fn end(&self) -> Offset {
        Offset(self.last().0)
    }

    pub(crate) fn identity(&self) -> Identity {
        *self.identities.last().expect("it has a name")
    }

    /// This moment.
    pub(crate) fn mark(&self) -> LogMark {
        LogMark { identity: self.identity(), offset: self.end(), db: self.last().1 }
    }

    /// A moment at which it can end, at `from` or later.
    pub(crate) fn some_mark(&self, from: Offset, chance: &mut Chance) -> LogMark {
        let later: Vec<_> = self.ends.iter().filter(|(end, _)| *end >= from.0).collect();
        let &(end, db) = later[chance.below(later.len())];
        let since = |identity: &&Identity| identity.second.is_none_or(|it| it.until.0 <= end);
        let identity = self.identities.iter().rfind(since).expect("it has a name");
        LogMark { identity: *identity, offset: Offset(end), db }
    }

    fn last(&self) -> (u64, u32) {
        *self.ends.last().expect("it has a beginning")
    }

    /// The bytes between two offsets.
    pub(crate) fn between(&self, from: Offset, to: Offset) -> &[u8] {
        &self.bytes[(from.0 - self.start) as usize..(to.0 - self.start) as usize]
    }

    /// The database at this offset. `None`: it cannot end there.
    pub(crate) fn db_at(&self, offset: Offset) -> Option<u32> {
        self.ends.iter().find(|(end, _)| *end == offset.0).map(|(_, db)| *db)
    }

    /// The last offset up to this one at which it can end.
    pub(crate) fn last_end(&self, offset: Offset) -> Offset {
        let ends = self.ends.iter().map(|(end, _)| Offset(*end));
        ends.filter(|end| *end <= offset).max().expect("it has a beginning")
    }

    /// One append: a few commands, a transaction, or a command that belongs to no database.
    pub(crate) fn append(&mut self, chance: &mut Chance) {
        let db = self.last().1;
        match chance.below(10) {
            0 => self.put(db, &[vec![b"PING".to_vec()]]),
            1 => {
                let db = chance.below(3) as u32;
                self.put(db, &[vec![b"SELECT".to_vec(), db.to_string().into_bytes()]]);
                self.put(db, &[set(chance)]);
            }
            2 => {
                let mut commands = vec![vec![b"MULTI".to_vec()]];
                (0..chance.below(4)).for_each(|_| commands.push(set(chance)));
                commands.push(vec![b"EXEC".to_vec()]);
                self.put(db, &commands);
            }
            _ => self.put(db, &[set(chance)]),
        }
    }

    /// Adds what can only be found as a whole.
    fn put(&mut self, db: u32, commands: &[Vec<Vec<u8>>]) {
        commands.iter().for_each(|command| encode_command(&mut self.bytes, command));
        self.ends.push((self.start + self.bytes.len() as u64, db));
    }

    /// The replication log goes on under another name.
    pub(crate) fn rename(&mut self, chance: &mut Chance) {
        let former = SecondId { id: self.identity().id, until: self.end() };
        self.identities.push(Identity { id: id(chance), second: Some(former) });
    }

    /// Drops the replication log after this offset.
    pub(crate) fn cut(&mut self, at: Offset) {
        self.bytes.truncate((at.0 - self.start) as usize);
        self.ends.retain(|(end, _)| *end <= at.0);
    }
}

fn set(chance: &mut Chance) -> Vec<Vec<u8>> {
    let key = format!("key:{}", chance.below(1000)).into_bytes();
    // Some values look like the file itself, or are zeros.
    let value = match chance.below(6) {
        0 => b"\r\n#TS:1\r\n*1\r\n$4\r\nEXEC\r\n".to_vec(),
        1 => vec![0; chance.below(40)],
        _ => vec![b'v'; chance.below(60)],
    };
    vec![b"SET".to_vec(), key, value]
}

fn id(chance: &mut Chance) -> ReplId {
    ReplId::from_random(std::array::from_fn(|_| chance.below(256) as u8))
}
