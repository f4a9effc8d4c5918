//! The table of directives.
//!
//! One file for each family of directives, one row for each directive: its documentation, field,
//! type, default, name and [`Spec`]. The `family!` macro makes the family's struct and its rows
//! from the same text, so that a directive cannot be half there.

pub mod checks;
pub mod cluster;
pub mod data;
pub mod general;
pub mod memory;
pub mod network;
pub mod observe;
pub mod persistence;
pub mod proxy;
pub mod replication;
pub mod search;
pub mod tls;

use crate::Config;
use crate::value::{Kind, Refused};

/// The fixed facts about a directive apart from its name: the kind of its value and its rules.
///
/// Built in the table by `Spec::new(kind)` and the modifiers below.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The kind of its value.
    pub kind: Kind,
    /// Whether CONFIG SET may change it.
    pub mutable: bool,
    /// Whether CONFIG SET takes the value that it has, although it is immutable.
    pub(crate) may_be_restated: bool,
    /// Whether CONFIG GET shows it to its exact name only.
    pub hidden: bool,
    /// Whether its value must not appear in logs.
    pub sensitive: bool,
    /// Whether CONFIG SET needs `enable-protected-configs`.
    pub protected: bool,
    /// Whether CONFIG SET is refused while the server loads its data.
    pub deny_loading: bool,
    /// How a change of it takes effect; `None`: this server does not act upon it.
    pub effect: Option<Effect>,
    /// Why this server does not act upon it; empty if it does.
    why_ignored: &'static str,
    /// Other names for the same directive.
    pub aliases: &'static [&'static str],
}

/// How a server takes up the new value of a directive.
///
/// A change that needs sockets, files, directories or limits can fail. The server therefore
/// prepares it before it sets anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// By reading the configuration each time that it goes by it. An immutable directive is read
    /// when the server starts.
    Read,
    /// It listens on the same ports of other addresses.
    Addresses,
    /// It listens for clients on other sockets.
    Listen,
    /// The same for clients that speak TLS.
    ListenEncrypted,
    /// The same for the clients of the proxy port.
    ListenProxy,
    /// The same for those of them that speak TLS.
    ListenProxyEncrypted,
    /// New connections begin with other keys, certificates or ciphers. CONFIG SET reads the files
    /// again even if they have the same names.
    Encryption,
    /// It listens for administrators on another port.
    Administration,
    /// It listens for administrators on another unix socket.
    AdministrationSocket,
    /// It answers for monitoring on another port.
    Monitoring,
    /// It works in another directory.
    Directory,
    /// It gets a file descriptor for each client.
    Descriptors,
    /// It writes more or less into its log, or in another form.
    Log,
    /// Its process has another title.
    Title,
    /// The kernel judges its process otherwise when memory is short.
    OomScore,
    /// It keeps more or less replication log for replicas.
    Backlog,
    /// The automatic limit is derived again, and a limit that does not fit causes a warning.
    MemoryLimit,
    /// It accepts or refuses writes of clients while it is a replica.
    ReadOnly,
    /// It counts again whether there are enough good replicas for writes.
    GoodReplicas,
    /// It decides again which replicas a write waits for.
    DurableWrites,
    /// The cluster's core is given its directives again.
    Cluster,
    /// It decides again whether writes are refused, since the disk takes no snapshots.
    Disk,
    /// It turns the append-only file on or off.
    AppendOnly,
    /// Its replies wait for the disk, or no longer.
    AppendFsync,
}

impl Spec {
    /// Mutable, visible, without aliases, and not yet acted upon.
    const fn new(kind: Kind) -> Spec {
        Spec {
            kind,
            mutable: true,
            may_be_restated: false,
            hidden: false,
            sensitive: false,
            protected: false,
            deny_loading: false,
            effect: None,
            why_ignored: "",
            aliases: &[],
        }
    }

    const fn immutable(self) -> Spec {
        Spec { mutable: false, ..self }
    }

    /// Marks an immutable directive that is newer than Redis 7.2 and Valkey 8.0. Tools of that time
    /// write the reply of `CONFIG GET *` back, and leave out only the immutable ones they know.
    const fn recently_immutable(self) -> Spec {
        Spec { may_be_restated: true, ..self.immutable() }
    }

    const fn hidden(self) -> Spec {
        Spec { hidden: true, ..self }
    }

    const fn sensitive(self) -> Spec {
        Spec { sensitive: true, ..self }
    }

    const fn protected(self) -> Spec {
        Spec { protected: true, ..self }
    }

    const fn deny_loading(self) -> Spec {
        Spec { deny_loading: true, ..self }
    }

    /// Marks a directive whose readers go by the configuration.
    const fn effective(self) -> Spec {
        self.takes(Effect::Read)
    }

    const fn takes(self, effect: Effect) -> Spec {
        Spec { effect: Some(effect), ..self }
    }

    /// Marks a directive that is accepted without effect. The warning gives this reason.
    const fn ignored(self, why_ignored: &'static str) -> Spec {
        Spec { why_ignored, ..self }
    }

    const fn also(self, aliases: &'static [&'static str]) -> Spec {
        Spec { aliases, ..self }
    }
}

/// `yes` or `no`.
const FLAG: Spec = Spec::new(Kind::Flag);
/// Any text.
const TEXT: Spec = Spec::new(Kind::Text(checks::anything));
/// A number between 0 and 1.
const RATE: Spec = Spec::new(Kind::Text(checks::rate));
/// Several arguments in a form of their own.
const LIST: Spec = Spec::new(Kind::List);
/// A password.
const SECRET: Spec = Spec::new(Kind::Secret).sensitive();
/// A port; 0 means none, or the usual one.
const PORT: Spec = integer(0, 65_535);
/// Any non-negative C `int`.
const COUNT: Spec = integer(0, INT_MAX);
/// Any non-negative `long`.
const LONG_COUNT: Spec = integer(0, i64::MAX);
/// The largest C `int`, the upper limit of many directives.
const INT_MAX: i64 = i32::MAX as i64;
/// The largest size that a memory directive takes.
const SIZE_MAX: u64 = i64::MAX as u64;

const fn integer(low: i64, high: i64) -> Spec {
    Spec::new(Kind::Integer(low, high))
}

const fn bytes(low: u64, high: u64) -> Spec {
    Spec::new(Kind::Memory(low, high))
}

const fn choice(words: &'static [&'static str]) -> Spec {
    Spec::new(Kind::Choice(words))
}

const fn checked(check: fn(&str) -> Result<(), Refused>) -> Spec {
    Spec::new(Kind::Text(check))
}

/// Reads a directive's arguments into its field.
type Parse = fn(&mut Config, &[Vec<u8>], &Kind) -> Result<(), Refused>;

/// One directive: a row of the table.
pub struct Directive {
    /// Its name, in the spelling that this server writes.
    pub name: &'static str,
    /// The name of its field in its family's struct.
    pub field: &'static str,
    /// Its purpose, with units.
    pub doc: &'static str,
    /// Its kind and rules.
    pub spec: Spec,
    show: fn(&Config) -> Vec<u8>,
    text: fn(&Config) -> Vec<u8>,
    parse: Parse,
    lines: fn(&Config) -> Vec<Vec<u8>>,
    same: fn(&Config, &Config) -> bool,
}

impl Directive {
    /// Its name and its aliases.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.spec.aliases.iter().copied())
    }

    /// Its value as CONFIG GET prints it.
    pub fn show(&self, config: &Config) -> Vec<u8> {
        (self.show)(config)
    }

    /// The text with which CONFIG SET restores its value, on any machine.
    pub fn text(&self, config: &Config) -> Vec<u8> {
        (self.text)(config)
    }

    /// Whether this server acts upon it.
    pub fn is_effective(&self) -> bool {
        self.spec.effect.is_some()
    }

    /// The warning logged for a value that is accepted but has no effect.
    pub fn warning(&self) -> String {
        format!("'{}' is accepted but has no effect: {}", self.name, self.spec.why_ignored)
    }

    /// Sets it from the arguments of a line.
    pub(crate) fn parse(&self, config: &mut Config, args: &[Vec<u8>]) -> Result<(), Refused> {
        (self.parse)(config, args, &self.spec.kind)
    }

    /// The text behind its name in a file, one element for each line.
    pub(crate) fn lines(&self, config: &Config) -> Vec<Vec<u8>> {
        (self.lines)(config)
    }

    /// Whether it has the same value in both.
    pub fn same(&self, left: &Config, right: &Config) -> bool {
        (self.same)(left, right)
    }
}

impl std::fmt::Debug for Directive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Directive").field("name", &self.name).field("spec", &self.spec).finish()
    }
}

/// The families of directives, each with its title.
pub(crate) static FAMILIES: [(&str, &[Directive]); 11] = [
    ("The process", general::DIRECTIVES),
    ("Sockets and clients", network::DIRECTIVES),
    ("TLS", tls::DIRECTIVES),
    ("Memory", memory::DIRECTIVES),
    ("Data on disk", persistence::DIRECTIVES),
    ("Replication", replication::DIRECTIVES),
    ("Cluster", cluster::DIRECTIVES),
    ("The proxy port", proxy::DIRECTIVES),
    ("Data types", data::DIRECTIVES),
    ("Search", search::DIRECTIVES),
    ("Monitoring", observe::DIRECTIVES),
];

/// Every directive, by family.
pub fn directives() -> impl Iterator<Item = &'static Directive> {
    FAMILIES.iter().flat_map(|(_, directives)| directives.iter())
}

/// The directive with this name or alias, in any case.
pub fn find(name: &[u8]) -> Option<&'static Directive> {
    directives().find(|directive| {
        directive.names().any(|known| known.as_bytes().eq_ignore_ascii_case(name))
    })
}

/// Declares a family: a struct with a field for each directive, its defaults, and the rows.
macro_rules! family {
    (
        $(#[$meta:meta])*
        $family:ident in $path:ident {
            $($(#[doc = $doc:literal])+ $field:ident: $type:ty = $default:expr, $name:literal, $spec:expr;)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $family {
            $($(#[doc = $doc])+ pub $field: $type,)*
        }

        impl Default for $family {
            fn default() -> Self {
                $family { $($field: $default,)* }
            }
        }

        pub(super) static DIRECTIVES: &[$crate::table::Directive] = &[
            $($crate::table::Directive {
                name: $name,
                field: stringify!($field),
                doc: concat!($($doc),+),
                spec: $spec,
                show: |config| $crate::value::Setting::show(&config.$path.$field),
                text: |config| $crate::value::Setting::text(&config.$path.$field),
                parse: |config, args, kind| {
                    config.$path.$field =
                        $crate::value::Setting::parse(&config.$path.$field, args, kind)?;
                    Ok(())
                },
                lines: |config| $crate::value::Setting::lines(&config.$path.$field),
                same: |left, right| left.$path.$field == right.$path.$field,
            },)*
        ];
    };
}
use family;

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_name_is_unique_and_documented() {
        let mut seen = HashSet::new();
        for directive in directives() {
            assert!(directive.doc.trim().len() > 10, "{} has no documentation", directive.name);
            for name in directive.names() {
                assert_eq!(name, name.to_ascii_lowercase());
                assert!(seen.insert(name), "{name} is declared twice");
            }
        }
        assert!(seen.len() > 220, "only {} names", seen.len());
    }

    #[test]
    fn every_directive_has_an_effect_or_a_reason_for_none() {
        for directive in directives() {
            let has_reason = !directive.spec.why_ignored.is_empty();
            assert_ne!(directive.is_effective(), has_reason, "{}", directive.name);
        }
    }

    #[test]
    fn names_are_found_in_any_case_and_by_alias() {
        for (name, canonical) in [
            ("PORT", "port"),
            ("slave-read-only", "replica-read-only"),
            ("primaryauth", "masterauth"),
            ("hash-max-ziplist-entries", "hash-max-listpack-entries"),
            ("lua-time-limit", "busy-reply-threshold"),
            ("slaveof", "replicaof"),
        ] {
            assert_eq!(find(name.as_bytes()).map(|found| found.name), Some(canonical));
        }
        assert!(find(b"nonsense").is_none());
    }

    #[test]
    fn limits_of_numbers_fit_their_fields() {
        for directive in directives() {
            let limits = match directive.spec.kind {
                Kind::Integer(low, high) => [low.to_string(), high.to_string()],
                Kind::Memory(low, high) => [low.to_string(), high.to_string()],
                Kind::Octal(low, high) => [format!("{low:o}"), format!("{high:o}")],
                _ => continue,
            };
            for limit in limits {
                let mut config = Config::default();
                let parsed = directive.parse(&mut config, &[limit.clone().into_bytes()]);
                assert_eq!(parsed, Ok(()), "{} {limit}", directive.name);
                assert_eq!(directive.show(&config), limit.into_bytes(), "{}", directive.name);
            }
        }
    }

    #[test]
    fn words_of_choices_are_accepted() {
        for directive in directives() {
            if let Kind::Choice(words) | Kind::Choices(words) = directive.spec.kind {
                assert!(!words.is_empty());
                for word in words {
                    let parsed =
                        directive.parse(&mut Config::default(), &[word.as_bytes().to_vec()]);
                    assert_eq!(parsed, Ok(()), "{} {word}", directive.name);
                }
            }
        }
    }

    #[test]
    fn defaults_read_back_from_get_and_from_a_file() {
        for directive in directives() {
            let mut config = Config::default();
            let shown = directive.text(&config);
            let args: Vec<Vec<u8>> = if directive.spec.kind.takes_list() {
                shown.split(|&byte| byte == b' ').map(<[u8]>::to_vec).collect()
            } else {
                vec![shown]
            };
            if directive.name != "replicaof" {
                assert_eq!(directive.parse(&mut config, &args), Ok(()), "{}", directive.name);
            }
            assert_eq!(config, Config::default(), "{}", directive.name);
        }
    }
}
