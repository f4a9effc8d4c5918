//! An entry of a family's `COMMANDS` table: a command's description, and its handler.

use crate::{Cx, Db};
use tessera_table::{
    Args, Categories, ChannelUse, Command, Done, Flags, Group, KeyUse, Keys, Rights, Role, Touches,
};

/// Runs a command: its keys' slots are locked, what was common to all commands has been checked.
pub type Handler = fn(&mut Db<'_, '_>, &mut Cx<'_>, Args<'_>) -> Done;

/// A command or a subcommand, with the function that runs it.
pub struct CommandEntry {
    /// The description.
    pub command: Command,
    /// A parent's handler runs if no subcommand was found.
    pub handler: Handler,
    /// The entries of its subcommands.
    pub subcommands: &'static [CommandEntry],
}

impl CommandEntry {
    /// A command without properties, keys and documentation.
    pub const fn new(name: &'static str, arity: i32, handler: Handler) -> CommandEntry {
        CommandEntry { command: Command::new(name, arity), handler, subcommands: &[] }
    }

    /// The same command under another name.
    pub const fn named(mut self, name: &'static str) -> CommandEntry {
        self.command.name = name;
        self
    }

    /// Sets the properties.
    pub const fn flags(mut self, flags: Flags) -> CommandEntry {
        self.command.flags = flags;
        self
    }

    /// Sets where the keys stand.
    pub const fn keys(mut self, first: usize, last: i32, step: usize) -> CommandEntry {
        self.command.keys = Keys::Range { first, last, step };
        self
    }

    /// Sets how to find keys whose positions depend on the arguments, and what clients are told
    /// about those positions.
    pub const fn finds_keys(mut self, keys: Keys) -> CommandEntry {
        self.command.keys = keys;
        self
    }

    /// Sets how the keys are used: once for all, or for each.
    pub const fn uses(mut self, key_uses: &'static [KeyUse]) -> CommandEntry {
        self.command.key_uses = key_uses;
        self
    }

    /// Sets how a call uses its keys by its arguments, beside what [`Self::uses`] says of all
    /// calls.
    pub const fn uses_by(mut self, use_by: fn(Args<'_>) -> KeyUse) -> CommandEntry {
        self.command.use_by = Some(use_by);
        self
    }

    /// Sets which arguments are channels.
    pub const fn channels(mut self, channels: ChannelUse) -> CommandEntry {
        self.command.channels = channels;
        self
    }

    /// Sets which calls run with the exclusive global lock, since they reach keys that are not
    /// among their arguments. In cluster mode such keys must be in the slot of the others, and no
    /// call does.
    pub const fn alone_if(mut self, alone_if: fn(Args<'_>) -> bool) -> CommandEntry {
        self.command.alone_if = Some(alone_if);
        self
    }

    /// Sets what of its first key's value it reads first, where that is not what most of its family
    /// do.
    pub const fn touches(mut self, touches: Touches) -> CommandEntry {
        self.command.touches = touches;
        self
    }

    /// Sets family, version, cost, summary and arguments; and, by the family, what it touches.
    pub const fn doc(
        mut self,
        group: Group,
        since: &'static str,
        complexity: &'static str,
        summary: &'static str,
        syntax: &'static str,
    ) -> CommandEntry {
        self.command.group = group;
        self.command.touches = match (group, &self.command.keys) {
            (
                Group::Hash | Group::Set | Group::SortedSet,
                Keys::Range { first: 1, last: 1, .. },
            ) => {
                if self.command.arity.abs() > 2 {
                    Touches::Member(2)
                } else {
                    Touches::Value
                }
            }
            (
                Group::List
                | Group::Stream
                | Group::Array
                | Group::HyperLogLog
                | Group::Bitmap
                | Group::Geo
                | Group::Module(_),
                Keys::Range { first: 1, .. },
            ) => Touches::Value,
            _ => Touches::Key,
        };
        self.command.since = since;
        self.command.summary = summary;
        self.command.syntax = syntax;
        self.costs(complexity)
    }

    /// Sets the cost, in words; and, by these and the flags, whether it is brief.
    pub const fn costs(mut self, complexity: &'static str) -> CommandEntry {
        const NOT_BRIEF: Flags = Flags::ADMIN.union(Flags::BLOCKING).union(Flags::YIELDS);
        const EACH_KEY: &str = "O(N) for N keys";
        let is_constant = is_same(complexity, "O(1)") || is_same(complexity, EACH_KEY);
        let is_brief = (is_constant || self.command.flags.contains(Flags::FAST))
            && !self.command.flags.intersects(NOT_BRIEF);
        self.command.flags = self.command.flags.difference(Flags::BRIEF);
        if is_brief {
            self.command.flags = self.command.flags.union(Flags::BRIEF);
        }
        self.command.complexity = complexity;
        self
    }

    /// Sets which arguments are hidden from whoever looks at commands: MONITOR, the command log.
    pub const fn hides_if(mut self, is_secret: fn(Args<'_>, usize) -> bool) -> CommandEntry {
        self.command.secrets = Some(is_secret);
        self
    }

    /// Sets the ACL categories that stand in place of the family's.
    pub const fn categories(mut self, categories: Categories) -> CommandEntry {
        self.command.categories = categories;
        self
    }

    /// Sets what the engine has to know it by.
    pub const fn role(mut self, role: Role) -> CommandEntry {
        self.command.role = role;
        self
    }

    /// Adds hints for clients and proxies.
    pub const fn tips(mut self, tips: &'static [&'static str]) -> CommandEntry {
        self.command.tips = tips;
        self
    }

    /// Sets the subcommands.
    pub const fn subcommands(mut self, subcommands: &'static [CommandEntry]) -> CommandEntry {
        self.command.subcommands = subcommands.len();
        self.subcommands = subcommands;
        self
    }

    /// Sets what it may do with the keys that it does not name.
    pub const fn rights(mut self, rights: Rights) -> CommandEntry {
        self.command.rights = rights;
        self
    }

    /// Sets the version of Redis that brought it.
    pub const fn since(mut self, since: &'static str) -> CommandEntry {
        self.command.since = since;
        self
    }
}

const fn is_same(left: &str, right: &str) -> bool {
    let (left, right) = (left.as_bytes(), right.as_bytes());
    let mut at = 0;
    while at < left.len() && at < right.len() && left[at] == right[at] {
        at += 1;
    }
    at == left.len() && at == right.len()
}

/// Stops the build unless each of these commands has stated the rights that it needs.
pub const fn require_rights(entries: &[CommandEntry]) {
    let mut at = 0;
    while at < entries.len() {
        let command = &entries[at].command;
        let is_stated =
            command.flags.contains(Flags::ADMIN) || !matches!(command.rights, Rights::NamedOnly);
        // The message is the name of the command that lacks `CommandEntry::rights`.
        assert!(is_stated || !command.reaches_other_keys(), "{}", command.name);
        require_rights(entries[at].subcommands);
        at += 1;
    }
}

/// Returns these tables, and stops the build unless all their commands have stated their rights.
pub const fn checked(
    tables: &'static [&'static [CommandEntry]],
) -> &'static [&'static [CommandEntry]] {
    let mut at = 0;
    while at < tables.len() {
        require_rights(tables[at]);
        at += 1;
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "peek")]
    fn a_command_that_walks_the_keys_must_state_its_rights() {
        require_rights(&[CommandEntry::new("peek", 1, |_, _, _| Ok(())).flags(Flags::WALKS)]);
    }
}
