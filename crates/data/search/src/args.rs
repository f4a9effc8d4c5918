//! Reading a command's arguments.

use crate::Error;
use crate::error::shown;
use tessera_collections::parse_double;
pub(crate) use tessera_datatype::words::is;
use tessera_datatype::words::{Grammar, Words};
pub(crate) use tessera_index::parse_integer as integer;

/// The arguments that have not been read yet.
pub(crate) type Args<'a> = Words<'a, Error>;

impl Grammar for Error {
    fn error(text: String) -> Error {
        Error::Message(text)
    }

    fn integer(word: &[u8]) -> Option<i64> {
        integer(word)
    }

    fn number(word: &[u8]) -> Option<f64> {
        parse_double(word)
    }
}

/// A property's name without its optional `@`.
pub(crate) fn property(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"@").unwrap_or(text)
}

/// The error for a command line with too few or too many arguments.
pub(crate) fn wrong_arity(args: &[&[u8]]) -> Error {
    let command = shown(args.first().copied().unwrap_or_default()).to_ascii_lowercase();
    Error::new(format!("ERR wrong number of arguments for '{command}' command"))
}
