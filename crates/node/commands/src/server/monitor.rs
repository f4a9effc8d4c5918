//! MONITOR: the client is sent what others do.

use super::{ALWAYS, SERVER};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::{Args, Done, Fail, Flags};

pub(super) const MONITOR: CommandEntry = CommandEntry::new("monitor", 1, monitor)
    .flags(ALWAYS.union(Flags::ADMIN).union(Flags::NOSCRIPT))
    .doc(SERVER, "1.0.0", "", "Streams every executed command to the client until RESET.", "");

fn monitor(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    if !cx.may_block {
        // Lines could not be told from the replies of the transaction.
        return Err(Fail::text("ERR MONITOR isn't allowed for DENY BLOCKING client"));
    }
    cx.engine.begin_monitoring(cx.session);
    cx.reply.ok();
    Ok(())
}
