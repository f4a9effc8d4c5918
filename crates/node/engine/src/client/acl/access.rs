//! Whether a client may run a call, and what it is told if not.

use super::log::{Context, Entry, Reason};
use crate::{Engine, Session, ThreadStats};
use std::sync::atomic::Ordering::Relaxed;
use tessera_acl::{Denied, Selected};
use tessera_slot::Millis;
use tessera_table::{Args, Command, Fail};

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
pub fn check_access(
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
    if entry.0.role == tessera_table::Role::Exec {
        // Its conditions are checked before any queued SELECT runs.
        selected.index = session.db;
    }
    session.user.with(account, |user| user.check(entry, args, selected))
}

/// The database of the client's next call. In a transaction that may follow a queued SELECT.
#[inline]
pub fn selected(engine: &Engine, session: &Session) -> Selected {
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
        reason: reason(denied),
        context,
        object: denied.object(command, args),
        user: engine.acl.of(session).name.to_vec(),
        client: session.info.line(now.0),
    };
    engine.acl.log.add(entry, now, engine.config().general.acllog_max_len);
}

/// The reply to a call that comes from a client and is denied, which is counted and logged.
#[cold]
pub fn deny(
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
pub fn note_failed_login(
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

fn reason(denied: Denied) -> Reason {
    match denied {
        Denied::Database(_) => Reason::Database,
        Denied::Command => Reason::Command,
        Denied::Key(_) => Reason::Key,
        Denied::Channel(_) => Reason::Channel,
    }
}
