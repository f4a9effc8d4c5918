//! A user: the passwords, and the rules.

use super::ordered::Ordered;
use super::selector::Selector;
use crate::databases::Selected;
use crate::denied::Denied;
use sha2::{Digest, Sha256};
use std::borrow::Cow;
use tessera_config::Config;
use tessera_config::table::general::AclPubsubDefault;
use tessera_config::text::shown;
use tessera_config::value::Secret;
use tessera_table::{Args, Command, Fail};

/// The user of connections that have not authenticated as another.
pub const DEFAULT: &[u8] = b"default";

/// Whether new users may use all channels.
pub fn has_all_channels(config: &Config) -> bool {
    config.general.acl_pubsub_default == AclPubsubDefault::AllChannels
}

/// Why a rule cannot be. The texts are Redis' own, since programs match on them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Fault {
    /// It is no rule.
    #[error("Syntax error")]
    Syntax,
    /// It names a command or category that does not exist.
    #[error("Unknown command or category name in ACL")]
    UnknownCommand,
    /// It allows one argument of a subcommand.
    #[error("Allowing first-arg of a subcommand is not supported")]
    ArgumentOfSubcommand,
    /// It names a database that no server can have.
    #[error("The provided database ID is out of range")]
    DatabaseOutOfRange,
    /// It adds keys to all keys.
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try \
         'resetkeys' to start with an empty list of patterns"
    )]
    KeysAfterAll,
    /// It adds channels to all channels.
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. \
         Try 'resetchannels' to start with an empty list of channels"
    )]
    ChannelsAfterAll,
    /// It removes a password that the user does not have.
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    /// It is no SHA-256 hash.
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    BadHash,
}

/// The rule that cannot be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RuleFault {
    /// This rule, for this reason.
    Rule(Vec<u8>, Fault),
    /// A selector begins here and does not end.
    Unmatched(Vec<u8>),
}

impl RuleFault {
    /// The reply to ACL SETUSER.
    pub fn in_setuser(&self) -> Fail {
        Fail::text(format!("ERR {}", self.in_words("Error in ACL SETUSER modifier")))
    }

    /// For people, behind words that say what was tried.
    pub fn in_words(&self, tried: &str) -> String {
        match self {
            RuleFault::Rule(rule, fault) => {
                format!("{tried} '{}': {fault}", without_password(rule))
            }
            RuleFault::Unmatched(rule) => format!(
                "Unmatched parenthesis in acl selector starting at '{}'.",
                without_password(rule)
            ),
        }
    }
}

/// A rule or a selector, up to the mark of a password or of a hash. Either may stand in quotes.
fn without_password(rule: &[u8]) -> String {
    /// So few bytes behind `#` or `!` give no password away.
    const HARMLESS: usize = 4;
    let is_mark = |&at: &usize| {
        let begins_rule = at == 0 || b" (\"'".contains(&rule[at - 1]);
        let is_hash = b"#!".contains(&rule[at]) && rule.len() - at > HARMLESS;
        begins_rule && (b"><".contains(&rule[at]) || is_hash)
    };
    shown((0..rule.len()).find(is_mark).map_or(rule, |at| &rule[..=at]))
}

/// The SHA-256 hash of a password.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PasswordHash([u8; 32]);

impl PasswordHash {
    fn of(password: &[u8]) -> PasswordHash {
        PasswordHash(Sha256::digest(password).into())
    }

    fn parse(hex: &[u8]) -> Result<PasswordHash, Fault> {
        let digit = |digit: u8| match digit {
            b'0'..=b'9' => Ok(digit - b'0'),
            b'a'..=b'f' => Ok(digit - b'a' + 10),
            _ => Err(Fault::BadHash),
        };
        if hex.len() != 64 {
            return Err(Fault::BadHash);
        }
        let mut hash = [0; 32];
        for (byte, pair) in hash.iter_mut().zip(hex.chunks(2)) {
            *byte = digit(pair[0])? << 4 | digit(pair[1])?;
        }
        Ok(PasswordHash(hash))
    }

    /// Whether both are the same, in a time that says nothing about them.
    fn is(&self, other: &PasswordHash) -> bool {
        let differences = self.0.iter().zip(other.0).fold(0, |all, (a, b)| all | (a ^ b));
        std::hint::black_box(differences) == 0
    }
}

impl std::fmt::Display for PasswordHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A user's credentials and permissions.
#[derive(Clone, Debug)]
pub struct User {
    /// Clients can authenticate.
    pub is_on: bool,
    /// Whatever password they give.
    pub takes_any_password: bool,
    /// RESTORE trusts the payloads of this user. Here all payloads are checked.
    skips_sanitizing: bool,
    /// The hashes of its passwords, in the order in which they were added.
    pub passwords: Ordered<PasswordHash, ()>,
    /// The permissions: a call needs one selector that allows all of it. The first one is made by
    /// the rules that stand outside of parentheses.
    pub selectors: Vec<Selector>,
}

impl User {
    /// A user as ACL SETUSER makes one.
    pub fn new(all_channels: bool) -> User {
        User {
            is_on: false,
            takes_any_password: false,
            skips_sanitizing: false,
            passwords: Ordered::new(),
            selectors: vec![Selector::new(all_channels)],
        }
    }

    /// A user who cannot log in, and may do nothing.
    pub fn disabled() -> User {
        User::new(false)
    }

    /// The user of a text from [`User::describe`].
    pub fn parse(description: &[u8]) -> Result<User, RuleFault> {
        let rules: Vec<_> = description.split(|&byte| byte == b' ').map(<[u8]>::to_vec).collect();
        let mut user = User::disabled();
        user.apply(&rules, false)?;
        Ok(user)
    }

    /// The default user as long as nobody has changed it.
    pub fn unrestricted(password: &Secret) -> User {
        let mut user = User::new(true);
        user.is_on = true;
        user.selectors[0].commands.set_all(true);
        user.selectors[0].set(b"allkeys").expect("a rule");
        user.set_only_password(password);
        user
    }

    /// Replaces its passwords by this one. If that is empty, it takes any password.
    pub fn set_only_password(&mut self, password: &Secret) {
        self.passwords.clear();
        self.takes_any_password = true;
        if let Some(password) = password.reveal() {
            self.add_password(PasswordHash::of(password));
        }
    }

    /// Whether this is the password of one who may log in.
    pub fn accepts(&self, password: &[u8]) -> bool {
        let given = PasswordHash::of(password);
        // All are compared, however early one fits.
        let matches = self.passwords.keys().filter(|known| known.is(&given)).count();
        self.is_on && (self.takes_any_password || matches > 0)
    }

    /// Whether it may run every command, on all databases, keys and channels.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors[0].is_unrestricted()
    }

    /// Takes rules; a selector may be spread over several.
    ///
    /// # Errors
    /// The first that cannot be; those before it hold.
    pub fn apply(&mut self, rules: &[Vec<u8>], all_channels: bool) -> Result<(), RuleFault> {
        for rule in join_selectors(rules)? {
            self.set(&rule, all_channels).map_err(|fault| RuleFault::Rule(rule.into(), fault))?;
        }
        self.selectors[0].merge_patterns();
        Ok(())
    }

    fn set(&mut self, rule: &[u8], all_channels: bool) -> Result<(), Fault> {
        let lower = rule.to_ascii_lowercase();
        match lower.as_slice() {
            b"" => {}
            b"on" => self.is_on = true,
            b"off" => self.is_on = false,
            b"sanitize-payload" => self.skips_sanitizing = false,
            b"skip-sanitize-payload" => self.skips_sanitizing = true,
            b"nopass" => {
                self.takes_any_password = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.takes_any_password = false;
                self.passwords.clear();
            }
            b"clearselectors" => self.selectors.truncate(1),
            b"reset" => *self = User::new(all_channels),
            [b'>', ..] => self.add_password(PasswordHash::of(&rule[1..])),
            [b'#', ..] => self.add_password(PasswordHash::parse(&rule[1..])?),
            [b'<', ..] => self.remove_password(PasswordHash::of(&rule[1..]))?,
            [b'!', ..] => self.remove_password(PasswordHash::parse(&rule[1..])?)?,
            [b'(', .., b')'] => self.selectors.push(Selector::parse(rule, all_channels)?),
            _ => self.selectors[0].set(rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: PasswordHash) {
        self.takes_any_password = false;
        self.passwords.add(hash, ());
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), Fault> {
        if self.passwords.remove(&hash) { Ok(()) } else { Err(Fault::NoSuchPassword) }
    }

    /// Whether a call is allowed.
    ///
    /// # Errors
    /// The obstacle in the selector that comes closest.
    #[inline]
    pub fn check(
        &self,
        entry: (&Command, u32),
        args: Args<'_>,
        selected: Selected,
    ) -> Result<(), Denied> {
        if self.selectors.first().is_some_and(|root| root.allows_quickly(entry, args)) {
            return Ok(());
        }
        let mut closest = Denied::Database(0);
        for selector in &self.selectors {
            match selector.check(entry, args, selected) {
                Ok(()) => return Ok(()),
                Err(denied) => closest = closest.max(denied),
            }
        }
        Err(closest)
    }

    /// The hashes of its passwords, if it may log in and run CLUSTER MEET.
    pub fn passwords_for_meet(&self) -> Vec<[u8; 32]> {
        let may_meet = self.is_on && self.selectors.iter().any(Selector::allows_meet);
        self.passwords.keys().filter(|_| may_meet).map(|hash| hash.0).collect()
    }

    /// Whether some selector allows this channel, or this pattern of channels.
    pub fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors.iter().any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// The words for its state.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        if self.takes_any_password {
            flags.push("nopass");
        }
        flags.push(match self.skips_sanitizing {
            true => "skip-sanitize-payload",
            false => "sanitize-payload",
        });
        flags
    }

    /// All rules that make this user, separated by spaces.
    pub fn describe(&self) -> Vec<u8> {
        let mut text = self.flags().join(" ").into_bytes();
        for (hash, ()) in self.passwords.in_order() {
            text.extend(format!(" #{hash}").bytes());
        }
        for (at, selector) in self.selectors.iter().enumerate() {
            let rules = selector.describe();
            match at {
                0 => text.extend([b" ".as_slice(), &rules].concat()),
                _ => text.extend([b" (", rules.as_slice(), b")"].concat()),
            }
        }
        text
    }
}

/// The rules, with each selector that is spread over several as one.
fn join_selectors(rules: &[Vec<u8>]) -> Result<Vec<Cow<'_, [u8]>>, RuleFault> {
    let mut joined: Vec<Cow<'_, [u8]>> = Vec::new();
    let mut open: Option<(usize, Vec<u8>)> = None;
    for (at, rule) in rules.iter().enumerate() {
        let ends = rule.ends_with(b")");
        match &mut open {
            Some((_, selector)) => {
                selector.push(b' ');
                selector.extend(rule);
                if ends {
                    joined.extend(open.take().map(|(_, selector)| Cow::Owned(selector)));
                }
            }
            None if rule.starts_with(b"(") && !ends => open = Some((at, rule.clone())),
            None => joined.push(Cow::Borrowed(rule)),
        }
    }
    match open {
        Some((at, _)) => Err(RuleFault::Unmatched(rules[at].clone())),
        None => Ok(joined),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn words(rules: &str) -> Vec<Vec<u8>> {
        rules.split(' ').map(|rule| rule.as_bytes().to_vec()).collect()
    }

    fn with(rules: &str) -> Result<User, RuleFault> {
        tessera_commands::install();
        let mut user = User::new(false);
        user.apply(&words(rules), false)?;
        Ok(user)
    }

    fn shown(rules: &str) -> String {
        String::from_utf8(with(rules).expect(rules).describe()).expect("text")
    }

    #[test]
    fn a_user_in_words() {
        for (rules, description) in [
            ("on", "on sanitize-payload resetchannels -@all"),
            ("on nopass &foo +@all", "on nopass sanitize-payload resetchannels &foo +@all"),
            ("~* &* +@all", "off sanitize-payload ~* &* +@all"),
            ("%R~* %W~* ~a", "off sanitize-payload %RW~* ~a resetchannels -@all"),
            ("%R", "off sanitize-payload %R~ resetchannels -@all"),
            ("%R~a %W~b %W~a %RW~c", "off sanitize-payload ~a %W~b ~c resetchannels -@all"),
            (
                "skip-sanitize-payload ~x (+get ~y ) (&z)",
                "off skip-sanitize-payload ~x resetchannels -@all (~y resetchannels -@all +get) \
                 (resetchannels &z -@all)",
            ),
            (
                "db=5 db=3,1,1 (resetdbs)",
                "off sanitize-payload resetchannels db=1,3 -@all (resetchannels resetdbs -@all)",
            ),
            (
                "db=1 alldbs +@array -JSON.GET",
                "off sanitize-payload resetchannels -@all +@array -json.get",
            ),
            (">a nopass >b resetpass on ~* reset", "off sanitize-payload resetchannels -@all"),
        ] {
            assert_eq!(shown(rules), description, "{rules}");
        }
        let hash = "ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
        let expected = format!("off sanitize-payload #{hash} resetchannels -@all");
        assert_eq!(shown(">a >a"), expected);
        assert_eq!(shown(&format!("#{hash}")), expected);
        assert_eq!(shown(&format!("nopass #{hash}")), expected);
    }

    #[test]
    fn passwords() {
        let user = with("on >a >b").expect("rules");
        assert!(user.accepts(b"a") && user.accepts(b"b") && !user.accepts(b"c"));
        assert!(!with("off >a").expect("rules").accepts(b"a"));
        assert!(!with("on").expect("rules").accepts(b""));
        assert!(with("on nopass").expect("rules").accepts(b"whatever"));
        assert!(!with("on >a >b <a").expect("rules").accepts(b"a"));
    }

    #[test]
    fn faults_name_the_rule() {
        for (rules, words) in [
            ("on bogus", "x 'bogus': Syntax error"),
            ("~* ~a", "x '~a': Adding a pattern after the * pattern (or the 'allkeys' flag)"),
            ("&* &a", "x '&a': Adding a pattern after the * pattern (or the 'allchannels' flag)"),
            ("%~", "x '%~': Syntax error"),
            ("%RR~a", "x '%RR~a': Syntax error"),
            ("%", "x '%': Syntax error"),
            ("#12", "x '#12': The password hash must be exactly 64"),
            ("<secret", "x '<': The password you are trying to remove"),
            ("(+get >secret)", "x '(+get >': Syntax error"),
            ("#secret", "x '#': The password hash"),
            ("\">secret\"", "x '\">': Syntax error"),
            ("(>secret", "Unmatched parenthesis in acl selector starting at '(>'."),
            ("db=1,", "x 'db=1,': Syntax error"),
            ("db=-1", "x 'db=-1': The provided database ID is out of range"),
            ("db=2147483648", "x 'db=2147483648': The provided database ID is out of range"),
            ("(+get", "Unmatched parenthesis in acl selector starting at '(+get'."),
            ("(+get (+set )", "x '(+get (+set )': Syntax error"),
            (")", "x ')': Syntax error"),
        ] {
            let fault = with(rules).expect_err(rules).in_words("x");
            assert!(fault.starts_with(words), "{rules}: {fault}");
        }
    }

    proptest! {
        #[test]
        fn a_description_makes_the_same_user(
            rules in prop::collection::vec(
                "[~&]?[a-c*]{0,3}|%[RWrw]{0,2}~[a-c*]{0,2}|[+-]@?(all|get|set|hash|config\\|get|select\\|1)|\
                 on|off|nopass|reset|alldbs|resetdbs|db=[01],[12]|\
                 >[ab]|<[ab]|resetkeys|resetchannels|allcommands|\\(\\+get ~[ab]\\)|\\([+-]@read\\)",
                0..12,
            )
        ) {
            tessera_commands::install();
            let mut user = User::new(false);
            for rule in &rules {
                let before = user.clone();
                if user.apply(&[rule.clone().into_bytes()], false).is_err() {
                    user = before;
                }
            }
            let description = String::from_utf8(user.describe()).expect("text");
            prop_assert_eq!(shown(&description), description);
        }

        #[test]
        fn any_rules_are_harmless(rules: Vec<Vec<u8>>) {
            tessera_commands::install();
            let mut user = User::new(false);
            if user.apply(&rules, true).is_ok() {
                prop_assert!(user.describe().starts_with(b"o"), "it is on or off");
            }
        }
    }
}
