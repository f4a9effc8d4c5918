//! The databases that a selector allows: `db=0,1`, `alldbs` and `resetdbs`, as in Valkey 9.1.

use super::denied::Denied;
use super::user::Fault;
use std::num::IntErrorKind;
use tessera_table::values::int32;
use tessera_table::{Args, Categories, Command, Flags, Group, Keys, Role};

/// Where a call is made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Selected {
    /// The database that is selected when the call runs.
    pub index: usize,
    /// The number of databases of the server.
    pub count: usize,
}

impl Selected {
    /// The database that an argument names, if there is such a one.
    pub fn named(self, arg: &[u8]) -> Option<usize> {
        usize::try_from(int32(arg).ok()?).ok().filter(|index| *index < self.count)
    }
}

/// The databases that are allowed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Databases {
    All,
    /// In ascending order, each once. They need not exist.
    Only(Box<[usize]>),
}

impl Databases {
    /// Reads the list behind `db=`.
    pub(super) fn parse(list: &[u8]) -> Result<Databases, Fault> {
        let index = |text: &[u8]| {
            let number = std::str::from_utf8(text).map_err(|_| Fault::Syntax)?.parse::<i32>();
            let number = number.map_err(|error| match error.kind() {
                IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => Fault::DatabaseOutOfRange,
                _ => Fault::Syntax,
            })?;
            usize::try_from(number).map_err(|_| Fault::DatabaseOutOfRange)
        };
        let mut all = list.split(|&byte| byte == b',').map(index).collect::<Result<Vec<_>, _>>()?;
        all.sort_unstable();
        all.dedup();
        Ok(Databases::Only(all.into()))
    }

    #[inline]
    pub fn are_all(&self) -> bool {
        matches!(self, Databases::All)
    }

    pub fn contains(&self, index: usize) -> bool {
        match self {
            Databases::All => true,
            Databases::Only(allowed) => allowed.binary_search(&index).is_ok(),
        }
    }

    /// Whether a call stays within them. The command itself reports an index that is none.
    #[inline(never)]
    pub(super) fn check(
        &self,
        command: &Command,
        args: Args<'_>,
        selected: Selected,
    ) -> Result<(), Denied> {
        let named = |at: usize| selected.named(args.get(at)?);
        let check_named = |at: usize| match named(at) {
            Some(index) if !self.contains(index) => Err(Denied::Database(at)),
            _ => Ok(()),
        };
        let unnamed = |is_allowed| if is_allowed { Ok(()) } else { Err(Denied::Database(0)) };
        match (command.group, command.name) {
            _ if command.role == Role::Select => check_named(1),
            // Only conditions give EXEC keys of its own.
            _ if command.role == Role::Exec && args.len() == 1 => Ok(()),
            (_, "swapdb") if named(1).and(named(2)).is_none() => Ok(()),
            (_, "swapdb") => check_named(1).and(check_named(2)),
            (_, "flushall")
            | (Group::Cluster, "flushslot" | "migrateslots" | "cancelslotmigrations") => {
                unnamed((0..selected.count).all(|index| self.contains(index)))
            }
            (_, "move") => check_named(2).and(unnamed(self.contains(selected.index))),
            _ if command.flags.contains(Flags::OTHER_DATABASE) => {
                let other = command.destination(args).map(|(index, _)| index);
                let is_denied = |index| index < selected.count && !self.contains(index);
                unnamed(self.contains(selected.index) && !other.is_some_and(is_denied))
            }
            _ => unnamed(self.contains(selected.index) || !uses_data(command)),
        }
    }

    /// The rule that makes them; empty for none.
    pub fn describe(&self) -> String {
        match self {
            Databases::All => "alldbs".to_owned(),
            Databases::Only(allowed) if allowed.is_empty() => String::new(),
            Databases::Only(allowed) => {
                format!("db={}", allowed.iter().map(usize::to_string).collect::<Vec<_>>().join(","))
            }
        }
    }
}

/// Whether a command works on the selected database. The keys of sharded pub/sub are channels.
fn uses_data(command: &Command) -> bool {
    let categories = command.all_categories();
    let of_data = [Categories::KEYSPACE, Categories::READ, Categories::WRITE];
    of_data.into_iter().any(|category| categories.contains(category))
        || !matches!(command.keys, Keys::None) && !categories.contains(Categories::PUBSUB)
}
