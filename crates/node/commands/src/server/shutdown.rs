//! The end of the server.

use super::{ALWAYS, SERVER};
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db, Outcome, Park, ShutdownMode};
use tessera_table::{Args, Done, Fail, Flags};

pub(super) const SHUTDOWN: CommandEntry = CommandEntry::new("shutdown", -1, shutdown)
    .flags(
        ALWAYS
            .union(Flags::ADMIN)
            .union(Flags::NOSCRIPT)
            .union(Flags::NO_MULTI)
            .union(Flags::ALLOW_BUSY),
    )
    .doc(
        SERVER,
        "1.0.0",
        "O(N) when saving N keys, otherwise O(1)",
        "Stops the server.",
        "[NOSAVE|SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]",
    );
fn parse(args: Args<'_>) -> Result<ShutdownMode, Fail> {
    let mut mode = ShutdownMode::default();
    for at in 1..args.len() {
        if args.is(at, "nosave") && mode.save != Some(true) {
            mode.save = Some(false);
        } else if args.is(at, "save") && mode.save != Some(false) {
            mode.save = Some(true);
        } else if args.is(at, "now") {
            mode.now = true;
        } else if args.is(at, "force") {
            mode.force = true;
        } else if args.is(at, "safe") {
            mode.safe = true;
        } else if args.is(at, "failover") {
            mode.failover = true;
        } else if args.is(at, "abort") {
            mode.abort = true;
        } else {
            return Err(Fail::Syntax);
        }
    }
    if mode.abort && args.len() > 2 {
        return Err(Fail::Syntax);
    }
    Ok(mode)
}

fn shutdown(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let mode = parse(args)?;
    if mode.abort {
        if !cx.engine.host().abort_shutdown() {
            return Err(Fail::text("ERR No shutdown in progress."));
        }
        return cx.defer(Task::Warn("Shutdown manually aborted."));
    }
    cx.engine.host().shutdown(&cx.session.info, mode)?;
    // The reply is that the connection closes, or why the server goes on.
    cx.outcome = Outcome::Wait(Park::Elsewhere);
    Ok(())
}
