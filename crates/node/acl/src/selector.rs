//! A selector: commands, together with the databases, keys and channels on which they are allowed.

use super::commands::AllowedCommands;
use super::databases::{Databases, Selected};
use super::denied::Denied;
use super::user::Fault;
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use tessera_config::Glob;
use tessera_table::{Args, ChannelUse, Command, Flags, KeyUse, Keys, range_end};

/// A pattern of names, kept with its text.
#[derive(Clone, Debug)]
struct Pattern {
    text: Box<[u8]>,
    glob: Arc<Glob>,
    /// The length of the literal before the star, if the pattern is like `cache:*`. Most are.
    prefix: Option<usize>,
}

impl Pattern {
    /// # Errors
    /// Rules are lists of words, so that no pattern can have a space.
    fn new(text: &[u8]) -> Result<Pattern, Fault> {
        if has_spaces(text) {
            return Err(Fault::Syntax);
        }
        let is_literal = |head: &&[u8]| !head.iter().any(|byte| b"*?[\\".contains(byte));
        let prefix = text.strip_suffix(b"*").filter(is_literal).map(<[u8]>::len);
        Ok(Pattern { text: text.into(), glob: Arc::new(Glob::new(text, false)), prefix })
    }

    /// Whether the pattern is a prefix with a star, and a longer name has that prefix.
    #[inline(always)]
    fn is_prefix_of(&self, name: &[u8]) -> bool {
        self.prefix.is_some_and(|len| {
            name.len() > len && self.text[..len].iter().zip(name).all(|(own, byte)| own == byte)
        })
    }
}

pub(crate) fn has_spaces(text: &[u8]) -> bool {
    text.iter().any(|&byte| byte == 0 || byte.is_ascii_whitespace() || byte == 0x0b)
}

/// The permissions on keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Access {
    reads: bool,
    writes: bool,
}

impl Access {
    const ALL: Access = Access { reads: true, writes: true };

    /// The permissions that a command needs to use a key in this way.
    fn needed(key_use: KeyUse) -> Access {
        let writes = [KeyUse::INSERT, KeyUse::DELETE, KeyUse::UPDATE];
        Access {
            reads: key_use.contains(KeyUse::ACCESS),
            writes: writes.into_iter().any(|write| key_use.contains(write)),
        }
    }

    fn covers(self, needed: Access) -> bool {
        self.reads >= needed.reads && self.writes >= needed.writes
    }
}

/// Keys with what may be done with them.
#[derive(Clone, Debug)]
struct KeyPattern {
    pattern: Pattern,
    access: Access,
}

impl KeyPattern {
    /// Reads `~pattern`, or `%R~pattern` and the like. `%R` alone has the empty pattern.
    fn parse(rule: &[u8]) -> Result<KeyPattern, Fault> {
        if let Some(text) = rule.strip_prefix(b"~") {
            return Ok(KeyPattern { pattern: Pattern::new(text)?, access: Access::ALL });
        }
        let tilde = rule.iter().position(|&byte| byte == b'~').unwrap_or(rule.len());
        let mut access = Access::default();
        for letter in &rule[1..tilde] {
            let part = match letter.to_ascii_uppercase() {
                b'R' => &mut access.reads,
                b'W' => &mut access.writes,
                _ => return Err(Fault::Syntax),
            };
            if std::mem::replace(part, true) {
                return Err(Fault::Syntax);
            }
        }
        if access == Access::default() {
            return Err(Fault::Syntax);
        }
        Ok(KeyPattern { pattern: Pattern::new(rule.get(tilde + 1..).unwrap_or_default())?, access })
    }

    fn describe(&self) -> Vec<u8> {
        let sign: &[u8] = match self.access {
            Access { reads: true, writes: false } => b"%R~",
            Access { reads: false, writes: true } => b"%W~",
            // The short form says more: no pattern can follow it.
            _ if *self.pattern.text == *b"*" => b"%RW~",
            _ => b"~",
        };
        [sign, &self.pattern.text].concat()
    }
}

/// Commands, keys and channels that are allowed together.
#[derive(Clone, Debug)]
pub struct Selector {
    /// The commands that it allows.
    pub commands: AllowedCommands,
    /// The databases in which it allows them.
    pub databases: Databases,
    all_keys: bool,
    keys: Vec<KeyPattern>,
    all_channels: bool,
    channels: Vec<Pattern>,
}

impl Selector {
    /// Nothing, but all databases, and all channels if new users have them.
    pub(super) fn new(all_channels: bool) -> Selector {
        Selector {
            commands: AllowedCommands::none(),
            databases: Databases::All,
            all_keys: false,
            keys: Vec::new(),
            all_channels,
            channels: Vec::new(),
        }
    }

    /// Reads `(rule rule …)`.
    pub(super) fn parse(text: &[u8], all_channels: bool) -> Result<Selector, Fault> {
        let mut selector = Selector::new(all_channels);
        let rules = text[1..text.len() - 1].split(|&byte| byte == b' ');
        rules.filter(|rule| !rule.is_empty()).try_for_each(|rule| match rule {
            // Whoever reads the description would take it for the end.
            [.., b')'] => Err(Fault::Syntax),
            rule => selector.set(rule),
        })?;
        selector.merge_patterns();
        Ok(selector)
    }

    /// Takes one rule. [`Selector::merge_patterns`] is to follow the last.
    pub(super) fn set(&mut self, rule: &[u8]) -> Result<(), Fault> {
        let lower = rule.to_ascii_lowercase();
        match lower.as_slice() {
            b"allkeys" | b"~*" => {
                self.all_keys = true;
                self.keys.clear();
            }
            b"resetkeys" => {
                self.all_keys = false;
                self.keys.clear();
            }
            b"allchannels" | b"&*" => {
                self.all_channels = true;
                self.channels.clear();
            }
            b"resetchannels" => {
                self.all_channels = false;
                self.channels.clear();
            }
            b"alldbs" => self.databases = Databases::All,
            b"resetdbs" => self.databases = Databases::Only([].into()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Databases::parse(list)?,
            b"allcommands" | b"+@all" => self.commands.set_all(true),
            b"nocommands" | b"-@all" => self.commands.set_all(false),
            [b'~' | b'%', ..] if self.all_keys => return Err(Fault::KeysAfterAll),
            [b'~' | b'%', ..] => self.keys.push(KeyPattern::parse(rule)?),
            [b'&', ..] if self.all_channels => return Err(Fault::ChannelsAfterAll),
            [b'&', ..] => self.channels.push(Pattern::new(&rule[1..])?),
            [sign @ (b'+' | b'-'), ..] => self.commands.set(&rule[1..], *sign == b'+')?,
            _ => return Err(Fault::Syntax),
        }
        Ok(())
    }

    /// Makes one of the patterns that have the same text, in the place of the first.
    pub(super) fn merge_patterns(&mut self) {
        let mut places = HashMap::new();
        for new in std::mem::take(&mut self.keys) {
            let at = *places.entry(new.pattern.text.clone()).or_insert(self.keys.len());
            match self.keys.get_mut(at) {
                Some(known) => {
                    known.access.reads |= new.access.reads;
                    known.access.writes |= new.access.writes;
                }
                None => self.keys.push(new),
            }
        }
        let mut seen = HashSet::new();
        self.channels.retain(|pattern| seen.insert(pattern.text.clone()));
    }

    pub(super) fn is_unrestricted(&self) -> bool {
        self.commands.are_all && self.all_keys && self.all_channels && self.databases.are_all()
    }

    pub(super) fn allows_meet(&self) -> bool {
        let entry = tessera_table::index::entry_named("cluster|meet");
        entry.is_some_and(|(index, _)| self.commands.allow_entry(index))
    }

    /// Whether it allows a call of the most common kind: one key, which has an allowed prefix.
    /// False: [`Selector::check`] must decide.
    #[inline(always)]
    pub(super) fn allows_quickly(&self, (command, index): (&Command, u32), args: Args<'_>) -> bool {
        let Some(key) = command.keys.first().and_then(|at| args.get(at)) else { return false };
        let allows =
            |keys: &KeyPattern| keys.access == Access::ALL && keys.pattern.is_prefix_of(key);
        command.keys.is_one()
            && self.databases.are_all()
            && command.channels == ChannelUse::None
            && self.commands.allow(index, args)
            && (self.all_keys || self.keys.iter().any(allows))
    }

    /// Whether it allows a call. `index` is that of the command's entry in the table.
    ///
    /// # Errors
    /// The first obstacle.
    #[inline]
    pub fn check(
        &self,
        (command, index): (&Command, u32),
        args: Args<'_>,
        selected: Selected,
    ) -> Result<(), Denied> {
        if !self.databases.are_all() {
            self.databases.check(command, args, selected)?;
        }
        if !self.commands.allow(index, args) && !command.flags.contains(Flags::NO_AUTH) {
            return Err(Denied::Command);
        }
        if !self.all_keys
            && let Some(at) = self.denied_key(command, args)
        {
            return Err(Denied::Key(at));
        }
        if !self.all_channels
            && command.channels != ChannelUse::None
            && let Some(at) = self.denied_channel(command, args)
        {
            return Err(Denied::Channel(at));
        }
        Ok(())
    }

    /// The place of the first key that the call may not use as it does.
    fn denied_key(&self, command: &Command, args: Args<'_>) -> Option<usize> {
        // Nearly every call has one key, which may be used in any way.
        if command.keys.is_one()
            && let Some(key) = command.keys.first().and_then(|at| args.get(at))
            && self.allows_key(key, KeyUse::RW_ACCESS_UPDATE)
        {
            return None;
        }
        self.denied_use(command, args)
    }

    /// As [`Selector::denied_key`], by looking at the use of each key.
    #[inline(never)]
    fn denied_use(&self, command: &Command, args: Args<'_>) -> Option<usize> {
        let same_use = command.use_by.map(|use_by| use_by(args));
        let is_denied = |&(ordinal, at): &(usize, usize)| {
            let key_use = same_use.unwrap_or_else(|| command.key_use(ordinal));
            !key_use.contains(KeyUse::NOT_KEY) && !self.allows_key(args.at(at), key_use)
        };
        let denied = match command.keys {
            Keys::None => None,
            Keys::Range { first, last, step } => {
                let places = (first..=range_end(last, args.len())).step_by(step);
                places.enumerate().find(is_denied)
            }
            // The command itself reports bad arguments.
            keys => {
                keys.positions(args).unwrap_or_default().into_iter().enumerate().find(is_denied)
            }
        };
        denied.map(|(_, at)| at)
    }

    /// Whether a key may be used in this way.
    #[inline]
    pub fn allows_key(&self, key: &[u8], key_use: KeyUse) -> bool {
        let needed = Access::needed(key_use);
        let allows =
            |keys: &KeyPattern| keys.access.covers(needed) && keys.pattern.glob.matches(key);
        self.all_keys || self.keys.iter().any(allows)
    }

    /// Whether every key that begins with `prefix` may be used in this way.
    pub fn allows_prefix(&self, prefix: &[u8], key_use: KeyUse) -> bool {
        let needed = Access::needed(key_use);
        let allows = |keys: &KeyPattern| {
            keys.access.covers(needed) && keys.pattern.glob.matches_all_with(prefix)
        };
        self.all_keys || self.keys.iter().any(allows)
    }

    fn denied_channel(&self, command: &Command, args: Args<'_>) -> Option<usize> {
        let (mut places, is_pattern) = channels(command, args);
        places.find(|&at| !self.allows_channel(args.at(at), is_pattern))
    }

    /// Whether a channel may be used. What PSUBSCRIBE names must be allowed to the letter.
    pub(super) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let allows = |pattern: &Pattern| match is_pattern {
            true => *pattern.text == *name,
            false => pattern.glob.matches(name),
        };
        self.all_channels || self.channels.iter().any(allows)
    }

    /// The patterns of keys, as rules.
    pub fn describe_keys(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        self.keys.iter().map(KeyPattern::describe).collect::<Vec<_>>().join(&b' ')
    }

    /// The patterns of channels, as rules.
    pub fn describe_channels(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        let describe = |pattern: &Pattern| [b"&", &*pattern.text].concat();
        self.channels.iter().map(describe).collect::<Vec<_>>().join(&b' ')
    }

    /// All rules that make it, separated by spaces.
    pub fn describe(&self) -> Vec<u8> {
        let mut text = self.describe_keys();
        if !text.is_empty() {
            text.push(b' ');
        }
        if !self.all_channels {
            text.extend_from_slice(b"resetchannels ");
        }
        let channels = self.describe_channels();
        if !channels.is_empty() {
            text.extend(channels);
            text.push(b' ');
        }
        // Redis does not know `alldbs`, so it is left unsaid.
        match self.databases.describe().as_str() {
            "alldbs" => {}
            "" => text.extend(b"resetdbs "),
            rule => text.extend([rule.as_bytes(), b" "].concat()),
        }
        text.extend_from_slice(self.commands.describe().as_bytes());
        text
    }
}

/// The places of the channels to which a call publishes or subscribes, and whether they are
/// patterns.
fn channels(command: &Command, args: Args<'_>) -> (Range<usize>, bool) {
    match command.channels {
        ChannelUse::Publish => (1..2, false),
        ChannelUse::Subscribe => (1..args.len(), false),
        ChannelUse::SubscribePatterns => (1..args.len(), true),
        ChannelUse::None => (0..0, false),
    }
}
