//! CLIENT KILL.

use super::filter::{self, FilterUse};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::client::registry::Condition;
use tessera_engine::{ClientFilter, ClientInfo, Cx, Db, Outcome};
use tessera_table::{Args, Done, Fail};

/// Ends these clients, and gives their number without those that another thread has just ended.
fn disconnect(cx: &mut Cx<'_>, clients: &[Arc<ClientInfo>]) -> usize {
    let mut ended = 0;
    for client in clients {
        if client.id == cx.session.info.id {
            // This one still gets its reply.
            cx.outcome = Outcome::Close;
            ended += 1;
        } else if cx.engine.clients.kill(client) {
            cx.engine.host().disconnect(client);
            ended += 1;
        }
    }
    ended
}

pub(super) fn kill(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let old_form = args.len() == 3;
    let filter = if old_form {
        ClientFilter::of(Condition::Address(args.at(2).to_vec()))
    } else {
        filter::parse(cx, args, db.keyspace().databases(), FilterUse::Kill)?
    };
    let mut clients = cx.engine.clients.matching(&filter, cx.now.0);
    // The command comes from a proxy port. Links carry the commands of all users.
    if cx.session.is_node() {
        clients.retain(|client| !client.options.is_node.load(Relaxed));
    }
    match disconnect(cx, &clients) {
        0 if old_form => return Err(Fail::text("ERR No such client")),
        _ if old_form => cx.reply.ok(),
        killed => cx.reply.integer(killed as i64),
    }
    Ok(())
}
