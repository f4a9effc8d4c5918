//! The checks that a command passes before its slots are locked: arity, authentication, rights, and
//! the mode of the node.
//!
//! Not here: memory (`evict`), and whether this node serves the slot (`redirect.rs`).

use super::route::Route;
use super::to_primary;
use crate::client::acl::access;
use crate::context::PROPAGATED;
use crate::exec::execute::Refusal;
use crate::script::slow;
use crate::{ClientKind, Engine, Iteration, Mode, Park, Session};
use tessera_acl::Denied;
use tessera_cluster::CommandError;
use tessera_config::Config;
use tessera_config::table::general::ProtectedAction;
use tessera_store::Busy;
use tessera_table::{Args, Command, Done, Fail, Flags, Keys, Role, index};

/// Commands that are refused while the disk does not take what is to be kept: writes, and PING, so
/// that whoever watches the server hears of it.
const REFUSED_WITHOUT_DISK: Flags = Flags::WRITE.union(Flags::SAYS_HEALTH);

/// The checks before a command may run, apart from that of its slot.
#[inline(always)] // it has several callers, and one is the hot path
pub(crate) fn check(
    engine: &Engine,
    session: &Session,
    entry @ (command, _): (&'static Command, u32),
    args: Args<'_>,
    iteration: &Iteration<'_>,
) -> Result<(), Refusal> {
    if !command.takes(args.len()) {
        return Err(Fail::Arity(index::full_name(command).into()).into());
    }
    if !session.authenticated
        && !command.flags.contains(Flags::NO_AUTH)
        // It may have been opened since the client connected.
        && !engine.acl.admits_everybody()
    {
        return Err(crate::exec::unknown::not_authenticated().into());
    }
    let mode = engine.mode();
    if mode.intersects(Mode::RESTRICTED)
        && let Err(denied) = access::check_access(engine, session, entry, args)
        // A source may write, but need not have @dangerous, to which RESTORE belongs.
        && !(session.brings_slots() && command.name == "restore" && denied == Denied::Command)
    {
        let stats = engine.stats.thread(iteration.thread);
        return Err(access::deny(engine, session, stats, denied, entry, args, iteration.now).into());
    }
    if session.subscriptions.is_some() && !command.flags.contains(Flags::IN_PUBSUB) {
        crate::push::pubsub::check_mode(session, command)?;
    }
    if mode.is_plain() || session.is_primary {
        return Ok(());
    }
    if mode.intersects(Mode::HOLDS_LOGINS) && may_log_in(session, command) {
        return Err(Refusal::Wait(Park::WritesPaused));
    }
    // A source becomes a replica with the loss of its last slot, and may be loading when redis-cli
    // tells it the new owner. That tool takes only this error for success.
    if mode.intersects(Mode::LOADING.union(Mode::ASYNC_LOADING))
        && mode.contains(Mode::REPLICA.union(Mode::CLUSTER))
        && command.name == "setslot"
    {
        return Err(Fail::text(CommandError::SetSlotOnReplica.to_string()).into());
    }
    if mode.intersects(Mode::INDEXES_BEHIND) && engine.waits_for_indexes(session, command, args) {
        return Err(Refusal::Wait(Park::Memory { since: iteration.now }));
    }
    // The state of the shards counts for these, and not this node's. Only its pause does.
    let is_forwarded = match session.is_proxied() {
        true => command.role == Role::Exec || Route::of(entry, args).is_forwarded(),
        false => mode.intersects(Mode::CLUSTER) && Route::of(entry, args) == Route::Search,
    };
    let mode = match is_forwarded {
        true => mode.intersection(Mode::PAUSED),
        false => mode,
    };
    let checked = match &session.transaction {
        Some(transaction) if command.role == Role::Exec => {
            check_mode(engine, command.keys, transaction.flags(), true, mode, iteration, session)
        }
        _ => {
            let flags = engine.flags_of(command, args);
            check_mode(engine, command.keys, flags, false, mode, iteration, session)
        }
    };
    checked.map_err(|refusal| match yields_to_redirect(&refusal, mode) {
        true => engine.moved_instead(session, command, args).map_or(refusal, Refusal::from),
        false => refusal,
    })
}

/// Whether a command for another node gets MOVED instead. Of the waits only this node's own pause
/// does, since that of a shutdown ends with the connection.
fn yields_to_redirect(refusal: &Refusal, mode: Mode) -> bool {
    match refusal {
        Refusal::Fail(_) => true,
        Refusal::Wait(Park::WritesPaused) => mode.intersects(Mode::WRITES_PAUSED),
        Refusal::Wait(_) => false,
    }
}

/// Whether a command may act on a password, or on the default user's lack of one.
#[cold]
fn may_log_in(session: &Session, command: &Command) -> bool {
    let flags = match &session.transaction {
        Some(transaction) if command.role == Role::Exec => transaction.flags(),
        _ => command.flags,
    };
    flags.contains(Flags::NO_AUTH) || !session.authenticated
}

/// Whether [`check`] would pass. A refusal is neither counted nor logged.
pub(super) fn admits(
    engine: &Engine,
    session: &Session,
    entry: (&'static Command, u32),
    args: Args<'_>,
    iteration: &Iteration<'_>,
) -> bool {
    entry.0.takes(args.len())
        && (!engine.mode().intersects(Mode::RESTRICTED)
            || access::check_access(engine, session, entry, args).is_ok())
        && check(engine, session, entry, args, iteration).is_ok()
}

/// As [`admits`], for a command of a pipeline. Only the rights and the mode are left to check.
pub(super) fn admits_in_mode(
    engine: &Engine,
    session: &Session,
    entry @ (command, _): (&'static Command, u32),
    args: Args<'_>,
    (mode, iteration): (Mode, &Iteration<'_>),
) -> bool {
    if mode.intersects(Mode::RESTRICTED)
        && access::check_access(engine, session, entry, args).is_err()
    {
        return false;
    }
    if mode.intersects(Mode::INDEXES_BEHIND) && engine.waits_for_indexes(session, command, args) {
        return false;
    }
    mode.is_plain()
        || check_mode(engine, command.keys, command.flags, false, mode, iteration, session).is_ok()
}

/// The part of [`check`] that depends on the mode of the node. For EXEC, `flags` are
/// those of its commands.
#[cold]
pub(crate) fn check_mode(
    engine: &Engine,
    keys: Keys,
    flags: Flags,
    is_exec: bool,
    mode: Mode,
    iteration: &Iteration<'_>,
    session: &Session,
) -> Result<(), Refusal> {
    if flags.contains(Flags::SAYS_HEALTH)
        && let Some(fail) = slow::busy_health(engine)
    {
        return Err(fail.into());
    }
    if mode.intersects(Mode::CHANGING_ROLE) && (is_exec || waits_for_role(flags, session)) {
        return Err(Refusal::Wait(Park::Locked(Busy::GLOBAL)));
    }
    if session.takes_redirects
        && mode.intersects(Mode::REPLICA)
        && let Some(refusal) = to_primary::redirect_to_primary(engine, flags, mode, session)
    {
        return Err(refusal);
    }
    // A load may wait for the end of a script, so the commands that kill one must run.
    let text = if mode.intersects(Mode::LOADING)
        && !flags.intersects(Flags::LOADING.union(Flags::ALLOW_BUSY))
        || mode.intersects(Mode::ASYNC_LOADING) && flags.contains(Flags::NO_ASYNC_LOADING)
    {
        if engine.host().is_load_brief() {
            return Err(Refusal::Wait(Park::Locked(Busy::GLOBAL)));
        }
        "LOADING Redis is loading the dataset in memory"
    } else if mode.intersects(Mode::STALE)
        && !iteration.config.replication.replica_serve_stale_data
        && !flags.contains(Flags::STALE)
    {
        "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."
    } else if let Some(refusal) = refusal_by_pause_or_disk(engine, session, flags, mode) {
        return Err(refusal);
    } else if flags.contains(Flags::WRITE)
        && mode.intersects(Mode::READ_ONLY)
        && (!mode.intersects(Mode::CLUSTER) || matches!(keys, Keys::None) && !is_exec)
    {
        // In a cluster a command with keys is redirected to the primary instead.
        "READONLY You can't write against a read only replica."
    } else if flags.contains(Flags::WRITE)
        && let Some(error) = mode.lack_of_replicas()
        // The source of a slot migration has accepted these writes already.
        && !session.brings_slots()
    {
        error
    } else if mode.intersects(Mode::PAUSED)
        && session.info.kind() != ClientKind::Replica
        && !session.info.socket.admin
        && engine.is_held_back(flags, iteration.now)
    {
        return Err(Refusal::Wait(Park::WritesPaused));
    } else if mode.intersects(Mode::COMMIT_BEHIND) && adds_to_backlog(flags, is_exec, session) {
        return Err(Refusal::Wait(Park::Backlog));
    } else {
        return Ok(());
    };
    Err(Fail::text(text).into())
}

/// Whether a command waits while the commit is behind. A message alone is not logged, and an import
/// keeps close to the commit by itself.
fn adds_to_backlog(flags: Flags, is_exec: bool, session: &Session) -> bool {
    flags.intersects(PROPAGATED)
        && (is_exec || !flags.contains(Flags::PUBSUB))
        && !session.brings_slots()
}

/// The part of [`check_mode`] for failovers and the disk. In a durable shard the failover comes
/// first, since the successor will serve what the disk refuses.
fn refusal_by_pause_or_disk(
    engine: &Engine,
    session: &Session,
    flags: Flags,
    mode: Mode,
) -> Option<Refusal> {
    // A read that is under way when the successor takes over could fail.
    let uses_data = flags.intersects(PROPAGATED.union(Flags::READONLY));
    if uses_data && mode.contains(Mode::WRITES_PAUSED.union(Mode::IN_SYNC)) {
        // A coordinator tries again by itself, until its own timeout.
        return Some(match mode.awaits_failover() || session.remote.is_some() {
            true => Refusal::Wait(Park::WritesPaused),
            false => Fail::text("CLUSTERDOWN The cluster is down").into(),
        });
    }
    if mode.intersects(Mode::DISK_ERROR) && flags.intersects(REFUSED_WITHOUT_DISK) {
        return Some(Fail::text(engine.host().disk_error()).into());
    }
    let waits = mode.intersects(Mode::WRITES_PAUSED.union(Mode::AWAITS_DISK));
    (waits && flags.intersects(PROPAGATED)).then_some(Refusal::Wait(Park::WritesPaused))
}

/// Whether a command waits during a change of the role. Those that use no data do not.
fn waits_for_role(flags: Flags, session: &Session) -> bool {
    !flags.intersects(Flags::LOADING | Flags::ALLOW_BUSY | Flags::SAYS_HEALTH)
        && !session.info.socket.admin
}

/// The check of a part of a transaction across shards, in the place of [`check_mode`]. The part was
/// admitted before, and other shards may have run theirs. So it only needs a primary that may add
/// to its log.
pub(super) fn check_part(mode: Mode) -> Result<(), Refusal> {
    match mode.intersects(Mode::REPLICA | Mode::LOADING | Mode::WRITES_PAUSED | Mode::CHANGING_ROLE)
    {
        true => Err(Refusal::Wait(Park::WritesPaused)),
        false => Ok(()),
    }
}

/// Fails unless `enable-debug-command` lets this client use DEBUG.
pub fn check_debug_allowed(config: &Config, session: &Session) -> Done {
    match config.general.enable_debug_command {
        ProtectedAction::Yes => Ok(()),
        ProtectedAction::Local if session.info.socket.local => Ok(()),
        _ => Err(Fail::text(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it \
             from a local connection, otherwise you need to set this option in the configuration file, and then \
             restart the server.",
        )),
    }
}
