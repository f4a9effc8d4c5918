//! The errors of handlers.

use std::borrow::Cow;

/// An error reply. The host discards whatever the handler has replied before.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Error {
    /// An error with its code word, such as `ERR`.
    Text(Cow<'static, str>),
    /// The key holds a value of another type.
    WrongType,
    /// The command has the wrong number of arguments.
    Arity,
    /// The host has refused a request and knows why. The handler must pass this on, and must have
    /// changed nothing, because the host may run the command again.
    Refused,
    /// The command needs more than [`Context::scratch_allowed`](crate::Context::scratch_allowed).
    /// It must have changed nothing, because it runs again with more.
    NeedsScratch,
}

impl Error {
    /// `maxmemory` has no room for what the command would add.
    pub const OUT_OF_MEMORY: Error =
        Error::new("OOM command not allowed when used memory > 'maxmemory'.");
    /// An option is unknown, or contradicts another.
    pub const SYNTAX: Error = Error::new("ERR syntax error");

    /// An error with a constant text.
    pub const fn new(text: &'static str) -> Error {
        Error::Text(Cow::Borrowed(text))
    }
}

impl From<String> for Error {
    fn from(text: String) -> Error {
        Error::Text(text.into())
    }
}

/// The result of a handler: its reply has been written, or an error is to be.
pub type Done = Result<(), Error>;
