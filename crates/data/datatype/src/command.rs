//! The description of a command, from which the engine makes an entry of its table.

use crate::{Call, Done, Error};

/// Runs a command. The arguments begin with its name, and their number fits its arity.
pub type Handler = fn(&mut Call<'_>, &[&[u8]]) -> Done;

/// The positions of the keys among the arguments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys {
    /// There are none.
    None,
    /// The first argument.
    First,
    /// The second argument, which follows the name of a subcommand.
    Second,
    /// All arguments but the last.
    AllButLast,
    /// The first two arguments.
    FirstTwo,
    /// Every third argument, from the first.
    Triples,
    /// The first argument is the destination, and the second counts the sources behind it.
    Merge,
    /// The first argument counts the keys behind it, which are only read.
    Counted,
}

/// The effect of a command on its keys, as COMMAND and ACL see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyUse {
    /// Replies with data, and changes nothing.
    Read,
    /// Replies with facts about a value, such as its size, and changes nothing.
    Inspect,
    /// Adds data.
    Insert,
    /// Changes data.
    Update,
    /// Removes data.
    Delete,
    /// Changes data, and replies with some.
    ReadUpdate,
    /// Removes data, and replies with it.
    ReadDelete,
}

/// A command of a type.
#[derive(Clone, Copy)]
pub struct Command {
    /// The name in lower case.
    pub name: &'static str,
    /// The number of arguments with the name; negative: at least so many.
    pub arity: i32,
    /// The function that runs it.
    pub handler: Handler,
    /// Its effect.
    pub key_use: KeyUse,
    /// Whether it is refused when no memory is left.
    pub needs_memory: bool,
    /// Whether it takes constant or logarithmic time.
    pub is_fast: bool,
    /// The positions of the keys.
    pub keys: Keys,
    /// The cost, in words.
    pub complexity: &'static str,
    /// A sentence about its effect.
    pub summary: &'static str,
    /// Its arguments, in the notation of `syntax.rs` in the `table` crate.
    pub syntax: &'static str,
    /// The version that brought it, unless that is the version of its type.
    pub since: Option<&'static str>,
    /// Its subcommands. Their arities count the parent's name too.
    pub subcommands: &'static [Command],
}

impl Command {
    /// A command on one key. It needs memory unless it reads or deletes.
    pub const fn new(name: &'static str, arity: i32, key_use: KeyUse, handler: Handler) -> Command {
        Command {
            name,
            arity,
            handler,
            key_use,
            needs_memory: matches!(key_use, KeyUse::Insert | KeyUse::Update | KeyUse::ReadUpdate),
            is_fast: false,
            keys: Keys::First,
            complexity: "O(1)",
            summary: "",
            syntax: "",
            since: None,
            subcommands: &[],
        }
    }

    /// A command whose first argument names one of `subcommands`.
    pub const fn container(name: &'static str, subcommands: &'static [Command]) -> Command {
        let parent = Command::new(name, -2, KeyUse::Inspect, |_, _| Err(Error::SYNTAX));
        Command { keys: Keys::None, subcommands, ..parent }
    }

    /// The subcommand that the arguments name, or else the command itself.
    #[inline]
    pub fn resolve(&self, args: &[&[u8]]) -> &Command {
        let is_named = |it: &&Command| {
            args.get(1).is_some_and(|name| name.eq_ignore_ascii_case(it.name.as_bytes()))
        };
        self.subcommands.iter().find(is_named).unwrap_or(self)
    }

    /// Sets the version that brought it.
    pub const fn since(mut self, version: &'static str) -> Command {
        self.since = Some(version);
        self
    }

    /// Marks it as fast.
    pub const fn fast(mut self) -> Command {
        self.is_fast = true;
        self
    }

    /// Lets a write run when no memory is left.
    pub const fn needs_no_memory(mut self) -> Command {
        self.needs_memory = false;
        self
    }

    /// Sets where the keys stand.
    pub const fn keys(mut self, keys: Keys) -> Command {
        self.keys = keys;
        self
    }

    /// Sets the cost, the summary and the arguments.
    pub const fn doc(
        mut self,
        complexity: &'static str,
        summary: &'static str,
        syntax: &'static str,
    ) -> Command {
        self.complexity = complexity;
        self.summary = summary;
        self.syntax = syntax;
        self
    }
}
