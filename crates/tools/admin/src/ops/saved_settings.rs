//! The shared users and directives in a backup.

use serde::{Deserialize, Serialize};
use tessera_client::Reply;

/// The content of the settings file: names with values, as the nodes list them.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSettings {
    pub(super) directives: Vec<(Text, Text)>,
    /// A user without rules is deleted.
    pub(super) users: Vec<(Text, Text)>,
}

/// A string, or an array of bytes if it is not UTF-8.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Text {
    Utf8(String),
    Binary(Vec<u8>),
}

impl Text {
    fn of(reply: &Reply) -> Option<Text> {
        let text = String::from_utf8(reply.bytes()?.to_vec());
        Some(text.map_or_else(|error| Text::Binary(error.into_bytes()), Text::Utf8))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Text::Utf8(text) => text.as_bytes(),
            Text::Binary(bytes) => bytes,
        }
    }
}

impl SavedSettings {
    /// From the replies to CONFIG SHARED GET and ACL SHARED LIST.
    pub(super) fn of(directives: &Reply, users: &Reply) -> Option<SavedSettings> {
        let pairs = |reply: &Reply| -> Option<Vec<_>> {
            let pairs = reply.array()?.as_chunks::<2>().0.iter();
            pairs.map(|pair| Text::of(&pair[0]).zip(Text::of(&pair[1]))).collect()
        };
        Some(SavedSettings { directives: pairs(directives)?, users: pairs(users)? })
    }

    /// Reads the file. There is no reason for a failure, since it might quote a password.
    pub fn parse(bytes: &[u8]) -> Option<SavedSettings> {
        serde_json::from_slice(bytes).ok()
    }

    /// The content of the file.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only lists and strings")
    }

    pub(super) fn is_empty(&self) -> bool {
        self.directives.is_empty() && self.users.is_empty()
    }
}

impl std::fmt::Display for SavedSettings {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "{} shared user(s) and {} directive(s)",
            self.users.len(),
            self.directives.len()
        )
    }
}
