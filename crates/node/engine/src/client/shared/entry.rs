//! Users and directives as entries of the replicated map.
//!
//! | key | text |
//! | --- | --- |
//! | `config:` and the directive's main name | its value, as CONFIG GET shows it |
//! | `user:` and the user's name | its rules, as ACL LIST shows them; empty: it is deleted |
//!
//! A stored value is a counter (4 bytes, little-endian) followed by the text. Each write raises the
//! counter. Without it, setting the same value again would not reach a node that differs locally.

use tessera_acl::{DEFAULT, User};
use tessera_config::Directive;
use tessera_config::text::shown;

const DIRECTIVE: &[u8] = b"config:";
const USER: &[u8] = b"user:";
const COUNTER_BYTES: usize = 4;

/// The name of a shared setting.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Key {
    /// The directive with this name.
    Directive(Vec<u8>),
    /// The user with this name.
    User(Vec<u8>),
}

impl Key {
    pub(super) fn directive(name: &str) -> Key {
        Key::Directive(name.into())
    }

    /// `None`: the entry is neither a directive nor a user.
    pub(super) fn decode(bytes: &[u8]) -> Option<Key> {
        match bytes.strip_prefix(DIRECTIVE) {
            Some(name) => Some(Key::Directive(name.to_vec())),
            None => Some(Key::User(bytes.strip_prefix(USER)?.to_vec())),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Key::Directive(name) => [DIRECTIVE, name].concat(),
            Key::User(name) => [USER, name].concat(),
        }
    }

    /// The directive that it names, if this version can share it.
    pub(super) fn shareable(&self) -> Option<&'static Directive> {
        let Key::Directive(name) = self else { return None };
        tessera_config::find(name).filter(|directive| directive.is_shareable())
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Key::Directive(name) => f.write_str(&shown(name)),
            Key::User(name) => write!(f, "user {}", shown(name)),
        }
    }
}

/// The text of a stored value.
pub(super) fn text(stored: &[u8]) -> &[u8] {
    stored.get(COUNTER_BYTES..).unwrap_or_default()
}

/// The stored value that replaces `before`.
pub(super) fn store(before: Option<&[u8]>, text: &[u8]) -> Vec<u8> {
    let counter = before.and_then(<[u8]>::first_chunk).map_or(0, |it| u32::from_le_bytes(*it));
    [&counter.wrapping_add(1).to_le_bytes(), text].concat()
}

/// The user of a stored value; `None`: it is deleted.
///
/// # Errors
/// Why its rules are refused. They may name a command of a later version.
pub(super) fn user(name: &[u8], stored: &[u8]) -> Result<Option<User>, String> {
    match text(stored) {
        b"" if name != DEFAULT => Ok(None),
        rules => User::parse(rules).map(Some).map_err(|fault| fault.in_words("Error in rule")),
    }
}
