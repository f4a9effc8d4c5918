//! The rules of memory that every handler is under.
//!
//! A write allocates data. A read may have its reply refused, and then waits or fails.

use crate::context::{Cx, Park};
use crate::{Db, Handler};
use tessera_memory::{Scope, Unsettled};
use tessera_resp::Refusal;
use tessera_table::{Args, Command, Done, Fail, Flags, Role};

/// Runs a command's handler, whose reply begins at `start`. The error: the command has changed
/// nothing, and runs again after a wait.
#[inline(always)]
pub(super) fn run(
    (command, handler): (&Command, Handler),
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    start: usize,
) -> Result<Done, Park> {
    cx.allocate_reply();
    let writing = command.builds_values().then(|| (Scope::data(), Unsettled::begin()));
    if command.flags.contains(Flags::READONLY) && command.role == Role::Usual {
        cx.reply.begin_refusable();
    }
    let mut done = handler(db, cx, args);
    drop(writing);
    let may_wait = cx.reply.room.take_patience() && cx.may_block;
    match cx.reply.end_refusable(start, may_wait) {
        None => {}
        Some(Refusal::Fails(shortage)) => done = Err(shortage.into()),
        Some(Refusal::Waits) => done = Err(Fail::AwaitsMemory),
    }
    let park = match done {
        Err(Fail::Locked(busy)) if cx.may_block => Park::Locked(busy),
        Err(Fail::AwaitsMemory) if may_wait => Park::Memory { since: cx.now },
        done => return Ok(done),
    };
    debug_assert!(cx.dirty == 0, "{} has changed something", command.name);
    cx.reply.buf.truncate(start);
    cx.session.shared.strings.clear();
    Err(park)
}
