//! The errors of search commands.

/// Why a command fails. It displays as the error line that the client gets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The time limit has passed.
    #[error("Timeout limit was reached")]
    Timeout,
    /// Any other error. Where Redis has the error, the text is its own.
    #[error("{0}")]
    Message(String),
}

impl Error {
    pub(crate) fn new(text: impl Into<String>) -> Error {
        Error::Message(text.into())
    }

    /// The refusal of something that Redis supports.
    pub(crate) fn unsupported(what: &str) -> Error {
        Error::Message(format!("{what} is not supported"))
    }

    /// A shard has sent bytes that no shard of this version sends.
    pub(crate) fn malformed() -> Error {
        Error::new("A shard's search result is malformed, or has an unknown version")
    }
}

/// A client's bytes in an error text, which repeats only their beginning.
pub(crate) fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(256)]).into_owned()
}

impl From<tessera_index::Error> for Error {
    fn from(error: tessera_index::Error) -> Error {
        match error {
            tessera_index::Error::Timeout => Error::Timeout,
            other => Error::Message(other.to_string()),
        }
    }
}
