//! The events that the driver gives the core, and the effects that it carries out.

use std::net::{IpAddr, SocketAddr};
use tessera_resp::Value;

/// One connection. A new connection to the same address has a new id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LinkId {
    pub(crate) watch: u64,
    pub(crate) serial: u64,
}

/// A call of a script, with all its retries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct JobId(pub(crate) u64);

/// Why a connection has ended, or never began.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkEnd {
    /// The other end has closed it in good order, as the system does for a process that has died.
    HungUp,
    /// The host says that no process listens on the port.
    Refused,
    /// Any other reason, in words.
    Failed(String),
}

/// Something that has happened outside.
#[derive(Clone, PartialEq, Debug)]
pub enum Event {
    /// Time has passed.
    Tick,
    /// The present [`lines`](crate::Sentinel::lines) are on disk.
    Saved,
    /// A connection is open.
    Connected {
        /// The connection.
        link: LinkId,
        /// The address of this end.
        local: IpAddr,
    },
    /// A connection has ended, or could not be opened.
    Closed(LinkId, LinkEnd),
    /// A reply, or a published message, in RESP2.
    Reply(LinkId, Value),
    /// All addresses of a host name, the preferred one first. There are none if the lookup failed.
    Resolved(String, Vec<IpAddr>),
    /// A script runs, with this process id.
    ScriptStarted(JobId, u32),
    /// A script has ended, or could not be started.
    ScriptEnded {
        /// The call.
        job: JobId,
        /// Its exit code.
        code: i32,
        /// The signal that has ended it; 0: none.
        signal: i32,
    },
}

/// The level of a line in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// For developers. Such events are not published.
    Debug,
    /// Seldom of use.
    Verbose,
    /// Part of normal operation.
    Notice,
    /// Such events go to the notification script too.
    Warning,
}

/// Something that the driver is to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Open a connection. [`Event::Connected`] or [`Event::Closed`] follows.
    Connect(LinkId, SocketAddr),
    /// Send a command over an open connection.
    Send(LinkId, Vec<Vec<u8>>),
    /// Close a connection, or give up opening it. No event follows.
    Close(LinkId),
    /// Look a host name up. [`Event::Resolved`] follows.
    Resolve(String),
    /// Publish a message to this Sentinel's clients.
    Publish {
        /// The kind of the event, such as `+sdown`.
        channel: &'static str,
        /// The instance that it is about, and further words.
        message: String,
    },
    /// Write a line into the log.
    Log(Level, String),
    /// Run a program with these arguments, without a shell. The first word is its path.
    RunScript(JobId, Vec<String>),
    /// Kill a script that has run for too long. [`Event::ScriptEnded`] follows.
    KillScript(JobId),
    /// Change the directive `loglevel`.
    SetLogLevel(&'static str),
    /// End the process at once, as SENTINEL SIMULATE-FAILURE has asked.
    Crash,
}
