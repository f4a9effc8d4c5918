//! Commands about the connection itself.

mod auth;
mod client;
mod filter;
mod kill;
mod pause;
mod tracking;
mod unblock;

use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::handlers::database;
use tessera_engine::{CommandEntry, Cx, Db, Outcome};
use tessera_resp::Protocol;
use tessera_table::{Args, Done, Fail, Flags, Group, Role};

const ALWAYS: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE).union(Flags::FAST);

pub(super) const COMMANDS: &[CommandEntry] = &[
    CommandEntry::new("ping", -1, ping)
        .flags(Flags::FAST.union(Flags::SAYS_HEALTH).union(Flags::IN_PUBSUB))
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .doc(Group::Connection, "1.0.0", "O(1)", "Returns PONG or the message.", "[message]"),
    CommandEntry::new("echo", 2, echo)
        .flags(Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
        .doc(Group::Connection, "1.0.0", "O(1)", "Returns the message.", "message"),
    CommandEntry::new("select", 2, select)
        .flags(Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
        .role(Role::Select)
        .doc(Group::Connection, "1.0.0", "O(1)", "Switches to another database.", "index"),
    CommandEntry::new("quit", -1, quit)
        .role(Role::AtOnce)
        .flags(ALWAYS.union(Flags::ALLOW_BUSY).union(Flags::NO_AUTH).union(Flags::IN_PUBSUB))
        .doc(Group::Connection, "1.0.0", "O(1)", "Closes the connection.", ""),
    auth::AUTH,
    auth::HELLO,
    auth::RESET,
    client::CLIENT,
];

fn ping(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let is_resp2 = cx.reply.protocol == Protocol::Resp2;
    let is_listening = cx.session.subscriptions.is_some() && is_resp2 && !db.is_in_script();
    match args.len() {
        1 | 2 if is_listening => {
            // A client that waits for messages gets a reply of their form.
            cx.reply.array(2);
            cx.reply.bulk(b"pong");
            cx.reply.bulk(args.get(1).unwrap_or_default());
        }
        1 => cx.reply.simple("PONG"),
        2 => cx.reply.bulk(args.at(1)),
        _ => return Err(Fail::Arity("ping".into())),
    }
    Ok(())
}

fn echo(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    cx.reply.bulk(args.at(1));
    Ok(())
}

fn select(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let index = database(cx, args.at(1))?;
    cx.session.db = index;
    cx.session.info.options.db.store(index, Relaxed);
    cx.reply.ok();
    Ok(())
}

fn quit(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.ok();
    cx.outcome = Outcome::Close;
    Ok(())
}

/// Remembers the protocol version where others see it.
pub(super) fn set_protocol(cx: &mut Cx<'_>, protocol: Protocol) {
    if protocol == Protocol::Resp2 {
        cx.engine.end_maintenance_notices(cx.session);
    }
    cx.reply.protocol = protocol;
    let version = if protocol == Protocol::Resp3 { 3 } else { 2 };
    cx.session.info.options.resp.store(version, Relaxed);
}
