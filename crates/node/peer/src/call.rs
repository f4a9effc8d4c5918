//! A command on its way to another node.

use super::wire::Name;
use serde::{Deserialize, Serialize};
use tessera_resp::Span;
use tessera_table::{Args, Command, Flags, OwnedArgs, index};

/// The maker of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Origin {
    /// The client. It needs its user's rights.
    Client,
    /// The coordinator, as a part of a client's command whose rights were checked.
    Coordinator,
    /// A run on copies. It is applied as a replica applies it, and sends no keyspace events.
    Effect,
}

/// A command with its database.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Call {
    /// The number of the database.
    pub db: u32,
    /// Its maker.
    pub origin: Origin,
    /// The name by the command table, and the arguments.
    words: OwnedArgs,
}

impl Call {
    /// A call of these words, of which there is at least one.
    pub fn new<'w>(db: u32, origin: Origin, words: impl IntoIterator<Item = &'w [u8]>) -> Call {
        let mut owned = OwnedArgs::default();
        words.into_iter().for_each(|word| owned.push(word));
        Call { db, origin, words: owned }
    }

    /// A client's call.
    #[inline]
    pub fn of(db: usize, args: Args<'_>) -> Call {
        Call { db: db as u32, origin: Origin::Client, words: OwnedArgs::new(args) }
    }

    /// A call under the name that the command table has for it, whatever `rename-command` says.
    pub fn by_table(db: u32, origin: Origin, command: &'static Command, args: Args<'_>) -> Call {
        let full = index::full_name(command);
        let name = full.split('|').take(1).map(str::as_bytes);
        Call::new(db, origin, name.chain(args.from(1)))
    }

    /// Its words.
    #[inline]
    pub fn args(&self) -> Args<'_> {
        self.words.args()
    }

    /// About how much memory it takes, in bytes.
    #[inline]
    pub fn memory(&self) -> usize {
        size_of::<Call>() + self.args().bytes() + self.args().len() * size_of::<Span>()
    }

    /// Its entry in the command table, if there is one that takes so many arguments.
    #[inline]
    pub fn entry(&self) -> Option<(&'static Command, u32)> {
        index::find(self.args()).filter(|(command, _)| command.takes(self.args().len()))
    }

    /// Whether it reads or changes keys that it does not name.
    pub fn uses_all_keys(&self) -> bool {
        self.entry().is_some_and(|(command, _)| command.uses_all_keys(self.args()))
    }

    /// Whether it may write, or send a message.
    pub fn writes(&self) -> bool {
        self.entry().is_none_or(|(command, _)| match command.role.is_script() {
            true => !command.flags.contains(Flags::READONLY),
            false => command.flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE),
        })
    }

    /// Its keys, each with the database in which it is used.
    pub fn keys(&self) -> Vec<Name> {
        let Some((command, _)) = self.entry() else { return Vec::new() };
        let keys = keys_of(command, self.args(), self.db as usize);
        keys.into_iter().map(|(db, key, _)| Name::new(db as u32, key)).collect()
    }
}

/// The keys of a call in `db`: each with its database, and whether the call may change it.
pub fn keys_of<'a>(command: &Command, args: Args<'a>, db: usize) -> Vec<(usize, &'a [u8], bool)> {
    let positions = command.keys.positions(args).unwrap_or_default().into_iter().enumerate();
    let key = |(ordinal, at)| (db, args.at(at), command.may_change_key(ordinal));
    let mut keys: Vec<_> = positions.map(key).collect();
    if command.flags.contains(Flags::OTHER_DATABASE)
        && let Some((other, key)) = command.destination(args)
    {
        keys.truncate(1);
        keys.push((other, key, true));
    }
    keys
}
