//! The names of commands on this server: `rename-command`, and the few commands of a Sentinel.
//!
//! A renamed command is the same entry of the table under another name, and the old name is
//! unknown. A write in the log keeps the name that the client has used, as in Redis; a primary's
//! commands are found by their names in the table too, whatever they are called here.

use crate::Engine;
use tessera_config::{Config, ParseError};
use tessera_table::index::{self, SENTINEL, by_name};
use tessera_table::{Args, Command};

/// Names that lead to another entry here than in the table; `None`: to none. There are few, so they
/// are looked through one after the other.
#[derive(Debug)]
pub(crate) struct Renamed {
    names: Vec<(Vec<u8>, Option<u32>)>,
    is_sentinel: bool,
}

/// The commands that a Sentinel has, with their subcommands.
const TAKEN: &[&str] = &[
    "acl",
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "publish",
    "punsubscribe",
    "quit",
    "role",
    SENTINEL,
    "shutdown",
    "subscribe",
    "unsubscribe",
];

/// The subcommands of CLIENT that concern keys or clusters.
const NOT_TAKEN: &[&str] = &["no-touch", "maint_notifications", "import-source"];

/// Whether a command exists in this role.
fn role_has(command: &Command, parent: Option<&Command>, is_sentinel: bool) -> bool {
    let family = parent.unwrap_or(command).name;
    match is_sentinel {
        true => TAKEN.contains(&family) && !NOT_TAKEN.contains(&command.name),
        false => family != SENTINEL,
    }
}

/// Whether the entry with this index exists in a role.
fn exists(index: u32, is_sentinel: bool) -> bool {
    role_has(index::entry(index), index::parent(index).map(index::entry), is_sentinel)
}

impl Renamed {
    /// Takes the lines in order; a later one may name what an earlier one has made. `None`: all
    /// names are those of the table.
    pub(crate) fn new(config: &Config) -> Result<Option<Renamed>, ParseError> {
        let mut renamed = Renamed { names: Vec::new(), is_sentinel: config.sentinel.is_some() };
        if renamed.is_sentinel {
            let entry = index::entry_named(SENTINEL).map(|(index, _)| index);
            renamed.set(SENTINEL.as_bytes(), entry);
        } else if config.renamed_commands.is_empty() {
            return Ok(None);
        }
        for line in &config.renamed_commands {
            let entry = renamed.top(&line.from);
            let entry = entry.ok_or_else(|| line.refused("No such command in rename-command"))?;
            renamed.set(&line.from, None);
            if line.to.is_empty() {
                continue;
            }
            if renamed.top(&line.to).is_some() {
                return Err(line.refused("Target command name already exists"));
            }
            renamed.set(&line.to, Some(entry));
        }
        Ok(Some(renamed))
    }

    fn set(&mut self, name: &[u8], entry: Option<u32>) {
        self.names.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
        // Only a usual name must be remembered as free. So the list is bounded by the table.
        if entry.is_some() || by_name(name).is_some() {
            self.names.push((name.to_vec(), entry));
        }
    }

    /// The entry that has this name here.
    fn top(&self, name: &[u8]) -> Option<u32> {
        match self.names.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
            Some((_, entry)) => *entry,
            None => by_name(name).filter(|index| !self.is_sentinel || exists(*index, true)),
        }
    }

    fn find(&self, args: Args<'_>) -> Option<(&'static Command, u32)> {
        let found = index::find_below(self.top(args.at(0))?, args);
        found.filter(|(_, index)| !self.is_sentinel || exists(*index, true))
    }

    /// Whether the entry has a name here.
    fn has(&self, index: u32) -> bool {
        let usual = index::entry(index).name.as_bytes();
        self.top(usual) == Some(index) || self.names.iter().any(|&(_, entry)| entry == Some(index))
    }
}

/// Whether the `rename-command` lines name commands that are there, and free names.
///
/// # Errors
/// The first line that does not.
pub fn check_renamed(config: &Config) -> Result<(), ParseError> {
    Renamed::new(config).map(|_| ())
}

impl Engine {
    /// A request's entry and index, by what commands are called here.
    #[inline]
    pub fn find(&self, args: Args<'_>) -> Option<(&'static Command, u32)> {
        match &self.renamed {
            None => index::find(args),
            Some(renamed) => renamed.find(args),
        }
    }

    /// The command called `get` or `config|get` here, in any case, with its parent.
    pub fn find_named(&self, name: &[u8]) -> Option<(&'static Command, Option<&'static Command>)> {
        let is_sentinel = self.renamed.as_ref().is_some_and(|renamed| renamed.is_sentinel);
        let find = |name: &[u8]| {
            index::find_named(name).filter(|(it, parent)| role_has(it, *parent, is_sentinel))
        };
        let Some(renamed) = &self.renamed else { return find(name) };
        let bar = name.iter().position(|&byte| byte == b'|').unwrap_or(name.len());
        let (top, rest) = name.split_at(bar);
        let usual = index::entry(renamed.top(top)?).name;
        find(&[usual.as_bytes(), rest].concat())
    }

    /// Whether `rename-command` has removed the command with this index.
    #[inline]
    pub(crate) fn has_removed(&self, index: u32) -> bool {
        let top = || index::parent(index).unwrap_or(index);
        self.renamed.as_ref().is_some_and(|renamed| !renamed.has(top()))
    }

    /// Every command and subcommand that has a name here, in the order of the tables.
    pub fn commands(&self) -> impl Iterator<Item = (&'static Command, Option<&'static Command>)> {
        let has_name = move |index: u32| match &self.renamed {
            None => exists(index, false),
            Some(renamed) => {
                exists(index, renamed.is_sentinel)
                    && renamed.has(index::parent(index).unwrap_or(index))
            }
        };
        (0..).zip(index::all()).filter(move |(index, _)| has_name(*index)).map(|(_, entry)| entry)
    }

    /// Every command and subcommand of this role, whatever it is called here.
    pub fn commands_of_role(
        &self,
    ) -> impl Iterator<Item = (&'static Command, Option<&'static Command>)> {
        let is_sentinel = self.renamed.as_ref().is_some_and(|renamed| renamed.is_sentinel);
        index::all().filter(move |(it, parent)| role_has(it, *parent, is_sentinel))
    }

    /// The command of which a request names a subcommand that nobody knows; `None`: the command is
    /// unknown itself.
    pub(crate) fn parent_of_missing(&self, args: Args<'_>) -> Option<&'static Command> {
        let top = match &self.renamed {
            None => by_name(args.at(0)),
            Some(renamed) => renamed.top(args.at(0)),
        };
        top.map(index::entry)
    }
}
