//! The commands that a selector allows: one bit for each entry of the command table, and the rules
//! that have led there, which is what people are shown.

use super::absent::is_absent;
use super::ordered::Ordered;
use super::selector::has_spaces;
use super::user::Fault;
use std::collections::{BTreeMap, BTreeSet};
use tessera_table::{Args, Command, index};

/// The commands that are allowed.
#[derive(Clone, Debug)]
pub struct AllowedCommands {
    /// Every command is allowed, those of later versions too.
    pub(super) are_all: bool,
    /// The rules begin with `+@all`.
    begins_with_all: bool,
    /// By the entry's index in the command table.
    bits: Box<[u64]>,
    /// Commands of which only calls with these first arguments are allowed.
    first_args: BTreeMap<u32, BTreeSet<Box<[u8]>>>,
    /// The rules since `+@all` or `-@all`, each with whether it allows.
    rules: Ordered<String, bool>,
}

impl AllowedCommands {
    /// No command.
    pub(super) fn none() -> AllowedCommands {
        AllowedCommands {
            are_all: false,
            begins_with_all: false,
            bits: vec![0; index::count().div_ceil(64)].into(),
            first_args: BTreeMap::new(),
            rules: Ordered::new(),
        }
    }

    /// `+@all` or `-@all`: what was before does not matter any more.
    pub(super) fn set_all(&mut self, allowed: bool) {
        self.bits.fill(if allowed { u64::MAX } else { 0 });
        (self.are_all, self.begins_with_all) = (allowed, allowed);
        self.first_args.clear();
        self.rules.clear();
    }

    /// Whether a call is allowed. `index` is that of its entry in the table.
    #[inline]
    pub fn allow(&self, index: u32, args: Args<'_>) -> bool {
        self.allow_entry(index) || !self.first_args.is_empty() && self.allow_first_arg(index, args)
    }

    /// Whether all calls of the entry with this index are allowed.
    #[inline]
    pub(super) fn allow_entry(&self, index: u32) -> bool {
        self.are_all || self.bits[index as usize / 64] & 1 << (index % 64) != 0
    }

    #[cold]
    fn allow_first_arg(&self, index: u32, args: Args<'_>) -> bool {
        let Some((first, allowed)) = args.get(1).zip(self.first_args.get(&index)) else {
            return false;
        };
        allowed.iter().any(|arg| arg.eq_ignore_ascii_case(first))
    }

    /// Takes `+name`, `-name`, `+@category` or `-@category`, which is `rule` behind its sign.
    ///
    /// # Errors
    /// There is no such command or category, or the rule cannot be.
    pub(super) fn set(&mut self, rule: &[u8], allowed: bool) -> Result<(), Fault> {
        let Ok(text) = std::str::from_utf8(rule) else { return Err(Fault::UnknownCommand) };
        let name = text.to_ascii_lowercase();
        if let Some(entries) = index::entries_in(&name) {
            for &index in entries {
                self.set_entry(index, index::entry(index), allowed);
            }
        } else if is_absent(&name) && index::entry_named(&name).is_none() {
            self.are_all &= allowed;
        } else if name.starts_with('@') {
            return Err(Fault::UnknownCommand);
        } else {
            self.set_command(&name, allowed)?;
        }
        self.note(&name, allowed);
        Ok(())
    }

    fn set_command(&mut self, name: &str, allowed: bool) -> Result<(), Fault> {
        if let Some((index, command)) = index::entry_named(name) {
            self.set_entry(index, command, allowed);
            return Ok(());
        }
        // The part after the bar is not a known subcommand.
        let (name, arg) = name.rsplit_once('|').ok_or(Fault::UnknownCommand)?;
        let (index, command) = index::entry_named(name).ok_or(Fault::UnknownCommand)?;
        // The rule must stay one word of the ACL file.
        if has_spaces(arg.as_bytes()) {
            return Err(Fault::Syntax);
        }
        if command.name == index::FREE && !arg.is_empty() {
            return Ok(());
        }
        if !allowed || command.subcommands > 0 {
            return Err(Fault::UnknownCommand);
        }
        if name.contains('|') {
            return Err(Fault::ArgumentOfSubcommand);
        }
        if arg.is_empty() {
            return Err(Fault::Syntax);
        }
        self.first_args.entry(index).or_default().insert(arg.as_bytes().into());
        Ok(())
    }

    /// Allows or forbids an entry of the table with its subcommands, which follow it there.
    fn set_entry(&mut self, index: u32, command: &Command, allowed: bool) {
        self.first_args.remove(&index);
        self.are_all &= allowed;
        for index in index..=index + command.subcommands as u32 {
            let bit = 1 << (index % 64);
            match allowed {
                true => self.bits[index as usize / 64] |= bit,
                false => self.bits[index as usize / 64] &= !bit,
            }
        }
    }

    /// Keeps a rule in place of those that it makes pointless: the same with either sign, and
    /// those of its subcommands.
    fn note(&mut self, name: &str, allowed: bool) {
        self.rules.remove(name);
        // `}` follows `|` in ASCII.
        self.rules.remove_range(format!("{name}|")..format!("{name}}}"));
        self.rules.add(name.to_owned(), allowed);
    }

    /// The rules: `-@all +get`.
    pub fn describe(&self) -> String {
        let mut text = if self.begins_with_all { "+@all" } else { "-@all" }.to_owned();
        for (name, allowed) in self.rules.in_order() {
            text.extend([if *allowed { " +" } else { " -" }, name]);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(rules: &str) -> AllowedCommands {
        tessera_commands::install();
        let mut commands = AllowedCommands::none();
        for rule in rules.split(' ') {
            match rule {
                "+@all" => commands.set_all(true),
                "-@all" => commands.set_all(false),
                _ => commands.set(&rule.as_bytes()[1..], rule.starts_with('+')).expect(rule),
            }
        }
        commands
    }

    #[test]
    fn rules_are_kept_as_far_as_they_matter() {
        for (rules, shown) in [
            ("+get", "-@all +get"),
            ("+@all -@hash -@slow +hget -@hash", "+@all -@slow +hget -@hash"),
            ("-@string -@slow +@all", "+@all"),
            ("-@all +HGET +hget +hGeT", "-@all +hget"),
            ("-@all +hget -hset +hset -hget", "-@all +hset -hget"),
            ("+client|list +config|get +config +config|get -config", "-@all +client|list -config"),
            ("+select|0 +select|0 +debug|segfault +debug", "-@all +select|0 +debug"),
            ("+@all -monitor +slowlog|get", "+@all -monitor +slowlog|get"),
        ] {
            assert_eq!(with(rules).describe(), shown, "{rules}");
        }
    }

    #[test]
    fn what_cannot_be_is_refused() {
        tessera_commands::install();
        for (rule, fault) in [
            ("nosuch", Fault::UnknownCommand),
            ("@nosuch", Fault::UnknownCommand),
            ("config|nosuch", Fault::UnknownCommand),
            ("get|a|b", Fault::UnknownCommand),
            ("config|get|port", Fault::ArgumentOfSubcommand),
            ("select|", Fault::Syntax),
            ("", Fault::UnknownCommand),
        ] {
            let refused = AllowedCommands::none().set(rule.as_bytes(), true);
            assert_eq!(refused, Err(fault), "{rule}");
        }
        assert_eq!(AllowedCommands::none().set(b"select|0", false), Err(Fault::UnknownCommand));
    }
}
