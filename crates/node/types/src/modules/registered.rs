//! The entries of [`TYPES`], and the entries of the command table that are made of them.

use super::{TYPES, host};
use std::marker::PhantomData;
use tessera_datatype as datatype;
use tessera_datatype::{Census, DataType, Type};
use tessera_engine::handlers::entry::require_rights;
use tessera_engine::{CommandEntry, Cx, Db, EventClass, Handler};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Flags, Group, KeyPlace, KeyUse, Keys, Rights};

/// The number of these types.
pub const TYPE_COUNT: usize = TYPES.len();
const _: () = assert!(TYPE_COUNT <= 32, "released primaries remember only 32 capabilities");

/// The other servers that can have these types. Each can have those of the ones before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Peer {
    /// Valkey with its modules.
    Valkey,
    /// Redis 7 or older with its modules.
    RedisStack,
    /// Redis 8.
    Redis8,
}

/// A type, as the engine lists it.
pub(crate) struct Registered {
    pub(crate) data_type: Type,
    pub(crate) group: Group,
    oldest_peer: Peer,
    pub(crate) commands: &'static [CommandEntry],
}

impl Registered {
    pub(super) const fn of<T: Listed>() -> Registered {
        let commands = Table::<T>::PADDED.split_at(T::COMMANDS.len()).0;
        require_rights(commands);
        Registered {
            data_type: Type::of::<T>(),
            group: T::GROUP,
            oldest_peer: T::OLDEST_PEER,
            commands,
        }
    }
}

/// The place of a type's commands in the command table.
pub(super) trait Listed: DataType {
    const GROUP: Group;
    /// The version that brought them, unless a command names another.
    const SINCE: &'static str = "8.0.0";
    const EVENTS: EventClass = EventClass::Module;
    const OLDEST_PEER: Peer;
}

/// The most commands of a type.
const COMMANDS_MAX: usize = 25;
/// The most subcommands of all its commands together.
const SUBCOMMANDS_MAX: usize = 2;
const UNUSED: CommandEntry = CommandEntry::new("", 0, |_, _, _| Ok(()));

struct Table<T>(PhantomData<T>);

impl<T: Listed> Table<T> {
    /// A handler for each position, because a handler is not told its command.
    #[rustfmt::skip]
    const HANDLERS: [Handler; COMMANDS_MAX] = [
        run::<T, 0>, run::<T, 1>, run::<T, 2>, run::<T, 3>, run::<T, 4>, run::<T, 5>, run::<T, 6>,
        run::<T, 7>, run::<T, 8>, run::<T, 9>, run::<T, 10>, run::<T, 11>, run::<T, 12>,
        run::<T, 13>, run::<T, 14>, run::<T, 15>, run::<T, 16>, run::<T, 17>, run::<T, 18>,
        run::<T, 19>, run::<T, 20>, run::<T, 21>, run::<T, 22>, run::<T, 23>, run::<T, 24>,
    ];

    /// The entries, followed by unused ones.
    const PADDED: &'static [CommandEntry; COMMANDS_MAX] = &{
        let mut table = [UNUSED; COMMANDS_MAX];
        let (mut at, mut later) = (0, Self::SUBCOMMANDS.as_slice());
        while at < T::COMMANDS.len() {
            let (own, rest) = later.split_at(T::COMMANDS[at].subcommands.len());
            table[at] = entry::<T>(&T::COMMANDS[at], Self::HANDLERS[at]).subcommands(own);
            (at, later) = (at + 1, rest);
        }
        table
    };

    /// The same for all subcommands. They have the handler of their parent, which tells them apart.
    const SUBCOMMANDS: &'static [CommandEntry; SUBCOMMANDS_MAX] = &{
        let mut table = [UNUSED; SUBCOMMANDS_MAX];
        let (mut parent, mut at) = (0, 0);
        while parent < T::COMMANDS.len() {
            let mut rest = T::COMMANDS[parent].subcommands;
            while let [subcommand, later @ ..] = rest {
                table[at] = entry::<T>(subcommand, Self::HANDLERS[parent]);
                (at, rest) = (at + 1, later);
            }
            parent += 1;
        }
        table
    };
}

fn run<T: Listed, const AT: usize>(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    host::run(db, cx, args, &T::COMMANDS[AT], T::EVENTS)
}

const fn entry<T: Listed>(command: &datatype::Command, handler: Handler) -> CommandEntry {
    let (mut flags, uses): (_, &[KeyUse]) = match command.key_use {
        _ if matches!(command.keys, datatype::Keys::None) => (Flags::empty(), &[]),
        datatype::KeyUse::Read => (Flags::READONLY, &[KeyUse::RO_ACCESS]),
        datatype::KeyUse::Inspect => (Flags::READONLY, &[KeyUse::RO]),
        datatype::KeyUse::Insert => (Flags::WRITE, &[KeyUse::RW_INSERT]),
        datatype::KeyUse::Update => (Flags::WRITE, &[KeyUse::RW_UPDATE]),
        datatype::KeyUse::Delete => (Flags::WRITE, &[KeyUse::RW_DELETE]),
        datatype::KeyUse::ReadUpdate => (Flags::WRITE, &[KeyUse::RW_ACCESS_UPDATE]),
        datatype::KeyUse::ReadDelete => (Flags::WRITE, &[KeyUse::RW_ACCESS_DELETE]),
    };
    let mut rights = Rights::NamedOnly;
    if T::HAS_LINKS {
        let reads = flags.contains(Flags::READONLY);
        rights = Rights::Others(if reads { KeyUse::RO_ACCESS } else { KeyUse::RW_UPDATE });
        flags = flags.union(Flags::FOLLOWS_LINKS);
    }
    if command.needs_memory {
        flags = flags.union(Flags::DENYOOM);
    }
    if command.is_fast {
        flags = flags.union(Flags::FAST);
    }
    let plain = CommandEntry::new(command.name, command.arity, handler)
        .flags(flags)
        .uses(uses)
        .rights(rights);
    let keyed = match command.keys {
        datatype::Keys::None => plain,
        datatype::Keys::First => plain.keys(1, 1, 1),
        datatype::Keys::Second => plain.keys(2, 2, 1),
        datatype::Keys::AllButLast => plain.keys(1, -2, 1),
        datatype::Keys::FirstTwo => plain.keys(1, 2, 1),
        datatype::Keys::Triples => plain.keys(1, -1, 3),
        datatype::Keys::Merge => plain.finds_keys(MERGED_KEYS).uses(MERGED_USES),
        datatype::Keys::Counted => plain.finds_keys(COUNTED_KEYS),
    };
    let since = if let Some(since) = command.since { since } else { T::SINCE };
    keyed.doc(T::GROUP, since, command.complexity, command.summary, command.syntax)
}

const MERGED_USES: &[KeyUse] = &[KeyUse::RW_UPDATE, KeyUse::RO_ACCESS];
const MERGED_KEYS: Keys = Keys::Search {
    find: |args| Ok(std::iter::once(1).chain(counted_keys(args, 2)).collect()),
    specs: &[(KeyPlace::At(1), MERGED_USES[0]), (KeyPlace::Counted(2), MERGED_USES[1])],
};

const COUNTED_KEYS: Keys = Keys::Search {
    find: |args| Ok(counted_keys(args, 1).collect()),
    specs: &[(KeyPlace::Counted(1), KeyUse::RO_ACCESS)],
};

/// The keys behind a count. A wrong count is left to the handler, which has the error text.
fn counted_keys(args: Args<'_>, count_at: usize) -> impl Iterator<Item = usize> {
    let count = integer(args.at(count_at)).ok().and_then(|count| usize::try_from(count).ok());
    (count_at + 1..args.len()).take(count.unwrap_or(0))
}

/// One of the registered types.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ModuleType(usize);

impl ModuleType {
    /// All registered types.
    pub fn all() -> impl Iterator<Item = ModuleType> {
        (0..TYPE_COUNT).map(ModuleType)
    }

    #[inline]
    pub(super) fn named(name: &str) -> ModuleType {
        ModuleType::all().find(|it| it.name() == name).expect("the type is registered")
    }

    /// A number below [`TYPE_COUNT`].
    pub fn index(self) -> usize {
        self.0
    }

    /// Its name in TYPE and in a replica's capabilities.
    pub fn name(self) -> &'static str {
        TYPES[self.0].data_type.name
    }

    /// The oldest kind of server that can have it.
    pub fn oldest_peer(self) -> Peer {
        TYPES[self.0].oldest_peer
    }

    /// Counts its values, including copies outside the keyspace.
    pub fn census(self) -> Census {
        (TYPES[self.0].data_type.counts)().census()
    }
}
