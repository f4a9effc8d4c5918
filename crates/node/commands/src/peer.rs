//! PEER: a node of the cluster turns its connection into a link (`peer/src/wire.rs`). The requests
//! of a link do not come here (see `exec/forwarded`). With PEER NODE it only says who it is, so
//! that its connection for ordinary commands does not count toward `maxclients`. PEER SEARCH has a
//! request of the coordinator of a search command (`peer/src/search.rs`).

use std::sync::atomic::Ordering::Relaxed;
use tessera_cluster::OUTDATED;
use tessera_engine::client::remote::{Link, Side};
use tessera_engine::indexes::job::Source;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_peer::wire::{VERSION, proof_of_names};
use tessera_slot::NodeId;
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags, Group, Role};

const ANY_TIME: Flags = Flags::LOADING.union(Flags::STALE).union(Flags::ALLOW_BUSY);
const UNSEEN: Flags = Flags::SKIP_MONITOR.union(Flags::SKIP_SLOWLOG);
const ALONE: Flags = Flags::NOSCRIPT.union(Flags::NO_MULTI);

pub(super) const COMMANDS: &[CommandEntry] = &[CommandEntry::new("peer", -2, hello)
    .role(Role::Peer)
    .flags(Flags::ADMIN.union(Flags::YIELDS).union(ANY_TIME).union(UNSEEN).union(ALONE))
    .doc(
        Group::Cluster,
        "9.1.0",
        "Depends on the request",
        "Used internally between nodes to serve the proxy port.",
        "HELLO version node-id [proof]",
    )];

/// HELLO replies with the link's version.
fn hello(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    super::cluster::check_enabled(cx)?;
    if args.is(1, "search") && args.len() == 3 {
        check_rights(cx)?;
        return super::search::defer(cx, Source::Coordinator(args.at(2).to_vec()));
    }
    let is_known = |id: NodeId| cx.engine.host().routing().is_some_and(|it| it.node(id).is_some());
    let is_hello = args.is(1, "hello") && args.len() <= 5;
    let id = match is_hello {
        true => args.get(3),
        false => args.get(2).filter(|_| args.is(1, "node") && args.len() == 3),
    };
    let node = id.and_then(|id| NodeId::from_hex(id).ok()).filter(|&id| is_known(id));
    if node.is_none() || cx.session.remote.is_some() {
        return Err(Fail::text("ERR PEER is for the nodes of this cluster only"));
    }
    check_rights(cx)?;
    cx.session.info.options.is_node.store(true, Relaxed);
    if !is_hello {
        cx.reply.ok();
        return Ok(());
    }
    let version = integer(args.at(2))?;
    if (1..VERSION.into()).contains(&version) {
        return Err(Fail::text(format!("NOPROTO The connecting node {OUTDATED}")));
    }
    if version != i64::from(VERSION) {
        return Err(Fail::text(format!("NOPROTO This node speaks PEER version {VERSION}")));
    }
    if args.get(4) != proof_of_names(cx.config).as_deref().map(str::as_bytes) {
        return Err(Fail::text("NOPERM The nodes of a link need the same rename-command lines"));
    }
    cx.session.side = Some(Box::new(Side::Link(Link::default())));
    cx.session.info.options.no_evict.store(true, Relaxed);
    cx.session.info.set_kind(tessera_engine::ClientKind::Link);
    cx.reply.integer(version);
    Ok(())
}

/// A link acts for any user. So nobody gains a right by it.
fn check_rights(cx: &Cx<'_>) -> Done {
    if !cx.engine.acl.of(cx.session).is_unrestricted() {
        let text = "NOPERM The user of a link (primaryuser) needs all commands, keys and channels";
        return Err(Fail::text(text));
    }
    Ok(())
}
