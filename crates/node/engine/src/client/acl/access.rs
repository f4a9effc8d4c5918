//! Whether a client may run a call, and what it is told if not.

use super::Selected;
use super::log::{Context, Entry, Reason};
use crate::table::command::Command;
use crate::{Args, Engine, Fail, Session, ThreadStats};
use std::sync::atomic::Ordering::Relaxed;
use tessera_slot::Millis;

/// Why a call is not allowed. The later ones came closer to being allowed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Denied {
    /// The database that the argument at this place names; 0: the call names none.
    Database(usize),
    /// The command itself.
    Command,
    /// The key at this place.
    Key(usize),
    /// The channel at this place.
    Channel(usize),
}

impl Denied {
    fn reason(self) -> Reason {
        match self {
            Denied::Database(_) => Reason::Database,
            Denied::Command => Reason::Command,
            Denied::Key(_) => Reason::Key,
            Denied::Channel(_) => Reason::Channel,
        }
    }

    /// The name of the object to which access was denied.
    fn object(self, command: &'static Command, args: Args<'_>) -> Vec<u8> {
        match self {
            Denied::Command | Denied::Database(0) => {
                crate::commands::full_name(command).into_bytes()
            }
            Denied::Database(at) | Denied::Key(at) | Denied::Channel(at) => args.at(at).to_vec(),
        }
    }

    /// For the client. It learns nothing about keys that it may not use.
    pub(crate) fn in_words(self, user: &[u8], command: &'static Command) -> String {
        match self {
            Denied::Command => format!(
                "User {} has no permissions to run the '{}' command",
                String::from_utf8_lossy(user),
                crate::commands::full_name(command)
            ),
            Denied::Database(_) => "No permissions to access database".to_owned(),
            Denied::Key(_) => "No permissions to access a key".to_owned(),
            Denied::Channel(_) => "No permissions to access a channel".to_owned(),
        }
    }

    /// For ACL DRYRUN, which names the key or channel.
    pub(crate) fn in_full(self, user: &[u8], command: &'static Command, args: Args<'_>) -> Vec<u8> {
        let kind: &[u8] = match self {
            Denied::Command => return self.in_words(user, command).into_bytes(),
            Denied::Database(at) => {
                let words = b" has no permissions to access database ";
                return [b"User ", user, words, args.at(at)].concat();
            }
            Denied::Key(_) => b"key",
            Denied::Channel(_) => b"channel",
        };
        let object = self.object(command, args);
        [b"User ", user, b" has no permissions to access the '", &object, b"' ", kind].concat()
    }

    /// For a command of a transaction that was allowed when it was queued.
    pub(crate) fn since_queued(self) -> Fail {
        let reason = match self {
            Denied::Database(_) => "no permission",
            Denied::Command => "no permission to execute the command or subcommand",
            Denied::Key(_) => "no permission to touch the specified keys",
            Denied::Channel(_) => "no permission to access one of the channels used as arguments",
        };
        Fail::text(format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command \
             is no longer allowed for the following reason: {reason}"
        ))
    }
}

/// A call that was denied, for the log.
#[derive(Clone, Copy)]
pub(crate) struct DeniedCall<'a> {
    pub(crate) command: &'static Command,
    pub(crate) args: Args<'a>,
    pub(crate) context: Context,
    pub(crate) now: Millis,
}

/// Whether the client's user may run a call. To be asked only while somebody is restricted.
///
/// # Errors
/// The obstacle.
#[inline]
pub(crate) fn check_access(
    engine: &Engine,
    session: &Session,
    entry: (&'static Command, u32),
    args: Args<'_>,
) -> Result<(), Denied> {
    let account = engine.acl.of(session);
    if session.is_primary || account.is_unrestricted.load(Relaxed) {
        return Ok(());
    }
    let mut selected = selected(engine, session);
    if entry.0.role == crate::Role::Exec {
        // Its conditions are checked before any queued SELECT runs.
        selected.index = session.db;
    }
    session.user.with(account, |user| user.check(entry, args, selected))
}

/// The database of the client's next call. In a transaction that may follow a queued SELECT.
#[inline]
pub(crate) fn selected(engine: &Engine, session: &Session) -> Selected {
    let queued = session.transaction.as_ref().and_then(|transaction| transaction.selected);
    Selected { index: queued.unwrap_or(session.db), count: engine.keyspace.databases() }
}

/// Counts and logs a denied call.
#[cold]
pub(crate) fn note_denied(
    engine: &Engine,
    session: &Session,
    stats: &ThreadStats,
    denied: Denied,
    call: DeniedCall<'_>,
) {
    let DeniedCall { command, args, context, now } = call;
    stats.bump(
        |stats| match denied {
            Denied::Database(_) => &stats.denied_databases,
            Denied::Command => &stats.denied_commands,
            Denied::Key(_) => &stats.denied_keys,
            Denied::Channel(_) => &stats.denied_channels,
        },
        1,
    );
    let entry = Entry {
        reason: denied.reason(),
        context,
        object: denied.object(command, args),
        user: engine.acl.of(session).name.to_vec(),
        client: session.info.line(now.0),
    };
    engine.acl.log.add(entry, now, engine.config().general.acllog_max_len);
}

/// The reply to a call that comes from a client and is denied, which is counted and logged.
#[cold]
pub(crate) fn deny(
    engine: &Engine,
    session: &Session,
    stats: &ThreadStats,
    denied: Denied,
    (command, index): (&'static Command, u32),
    args: Args<'_>,
    now: Millis,
) -> Fail {
    // The log shows what the client tried.
    session.info.activity.last_command.store(index as usize + 1, Relaxed);
    let context = match session.transaction {
        Some(_) => Context::Multi,
        None => Context::Toplevel,
    };
    // Libraries send these on each new connection, and ignore the error.
    let is_handshake = matches!(command.name, "setinfo" | "maint_notifications");
    if !is_handshake || session.transaction.is_some() {
        note_denied(engine, session, stats, denied, DeniedCall { command, args, context, now });
    }
    let user = &engine.acl.of(session).name;
    Fail::text(format!("NOPERM {}", denied.in_words(user, command)))
}

/// Counts and logs a name and password that were refused.
#[cold]
pub(crate) fn note_failed_login(
    engine: &Engine,
    session: &Session,
    stats: &ThreadStats,
    (command, user): (&[u8], &[u8]),
    now: Millis,
) {
    stats.bump(|stats| &stats.denied_logins, 1);
    let entry = Entry {
        reason: Reason::Auth,
        context: match session.transaction {
            Some(_) => Context::Multi,
            None => Context::Toplevel,
        },
        object: command.to_vec(),
        user: user.to_vec(),
        client: session.info.line(now.0),
    };
    engine.acl.log.add(entry, now, engine.config().general.acllog_max_len);
}
