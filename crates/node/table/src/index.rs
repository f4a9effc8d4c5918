//! The index of all commands: the way from a name to a description, and each command's number.
//!
//! A process has one, which `tessera_commands::install` fills before its first use.

use crate::args::Args;
use crate::command::{Categories, Command};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{LazyLock, OnceLock};

/// The command that only a Sentinel has. [`by_name`] does not find it: a Sentinel treats it as a
/// renamed command, so that a server does not pay for looking.
pub const SENTINEL: &str = "sentinel";

struct Index {
    /// Every command in the order of the tables, each followed by its subcommands.
    all: Vec<Indexed>,
    /// A hash table from names to places in `all`, plus 1; 0 is free. A name is its first word,
    /// which is all of it for the usual commands, and the comparison in [`by_name`] where it is
    /// longer.
    names: [(u64, u16); BUCKETS],
}

struct Indexed {
    command: &'static Command,
    /// For a subcommand: the index of its parent.
    parent: Option<u32>,
}

static INDEX: OnceLock<Index> = OnceLock::new();

/// Fills the index with these commands, each followed by its subcommands.
///
/// # Panics
/// If it is filled already.
pub fn install(commands: &[&'static Command]) {
    let mut index = Index { all: Vec::with_capacity(commands.len()), names: [(0, 0); BUCKETS] };
    while let Some(&command) = commands.get(index.all.len()) {
        let parent = index.all.len();
        index.all.push(Indexed { command, parent: None });
        for &command in &commands[parent + 1..][..command.subcommands] {
            index.all.push(Indexed { command, parent: Some(parent as u32) });
        }
        if command.name != SENTINEL {
            let word = first_word(command.name.as_bytes());
            let mut at = bucket(word);
            while index.names[at].1 != 0 {
                at = (at + 1) % BUCKETS;
            }
            index.names[at] = (word, parent as u16 + 1);
        }
    }
    assert!(INDEX.set(index).is_ok(), "the command table is installed once");
}

#[inline(always)]
fn installed() -> &'static Index {
    INDEX.get().expect("the command table is installed before its first use")
}

/// Places of the name table; a power of two with room to spare.
const BUCKETS: usize = 1024;

/// The first eight bytes of a name with the bit set that makes capitals small; 0 beyond the name's
/// end.
#[inline]
fn first_word(name: &[u8]) -> u64 {
    const SMALL: u64 = 0x2020_2020_2020_2020;
    let part = |at: usize| {
        let bytes: [u8; 4] = name[at..at + 4].try_into().expect("four bytes");
        u64::from(u32::from_le_bytes(bytes))
    };
    let byte = |at: usize| u64::from(name[at]) << (at * 8);
    match name.len() {
        0 => 0,
        len @ 1..4 => {
            (byte(0) | byte(len / 2) | byte(len - 1) | SMALL) & (u64::MAX >> (64 - len * 8))
        }
        len @ 4..8 => {
            (part(0) | part(len - 4) << ((len - 4) * 8) | SMALL) & (u64::MAX >> (64 - len * 8))
        }
        _ => part(0) | part(4) << 32 | SMALL,
    }
}

#[inline]
fn bucket(word: u64) -> usize {
    (word.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize % BUCKETS
}

/// A command by its name, in any case.
#[inline]
pub fn by_name(name: &[u8]) -> Option<u32> {
    let word = first_word(name);
    let Index { names, all } = installed();
    let mut at = bucket(word);
    loop {
        let (candidate, index) = names[at];
        let index = u32::from(index.checked_sub(1)?);
        if candidate == word {
            let full = all[index as usize].command.name.as_bytes();
            // The word holds all of a name of up to eight bytes, so only its length can differ.
            let is_same = full.len() == name.len()
                && (name.len() <= 8 || full[8..].eq_ignore_ascii_case(&name[8..]));
            if is_same {
                return Some(index);
            }
        }
        at = (at + 1) % BUCKETS;
    }
}

/// The names of all ACL categories, each with the `@`.
pub fn categories() -> impl Iterator<Item = &'static str> {
    let mut all: Vec<_> = Categories::all().words().collect();
    for family in installed().all.iter().filter_map(|entry| entry.command.family()) {
        if !all.contains(&family.category) {
            all.push(family.category);
        }
    }
    all.into_iter()
}

/// The number of commands and subcommands: indices are below.
pub fn count() -> usize {
    installed().all.len()
}

/// A request's entry and index. A command with subcommands is found by its second argument too.
#[inline]
pub fn find(args: Args<'_>) -> Option<(&'static Command, u32)> {
    find_below(by_name(args.at(0))?, args)
}

/// Whether a request with this first word may have a password among its arguments. That holds for
/// unknown names too, since AUTH may have been renamed or mistyped.
pub fn may_carry_secrets(name: &[u8]) -> bool {
    by_name(name).is_none_or(|index| {
        (index..=index + entry(index).subcommands as u32).map(entry).any(Command::has_secrets)
    })
}

/// The entry of a request whose first word names the command at `index`.
#[inline(always)]
pub fn find_below(index: u32, args: Args<'_>) -> Option<(&'static Command, u32)> {
    let command = installed().all[index as usize].command;
    if command.subcommands == 0 || args.len() == 1 {
        return Some((command, index));
    }
    find_subcommand(command, index, args)
}

fn find_subcommand(
    command: &'static Command,
    index: u32,
    args: Args<'_>,
) -> Option<(&'static Command, u32)> {
    let sub = args.at(1);
    (index + 1..=index + command.subcommands as u32)
        .map(|index| (entry(index), index))
        .find(|(candidate, _)| candidate.name.as_bytes().eq_ignore_ascii_case(sub))
}

/// The command whose subcommands are mere arguments elsewhere.
pub const FREE: &str = "debug";

/// The name under which a command is shown and counted: `get`, or `config|get` for a subcommand;
/// empty for 0. `index` is one more than the index.
pub fn name_of(index: usize) -> String {
    let Some(entry) = index.checked_sub(1).and_then(|index| installed().all.get(index)) else {
        return String::new();
    };
    let parent = entry.parent.map(|parent| installed().all[parent as usize].command);
    match parent {
        Some(parent) if parent.name == FREE => FREE.to_owned(),
        _ => joined_name(entry.command, parent),
    }
}

/// The names of [`name_of`], each with the indices of its entries.
pub fn counted() -> Vec<(String, Range<usize>)> {
    let mut all: Vec<(String, Range<usize>)> = Vec::with_capacity(count());
    for index in 0..count() {
        let name = name_of(index + 1);
        match all.last_mut() {
            Some((last, entries)) if *last == name => entries.end += 1,
            _ => all.push((name, index..index + 1)),
        }
    }
    all
}

/// `get`, or `config|get` for a subcommand.
pub fn joined_name(command: &Command, parent: Option<&Command>) -> String {
    match parent {
        Some(parent) => format!("{}|{}", parent.name, command.name),
        None => command.name.to_owned(),
    }
}

/// The command called `get` or `config|get`, in any case, with its parent.
pub fn find_named(name: &[u8]) -> Option<(&'static Command, Option<&'static Command>)> {
    all().find(|&(command, parent)| is_called(command, parent, name))
}

fn is_called(command: &Command, parent: Option<&Command>, name: &[u8]) -> bool {
    joined_name(command, parent).as_bytes().eq_ignore_ascii_case(name)
}

/// As [`find_named`], with the entry's index.
pub fn entry_named(name: &str) -> Option<(u32, &'static Command)> {
    static INDICES: LazyLock<BTreeMap<String, u32>> = LazyLock::new(|| {
        let mut indices = BTreeMap::new();
        for (index, (command, parent)) in (0..).zip(all()) {
            indices.entry(joined_name(command, parent).to_ascii_lowercase()).or_insert(index);
        }
        indices
    });
    let index = *INDICES.get(&name.to_ascii_lowercase())?;
    Some((index, entry(index)))
}

/// The indices of the entries in an ACL category, whose name has the `@`.
pub fn entries_in(category: &str) -> Option<&'static [u32]> {
    static MEMBERS: LazyLock<BTreeMap<&str, Vec<u32>>> = LazyLock::new(|| {
        let members = |category| {
            let is_member = |index: &u32| entry(*index).category_names().any(|it| it == category);
            (category, (0..count() as u32).filter(is_member).collect())
        };
        categories().map(members).collect()
    });
    MEMBERS.get(category).map(Vec::as_slice)
}

/// The entry with this index.
#[inline]
pub fn entry(index: u32) -> &'static Command {
    installed().all[index as usize].command
}

/// Every command and subcommand with its parent, in the order of the tables.
pub fn all() -> impl Iterator<Item = (&'static Command, Option<&'static Command>)> {
    installed().all.iter().map(|it| (it.command, it.parent.map(entry)))
}

/// The index of the command that has the subcommand with this index.
pub fn parent(index: u32) -> Option<u32> {
    installed().all[index as usize].parent
}

/// The subcommands of a command.
pub fn subcommands(command: &Command) -> impl Iterator<Item = &'static Command> {
    all()
        .skip_while(|(it, _)| !std::ptr::eq(*it, command))
        .skip(1)
        .take(command.subcommands)
        .map(|it| it.0)
}

/// `get`, or `config|get` for a subcommand, by which errors call a command whatever it is called
/// here.
pub fn full_name(command: &'static Command) -> String {
    all()
        .find(|(known, _)| std::ptr::eq(*known, command))
        .map_or_else(|| command.name.to_owned(), |(_, parent)| joined_name(command, parent))
}
