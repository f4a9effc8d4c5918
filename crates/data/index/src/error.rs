//! The errors of this crate, and the budget that ends long work.

use std::cell::Cell;

/// Why a definition or a query has failed. The text is the error line for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The query was told to stop.
    #[error("Timeout limit was reached")]
    Timeout,
    /// The input is malformed, unsupported or beyond a limit.
    #[error("{0}")]
    Invalid(String),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// An [`Error::Invalid`] with a formatted text.
macro_rules! invalid {
    ($($arguments:tt)*) => { $crate::Error::Invalid(format!($($arguments)*)) };
}
pub(crate) use invalid;

/// The start of a client's bytes, fit for an error line.
pub(crate) fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(128)]).replace(char::is_control, " ")
}

pub(crate) fn unsupported(what: &str) -> Error {
    invalid!("{what} is not supported")
}

/// Counts work, and asks now and then whether to stop. A unit is some tens of nanoseconds.
pub(crate) struct Meter<'a> {
    stop: &'a dyn Fn() -> bool,
    since_poll: Cell<usize>,
    is_stopped: Cell<bool>,
    /// Whether it was stopped by the limit of positions.
    is_overrun: Cell<bool>,
}

impl<'a> Meter<'a> {
    const UNITS_PER_POLL: usize = 2048;

    pub(crate) fn new(stop: &'a dyn Fn() -> bool) -> Meter<'a> {
        Meter {
            stop,
            since_poll: Cell::new(0),
            is_stopped: Cell::new(false),
            is_overrun: Cell::new(false),
        }
    }

    pub(crate) fn endless() -> Meter<'static> {
        Meter::new(&|| false)
    }

    /// Whether the work may go on. Once it may not, that is final, so a caller that cannot return
    /// an error gives up and leaves the error to the next [`Meter::spend`].
    #[inline]
    pub(crate) fn allows(&self, units: usize) -> bool {
        self.since_poll.set(self.since_poll.get() + units);
        if self.since_poll.get() >= Self::UNITS_PER_POLL {
            self.since_poll.set(0);
            self.is_stopped.set(self.is_stopped.get() || (self.stop)());
        }
        !self.is_stopped.get()
    }

    #[inline]
    pub(crate) fn spend(&self, units: usize) -> Result<()> {
        match self.allows(units) {
            true => Ok(()),
            false if self.is_overrun.get() => {
                Err(invalid!("The query compares too many positions of words in one document"))
            }
            false => Err(Error::Timeout),
        }
    }

    pub(crate) fn give_up(&self) {
        self.is_overrun.set(true);
        self.is_stopped.set(true);
    }
}
