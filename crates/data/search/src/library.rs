//! The client libraries that cannot all be served by the same replies.

use crate::args::is;
use crate::catalog::NO_SUCH_INDEX;
use serde::{Deserialize, Serialize};

/// The commands whose replies GLIDE reads as arrays in both protocols, as valkey-search sends them.
const READ_AS_ARRAYS: [&str; 6] =
    ["FT.SEARCH", "FT.AGGREGATE", "FT.INFO", "FT.PROFILE", "FT._LIST", "FT._ALIASLIST"];

/// A client's library, as it has named itself with CLIENT SETINFO.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Library {
    /// Any other, or none.
    #[default]
    Other,
    /// Valkey GLIDE, in any language.
    Glide,
    /// valkey-py.
    ValkeyPy,
}

impl Library {
    /// The library with this `lib-name`.
    pub fn named(name: &[u8]) -> Library {
        let begins = |with: &str| name.get(..with.len()).is_some_and(|start| is(start, with));
        if begins("glide") {
            Library::Glide
        } else if begins("valkey-py") {
            Library::ValkeyPy
        } else {
            Library::Other
        }
    }

    /// Whether it needs the reply to this command in RESP2, even if it has asked for RESP3.
    pub fn needs_resp2(self, command: &[u8]) -> bool {
        self == Library::Glide && READ_AS_ARRAYS.iter().any(|name| is(command, name))
    }

    /// The text in which it gets a command's error.
    ///
    /// Redis OM for Node drops an index that may not exist, and compares the whole error with that
    /// of RediSearch 2.6. mem0 does so through valkey-py, and looks for another capitalization.
    pub fn error(self, command: &[u8], error: String) -> String {
        let drops = is(command, "FT.DROPINDEX") || is(command, "FT.DROP");
        if drops && self == Library::Other && error.starts_with(NO_SUCH_INDEX) {
            return "Unknown Index name".to_owned();
        }
        error
    }
}
