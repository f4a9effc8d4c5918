//! Commands of another server that fail here: those of a primary, of an append-only file, and of
//! the source of a slot migration. They have succeeded there, so the data would differ.
//!
//! Not here: what happens then. That is for whoever has sent the command to the engine.

use crate::Session;
use tessera_peer::transactions::UnreadableRecord;
use tessera_table::{Args, index};

/// The longest command name, and the longest error, that is shown, in bytes.
const NAME_MAX: usize = 64;
const ERROR_MAX: usize = 256;

/// Words of the errors that no state of the data can cause.
const UNKNOWN: &[&str] = &[
    "err unknown",
    "err unsupported",
    "syntax error",
    "wrong number of arg",
    "bad data format",
    "payload version",
];

/// A command of another server that has failed here.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the command '{command}' fails here: {error}")]
pub struct NotApplied {
    /// Its name, as printable text.
    pub command: String,
    /// The error, without the arguments that some errors repeat.
    pub error: String,
    /// The cause, as far as it matters.
    pub cause: Cause,
}

/// Why a command has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// This server does not know the command, its option, or the type of its value.
    Unknown,
    /// This server has fewer databases than the other.
    Database,
    /// The data or the configuration is not what the command needs.
    State,
    /// The failure leaves the data as it is on the other server. The command changes none, or it
    /// is a script. Redis before 7.0 passes scripts on as they are, also those that fail.
    Harmless,
}

impl NotApplied {
    /// The failure of a command with this reply; `None`: the reply is no error.
    #[inline]
    pub fn of(args: Args<'_>, reply: &[u8]) -> Option<NotApplied> {
        reply.strip_prefix(b"-").map(|error| NotApplied::of_error(args, error))
    }

    /// Whether the commands behind it keep their meaning without it. Behind a failed SELECT they
    /// would change another database.
    pub fn can_be_skipped(&self) -> bool {
        !self.command.eq_ignore_ascii_case("select")
    }

    #[cold]
    fn of_error(args: Args<'_>, error: &[u8]) -> NotApplied {
        let error = String::from_utf8_lossy(&error[..error.len().min(ERROR_MAX)]);
        let error = error.split(", with args beginning").next().unwrap_or_default();
        let error = error.trim_end().replace(char::is_control, " ");
        let lower = error.to_ascii_lowercase();
        let says = |words: &[&str]| words.iter().any(|word| lower.contains(word));
        let is_script = index::find(args).is_some_and(|(command, _)| command.role.is_script());
        let is_message = ["publish", "spublish"].iter().any(|name| args.is(0, name));
        let cause = if is_message || tessera_log::is_for_nodes(&args.to_vec()) {
            Cause::Harmless
        } else if says(UNKNOWN) {
            Cause::Unknown
        } else if is_script && !says(&["noscript", "function not found"]) {
            Cause::Harmless
        } else if says(&["db index is out of range"]) {
            Cause::Database
        } else {
            Cause::State
        };
        let name = args.at(0);
        let command = name[..name.len().min(NAME_MAX)].escape_ascii().to_string();
        NotApplied { command, error, cause }
    }
}

impl From<UnreadableRecord> for NotApplied {
    fn from(error: UnreadableRecord) -> NotApplied {
        let error = format!("ERR {error}");
        NotApplied { command: "PING".to_owned(), error, cause: Cause::Unknown }
    }
}

impl Session {
    /// The commands that have failed in the last EXEC of another server, each with its position
    /// among the queued ones.
    pub fn take_failed_in_exec(&mut self) -> Vec<(usize, NotApplied)> {
        std::mem::take(&mut self.failed_in_exec)
    }

    /// Notes the reply to a queued command, if another server has sent that.
    #[inline]
    pub(crate) fn note_exec_reply(&mut self, position: usize, args: Args<'_>, reply: &[u8]) {
        if self.follows() {
            self.failed_in_exec.extend(NotApplied::of(args, reply).map(|it| (position, it)));
        }
    }
}
